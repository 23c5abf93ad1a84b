//! The report of a replay, as text.

use fogfun_core::admin::AdminValue;
use fogfun_core::function::effects::StateValue;
use fogfun_core::journal::RecordedOutput;
use fogfun_core::value::TypedValue;
use fogfun_worker::replay::{ComparisonSide, DifferentResult, DifferentState, ReplayReport, TruncatedList};

use crate::cli::display::terminal::fit;
use crate::cli::display::words::{count, grouped, is_or_are};
use crate::cli::display::{decode, span};

const MESSAGE_CHARS_MAX: usize = 80;
/// A longer result or state is abridged to its beginning and the part where old and new value differ.
const VALUE_CHARS_MAX: usize = 300;

pub(super) fn format_report(report: &ReplayReport) -> Vec<String> {
    let records = count(report.inputs, "record");
    let same = count(report.same_results, "result");
    let are = is_or_are(report.same_results);
    let different = match report.results.count {
        0 if report.states.count > 0 => "only states differ.".to_owned(),
        0 => "none differs.".to_owned(),
        1 => "1 differs:".to_owned(),
        more => format!("{} differ:", grouped(more)),
    };
    let mut lines = vec![format!("{records} replayed. {same} {are} the same, and {different}")];
    list(&mut lines, &report.results, |different| result(different, &report.results.first));

    if report.states.count > 0 {
        lines.push("These states end differently (recorded → new):".to_owned());
    }
    list(&mut lines, &report.states, state);

    if report.has_differences()
        && let Some(reason) = report.skipped.first.first()
    {
        let records = count(report.skipped.count, "record");
        lines.push(fit(&format!("The new code skips {records}. The first: {reason}"), usize::MAX));
    }

    list(&mut lines, &report.gaps, |(from_unix_ms, gap)| {
        span::gap(*from_unix_ms, gap.until_unix_ms, gap.cause.text())
    });
    if let Some(first) = report.busy.first.first() {
        let others = if report.busy.count > 1 { " and other ids" } else { "" };
        let line = format!(
            "Gap: the journal is missing function calls of {first}{others}, because they were too many \
                 or too large to record."
        );
        lines.push(fit(&line, usize::MAX));
    }
    if report.gaps.count + report.busy.count > 0 {
        lines.push("After a gap, the replay continues from the recorded states.".to_owned());
    }
    if report.calls_left_out > 0 {
        let calls = count(report.calls_left_out, "call");
        lines.push(format!(
            "Gap: {calls} left out, because the call journal does not have the states before them."
        ));
    }

    list(&mut lines, &report.unknown, |address| {
        format!("{address} began without states, because the replayed period has no earlier call of it.")
    });
    lines
}

fn list<T>(lines: &mut Vec<String>, items: &TruncatedList<T>, line: impl Fn(&T) -> String) {
    for item in &items.first {
        lines.push(fit(&line(item), usize::MAX));
    }
    if let more @ 1.. = items.count - items.first.len() as u64 {
        lines.push(format!("  and {} more", grouped(more)));
    }
}

fn result(different: &DifferentResult, all: &[DifferentResult]) -> String {
    let DifferentResult { side, unix_ms, address, message, is_timer, is_race, .. } = different;
    let sign = if *side == ComparisonSide::Recorded { '-' } else { '+' };
    let counterpart = all
        .iter()
        .filter(|other| other.side != *side && destination(other) == destination(different))
        .min_by_key(|other| (other.unix_ms.abs_diff(*unix_ms), other.address != *address));
    let own_text = whole_result(different);
    let other_text = counterpart.map(whole_result).unwrap_or_default();
    let mut result = abridged(&own_text, &other_text);
    // Otherwise two lines would be equal, although the sender's id is what differs.
    if own_text == other_text && counterpart.is_some_and(|other| other.address.id() != address.id()) {
        result = format!("{result} from {address}");
    }

    let from = match (message.topic(), &message.caller) {
        (Some(topic), _) => topic.to_owned(),
        (None, Some(caller)) if *is_timer => format!("a timer of {caller}:"),
        (None, Some(caller)) => format!("a message from {caller}:"),
        (None, None) => match message.schedule() {
            Some(schedule) => format!("a tick of {schedule}:"),
            None => format!("a message to {address}:"),
        },
    };
    let value = fit(&typed(&message.value), MESSAGE_CHARS_MAX);
    let race = if *is_race { "   (a race)" } else { "" };
    format!("{sign} {}  {result}   after {from} {value}{race}", span::time(*unix_ms))
}

/// Returns the topic, or else the egress. A dead letter has neither.
fn destination(different: &DifferentResult) -> Option<&str> {
    let output = different.result.as_ref().ok()?;
    Some(output.published.as_ref().map_or(&output.to, |(topic, _)| topic))
}

fn whole_result(DifferentResult { address, result, .. }: &DifferentResult) -> String {
    match result {
        Ok(RecordedOutput { published: Some((topic, payload)), .. }) => {
            format!("{topic} {}", shown("", payload))
        }
        Ok(output) => format!("{} {}", output.to, typed(&output.value)),
        Err(reason) => format!("a dead letter of {address}: {reason}"),
    }
}

/// Cuts a long text, and keeps the place where it begins to differ from `other`.
fn abridged(text: &str, other: &str) -> String {
    let same = text.chars().zip(other.chars()).take_while(|(one, other)| one == other).count();
    let part = VALUE_CHARS_MAX / 3;
    if same < 2 * part || text.chars().count() <= VALUE_CHARS_MAX {
        return fit(text, VALUE_CHARS_MAX);
    }
    fit(text, part) + &fit(&text.chars().skip(same - part).collect::<String>(), 2 * part)
}

fn state(DifferentState { unix_ms, address, name, subkey, recorded, new }: &DifferentState) -> String {
    let text = |state: &Option<StateValue>| match state {
        Some(state) => shown(&state.typename, &state.value),
        None => "nothing".to_owned(),
    };
    let key = if subkey.is_empty() { String::new() } else { format!("[{}]", subkey.escape_ascii()) };
    let [recorded, new] = [recorded, new].map(text);
    format!(
        "  {}  {address} {name}{key}: {} → {}",
        span::time(*unix_ms),
        abridged(&recorded, &new),
        abridged(&new, &recorded)
    )
}

fn typed(value: &TypedValue) -> String {
    shown(&value.typename, value.bytes())
}

fn shown(typename: &str, bytes: &[u8]) -> String {
    decode::tell(&AdminValue::new(typename, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_value_keeps_the_place_where_it_differs() {
        let [one, other] = ["on", "off"].map(|word| format!("topic {0}{word}{0}", "ö".repeat(30_000)));
        let shown = abridged(&one, &other);
        assert!(shown.starts_with("topic ") && shown.contains("öonö"));
        assert_eq!(shown.chars().count(), VALUE_CHARS_MAX);
    }
}
