//! The node's clock. It counts runtime time: microseconds that never go back, even across a restart.
//!
//! Runtime time is the time at which the node resumed at its start (`src/engine/time.rs`), plus the
//! CLOCK_BOOTTIME (which includes suspend) elapsed since. It never jumps. [`embassy_time::Instant::now`] and
//! its timers use the same clock, through the driver at the end of this file.

use std::sync::{Mutex, OnceLock, PoisonError};
use std::task::Waker;
use std::time::Duration;

use embassy_time::Instant;
use rustix::time::{ClockId, Timespec, clock_gettime};

/// How often the node checks whether the wall clock is synchronised, and reads it if so. A longer interval
/// delays the clock's first use; a shorter one wakes an idle board more often until then.
pub const CLOCK_PROOF_INTERVAL: Duration = Duration::from_secs(30);

/// A simultaneous reading of CLOCK_BOOTTIME and runtime time, from which runtime time is computed until the
/// next boot.
#[derive(Clone, Copy, Debug, minicbor::Encode, minicbor::Decode)]
pub struct ClockAnchor {
    /// CLOCK_BOOTTIME in microseconds.
    #[n(0)]
    boot_us: u64,
    #[n(1)]
    runtime_us: u64,
}

impl ClockAnchor {
    /// A clock that shows `runtime` now.
    pub fn start(runtime: Instant) -> Self {
        Self { boot_us: boot_micros(), runtime_us: runtime.as_micros() }
    }

    /// Makes [`embassy_time::Instant::now`] use this clock. Only the first call has an effect.
    pub fn install(clock: std::sync::Arc<Self>) {
        let _already_installed = DRIVER.clock.set(clock);
    }

    pub fn now(&self) -> Instant {
        Instant::from_micros(self.runtime_us.saturating_add(boot_micros().saturating_sub(self.boot_us)))
    }

    pub fn started(&self) -> Instant {
        Instant::from_micros(self.runtime_us)
    }
}

/// Identifies the kernel's boot clock: the boot, and the offsets of this process's time namespace.
pub fn boot_name() -> Option<String> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(boot + &std::fs::read_to_string("/proc/self/timens_offsets").unwrap_or_default())
}

/// The wall time (Unix, milliseconds), if the kernel says that its clock is synchronised.
pub fn proven_wall_ms() -> Option<u64> {
    kernel_clock_is_synchronised().then(wall_ms)
}

/// A date and time in the board's time zone, for display.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalTime {
    /// The day of the month.
    pub day: u32,
    /// January is 0.
    pub month: usize,
    pub hour: u32,
    pub minute: u32,
    pub second: u32,
}

impl LocalTime {
    /// Converts a wall time (Unix, milliseconds).
    pub fn from_wall_ms(wall_ms: u64) -> Self {
        let parts = local_parts(wall_ms);
        let number = |part: libc::c_int| u32::try_from(part).unwrap_or(0);
        Self {
            day: number(parts.tm_mday),
            month: usize::try_from(parts.tm_mon).unwrap_or(0),
            hour: number(parts.tm_hour),
            minute: number(parts.tm_min),
            second: number(parts.tm_sec),
        }
    }
}

/// A wall time (Unix, milliseconds) in UTC, as `20261222T162004Z`.
pub fn utc(wall_ms: u64) -> String {
    fogfun_core::state::epoch::utc(wall_ms).replace(" UTC", "Z").replace(' ', "T").replace(['-', ':'], "")
}

#[cfg_attr(target_env = "musl", allow(deprecated, reason = "any width of `time_t` will do"))]
#[expect(unsafe_code, reason = "std and rustix know no time zones")]
fn local_parts(wall_ms: u64) -> libc::tm {
    let seconds = libc::time_t::try_from(wall_ms / 1000).unwrap_or(libc::time_t::MAX);
    // SAFETY: `tm` holds integers and a pointer, so all zeros is valid. localtime_r writes only to it.
    unsafe {
        let mut parts: libc::tm = std::mem::zeroed();
        libc::localtime_r(&raw const seconds, &raw mut parts);
        parts
    }
}

/// The wall time (Unix, milliseconds), synchronised or not. For display and for names.
pub fn wall_ms() -> u64 {
    wall_us() / 1000
}

pub fn wall_us() -> u64 {
    micros(clock_gettime(ClockId::Realtime))
}

/// CLOCK_MONOTONIC in microseconds: the watchdog must not mistake a system suspend for a long invocation.
pub fn monotonic_micros() -> u64 {
    micros(clock_gettime(ClockId::Monotonic))
}

