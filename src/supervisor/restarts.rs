//! Decides how long to pause before a program's restart, and whether the program keeps exiting.

use embassy_time::Duration;
use fogfun_core::backoff::Backoff;

/// Counts a program's exits since it last kept serving for longer than [`PAUSE_MAX`].
#[derive(Default)]
pub(crate) struct RestartCounter {
    /// The number of exits that determines the backoff before the next start.
    failures: u32,
    /// The exits of processes that had begun to serve.
    ends: u32,
    last_cause: String,
    /// Whether the current process has been sent messages.
    had_messages: bool,
    /// The exits of processes that were sent messages, since the program last answered a message.
    ends_without_answer: u32,
}

impl RestartCounter {
    pub(crate) fn on_messages(&mut self) {
        self.had_messages = true;
    }

    pub(crate) fn had_messages(&self) -> bool {
        self.had_messages
    }

    pub(crate) fn on_answer(&mut self) {
        self.ends_without_answer = 0;
    }

    pub(crate) fn ends_without_answer(&self) -> u32 {
        self.ends_without_answer
    }

    /// Records the exit of a process that served for the time `served`, or never served. Returns the pause
    /// before the restart.
    pub(crate) fn on_end(&mut self, served: Option<Duration>, cause: &str) -> Duration {
        let has_served_long = served.is_some_and(|time| time > PAUSE_MAX);
        if has_served_long {
            self.failures = 0;
            self.ends = 0;
        }
        self.ends = self.ends.saturating_add(u32::from(served.is_some()));
        self.failures = self.failures.saturating_add(1);
        if std::mem::take(&mut self.had_messages) {
            self.failures = self.failures.min(FAILURES_AFTER_MESSAGES_MAX);
            self.ends_without_answer = self.ends_without_answer.saturating_add(1);
        }
        // Reset the count, because this exit has a different cause: the program did not start at all, or it
        // had served for a long time.
        if served.is_none() || has_served_long {
            self.ends_without_answer = 0;
        }
        cause.clone_into(&mut self.last_cause);
        PAUSES.nth(self.failures)
    }

    /// The cause of the last exit, if the program keeps exiting. `served` is how long its current process has
    /// served.
    pub(crate) fn keeps_ending(&self, served: Duration) -> Option<&str> {
        (self.ends >= ENDS_IN_A_ROW_MIN && served <= PAUSE_MAX).then_some(&self.last_cause)
    }
}

const PAUSES: Backoff = Backoff::millis(100, 30_000);
pub(crate) const PAUSE_MAX: Duration = PAUSES.max;
/// Caps the backoff before a restart at 0.4 s if the process had been sent messages. One message may have
/// crashed it, and all other ids wait for the restart.
const FAILURES_AFTER_MESSAGES_MAX: u32 = 3;
/// After this many exits in a row, a program is reported as one that keeps exiting. Chosen: more than the
/// default of `attempts`.
const ENDS_IN_A_ROW_MIN: u32 = 6;

#[cfg(test)]
mod tests {
    use super::*;

    const BRIEFLY: Duration = Duration::from_secs(1);

    #[test]
    fn the_pause_grows_only_while_no_message_can_be_the_cause() {
        let mut restarts = RestartCounter::default();
        let pauses = [0; 10].map(|_| restarts.on_end(Some(BRIEFLY), "").as_millis());
        assert_eq!(pauses, [100, 200, 400, 800, 1_600, 3_200, 6_400, 12_800, 25_600, 30_000]);
        restarts.on_messages();
        assert_eq!([0; 2].map(|_| restarts.on_end(Some(BRIEFLY), "").as_millis()), [400, 800]);
        assert_eq!(restarts.on_end(Some(PAUSE_MAX + BRIEFLY), "").as_millis(), 100);
    }

    #[test]
    fn ends_at_messages_add_up_until_one_is_answered() {
        let mut restarts = RestartCounter::default();
        for _ in 0..3 {
            restarts.on_messages();
            restarts.on_end(Some(BRIEFLY), "signal: 11");
        }
        restarts.on_end(Some(BRIEFLY), "an end without a message");
        assert_eq!(restarts.ends_without_answer(), 3);
        restarts.on_answer();
        assert_eq!(restarts.ends_without_answer(), 0);
    }

    #[test]
    fn a_program_keeps_ending_until_it_has_served_for_long() {
        let mut restarts = RestartCounter::default();
        for _ in 0..ENDS_IN_A_ROW_MIN {
            restarts.on_end(None, "a failed start");
            assert_eq!(restarts.keeps_ending(Duration::MIN), None);
            restarts.on_messages();
            restarts.on_end(Some(BRIEFLY), "signal: 11");
        }
        assert_eq!(restarts.keeps_ending(PAUSE_MAX), Some("signal: 11"));
        assert_eq!(restarts.keeps_ending(PAUSE_MAX + BRIEFLY), None);
        restarts.on_end(Some(PAUSE_MAX + BRIEFLY), "signal: 9");
        assert_eq!(restarts.keeps_ending(Duration::MIN), None);
    }
}
