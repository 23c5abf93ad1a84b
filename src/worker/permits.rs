//! Limits one function's concurrent calls to a URL. This leaves permits for the URL's other functions, and
//! keeps the function's slow addresses from starving its quick ones.
//!
//! ```text
//! permits of the URL  ████████████████████████████████  32
//! one function        ████████████████████████          three quarters of them
//!   possibly slow     ██████████████████                three quarters of those
//! ```
//! Addresses are served in order, except that a quick one overtakes those that wait for a slow permit. Of the
//! calls that may hang a program, one has a permit at a time, and none while its [`HangQuarantine`] holds it.
//!
//! While a program takes [extra calls](super::remote), all three numbers are larger.

use std::collections::VecDeque;

use embassy_time::Instant;

use super::quarantine::HangQuarantine;

/// The permits of one function. `T` identifies an address, which holds at most one permit.
#[derive(Clone, Debug)]
pub(crate) struct CallPermits<T> {
    /// The most permits for calls that may all run at once.
    concurrent_max: usize,
    /// The most permits at present, including those for extra calls.
    most: usize,
    taken: usize,
    /// The permits held by addresses that are not known to be quick.
    taken_unproven: usize,
    has_suspect: bool,
    pub(crate) quarantine: HangQuarantine,
    waiting: VecDeque<(T, CallRiskClass)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum CallRiskClass {
    /// The address's last call was slow, or it has made none.
    #[default]
    Unproven,
    /// The address's last call was quick.
    Quick,
    /// The call has no messages, so it does not run the function.
    Probe,
    /// The call may hang the program: an earlier call with the same first message got no answer.
    Suspect,
    /// The call probably hangs the program: an earlier one with the same first message made the node restart
    /// it.
    PrimeSuspect,
    /// The address or its function keeps hanging the program, so the call is in
    /// [quarantine](super::quarantine).
    Offender,
}

impl CallRiskClass {
    fn may_hang(self) -> bool {
        matches!(self, Self::Suspect | Self::PrimeSuspect | Self::Offender)
    }
}

impl<T: Copy> CallPermits<T> {
    /// Creates the permits of one function, which may use three quarters of the `of_url` concurrent calls
    /// that its URL allows.
    pub(crate) fn new(of_url: usize) -> Self {
        Self {
            concurrent_max: most_of(of_url),
            most: most_of(of_url),
            taken: 0,
            taken_unproven: 0,
            has_suspect: false,
            quarantine: HangQuarantine::default(),
            waiting: VecDeque::new(),
        }
    }

    /// Takes a permit for a call, and returns the `CallRiskClass` to pass to `leave`. If none is free, queues
    /// `who` until [`released`](Self::released) returns it.
    #[must_use]
    pub(crate) fn ask(&mut self, now: Instant, who: T, risk: CallRiskClass) -> Option<CallRiskClass> {
        if !self.has_room(now, risk) {
            self.waiting.push_back((who, risk));
            return None;
        }
        Some(self.take(risk))
    }

    /// Gives back a permit, with the `CallRiskClass` under which it was taken. Drain
    /// [`released`](Self::released) afterwards.
    pub(crate) fn leave(&mut self, risk: CallRiskClass) {
        assert!(self.taken > 0, "more permits returned than taken");
        self.taken -= 1;
        self.taken_unproven -= usize::from(risk == CallRiskClass::Unproven);
        self.has_suspect &= !risk.may_hang();
    }

    /// Gives back the permit of a declined call, and lets `who` have the next one.
    pub(crate) fn queue_first(&mut self, who: T, risk: CallRiskClass) {
        self.leave(risk);
        self.waiting.push_front((who, risk));
    }

    /// Sets how many calls the URL allows, including extra ones. Drain [`released`](Self::released)
    /// afterwards.
    pub(crate) fn resize(&mut self, of_url: usize) {
        self.most = most_of(of_url);
    }

    /// Whether a call that has a permit of this class exceeds the calls that may run at once.
    pub(crate) fn is_extra(&self, risk: CallRiskClass) -> bool {
        self.taken > self.concurrent_max
            || risk == CallRiskClass::Unproven && self.taken_unproven > most_of(self.concurrent_max)
    }

    /// Gives a permit to the first waiting address that may have one.
    #[must_use]
    pub(crate) fn released(&mut self, now: Instant) -> Option<(T, CallRiskClass)> {
        if self.taken >= self.most {
            return None;
        }
        let at = self.waiting.iter().position(|&(_, risk)| self.has_room(now, risk))?;
        let (who, risk) = self.waiting.remove(at)?;
        Some((who, self.take(risk)))
    }

    /// Returns when to call [`released`](Self::released) even if no call ends.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let ends = [self.quarantine.prime_suspect_pause().end(), self.quarantine.offender_pause().end()];
        let admits_one = |end: &Instant| self.waiting.iter().any(|&(_, risk)| self.has_room(*end, risk));
        ends.into_iter().flatten().filter(admits_one).min()
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    fn has_room(&self, now: Instant, risk: CallRiskClass) -> bool {
        self.taken < self.most
            && match self.in_effect(risk) {
                CallRiskClass::Quick | CallRiskClass::Probe => true,
                CallRiskClass::Unproven => self.taken_unproven < most_of(self.most),
                CallRiskClass::Suspect => !self.has_suspect,
                CallRiskClass::PrimeSuspect => {
                    !self.has_suspect && self.quarantine.prime_suspect_pause().is_over(now)
                }
                CallRiskClass::Offender => !self.has_suspect && self.quarantine.offender_pause().is_over(now),
            }
    }

    fn take(&mut self, risk: CallRiskClass) -> CallRiskClass {
        let risk = self.in_effect(risk);
        self.taken += 1;
        self.taken_unproven += usize::from(risk == CallRiskClass::Unproven);
        self.has_suspect |= risk.may_hang();
        risk
    }

    fn in_effect(&self, risk: CallRiskClass) -> CallRiskClass {
        if self.quarantine.covers_all() && risk != CallRiskClass::Probe {
            CallRiskClass::Offender
        } else {
            risk
        }
    }
}

/// Three quarters of `permits`, rounded up.
const fn most_of(permits: usize) -> usize {
    permits - permits / 4
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::MIN;

    #[test]
    fn one_function_leaves_a_quarter_and_its_slow_addresses_a_quarter_of_the_rest() {
        let mut permits = CallPermits::new(32);
        let slow = (0..40).filter(|&who| permits.ask(NOW, who, CallRiskClass::Unproven).is_some()).count();
        let quick = (40..80).filter(|&who| permits.ask(NOW, who, CallRiskClass::Quick).is_some()).count();
        assert_eq!((slow, quick, permits.waiting()), (18, 6, 22 + 34));
        // A returned permit goes to the first waiting address of the same class.
        permits.leave(CallRiskClass::Quick);
        assert_eq!((permits.released(NOW), permits.released(NOW)), (Some((46, CallRiskClass::Quick)), None));
        permits.leave(CallRiskClass::Unproven);
        assert_eq!(
            (permits.released(NOW), permits.released(NOW)),
            (Some((18, CallRiskClass::Unproven)), None)
        );
    }

    #[test]
    fn a_small_pool_reserves_no_permits() {
        for few in 1..4 {
            let mut permits = CallPermits::new(few);
            assert_eq!(
                (0..10).filter(|&who| permits.ask(NOW, who, CallRiskClass::Unproven).is_some()).count(),
                few
            );
        }
    }
}
