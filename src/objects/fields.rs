//! Loads the fields of an object before its method, and stores and publishes those that it has changed.
//!
//! Each field is one state. A change shows in the field's JSON, which is written before and after the method
//! into a buffer that all calls share.
//!
//! Invariants:
//! - A field that no method has changed is not written again. So it keeps data that the edited code no longer
//!   reads.
//! - The first call of a method with `&mut self` stores all fields, so that the object exists.
//! - A call stores and publishes a published field that has no state yet, so that its entity shows. With
//!   `&self`, only an input does that, so a misspelt id or a message to a removed object creates no object.
//! - An object's first call announces the controls that have no value, so that a user can set them.

use std::ops::Range;

use fogfun_core::admin::objects::ANNOUNCE_TYPENAME;
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::{Context, FunctionError, TypeName, TypedValue};
use smol_str::SmolStr;

use crate::Result;
use crate::class::Field;
use crate::encoding::{Slot, json_value, pack};
use crate::shape::{Kind, Shape, ShapeTracer};

/// The fields of an object. [`#[derive(State)]`](derive@crate::State) implements this.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no stored fields",
    note = "add `#[derive(Default, State)]` to the struct"
)]
pub trait State {
    #[doc(hidden)]
    fn fields() -> Vec<Field>
    where
        Self: Sized;

    #[doc(hidden)]
    fn slot(&mut self, index: usize) -> &mut dyn Slot;
}

pub(crate) struct StoredField {
    pub(crate) declared: Field,
    pub(crate) state: SmolStr,
    pub(crate) shape: Shape,
    /// Whether even a scalar is stored as JSON, which is needed if the field can be `None` and that is not
    /// its default.
    pub(crate) is_json: bool,
    /// Whether the default is `None`, for which the state is absent.
    pub(crate) is_none_absent: bool,
    /// The stored form of the default.
    pub(crate) default: Option<TypedValue>,
    pub(crate) egress: Option<TypeName>,
    /// For a `settable` field, the stored name of the built-in method that handles its topic `…/set`.
    pub(crate) setter: Option<String>,
    /// The index of the user's own method on the field's topic `…/set`. It runs in the call that assigns the
    /// field.
    pub(crate) on_set: Option<usize>,
}

/// What a call does with the fields.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FieldAccessMode {
    /// The method takes `&mut self`.
    #[default]
    Change,
    /// The method takes `&self`, and handles a record, a schedule tick or a closed window.
    Read,
    /// The method takes `&self`, and handles an HTTP request or a call from another method.
    Inspect,
}

/// The object's fields as JSON before a method runs, to find out afterwards which ones it changed.
#[derive(Default)]
pub(crate) struct FieldsSnapshot {
    access: FieldAccessMode,
    json: Vec<u8>,
    fields: Vec<FieldSnapshot>,
}

struct FieldSnapshot {
    is_stored: bool,
    /// The field's range in the snapshot's `json`. It is empty if the method cannot change the object.
    json: Range<usize>,
}

impl FieldsSnapshot {
    pub(crate) fn load(
        &mut self,
        context: &mut Context<'_>,
        fields: &[StoredField],
        object: &mut dyn State,
        access: FieldAccessMode,
    ) -> Result {
        self.access = access;
        self.json.clear();
        self.fields.clear();
        for (index, field) in fields.iter().enumerate() {
            let slot = object.slot(index);
            let is_stored = field.load(context, slot)?;
            let start = self.json.len();
            if access == FieldAccessMode::Change {
                field.write(slot, &mut self.json)?;
            }
            self.fields.push(FieldSnapshot { is_stored, json: start..self.json.len() });
        }
        Ok(())
    }

    /// Stores and publishes the changed fields, and the defaults that the invariants require.
    pub(crate) fn store(
        &mut self,
        context: &mut Context<'_>,
        fields: &[StoredField],
        object: &mut dyn State,
    ) -> Result {
        if self.access == FieldAccessMode::Inspect {
            return Ok(());
        }
        let is_new = self.fields.iter().all(|before| !before.is_stored);
        let is_created = self.access == FieldAccessMode::Change && is_new;
        let wants_default =
            |field: &StoredField| !field.is_none_absent && (is_created || field.egress.is_some());
        self.store_fields(context, fields, object, wants_default, true)?;
        if is_new { announce_controls(context, fields) } else { Ok(()) }
    }

    /// Stores only the changed fields, and publishes none, for an object that ends.
    pub(crate) fn store_changes(
        &mut self,
        context: &mut Context<'_>,
        fields: &[StoredField],
        object: &mut dyn State,
    ) -> Result {
        self.store_fields(context, fields, object, |_| false, false)
    }

    fn store_fields(
        &mut self,
        context: &mut Context<'_>,
        fields: &[StoredField],
        object: &mut dyn State,
        wants_default: impl Fn(&StoredField) -> bool,
        publishes: bool,
    ) -> Result {
        let start = self.json.len();
        for (index, (field, before)) in fields.iter().zip(&self.fields).enumerate() {
            let needs_default = !before.is_stored && wants_default(field);
            if self.access != FieldAccessMode::Change && !needs_default {
                continue;
            }
            let slot = object.slot(index);
            self.json.truncate(start);
            field.write(slot, &mut self.json)?;
            let json = &self.json[start..];
            if needs_default || *json != self.json[before.json.clone()] {
                context.store(&field.state, field.stored_form(slot, json)?)?;
                if publishes {
                    field.publish(context, json)?;
                }
            }
        }
        Ok(())
    }

