//! The built-in messages, by which an operator corrects, checks, refreshes and removes an object.
//!
//! docs/internals/protocols/objects.md is the protocol. Each message gets one answer. A message that fails
//! changes nothing. A message reads only the fields that it names, so a field whose stored value no longer
//! fits its type can be corrected. An operator's call of a method is left to `dispatch`.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::AdminValue;
use fogfun_core::admin::objects::{
    CorrectedValues, ExpectedValue, FieldTexts, OBJECT_ANSWER_TYPENAME, ObjectAnswer, ObjectRequest,
};
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::value::TypedValue;
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::{Address, Context};
use serde_json::Value;

use crate::Result;
use crate::encoding::json_value;
use crate::fields::{State, StoredField, announce_controls};
use crate::lenient::JsonNormaliser;
use crate::served_class::ServedClass;
use crate::shape::{Kind, Shape};

struct BuiltInCall<'a, 'c> {
    context: &'a mut Context<'c>,
    served: &'a ServedClass,
    object: Box<dyn State>,
    answer: ObjectAnswer,
}

/// Runs an operator's built-in command on an object, and sends the answer. `ticket` comes from the message's
/// header, and identifies the command in the answer.
pub(crate) fn handle(
    context: &mut Context<'_>,
    served: &ServedClass,
    ticket: &str,
    request: ObjectRequest,
) -> Result {
    let answer =
        ObjectAnswer { ticket: ticket.parse()?, is_new: !served.exists(context)?, ..ObjectAnswer::default() };
    let mut call = BuiltInCall { context, served, object: (served.make)(), answer };
    let outcome = call.run(request);
    let mut answer = call.answer;
    if let Err(error) = outcome {
        context.forget_effects();
        answer.error = Some(error.to_string());
    }
    let operator = Address::new(REPLY_TYPE, context.self_address().id())?;
    context.send(operator, json_value(OBJECT_ANSWER_TYPENAME, &serde_json::to_vec(&answer)?))
}

