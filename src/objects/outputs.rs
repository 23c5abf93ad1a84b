//! The constants through which an object reaches the outside: topics, web services and blocking work.
//!
//! A constant holds only its constructor's arguments. The application owns the egress or the asynchronous
//! operation behind each, and finds it by the constant's [`Destination`].

use std::marker::PhantomData;
use std::panic::Location;

use fogfun_core::TypeName;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use crate::Result;
use crate::asked_functions::TypedAnswerer;
use crate::deliveries::{Delivery, TypedReceiver};

/// An MQTT topic, a URL or a function that takes values of the type `T`, for
/// [`Cx::publish`](crate::Cx::publish).
///
/// An `Output` must be a constant in the `impl` of a `#[function]`. A text, a number and a bool are sent as
/// plain text, a `Vec<u8>` as its bytes, `None` as an empty payload, and all else as JSON.
pub struct Output<T> {
    pub(crate) destination: Destination,
    pub(crate) receiver: Option<TypedReceiver<T>>,
}

/// An [`Output`] with the values of its placeholders.
#[must_use = "pass the output to `cx.publish`"]
pub struct FilledOutput<T> {
    pub(crate) destination: Destination,
    pub(crate) placeholders: Placeholders,
    takes: PhantomData<fn(T)>,
}

/// A web service or a function that takes a `Q` and answers with an `R`, for [`Cx::ask`](crate::Cx::ask).
///
/// It must be a constant in the `impl` of a `#[function]`. A request without a body has the type `()`.
pub struct Service<Q, R> {
    pub(crate) destination: Destination,
    pub(crate) answerer: Option<TypedAnswerer<Q, R>>,
}

/// Work that may block, such as the read of a serial port, for [`Cx::ask`](crate::Cx::ask).
///
/// A `Task` must be a constant in the `impl` of a `#[function]`. It runs on a thread of its own, once the
/// effects of the method that called `cx.ask` are committed. An object runs one task at a time.
pub struct Task<Q, R> {
    pub(crate) name: &'static str,
    pub(crate) work: fn(Q) -> Result<R>,
}

/// A question for a [`Service`] or a [`Task`], whose answer is an `R`.
#[must_use = "pass the request to `cx.ask`"]
pub struct Request<R> {
    pub(crate) asked: QuestionTarget,
    pub(crate) body: serde_json::Result<Box<RawValue>>,
    pub(crate) placeholders: Placeholders,
    answer: PhantomData<fn() -> R>,
}

