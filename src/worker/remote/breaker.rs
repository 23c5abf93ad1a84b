//! The circuit breaker of one URL. While closed it admits a window of calls; while open, one probe at a time.
//!
//! ```text
//!           a call ends Down, nothing answered since it began
//!   Closed ─────────────────────────────────────────────────▶ Open ───┐ the probe ends Down: the wait
//!  (window) ◀─────────────────────────────────────────────── (1 probe)│ doubles, up to the maximum
//!                        any call ends Answered                ▲──────┘
//! ```
//! - At most `window` calls are in flight, and at most one of them began while the breaker was open.
//! - Callers are served in order. A waiting caller is never overtaken or lost.
//! - Calls that were in flight when the breaker opened neither count as further failures nor delay the probe.
//!   An answer to one of them closes the breaker.
//! - **Every waiting caller is eventually released**, by the end of a call in flight or at
//!   [`poll_timeout`](CircuitBreaker::poll_timeout). The owner must drain
//!   [`released`](CircuitBreaker::released) after each ended call and each timeout.
//!
//! A call that ends `Down` does not open the breaker if another call was answered since it began. The caller
//! must then back off itself; otherwise a call that always fails would be retried without a pause.
//!
//! The queue has one entry per waiting caller, so at most one per address with a message. The breaker neither
//! makes calls nor classifies their outcomes.

use std::collections::VecDeque;

use embassy_time::{Duration, Instant};
use fogfun_core::backoff::Backoff;

/// The circuit breaker of one URL. `T` identifies a caller, which asks again only after its call has ended.
#[derive(Clone, Debug)]
pub(crate) struct CircuitBreaker<T> {
    window: usize,
    /// How many concurrent calls the worker's memory allows. A closed breaker admits no more than this.
    affordable: usize,
    backoff: Backoff,
    mode: BreakerState,
    in_flight: usize,
    waiting: VecDeque<T>,
    answered: Option<Instant>,
}

/// What the end of a call shows about its URL.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum UrlHealthSignal {
    /// The endpoint responded, possibly with an error.
    Answered,
    Down,
    /// The call says nothing about the URL: it was never sent, or its message may have caused the failure.
    Unused,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BreakerState {
    Closed,
    Open {
        failures: u32,
        until: Instant,
        /// The start time of the probe in flight. It identifies the probe, because all other calls in flight
        /// began before the breaker opened.
        probe: Option<Instant>,
    },
}

impl<T> CircuitBreaker<T> {
    /// Creates a closed breaker that admits `window` calls at a time. Once the URL is down, the wait before a
    /// probe starts at `backoff_first` and doubles up to `backoff_max`; jitter shortens it by up to half.
    pub(crate) fn new(
        window: usize,
        backoff_first: std::time::Duration,
        backoff_max: std::time::Duration,
    ) -> Self {
        assert!(window > 0, "the window must admit a call");
        Self {
            window,
            affordable: window,
            backoff: Backoff::configured(backoff_first.max(BACKOFF_MIN), backoff_max.max(BACKOFF_MIN)),
            mode: BreakerState::Closed,
            in_flight: 0,
            waiting: VecDeque::new(),
            answered: None,
        }
    }

    /// Sets how many calls a closed breaker admits. Drain [`released`](Self::released) afterwards.
    pub(crate) fn resize(&mut self, window: usize) {
        assert!(window > 0, "the window must admit a call");
        self.window = window;
    }

    pub(crate) fn admitted(&self) -> usize {
        self.in_flight
    }

    /// Limits further calls to what the memory allows, which is at least one at a time.
    pub(crate) fn afford(&mut self, calls: usize) {
        assert!(calls > 0, "a waiting caller must be released");
        self.affordable = calls;
    }

    /// Returns true if `who` may call now; the call then counts as in flight. Otherwise queues `who`.
    #[must_use]
    pub(crate) fn ask(&mut self, now: Instant, who: T) -> bool {
        if self.waiting.is_empty() && self.admits(now) {
            self.begin(now);
            return true;
        }
        self.waiting.push_back(who);
        false
    }

    /// Records the end of a call. `began` is the `now` of the [`ask`](Self::ask) or
    /// [`released`](Self::released) that admitted it, and `jitter` is random. Drain `released` afterwards.
    pub(crate) fn ended(&mut self, now: Instant, result: UrlHealthSignal, began: Instant, jitter: u64) {
        assert!(self.in_flight > 0, "a call ended that never began");
        self.in_flight -= 1;
        match result {
            UrlHealthSignal::Answered => {
                self.answered = Some(now);
                self.mode = BreakerState::Closed;
            }
            UrlHealthSignal::Down => self.on_down(now, began, jitter),
            UrlHealthSignal::Unused => {
                if let BreakerState::Open { probe, .. } = &mut self.mode
                    && *probe == Some(began)
                {
                    *probe = None;
                }
            }
        }
    }

