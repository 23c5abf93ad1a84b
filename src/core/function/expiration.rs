//! State expiration: never, after the last write, or after the last access.

use std::time::Duration;

use crate::function::effects::StateValue;

/// When a persisted state expires. Each table entry and each buffer element expires separately.
///
/// Expiration uses the node's monotonic runtime time, which includes downtime if a synchronised wall clock
/// can measure it. An expired entry reads as absent, even while it is still on storage. A changed expiration
/// applies from the next write on, or with `AfterCall` from the next read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Expiration {
    /// The state lives until the function clears it.
    #[default]
    None,
    /// The state expires this long after its last write, rounded up to whole milliseconds (at least one).
    AfterWrite(Duration),
    /// The state expires this long after its last read or write. Each read therefore writes a new expiry
    /// time.
    AfterCall(Duration),
}

impl Expiration {
    /// The expiry time of a value written at `now_ms`.
    #[must_use]
    pub(crate) fn written_at(self, now_ms: u64) -> Option<u64> {
        match self {
            Self::None => None,
            Self::AfterWrite(life) | Self::AfterCall(life) => {
                let life_ms = life.as_nanos().div_ceil(1_000_000).max(1);
                Some(now_ms.saturating_add(u64::try_from(life_ms).unwrap_or(u64::MAX)))
            }
        }
    }

    /// The value with its new expiry time, if a read at `now_ms` changes that time.
    #[must_use]
    pub(crate) fn read_at(self, now_ms: u64, value: &StateValue) -> Option<StateValue> {
        let Self::AfterCall(_) = self else {
            return None;
        };
        let expires_at_ms = self.written_at(now_ms);
        (expires_at_ms != value.expires_at_ms).then(|| StateValue { expires_at_ms, ..value.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_life_is_whole_milliseconds_and_never_overflows() {
        assert_eq!(Expiration::None.written_at(5), None);
        assert_eq!(Expiration::AfterWrite(Duration::ZERO).written_at(5), Some(6));
        assert_eq!(Expiration::AfterWrite(Duration::from_micros(1500)).written_at(5), Some(7));
        assert_eq!(Expiration::AfterCall(Duration::MAX).written_at(5), Some(u64::MAX));
    }
}
