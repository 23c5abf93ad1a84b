//! The web page's changes to the states of one function instance (an object). If the function is a class, the
//! object applies the changes itself. If it does not answer, the request to it is withdrawn, and its states
//! are edited directly. Only an object can run a call of its method.

use fogfun_advice::table::{direct_reset_of, reset_of};
use fogfun_advice::value::{shown, text_of};
use fogfun_core::admin::objects::{
    CorrectedValues, Declarations, ExpectedValue, Field, ObjectAnswer, ObjectAsk, ObjectRequest,
    OperatorCall, not_corrected,
};
use fogfun_core::admin::{AdminReply, AdminRequest, AdminValue, StateEntry};
use fogfun_http::server::request::ErrorResponse;
use fogfun_web::routes::{StateAddress, StateChange};
use hyper::StatusCode;
use serde_json::{Value, json};

use super::{PageState, unexpected};
use crate::operator::calls::{self, OperatorCallOutcome};
use crate::operator::declarations;

type Answer = (StatusCode, Value);

impl PageState {
    pub(super) async fn declarations(&self) -> Declarations {
        declarations::read_aside(self.entrance.data.clone()).await
    }

    /// Sets a state if it still has the value that the operator saw.
    pub(super) async fn set_state(
        &self,
        place: &StateAddress,
        change: StateChange,
    ) -> Result<Answer, ErrorResponse> {
        let mut declared = self.declarations().await;
        let class = declared.objects.remove(&place.function_type).unwrap_or_default();
        let has_type = |field: &Field| change.typename.as_ref().is_none_or(|given| *given == field.typename);
        let field = class.fields.iter().find(|field| field.state == place.name && has_type(field));
        let allows_none = field.is_some_and(|field| declared.allows_none(&place.function_type, field));
        if change.text.is_none() && !allows_none {
            return Err(bad(format!("`{}` is not a field that allows `None`", place.name)));
        }

        let is_expected = |value: Option<&AdminValue>| match &change.was {
            ExpectedValue::Value(text) => value.and_then(text_of).as_ref() == Some(text),
            // A field with another default stores its `None` as JSON.
            ExpectedValue::None => {
                value.is_none_or(|value| allows_none && shown(value).get("json") == Some(&Value::Null))
            }
            ExpectedValue::Any => true,
        };
        let stored = self.stored(place).await?;
        let value = held(stored.as_ref(), field);
        if !is_expected(value.as_ref()) {
            return Ok(conflict(value.as_ref()));
        }
        if field.is_none() {
            return self.set_directly(place, change, stored).await;
        }

        // Have the object check the old value too, because it may have changed since it was read above.
        let expected = match value {
            _ if change.was.is_any() => ExpectedValue::Any,
            Some(value) => ExpectedValue::Value(value.bytes),
            None => ExpectedValue::None,
        };
        let request =
            ObjectRequest::Correct { state: place.name.clone(), text: change.text.clone(), expected };
        let answer = self.ask_object(&place.function_type, &place.id, request).await?;
        match &answer.unanswered {
            Some(why) => Err(ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, not_corrected(why))),
            None => corrected(answer),
        }
    }

    /// Writes a state that no class declares.
    async fn set_directly(
        &self,
        place: &StateAddress,
        change: StateChange,
        stored: Option<AdminValue>,
    ) -> Result<Answer, ErrorResponse> {
        let Some(typename) = change.typename.or_else(|| Some(stored.as_ref()?.typename.clone())) else {
            return Err(bad(format!(
                "`{}` does not exist yet: to create it, give the `type` that its function reads",
                place.name
            )));
        };
        let text = change.text.as_deref().unwrap_or_default();
        let value = AdminValue::read(text, &typename).map_err(|error| bad(error.to_string()))?;
        let request = AdminRequest::StateSet {
            function_type: place.function_type.clone(),
            id: place.id.clone(),
            name: place.name.clone(),
            value: value.clone(),
            expected: if change.was.is_any() { None } else { stored.clone() },
        };
        match self.ask(request).await? {
            AdminReply::State { entries, .. } => {
                let before = entries.first().map(|entry| entry.value.clone());
                Ok(changed(&CorrectedValues { before, after: Some(value) }))
            }
            AdminReply::Error { text } => {
                let now = self.stored(place).await?;
                if !change.was.is_any() && now != stored {
                    Ok(conflict(now.as_ref()))
                } else {
                    Err(bad(text))
                }
            }
            _ => Err(unexpected()),
        }
    }

    /// Deletes a state. If it is a published field, its object publishes the default.
    pub(super) async fn delete_state(
        &self,
        place: StateAddress,
        stored: Option<&StateEntry>,
    ) -> Result<(), ErrorResponse> {
        let StateAddress { function_type, id, name } = place;
        let class = self.declarations().await.objects.remove(&function_type).unwrap_or_default();
        let published = class.fields.iter().find(|field| field.state == name && field.topic.is_some());
        let mut reset = None;
        if let (Some(field), Some(stored)) = (published, stored) {
            let answer = self.ask_object(&function_type, &id, reset_of(field)).await?;
            match (answer.unanswered, answer.error) {
                (None, None) => return Ok(()),
                (Some(_), _) => reset = direct_reset_of(field, stored),
                (None, Some(_)) => {}
            }
        }
        match self.ask(reset.unwrap_or(AdminRequest::StateDelete { function_type, id, name })).await? {
            AdminReply::Error { text } => Err(bad(text)),
            _ => Ok(()),
        }
    }

    pub(super) async fn remove(&self, function_type: String, id: String) -> Result<Value, ErrorResponse> {
        let mut warning = None;
        if let Some(class) = self.declarations().await.objects.get(&function_type) {
            let answer = self.ask_object(&function_type, &id, ObjectRequest::Remove {}).await?;
            if let Some(error) = answer.error {
                return Err(bad(error));
            }
            let Some(why) = answer.unanswered else { return Ok(json!({ "warning": null })) };
            warning = class.uncleared(&why);
        }
        match self.ask(AdminRequest::ObjectDelete { function_type, id }).await? {
            AdminReply::Error { text } => Err(bad(text)),
            _ => Ok(json!({ "warning": warning })),
        }
    }

    pub(super) async fn call(
        &self,
        function_type: &str,
        id: &str,
        mut call: OperatorCall,
    ) -> Result<Answer, ErrorResponse> {
        let class = self.declarations().await.objects.remove(function_type);
        let class = class.ok_or_else(|| bad(calls::no_class(function_type)))?;
        let method = calls::method_of(function_type, &class, &call.name).map_err(bad)?;
        calls::check_arguments(method, &call.arguments).map_err(bad)?;
        call.may_create = calls::may_create(function_type, &class, id, call.may_create).map_err(bad)?;
        let answer = self.ask_object(function_type, id, ObjectRequest::Call(call)).await?;
        let outcome = OperatorCallOutcome::from_answer(answer);
        let status = match &outcome {
            OperatorCallOutcome::Returned(value) => {
                return Ok((StatusCode::OK, json!({ "value": shown(value) })));
            }
            OperatorCallOutcome::Deferred | OperatorCallOutcome::Running => {
                return Ok((StatusCode::ACCEPTED, json!({ "warning": outcome.to_string() })));
            }
            OperatorCallOutcome::NoObject => StatusCode::NOT_FOUND,
            OperatorCallOutcome::Invalid(_) => StatusCode::BAD_REQUEST,
            OperatorCallOutcome::Failed(_)
            | OperatorCallOutcome::FailedLater(_)
            | OperatorCallOutcome::Interrupted(_) => StatusCode::UNPROCESSABLE_ENTITY,
            OperatorCallOutcome::NotDelivered(_) => StatusCode::CONFLICT,
            OperatorCallOutcome::Unknown => StatusCode::SERVICE_UNAVAILABLE,
        };
        Err(ErrorResponse::new(status, outcome.to_string()))
    }

    async fn ask_object(
        &self,
        function_type: &str,
        id: &str,
        request: ObjectRequest,
    ) -> Result<ObjectAnswer, ErrorResponse> {
        let asks = vec![ObjectAsk { id: id.to_owned(), request }];
        match self.ask(AdminRequest::Objects { function_type: function_type.to_owned(), asks }).await? {
            AdminReply::Objects { mut answers } => answers.pop().ok_or_else(unexpected),
            AdminReply::Error { text } => Err(bad(text)),
            _ => Err(unexpected()),
        }
    }

    async fn stored(&self, place: &StateAddress) -> Result<Option<AdminValue>, ErrorResponse> {
        Ok(entries(self.ask(place.get()).await?)?.into_iter().next().map(|entry| entry.value))
    }
}