    /// Admits the next waiting caller, whose call then counts as in flight. Call this until it returns
    /// `None`.
    #[must_use]
    pub(crate) fn released(&mut self, now: Instant) -> Option<T> {
        if self.waiting.is_empty() || !self.admits(now) {
            return None;
        }
        self.begin(now);
        self.waiting.pop_front()
    }

    /// Returns when to call [`released`](Self::released) even if no call ends.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        match self.mode {
            BreakerState::Open { until, probe: None, .. } if !self.waiting.is_empty() => Some(until),
            BreakerState::Open { .. } | BreakerState::Closed => None,
        }
    }

    /// Closes the breaker, because the URL is back. Drain [`released`](Self::released) afterwards.
    pub(crate) fn close(&mut self) {
        self.mode = BreakerState::Closed;
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// If the breaker is open, returns the number of consecutive failures and the time of the next probe.
    pub(crate) fn is_down(&self) -> Option<(u32, Instant)> {
        match self.mode {
            BreakerState::Open { failures, until, .. } => Some((failures, until)),
            BreakerState::Closed => None,
        }
    }

    fn admits(&self, now: Instant) -> bool {
        let may_begin = match self.mode {
            BreakerState::Closed => self.in_flight < self.affordable,
            BreakerState::Open { until, probe, .. } => probe.is_none() && until <= now,
        };
        may_begin && self.in_flight < self.window
    }

    fn begin(&mut self, now: Instant) {
        if let BreakerState::Open { probe, .. } = &mut self.mode {
            *probe = Some(now);
        }
        self.in_flight += 1;
        assert!(self.in_flight <= self.window, "more calls than the window holds");
    }

    fn on_down(&mut self, now: Instant, began: Instant, jitter: u64) {
        let failures = match self.mode {
            BreakerState::Closed if self.answered.is_some_and(|answered| began < answered) => return,
            BreakerState::Closed => 1,
            BreakerState::Open { failures, probe, .. } if probe == Some(began) => failures.saturating_add(1),
            // The call began before the breaker opened, so its failure is already counted.
            BreakerState::Open { .. } => return,
        };
        let until = now + self.wait(failures, jitter);
        self.mode = BreakerState::Open { failures, until, probe: None };
    }

    fn wait(&self, failures: u32, jitter: u64) -> Duration {
        let micros = self.backoff.nth(failures).as_micros();
        let sure = micros.div_ceil(2);
        Duration::from_micros(sure + jitter % (micros - sure + 1))
    }
}

