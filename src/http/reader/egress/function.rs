//! Reads a `fogfun.http.v1/egress` that has `function` in place of `url`. An `Output` writes this document.

use std::time::Duration;

use fogfun_core::connector::expiry::{AGE_MAX, AGE_MIN};
use fogfun_document::error::ErrorCollector;
use fogfun_document::fields::{self, MappingReader};
use fogfun_document::keys;
use fogfun_document::settings::DeclaredSettings;
use fogfun_document::yaml::Yaml;

use super::{TIMEOUT_MAX, TIMEOUT_MIN};
use crate::egress::FunctionEgressConfig;

pub(in crate::reader) fn read(
    spec: &Yaml,
    errors: &mut ErrorCollector,
) -> Option<DeclaredSettings<FunctionEgressConfig>> {
    let mut fields = MappingReader::new(spec, "an output to a function", errors)?;

    let name = fields.required("id", "shop/books").and_then(|node| fields::type_name(node, errors));
    let function = fields.required("function", "shop/books").and_then(|node| fields::type_name(node, errors));
    let batch = fields.number("batch", 1, BATCH_HIGHEST, errors).unwrap_or(1);
    let timeout = fields.duration("timeout", TIMEOUT_MIN, TIMEOUT_MAX, errors).unwrap_or(DEFAULT_TIMEOUT);
    let give_up_after = fields.duration("giveUpAfter", AGE_MIN, AGE_MAX, errors);
    let spacing = keys::spacing(&mut fields, "calls", errors);
    fields.finish(errors);

    let config =
        FunctionEgressConfig { name: name?, function: function?, batch, timeout, give_up_after, spacing };
    Some(DeclaredSettings::new(config, spec, Vec::new()))
}

/// The highest `batch`. About this many small results reach the limit on the bytes of a call.
const BATCH_HIGHEST: usize = 5_000;
/// Less than the time that the node waits for a program, so that `status` reports a hung call before that.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
