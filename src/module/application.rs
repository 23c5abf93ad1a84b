//! The functions and routers that an application binds in Rust, checked against its `module.yaml` at startup.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::function::router::Router;
use fogfun_core::function::{AsyncOperation, Context, Directory, Handlers, StatefulFunction, WithKinds};
use fogfun_core::list::LIST_TYPE;
use fogfun_core::remote::call::EndpointIndex;
use fogfun_core::remote::config::ServedTypes;
use fogfun_core::state::key::Direction;
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_core::wiring::{FunctionBinding, RESERVED_NAMESPACE, Wiring};
use fogfun_http::config::{AllowedTargets, HttpConfig, HttpRole};
use fogfun_http::server::request::BoundFunctions;
use fogfun_mqtt::config::Role;
use smol_str::SmolStr;

use super::error::{ErrorCollector, LoadErrors, Span, help_or};
use super::kinds::Specification;
use super::suggest;

mod bind;
mod dry_run;
#[cfg(feature = "flink")]
mod flink;
mod flink_compatibility;
#[cfg(feature = "http")]
mod function_outputs;
mod handlers;
mod objects;
mod wiring;

pub use objects::{CodeEdits, EmbeddedModuleYaml, RustObjectsDescription};

/// The Rust part of an application: functions, routers and operations. Its `module.yaml` declares the
/// ingresses and egresses.
///
/// An invalid binding, such as a malformed name or a function bound twice, is reported at startup and by
/// `check`.
#[derive(Default)]
pub struct Module {
    functions: Vec<(SmolStr, FunctionProvider)>,
    /// The functions that were bound as `Handlers`, kept to check their parameter types against the
    /// ingresses.
    handlers: Vec<(TypeName, Handlers)>,
    namespaces: Vec<(SmolStr, FunctionProvider)>,
    routers: Vec<(SmolStr, RouterProvider)>,
    operations: Vec<(SmolStr, Arc<dyn AsyncOperation>)>,
    specification: Option<&'static str>,
    objects: Option<RustObjectsDescription>,
}

type FunctionProvider = Box<dyn Fn(&TypeName) -> Box<dyn StatefulFunction> + Send + Sync>;
type RouterProvider = Box<dyn Fn() -> Box<dyn Router> + Send + Sync>;

impl Module {
    /// Creates an empty module.
    pub fn new() -> Self {
        Self::default()
    }

    /// Like [`bind`](Self::bind), for a name as text. The provider is called once per worker on the worker's
    /// thread, and the function never leaves that thread. With `--compute`, each helper process calls it too.
    #[must_use]
    pub fn function<F>(
        mut self,
        function_type: &'static str,
        provider: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: StatefulFunction + 'static,
    {
        self.functions.push((function_type.into(), Box::new(move |_| Box::new(WithKinds::new(provider())))));
        self
    }

    /// Binds every function type of a namespace that has no binding of its own. The provider receives the
    /// requested type.
    #[must_use]
    pub fn namespace(
        mut self,
        namespace: &'static str,
        provider: impl Fn(&TypeName) -> Box<dyn StatefulFunction> + Send + Sync + 'static,
    ) -> Self {
        let provider = move |function_type: &TypeName| -> Box<dyn StatefulFunction> {
            let mut function = provider(function_type);
            let invoke =
                move |context: &mut Context<'_>, message: &TypedValue| function.invoke(context, message);
            Box::new(WithKinds::new(invoke))
        };
        self.namespaces.push((namespace.into(), Box::new(provider)));
        self
    }

    /// Like [`bind_router`](Self::bind_router), for a type that implements [`Router`].
    #[must_use]
    pub fn router<R>(
        mut self,
        ingress: &'static str,
        provider: impl Fn() -> R + Send + Sync + 'static,
    ) -> Self
    where
        R: Router + 'static,
    {
        self.routers.push((ingress.into(), Box::new(move || Box::new(provider()))));
        self
    }

    /// Like [`bind_operation`](Self::bind_operation), for an operation that blocks and accepts values of any
    /// type.
    #[must_use]
    pub fn operation(mut self, name: &'static str, operation: impl AsyncOperation + 'static) -> Self {
        self.operations.push((name.into(), Arc::new(operation)));
        self
    }

    /// Embeds a `module.yaml` in the program. It is used if no file is given.
    #[must_use]
    pub fn specification_embedded(mut self, yaml: &'static str) -> Self {
        self.specification = Some(yaml);
        self
    }
}

impl fmt::Debug for Module {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |bound: &[(SmolStr, FunctionProvider)]| -> Vec<SmolStr> {
            bound.iter().map(|(name, _)| name.clone()).collect()
        };
        f.debug_struct("Module")
            .field("functions", &names(&self.functions))
            .field("namespaces", &names(&self.namespaces))
            .field("routers", &self.routers.iter().map(|(ingress, _)| ingress).collect::<Vec<_>>())
            .finish_non_exhaustive()
    }
}

