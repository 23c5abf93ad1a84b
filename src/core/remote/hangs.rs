//! Decides from the calls to a program whether it hangs, and whether a message is to blame.
//!
//! | the call | verdict |
//! |---|---|
//! | timed out; ordinary, or several suspects | it may be slow: the worker retries it as a suspect |
//! | timed out; a probe | replace the program |
//! | timed out; one suspect, and an earlier call may still run | replace the program, and blame no message |
//! | timed out; one suspect, and no earlier call timed out | replace the program, and blame the message |
//! | got no connection, as all calls for a whole timeout | replace the program |
//!
//! When a program hangs, all its calls time out, and only one is the cause. So suspects go one at a time,
//! while other calls go on. If the program had stopped answering, all calls that its replacement interrupts
//! become suspects. A harmless message is therefore blamed only if a new bad one arrives during its call.
//!
//! The retry of a call to a replica may go to another one, so a replica replaces its process at each timeout.
//!
//! A process serves all workers, so the shell keeps one [`Hangs`] for each process.

use embassy_time::{Duration, Instant};

use super::call::{CallFailure, Trial};

#[derive(Default, Debug)]
pub struct Hangs {
    is_of_replica: bool,
    answered: Option<Instant>,
    /// When the first call since the last answer got no connection from the current process.
    refused: Option<Instant>,
    /// Whether the current process may still run a call that timed out.
    has_abandoned: bool,
    /// Whether the process that was replaced last had stopped answering all calls.
    was_silent: bool,
    /// Replacements since the last answer.
    in_a_row: u32,
}

/// A call whose request went to the current process.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    trial: Trial,
    /// Whether no call of the process had timed out before.
    is_fair: bool,
    timeout: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Finding {
    Nothing,
    /// The program hangs, perhaps because of an earlier call.
    ProgramHangs,
    MessageHangs,
}

impl Hangs {
    pub fn of_replica() -> Self {
        Self { is_of_replica: true, ..Self::default() }
    }

    pub fn on_start(&mut self) {
        self.refused = None;
        self.has_abandoned = false;
    }

    pub fn send(&self, trial: Trial, timeout: Duration) -> Sent {
        Sent { trial, is_fair: !self.has_abandoned, timeout }
    }

    /// Judges the end of a call. After any finding except `Nothing`, the caller must replace the program.
    pub fn judge(&mut self, now: Instant, sent: Sent, failure: Option<CallFailure>) -> Finding {
        let finding = match failure {
            None | Some(CallFailure::TooLarge | CallFailure::Malformed) => {
                self.answered = Some(now);
                self.refused = None;
                self.in_a_row = 0;
                Finding::Nothing
            }
            Some(CallFailure::Unreachable) if now - *self.refused.get_or_insert(now) >= sent.timeout => {
                Finding::ProgramHangs
            }
            Some(CallFailure::Unreachable | CallFailure::Broken) => Finding::Nothing,
            Some(CallFailure::TimedOut | CallFailure::Hung) => {
                self.has_abandoned = true;
                match sent.trial {
                    Trial::Ordinary | Trial::Suspects if self.is_of_replica => Finding::ProgramHangs,
                    Trial::Ordinary | Trial::Suspects => Finding::Nothing,
                    Trial::Suspect if sent.is_fair => Finding::MessageHangs,
                    Trial::Suspect | Trial::Probe => Finding::ProgramHangs,
                }
            }
        };
        if finding != Finding::Nothing {
            self.was_silent = self.answered.is_none_or(|answered| now - answered > sent.timeout / 2);
            self.in_a_row = self.in_a_row.saturating_add(1);
        }
        finding
    }

    /// Whether the calls that the last replacement interrupted are suspects.
    pub fn suspects_all(&self) -> bool {
        self.was_silent
    }

    pub fn in_a_row(&self) -> u32 {
        self.in_a_row
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);
    const LATE: Option<CallFailure> = Some(CallFailure::TimedOut);

    fn call(hangs: &mut Hangs, now: Instant, trial: Trial, failure: Option<CallFailure>) -> Finding {
        hangs.judge(now, hangs.send(trial, TIMEOUT), failure)
    }

    #[test]
    fn a_message_is_blamed_only_in_a_process_that_was_sound() {
        let mut hangs = Hangs::default();
        let now = Instant::MIN;
        assert_eq!(call(&mut hangs, now, Trial::Ordinary, LATE), Finding::Nothing);
        assert_eq!(call(&mut hangs, now, Trial::Suspects, LATE), Finding::Nothing);
        assert_eq!(call(&mut hangs, now, Trial::Suspect, LATE), Finding::ProgramHangs);
        hangs.on_start();
        assert_eq!(call(&mut hangs, now, Trial::Suspect, LATE), Finding::MessageHangs);
        assert_eq!(hangs.in_a_row(), 2);
        call(&mut hangs, now, Trial::Probe, None);
        assert_eq!(hangs.in_a_row(), 0);
    }

    #[test]
    fn a_replica_keeps_no_process_in_which_a_call_has_timed_out() {
        let mut hangs = Hangs::of_replica();
        assert_eq!(call(&mut hangs, Instant::MIN, Trial::Ordinary, LATE), Finding::ProgramHangs);
    }

    #[test]
    fn other_calls_are_suspects_only_if_the_whole_program_hangs() {
        for (silence, is_whole) in [(TIMEOUT / 10, false), (TIMEOUT, true)] {
            let mut hangs = Hangs::default();
            let now = Instant::MIN;
            call(&mut hangs, now, Trial::Ordinary, None);
            call(&mut hangs, now + silence, Trial::Suspect, LATE);
            assert_eq!(hangs.suspects_all(), is_whole);
        }
    }

    #[test]
    fn a_program_that_accepts_no_connection_for_a_whole_timeout_hangs() {
        let mut hangs = Hangs::default();
        let now = Instant::MIN;
        let refused = Some(CallFailure::Unreachable);
        assert_eq!(call(&mut hangs, now, Trial::Ordinary, refused), Finding::Nothing);
        call(&mut hangs, now + TIMEOUT / 2, Trial::Ordinary, None);
        assert_eq!(call(&mut hangs, now + TIMEOUT, Trial::Ordinary, refused), Finding::Nothing);
        assert_eq!(call(&mut hangs, now + 2 * TIMEOUT, Trial::Probe, refused), Finding::ProgramHangs);
    }
}
