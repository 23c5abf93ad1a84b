//! What an object can ask, and the type in which its `#[then]` method takes the answers.

use fogfun_core::list::Selection;
use fogfun_core::value::question::RawAnswer;
use fogfun_core::{Context, Failed, FunctionError};
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::Result;
use crate::call::{Call, CallMessage};
use crate::class::Role;
use crate::encoding::{BYTES_TYPENAME, decode, decode_text, lacks_float};
use crate::garbled_keys::MarkedJson;
use crate::lenient::{JsonNormaliser, list_at};
use crate::outputs::{Placeholders, QuestionTarget, Request, Service, Task};
use crate::shape::{Kind, Shape, ShapeTracer};

/// How the shape of a [`Found`](crate::Found) begins, whose name for serde no other struct can have.
const FOUND_SHAPE: &str = "fogfun::Found#";

const NO_NUMBER: &str = "the result has NaN, infinity or no value in place of a number";

/// What a `#[then]` method gets: the result of a question, or why it has none.
pub type Answer<T> = std::result::Result<T, Failed>;

/// What [`Cx::ask`](crate::Cx::ask) takes: a [`Call`], a [`Request`] or a [`Selection`](crate::Selection),
/// two or three of them as a tuple, or any number of one type in a `Vec`. A [`Service`] or a [`Task`] that
/// takes `()` is its own request.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be asked",
    note = "ask a method as in `Stock::of(id).reserve(2)`, or a `Service` or `Task` as in `Self::BANK.with(value)`"
)]
pub trait Ask {
    /// The first parameter of the continuation: an [`Answer`], or a tuple or a `Vec` of them.
    type Answer;

    #[doc(hidden)]
    const IS_LIST: bool = true;

    #[doc(hidden)]
    fn into_parts(self) -> Result<Vec<Part>>;
}

/// The question to one object, service or task.
pub struct Part(pub(super) PartKind);

pub(super) enum PartKind {
    Object(CallMessage),
    List(Box<Selection>),
    Outside { asked: QuestionTarget, body: Box<RawValue>, placeholders: Placeholders },
}

pub trait Single {
    type Result;
    fn into_part(self) -> Result<Part>;
}

impl<R> Single for Call<R> {
    type Result = R;

    fn into_part(self) -> Result<Part> {
        Ok(Part(PartKind::Object(self.into_message()?)))
    }
}

impl<R> Single for Request<R> {
    type Result = R;

    fn into_part(self) -> Result<Part> {
        let Self { asked, body, placeholders, .. } = self;
        Ok(Part(PartKind::Outside { asked, body: body?, placeholders }))
    }
}

impl<R> Single for Service<(), R> {
    type Result = R;

    fn into_part(self) -> Result<Part> {
        self.with(()).into_part()
    }
}

impl<R> Single for Task<(), R> {
    type Result = R;

    fn into_part(self) -> Result<Part> {
        self.with(()).into_part()
    }
}

#[diagnostic::do_not_recommend]
impl<Q: Single> Ask for Q {
    type Answer = Answer<Q::Result>;
    const IS_LIST: bool = false;

    fn into_parts(self) -> Result<Vec<Part>> {
        Ok(vec![self.into_part()?])
    }
}

impl<A: Single, B: Single> Ask for (A, B) {
    type Answer = (Answer<A::Result>, Answer<B::Result>);

    fn into_parts(self) -> Result<Vec<Part>> {
        Ok(vec![self.0.into_part()?, self.1.into_part()?])
    }
}

impl<A: Single, B: Single, C: Single> Ask for (A, B, C) {
    type Answer = (Answer<A::Result>, Answer<B::Result>, Answer<C::Result>);

    fn into_parts(self) -> Result<Vec<Part>> {
        Ok(vec![self.0.into_part()?, self.1.into_part()?, self.2.into_part()?])
    }
}

impl<Q: Single> Ask for Vec<Q> {
    type Answer = Vec<Answer<Q::Result>>;

    fn into_parts(self) -> Result<Vec<Part>> {
        self.into_iter().map(Single::into_part).collect()
    }
}

