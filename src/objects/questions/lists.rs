//! [`Selection`] asks for the objects of a type, and [`Found`] is the answer. The node evaluates it.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use fogfun_core::admin::AdminValue;
use fogfun_core::list::{self, Condition, ID_COLUMN, LIST_TYPE, Operator, SelectedField};
use fogfun_core::support::{DataFeature, LAST_RELEASE};
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::value::question::{QUESTION_TYPENAME, RawAnswer};
use fogfun_core::{Address, Context, FunctionError, TypeName};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::types::{Part, PartKind, Single};
use crate::Result;
use crate::class::Field;
use crate::encoding::json_value;
use crate::fields::{State, StoredField};
use crate::shape::{Kind, Shape, ShapeTracer};

/// The answer to a [`Selection`]: a page of rows, and how many objects match in all.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename = "fogfun::Found")]
pub struct Found<R> {
    /// Each row has the `id` and the chosen fields of one object.
    pub rows: Vec<R>,
    /// The number of objects that match, whatever `limit` and `skip` are.
    pub total: u64,
}

/// The question for a list of objects, as [`Object::all`](crate::Object::all) begins it. The continuation
/// chooses the type `R` of its rows.
///
/// If a field is unknown, or a value or an operator does not fit it, the call that asks fails.
#[must_use = "pass the list to `cx.ask`"]
pub struct Selection<R> {
    builder: Result<SelectionBuilder>,
    rows: PhantomData<fn() -> R>,
}

/// The part of a [`Selection`] that is not generic, so that its code is compiled only once.
struct SelectionBuilder {
    selection: list::Selection,
    fields: fn() -> Vec<Field>,
    /// Makes an object with its defaults.
    make: fn() -> Box<dyn State>,
}

impl<R> Selection<R> {
    pub(crate) fn new<F: State + Default + 'static>(function_type: &TypeName, columns: &[&str]) -> Self {
        let selection =
            list::Selection { function_type: function_type.to_string(), ..list::Selection::default() };
        let builder = SelectionBuilder { selection, fields: F::fields, make: || Box::new(F::default()) };
        Self { builder: Ok(builder), rows: PhantomData }.change(|builder| builder.add_columns(columns))
    }

    /// Keeps the objects whose `field`, or whose `id`, compares so with `value`. All conditions must hold.
    ///
    /// The operators are `==`, `!=`, `<`, `<=`, `>`, `>=` and `contains`, which finds a part of a text in any
    /// case, an element, or the key of a map.
    pub fn filter(self, field: &str, operator: &str, value: impl Serialize) -> Self {
        // By way of its text, an `f32` gets the digits with which a field stores it.
        let json = serde_json::to_string(&value);
        self.change(|builder| builder.add_condition(field, operator, &json?))
    }

    /// Orders the rows by a field, or with `-` before its name in descending order. The id breaks ties.
    pub fn order_by(self, field: &str) -> Self {
        self.change(|builder| builder.set_order(field))
    }

    /// Returns at most this many rows. With 0, the list only counts.
    pub fn limit(mut self, rows: usize) -> Self {
        if let Ok(builder) = &mut self.builder {
            builder.selection.limit = Some(rows);
        }
        self
    }

    /// Leaves out this many rows at the beginning.
    pub fn skip(mut self, rows: usize) -> Self {
        if let Ok(builder) = &mut self.builder {
            builder.selection.skip = rows;
        }
        self
    }

    fn change(self, change: impl FnOnce(&mut SelectionBuilder) -> Result) -> Self {
        let builder = self.builder.and_then(|mut builder| change(&mut builder).map(|()| builder));
        Self { builder, rows: PhantomData }
    }
}

impl<R: DeserializeOwned> Single for Selection<R> {
    type Result = Found<R>;

    fn into_part(self) -> Result<Part> {
        let selection = self.builder?.selection;
        selection.check().map_err(FunctionError::terminal)?;

        let mut tracer = ShapeTracer::default();
        let row = tracer.shape_of::<R>();
        check_row(&row, &tracer, &selection)?;
        Ok(Part(PartKind::List(Box::new(selection))))
    }
}

