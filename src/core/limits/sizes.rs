//! The limits on sizes, which follow from the memory of a worker.
//!
//! | memory of a worker | a value | a remote reply, or all states of a remote id | the effects of a call |
//! |---|---|---|---|
//! | below 128 MiB | 256 KiB | 512 KiB | 4 MiB |
//! | 128 MiB to 1 GiB | a 128th of it | a 32nd of it | a 16th of it |
//! | above 1 GiB | 8 MiB | 32 MiB | 64 MiB |
//!
//! A limit is checked when data is written. Data that was stored under a higher limit stays intact, but the
//! address that holds it is not invoked until the limit is raised.

use std::fmt;

use minicbor::{Decode, Encode};

/// The limits that are in force, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct SizeLimits {
    /// The value of a state, the argument of a message, or the payload of a record.
    #[n(0)]
    pub value_bytes: usize,
    /// The size limit for a remote function's reply, and for all states of one of its ids together, unless
    /// the endpoint sets its own limit.
    #[n(1)]
    pub body_bytes: usize,
    /// The most memory that the effects of one invocation may use. So a function that sends in an endless
    /// loop fails before the board runs out of memory.
    #[n(2)]
    pub effects_bytes: usize,
}

impl SizeLimits {
    /// The size limits of the smallest boards. They are also assumed for a board that has not reported its
    /// memory.
    pub const DEFAULT: Self = Self {
        value_bytes: VALUE_BYTES_DEFAULT,
        body_bytes: 2 * VALUE_BYTES_DEFAULT,
        effects_bytes: EFFECTS_BYTES_DEFAULT,
    };
    /// The highest size limits, which the board profile `server` has. Storage formats and cluster links must
    /// support data of these sizes.
    pub const HIGHEST: Self = Self::from_memory(MEMORY_BYTES_HIGHEST as u64);

    /// The limits of a worker with this share of `memory_bytes`.
    pub const fn from_memory(worker_bytes: u64) -> Self {
        if worker_bytes < MEMORY_BYTES_RAISING {
            return Self::DEFAULT;
        }
        #[expect(clippy::cast_possible_truncation, reason = "the number is below 1 GiB")]
        let bytes = if worker_bytes < MEMORY_BYTES_HIGHEST as u64 {
            worker_bytes as usize
        } else {
            MEMORY_BYTES_HIGHEST
        };
        Self { value_bytes: bytes / 128, body_bytes: bytes / 32, effects_bytes: bytes / 16 }
    }

    /// A worker's memory for which [`from_memory`](Self::from_memory) gives these limits.
    pub const fn memory_bytes(&self) -> u64 {
        self.effects_bytes as u64 * 16
    }

    /// Lowers the limit on an invocation's effects to half of the worker's memory limit, so that the worker
    /// can always make room for them.
    #[must_use]
    pub fn within(self, account_bytes: usize) -> Self {
        Self { effects_bytes: self.effects_bytes.min(account_bytes / 2), ..self }
    }

    #[inline]
    pub fn check_value(&self, bytes: usize) -> Result<(), TooLarge> {
        TooLarge::check(bytes, self.value_bytes, Self::HIGHEST.value_bytes)
    }

    /// Checks the size of a message's argument. It may exceed the value limit a little, because the node may
    /// have wrapped a valid value, as in an operation's result.
    #[inline]
    pub fn check_argument(&self, bytes: usize) -> Result<(), TooLarge> {
        if bytes <= self.value_bytes + WRAPPING_BYTES { Ok(()) } else { self.check_value(bytes) }
    }

    #[inline]
    pub fn check_effects(&self, bytes: usize) -> Result<(), TooLarge> {
        TooLarge::check(bytes, self.effects_bytes, Self::HIGHEST.effects_bytes)
    }
}

/// A size above its limit. Its text continues a sentence such as "the value is", and includes the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLarge {
    bytes: usize,
    limit: usize,
    highest: usize,
}

impl TooLarge {
    #[inline]
    fn check(bytes: usize, limit: usize, highest: usize) -> Result<(), Self> {
        if bytes <= limit { Ok(()) } else { Err(Self { bytes, limit, highest }) }
    }
}

impl fmt::Display for TooLarge {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bytes, limit, highest } = self;
        write!(formatter, "{bytes} bytes long; the limit is {limit}. ")?;
        if bytes <= highest {
            write!(formatter, "Raise {MEMORY_SETTING}")
        } else {
            write!(formatter, "No board allows more than {highest} bytes")
        }
    }
}

/// Names the setting that an operator must raise to get higher size limits, for error messages.
pub const MEMORY_SETTING: &str =
    "`memory_bytes` per worker in each board's profile, as `--board server` does";

/// The default size limit of a value, 256 KiB. A worker with 64 MiB holds many such values, and no sensor
/// sends more.
pub const VALUE_BYTES_DEFAULT: usize = 256 * 1024;
/// The default size limit of one invocation's effects, 4 MiB: 16 of the largest values.
pub const EFFECTS_BYTES_DEFAULT: usize = 16 * VALUE_BYTES_DEFAULT;
/// The memory per worker from which the size limits grow beyond their defaults. It is twice the default of
/// `memory_bytes`, so that small changes to a board file change no limit.
const MEMORY_BYTES_RAISING: u64 = 128 * 1024 * 1024;
/// The memory per worker at which the size limits stop growing. A remote function's reply may then have 32
/// MiB, which is StateFun's default.
const MEMORY_BYTES_HIGHEST: usize = 1024 * 1024 * 1024;
/// An upper bound of the bytes that are added to a value by encoding it as a string, or by wrapping it in an
/// async operation's result.
const WRAPPING_BYTES: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limits_follow_the_memory_between_the_default_and_statefuns() {
        let in_kib = |memory_mib: u64| {
            let limits = SizeLimits::from_memory(memory_mib << 20);
            [limits.value_bytes, limits.body_bytes, limits.effects_bytes].map(|bytes| bytes >> 10)
        };
        assert_eq!([0, 64, 127].map(in_kib), [[256, 512, 4_096]; 3]);
        assert_eq!(in_kib(128), [1_024, 4_096, 8_192]);
        assert_eq!([1_024, 16_384].map(in_kib), [[8_192, 32_768, 65_536]; 2]);
    }

    #[test]
    fn a_refusal_advises_more_memory_only_if_that_helps() {
        let refusal = |bytes| SizeLimits::DEFAULT.check_value(bytes).unwrap_err().to_string();
        assert_eq!(
            refusal(262_145),
            "262145 bytes long; the limit is 262144. Raise `memory_bytes` per worker in each board's profile, as `--board server` does"
        );
        assert_eq!(
            refusal(8_388_609),
            "8388609 bytes long; the limit is 262144. No board allows more than 8388608 bytes"
        );
    }
}
