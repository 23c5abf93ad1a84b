//! Reads a `fogfun.http.v1/egress` that has `function` and `answers`. An `Output` with an `answer` writes
//! this document, and so does a `Service::to`.

use fogfun_document::error::ErrorCollector;
use fogfun_document::fields::{self, MappingReader};
use fogfun_document::keys;
use fogfun_document::settings::DeclaredSettings;
use fogfun_document::yaml::Yaml;

use super::REQUESTS_HIGHEST;
use crate::egress::AskedFunctionConfig;

pub(in crate::reader) fn read(
    spec: &Yaml,
    errors: &mut ErrorCollector,
) -> Option<DeclaredSettings<AskedFunctionConfig>> {
    let mut fields = MappingReader::new(spec, "a function with an answer", errors)?;

    let name = fields.required("id", "park/lookup").and_then(|node| fields::type_name(node, errors));
    let function =
        fields.required("function", "park/lookup").and_then(|node| fields::type_name(node, errors));
    if let Some(node) = fields.optional("answers")
        && fields::boolean(node, errors) == Some(false)
    {
        errors.add(node.place, "a function with an answer needs `answers: true`", None);
    }
    let requests_max = fields.number("requestsMax", 1, REQUESTS_HIGHEST, errors).unwrap_or(REQUESTS_DEFAULT);
    let spacing = keys::spacing(&mut fields, "calls", errors);
    fields.finish(errors);

    let config = AskedFunctionConfig { name: name?, function: function?, requests_max, spacing };
    Some(DeclaredSettings::new(config, spec, Vec::new()))
}

/// Calls that overlap and share a connection to a database can silently get each other's rows.
const REQUESTS_DEFAULT: usize = 1;