impl<'a> BuiltInCall<'a, '_> {
    fn run(&mut self, request: ObjectRequest) -> Result {
        match request {
            ObjectRequest::Correct { state, text, expected } => {
                self.correct(&state, text.as_deref(), &expected)?;
                self.announce_controls()
            }
            ObjectRequest::Import { values } => {
                self.import(&values)?;
                self.announce_controls()
            }
            ObjectRequest::Check { rows } => self.check(&rows),
            ObjectRequest::Refresh { .. } if self.answer.is_new => Ok(()),
            ObjectRequest::Refresh { states } => states.iter().try_for_each(|state| self.refresh(state)),
            ObjectRequest::Announce { states } => self.announce(&states),
            ObjectRequest::Remove {} => self.served.forget(self.context),
            ObjectRequest::Call(_) => unreachable!("the dispatcher runs an operator's calls"),
        }
    }

    fn correct(&mut self, state: &str, text: Option<&str>, expected: &ExpectedValue) -> Result {
        let (index, field) = self.field(state)?;
        let before = self.held(field)?;
        let is_expected = match expected {
            ExpectedValue::Value(bytes) => {
                before.as_ref().is_some_and(|held| BASE64_STANDARD.encode(held.bytes()) == *bytes)
            }
            ExpectedValue::None => before.is_none(),
            ExpectedValue::Any => true,
        };
        if !is_expected {
            self.answer.is_conflict = true;
            self.answer.corrected = reported(before.as_ref(), before.as_ref());
            return Err(format!("`{}` has changed since it was read", field.declared.name).into());
        }

        let json = self.assign(index, text)?;
        self.store(index, &json)?;
        let after = self.held(field)?;
        self.answer.corrected = reported(before.as_ref(), after.as_ref());
        Ok(())
    }

    /// Returns a field's stored value, or else its default.
    fn held(&mut self, field: &StoredField) -> Result<Option<TypedValue>> {
        let stored = self
            .context
            .stored(&field.state, |stored| TypedValue::new(stored.typename.clone(), stored.value.clone()))?;
        Ok(stored.or_else(|| field.default.clone()))
    }

    fn import(&mut self, values: &FieldTexts) -> Result {
        for (state, text) in values {
            let (index, field) = self.field(state)?;
            let is_stored = field.load(self.context, self.object.slot(index));
            let before = self.json(index)?;
            let json = self.assign(index, text.as_deref())?;
            let has_changed = is_stored.is_err() || !is_same_json(&json, &before);
            if has_changed {
                self.answer.changed.push(state.clone());
            }
            // An export also contains the defaults. Do not store an unchanged default for an existing object,
            // so that the field keeps following the default in the code.
            if has_changed || self.answer.is_new && !field.is_none_absent {
                self.store(index, &json)?;
            }
        }
        Ok(())
    }

    fn check(&mut self, rows: &[FieldTexts]) -> Result {
        for (row, values) in rows.iter().enumerate() {
            self.answer.row = row;
            for (state, text) in values {
                let (index, field) = self.field(state)?;
                let json = self.assign(index, text.as_deref())?;
                field.stored_form(self.object.slot(index), &json)?;
            }
        }
        Ok(())
    }

    fn refresh(&mut self, state: &str) -> Result {
        let (index, field) = self.field(state)?;
        let is_stored = field.load(self.context, self.object.slot(index))?;
        if !is_stored && !field.is_none_absent {
            return Ok(());
        }
        let json = self.json(index)?;
        field.publish(self.context, &json)
    }

    fn announce(&mut self, states: &BTreeMap<String, Vec<String>>) -> Result {
        if self.answer.is_new && self.served.class.id.as_deref() != Some(self.context.self_address().id()) {
            return Ok(());
        }
        for (state, replaced) in states {
            let (_, field) = self.field(state)?;
            field.announce(self.context, replaced)?;
        }
        Ok(())
    }

    /// Announces the controls of an object that this message has created.
    fn announce_controls(&mut self) -> Result {
        if self.answer.is_new && self.served.exists(self.context)? {
            announce_controls(self.context, &self.served.fields)?;
        }
        Ok(())
    }

    /// Finds a field, and notes it in the answer, so that any later error refers to this field.
    fn field(&mut self, state: &str) -> Result<(usize, &'a StoredField)> {
        self.answer.state = Some(state.to_owned());
        let found = self.served.fields.iter().enumerate().find(|(_, field)| field.state == state);
        found.ok_or_else(|| {
            format!("{} has no field that is stored as `{state}`", self.served.class.title).into()
        })
    }

    /// Reads a text as `fogfun state export` writes it, and returns the field's new JSON.
    fn assign(&mut self, index: usize, text: Option<&str>) -> Result<Vec<u8>> {
        let field = &self.served.fields[index];
        let zoned = text.and_then(|text| self.with_offsets(text, field));
        let text = zoned.as_deref().or(text);
        if let Some(text) = text {
            self.check_keys(index, text)?;
        }

        let slot = self.object.slot(index);
        let assigned = match text {
            None => slot.load(JSON_TYPENAME, b"null"),
            // As a number of JSON, a decimal would pass through a float, and lose digits.
            Some(text)
                if *field.shape.present() == Shape::AnyNumber
                    && slot.assign_payload(&text.into(), &Shape::Scalar(Kind::Text)).is_ok() =>
            {
                Ok(())
            }
            Some(json) if field.is_json && slot.load(JSON_TYPENAME, json.as_bytes()).is_ok() => Ok(()),
            // A float field may be infinite or NaN, and an export writes these words for it.
            Some(text @ ("inf" | "-inf" | "NaN")) if field.shape.kind() == Kind::Float => {
                slot.assign_payload(&text.parse::<f64>()?.into(), &field.shape)
            }
            Some(text) => slot.assign_payload(&text.into(), &field.shape),
        };
        assigned.map_err(|error| format!("`{}` cannot take this value: {error}", field.declared.name))?;
        self.json(index)
    }

    /// Refuses a key that the field's type lacks, unless the stored value has it too.
    fn check_keys(&mut self, index: usize, text: &str) -> Result {
        let field = &self.served.fields[index];
        let slot = self.object.slot(index);
        let mut unknown = slot.unknown_keys(text.as_bytes());
        // Only the first row of a check is that of this object.
        if !unknown.is_empty() && self.answer.row == 0 {
            let stored = self.context.stored(&field.state, |stored| slot.unknown_keys(&stored.value))?;
            let stored = stored.unwrap_or_default();
            unknown.retain(|key| !stored.contains(key));
        }
        match unknown.first() {
            Some(key) => Err(format!("`{}` has no field `{key}`", field.declared.name).into()),
            None => Ok(()),
        }
    }

    /// Reads each `Timestamp` in a text as in a record, so a time without an offset is in the application's
    /// zone. Returns `None` if the text needs no change.
    fn with_offsets(&self, text: &str, field: &StoredField) -> Option<String> {
        let parsed = if field.is_json { serde_json::from_str(text).ok() } else { None };
        let json: Value = parsed.unwrap_or_else(|| text.into());
        let respeller = JsonNormaliser::for_timestamps(&self.served.structs, self.context);
        match respeller.respelled(json.clone(), &field.shape) {
            unchanged if unchanged == json => None,
            Value::String(time) => Some(time),
            other => Some(other.to_string()),
        }
    }

    fn json(&mut self, index: usize) -> Result<Vec<u8>> {
        let mut json = Vec::new();
        self.served.fields[index].write(self.object.slot(index), &mut json)?;
        Ok(json)
    }

    fn store(&mut self, index: usize, json: &[u8]) -> Result {
        let field = &self.served.fields[index];
        self.context.store(&field.state, field.stored_form(self.object.slot(index), json)?)?;
        field.publish(self.context, json)
    }
}

/// Returns `None` if a value is too large for the answer.
fn reported(before: Option<&TypedValue>, after: Option<&TypedValue>) -> Option<CorrectedValues> {
    let fits = |value: &TypedValue| value.bytes().len() <= CorrectedValues::VALUE_BYTES_MAX;
    let encode = |value: &TypedValue| AdminValue::new(&value.typename, value.bytes());
    (before.is_none_or(fits) && after.is_none_or(fits))
        .then(|| CorrectedValues { before: before.map(encode), after: after.map(encode) })
}

/// Compares two JSON texts by value, because equal hash maps may write their entries in different orders.
fn is_same_json(one: &[u8], other: &[u8]) -> bool {
    let parsed = |json| serde_json::from_slice::<Value>(json).ok();
    one == other || parsed(one).is_some_and(|one| Some(one) == parsed(other))
}
