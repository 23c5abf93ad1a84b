//! The command `top`: current rates, redrawn each second until `q` or Ctrl-C. Without a terminal it prints
//! once.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, IsTerminal as _, Read as _};
use std::path::Path;
use std::time::{Duration, Instant};

use fogfun_advice::health::{HealthReport, judge};
use fogfun_advice::processes::{FunctionServer, servers};
use fogfun_advice::referral;
use fogfun_core::admin::{AdminRequest, FunctionStatus, Status};
use fogfun_process::clock::wall_ms;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

use super::status::{answer, headline_without_node};
use crate::cli::arguments::Top;
use crate::cli::display::terminal::{BOLD, ColourMode, FAINT, can_draw, fit, paint, put, redraw, size};
use crate::cli::display::words::{count, grouped};
use crate::cli::node::ask;
use crate::cli::{Exit, Failure};

pub(crate) fn top(arguments: &Top) -> Result<Exit, Failure> {
    let colour = ColourMode::choose();
    let mut history = CounterHistory::default();
    if !can_draw() {
        put(&format!("{}\n", frame(&arguments.data, &mut history, colour)?.join("\n")));
        return Ok(Exit::Done);
    }
    let keys = KeyReader::take();
    let mut drawn = 0;
    let mut size_drawn = size();
    loop {
        let mut lines = frame(&arguments.data, &mut history, colour)?;
        if size_drawn != size() {
            // The terminal may have rewrapped the old lines, so their position is unknown.
            put("\x1b[2J\x1b[H");
            drawn = 0;
            size_drawn = size();
        }
        lines.truncate(size_drawn.1.saturating_sub(1));
        put(&redraw(&lines, drawn));
        drawn = lines.len();
        if keys.wait_for_end(PERIOD) {
            return Ok(Exit::Done);
        }
    }
}

fn frame(data: &Path, history: &mut CounterHistory, colour: ColourMode) -> Result<Vec<String>, Failure> {
    let width = size().0;
    let Some(line) = ask::running(data, &AdminRequest::Status)? else {
        history.moments.clear();
        let headline = headline_without_node(data);
        return Ok(answer(&HealthReport { headline, problems: Vec::new() }, data, 0, width, colour));
    };

    let status = Status::decode(&line)?;
    history.add(CounterSample::new(&status), status.node.uptime_ms);
    let mut lines = answer(&judge(&status, wall_ms()), data, PROBLEMS_MAX, width, colour);
    if let Some(text) = referral::for_status(&status) {
        // The advice may end with a command, which must not be cut off.
        lines.extend(text.split_inclusive(": ").map(|part| fit(part.trim_end(), width)));
        return Ok(lines);
    }

    for (name, at) in [("come in", CounterKey::In), ("go out", CounterKey::Out)] {
        let line = format!("{:>9} a minute {name:<7}  {}", grouped(history.rate(&at)), history.line(&at));
        lines.push(fit(&line, width));
    }

    let Some(now) = history.moments.back() else { return Ok(lines) };
    lines.push(String::new());
    let names = now.functions.keys().map(|name| name.chars().count()).max().unwrap_or(0).clamp(8, 40);
    let head = format!(
        "{:<names$} {:>9} {:>8} {:>8} {:>10}",
        "FUNCTION", "A MINUTE", "WAITING", "FAILING", "RECENT IDS"
    );
    lines.push(paint(&fit(&head, width), FAINT, colour));
    for (name, function) in &now.functions {
        let rate = grouped(history.rate(&CounterKey::Into(name.clone())));
        let FunctionStatus { num_backlog: waiting, ids_failing: failing, ids, .. } = function;
        let row = format!("{:<names$} {rate:>9} {waiting:>8} {failing:>8} {ids:>10}", fit(name, names));
        lines.push(if *failing > 0 { paint(&fit(&row, width), BOLD, colour) } else { fit(&row, width) });
    }
    if now.functions.is_empty() {
        lines.push(fit("No function has been called yet.", width));
    }

    lines.push(String::new());
    for FunctionServer { name, state } in servers(&status.node) {
        lines.push(fit(&format!("`{name}` {state}"), width));
    }
    let end = if can_draw() { " · q quits" } else { "" };
    let waiting = format!("{} pending{end}", count(now.timers, "timer"));
    lines.push(paint(&fit(&waiting, width), FAINT, colour));
    Ok(lines)
}

/// The node's totals at one moment.
#[derive(Clone, Default)]
struct CounterSample {
    at: Option<Instant>,
    records_in: u64,
    records_out: u64,
    timers: u64,
    functions: BTreeMap<String, FunctionStatus>,
}

enum CounterKey {
    In,
    Out,
    Into(String),
}

impl CounterSample {
    fn new(status: &Status) -> Self {
        let mut functions = BTreeMap::<String, FunctionStatus>::new();
        for function in status.functions() {
            let sum = functions.entry(function.function_type.clone()).or_default();
            sum.r#in += function.r#in;
            sum.num_backlog += function.num_backlog;
            sum.ids_failing += function.ids_failing;
            sum.ids += function.ids;
        }
        let records_in = status.records_in();
        let timers = status.sum(|worker| worker.messages_delayed);
        Self { at: Some(Instant::now()), records_in, records_out: status.records_out(), timers, functions }
    }