    /// Keeps [`store`](Self::store) from storing and publishing defaults, unless a field has changed.
    pub(crate) fn skip_if_unchanged(&mut self, object: &mut dyn State) {
        let is_unchanged = |(index, before): (usize, &FieldSnapshot)| {
            let mut json = Vec::new();
            object.slot(index).write(&mut json).is_ok() && json == self.json[before.json.clone()]
        };
        if self.access != FieldAccessMode::Change || self.fields.iter().enumerate().all(is_unchanged) {
            self.access = FieldAccessMode::Inspect;
        }
    }
}

/// Announces each control that has no state, because no published value does that.
pub(crate) fn announce_controls(context: &mut Context<'_>, fields: &[StoredField]) -> Result {
    for field in fields.iter().filter(|field| field.is_control()) {
        if context.stored(&field.state, |_| ())?.is_none() {
            field.announce(context, &[])?;
        }
    }
    Ok(())
}

impl StoredField {
    /// `slot` has the field's default. The field still lacks that default, its egress and its setter.
    pub(crate) fn new(declared: Field, slot: &dyn Slot, tracer: &mut ShapeTracer) -> Self {
        let shape = slot.shape(tracer);
        let mut json = Vec::new();
        let is_none = slot.write(&mut json).is_ok() && json == b"null";
        let is_none_absent = is_none && (shape.is_optional() || shape.kind() == Kind::Any);
        Self {
            state: SmolStr::new_static(declared.state),
            is_json: shape.is_optional() && !is_none_absent || !is_scalar(shape.present()),
            declared,
            shape,
            is_none_absent,
            default: None,
            egress: None,
            setter: None,
            on_set: None,
        }
    }

    pub(crate) fn read_default(&mut self, slot: &dyn Slot) -> Result {
        let mut json = Vec::new();
        slot.write(&mut json)?;
        self.default = self.stored_form(slot, &json)?;
        Ok(())
    }

    fn is_control(&self) -> bool {
        let mut entities = self.declared.entities.iter();
        entities.any(|keys| self.setter.is_some() || !keys["discovery"]["command_topic"].is_null())
    }

    /// Has the egress announce the field's entities, and withdraw those on the discovery topics `replaced`.
    pub(crate) fn announce(&self, context: &mut Context<'_>, replaced: &[String]) -> Result {
        let Some(egress) = &self.egress else { return Ok(()) };
        let value = (!replaced.is_empty()).then(|| replaced.join("\n").into_bytes().into());
        context
            .egress(egress, TypedValue { typename: ANNOUNCE_TYPENAME.into(), value, ..TypedValue::default() })
    }

    /// Returns whether the field has a state. Without one, it keeps its default.
    pub(crate) fn load(&self, context: &mut Context<'_>, slot: &mut dyn Slot) -> Result<bool> {
        let loaded = context.stored(&self.state, |stored| slot.load(&stored.typename, &stored.value))?;
        let is_stored = loaded.transpose().map_err(|error| self.unreadable(&error))?.is_some();
        Ok(is_stored)
    }

    #[cold]
    fn unreadable(&self, error: &serde_json::Error) -> FunctionError {
        let Field { name, state, .. } = self.declared;
        FunctionError::terminal(format!(
            "the stored value of `{name}` does not fit its type: {error}. Correct the type (a new field needs \
             `#[serde(default)]`), or overwrite the state `{state}` with `fogfun state set`. Then retry \
             the dead letter"
        ))
    }

    pub(crate) fn write(&self, slot: &dyn Slot, json: &mut Vec<u8>) -> Result {
        let name = self.declared.name;
        slot.write(json)
            .map_err(|error| FunctionError::terminal(format!("`{name}` cannot be stored: {error}")))
    }

    /// Returns the field's value for storage, or `None` if its state is to be absent. Fails if no later call
    /// could read the value.
    pub(crate) fn stored_form(&self, slot: &dyn Slot, json: &[u8]) -> Result<Option<TypedValue>> {
        if self.is_none_absent && json == b"null" {
            return Ok(None);
        }
        slot.check(json).map_err(|error| self.not_read_back(error))?;
        Ok(Some(if self.is_json { json_value(JSON_TYPENAME, json) } else { pack(json) }))
    }

    #[cold]
    fn not_read_back(&self, error: serde_json::Error) -> FunctionError {
        let name = self.declared.name;
        let text = format!(
            "`{name}` could not be read back, probably because a number is NaN or infinite, or because a skipped \
             field lacks `#[serde(default)]`"
        );
        FunctionError::caused_by(text, error).into_terminal()
    }

    /// NaN and infinity are published as an empty payload, like `None`.
    pub(crate) fn publish(&self, context: &mut Context<'_>, json: &[u8]) -> Result {
        let Some(egress) = &self.egress else { return Ok(()) };
        let is_no_number = matches!(json, b"NaN" | b"inf" | b"-inf");
        context.egress(egress, pack(if is_no_number { b"null" } else { json }))
    }
}

fn is_scalar(shape: &Shape) -> bool {
    matches!(shape, Shape::Scalar(_) | Shape::Choice(_)) && shape.kind() != Kind::Unit
}
