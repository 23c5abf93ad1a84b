//! The description of an object that the macros generate from its source: its fields, methods and constants.

use std::any::TypeId;

use fogfun_core::function::AsyncOperation;
use fogfun_core::{Summary, TypeName, TypedValue, Windows};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use smol_str::SmolStr;

use crate::Result;
use crate::egress::{Egress, ValueKind, placeholders_in};
use crate::encoding::json_value;
use crate::outputs::{Destination, DestinationKind, Output, Service, Task};
use crate::receivers::Receiver;
use crate::shape::{Shape, ShapeTracer};

/// Registers a `#[function]` at link time, so that `check` can report those that were not added to the `App`.
pub struct Compiled {
    pub name: &'static str,
    pub title: &'static str,
    pub place: &'static str,
    pub module_path: &'static str,
}

inventory::collect!(Compiled);

pub struct Class {
    pub(crate) function_type: TypeName,
    /// The name of the struct.
    pub(crate) title: &'static str,
    /// The source file and line, as in each `place` below.
    pub(crate) place: &'static str,
    /// The id of a class with only one object.
    pub(crate) id: Option<String>,
    pub(crate) methods: Vec<Method>,
    pub(crate) egresses: Vec<Egress>,
    pub(crate) tasks: Vec<(&'static str, Work)>,
    pub(crate) windows: Vec<WindowsConstant>,
    pub(crate) tables: Vec<TableConstant>,
    /// The errors in the class's declaration. Each begins with its file and line.
    pub(crate) mistakes: Vec<String>,
}

/// The work of a `Task`, with its types erased. Its argument is JSON.
pub(crate) type Work = Box<dyn AsyncOperation>;

pub(crate) struct WindowsConstant {
    pub(crate) state: &'static str,
    pub(crate) name: &'static str,
    pub(crate) place: &'static str,
    /// The code that the object's methods pass to `reduce`, as the macro describes it. Empty if it sees none.
    pub(crate) reducers: &'static str,
}

/// A `PersistedTable` or a `PersistedAppendingBuffer`.
pub(crate) struct TableConstant {
    pub(crate) state: SmolStr,
    pub(crate) name: &'static str,
    pub(crate) place: &'static str,
}

pub struct Field {
    pub name: &'static str,
    pub state: &'static str,
    pub place: &'static str,
    /// The topic of `#[publish]`, and the attribute's other options.
    pub topic: Option<(&'static str, Value)>,
    pub entities: Vec<Value>,
}

pub struct Method {
    pub name: &'static str,
    pub stored: &'static str,
    pub place: &'static str,
    /// Whether it takes `&mut self`.
    pub is_mutating: bool,
    pub inputs: Vec<Input>,
    pub parameters: Vec<Parameter>,
}

pub struct Input {
    pub kind: InputKind,
    pub place: &'static str,
}

/// An attribute that makes a method handle an input, such as `#[on]`. The JSON value holds the attribute's
/// keys.
pub enum InputKind {
    Topic(&'static str, Value),
    Schedule(Value),
    Request,
    Message,
    Forget,
}

pub struct Parameter {
    pub(crate) name: &'static str,
    pub(crate) role: Role,
    /// The parameter's type, which `ShapeTracer` fills in when the application is built.
    pub(crate) shape: Shape,
    /// The name of the header that holds the value, if a topic of the method captures this name.
    pub(crate) capture: Option<String>,
}

type Trace = fn(&mut ShapeTracer) -> Shape;

pub enum Role {
    Value(Trace),
    /// The parameter receives the answers to a question. The function says whether a list is among them.
    Answer(fn() -> bool),
    Tick,
    /// The parameter receives a closed window. Holds the windows, and the tracer of their result type if they
    /// use `reduce`.
    Window(DeclaredWindows, Option<Trace>),
}

/// The windows that a method handles.
#[derive(Clone, Copy)]
pub struct DeclaredWindows {
    pub(crate) state: &'static str,
    pub(crate) size_ms: i64,
}

#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the argument of a message",
    note = "derive `serde::Deserialize` for a type of your own",
    note = "a method that takes an `Answer` needs `#[then]`, and one that takes a `Window` needs `#[on_window(…)]`",
    note = "each method of a `#[function]` is a message, so move a helper into a second `impl`"
)]
pub trait Argument: Sized {
    /// Always `Self`. With a supertrait instead, the compiler would not show the custom error above.
    type Read: DeserializeOwned + Into<Self>;
}

#[diagnostic::do_not_recommend]
impl<T: DeserializeOwned> Argument for T {
    type Read = T;
}

/// An [`Output`] or a [`Service`].
pub trait EgressConstant {
    const HAS_ANSWERS: bool;
    fn describe(&self) -> (Destination, ValueKind);

