//! The fields of the application's classes. A search finds a field and its values by the names that the page
//! shows, and draws bools, enums and `Literal`s as steps.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::objects::{Choice, Declarations, Field, Kind};
use fogfun_core::function::effects::StateValue;
use fogfun_core::value::UnknownFields;
use fogfun_disk::files::read_generated;

/// The fields of all classes, in the order of their function types.
#[derive(Default)]
pub(super) struct DeclaredFields(Vec<DeclaredField>);

pub(super) struct DeclaredField {
    function_type: String,
    pub(super) state: String,
    pub(super) name: String,
    pub(super) kind: Kind,
    /// The value while the field is not stored, unless that is `None`.
    pub(super) default: Option<StateValue>,
    /// Empty unless the field is a bool, an enum or a `Literal`.
    pub(super) choices: Vec<Choice>,
}

impl DeclaredFields {
    /// Reads the fields of the application that last ran on the data directory `data`.
    pub(super) fn read(data: &Path) -> Self {
        let json = read_generated(&data.join(Declarations::FILE_NAME)).unwrap_or_default();
        let declared = Declarations::parse(&json);

        let mut fields = Vec::new();
        for (function_type, class) in &declared.objects {
            for field in &class.fields {
                fields.push(DeclaredField {
                    function_type: function_type.clone(),
                    state: field.state.clone(),
                    name: field.name.clone(),
                    kind: field.kind.clone(),
                    default: default_of(field),
                    choices: declared.choices(function_type, field).unwrap_or_default(),
                });
            }
        }
        Self(fields)
    }

    pub(super) fn find(&self, function_type: &str, state: &str) -> Option<&DeclaredField> {
        self.of_type(function_type).iter().find(|declared| declared.state == state)
    }

    pub(super) fn of_type(&self, function_type: &str) -> &[DeclaredField] {
        let rest =
            &self.0[self.0.partition_point(|declared| declared.function_type.as_str() < function_type)..];
        &rest[..rest.partition_point(|declared| declared.function_type == function_type)]
    }
}

impl DeclaredField {
    /// Returns what the page shows for the value with this text. `None` stands for a field that is not
    /// stored.
    pub(super) fn label<'a>(&'a self, text: Option<&'a str>) -> Option<&'a str> {
        match text {
            None if self.default.is_some() => None,
            None | Some("null") => Some("None"),
            Some(text) => {
                let choice = self.choices.iter().find(|choice| choice.text == text);
                Some(choice.map_or(text, |choice| &choice.label))
            }
        }
    }
}

fn default_of(field: &Field) -> Option<StateValue> {
    Some(StateValue {
        typename: field.typename.as_str().into(),
        value: BASE64_STANDARD.decode(field.default.as_ref()?).ok()?.as_slice().into(),
        expires_at_ms: None,
        unknown_fields: UnknownFields::NONE,
    })
}