pub(super) fn entries(reply: AdminReply) -> Result<Vec<StateEntry>, ErrorResponse> {
    match reply {
        AdminReply::State { entries, .. } => Ok(entries),
        AdminReply::Error { text } => Err(bad(text)),
        _ => Err(unexpected()),
    }
}

/// Returns a state's value: the stored one, or else the default of its field.
fn held(stored: Option<&AdminValue>, field: Option<&Field>) -> Option<AdminValue> {
    stored.cloned().or_else(|| field?.default_value())
}

/// Converts an object's answer to a correction. The response has only the values that the object reports.
fn corrected(answer: ObjectAnswer) -> Result<Answer, ErrorResponse> {
    match (answer.error, answer.corrected) {
        (None, Some(values)) => Ok(changed(&values)),
        (None, None) => Ok((StatusCode::OK, json!({}))),
        (Some(error), _) if !answer.is_conflict => Err(bad(error)),
        (Some(_), Some(values)) => Ok(conflict(values.after.as_ref())),
        (Some(_), None) => Err(ErrorResponse::new(StatusCode::CONFLICT, CONFLICT)),
    }
}

fn changed(CorrectedValues { before, after }: &CorrectedValues) -> Answer {
    (StatusCode::OK, json!({ "was": before.as_ref().map(shown), "now": after.as_ref().map(shown) }))
}

fn conflict(now: Option<&AdminValue>) -> Answer {
    (StatusCode::CONFLICT, json!({ "error": CONFLICT, "now": now.map(shown) }))
}

const CONFLICT: &str = "the value has changed since you loaded it: check the new value and try again";

fn bad(text: String) -> ErrorResponse {
    ErrorResponse::new(StatusCode::BAD_REQUEST, text)
}
