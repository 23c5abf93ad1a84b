//! Measures how busy a board's helper processes are, in periods of a second. An idle board needs no timer.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};

pub(super) struct HelperLoad {
    /// When the current measuring period began; `None` while the helper processes are idle and have been
    /// reported as idle.
    began: Option<Instant>,
    busy_helpers: u64,
    /// The time that helpers have been busy in this period, up to `counted_until`.
    busy_us: u64,
    counted_until: Instant,
    invocations: BTreeMap<String, u64>,
}

impl HelperLoad {
    pub(super) fn new(now: Instant) -> Self {
        Self { began: None, busy_helpers: 0, busy_us: 0, counted_until: now, invocations: BTreeMap::new() }
    }

    /// Records that a helper process has started a call, and so is busy.
    pub(super) fn begin(&mut self, now: Instant) {
        self.advance(now);
        self.began.get_or_insert(now);
        self.busy_helpers += 1;
    }

    /// Records that a helper process has finished a call, and so is idle.
    pub(super) fn end(&mut self, now: Instant) {
        self.advance(now);
        self.busy_helpers -= 1;
    }

    pub(super) fn count(&mut self, function_type: String, invocations: u64) {
        if self.invocations.len() < FUNCTIONS_MAX || self.invocations.contains_key(&function_type) {
            *self.invocations.entry(function_type).or_default() += invocations;
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.began.map(|began| began + PERIOD)
    }

    /// Ends the period. Returns how busy `cores` were in percent, and each function's invocations a second.
    pub(super) fn close(&mut self, now: Instant, cores: u16) -> (u8, Vec<(String, u64)>) {
        self.advance(now);
        let period_us = self.began.map_or(0, |began| (now - began).as_micros()).max(1);
        let busy_us = std::mem::take(&mut self.busy_us);
        let was_busy = busy_us > 0 || self.busy_helpers > 0 || !self.invocations.is_empty();
        self.began = was_busy.then_some(now);
        let percent = busy_us * 100 / (period_us * u64::from(cores).max(1));
        let per_second = |(name, count): (String, u64)| (name, (count * 1_000_000).div_ceil(period_us));
        let functions = std::mem::take(&mut self.invocations).into_iter().map(per_second).collect();
        (u8::try_from(percent.min(100)).unwrap_or(100), functions)
    }

    fn advance(&mut self, now: Instant) {
        self.busy_us += self.busy_helpers * (now - self.counted_until).as_micros();
        self.counted_until = now;
    }
}

const PERIOD: Duration = Duration::from_secs(1);
/// The most function types that a load report lists. The report is part of a board's gossip, which must stay
/// small.
const FUNCTIONS_MAX: usize = 8;