/// A field of the row that is not listed would silently be `None`, or its default.
fn check_row(row: &Shape, tracer: &ShapeTracer, selection: &list::Selection) -> Result {
    let Shape::Struct(name) = row else { return Ok(()) };
    let mut keys = tracer.structs.get(name).into_iter().flat_map(BTreeMap::keys);
    match keys.find(|key| *key != ID_COLUMN && !selection.columns.contains(key)) {
        Some(key) => Err(FunctionError::terminal(format!(
            "the rows of {selection} have no `{key}`: add it to `all`, or remove it from the type of the rows"
        ))),
        None => Ok(()),
    }
}

impl SelectionBuilder {
    fn add_columns(&mut self, columns: &[&str]) -> Result {
        for &name in columns {
            if self.use_field(name)?.is_some() && !self.selection.columns.iter().any(|it| it == name) {
                self.selection.columns.push(name.to_owned());
            }
        }
        Ok(())
    }

    fn add_condition(&mut self, name: &str, operator: &str, json: &str) -> Result {
        let operator = Operator::deserialize(Value::from(operator)).map_err(|error| {
            FunctionError::terminal(format!("the operator for `{name}` is wrong: {error}"))
        })?;

        let mut object = (self.make)();
        let fits = match self.use_field(name)? {
            Some(_) if operator == Operator::Contains => Ok(()),
            Some(index) => object.slot(index).load(JSON_TYPENAME, json.as_bytes()),
            None => serde_json::from_str::<String>(json).map(drop),
        };
        fits.map_err(|error| FunctionError::terminal(format!("{json} does not fit `{name}`: {error}")))?;

        let value = serde_json::from_str(json)?;
        self.selection.conditions.push(Condition { field: name.to_owned(), operator, value });
        Ok(())
    }

    fn set_order(&mut self, field: &str) -> Result {
        if let Some(first) = &self.selection.order {
            return Err(FunctionError::terminal(format!(
                "a list has one order, and this one is by `{first}`"
            )));
        }

        let name = field.strip_prefix('-').unwrap_or(field);
        self.use_field(name)?;
        self.selection.order = Some(name.to_owned());
        self.selection.is_descending = name != field;
        Ok(())
    }

    /// Describes a field for the node, and returns its index. The id is no field, and has none.
    fn use_field(&mut self, name: &str) -> Result<Option<usize>> {
        if name == ID_COLUMN {
            return Ok(None);
        }
        let mut fields = (self.fields)();
        let Some(index) = fields.iter().position(|field| field.name == name) else {
            let names: Vec<_> = fields.iter().map(|field| field.name).collect();
            return Err(FunctionError::terminal(format!(
                "{} has no field `{name}` to list. Its fields are {names:?}",
                self.selection.function_type
            )));
        };

        let mut object = (self.make)();
        let slot = object.slot(index);
        let mut field = StoredField::new(fields.swap_remove(index), slot, &mut ShapeTracer::default());
        field.read_default(slot)?;

        let element_kind = match field.shape.present() {
            Shape::List(element) | Shape::Set(element) => element.declared_kind(),
            _ => Kind::Undeclared,
        };
        let selected = SelectedField {
            state: field.state.to_string(),
            kind: field.shape.declared_kind(),
            element_kind,
            default: field.default.map(|default| AdminValue::new(&default.typename, default.bytes())),
        };
        self.selection.fields.insert(name.to_owned(), selected);
        Ok(Some(index))
    }
}

/// Asks the node for a list. If the node cannot answer one, the object sends the rejection to itself.
pub(super) fn send(context: &mut Context<'_>, selection: &list::Selection, ticket: &str) -> Result {
    let text = selection.to_string();
    if context.node_has(DataFeature::Lists) {
        let call = json!({"method": "fogfun.list", "kwargs": {"text": text, "selection": selection}});
        let question = json!({"ticket": ticket, "call": call}).to_string();
        let to = Address::new(LIST_TYPE, context.self_address().id())?;
        return context.send(to, json_value(QUESTION_TYPENAME, question.as_bytes()));
    }

    let reason = if context.is_on_node() {
        format!("lists of objects wait until no board runs FogFun {LAST_RELEASE}: upgrade all boards")
    } else {
        "only a node can list objects, but this code runs on Flink or behind a URL".to_owned()
    };
    let answer = RawAnswer { ticket: ticket.to_owned(), question: text, ..RawAnswer::default() };
    context.send(context.self_address().clone(), answer.rejected(&reason).to_value())
}
