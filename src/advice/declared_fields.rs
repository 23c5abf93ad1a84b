//! The fields of the application's classes, from which rows and charts take the names of states and values.

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::objects::{Choice, Declarations, Field, Kind};
use fogfun_core::function::effects::StateValue;
use fogfun_core::value::UnknownFields;

/// The fields of all classes, in the order of their function types.
#[derive(Default)]
pub struct DeclaredFields(Vec<DeclaredField>);

pub struct DeclaredField {
    function_type: String,
    pub state: String,
    pub name: String,
    pub kind: Kind,
    /// The value while the field is not stored, unless that is `None`.
    pub default: Option<StateValue>,
    /// Empty unless the field is a bool, an enum or a `Literal`.
    pub choices: Vec<Choice>,
}

impl DeclaredFields {
    pub fn new(declared: &Declarations) -> Self {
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

    /// The names of all fields and of their choices.
    pub fn words(&self) -> impl Iterator<Item = &str> {
        let choices = self.0.iter().flat_map(|field| &field.choices).map(|choice| choice.label.as_str());
        self.0.iter().map(|field| field.name.as_str()).chain(choices)
    }

    pub fn find(&self, function_type: &str, state: &str) -> Option<&DeclaredField> {
        self.of_type(function_type).iter().find(|declared| declared.state == state)
    }

    pub fn of_type(&self, function_type: &str) -> &[DeclaredField] {
        let rest =
            &self.0[self.0.partition_point(|declared| declared.function_type.as_str() < function_type)..];
        &rest[..rest.partition_point(|declared| declared.function_type == function_type)]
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
