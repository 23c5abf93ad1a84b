//! How `module.yaml` classifies the responses of an egress's server, mostly with the keys `delivered` and
//! `refused`.

use std::ops::RangeInclusive;

use hyper::StatusCode;
use serde_json::Value;

/// How the module classifies the server's responses. By default it sets no rules, and `outcome` classifies
/// every response.
#[derive(Clone, Debug, Default)]
pub struct ResponseRules {
    /// If set, only these statuses count as a successful delivery.
    pub delivered: Option<StatusCodeSet>,
    /// A field that the response's JSON body must also contain to count as a delivery.
    pub field: Option<JsonFieldCondition>,
    /// The statuses that make a dead letter, unless the answer is a delivery.
    pub refused: StatusCodeSet,
    /// Whether each record supplies its own credentials in a header. If the server refuses them, the operator
    /// cannot correct them in `module.yaml`.
    pub has_own_login: bool,
}

#[derive(Clone, Debug, Default)]
pub struct StatusCodeSet(pub Vec<RangeInclusive<u16>>);

#[derive(Clone, Debug)]
pub struct JsonFieldCondition {
    /// A JSON pointer.
    pub pointer: String,
    /// The content of a string, or the JSON of another value.
    pub equals: String,
}

impl ResponseRules {
    /// Whether `delivered` or `refused` lists this status. A redirect with a listed status is not followed.
    pub fn names(&self, status: StatusCode) -> bool {
        self.refused.contains(status) || self.delivered.as_ref().is_some_and(|it| it.contains(status))
    }

    pub(super) fn is_delivery(&self, status: StatusCode, body: &[u8]) -> bool {
        let Some(delivered) = &self.delivered else {
            return status.is_success() && !self.refused.contains(status);
        };
        delivered.contains(status) && self.field.as_ref().is_none_or(|field| field.is_in(body))
    }
}

impl StatusCodeSet {
    pub(super) fn contains(&self, status: StatusCode) -> bool {
        self.0.iter().any(|range| range.contains(&status.as_u16()))
    }
}

impl JsonFieldCondition {
    fn is_in(&self, body: &[u8]) -> bool {
        let Ok(json) = serde_json::from_slice::<Value>(body) else { return false };
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        json.pointer(&self.pointer).is_some_and(|value| text(value) == self.equals)
    }
}
