//! Binds functions, routers and operations by their [`TypeName`], and wraps what a module has bound.

use std::sync::Arc;

use fogfun_core::function::router::{Downstream, Router};
use fogfun_core::function::{AsyncOperation, FunctionError, IntoFunction, StatefulFunction, WithKinds};
use fogfun_core::value::message::IngressRecord;
use fogfun_core::value::{TypeName, TypedValue, Value};
use smol_str::SmolStr;

use super::{FunctionProvider, Module, RouterProvider};

impl Module {
    /// Binds a function type to a handler, to [`Handlers`](fogfun_core::Handlers), or to a provider of a
    /// [`StatefulFunction`]. [`IntoFunction`] shows these forms.
    ///
    /// ```
    /// # mod fogfun { pub use {fogfun_core::*, fogfun_module::Module}; }
    /// use fogfun::{Context, FunctionError, Module, PersistedValue, TypeName};
    ///
    /// const ROOM: TypeName = TypeName::from_static("home/room");
    /// const LAST: PersistedValue<f64> = PersistedValue::new("last");
    ///
    /// fn room(context: &mut Context<'_>, celsius: f64) -> Result<(), FunctionError> {
    ///     LAST.set(context, celsius)
    /// }
    ///
    /// let module = Module::new().bind(ROOM, room);
    /// ```
    #[must_use]
    pub fn bind<Form>(mut self, function_type: TypeName, function: impl IntoFunction<Form>) -> Self {
        self.handlers.extend(function.handlers().map(|handlers| (function_type.clone(), handlers)));
        let provider: FunctionProvider = Box::new(move |_| Box::new(WithKinds::new(function.make())));
        self.functions.push((function_type.as_str().into(), provider));
        self
    }

    /// Binds a router, which turns each record of an ingress into any number of messages. If an ingress has
    /// several, each sees every record, in the order of binding.
    ///
    /// ```
    /// # mod fogfun { pub use {fogfun_core::*, fogfun_module::Module}; }
    /// use fogfun::{Address, Downstream, ErrorContext, FunctionError, IngressRecord, Module, TypeName};
    ///
    /// const READINGS: TypeName = TypeName::from_static("home/readings");
    /// const FLOOR: TypeName = TypeName::from_static("home/floor");
    ///
    /// fn by_floor(record: &IngressRecord, downstream: &mut Downstream<'_>) -> Result<(), FunctionError> {
    ///     let floor = record.headers.text("capture.floor").context("the topic names no floor")?;
    ///     downstream.forward(Address::new(FLOOR, floor)?, record.value.clone())
    /// }
    ///
    /// let module = Module::new().bind_router(READINGS, by_floor);
    /// ```
    #[must_use]
    pub fn bind_router(
        mut self,
        ingress: TypeName,
        router: impl Fn(&IngressRecord, &mut Downstream<'_>) -> Result<(), FunctionError> + Send + Sync + 'static,
    ) -> Self {
        let router = Arc::new(router);
        let provider: RouterProvider = Box::new(move || Box::new(FnRouter(Arc::clone(&router))));
        self.routers.push((ingress.as_str().into(), provider));
        self
    }

    /// Binds an operation: slow work that a function starts with
    /// [`Context::register_operation`](fogfun_core::Context::register_operation), and whose outcome it
    /// receives as an [`OperationResult`](fogfun_core::function::OperationResult).
    ///
    /// Each run has a thread of its own, so it may block as well as await. There is no tokio runtime on that
    /// thread: use a blocking client, or a library that needs no particular runtime.
    ///
    /// ```
    /// # mod fogfun { pub use {fogfun_core::*, fogfun_module::Module}; }
    /// use fogfun::{Module, TypeName};
    ///
    /// const READ_FILE: TypeName = TypeName::from_static("example/read-file");
    ///
    /// let module = Module::new().bind_operation(READ_FILE, async |path: String| {
    ///     Ok(std::fs::read_to_string(path)?)
    /// });
    /// ```
    #[must_use]
    pub fn bind_operation<Request: Value, Response: Into<TypedValue>>(
        mut self,
        name: TypeName,
        operation: impl AsyncFn(Request) -> Result<Response, FunctionError> + Send + Sync + 'static,
    ) -> Self {
        let run = move |request: &TypedValue| -> Result<TypedValue, FunctionError> {
            smol::block_on(operation(request.get()?)).map(Into::into)
        };
        self.operations.push((name.as_str().into(), Arc::new(run)));
        self
    }

    /// Passes each function object that the module makes through `wrap`.
    #[doc(hidden)]
    pub fn map_functions(
        mut self,
        wrap: impl Fn(Box<dyn StatefulFunction>) -> Box<dyn StatefulFunction> + Clone + Send + Sync + 'static,
    ) -> Self {
        let wrap_provider = |(name, provider): (SmolStr, FunctionProvider)| -> (SmolStr, FunctionProvider) {
            let wrap = wrap.clone();
            (name, Box::new(move |function_type| wrap(provider(function_type))))
        };
        self.functions = self.functions.into_iter().map(wrap_provider).collect();
        self.namespaces = self.namespaces.into_iter().map(wrap_provider).collect();
        self
    }

    /// Passes each router that the module makes through `wrap`.
    #[doc(hidden)]
    pub fn map_routers(mut self, wrap: fn(Box<dyn Router>) -> Box<dyn Router>) -> Self {
        let wrap_provider = |(name, provider): (SmolStr, RouterProvider)| -> (SmolStr, RouterProvider) {
            (name, Box::new(move || wrap(provider())))
        };
        self.routers = self.routers.into_iter().map(wrap_provider).collect();
        self
    }

    /// Passes each operation through `wrap`.
    #[doc(hidden)]
    pub fn map_operations(mut self, wrap: fn(Arc<dyn AsyncOperation>) -> Arc<dyn AsyncOperation>) -> Self {
        for (_, operation) in &mut self.operations {
            *operation = wrap(Arc::clone(operation));
        }
        self
    }
}

/// A router that is a plain function.
struct FnRouter<F>(Arc<F>);

impl<F> Router for FnRouter<F>
where
    F: Fn(&IngressRecord, &mut Downstream<'_>) -> Result<(), FunctionError>,
{
    fn route(
        &mut self,
        record: &IngressRecord,
        downstream: &mut Downstream<'_>,
    ) -> Result<(), FunctionError> {
        (self.0)(record, downstream)
    }
}
