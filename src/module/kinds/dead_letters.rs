//! `fogfun.dead-letters.v1/policy`: what happens if there are too many dead letters.

use crate::module::error::{Report, Span};
use crate::module::fields::{self, Fields};
use crate::module::yaml::Yaml;

/// What happens to a new dead letter when its group is full.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum WhenFull {
    /// The oldest and the newest are kept, and the others are dropped and counted. Processing continues.
    #[default]
    Drop,
    /// The ingresses close and failing invocations keep retrying, until the operator retries or drops dead
    /// letters.
    Wait,
}

pub(super) fn read(spec: &Yaml, report: &mut Report) -> Option<(WhenFull, Span)> {
    let mut fields = Fields::of(spec, "`spec` of `fogfun.dead-letters.v1/policy`", report)?;
    let node = fields.required("whenFull", "wait");
    fields.finish(report);
    let words = [("drop", WhenFull::Drop), ("wait", WhenFull::Wait)];
    Some((fields::one_of(node?, &words, report)?, node?.place))
}
