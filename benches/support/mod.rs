//! What the end-to-end benchmarks share: the echo client to compare with, the load, and the table.

#![allow(dead_code, unreachable_pub, reason = "each benchmark uses another part of it")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a benchmark that cannot go on says so"
)]

pub mod cpu_share;
pub mod echo;
pub mod fan_out;
pub mod flashmq;
pub mod load;
pub mod publishers;
pub mod relay;
pub mod server;
pub mod storage;
pub mod system_calls;

pub fn median(values: &mut [f64]) -> f64 {
    values.sort_unstable_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Returns the median of each figure that `measure` returns in `runs` runs.
pub fn medians<const N: usize>(runs: usize, mut measure: impl FnMut() -> [f64; N]) -> [f64; N] {
    let all: Vec<[f64; N]> = (0..runs).map(|_| measure()).collect();
    std::array::from_fn(|figure| median(&mut all.iter().map(|run| run[figure]).collect::<Vec<_>>()))
}

pub fn milliseconds(duration: std::time::Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

/// The number of runs behind each figure: `FOGFUN_BENCH_RUNS`, or 5.
pub fn runs() -> usize {
    std::env::var("FOGFUN_BENCH_RUNS").ok().and_then(|text| text.parse().ok()).unwrap_or(5)
}

/// Whether the command line names this part of a benchmark, or none.
pub fn is_wanted(part: &str) -> bool {
    let named: Vec<String> = std::env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    named.is_empty() || named.iter().any(|word| word == part)
}
