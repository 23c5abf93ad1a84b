//! One line of the report of `doctor`: what was checked, the verdict, and the advice.

use fogfun_core::connector::probe::{ProbeGrade, ProbeVerdict};
use serde::Serialize;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct CheckResult {
    pub(crate) check: String,
    #[serde(rename = "verdict")]
    pub(crate) severity: Severity,
    pub(crate) text: String,
    pub(crate) advice: Option<String>,
    /// Whether this check found that storage has lost or corrupted data.
    #[serde(skip)]
    pub(crate) is_damage: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Severity {
    Ok,
    /// The node runs, with weaker guarantees or lower speed.
    Warn,
    /// The node cannot run, or not for long.
    Fail,
}

impl CheckResult {
    pub(crate) fn ok(check: &str, text: impl Into<String>) -> Self {
        Self {
            check: check.to_owned(),
            severity: Severity::Ok,
            text: text.into(),
            advice: None,
            is_damage: false,
        }
    }

    pub(crate) fn warn(check: &str, text: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { severity: Severity::Warn, advice: Some(advice.into()), ..Self::ok(check, text) }
    }

    pub(crate) fn fail(check: &str, text: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { severity: Severity::Fail, ..Self::warn(check, text, advice) }
    }

    pub(crate) fn damage(check: &str, text: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { is_damage: true, ..Self::fail(check, text, advice) }
    }
}

impl From<ProbeVerdict> for CheckResult {
    fn from(ProbeVerdict { check, text, grade }: ProbeVerdict) -> Self {
        match grade {
            ProbeGrade::Ok => Self::ok(&check, text),
            ProbeGrade::Warn { advice } => Self::warn(&check, text, advice),
            ProbeGrade::Fail { advice } => Self::fail(&check, text, advice),
        }
    }
}
