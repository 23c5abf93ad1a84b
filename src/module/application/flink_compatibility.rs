//! Finds the settings in `module.yaml` that Flink does not support.

use fogfun_core::remote::config::{OnFailure, ServedTypes};
use fogfun_schedule::SchedulesConfig;

use crate::Specification;

impl Specification {
    /// Names what Flink cannot run, as far as module.yaml alone shows it.
    pub fn incompatibilities_in_documents(&self) -> Vec<String> {
        let mut incompatibilities = Vec::new();
        for (_, config) in self.connectors_of_kind::<SchedulesConfig>() {
            incompatibilities
                .extend(config.schedules.iter().filter(|schedule| schedule.id.is_none()).map(|schedule| {
                let name = &schedule.name;
                format!(
                    "the schedule `{name}` has `ids: all`, but Flink cannot list ids: use delayed messages, as \
                     docs/guide/flink.md#replace-a-schedule-for-all-ids shows"
                )
            }));
        }
        for endpoint in self.endpoints.iter().filter(|endpoint| endpoint.on_failure == OnFailure::Block) {
            let name = match &endpoint.functions {
                ServedTypes::Function(name) => name.to_string(),
                ServedTypes::Namespace(name) => format!("{name}/*"),
            };
            incompatibilities.push(format!(
                "the endpoint of {name} has `onFailure: block`, which would stop the whole job"
            ));
        }
        #[cfg(feature = "http")]
        incompatibilities.extend(self.outputs_to_programs());
        incompatibilities
    }

    /// Names the outputs whose function runs in a program, which the node stops after the move.
    #[cfg(feature = "http")]
    fn outputs_to_programs(&self) -> impl Iterator<Item = String> {
        use fogfun_http::egress::{AskedFunctionConfig, FunctionEgressConfig};

        let mut outputs = Vec::new();
        for (_, output) in self.connectors_of_kind::<FunctionEgressConfig>() {
            outputs.push((output.name.clone(), output.function.clone(), "send its results to Kafka"));
        }
        for (_, asked) in self.connectors_of_kind::<AskedFunctionConfig>() {
            outputs.push((asked.name.clone(), asked.function.clone(), "ask a web service"));
        }

        outputs.retain(|(_, function, _)| {
            self.endpoints.iter().any(|endpoint| match &endpoint.functions {
                ServedTypes::Function(name) => name == function,
                ServedTypes::Namespace(name) => name == function.namespace(),
            })
        });
        outputs.into_iter().map(|(name, _, remedy)| {
            format!(
                "the output `{name}` calls a Python function, but the node runs no Python after the move: \
                 {remedy} instead"
            )
        })
    }
}
