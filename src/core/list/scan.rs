//! Finds the rows of a list among objects that come in any order. It keeps only those that may be on the
//! page.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine};
use jiff::tz::TimeZone;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;
use smol_str::SmolStr;

use super::ID_COLUMN;
use super::selection::{Condition, Operator, Selection};
use super::sort_key::SortKey;
use crate::admin::objects::Kind;
use crate::admin::{ended, questions};
use crate::state::value::StateValue;
use crate::value::question::BODY_BYTES_MAX;
use crate::value::{BYTES_TYPENAME, Builtin};

/// The most rows that a scan keeps, which are the skipped ones and those of the page. Their keys take 2 MB.
const ROWS_MAX: usize = 10_000;
/// The most bytes in the texts of those rows.
const KEPT_BYTES_MAX: usize = 1024 * 1024;

/// The evaluation of one [`Selection`].
#[derive(Clone, Debug, PartialEq)]
pub struct ListScan {
    selection: Selection,
    zone: TimeZone,
    /// The JSON of each field's default.
    defaults: BTreeMap<String, String>,
    /// The value of each condition, prepared for comparisons.
    operands: Vec<Operand>,
    rows: BTreeSet<Row>,
    kept_bytes: usize,
    total: u64,
}

/// Why a list has no answer.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ListError {
    #[error("{0}")]
    Invalid(String),
    #[error(
        "`{field}` of {function_type}/{id} is stored with an old type, so the list cannot compare it: correct \
         that value with `fogfun state set`"
    )]
    OldType { function_type: String, id: String, field: String },
    #[error("the list has more than {} KiB: use `limit`, or fewer columns", BODY_BYTES_MAX / 1024)]
    TooLarge,
    #[error(
        "`skip` and `limit` may cover at most {ROWS_MAX} rows and 1 MiB: use fewer columns, or page by id with \
         the condition `id > LAST`"
    )]
    TooDeep,
}

#[derive(Clone, Debug, PartialEq)]
enum Operand {
    /// A whole value, or an element.
    Key(SortKey),
    /// A part of a text, in lower case.
    Part(String),
    MapKey(String),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    position: Position,
    id: SortKey,
    json: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Position {
    Ascending(SortKey),
    Descending(Reverse<SortKey>),
    /// An object without a value comes last in both directions.
    Last,
}

/// An object's id, and the first entry of each of its states.
#[derive(Clone, Copy)]
struct StoredObject<'a> {
    id: &'a str,
    states: &'a [(SmolStr, StateValue)],
}

impl ListScan {
    /// `zone` is the application's time zone.
    pub fn new(selection: Selection, zone: &TimeZone) -> Result<Self, ListError> {
        selection.check().map_err(ListError::Invalid)?;
        if selection.skip.saturating_add(selection.limit.unwrap_or(0)) > ROWS_MAX {
            return Err(ListError::TooDeep);
        }

        let mut operands = Vec::new();
        for condition in &selection.conditions {
            let Condition { field, value, .. } = condition;
            let unfit = || ListError::Invalid(format!("`{field}` cannot be compared with {value}"));
            operands.push(Operand::new(&selection, condition, zone).ok_or_else(unfit)?);
        }

        let mut defaults = BTreeMap::new();
        for (name, field) in &selection.fields {
            if let Some(default) = &field.default
                && let Ok(bytes) = BASE64_STANDARD.decode(&default.bytes)
            {
                defaults.insert(name.clone(), json_of(&default.typename, &bytes).into_owned());
            }
        }
        let zone = zone.clone();
        Ok(Self { selection, zone, defaults, operands, rows: BTreeSet::new(), kept_bytes: 0, total: 0 })
    }

    /// Evaluates a list over all ids of its class at once, for a test harness.
    pub fn evaluate<'a>(
        selection: Selection,
        zone: &TimeZone,
        objects: impl IntoIterator<Item = (&'a str, Vec<(SmolStr, StateValue)>)>,
    ) -> Result<Box<RawValue>, ListError> {
        let mut scan = Self::new(selection, zone)?;
        for (id, states) in objects {
            scan.add(id, &states)?;
        }
        scan.finish()
    }

