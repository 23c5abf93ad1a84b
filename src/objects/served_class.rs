//! A class as an application serves it: with the shapes of its types, and checked for mistakes.

use std::collections::BTreeSet;
use std::sync::Arc;

use fogfun_core::admin::ended;
use fogfun_core::admin::objects::{END_TOKEN, FORGET_TOKEN};
use fogfun_core::admin::questions::TASKS_STATE;
use fogfun_core::function::steps::step_name;
use fogfun_core::limits::STATE_NAME_BYTES_MAX;
use fogfun_core::{Context, TypeName};
use serde_json::Value;
use smol_str::SmolStr;

use crate::Result;
use crate::class::{Class, Field, InputKind, Method, Role};
use crate::egress::{Egress, ValueKind, placeholders_in};
use crate::encoding::Slot;
use crate::fields::{State, StoredField};
use crate::outputs::Output;
use crate::questions::QUESTIONS_STATE;
use crate::shape::{Kind, ShapeTracer, Structs};

pub(crate) struct ServedClass {
    /// The declared class. Its egresses include those of its published fields.
    pub(crate) class: Class,
    pub(crate) fields: Vec<StoredField>,
    /// Makes an object with its defaults.
    pub(crate) make: fn() -> Box<dyn State>,
    /// The structs that the shapes name. `App` sets them once it has traced all its classes.
    pub(crate) structs: Arc<Structs>,
    /// Whether a method can run on an object that has ended.
    pub(crate) has_endings: bool,
}

/// What a removal does with the retained topics that show neither a field nor an entity.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PlainOutputs {
    Clear,
    Stay,
}

impl ServedClass {
    pub(crate) fn new(
        class: Class,
        fields: Vec<Field>,
        make: fn() -> Box<dyn State>,
        tracer: &mut ShapeTracer,
    ) -> Self {
        let is_continuation =
            |method: &Method| method.parameters.iter().any(|it| matches!(it.role, Role::Answer(_)));
        let has_endings =
            class.methods.iter().any(|it| it.is_last() || it.windows().is_some() || is_continuation(it));
        let mut served = Self { class, fields: Vec::new(), make, structs: Arc::default(), has_endings };
        let mut object = make();
        for (index, field) in fields.into_iter().enumerate() {
            served.add_field(field, object.slot(index), tracer);
        }
        for method in &mut served.class.methods {
            prepare(method, tracer);
            let title = format!("{}: {}::{}", method.place, served.class.title, method.name);
            let mistake = tracer.take_mistake().map(str::to_owned).or_else(|| mistake_of(method));
            served.class.mistakes.extend(mistake.map(|mistake| format!("{title} {mistake}")));
        }
        served.check_names();
        served
    }

    fn add_field(&mut self, declared: Field, slot: &dyn Slot, tracer: &mut ShapeTracer) {
        let mut field = StoredField::new(declared, slot, tracer);
        let Field { name, place, .. } = field.declared;
        if let Some(mistake) = tracer.take_mistake() {
            self.add_mistake(place, &format!("`{name}` {mistake}"));
        }
        if let Err(error) = field.read_default(slot) {
            self.add_mistake(place, &format!("the default cannot be stored: {error}"));
        }
        self.add_egress_of(&mut field);
        self.fields.push(field);
    }

    fn add_egress_of(&mut self, field: &mut StoredField) {
        let Field { name, state, place, topic, entities } = &field.declared;
        let Some((topic, mut keys)) = topic.clone() else {
            if !entities.is_empty() {
                self.add_mistake(place, "an entity needs a topic: add `#[publish(\"…\")]` to the field");
            }
            return;
        };
        if placeholders_in(topic).iter().any(|name| *name != "id") {
            return self.add_mistake(place, "the only placeholder in the topic of a field is `{id}`");
        }
        if keys.as_object_mut().and_then(|keys| keys.remove("settable")) == Some(Value::Bool(true)) {
            field.setter = Some(format!("_set_{state}"));
            let is_on_set =
                |method: &Method| method.topics().any(|it| it.strip_suffix("/set") == Some(topic));
            field.on_set = self.class.methods.iter().position(is_on_set);
        }
        let index = self.class.egresses.len();
        self.class.add_egress(Output::<()>::new(topic).retain(), name, place, keys, entities.clone());
        if let Some(egress) = self.class.egresses.get_mut(index) {
            egress.takes =
                if field.shape.present().kind() == Kind::Bool { ValueKind::Bool } else { ValueKind::Other };
            field.egress = Some(egress.id.clone());
        }
    }