/// The shortest wait before a probe. It is above zero because a probe is identified by its start time, which
/// must be later than that of every earlier call.
const BACKOFF_MIN: std::time::Duration = std::time::Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::from_millis(millis)
    }

    fn breaker(window: usize) -> CircuitBreaker<u32> {
        CircuitBreaker::new(
            window,
            std::time::Duration::from_millis(100),
            std::time::Duration::from_millis(1_000),
        )
    }

    #[test]
    fn the_window_is_kept_and_the_first_come_goes_first() {
        let mut breaker = breaker(2);
        assert!(breaker.ask(at(0), 1) && breaker.ask(at(0), 2));
        assert!(!breaker.ask(at(0), 3) && !breaker.ask(at(0), 5));
        assert_eq!((breaker.in_flight(), breaker.waiting(), breaker.poll_timeout()), (2, 2, None));
        breaker.ended(at(1), UrlHealthSignal::Answered, at(0), 0);
        assert_eq!((breaker.released(at(1)), breaker.released(at(1))), (Some(3), None));
        breaker.ended(at(2), UrlHealthSignal::Answered, at(0), 0);
        assert!(!breaker.ask(at(2), 6), "5 has waited longer");
        assert_eq!((breaker.released(at(2)), breaker.released(at(2))), (Some(5), None));
    }

    #[test]
    fn while_down_one_probe_at_a_time_goes_later_and_later() {
        let mut breaker = breaker(4);
        assert!(breaker.ask(at(0), 0));
        breaker.ended(at(10), UrlHealthSignal::Down, at(0), 0);
        for who in 1..=3 {
            assert!(!breaker.ask(at(10), who));
        }
        let mut now = at(10);
        for (failures, wait) in [(1, 50), (2, 100), (3, 200), (4, 400), (5, 500), (6, 500)] {
            let until = now + Duration::from_millis(wait);
            assert_eq!(breaker.is_down(), Some((failures, until)));
            assert_eq!(breaker.poll_timeout(), Some(until));
            assert_eq!(breaker.released(until - Duration::from_micros(1)), None);
            let who = breaker.released(until).unwrap();
            assert_eq!((breaker.released(until), breaker.poll_timeout()), (None, None), "one probe");
            now = until;
            breaker.ended(now, UrlHealthSignal::Down, until, 0);
            assert!(!breaker.ask(now, who));
        }
        let (_, until) = breaker.is_down().unwrap();
        assert_eq!(breaker.released(until), Some(1));
        breaker.ended(until, UrlHealthSignal::Answered, until, 0);
        assert_eq!(breaker.is_down(), None);
        assert_eq!(
            (breaker.released(until), breaker.released(until), breaker.released(until)),
            (Some(2), Some(3), None)
        );
    }

    #[test]
    fn a_url_that_is_said_to_answer_admits_its_window_at_once() {
        let mut breaker = breaker(2);
        assert!(breaker.ask(at(0), 1));
        breaker.ended(at(1), UrlHealthSignal::Down, at(0), 0);
        assert!((1..=3).all(|who| !breaker.ask(at(1), who)));
        breaker.close();
        assert_eq!([0; 3].map(|_| breaker.released(at(2))), [Some(1), Some(2), None]);
    }

    #[test]
    fn a_down_counts_only_if_nothing_answered_since_it_began() {
        let mut breaker = breaker(3);
        assert!(breaker.ask(at(0), 1) && breaker.ask(at(5), 2) && breaker.ask(at(20), 3));
        breaker.ended(at(10), UrlHealthSignal::Answered, at(5), 0);
        breaker.ended(at(30), UrlHealthSignal::Down, at(0), 0);
        assert_eq!(breaker.is_down(), None, "at 10 it lived");
        breaker.ended(at(31), UrlHealthSignal::Down, at(20), 0);
        assert_eq!(breaker.is_down(), Some((1, at(81))));
    }

    #[test]
    fn a_call_that_begins_as_another_is_answered_counts() {
        let mut breaker = breaker(1);
        assert!(breaker.ask(at(0), 1) && !breaker.ask(at(0), 2));
        breaker.ended(at(10), UrlHealthSignal::Answered, at(0), 0);
        assert_eq!(breaker.released(at(10)), Some(2));
        breaker.ended(at(20), UrlHealthSignal::Down, at(10), 0);
        assert!(breaker.is_down().is_some());
    }

    #[test]
    fn calls_of_the_same_failure_count_once_and_hold_up_no_probe() {
        let mut breaker = breaker(3);
        assert!(
            breaker.ask(at(0), 1) && breaker.ask(at(0), 2) && breaker.ask(at(0), 3) && !breaker.ask(at(0), 4)
        );
        breaker.ended(at(1), UrlHealthSignal::Down, at(0), 0);
        breaker.ended(at(2), UrlHealthSignal::Down, at(0), 0);
        assert_eq!(breaker.is_down(), Some((1, at(51))));
        assert_eq!(breaker.released(at(51)), Some(4), "though 3 is still in flight");
        breaker.ended(at(60), UrlHealthSignal::Down, at(0), 0);
        assert_eq!(breaker.is_down(), Some((1, at(51))));
        breaker.ended(at(61), UrlHealthSignal::Down, at(51), 0);
        assert_eq!(breaker.is_down(), Some((2, at(161))));
    }

    #[test]
    fn a_late_answer_closes_the_breaker() {
        let mut breaker = breaker(2);
        assert!(breaker.ask(at(0), 1) && breaker.ask(at(0), 2) && !breaker.ask(at(0), 3));
        breaker.ended(at(1), UrlHealthSignal::Down, at(0), 0);
        breaker.ended(at(2), UrlHealthSignal::Answered, at(0), 0);
        assert_eq!((breaker.is_down(), breaker.released(at(2))), (None, Some(3)));
    }

    #[test]
    fn jitter_takes_half_at_most_and_no_wait_overflows() {
        let breaker: CircuitBreaker<u32> =
            CircuitBreaker::new(1, std::time::Duration::MAX, std::time::Duration::MAX);
        for failures in [1, 2, 64, 65, u32::MAX] {
            for jitter in [0, 1, u64::MAX] {
                let wait = breaker.wait(failures, jitter).as_micros();
                let year = fogfun_core::backoff::YEAR.as_micros();
                assert!((year / 2..=year).contains(&wait));
            }
        }
        let breaker: CircuitBreaker<u32> =
            CircuitBreaker::new(1, std::time::Duration::ZERO, std::time::Duration::ZERO);
        assert!(breaker.wait(1, 0) >= Duration::from_micros(500));
    }

    /// The breaker, with a simple model of its callers.
    struct Model {
        breaker: CircuitBreaker<u32>,
        window: usize,
        now: u64,
        asked: u32,
        /// The calls in flight: caller, start time, and whether it is a probe.
        in_flight: Vec<(u32, Instant, bool)>,
        waiting: VecDeque<u32>,
    }

    impl Model {
        fn new(window: usize) -> Self {
            Self {
                breaker: breaker(window),
                window,
                now: 0,
                asked: 0,
                in_flight: Vec::new(),
                waiting: VecDeque::new(),
            }
        }

        fn begin(&mut self, who: u32, was_down: bool) {
            self.in_flight.push((who, at(self.now), was_down));
        }

        fn step(&mut self, action: u8, pick: usize, jitter: u64) {
            let now = at(self.now);
            let was_down = self.breaker.is_down().is_some();
            match action {
                0 => {
                    self.asked += 1;
                    let who = self.asked;
                    if self.breaker.ask(now, who) {
                        assert!(self.waiting.is_empty(), "{who} overtook {:?}", self.waiting);
                        self.begin(who, was_down);
                    } else {
                        self.waiting.push_back(who);
                    }
                }
                1 | 2 if !self.in_flight.is_empty() => {
                    let (_, began, _) = self.in_flight.remove(pick % self.in_flight.len());
                    let result = if action == 1 { UrlHealthSignal::Answered } else { UrlHealthSignal::Down };
                    self.breaker.ended(now, result, began, jitter);
                    if action == 1 {
                        // No call in flight is a probe any more.
                        self.in_flight.iter_mut().for_each(|(_, _, is_probe)| *is_probe = false);
                    }
                }
                3 => self.now += 30,
                4 => {
                    if let Some(due) = self.breaker.poll_timeout() {
                        self.now = self.now.max(due.as_millis() + 1);
                    }
                }
                _ => {}
            }
            self.drain();
            self.check();
        }

        fn drain(&mut self) {
            let was_down = self.breaker.is_down().is_some();
            while let Some(who) = self.breaker.released(at(self.now)) {
                assert_eq!(self.waiting.pop_front(), Some(who), "first come, first served");
                self.begin(who, was_down);
            }
        }

        fn check(&self) {
            assert_eq!(self.breaker.in_flight(), self.in_flight.len());
            assert_eq!(self.breaker.waiting(), self.waiting.len());
            assert!(self.in_flight.len() <= self.window, "the window");
            let probes = self.in_flight.iter().filter(|(_, _, is_probe)| *is_probe).count();
            assert!(probes <= 1, "one probe");
            if !self.waiting.is_empty() {
                let is_seen = !self.in_flight.is_empty() || self.breaker.poll_timeout().is_some();
                assert!(is_seen, "someone waits unseen");
                if self.breaker.is_down().is_none() {
                    assert_eq!(self.in_flight.len(), self.window, "someone waits for nothing");
                }
            }
        }

        /// Answers all calls from now on, until every caller has been served.
        fn settle(&mut self) {
            for _ in 0..10 * (self.asked + 1) {
                self.step(4, 0, 0);
                self.step(1, 0, 0);
            }
            assert!(self.waiting.is_empty() && self.in_flight.is_empty(), "a caller was never served");
        }
    }

    #[test]
    fn all_short_histories_keep_the_promises() {
        const STEPS: u32 = 7;
        for window in 1..=2 {
            for code in 0..5_u32.pow(STEPS) {
                let mut model = Model::new(window);
                let mut rest = code;
                for _ in 0..STEPS {
                    model.step(u8::try_from(rest % 5).unwrap(), 0, 0);
                    rest /= 5;
                }
                model.settle();
            }
        }
    }

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn long_histories_keep_the_promises(
            window in 1_usize..5,
            steps in proptest::collection::vec((0_u8..5, any::<usize>(), any::<u64>()), 0..200),
        ) {
            let mut model = Model::new(window);
            for (action, pick, jitter) in steps {
                model.step(action, pick, jitter);
            }
            model.settle();
        }
    }
}