/// A [`Module`] linked with a matching [`Specification`]. It dereferences to the specification, as in
/// `application.at_brokers`. MQTT sessions and remote functions' endpoints are identified by their indices
/// there.
#[derive(Default)]
pub struct Application {
    pub specification: Specification,
    functions: BTreeMap<TypeName, FunctionImplementation>,
    namespaces: BTreeMap<String, FunctionImplementation>,
    /// The function types that are objects in Rust.
    object_types: Vec<TypeName>,
    routers: BTreeMap<TypeName, Vec<RouterProvider>>,
    /// Each egress with its index, sorted by name.
    egresses: Vec<(TypeName, usize)>,
    pub operations: BTreeMap<TypeName, Arc<dyn AsyncOperation>>,
    /// Whether this is a dry run, in which no result leaves the node.
    pub is_dry: bool,
    /// The reasons why the application cannot move to Flink. Filled only if the module has a Flink document.
    pub flink_incompatibilities: Vec<String>,
    /// `None` unless the node holds the classes whose state seems renamed. Under `dev` it does not.
    pub edits: Option<CodeEdits>,
}

impl Deref for Application {
    type Target = Specification;

    fn deref(&self) -> &Specification {
        &self.specification
    }
}

enum FunctionImplementation {
    Embedded(FunctionProvider),
    Remote(EndpointIndex),
}

impl Application {
    /// An application without bindings, for inspecting the data directory of a stopped node.
    pub fn at_rest() -> Self {
        Self::default()
    }

    /// Checks the module against the specification. The error lists every mismatch.
    pub fn link(module: Module, specification: Specification) -> Result<Self, LoadErrors> {
        let mut errors = ErrorCollector::new(Arc::clone(&specification.source));
        let mut application = Self { specification, ..Self::default() };
        if let Some(objects) = module.objects {
            objects.mistakes.into_iter().for_each(|mistake| errors.add(Span::NOWHERE, mistake, None));
            application.object_types = objects.function_types;
        }
        application.bind_functions(module.functions, &mut errors);
        application.bind_namespaces(module.namespaces, &mut errors);
        application.bind_endpoints(&mut errors);
        application.bind_routers(module.routers, &mut errors);
        application.bind_operations(module.operations, &mut errors);
        application.check_ingresses(&mut errors);
        application.check_targets(&mut errors);
        application.check_renames(&mut errors);
        #[cfg(feature = "http")]
        application.check_function_outputs(&mut errors);
        application.check_handlers(&module.handlers, &mut errors);
        application.specification.warnings.extend(errors.take_warnings());
        application.index_egresses();
        #[cfg(feature = "flink")]
        application.outline_for_gateway();
        errors.finish(application)
    }

    /// Returns the individually bound function types, embedded or remote, sorted by name.
    pub fn function_types(&self) -> impl Iterator<Item = &TypeName> {
        self.functions.keys()
    }