    fn total(&self, series: &CounterKey) -> u64 {
        match series {
            CounterKey::In => self.records_in,
            CounterKey::Out => self.records_out,
            CounterKey::Into(name) => self.functions.get(name).map_or(0, |function| function.r#in),
        }
    }
}

/// The node's counters, sampled once a second for the last minute.
#[derive(Default)]
struct CounterHistory {
    moments: VecDeque<CounterSample>,
}

impl CounterHistory {
    fn add(&mut self, now: CounterSample, uptime_ms: u64) {
        // A restarted node counts from zero.
        if self
            .moments
            .back()
            .is_some_and(|last| now.records_in < last.records_in || now.records_out < last.records_out)
        {
            self.moments.clear();
        }
        if self.moments.is_empty() {
            let start = Instant::now().checked_sub(Duration::from_millis(uptime_ms));
            self.moments.push_back(CounterSample { at: start, ..CounterSample::default() });
        }
        self.moments.push_back(now);
        while self.moments.len() > MOMENTS_MAX {
            self.moments.pop_front();
        }
    }

    /// Messages per minute over the last minute, or since the node's start during the first minute of `top`.
    fn rate(&self, series: &CounterKey) -> u64 {
        let (Some(first), Some(last)) = (self.moments.front(), self.moments.back()) else { return 0 };
        a_minute(first, last, series)
    }

    /// A sparkline of the last minute: one character per second, scaled to the maximum.
    fn line(&self, series: &CounterKey) -> String {
        // Until the history is full, its first sample is the node's start. That one is skipped, because it is
        // not one second before the next.
        let seconds = self.moments.iter().skip(usize::from(self.moments.len() < MOMENTS_MAX));
        let seconds: Vec<&CounterSample> = seconds.collect();
        let counts: Vec<u64> =
            seconds.windows(2).map(|pair| pair[1].total(series) - pair[0].total(series)).collect();
        let most = counts.iter().copied().max().unwrap_or(0).max(1);
        let letter = |count: u64| {
            let height = usize::try_from((count * 8).div_ceil(most)).unwrap_or(8);
            HEIGHTS.get(height).copied().unwrap_or(' ')
        };
        counts.into_iter().map(letter).collect()
    }
}

fn a_minute(first: &CounterSample, last: &CounterSample, series: &CounterKey) -> u64 {
    let (Some(begin), Some(end)) = (first.at, last.at) else { return 0 };
    let passed_ms = u64::try_from((end - begin).as_millis()).unwrap_or(u64::MAX).max(1);
    (last.total(series) - first.total(series)).saturating_mul(60_000) / passed_ms
}

/// Reads keys unbuffered and without echo. Dropping it restores the terminal.
struct KeyReader(Option<Termios>);

impl KeyReader {
    fn take() -> Self {
        let stdin = io::stdin();
        let before = stdin.is_terminal().then(|| tcgetattr(&stdin).ok()).flatten();
        if let Some(before) = &before {
            let mut own = before.clone();
            // Ctrl-C is read as a key, so that `drop` runs and restores the terminal.
            own.local_modes -= LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG;
            let _as_it_was = tcsetattr(&stdin, OptionalActions::Now, &own);
            put("\x1b[?25l");
        }
        Self(before)
    }

    /// Waits for `time`. Returns true at once if the user quits.
    fn wait_for_end(&self, time: Duration) -> bool {
        let end = Instant::now() + time;
        loop {
            let left = end.saturating_duration_since(Instant::now());
            if self.0.is_none() {
                std::thread::sleep(left);
                return false;
            }
            let Ok(left) = rustix::event::Timespec::try_from(left) else { return false };
            let stdin = io::stdin();
            match poll(&mut [PollFd::new(&stdin, PollFlags::IN)], Some(&left)) {
                Ok(0) | Err(_) => return false,
                Ok(_) => {
                    let mut key = [0];
                    let count = stdin.lock().read(&mut key).unwrap_or(0);
                    if count == 0 || END_KEYS.contains(&key[0]) {
                        return true;
                    }
                }
            }
        }
    }
}

impl Drop for KeyReader {
    fn drop(&mut self) {
        if let Some(before) = &self.0 {
            let _gone = tcsetattr(io::stdin(), OptionalActions::Now, before);
            put("\x1b[?25h");
        }
    }
}

/// `q`, Ctrl-C, Ctrl-D and escape.
const END_KEYS: [u8; 4] = [b'q', 3, 4, 27];
const PERIOD: Duration = Duration::from_secs(1);
/// The number of samples kept. Sixty intervals of a second need 61.
const MOMENTS_MAX: usize = 61;
const PROBLEMS_MAX: usize = 2;
const HEIGHTS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_that_of_the_last_minute_or_since_the_start() {
        let start = Instant::now();
        let mut history = CounterHistory::default();
        history.add(CounterSample { at: Some(start), records_in: 600, ..CounterSample::default() }, 600_000);
        assert_eq!(history.rate(&CounterKey::In), 60, "since the start");
        for second in 1..=100 {
            let at = Some(start + Duration::from_secs(second));
            history.add(CounterSample { at, records_in: 600 + 2 * second, ..CounterSample::default() }, 0);
        }
        assert_eq!(history.rate(&CounterKey::In), 120);
        assert_eq!(history.line(&CounterKey::In), "█".repeat(60));
        assert_eq!(history.line(&CounterKey::Out), " ".repeat(60));
        history
            .add(CounterSample { at: Some(start + Duration::from_secs(101)), ..CounterSample::default() }, 0);
        assert_eq!(history.rate(&CounterKey::In), 0, "it was started anew");
    }
}
