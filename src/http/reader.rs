//! Reads the documents of `module.yaml` that declare HTTP ingresses and egresses.

mod egress;
mod ports;

use fogfun_core::connector::ConnectorConfig;
use fogfun_document::error::ErrorCollector;
use fogfun_document::protocol::ConnectorProtocol;
use fogfun_document::settings::DeclaredSettings;
use fogfun_document::yaml::Yaml;

const INGRESS: &str = "fogfun.http.v1/ingress";
const EGRESS: &str = "fogfun.http.v1/egress";
const PLAYGROUND_INGRESS: &str = "io.statefun.playground.v1/ingress";
const PLAYGROUND_EGRESS: &str = "io.statefun.playground.v1/egress";

pub struct HttpProtocol;

impl ConnectorProtocol for HttpProtocol {
    fn kinds(&self) -> &[&'static str] {
        &[INGRESS, EGRESS, PLAYGROUND_INGRESS, PLAYGROUND_EGRESS]
    }

    fn read(
        &self,
        kind: &str,
        spec: &Yaml,
        errors: &mut ErrorCollector,
    ) -> Option<DeclaredSettings<dyn ConnectorConfig>> {
        match kind {
            INGRESS => ports::read_ingress(spec, errors).map(DeclaredSettings::erase),
            EGRESS if spec.find("function").is_some() && spec.find("answers").is_some() => {
                egress::asked_function::read(spec, errors).map(DeclaredSettings::erase)
            }
            EGRESS if spec.find("function").is_some() => {
                egress::function::read(spec, errors).map(DeclaredSettings::erase)
            }
            EGRESS => egress::read(spec, errors).map(DeclaredSettings::erase),
            PLAYGROUND_INGRESS => ports::read_playground_ingress(spec, errors).map(DeclaredSettings::erase),
            _ => ports::read_playground_egress(spec, errors).map(DeclaredSettings::erase),
        }
    }
}