    /// Returns the namespaces that are bound as a whole, embedded or remote, sorted by name.
    pub fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.namespaces.keys().map(String::as_str)
    }

    /// Whether an HTTP ingress has a path for this method.
    pub fn serves_method(&self, function_type: &TypeName, method: &str) -> bool {
        let mut configs = self.others.iter().filter_map(|other| other.downcast::<HttpConfig>());
        configs.any(|http| {
            matches!(&http.role, HttpRole::Ingress(it) if it.methods_of(function_type.as_str()).contains(&method))
        })
    }

    fn bound(&self, function_type: &TypeName) -> Option<&FunctionImplementation> {
        self.functions.get(function_type).or_else(|| self.namespaces.get(function_type.namespace()))
    }

    fn bind_functions(&mut self, functions: Vec<(SmolStr, FunctionProvider)>, errors: &mut ErrorCollector) {
        for (text, provider) in functions {
            let text = text.as_str();
            let Some(name) = bound_name("a function", text, errors) else {
                continue;
            };
            if name.namespace() == RESERVED_NAMESPACE {
                reserved(text, errors);
            } else if self.functions.insert(name, FunctionImplementation::Embedded(provider)).is_some() {
                let message = format!("the application binds the function `{text}` twice");
                errors.add(Span::NOWHERE, message, None);
            }
        }
    }

    fn bind_namespaces(&mut self, namespaces: Vec<(SmolStr, FunctionProvider)>, errors: &mut ErrorCollector) {
        for (namespace, provider) in namespaces {
            let namespace = namespace.as_str();
            if namespace == RESERVED_NAMESPACE {
                reserved(namespace, errors);
            } else if namespace.is_empty() || namespace.contains('/') {
                let message = format!("the application binds the invalid namespace `{namespace}`");
                errors.add(Span::NOWHERE, message, "a namespace is the part before the slash".to_owned());
            } else if self
                .namespaces
                .insert(namespace.to_owned(), FunctionImplementation::Embedded(provider))
                .is_some()
            {
                let message = format!("the application binds the namespace `{namespace}` twice");
                errors.add(Span::NOWHERE, message, None);
            }
        }
    }

    fn bind_operations(
        &mut self,
        operations: Vec<(SmolStr, Arc<dyn AsyncOperation>)>,
        errors: &mut ErrorCollector,
    ) {
        for (text, operation) in operations {
            let text = text.as_str();
            let Some(name) = bound_name("an operation", text, errors) else {
                continue;
            };
            if self.operations.insert(name, operation).is_some() {
                let message = format!("the application binds the operation `{text}` twice");
                errors.add(Span::NOWHERE, message, None);
            }
        }
    }

    /// Binds the endpoints. Parsing has already reported two endpoints for the same function.
    fn bind_endpoints(&mut self, errors: &mut ErrorCollector) {
        for (index, endpoint) in self.specification.endpoints.iter().enumerate() {
            let bound = FunctionImplementation::Remote(EndpointIndex(index));
            let (what, name, earlier) = match &endpoint.functions {
                ServedTypes::Function(name) => {
                    ("function", name.as_str(), self.functions.insert(name.clone(), bound))
                }
                ServedTypes::Namespace(name) => {
                    ("namespace", name.as_str(), self.namespaces.insert(name.clone(), bound))
                }
            };
            if let Some(FunctionImplementation::Embedded(_)) = earlier {
                let message =
                    format!("the {what} `{name}` has an endpoint, and the application binds it as well");
                errors.add(endpoint.place(&["functions"]), message, "leave one of them out".to_owned());
            }
        }
    }

    fn bind_routers(&mut self, routers: Vec<(SmolStr, RouterProvider)>, errors: &mut ErrorCollector) {
        for (text, provider) in routers {
            let text = text.as_str();
            let Some(name) = bound_name("a router of", text, errors) else {
                continue;
            };
            let ingresses = self.connectors_of(Direction::In);
            let ingresses: Vec<&str> = ingresses.iter().map(|(name, _)| name.as_str()).collect();
            if !ingresses.contains(&text) {
                let message = format!("the application binds a router of `{text}`, which is not an ingress");
                let help = help_or(text, &ingresses, "add a document of kind `fogfun.mqtt.v1/ingress`");
                errors.add(Span::NOWHERE, message, help);
                continue;
            }
            self.routers.entry(name).or_default().push(provider);
        }
    }

    fn check_ingresses(&self, errors: &mut ErrorCollector) {
        if self.connectors_of(Direction::In).is_empty() && self.listener.is_none() {
            let help = "add a document of kind `fogfun.mqtt.v1/ingress`, `fogfun.http.v1/ingress` or \
                        `io.statefun.kafka.v1/ingress`"
                .to_owned();
            errors.add(Span::NOWHERE, "the module has no ingress, so it cannot receive records", help);
        }

        for session in self.mqtt() {
            let Role::Ingress { subscriptions } = &session.role else { continue };
            let is_routed = self.routers.contains_key(&session.name);
            for (subscription, topic) in subscriptions.iter().zip(session.spec.items_of("topics")) {
                if subscription.targets.is_empty() && !is_routed {
                    let message = format!(
                        "records of `{}` go nowhere: it has no `targets`, and the application binds no router of `{}`",
                        subscription.pattern.text, session.name
                    );
                    errors.add(topic.find("topic").unwrap_or(topic).place, message, None);
                }
            }
        }

        let with_topics = self.others.iter().filter(|other| !other.sources().is_empty());
        for ingress in with_topics.filter(|ingress| !self.routers.contains_key(ingress.name())) {
            for topic in ingress.spec.items_of("topics").iter().filter(|it| it.items_of("targets").is_empty())
            {
                let message = format!(
                    "records of this topic go nowhere: it has no `targets`, and the application binds no router of `{}`",
                    ingress.name()
                );
                errors.add(topic.begin(), message, "list `targets` in the topic's entry".to_owned());
            }
        }

        let binds_nothing = self.functions.is_empty() && self.namespaces.is_empty();
        if binds_nothing {
            for http in self.others.iter().filter_map(|other| other.downcast::<HttpConfig>()) {
                if matches!(&http.role, HttpRole::Ingress(ingress) if ingress.targets == AllowedTargets::Every)
                {
                    let message =
                        format!("records of `{}` go nowhere: the module has no functions", http.name);
                    errors.add(http.place(&["port"]), message, None);
                }
            }
        }
    }

    fn check_targets(&self, errors: &mut ErrorCollector) {
        for (target, place) in self.targets() {
            match target {
                ServedTypes::Function(target) => self.check_target(&target, place, errors),
                ServedTypes::Namespace(namespace) => {
                    let of_functions = self.functions.keys().map(TypeName::namespace);
                    let bound: Vec<&str> =
                        self.namespaces.keys().map(String::as_str).chain(of_functions).collect();
                    if !bound.contains(&namespace.as_str()) {
                        let message = format!("unknown namespace `{namespace}`");
                        errors.add(place, message, help_or(&namespace, &bound, NO_FUNCTIONS));
                    }
                }
            }
        }
    }

    fn check_renames(&self, errors: &mut ErrorCollector) {
        for rename in &self.renames {
            let (function_type, _) = rename.present();
            if let Ok(function_type) = TypeName::parse(function_type) {
                self.check_target(&function_type, rename.place(&["function"]), errors);
            }
        }
    }

    /// Checks that the target is bound, and that a remote target's name yields a valid URL.
    fn check_target(&self, target: &TypeName, place: Span, errors: &mut ErrorCollector) {
        match self.binding(target) {
            None => {
                let message = format!("unknown function `{target}`");
                let is_any = !self.functions.is_empty() || !self.namespaces.is_empty();
                let help = if is_any {
                    self.suggest(target, &AllowedTargets::Every)
                } else {
                    NO_FUNCTIONS.to_owned()
                };
                errors.add(place, message, help);
            }
            Some(FunctionBinding::Remote(EndpointIndex(index))) => {
                let url = self.endpoints.get(index).and_then(|endpoint| endpoint.url.url(target));
                if url.is_none() {
                    let message = format!("the name of `{target}` is not valid in its endpoint's URL");
                    errors.add(place, message, None);
                }
            }
            Some(FunctionBinding::Embedded) => {}
        }
    }

    fn index_egresses(&mut self) {
        self.egresses = self.connectors_of(Direction::Out);
        self.egresses.sort();
    }

    /// The name and index of each ingress, or of each egress.
    fn connectors_of(&self, direction: Direction) -> Vec<(TypeName, usize)> {
        self.named(direction).into_iter().map(|(index, config)| (config.name().clone(), index)).collect()
    }
}

