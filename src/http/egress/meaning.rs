//! What the module says about the answers of its server, mostly in the keys `delivered` and `refused`.

use std::ops::RangeInclusive;

use hyper::StatusCode;
use serde_json::Value;

/// The default says nothing, and leaves every answer to the table in `outcome`.
#[derive(Clone, Debug, Default)]
pub struct Meaning {
    /// If set, no other answer is a delivery.
    pub delivered: Option<Statuses>,
    /// What the JSON body of a delivery must also have.
    pub field: Option<Field>,
    /// The statuses that make a dead letter, unless the answer is a delivery.
    pub refused: Statuses,
    /// Whether each record fills a login header itself. No operator can then correct a login that is refused.
    pub has_own_login: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Statuses(pub Vec<RangeInclusive<u16>>);

#[derive(Clone, Debug)]
pub struct Field {
    /// A JSON pointer.
    pub pointer: String,
    /// The content of a string, or the JSON of another value.
    pub equals: String,
}

impl Meaning {
    /// Whether one of the keys has this status. Such a redirect is not followed.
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

impl Statuses {
    pub(super) fn contains(&self, status: StatusCode) -> bool {
        self.0.iter().any(|range| range.contains(&status.as_u16()))
    }
}

impl Field {
    fn is_in(&self, body: &[u8]) -> bool {
        let Ok(json) = serde_json::from_slice::<Value>(body) else { return false };
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        json.pointer(&self.pointer).is_some_and(|value| text(value) == self.equals)
    }
}
