//! [`IntoFunction`]: the forms in which an application can pass a function to a module or a harness.

use std::marker::PhantomData;

use crate::function::kinds::StateKinds;
use crate::function::{Context, FunctionError, Handlers, StatefulFunction};
use crate::value::{TypedValue, Value};

/// What `Module::bind` takes as a function:
///
/// | form | example |
/// |---|---|
/// | a handler for one type of message | `fn room(context: &mut Context<'_>, celsius: f64)` |
/// | several handlers | `Handlers::new().on(reading).on(timeout)` |
/// | a handler for any message | `fn log(context: &mut Context<'_>, message: &TypedValue)` |
/// | a provider of a [`StatefulFunction`], which each worker calls | `\|\| Fridge::new(patience)` |
///
/// A handler returns `Result<(), FunctionError>`. The compiler infers `Form`, which only tells these
/// implementations apart.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a function that FogFun can bind",
    note = "a handler is `fn(&mut Context<'_>, T) -> Result<(), FunctionError>`, and takes its `T` by value",
    note = "a serde type of your own crate becomes a value with `fogfun::json_value!(YourType, \"namespace/name\")`",
    note = "a type of another crate, such as a `Vec`, needs a struct of your own around it",
    note = "the handler for a `Tick` is bound as `Handlers::new().on_tick(handler)`"
)]
pub trait IntoFunction<Form>: Send + Sync + 'static {
    /// The function object.
    type Function: StatefulFunction + 'static;

    /// Makes the function object for one worker.
    fn make(&self) -> Self::Function;

    /// The handlers, if the function consists of them. `check` compares them with the module.
    #[doc(hidden)]
    fn handlers(&self) -> Option<Handlers> {
        None
    }
}

pub struct Typed<T>(PhantomData<fn() -> T>);
pub struct Several;
pub struct Untyped;
pub struct Provided<F>(PhantomData<fn() -> F>);

impl<H, T> IntoFunction<Typed<T>> for H
where
    H: Fn(&mut Context<'_>, T) -> Result<(), FunctionError> + Clone + Send + Sync + 'static,
    T: Value + 'static,
{
    type Function = Handlers;

    fn make(&self) -> Handlers {
        Handlers::new().on(self.clone())
    }

    fn handlers(&self) -> Option<Handlers> {
        Some(IntoFunction::<Typed<T>>::make(self))
    }
}

impl IntoFunction<Several> for Handlers {
    type Function = Self;

    fn handlers(&self) -> Option<Handlers> {
        Some(self.clone())
    }

    fn make(&self) -> Self {
        self.clone()
    }
}

impl<H> IntoFunction<Untyped> for H
where
    H: Fn(&mut Context<'_>, &TypedValue) -> Result<(), FunctionError> + Clone + Send + Sync + 'static,
{
    type Function = Self;

    fn make(&self) -> Self {
        self.clone()
    }
}

impl<P, F> IntoFunction<Provided<F>> for P
where
    P: Fn() -> F + Send + Sync + 'static,
    F: StatefulFunction + 'static,
{
    type Function = F;

    fn make(&self) -> F {
        self()
    }
}

/// A function object, with the list of which kind of state (value, table or buffer) it uses each name for. It
/// lends the list to the context of each invocation.
#[derive(Debug)]
#[doc(hidden)]
pub struct WithKinds<F> {
    function: F,
    kinds: StateKinds,
}

impl<F> WithKinds<F> {
    pub fn new(function: F) -> Self {
        Self { function, kinds: StateKinds::default() }
    }
}

impl<F: StatefulFunction> StatefulFunction for WithKinds<F> {
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        context.kinds = Some(std::mem::take(&mut self.kinds));
        let result = self.function.invoke(context, message);
        self.kinds = context.kinds.take().unwrap_or_default();
        result
    }
}
