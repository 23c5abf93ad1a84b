//! An egress that writes each value as a line. It is the template of docs/internals/connectors.md.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]
#![allow(unreachable_pub, reason = "as the root of its crate, this file exports these items")]

use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::connector::{Connector, ConnectorConfig, ConnectorRole, ConnectorStart, OutboxPolicy};
use fogfun_core::value::TypeName;
use fogfun_document::error::ErrorCollector;
use fogfun_document::fields::{self, MappingReader};
use fogfun_document::protocol::ConnectorProtocol;
use fogfun_document::settings::DeclaredSettings;
use fogfun_document::yaml::Yaml;

pub struct Line;

impl ConnectorProtocol for Line {
    fn kinds(&self) -> &[&'static str] {
        &["fogfun.line.v1/egress"]
    }

    fn read(
        &self,
        _kind: &str,
        spec: &Yaml,
        errors: &mut ErrorCollector,
    ) -> Option<DeclaredSettings<dyn ConnectorConfig>> {
        let mut fields = MappingReader::new(spec, "`spec` of `fogfun.line.v1/egress`", errors)?;
        let name = fields.required("id", "example/lines").and_then(|node| fields::type_name(node, errors));
        let host = fields.required("host", "localhost").and_then(|node| fields::text(node, errors));

        // Reports the missing and the unknown keys.
        fields.finish(errors);
        let config = LineConfig { name: name?, host: host?.to_owned() };
        Some(DeclaredSettings::new(config, spec, Vec::new()).erase())
    }
}

#[derive(Debug)]
pub struct LineConfig {
    name: TypeName,
    host: String,
}

impl ConnectorConfig for LineConfig {
    fn name(&self) -> &TypeName {
        &self.name
    }

    fn role(&self) -> ConnectorRole {
        ConnectorRole::Egress
    }

    fn place(&self) -> String {
        self.host.clone()
    }

    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>> {
        Some(OutboxPolicy {
            orders_by_sender: false,
            has_expiring_backlog: false,
            outbox_owner: None,
            order_key: None,
            skips_message_ids: false,
            answers_questions: false,
            takes_requests: false,
            rate_interval: std::time::Duration::ZERO,
        })
    }

    fn open(self: Arc<Self>, _now: Instant, _start: ConnectorStart<'_>) -> Box<dyn Connector> {
        Box::new(LineEgress)
    }
}

struct LineEgress;

impl Connector for LineEgress {}

#[cfg(test)]
mod tests {
    use fogfun_document::error::SourceFile;
    use fogfun_document::yaml;

    use super::*;

    fn read(text: &str) -> Result<String, String> {
        let mut errors = ErrorCollector::new(Arc::new(SourceFile::new("module.yaml", text)));
        let documents = yaml::read(text, None, &mut errors);
        let settings = Line.read(Line.kinds()[0], &documents[0], &mut errors);
        let settings = errors.finish(settings).map_err(|errors| errors.to_string())?;
        Ok(settings.unwrap().config.place())
    }

    #[test]
    fn a_line_egress_needs_its_host() {
        assert_eq!(read("{id: a/lines, host: printer}").unwrap(), "printer");
        assert!(read("{id: a/lines}").unwrap_err().contains("`host`"));
    }
}
