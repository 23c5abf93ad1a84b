//! What a list asks for. `src/python/fogfun/_questions/selection.py` writes the same JSON.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::ID_COLUMN;
use crate::admin::AdminValue;
use crate::admin::objects::Kind;
use crate::value::question::Question;

/// The most conditions of one list. Each costs a comparison for every object.
const CONDITIONS_MAX: usize = 16;

/// The objects, the columns, the order and the page of a list.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(default)]
pub struct Selection {
    pub function_type: String,
    /// The fields that the columns, the conditions and the order use, by their names in the code.
    pub fields: BTreeMap<String, SelectedField>,
    /// The fields that each row has beside the id.
    pub columns: Vec<String>,
    pub conditions: Vec<Condition>,
    /// Without a field here, the id gives the order.
    pub order: Option<String>,
    pub is_descending: bool,
    pub skip: usize,
    pub limit: Option<usize>,
}

/// A field as the asking code declares it. The node knows no declarations.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(default)]
pub struct SelectedField {
    pub state: String,
    /// The kind of the field's type, or of the type within its `Option`.
    pub kind: Kind,
    /// The kind of the elements, if the field is a list or a set.
    pub element_kind: Kind,
    /// The value of the field while it is not stored. Without one, the field is `None`.
    pub default: Option<AdminValue>,
}

#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct Condition {
    pub field: String,
    pub operator: Operator,
    pub value: Value,
}

#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    #[serde(rename = "==")]
    Equal,
    #[serde(rename = "!=")]
    NotEqual,
    #[serde(rename = "<")]
    Less,
    #[serde(rename = "<=")]
    AtMost,
    #[serde(rename = ">")]
    Greater,
    #[serde(rename = ">=")]
    AtLeast,
    #[serde(rename = "contains")]
    Contains,
}

impl Selection {
    /// Returns `None` unless the question asks for a list.
    pub fn from_question(question: &Question) -> Option<Self> {
        #[derive(Deserialize)]
        struct ListCall {
            kwargs: ListArguments,
        }

        #[derive(Deserialize)]
        struct ListArguments {
            selection: Selection,
        }

        let call: ListCall = serde_json::from_str(question.call()?.get()).ok()?;
        Some(call.kwargs.selection)
    }

    /// Returns the kind of a field, or of the id.
    pub(super) fn kind_of(&self, name: &str) -> &Kind {
        self.fields.get(name).map_or(&Kind::Text, |field| &field.kind)
    }

    /// Checks that each name is known, and that each operator and the order suit their field.
    pub fn check(&self) -> Result<(), String> {
        if self.conditions.len() > CONDITIONS_MAX {
            return Err(format!("a list may have at most {CONDITIONS_MAX} conditions"));
        }

        let compared = self.conditions.iter().map(|condition| &condition.field);
        for name in self.columns.iter().chain(compared).chain(&self.order) {
            if name != ID_COLUMN && !self.fields.contains_key(name) {
                return Err(format!("{} has no field `{name}`", self.function_type));
            }
        }

        if let Some(name) = &self.order
            && !has_order(self.kind_of(name))
        {
            return Err(format!("the values of `{name}` have no order: choose a number, a string or a time"));
        }
        self.conditions.iter().try_for_each(|condition| condition.check(self.kind_of(&condition.field)))
    }
}

impl Condition {
    fn check(&self, kind: &Kind) -> Result<(), String> {
        let Self { field, operator, value } = self;
        match operator {
            Operator::Equal | Operator::NotEqual => Ok(()),
            _ if value.is_null() => Err(format!("only `==` and `!=` can compare `{field}` with `None`")),
            Operator::Contains if matches!(kind, Kind::Text | Kind::List | Kind::Set | Kind::Map) => Ok(()),
            Operator::Contains => {
                Err(format!("`contains` needs a string, a list, a set or a map, which `{field}` is not"))
            }
            _ if has_order(kind) => Ok(()),
            _ => Err(format!("the values of `{field}` have no order, so `{operator}` cannot compare them")),
        }
    }
}

fn has_order(kind: &Kind) -> bool {
    !matches!(kind, Kind::List | Kind::Set | Kind::Map | Kind::Tuple | Kind::Struct)
}

/// Describes the question for the operator. A replay takes questions with equal texts for equal.
impl fmt::Display for Selection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the list of {} ({})", self.function_type, self.columns.join(", "))?;
        for (index, Condition { field, operator, value }) in self.conditions.iter().enumerate() {
            let word = if index == 0 { "where" } else { "and" };
            write!(formatter, " {word} {field} {operator} {value}")?;
        }

        if let Some(field) = &self.order {
            let sign = if self.is_descending { "-" } else { "" };
            write!(formatter, " order by {sign}{field}")?;
        }
        if let Some(limit) = self.limit {
            write!(formatter, " limit {limit}")?;
        }
        if self.skip > 0 {
            write!(formatter, " skip {}", self.skip)?;
        }
        Ok(())
    }
}

impl fmt::Display for Operator {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}