impl BoundFunctions for Application {
    fn is_bound(&self, function_type: &TypeName) -> bool {
        self.bound(function_type).is_some()
    }

    /// Suggests a similar name. For a namespace that is bound as a whole, the only candidates are its name
    /// and the functions in `targets`.
    fn suggest(&self, unbound: &TypeName, targets: &AllowedTargets) -> String {
        let has_name = |namespace: &&str| {
            TypeName::parse(&format!("{namespace}/{}", unbound.name())).is_ok_and(|name| targets.allow(&name))
        };
        let namespaces = self.namespaces.keys().map(String::as_str).filter(has_name);
        if let Some(near) = suggest::nearest(unbound.namespace(), namespaces.clone()) {
            return format!("did you mean `{near}/{}`?", unbound.name());
        }
        let namespaces: Vec<String> = namespaces.map(|name| format!("{name}/*")).collect();
        let bound = self.functions.keys().filter(|name| targets.allow(name));
        let functions: BTreeSet<&str> = bound.chain(targets.functions()).map(TypeName::as_str).collect();
        suggest::help(
            unbound.as_str(),
            functions.iter().copied().chain(namespaces.iter().map(String::as_str)),
        )
    }
}

impl Directory for Application {
    fn binds_function(&self, function_type: &TypeName) -> bool {
        // An HTTP reply is always accepted. It is dropped later if its client has stopped waiting.
        self.bound(function_type).is_some() || [REPLY_TYPE, LIST_TYPE].contains(function_type)
    }