#[diagnostic::on_unimplemented(
    message = "a `#[then]` method cannot take `{Self}` as its answer",
    note = "a question can fail, so take an `Answer<T>`, or a tuple or a `Vec` of them",
    note = "`T` must implement `serde::Deserialize`"
)]
pub trait Answers: Sized {
    /// Takes one answer for each `Answer` in this type.
    fn read(answers: &mut std::vec::IntoIter<RawAnswer>, context: &mut Context<'_>) -> Result<Self>;

    fn has_failed(&self) -> bool;

    /// Whether one of the answers is a list of objects.
    fn has_list() -> bool;
}

#[diagnostic::do_not_recommend]
impl<T: DeserializeOwned> Answers for Answer<T> {
    fn read(answers: &mut std::vec::IntoIter<RawAnswer>, context: &mut Context<'_>) -> Result<Self> {
        let mut answer = answers.next().ok_or_else(|| FunctionError::new("there are too few answers"))?;
        if let Some(bytes) = answer.bytes {
            answer.failure = Some(too_large(bytes));
        }
        if answer.failure.is_none() && answer.egress.is_none() {
            match serde_json::from_str(answer.value.as_deref().map_or("null", RawValue::get)) {
                Ok(value) => return Ok(Ok(value)),
                Err(error) if lacks_float(&error) => answer = answer.unknown(NO_NUMBER),
                Err(error) => return Err(error.into()),
            }
        }
        // Only a web service has a status. An asked function has written the body from the very type.
        if answer.failure.is_none() && answer.status.is_none() {
            match serde_json::from_slice(&answer.body_bytes()) {
                Ok(value) => return Ok(Ok(value)),
                Err(error) => {
                    let reason = format!("the function's answer does not fit its type: {error}");
                    context.note_unread(answer.egress.as_deref().unwrap_or_default(), &reason);
                    answer = answer.unknown(&reason);
                }
            }
        }

        let found = match answer.failure.is_none().then(|| read_body(&answer, context)) {
            Some(Ok(value)) => return Ok(Ok(value)),
            Some(Err(found)) => found,
            None => String::new(),
        };
        let egress = answer.egress.take().unwrap_or_default();
        let read = fogfun_core::Answer::from_raw(answer, |reason| context.note_unread(&egress, reason));
        Ok(read.result.map_err(|mut failed| {
            failed.reason += &found;
            failed
        }))
    }

    fn has_failed(&self) -> bool {
        self.is_err()
    }

    fn has_list() -> bool {
        matches!(ShapeTracer::default().shape_of::<T>(), Shape::Struct(name) if name.starts_with(FOUND_SHAPE))
    }
}

#[diagnostic::do_not_recommend]
impl<A: Answers, B: Answers> Answers for (A, B) {
    fn read(answers: &mut std::vec::IntoIter<RawAnswer>, context: &mut Context<'_>) -> Result<Self> {
        Ok((A::read(answers, context)?, B::read(answers, context)?))
    }

    fn has_failed(&self) -> bool {
        self.0.has_failed() || self.1.has_failed()
    }

    fn has_list() -> bool {
        A::has_list() || B::has_list()
    }
}

#[diagnostic::do_not_recommend]
impl<A: Answers, B: Answers, C: Answers> Answers for (A, B, C) {
    fn read(answers: &mut std::vec::IntoIter<RawAnswer>, context: &mut Context<'_>) -> Result<Self> {
        Ok((A::read(answers, context)?, B::read(answers, context)?, C::read(answers, context)?))
    }

    fn has_failed(&self) -> bool {
        self.0.has_failed() || self.1.has_failed() || self.2.has_failed()
    }

    fn has_list() -> bool {
        A::has_list() || B::has_list() || C::has_list()
    }
}

#[diagnostic::do_not_recommend]
impl<T: DeserializeOwned> Answers for Vec<Answer<T>> {
    fn read(answers: &mut std::vec::IntoIter<RawAnswer>, context: &mut Context<'_>) -> Result<Self> {
        (0..answers.len()).map(|_| Answer::<T>::read(answers, context)).collect()
    }

    fn has_failed(&self) -> bool {
        self.iter().any(Answers::has_failed)
    }

    fn has_list() -> bool {
        Answer::<T>::has_list()
    }
}

/// Returns the role of the parameter in which a `#[then]` method takes an `A`.
pub fn answer_role<A: Answers>() -> Role {
    Role::Answer(A::has_list)
}

/// Reads a service's response body as a payload is read. `()` accepts any body.
///
/// # Errors
/// For a text, and for a body that does not fit. The error shows the part that does not fit, or is empty.
fn read_body<T: DeserializeOwned>(answer: &RawAnswer, context: &Context<'_>) -> Result<T, String> {
    if size_of::<T>() == 0 {
        return T::deserialize(Value::Null).or(Err(String::new()));
    }
    let mut tracer = ShapeTracer::default();
    let shape = tracer.shape_of::<T>();
    if shape.is_bytes() {
        return decode(BYTES_TYPENAME, &answer.body_bytes()).or(Err(String::new()));
    }
    let marked = if answer.body.is_none() { MarkedJson::new(&answer.body_bytes()) } else { None };
    if let Some(marked) = &marked {
        marked.check_whole(&shape, &tracer.structs).map_err(|error| format!(": {error}"))?;
    }
    let readable = marked.as_ref().and_then(|marked| str::from_utf8(&marked.bytes).ok());
    let body = answer.body.as_deref().or(readable).ok_or_else(String::new)?;
    let strictly = match shape.present().kind() {
        Kind::Text | Kind::Any => return Err(String::new()),
        Kind::Bool | Kind::Int | Kind::Float => decode_text(body.trim().trim_matches('"'), &shape),
        _ => serde_json::from_str(body),
    };
    strictly.or_else(|_| {
        let given = serde_json::from_str(body).unwrap_or_else(|_| body.into());
        let respelled = JsonNormaliser::new(&tracer.structs, context).respelled(given, &shape);
        serde_path_to_error::deserialize(&respelled).map_err(|error| list_at(&respelled, error.path()))
    })
}

pub(super) fn too_large(bytes: usize) -> String {
    format!(
        "the answer is {bytes} bytes long, and no longer fits into the state of the id that asked. Ask for less \
         at a time, or raise the board's limits on sizes"
    )
}
