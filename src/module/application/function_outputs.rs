//! Checks the outputs to functions against what the application binds.

use fogfun_core::wiring::Wiring;
use fogfun_http::egress::FunctionEgressConfig;

use super::Application;
use crate::error::ErrorCollector;

impl Application {
    /// Checks that each `function` is an operation in Rust, or belongs to the Python application's program.
    pub(super) fn check_function_outputs(&self, errors: &mut ErrorCollector) {
        for output in self.others.iter().filter_map(|other| other.downcast::<FunctionEgressConfig>()) {
            let is_in_python = self.app_place.is_some() && self.is_in_program(&output.function);
            if !is_in_python && !self.operations.contains_key(&output.function) {
                let message =
                    format!("no `Output` of the application has the function `{}`", output.function);
                let help = "remove this document, and see docs/guide/database.md".to_owned();
                errors.add(output.place(&["function"]), message, help);
            }
        }
    }
}