    fn receiver(&self) -> Option<Receiver> {
        None
    }
}

impl<T: 'static> EgressConstant for Output<T> {
    const HAS_ANSWERS: bool = false;

    fn describe(&self) -> (Destination, ValueKind) {
        (self.destination, ValueKind::from_type::<T>())
    }

    fn receiver(&self) -> Option<Receiver> {
        Some(Receiver::Results(self.receiver.as_ref()?.erase()))
    }
}

impl<Q: 'static, R: 'static> EgressConstant for Service<Q, R> {
    const HAS_ANSWERS: bool = true;

    fn describe(&self) -> (Destination, ValueKind) {
        (self.destination, ValueKind::from_type::<Q>())
    }

    fn receiver(&self) -> Option<Receiver> {
        Some(Receiver::Questions(self.answerer.as_ref()?.erase()))
    }
}

impl Class {
    pub fn new(function_type: TypeName, title: &'static str, place: &'static str, keys: Value) -> Self {
        let id = keys["id"].as_str().map(str::to_owned);
        let mut mistakes = Vec::new();
        if keys.as_object().is_some_and(|keys| keys.len() > usize::from(id.is_some())) {
            mistakes.push(format!("{place}: the only key of `#[function]` is `id = \"…\"`"));
        }
        Self {
            function_type,
            title,
            place,
            id,
            methods: Vec::new(),
            egresses: Vec::new(),
            tasks: Vec::new(),
            windows: Vec::new(),
            tables: Vec::new(),
            mistakes,
        }
    }

    /// Returns the template, such as `{id}`, for the id of the object that gets a record on this topic.
    /// `keys` are those of the `#[on]` attribute. `None` if nothing determines the id.
    pub(crate) fn id_of_topic(&self, topic: &str, keys: &Value) -> Option<String> {
        match (keys["id"].as_str(), &self.id, &placeholders_in(topic)[..]) {
            (Some(id), ..) => Some(id.to_owned()),
            (.., captures) if captures.contains(&"id") => Some("{id}".to_owned()),
            (_, Some(id), _) => Some(id.clone()),
            (.., [capture]) => Some(format!("{{{capture}}}")),
            _ => None,
        }
    }

    pub fn add_method(&mut self, method: Method) {
        self.methods.push(method);
    }

    pub fn add_egress<C: EgressConstant>(
        &mut self,
        constant: C,
        name: &'static str,
        place: &'static str,
        keys: Value,
        entities: Vec<Value>,
    ) {
        let (destination, takes) = constant.describe();
        let id = match Egress::id_of(self.function_type.namespace(), destination.to, &keys) {
            Ok(id) => id,
            Err(error) => {
                return self
                    .mistakes
                    .push(format!("{place}: the egress of `{name}` has no valid id: {error}"));
            }
        };
        let mut levels = if let DestinationKind::Topic(topic) = destination.to {
            placeholders_in(topic)
        } else {
            Vec::new()
        };
        levels.retain(|level| *level != "id");
        // The object fills such a topic itself, and knows no variable of the environment.
        let has_variable = matches!(destination.to, DestinationKind::Topic(topic) if topic.contains("${"));
        if has_variable && !levels.is_empty() {
            self.mistakes.push(format!(
                "{place}: the topic of `{name}` has a variable and a placeholder besides `{{id}}`: make the \
                 variable a placeholder too, and `fill` it"
            ));
        }

        let has_answers = C::HAS_ANSWERS;
        self.egresses.push(Egress {
            id,
            destination,
            name,
            place,
            takes,
            has_answers,
            keys,
            entities,
            levels,
            receiver: constant.receiver(),
        });
    }