/// Returns CLOCK_MONOTONIC as an `Instant`, for the state machines that do not use the node's runtime time.
pub fn now() -> Instant {
    Instant::from_micros(monotonic_micros())
}

#[expect(unsafe_code, reason = "rustix has no adjtimex")]
fn kernel_clock_is_synchronised() -> bool {
    // SAFETY: `timex` holds integers, so all zeros is valid. With `modes` zero, adjtimex changes nothing.
    let (state, timex) = unsafe {
        let mut timex: libc::timex = std::mem::zeroed();
        (libc::adjtimex(&raw mut timex), timex)
    };
    is_synchronised(state, timex.status, timex.maxerror)
}

/// Whether the kernel's clock is synchronised: it is not flagged as unsynchronised, or its maximum error is
/// below 16 s, which is systemd's test. Some time services leave the flag set so that the kernel does not
/// write the RTC.
fn is_synchronised(state: libc::c_int, status: libc::c_int, error_us_max: libc::c_long) -> bool {
    let is_flagged = state == libc::TIME_ERROR || status & libc::STA_UNSYNC != 0;
    state >= 0 && (!is_flagged || (1..16_000_000).contains(&error_us_max))
}

pub fn boot_micros() -> u64 {
    micros(clock_gettime(ClockId::Boottime))
}

fn micros(time: Timespec) -> u64 {
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    seconds.saturating_mul(1_000_000) + u64::try_from(time.tv_nsec).unwrap_or(0) / 1000
}

/// The driver of `embassy_time`. Thread 0 waits for its timers, so they need no thread of their own.
#[derive(Debug)]
pub(crate) struct ClockDriver {
    clock: OnceLock<std::sync::Arc<ClockAnchor>>,
    timers: Mutex<TimerQueue>,
}

#[derive(Debug)]
struct TimerQueue {
    /// Due times in microseconds, with their wakers. Unordered, because there are few.
    wakers: Vec<(u64, Waker)>,
    /// The waker of thread 0 while it sleeps. Setting a new timer wakes it, so that it recomputes its
    /// timeout.
    waiting: Option<Waker>,
}

embassy_time_driver::time_driver_impl!(static DRIVER: ClockDriver = ClockDriver {
    clock: OnceLock::new(),
    timers: Mutex::new(TimerQueue { wakers: Vec::new(), waiting: None }),
});

impl embassy_time_driver::Driver for ClockDriver {
    fn now(&self) -> u64 {
        self.clock.get().map_or_else(boot_micros, |clock| clock.now().as_micros())
    }

    fn schedule_wake(&self, at: u64, waker: &Waker) {
        let mut timers = self.timers.lock().unwrap_or_else(PoisonError::into_inner);
        match timers.wakers.iter_mut().find(|(_, known)| known.will_wake(waker)) {
            Some(timer) => timer.0 = timer.0.min(at),
            None => timers.wakers.push((at, waker.clone())),
        }
        if let Some(waiting) = timers.waiting.take() {
            waiting.wake();
        }
    }
}

/// Wakes the timers that are due and returns when the next is due. A timer that is set later wakes `waiting`.
pub fn turn_timers(waiting: &Waker) -> Option<Instant> {
    let now = embassy_time_driver::Driver::now(&DRIVER);
    let mut timers = DRIVER.timers.lock().unwrap_or_else(PoisonError::into_inner);
    timers.waiting = Some(waiting.clone());
    timers.wakers.retain(|(at, waker)| {
        if *at <= now {
            waker.wake_by_ref();
        }
        now < *at
    });
    timers.wakers.iter().map(|(at, _)| Instant::from_micros(*at)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_continues_from_the_start() {
        let clock = ClockAnchor::start(Instant::from_millis(5_000));
        let first = clock.now();
        let second = clock.now();
        assert!(Instant::from_millis(5_000) <= first && first <= second);
        assert!(second < Instant::from_millis(65_000), "only what went by since the start is added");
    }

    #[test]
    fn a_time_in_a_name_has_no_separators() {
        assert_eq!(utc(951_868_799_999), "20000229T235959Z");
    }

    #[test]
    fn a_clock_with_a_bounded_error_is_synchronised_whatever_its_flag() {
        let flagged = |error_us| is_synchronised(libc::TIME_ERROR, libc::STA_UNSYNC, error_us);
        assert_eq!((flagged(16_000_000), flagged(500)), (false, true));
        assert_eq!((is_synchronised(0, 0, 500), is_synchronised(-1, 0, 0)), (true, false));
    }
}