pub(crate) enum QuestionTarget {
    Service(Destination),
    Task(&'static str),
}

pub(crate) type Placeholders = Vec<(&'static str, Value)>;

/// Where an `Output` or `Service` constant sends its values. The application finds the egress by it.
#[derive(Clone, Copy, PartialEq)]
pub struct Destination {
    /// Where the constant is defined, which tells two constants with the same topic apart.
    pub(crate) location: &'static Location<'static>,
    pub(crate) to: DestinationKind,
    pub(crate) is_retained: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum DestinationKind {
    Topic(&'static str),
    Url {
        name: &'static str,
        method: &'static str,
        url: &'static str,
    },
    /// An egress of `module.yaml`.
    Egress(&'static str),
    /// A function of the application, with the name under which its values wait.
    Function(&'static str),
}

impl<T> Output<T> {
    /// Publishes to an MQTT topic, in which `{id}` is the object's id.
    #[must_use]
    #[track_caller]
    pub const fn new(topic: &'static str) -> Self {
        Self { destination: Destination::new(DestinationKind::Topic(topic)), receiver: None }
    }

    /// Posts to a URL. Values that wait to be posted are stored under `name`, such as `"home/webhook"`.
    #[must_use]
    #[track_caller]
    pub const fn post(name: &'static str, url: &'static str) -> Self {
        Self { destination: Destination::url(name, "POST", url), receiver: None }
    }

    /// Sends to an egress that `module.yaml` declares, such as one for Kafka.
    #[must_use]
    #[track_caller]
    pub const fn egress(id: &'static str) -> Self {
        Self { destination: Destination::new(DestinationKind::Egress(checked(id))), receiver: None }
    }

    /// Makes the broker retain the last value of the topic.
    #[must_use]
    pub const fn retain(mut self) -> Self {
        self.destination.is_retained = true;
        self
    }

    /// Fills a placeholder of the topic, the URL or a header, such as `{sensor}`.
    pub fn fill(self, name: &'static str, value: impl Serialize) -> FilledOutput<T> {
        FilledOutput::from(self).fill(name, value)
    }
}

impl<T: Serialize + DeserializeOwned> Output<T> {
    /// Passes the committed values to a function, such as one that writes to a database. Values that wait
    /// are stored under `name`, such as `"shop/books"`.
    ///
    /// The function gets the values in order, at most `#[egress(batch = …)]` at a time. It may block, and its
    /// calls never overlap. It gets a value again after an error, and may get it again after a crash, always
    /// under the same key. A [terminal](fogfun_core::FunctionError::terminal) error makes a dead letter of
    /// the value that causes it.
    #[must_use]
    #[track_caller]
    pub const fn to(name: &'static str, function: fn(Vec<Delivery<T>>) -> Result) -> Self {
        let destination = Destination::new(DestinationKind::Function(checked(name)));
        Self { destination, receiver: Some(TypedReceiver::new(function)) }
    }
}

impl<T> FilledOutput<T> {
    /// Fills a further placeholder.
    pub fn fill(mut self, name: &'static str, value: impl Serialize) -> Self {
        self.placeholders.push((name, serde_json::to_value(value).unwrap_or_default()));
        self
    }
}

impl<T> From<Output<T>> for FilledOutput<T> {
    fn from(output: Output<T>) -> Self {
        Self { destination: output.destination, placeholders: Vec::new(), takes: PhantomData }
    }
}

impl<Q: Serialize, R> Service<Q, R> {
    /// Asks a URL with POST. Waiting questions are stored under `name`, such as `"shop/bank"`.
    #[must_use]
    #[track_caller]
    pub const fn post(name: &'static str, url: &'static str) -> Self {
        Self { destination: Destination::url(name, "POST", url), answerer: None }
    }

    /// Asks an HTTP egress that `module.yaml` declares with `answers: true`.
    #[must_use]
    #[track_caller]
    pub const fn egress(id: &'static str) -> Self {
        Self { destination: Destination::new(DestinationKind::Egress(checked(id))), answerer: None }
    }

    /// Makes the question with this body.
    pub fn with(self, body: Q) -> Request<R> {
        Request::new(QuestionTarget::Service(self.destination), &body)
    }
}

impl<Q: Serialize + DeserializeOwned, R: Serialize> Service<Q, R> {
    /// Asks a function, such as one that reads from a database. Waiting questions are stored under `name`,
    /// such as `"park/lookup"`.
    ///
    /// The function may block. Its calls do not overlap, unless `#[egress(requests_max = …)]` allows that.
    /// After an error or a crash it gets the question again under the same key, until the question's timeout.
    /// A [terminal](fogfun_core::FunctionError::terminal) error fails the question at once.
    #[must_use]
    #[track_caller]
    pub const fn to(name: &'static str, function: fn(Delivery<Q>) -> Result<R>) -> Self {
        let destination = Destination::new(DestinationKind::Function(checked(name)));
        Self { destination, answerer: Some(TypedAnswerer::new(function)) }
    }
}

impl<R> Service<(), R> {
    /// Asks a URL with GET. Waiting questions are stored under `name`, such as `"home/weather"`.
    #[must_use]
    #[track_caller]
    pub const fn get(name: &'static str, url: &'static str) -> Self {
        Self { destination: Destination::url(name, "GET", url), answerer: None }
    }

    /// Makes a request without a body, and fills [a placeholder](Request::fill). If there is no placeholder,
    /// pass the service itself to `cx.ask`.
    pub fn fill(self, name: &'static str, value: impl Serialize) -> Request<R> {
        self.with(()).fill(name, value)
    }
}

impl<Q: Serialize, R> Task<Q, R> {
    /// Declares the work. Waiting requests are stored under `name`, such as `"home/read-port"`.
    #[must_use]
    pub const fn new(name: &'static str, work: fn(Q) -> Result<R>) -> Self {
        Self { name: checked(name), work }
    }

    /// Makes a request for `cx.ask` that runs the task with this argument.
    pub fn with(self, argument: Q) -> Request<R> {
        Request::new(QuestionTarget::Task(self.name), &argument)
    }
}

impl<R> Request<R> {
    fn new(asked: QuestionTarget, body: &impl Serialize) -> Self {
        Self { asked, body: to_raw_value(body), placeholders: Vec::new(), answer: PhantomData }
    }

    /// Fills a placeholder of a service's URL or headers, such as `{page}`. `None` leaves out its header, or
    /// its part of the query.
    pub fn fill(mut self, name: &'static str, value: impl Serialize) -> Self {
        self.placeholders.push((name, serde_json::to_value(value).unwrap_or_default()));
        self
    }
}

impl Destination {
    #[track_caller]
    pub(crate) const fn new(to: DestinationKind) -> Self {
        Self { location: Location::caller(), to, is_retained: false }
    }

    #[track_caller]
    const fn url(name: &'static str, method: &'static str, url: &'static str) -> Self {
        Self::new(DestinationKind::Url { name: checked(name), method, url })
    }
}

/// Fails at compile time unless the name is `namespace/name`.
const fn checked(name: &'static str) -> &'static str {
    // A constant function cannot drop the checked name, which owns no memory.
    std::mem::forget(TypeName::from_static(name));
    name
}
