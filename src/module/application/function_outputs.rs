//! Checks the outputs to functions against what the application binds.

use fogfun_core::remote::config::ServedTypes;
use fogfun_core::value::TypeName;
use fogfun_core::wiring::{FunctionBinding, Wiring};
use fogfun_document::error::Span;
use fogfun_document::settings::DeclaredSettings;
use fogfun_http::egress::{AskedFunctionConfig, FunctionEgressConfig};

use super::Application;
use crate::error::ErrorCollector;

impl Application {
    /// Checks that each `function` is an operation in Rust, or belongs to the Python application's program.
    pub(super) fn check_function_outputs(&self, errors: &mut ErrorCollector) {
        for output in self.others.iter().filter_map(|other| other.downcast::<FunctionEgressConfig>()) {
            self.check_function(&output.function, output.place(&["function"]), errors);
            self.check_timeout(&output, errors);
        }
        for asked in self.others.iter().filter_map(|other| other.downcast::<AskedFunctionConfig>()) {
            self.check_function(&asked.function, asked.place(&["function"]), errors);
        }
    }

    fn check_function(&self, function: &TypeName, place: Span, errors: &mut ErrorCollector) {
        let is_in_python = self.app_place.is_some() && self.is_in_program(function);
        if !is_in_python && !self.operations.contains_key(function) {
            let message = format!("no `Output` of the application has the function `{function}`");
            let help = "remove this document, and see docs/guide/database.md".to_owned();
            errors.add(place, message, help);
        }
    }

    /// Refuses a `timeout` that no call could use, because the node would give the call up earlier, and
    /// repeat it without end.
    fn check_timeout(&self, output: &DeclaredSettings<FunctionEgressConfig>, errors: &mut ErrorCollector) {
        let Some(FunctionBinding::Remote(index)) = self.binding(&output.function) else { return };
        let endpoint = &self.endpoints[index.0];
        let limit = endpoint.transport.work_time_max();
        let is_in_rust = self.operations.contains_key(&output.function);
        if is_in_rust || output.explicit("timeout").is_none() || output.timeout <= limit {
            return;
        }

        let functions = match &endpoint.functions {
            ServedTypes::Function(name) => name.to_string(),
            ServedTypes::Namespace(name) => format!("{name}/*"),
        };
        let message = format!("this `timeout` is longer than the endpoint's `call` timeout of {limit:?}");
        let help = format!(
            "raise that too: add a document of kind `io.statefun.endpoints.v2/http` to module.yaml, with \
             `spec: {{functions: {functions}, transport: {{call: {} s}}}}`. A new module.yaml must \
             also have a document of kind `fogfun.python.v1/app` (docs/reference/module-yaml.md)",
            output.timeout.as_millis().div_ceil(1_000)
        );
        errors.add(output.place(&["timeout"]), message, help);
    }
}
