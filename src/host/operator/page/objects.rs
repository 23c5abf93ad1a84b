//! The web page's changes to the states of one function instance (an object). If the function is a class, the
//! object applies the changes itself. If it does not answer, the request to it is withdrawn, and its states
//! are edited directly. Only an object can run a call of its method.

use fogfun_advice::table::{direct_reset_of, reset_of};
use fogfun_advice::value::{shown, text_of};
use fogfun_core::admin::objects::{
    Declarations, Field, Kind, ObjectAnswer, ObjectAsk, ObjectRequest, OperatorCall,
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
        declarations::read_aside(self.data.clone()).await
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

        let stored = self.stored(place).await?;
        let held = stored.clone().or_else(|| field.and_then(Field::default_value));
        if change.was.is_some() && change.was != held.as_ref().and_then(text_of) {
            return Ok(conflict(held.as_ref()));
        }
        let Some(field) = field else { return self.set_directly(place, change, stored).await };

        // Have the object check the old value too, because it may have changed since it was read above.
        let expected = if change.was.is_some() { held.map(|value| value.bytes) } else { None };
        let state = place.name.clone();
        let request = match change.text.clone() {
            Some(text) => ObjectRequest::Correct { state, text, expected },
            // No text stands for `None` in a field that takes any text.
            None => ObjectRequest::Import { values: [(state, None)].into() },
        };
        let answer = self.ask_object(&place.function_type, &place.id, request).await?;
        if let Some(why) = answer.unanswered {
            let (status, mut body) = self.set_field_directly(place, field, change, stored).await?;
            body["warning"] = field.unchecked(&place.id, &why).into();
            return Ok((status, body));
        }
        let now = self.stored(place).await?.or_else(|| field.default_value());
        match answer.error {
            Some(_) if answer.is_conflict => Ok(conflict(now.as_ref())),
            Some(error) => Err(bad(error)),
            None => Ok(changed(stored.as_ref(), now.as_ref())),
        }
    }

    async fn set_field_directly(
        &self,
        place: &StateAddress,
        field: &Field,
        change: StateChange,
        stored: Option<AdminValue>,
    ) -> Result<Answer, ErrorResponse> {
        // A `None` that is the default is never stored.
        let has_choices = matches!(field.kind, Kind::Bool | Kind::Choice | Kind::Enum);
        let is_none = change.text.as_ref().is_none_or(|text| has_choices && text == "null");
        if is_none && field.default.is_none() {
            return match self.ask(place.delete()).await? {
                AdminReply::Error { text } => Err(bad(text)),
                _ => Ok(changed(stored.as_ref(), None)),
            };
        }

        if let Some(text) = &change.text {
            field.check_text(text).map_err(bad)?;
        }
        let change = StateChange { typename: Some(field.typename.clone()), ..change };
        self.set_directly(place, change, stored).await
    }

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
        // A field that allows `None` and has another default is stored as JSON.
        let text = change.text.as_deref().unwrap_or("null");
        let value = AdminValue::read(text, &typename).map_err(|error| bad(error.to_string()))?;
        let request = AdminRequest::StateSet {
            function_type: place.function_type.clone(),
            id: place.id.clone(),
            name: place.name.clone(),
            value: value.clone(),
            expected: if change.was.is_some() { stored.clone() } else { None },
        };
        match self.ask(request).await? {
            AdminReply::State { entries, .. } => {
                Ok(changed(entries.first().map(|it| &it.value), Some(&value)))
            }
            AdminReply::Error { text } => {
                let now = self.stored(place).await?;
                if change.was.is_some() && now != stored {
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

fn changed(was: Option<&AdminValue>, now: Option<&AdminValue>) -> Answer {
    (StatusCode::OK, json!({ "was": was.map(shown), "now": now.map(shown) }))
}

fn conflict(now: Option<&AdminValue>) -> Answer {
    let text = "the value has changed since you loaded it: check the new value and try again";
    (StatusCode::CONFLICT, json!({ "error": text, "now": now.map(shown) }))
}

fn bad(text: String) -> ErrorResponse {
    ErrorResponse::new(StatusCode::BAD_REQUEST, text)
}
