//! The tables of `status --all`: every value of the status by its path, including those that only a newer
//! node has.

use std::io::{self, IsTerminal as _};

use fogfun_core::admin::{BUCKET_BOUNDS_US, Histogram};
use serde_json::Value;

use crate::cli::display::words::count;
use crate::cli::node::ask;
use crate::cli::print;

#[derive(Clone, Copy, PartialEq, Eq)]
enum RowLayout {
    /// For scripts: a row for each value, and the items of a list are numbered.
    Pipe,
    /// For people: the items of a list have their names, and a histogram is one row.
    Terminal,
}

pub(super) fn print_all(status: &Value) {
    let layout = if io::stdout().is_terminal() { RowLayout::Terminal } else { RowLayout::Pipe };
    print("");
    print(&ask::table(&["NODE", ""], &layout.rows("", &status["node"])));
    for worker in status["workers"].as_array().into_iter().flatten() {
        let mut rows = layout.rows("", worker);
        rows.retain(|row| row.first().is_some_and(|name| name != "answer"));
        print("");
        print(&ask::table(&["WORKER", ""], &rows));
    }
}

impl RowLayout {
    /// Returns a row for each number or text in `value`, named by its path.
    fn rows(self, path: &str, value: &Value) -> Vec<Vec<String>> {
        if self == Self::Terminal
            && let Some(histogram) = Histogram::from_json(value)
        {
            return vec![vec![path.to_owned(), summary(&histogram)]];
        }

        match value {
            Value::Null => Vec::new(),
            Value::Object(fields) => {
                fields.iter().flat_map(|(name, value)| self.rows(&below(path, name), value)).collect()
            }
            Value::Array(items) => self.rows_of_list(path, items),
            Value::String(text) => vec![vec![path.to_owned(), text.clone()]],
            other => vec![vec![path.to_owned(), other.to_string()]],
        }
    }

    fn rows_of_list(self, path: &str, items: &[Value]) -> Vec<Vec<String>> {
        let names: Vec<Option<String>> = items.iter().map(name_of).collect();
        let is_unique = |name: &str| names.iter().flatten().filter(|other| *other == name).count() == 1;

        let mut rows = Vec::new();
        for (place, (item, name)) in items.iter().zip(&names).enumerate() {
            rows.extend(match (item.as_array().map(Vec::as_slice), name) {
                (Some([Value::String(name), value]), _) => self.rows(&below(path, name), value),
                (_, Some(name)) if self == Self::Terminal && is_unique(name) => {
                    self.rows(&below(path, name), item)
                }
                _ => self.rows(&below(path, &place.to_string()), item),
            });
        }
        rows
    }
}

fn below(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path} {name}") }
}

/// Returns the name of a list's item, such as a session, a function, a method or a client.
fn name_of(item: &Value) -> Option<String> {
    let parts: Vec<&str> = NAME_FIELDS.iter().filter_map(|field| item.get(field)?.as_str()).collect();
    let name = parts.join(" ");
    (1..=NAME_CHARS_MAX).contains(&name.chars().count()).then_some(name)
}

/// `200 samples, mean 1.2 ms, 50 % ≤ 1 ms, 99 % ≤ 25 ms, 100 % ≤ 5 s`.
fn summary(histogram: &Histogram) -> String {
    let samples: u64 = histogram.counts.iter().sum();
    let Some(mean_us) = histogram.sum_us.checked_div(samples) else { return "no samples".to_owned() };

    let mut parts = vec![count(samples, "sample"), format!("mean {}", latency(mean_us))];
    for percent in [50, 99, 100] {
        parts.push(format!("{percent} % {}", bound_of(histogram, (samples * percent).div_ceil(100))));
    }
    parts.join(", ")
}

/// Describes the bucket that contains the sample with this rank, counted from the fastest.
fn bound_of(histogram: &Histogram, rank: u64) -> String {
    let mut samples = 0;
    for (in_bucket, bound_us) in histogram.counts.iter().zip(BUCKET_BOUNDS_US) {
        samples += in_bucket;
        if samples >= rank {
            return format!("≤ {}", latency(bound_us));
        }
    }
    format!("> {}", latency(BUCKET_BOUNDS_US[BUCKET_BOUNDS_US.len() - 1]))
}

/// `250 µs`, `2.5 ms`, `30 s`.
fn latency(micros: u64) -> String {
    let (tenths, unit) = match micros {
        0..1_000 => (micros * 10, "µs"),
        1_000..1_000_000 => (micros / 100, "ms"),
        _ => (micros / 100_000, "s"),
    };
    match tenths % 10 {
        0 => format!("{} {unit}", tenths / 10),
        fraction => format!("{}.{fraction} {unit}", tenths / 10),
    }
}

/// The fields that together name an item of a list.
const NAME_FIELDS: [&str; 3] = ["function_type", "name", "id"];
/// An item with a longer name keeps its number, because the name would widen every row of its table.
const NAME_CHARS_MAX: usize = 48;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lines(layout: RowLayout, value: &Value) -> Vec<String> {
        layout.rows("", value).iter().map(|row| row.join(" = ")).collect()
    }

    fn latencies(samples: &[(usize, u64)]) -> Value {
        let mut histogram = Histogram::default();
        for &(times, micros) in samples {
            (0..times).for_each(|_| histogram.observe(micros));
        }
        json!({ "latency": histogram })
    }

    #[test]
    fn only_a_terminal_gets_the_names_of_sessions() {
        let worker = json!({ "sessions": [{ "name": "a/in", "received": 3 }] });
        assert_eq!(lines(RowLayout::Terminal, &worker)[1], "sessions a/in received = 3");
        assert_eq!(lines(RowLayout::Pipe, &worker), ["sessions 0 name = a/in", "sessions 0 received = 3"]);
    }

    #[test]
    fn an_item_keeps_its_number_if_its_name_is_shared_or_long() {
        let long = "x".repeat(NAME_CHARS_MAX + 1);
        let items = json!([{ "name": "a" }, { "name": "a" }, { "name": long }, { "id": "b" }]);
        let paths: Vec<_> =
            RowLayout::Terminal.rows("", &items).into_iter().map(|it| it[0].clone()).collect();
        assert_eq!(paths, ["0 name", "1 name", "2 name", "b id"]);
    }

    #[test]
    fn only_a_terminal_gets_a_histogram_as_one_line() {
        let node = latencies(&[(50, 200), (49, 2_000), (1, 3_000_000)]);
        let line = "latency = 100 samples, mean 31 ms, 50 % ≤ 250 µs, 99 % ≤ 2.5 ms, 100 % ≤ 5 s";
        assert_eq!(lines(RowLayout::Terminal, &node), [line]);

        let piped = lines(RowLayout::Pipe, &node);
        assert_eq!((piped.len(), piped[0].as_str()), (BUCKET_BOUNDS_US.len() + 2, "latency counts 0 = 50"));
    }

    #[test]
    fn a_histogram_may_be_empty_or_beyond_its_bounds() {
        assert_eq!(lines(RowLayout::Terminal, &latencies(&[])), ["latency = no samples"]);
        assert!(lines(RowLayout::Terminal, &latencies(&[(1, 40_000_000)]))[0].ends_with("100 % > 30 s"));
    }

    #[test]
    fn a_histogram_with_other_buckets_keeps_its_rows() {
        let node = json!({ "counts": [1], "sum_us": 2 });
        assert_eq!(lines(RowLayout::Terminal, &node), ["counts 0 = 1", "sum_us = 2"]);
    }
}
