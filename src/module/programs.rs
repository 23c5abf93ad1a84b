//! Says where a module's programs run, and in how many processes.

use std::sync::Arc;

use fogfun_core::remote::config::{EndpointConfig, UrlTemplate};
use fogfun_core::remote::program::PROCESSES_MAX;
use fogfun_http::replicas::ReplicaSettings;

use super::error::ErrorCollector;
use super::kinds::{EACH_CORE, Specification};
use super::settings::DeclaredSettings;

impl Specification {
    /// Gives each program with `processes: cores` that many processes.
    #[must_use]
    pub fn with_cores(mut self, cores: usize) -> Self {
        for endpoint in self.endpoints.iter_mut().filter(|endpoint| has_each_core(endpoint)) {
            set_processes(endpoint, cores.clamp(1, PROCESSES_MAX));
        }
        self
    }

    /// Makes the node call replicas instead of starting the programs. Each replica has processes of its own.
    pub fn use_replicas(&mut self, settings: ReplicaSettings) {
        self.endpoints.iter_mut().for_each(|endpoint| set_processes(endpoint, 1));
        self.replicas = Some(Arc::new(settings));
    }

    /// Checks that endpoints with the same command ask for the same processes.
    pub(super) fn check_processes(&self, errors: &mut ErrorCollector) {
        for (index, endpoint) in self.endpoints.iter().enumerate() {
            let Some(program) = endpoint.program() else { continue };
            let differs = |earlier: &&DeclaredSettings<EndpointConfig>| {
                earlier.program().is_some_and(|other| {
                    other.words == program.words
                        && (other.processes != program.processes
                            || has_each_core(earlier) != has_each_core(endpoint))
                })
            };
            if let Some(earlier) = self.endpoints[..index].iter().find(differs) {
                let line = errors.line(earlier.place(&["processes", "program"]));
                let message =
                    format!("this endpoint shares the processes of `{program}` with the endpoint in {line}");
                let help = "give both the same `processes`".to_owned();
                errors.add(endpoint.place(&["processes", "program"]), message, help);
            }
        }
    }
}

fn has_each_core(endpoint: &DeclaredSettings<EndpointConfig>) -> bool {
    endpoint.explicit("processes").is_some_and(|node| node.text() == Some(EACH_CORE))
}

fn set_processes(endpoint: &mut DeclaredSettings<EndpointConfig>, count: usize) {
    if let UrlTemplate::Program(program) = &mut Arc::make_mut(&mut endpoint.config).url {
        Arc::make_mut(program).processes = count;
    }
}