    pub fn function_type(&self) -> &str {
        &self.selection.function_type
    }

    /// Adds an id of the class. `states` has the name and the first entry of each of its unexpired states.
    pub fn add(&mut self, id: &str, states: &[(SmolStr, StateValue)]) -> Result<(), ListError> {
        let object = StoredObject { id, states };
        if !object.exists() || !self.matches(object)? {
            return Ok(());
        }
        self.total += 1;

        let mut row =
            Row { position: self.position_of(object)?, id: SortKey::from_text(id), json: String::new() };
        if self.selection.limit.is_some_and(|limit| self.rows.len() >= self.selection.skip + limit) {
            if self.rows.last().is_none_or(|last| *last < row) {
                return Ok(());
            }
            self.kept_bytes -= self.rows.pop_last().map_or(0, |last| last.bytes());
        }

        row.json = self.row_of(object);
        self.kept_bytes += row.bytes();
        self.rows.insert(row);
        if self.kept_bytes <= KEPT_BYTES_MAX {
            Ok(())
        } else if self.selection.skip == 0 {
            Err(ListError::TooLarge)
        } else {
            Err(ListError::TooDeep)
        }
    }

    /// Returns the JSON of the answer, which has `total` and `rows`.
    pub fn finish(self) -> Result<Box<RawValue>, ListError> {
        let page: Vec<String> = self.rows.into_iter().skip(self.selection.skip).map(|row| row.json).collect();
        let json = format!(r#"{{"total":{},"rows":[{}]}}"#, self.total, page.join(","));
        if json.len() > BODY_BYTES_MAX {
            return Err(ListError::TooLarge);
        }
        RawValue::from_string(json).map_err(|error| ListError::Invalid(error.to_string()))
    }

    fn matches(&self, object: StoredObject<'_>) -> Result<bool, ListError> {
        for (condition, operand) in self.selection.conditions.iter().zip(&self.operands) {
            let json = self.json_of_field(object, &condition.field);
            let holds = self.holds(condition, operand, &json);
            if !holds.ok_or_else(|| self.old_type(object, &condition.field))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns `None` if the field's value is not of its declared kind.
    fn holds(&self, condition: &Condition, operand: &Operand, json: &str) -> Option<bool> {
        let key = || SortKey::new(self.selection.kind_of(&condition.field), json, &self.zone);
        let wanted = match operand {
            Operand::Key(wanted) => wanted,
            _ if json == NULL => return Some(false),
            Operand::Part(part) => {
                return Some(serde_json::from_str::<String>(json).ok()?.to_lowercase().contains(part));
            }
            Operand::MapKey(wanted) => {
                return Some(
                    serde_json::from_str::<BTreeMap<String, IgnoredAny>>(json).ok()?.contains_key(wanted),
                );
            }
        };

        let order = || Some(Some(key()?).filter(|key| *key != SortKey::None).map(|key| key.cmp(wanted)));
        Some(match condition.operator {
            Operator::Equal => key()? == *wanted,
            Operator::NotEqual => key()? != *wanted,
            Operator::Less => order()?.is_some_and(|order| order.is_lt()),
            Operator::AtMost => order()?.is_some_and(|order| order.is_le()),
            Operator::Greater => order()?.is_some_and(|order| order.is_gt()),
            Operator::AtLeast => order()?.is_some_and(|order| order.is_ge()),
            Operator::Contains => self.has_element(&condition.field, json, wanted)?,
        })
    }

    fn has_element(&self, field: &str, json: &str, wanted: &SortKey) -> Option<bool> {
        let kind = &self.selection.fields.get(field)?.element_kind;
        let elements: Option<Vec<&RawValue>> = serde_json::from_str(json).ok()?;
        for element in elements.into_iter().flatten() {
            if SortKey::new(kind, element.get(), &self.zone)? == *wanted {
                return Some(true);
            }
        }
        Some(false)
    }

    fn position_of(&self, object: StoredObject<'_>) -> Result<Position, ListError> {
        let Some(field) = &self.selection.order else { return Ok(Position::Last) };
        let key = SortKey::new(self.selection.kind_of(field), &self.json_of_field(object, field), &self.zone);
        Ok(match key.ok_or_else(|| self.old_type(object, field))? {
            SortKey::None => Position::Last,
            key if self.selection.is_descending => Position::Descending(Reverse(key)),
            key => Position::Ascending(key),
        })
    }

    fn row_of(&self, object: StoredObject<'_>) -> String {
        let mut row = format!(r#"{{"{ID_COLUMN}":{}"#, Value::from(object.id));
        for name in &self.selection.columns {
            let json = self.json_of_field(object, name);
            // JSON has no form for infinity and NaN.
            let json = serde_json::from_str::<&RawValue>(&json).map_or(NULL, RawValue::get);
            // A stored deque has a line for each item. Within a text, a line break would be escaped.
            row += &format!(",{}:{}", Value::from(name.as_str()), json.replace(['\n', '\r', '\t'], ""));
        }
        row + "}"
    }

    fn json_of_field<'a>(&'a self, object: StoredObject<'a>, name: &str) -> Cow<'a, str> {
        let Some(field) = self.selection.fields.get(name) else {
            return Value::from(object.id).to_string().into();
        };
        match object.states.iter().find(|(state, _)| *state == field.state) {
            Some((_, stored)) => json_of(&stored.typename, &stored.value),
            None => self.defaults.get(name).map_or(NULL, String::as_str).into(),
        }
    }

    fn old_type(&self, object: StoredObject<'_>, field: &str) -> ListError {
        let function_type = self.selection.function_type.clone();
        ListError::OldType { function_type, id: object.id.to_owned(), field: field.to_owned() }
    }
}

impl Operand {
    /// Returns `None` if the condition's value does not suit its field.
    fn new(selection: &Selection, condition: &Condition, zone: &TimeZone) -> Option<Self> {
        let Condition { field, operator, value } = condition;
        let key = |kind: &Kind| {
            // A stored struct lacks the attributes that its type has gained since, so equal ones may differ.
            let is_struct = *kind == Kind::Struct && !value.is_null();
            if is_struct { None } else { SortKey::new(kind, &value.to_string(), zone).map(Self::Key) }
        };
        match selection.kind_of(field) {
            kind if *operator != Operator::Contains => key(kind),
            Kind::Text => Some(Self::Part(value.as_str()?.to_lowercase())),
            // JSON writes every key as a text.
            Kind::Map => Some(Self::MapKey(value.as_str().map_or_else(|| value.to_string(), str::to_owned))),
            _ => key(&selection.fields.get(field)?.element_kind),
        }
    }
}

impl Row {
    fn bytes(&self) -> usize {
        match &self.position {
            Position::Ascending(key) | Position::Descending(Reverse(key)) => {
                self.json.len() + key.text_bytes()
            }
            Position::Last => self.json.len(),
        }
    }
}

impl StoredObject<'_> {
    /// Whether the id has an object that has not ended. Open questions alone do not make one.
    fn exists(self) -> bool {
        let mut exists = false;
        for (name, stored) in self.states {
            match name.as_str() {
                ended::STATE if ended::has_one_in_place(&stored.value) => return false,
                ended::STATE | questions::STATE | questions::TASKS_STATE => {}
                _ => exists = true,
            }
        }
        exists
    }
}

/// Returns a stored value as JSON, except that a float may be `inf` or `NaN`. Bytes become hexadecimal text.
fn json_of<'a>(typename: &str, bytes: &'a [u8]) -> Cow<'a, str> {
    match Builtin::decode(typename, bytes) {
        Some(Ok(Builtin::Text(text))) => Value::from(text).to_string().into(),
        Some(Ok(Builtin::Double(number))) if number.is_finite() => Value::from(number).to_string().into(),
        Some(Ok(other)) => other.to_string().into(),
        _ if typename == BYTES_TYPENAME => format!("\"{}\"", hex::encode(bytes)).into(),
        _ => String::from_utf8_lossy(bytes.trim_ascii()),
    }
}

const NULL: &str = "null";
