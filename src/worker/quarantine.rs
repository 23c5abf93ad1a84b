//! Spaces out the calls that keep hanging a program, so that other calls get most of its time.
//!
//! A *prime suspect* is an address whose call has made the node replace the program. Its message waits for
//! one timeout, at most 30 s, so that the other addresses catch up before its next attempt.
//!
//! An *offender* is an address whose last message hung the program, or any address of a function that has
//! hung on two messages without answering one in between. Offenders call one at a time, with one message.
//! After each further hang they pause for two timeouts, then for four, multiplied by the number of workers.
//! So other calls keep about four fifths of the program's time. The first answer to an offender, or a restart
//! of the node, ends the pause.

//!
//! These waits start when the program serves again. Otherwise a slow restart of the program would use them
//! up.

use embassy_time::{Duration, Instant};

/// The pauses imposed on one function's calls because they have hung its program.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct HangQuarantine {
    /// How many different messages have hung the program since the function last answered.
    messages: u32,
    /// How often the pause after a hung call has doubled since a quarantined address last got an answer.
    pauses: u32,
    of_offenders: QuarantinePause,
    of_prime_suspects: QuarantinePause,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) enum QuarantinePause {
    #[default]
    None,
    /// The pause lasts until the restarted program serves again, and then for this long.
    AfterStart(Duration),
    /// The pause lasts until this time, which may already have passed.
    Until(Instant),
}

/// A call that has hung its program.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HungCall {
    pub(crate) is_first_of_message: bool,
    pub(crate) is_of_offender: bool,
    /// The call's timeout, times the number of workers that share the program.
    pub(crate) timeout: Duration,
}

impl HangQuarantine {
    /// Notes that a call with this timeout has made the node replace the program.
    pub(crate) fn replaced(&mut self, timeout: Duration) {
        self.of_prime_suspects = QuarantinePause::AfterStart(timeout.min(REST_MAX));
    }

    pub(crate) fn hung(&mut self, hang: HungCall) {
        self.messages = self.messages.saturating_add(hang.is_first_of_message.into());
        if hang.is_of_offender || self.covers_all() {
            self.pauses = (self.pauses + 1).min(DOUBLINGS_MAX);
            self.of_offenders =
                QuarantinePause::AfterStart(hang.timeout.min(TIMEOUT_MAX) * (1 << self.pauses));
        }
    }

    /// Starts the countdown of the pauses that hung calls have caused, now that the restarted program serves.
    pub(crate) fn on_serving(&mut self, now: Instant) {
        for pause in [&mut self.of_offenders, &mut self.of_prime_suspects] {
            if let QuarantinePause::AfterStart(length) = *pause {
                *pause = QuarantinePause::Until(now + length);
            }
        }
    }

    pub(crate) fn answered(&mut self, is_offender: bool) {
        self.messages = 0;
        if is_offender {
            self.pauses = 0;
            self.of_offenders = QuarantinePause::None;
        }
    }

    /// Whether all addresses of the function are in quarantine, because two messages have hung it without an
    /// answer in between.
    pub(crate) fn covers_all(&self) -> bool {
        self.messages >= 2
    }

    pub(crate) fn offender_pause(&self) -> QuarantinePause {
        self.of_offenders
    }

    pub(crate) fn prime_suspect_pause(&self) -> QuarantinePause {
        self.of_prime_suspects
    }
}

impl QuarantinePause {
    pub(crate) fn is_over(self, now: Instant) -> bool {
        self == Self::None || self.end().is_some_and(|end| now >= end)
    }

    /// When the pause ends; `None` if there is none, or if it still waits for the program to serve again.
    pub(crate) fn end(self) -> Option<Instant> {
        if let Self::Until(end) = self { Some(end) } else { None }
    }
}

/// The longest time that a message waits after its call forced a restart of the program. Chosen: enough for
/// other addresses to clear the backlog of one timeout, and short compared with the minutes that a hang costs
/// anyway.
const REST_MAX: Duration = Duration::from_secs(30);
/// How often the pause between calls that hang a program may double. The longest pause leaves four fifths of
/// the time to other calls, and a longer one would delay the recovery.
const DOUBLINGS_MAX: u32 = 2;
/// The longest call timeout from which the pause after a hung call is computed.
const TIMEOUT_MAX: Duration = Duration::from_secs(3_600);

#[cfg(test)]
mod tests {
    use super::*;

    fn hang(quarantine: &mut HangQuarantine, is_first_of_message: bool, is_of_offender: bool) -> Option<u64> {
        let timeout = Duration::from_secs(10);
        quarantine.hung(HungCall { is_first_of_message, is_of_offender, timeout });
        quarantine.on_serving(Instant::MIN);
        quarantine.offender_pause().end().map(|until| until.as_secs())
    }

    #[test]
    fn one_message_causes_no_pause_and_a_second_one_stops_the_function() {
        let mut quarantine = HangQuarantine::default();
        let pauses =
            [true, false, false, true, true, true].map(|is_first| hang(&mut quarantine, is_first, false));
        assert_eq!(pauses, [None, None, None, Some(20), Some(40), Some(40)]);
        quarantine.answered(true);
        assert_eq!((quarantine.covers_all(), quarantine.offender_pause()), (false, QuarantinePause::None));
    }

    #[test]
    fn answers_to_other_ids_do_not_end_an_offenders_pause() {
        let mut quarantine = HangQuarantine::default();
        assert_eq!(hang(&mut quarantine, true, true), Some(20));
        quarantine.answered(false);
        assert_eq!((hang(&mut quarantine, true, true), quarantine.covers_all()), (Some(40), false));
    }

    #[test]
    fn a_slow_start_uses_up_neither_a_pause_nor_a_rest() {
        let mut quarantine = HangQuarantine::default();
        let timeout = Duration::from_secs(10);
        quarantine.replaced(timeout);
        quarantine.hung(HungCall { is_first_of_message: true, is_of_offender: true, timeout });
        let over_at = |quarantine: &HangQuarantine, seconds| {
            let pauses = [quarantine.prime_suspect_pause(), quarantine.offender_pause()];
            pauses.map(|pause| pause.is_over(Instant::from_secs(seconds)))
        };
        assert_eq!(over_at(&quarantine, 100), [false, false]);
        quarantine.on_serving(Instant::from_secs(100));
        let later = [109, 110, 120].map(|seconds| over_at(&quarantine, seconds));
        assert_eq!(later, [[false, false], [true, false], [true, true]]);
    }
}