    fn has_egress(&self, egress: &TypeName) -> bool {
        self.egress(egress).is_some()
    }

    fn has_operation(&self, operation: &TypeName) -> bool {
        self.operations.contains_key(operation)
    }

    fn value_type(&self, function_type: &TypeName, topic: &str) -> Option<SmolStr> {
        self.value_type_at(function_type, topic)
    }

    fn nearest_function(&self, function_type: &TypeName) -> Option<TypeName> {
        nearest(function_type, self.functions.keys())
    }

    fn nearest_egress(&self, egress: &TypeName) -> Option<TypeName> {
        nearest(egress, self.egresses.iter().map(|(name, _)| name))
    }
}

impl fmt::Debug for Application {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Application")
            .field("sessions", &self.at_brokers)
            .field("endpoints", &self.endpoints)
            .field("others", &self.others)
            .field("functions", &self.functions.keys().collect::<Vec<_>>())
            .field("namespaces", &self.namespaces.keys().collect::<Vec<_>>())
            .field("routers", &self.routers.keys().collect::<Vec<_>>())
            .finish_non_exhaustive()
    }
}

fn nearest<'a>(name: &TypeName, known: impl Iterator<Item = &'a TypeName>) -> Option<TypeName> {
    TypeName::parse(suggest::nearest(name.as_str(), known.map(TypeName::as_str))?).ok()
}

fn bound_name(what: &str, text: &str, errors: &mut ErrorCollector) -> Option<TypeName> {
    TypeName::parse(text)
        .map_err(|error| errors.add(Span::NOWHERE, format!("the application binds {what} {error}"), None))
        .ok()
}

fn reserved(text: &str, errors: &mut ErrorCollector) {
    let message = format!(
        "the application binds `{text}`: the namespace `{RESERVED_NAMESPACE}` is reserved for FogFun"
    );
    errors.add(Span::NOWHERE, message, None);
}

const NO_FUNCTIONS: &str = "no functions are bound: add a document of kind `io.statefun.endpoints.v2/http`, or \
                            run the Rust program that binds them";

#[cfg(test)]
mod tests;