    fn check_names(&mut self) {
        let mut mistakes = Vec::new();
        let Class { methods, windows, .. } = &self.class;
        let of_fields = self.fields.iter().map(|field| (field.declared.state, field.declared.place));
        let of_windows = methods.iter().filter_map(|method| Some((method.windows()?, method.place)));
        let mut states = BTreeSet::from([QUESTIONS_STATE, TASKS_STATE, ended::STATE]);
        for (state, place) in of_fields.chain(of_windows) {
            if !(1..=STATE_NAME_BYTES_MAX).contains(&state.len()) {
                mistakes.push(format!("{place}: a state's name must have 1 to {STATE_NAME_BYTES_MAX} bytes"));
            } else if !states.insert(state) {
                mistakes.push(format!("{place}: the state `{state}` exists already: choose another name"));
            }
        }
        let mut stored = BTreeSet::new();
        for method in methods.iter().filter(|method| !stored.insert(method.stored)) {
            mistakes
                .push(format!("{}: two methods are stored as `{}`: rename one", method.place, method.stored));
        }
        for method in methods.iter().filter(|method| method.takes_any_message()).skip(1) {
            mistakes.push(format!("{}: only one method can have `#[on_message]`", method.place));
        }
        for method in methods.iter().filter(|method| method.is_last()).skip(1) {
            mistakes.push(format!("{}: only one method can have `#[on_forget]`", method.place));
        }
        for constant in
            windows.iter().filter(|it| methods.iter().all(|method| method.windows() != Some(it.state)))
        {
            let remedy = format!("mark one with `#[on_window(Self::{})]`", constant.name);
            mistakes.push(format!("{}: no method handles these windows: {remedy}", constant.place));
        }
        self.class.mistakes.extend(mistakes);
    }

    fn add_mistake(&mut self, place: &str, text: &str) {
        self.class.mistakes.push(format!("{place}: {text}"));
    }

    /// The egresses whose retained messages or Home Assistant entities belong to this id alone.
    pub(crate) fn own_egresses(&self, id: Option<&str>) -> impl Iterator<Item = &Egress> {
        let is_only_object = id.is_some() && id == self.class.id.as_deref();
        self.class.egresses.iter().filter(move |egress| {
            let has_id = egress.topic().is_some_and(|topic| topic.contains("{id}"));
            egress.is_kept()
                && egress.levels.is_empty()
                && (has_id || is_only_object && self.is_of_field(&egress.id))
        })
    }

    pub(crate) fn states(&self) -> impl Iterator<Item = SmolStr> {
        let windows = self.class.methods.iter().filter_map(Method::windows);
        let others = windows.clone().chain([QUESTIONS_STATE, TASKS_STATE]).map(SmolStr::new_static);
        self.fields.iter().map(|field| field.state.clone()).chain(others).chain(windows.filter_map(step_name))
    }