    pub fn add_task<Q: DeserializeOwned + 'static, R: Serialize + 'static>(&mut self, task: Task<Q, R>) {
        let work = task.work;
        let run = move |argument: &TypedValue| -> Result<TypedValue> {
            let result = work(serde_json::from_slice(argument.bytes())?)?;
            Ok(json_value(fogfun_core::value::json::JSON_TYPENAME, &serde_json::to_vec(&result)?))
        };
        self.tasks.push((task.name, Box::new(run)));
    }

    pub fn add_windows<A>(
        &mut self,
        windows: &Windows<A>,
        name: &'static str,
        place: &'static str,
        reducers: &'static str,
    ) {
        self.windows.push(WindowsConstant { state: windows.name(), name, place, reducers });
    }

    pub fn add_table(&mut self, state: &SmolStr, name: &'static str, place: &'static str) {
        self.tables.push(TableConstant { state: state.clone(), name, place });
    }
}

impl Method {
    pub(crate) fn topics(&self) -> impl Iterator<Item = &'static str> {
        self.inputs.iter().filter_map(|input| match input.kind {
            InputKind::Topic(topic, _) => Some(topic),
            _ => None,
        })
    }

    pub(crate) fn is_request(&self) -> bool {
        self.inputs.iter().any(|input| matches!(input.kind, InputKind::Request))
    }

    pub(crate) fn takes_any_message(&self) -> bool {
        self.inputs.iter().any(|input| matches!(input.kind, InputKind::Message))
    }

    pub(crate) fn is_last(&self) -> bool {
        self.inputs.iter().any(|input| matches!(input.kind, InputKind::Forget))
    }

    /// Whether another object, and so an operator, can call it: it takes no answer, tick or window.
    pub(crate) fn is_callable(&self) -> bool {
        self.parameters.iter().all(|parameter| matches!(parameter.role, Role::Value(_)))
    }

    pub(crate) fn takes_list(&self) -> bool {
        self.parameters.iter().any(|it| matches!(it.role, Role::Answer(has_list) if has_list()))
    }

    /// The name of the state that stores the windows, if this method handles closed windows.
    pub(crate) fn windows(&self) -> Option<&'static str> {
        Some(self.declared_windows()?.state)
    }

    pub(crate) fn declared_windows(&self) -> Option<DeclaredWindows> {
        match self.parameters.first()?.role {
            Role::Window(windows, _) => Some(windows),
            _ => None,
        }
    }

    /// The parameters that are neither captures, nor filled by a schedule, windows or a question.
    pub(crate) fn payloads(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|it| matches!(it.role, Role::Value(_)) && it.capture.is_none())
    }
}

impl Parameter {
    /// An underscore before the name only tells the compiler that the parameter is unused.
    pub fn new(name: &'static str, role: Role) -> Self {
        Self { name: name.strip_prefix('_').unwrap_or(name), role, shape: Shape::Any, capture: None }
    }
}

impl Role {
    pub fn value<T: Argument>() -> Self {
        Self::Value(ShapeTracer::shape_of::<T::Read>)
    }

    pub fn window<A: DeserializeOwned + 'static>(windows: &Windows<A>) -> Self {
        let is_reduced = TypeId::of::<A>() != TypeId::of::<Summary>();
        let declared = DeclaredWindows { state: windows.name(), size_ms: windows.size_ms() };
        Self::Window(declared, is_reduced.then_some(ShapeTracer::shape_of::<A>))
    }
}
