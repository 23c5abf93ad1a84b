//! Parses `fogfun.flink.v1/cluster`: the Kafka settings and the `serve` URL that a move to Flink uses.

use fogfun_core::connector::ConnectorConfig;
use fogfun_core::connector::flink_move::PHASE_KEY;
use fogfun_core::remote::url::Url;
use fogfun_core::state::key::Key;
use fogfun_document::error::ErrorCollector;
use fogfun_document::fields::{self, MappingReader};
use fogfun_document::protocol::ConnectorProtocol;
use fogfun_document::settings::DeclaredSettings;
use fogfun_document::yaml::Yaml;
use fogfun_kafka::reader::cluster;
use fogfun_kafka::reader::properties::UnreadProperties;

use crate::{ApplicationSummary, FlinkConfig, is_name};

const KIND: &str = "fogfun.flink.v1/cluster";

pub struct FlinkProtocol;

impl ConnectorProtocol for FlinkProtocol {
    fn kinds(&self) -> &[&'static str] {
        &[KIND]
    }

    fn read(
        &self,
        _: &str,
        spec: &Yaml,
        errors: &mut ErrorCollector,
    ) -> Option<DeclaredSettings<dyn ConnectorConfig>> {
        read(spec, errors).map(DeclaredSettings::erase)
    }

    fn owns(&self, key: &Key<'_>) -> bool {
        *key == PHASE_KEY
    }

    fn outdated(&self, phase: &[u8]) -> Result<Option<Vec<u8>>, String> {
        Ok(crate::outdated(phase))
    }
}

fn read(spec: &Yaml, errors: &mut ErrorCollector) -> Option<DeclaredSettings<FlinkConfig>> {
    let mut fields = MappingReader::new(spec, "`spec` of `fogfun.flink.v1/cluster`", errors)?;
    let mut properties = UnreadProperties::read(fields.optional("properties"), errors);
    let name = fields.required("name", "home").and_then(|node| name(node, errors));
    let functions = fields.required("functions", "http://functions:8000").and_then(|node| {
        let text = fields::text(node, errors)?;
        Url::parse(text).map_err(|error| errors.add(node.place, error.to_string(), None)).ok()?;
        Some(text.to_owned())
    });
    let mut files = Vec::new();
    let cluster = cluster::read(&mut fields, &mut properties, &mut files, errors);
    fields.finish(errors);
    properties.finish(errors);
    let config =
        FlinkConfig { name: name?, cluster, functions: functions?, outline: ApplicationSummary::default() };
    Some(DeclaredSettings::new(config, spec, files))
}

fn name(node: &Yaml, errors: &mut ErrorCollector) -> Option<String> {
    let name = fields::text(node, errors)?;
    if !is_name(name) {
        return errors.reject(node.place, "use at most 64 lower-case letters, digits and `-`", None);
    }
    Some(name.to_owned())
}
