//! The figures of `demo --benchmark`, and its verdict on whether the board keeps up.
//!
//! A delay is measured from the time at which its reading was due, so it includes any time that the publisher
//! was blocked. On a slow board the publisher waits for results, and stops when the time is over, so that few
//! events are left to count.

use std::time::Duration;

use fogfun_process::usage;
use serde::Serialize;

use super::fridges::READING_PERIOD;

/// The longest delay of 99 % of the results with which a board counts as keeping up. Chosen: on a board that
/// is 2 % too slow, the delay exceeds this within a minute.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// The publisher waits while this many events have no result. Chosen: three seconds of the default load, so
/// it only slows down for a board that is far behind.
const BACKLOG_EVENTS_MAX: u64 = 2_400;

pub(super) struct Benchmark {
    fridges: u64,
    /// The time for which events are sent.
    time: Duration,
    /// For each counted event, the time from when it was due until its result arrived.
    delays_us: Vec<u64>,
    last_result_at: Duration,
}

/// What the publisher does with the readings that are due.
pub(super) enum PublisherStep {
    Send,
    Wait,
    Stop,
}

#[derive(Serialize, Debug)]
pub(super) struct BenchmarkResult {
    pub(super) keeps_up: bool,
    /// The rate that the board is asked to keep up with.
    events_per_second: u64,
    /// The rate that the board has reached.
    counted_per_second: u64,
    delay_median_us: u64,
    delay_p99_us: u64,
    delay_max_us: u64,
    /// The CPU time that the node's process has used, including its startup.
    cpu_ms: Option<u64>,
    cpu_percent: Option<u64>,
    peak_memory_bytes: Option<u64>,
}

impl Benchmark {
    pub(super) fn new(fridges: usize, time: Duration) -> Self {
        Self { fridges: fridges as u64, time, delays_us: Vec::new(), last_result_at: Duration::ZERO }
    }

    pub(super) fn next_step(&self, sent: u64, elapsed: Duration) -> PublisherStep {
        if sent < self.counted() + BACKLOG_EVENTS_MAX {
            PublisherStep::Send
        } else if elapsed < self.time + DELAY_MAX {
            // The last readings can still get their results in time.
            PublisherStep::Wait
        } else {
            PublisherStep::Stop
        }
    }

    /// Records the delay of each new result, given that `counted` results in total have arrived by `elapsed`.
    /// Results are assumed to arrive in the order of their readings.
    pub(super) fn on_counted(&mut self, counted: u64, elapsed: Duration) {
        for event in self.counted()..counted {
            let due_us = event / self.fridges * micros(READING_PERIOD);
            self.delays_us.push(micros(elapsed).saturating_sub(due_us));
            self.last_result_at = elapsed;
        }
    }

    /// Computes the figures for the node with the process id `pid`.
    pub(super) fn finish(mut self, pid: Option<u32>) -> BenchmarkResult {
        self.delays_us.sort_unstable();
        let last = self.delays_us.len().saturating_sub(1);
        let percentile = |percent: usize| self.delays_us.get(last * percent / 100).copied().unwrap_or(0);

        let planned = micros(self.time) / micros(READING_PERIOD) * self.fridges;
        let measured_ms = micros(self.time.max(self.last_result_at)) / 1_000;
        let cpu_ms = pid.and_then(usage::cpu_ms);
        BenchmarkResult {
            keeps_up: self.counted() == planned && percentile(99) <= micros(DELAY_MAX),
            events_per_second: planned / self.time.as_secs(),
            counted_per_second: self.counted() * 1_000 / measured_ms,
            delay_median_us: percentile(50),
            delay_p99_us: percentile(99),
            delay_max_us: percentile(100),
            cpu_ms,
            cpu_percent: cpu_ms.map(|cpu_ms| cpu_ms * 100 / measured_ms),
            peak_memory_bytes: pid.and_then(usage::peak_memory_bytes),
        }
    }

    fn counted(&self) -> u64 {
        self.delays_us.len() as u64
    }
}

impl BenchmarkResult {
    pub(super) fn words(&self) -> String {
        let [median, p99, longest] = [self.delay_median_us, self.delay_p99_us, self.delay_max_us]
            .map(|delay_us| format!("{:.1} ms", delay_us as f64 / 1e3));
        let mut words = format!("Delay:    median {median}, 99 % within {p99}, longest {longest}\n");
        if let Some((cpu_ms, percent)) = self.cpu_ms.zip(self.cpu_percent) {
            words += &format!("CPU time: {:.1} s, which is {percent} % of one core\n", cpu_ms as f64 / 1e3);
        }
        if let Some(bytes) = self.peak_memory_bytes {
            words += &format!("Memory:   at most {:.1} MB\n", bytes as f64 / 1e6);
        }
        let rate = self.events_per_second;
        let reached = self.counted_per_second;
        let verdict = if self.keeps_up {
            format!("This board keeps up with {rate} events a second.")
        } else {
            format!(
                "THIS BOARD DOES NOT KEEP UP with {rate} events a second: 99 % of the results must arrive \
                 within {DELAY_MAX:?}. It counted {reached} events a second. `fogfun doctor` checks its disk \
                 and its power."
            )
        };
        words + &verdict
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Measures a minute of a board that takes `per_round` for the readings of two fridges.
    fn figures(per_round: Duration, results: u64) -> BenchmarkResult {
        let mut benchmark = Benchmark::new(2, MINUTE);
        let mut free_at = Duration::ZERO;
        for round in 0..1_200 {
            free_at = free_at.max(READING_PERIOD * round) + per_round;
            benchmark.on_counted(results.min(u64::from(round + 1) * 2), free_at);
        }
        benchmark.finish(None)
    }

    #[test]
    fn a_board_keeps_up_unless_it_falls_behind_or_results_are_missing() {
        let quick = figures(Duration::from_millis(7), 2_400);
        assert_eq!((quick.delay_median_us, quick.delay_max_us), (7_000, 7_000));
        assert!(quick.words().ends_with("This board keeps up with 40 events a second."));
        assert!(!figures(Duration::from_millis(51), 2_400).keeps_up);
        assert!(!figures(Duration::from_millis(7), 2_399).keeps_up);
    }

    #[test]
    fn a_slow_board_finishes_soon_after_the_minute_and_reports_its_rate() {
        let mut benchmark = Benchmark::new(40, MINUTE);
        let per_event = Duration::from_millis(5);
        let mut sent = 0;
        let mut elapsed = Duration::ZERO;
        while sent < 48_000 {
            match benchmark.next_step(sent, elapsed) {
                PublisherStep::Send => sent += 40,
                PublisherStep::Wait => {
                    elapsed += per_event;
                    benchmark.on_counted(benchmark.counted() + 1, elapsed);
                }
                PublisherStep::Stop => break,
            }
        }

        let end = per_event * u32::try_from(sent).unwrap();
        assert!((60..75).contains(&end.as_secs()), "{end:?}");

        benchmark.on_counted(sent, end);
        let words = benchmark.finish(None).words();
        assert!(words.contains("DOES NOT KEEP UP with 800 events a second"), "{words}");
        assert!(words.contains("It counted 200 events a second"), "{words}");
    }
}