    /// Whether the object has a stored value, or an entry in one of its tables.
    pub(crate) fn exists(&self, context: &mut Context<'_>) -> Result<bool> {
        for state in self.states() {
            if context.stored(&state, |_| ())?.is_some() {
                return Ok(true);
            }
        }
        for table in &self.class.tables {
            if context.had_entries(&table.state)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes the object at once, and reports nothing. The ended objects of its id are earlier sessions,
    /// which finish by themselves.
    pub(crate) fn forget(&self, context: &mut Context<'_>) -> Result {
        let has_ended_objects = context.stored(&SmolStr::new_static(ended::STATE), |_| ())?.is_some();
        self.free_id(context, if has_ended_objects { END_TOKEN } else { FORGET_TOKEN }, PlainOutputs::Clear)
    }

    /// Deletes the object's states, topics and timers. docs/internals/protocols/objects.md has the steps.
    pub(crate) fn free_id(&self, context: &mut Context<'_>, token: &str, plain: PlainOutputs) -> Result {
        for state in self.states() {
            context.store(&state, None)?;
        }
        for table in &self.class.tables {
            context.clear_entries(&table.state)?;
        }
        for egress in self.own_egresses(Some(context.self_address().id())) {
            let is_plain = egress.entities.is_empty() && !self.is_of_field(&egress.id);
            if is_plain && plain == PlainOutputs::Stay {
                continue;
            }
            egress.clear(context)?;
            // What the call has published to a plain output stays on its topic.
            if is_plain {
                context.move_record_first();
            }
        }
        context.cancel(token)
    }

    pub(crate) fn is_of_field(&self, egress: &TypeName) -> bool {
        self.fields.iter().any(|field| field.egress.as_ref() == Some(egress))
    }

    /// The index of the method with `#[on_forget]`.
    pub(crate) fn last_method(&self) -> Option<usize> {
        self.class.methods.iter().position(Method::is_last)
    }

    /// The states of the windows. The shortest close first at an ending, since they may add to others.
    pub(crate) fn windows_by_size(&self) -> Vec<&'static str> {
        let mut windows: Vec<_> = self.class.methods.iter().filter_map(Method::declared_windows).collect();
        windows.sort_by_key(|windows| windows.size_ms);
        windows.iter().map(|windows| windows.state).collect()
    }
}

fn prepare(method: &mut Method, tracer: &mut ShapeTracer) {
    let captures: Vec<&str> = method.topics().flat_map(placeholders_in).collect();
    for parameter in &mut method.parameters {
        if let Role::Value(trace) | Role::Window(_, Some(trace)) = parameter.role {
            parameter.shape = trace(tracer);
        }
        if captures.contains(&parameter.name) {
            parameter.capture = Some(format!("capture.{}", parameter.name));
        }
    }
}

/// Says why an input could not fill the method's parameters.
fn mistake_of(method: &Method) -> Option<String> {
    let has_schedule = method.inputs.iter().any(|input| matches!(input.kind, InputKind::Schedule(_)));
    let takes_records = method.topics().next().is_some() || method.takes_any_message();
    let payloads: Vec<&str> = method.payloads().map(|parameter| parameter.name).collect();

    if method.is_last() && (method.inputs.len() > 1 || !method.parameters.is_empty()) {
        return Some("has `#[on_forget]`, so it can have no parameter and no other input".to_owned());
    }
    if takes_records && payloads.len() > 1 {
        return Some(format!(
            "has the parameters `{}`, but only one can take the payload. Any other must have the name of a \
             capture in the topic. For several JSON fields, use a struct",
            payloads.join("`, `")
        ));
    }

    for parameter in &method.parameters {
        let name = parameter.name;
        let is_required = !parameter.shape.is_optional();
        let is_always_captured = || method.topics().all(|topic| placeholders_in(topic).contains(&name));
        return Some(match parameter.role {
            Role::Value(_) if is_required && (has_schedule || method.windows().is_some()) => {
                format!("gets no `{name}` from a schedule or a window: remove it, or make it an `Option`")
            }
            Role::Value(_) if is_required && parameter.capture.is_some() && !is_always_captured() => {
                format!("gets `{name}` from only some of its topics: make it an `Option`")
            }
            Role::Tick if !has_schedule || takes_records || method.is_request() => {
                "takes a `Tick`, so `#[on_schedule(…)]` must be its only input".to_owned()
            }
            Role::Answer(_) | Role::Window(..) if !method.inputs.is_empty() => {
                "takes an answer or a window, so it can have no other input".to_owned()
            }
            _ => continue,
        });
    }
    None
}
