//! `fogfun.dead-letters.v1/policy`: what happens if there are too many dead letters.

use fogfun_core::wiring::DeadLetterOverflowPolicy;

use crate::error::{ErrorCollector, Span};
use crate::fields::{self, MappingReader};
use crate::yaml::Yaml;

pub(super) fn read(spec: &Yaml, errors: &mut ErrorCollector) -> Option<(DeadLetterOverflowPolicy, Span)> {
    let mut fields = MappingReader::new(spec, "`spec` of `fogfun.dead-letters.v1/policy`", errors)?;
    let node = fields.required("whenFull", "wait");
    fields.finish(errors);
    let words = [("drop", DeadLetterOverflowPolicy::Drop), ("wait", DeadLetterOverflowPolicy::Wait)];
    Some((fields::one_of(node?, &words, errors)?, node?.place))
}
