//! The answer of `why`, as lines of text.

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_advice::value::name_of_unit;
use fogfun_core::admin::ended;
use fogfun_core::admin::objects::{END_TOKEN, FORGET_TOKEN};
use fogfun_core::admin::{
    AdminValue, CallEntry, ChangeEntry, ExpiryEntry, GapEntry, IdCalls, questions, windows,
};
use fogfun_core::connector::replies::{REFUSED, read_refusal};
use fogfun_core::connector::{FAILURE_TYPENAME, REFUSAL_TYPENAME};
use fogfun_core::jiff::Timestamp;
use fogfun_core::state::key::CONNECTOR_TYPE;
use fogfun_process::clock::wall_ms;

use crate::cli::display::terminal::{BOLD, ColourMode, FAINT, RED, YELLOW, fit, paint, wrap};
use crate::cli::display::words::{count, duration};
use crate::cli::display::{decode, span};

pub(super) struct EntryFormatter {
    pub(super) width: usize,
    pub(super) colour: ColourMode,
    /// The current time on the node's own clock (runtime time).
    pub(super) now_ms: u64,
    /// Whether the command asked about a single id.
    pub(super) is_of_one: bool,
    /// Whether values are shown whole and as they are stored.
    pub(super) is_full: bool,
}

impl EntryFormatter {
    /// Lists the calls oldest first.
    pub(super) fn lines(&self, history: &IdCalls) -> Vec<String> {
        let mut lines = Vec::new();
        let mut gaps = history.gaps.iter().rev().peekable();
        let mut expired = history.expired.iter().rev().peekable();
        for (position, call) in history.calls.iter().enumerate().rev() {
            while let Some(gap) = gaps.next_if(|gap| gap.newer_calls > position as u64) {
                lines.push(self.gap(gap));
            }
            while let Some(expiry) = expired.next_if(|expiry| expiry.at_ms <= call.at_ms) {
                lines.push(self.expiry(expiry));
            }
            lines.extend(self.call(call));
        }
        lines.extend(gaps.map(|gap| self.gap(gap)));
        lines.extend(expired.map(|expiry| self.expiry(expiry)));

        if history.calls.is_empty() && history.expired.is_empty() {
            lines.push(match history.since_ms {
                Some(since) => format!(
                    "No calls match. The journal of function calls begins at {}.",
                    self.time(history.since_unix_ms, since)
                ),
                None => "No calls: this board has no journal of function calls. It has not run any, or has \
                     deleted the journal because its disk was nearly full."
                    .to_owned(),
            });
        }

        if history.waiting_count > 0 {
            lines.push(format!("{} still to be handled; next:", count(history.waiting_count, "message")));
            let next = history.waiting.iter().take(WAITING_SHOWN_MAX);
            lines.extend(next.map(|letter| {
                let from = letter.topic.as_ref().or(letter.caller.as_ref());
                self.line(from.map_or("from outside", |from| from), &self.shown(&letter.value))
            }));
        }

        lines.extend(history.is_calling.then(|| "A call is under way, and has no answer yet.".to_owned()));
        if let Some(trouble) = &history.trouble {
            lines.push(paint(&fit(&format!("Now: {trouble}."), self.width), RED, self.colour));
        }
        lines
    }

    fn call(&self, call: &CallEntry) -> Vec<String> {
        let to = if self.is_of_one { String::new() } else { format!(" → {}", address_of(call)) };
        let time = self.time(call.unix_ms, call.at_ms);
        let head = match call.batch_size {
            Some(size) => {
                let values: Vec<String> = call.batch.iter().map(|it| self.shown(it)).collect();
                let more = if values.len() < size as usize { ", …" } else { "" };
                format!("{time}  a batch of {size} messages{to}: {}{more}", values.join(", "))
            }
            None => format!("{time}  {}{to}: {}", sender_of(call), self.message(call)),
        };
        let mut lines = vec![paint(&fit(&head, self.width), BOLD, self.colour)];

        for change in &call.changes {
            self.change(change, &mut lines);
        }

        // Without `--full`, the internal messages of time windows are hidden. The closing of a window is
        // shown as a separate call.
        for sent in
            call.sent.iter().filter(|it| self.is_full || it.value.typename != windows::MESSAGE_TYPENAME)
        {
            let to =
                if sent.to == address_of(call) { "itself" } else { sent.topic.as_ref().unwrap_or(&sent.to) };
            let when = sent.delay_ms.map_or_else(String::new, |delay| format!(" in {}", duration(delay)));
            let text = match sent.value.typename.as_str() {
                REFUSAL_TYPENAME => refusal_text(&sent.value),
                FAILURE_TYPENAME => "the request failed".to_owned(),
                _ => self.shown(sent.payload.as_ref().unwrap_or(&sent.value)),
            };
            lines.push(self.line(&format!("to {to}{when}"), &text));
        }

        let is_internal = |token: &str| {
            token.starts_with(windows::TOKEN_PREFIX) || token.starts_with(questions::TOKEN_PREFIX)
        };
        let cancelled = call.cancelled.iter().filter(|token| self.is_full || !is_internal(token));
        lines.extend(cancelled.map(|token| match token.as_str() {
            FORGET_TOKEN => self.line("removed", "the object, with its own timers"),
            END_TOKEN => self.line("removed", "the object, with its own timers; its last methods will run"),
            _ => self.line("timer cancelled", token),
        }));
        if call.left_out > 0 {
            lines.push(self.line("and", &format!("{} more", call.left_out)));
        }

        let failed = format!("failed, attempt {}", call.attempt);
        let failure = call.failure().map(|failure| failure.to_string());
        for (word, reason, style) in [
            (failed.as_str(), &failure, RED),
            ("refused", &call.refused, RED),
            ("skipped", &call.skipped, YELLOW),
            ("not read", &call.unread, RED),
        ] {
            let Some(reason) = reason else { continue };
            // The topic is stripped from the reason, because the call's first line shows it already.
            let topic = call.topic.as_ref().map_or_else(String::new, |topic| format!("{topic}: "));
            let text = format!("{word}: {}", reason.strip_prefix(topic.as_str()).unwrap_or(reason));
            for line in wrap(&text, self.width.saturating_sub(INDENT.len())) {
                lines.push(paint(&fit(&format!("{INDENT}{line}"), self.width), style, self.colour));
            }
        }

        for line in call.traceback.iter().filter(|_| self.is_full).flat_map(|traceback| traceback.lines()) {
            lines.push(paint(&fit(&format!("{INDENT}{line}"), usize::MAX), FAINT, self.colour));
        }

        lines.extend(self.causes(call));
        lines
    }

    fn change(&self, change: &ChangeEntry, lines: &mut Vec<String>) {
        let ChangeEntry { name, before, after, fields, .. } = change;
        if change.is_unchanged {
            if self.is_full {
                let text = after.as_ref().map_or_else(|| "nothing".to_owned(), |after| self.shown(after));
                lines.push(self.line(&format!("{name}, unchanged"), &text));
            }
        } else if !self.is_full && !fields.is_empty() {
            for field in fields.iter().take(FIELDS_SHOWN_MAX) {
                let name = format!("{name}{}", field.path);
                lines.push(self.transition(&name, field.before.as_deref(), field.after.as_deref()));
            }
            if fields.len() > FIELDS_SHOWN_MAX {
                lines.push(self.line(name, "more fields have changed; --full shows the whole values"));
            }
        } else if let Some(after) = after
            .as_ref()
            .filter(|it| !self.is_full && [windows::STATE_TYPENAME, ended::TYPENAME].contains(&&*it.typename))
        {
            lines.push(self.line(name, &self.shown(after)));
        } else {
            let [before, after] = [before, after].map(|value| value.as_ref().map(|it| self.shown(it)));
            lines.push(self.transition(name, before.as_deref(), after.as_deref()));
        }
    }

    /// Formats `name: before → after`. If that is too wide, `before` is truncated first.
    fn transition(&self, name: &str, before: Option<&str>, after: Option<&str>) -> String {
        let [before, after] = [before, after].map(|text| text.unwrap_or("nothing"));
        let room = self.width.saturating_sub(format!("{INDENT}{name}:  → ").chars().count());
        let room_before = room.saturating_sub(after.chars().count()).max(room / 3).max(1);
        self.line(name, &format!("{} → {after}", fit(before, room_before)))
    }

    fn expiry(&self, ExpiryEntry { unix_ms, name, subkey, value, .. }: &ExpiryEntry) -> String {
        let entry = if subkey.is_empty() { "" } else { "an entry of " };
        let line =
            format!("{}  {entry}{name} has expired; it was {}", span::time(*unix_ms), self.shown(value));
        paint(&fit(&line, self.width), BOLD, self.colour)
    }

    fn message(&self, call: &CallEntry) -> String {
        match (&call.method, &call.schedule) {
            (Some(method), _) => format!("{method}({})", self.shown(&call.value)),
            (None, Some(_)) if !self.is_full => tick(&call.value).unwrap_or_else(|| self.shown(&call.value)),
            (None, _) => self.shown(&call.value),
        }
    }

    fn shown(&self, value: &AdminValue) -> String {
        if let Some(name) = name_of_unit(value) {
            return name.to_owned();
        }
        let text = if self.is_full { decode::show(value) } else { decode::tell(value) };
        format!("{text}{}", if value.is_cut { "…" } else { "" })
    }

    /// Lists the calls that led to `call`. For a timer that keeps setting itself, only the last round is
    /// shown.
    fn causes(&self, call: &CallEntry) -> Vec<String> {
        let mut causes: Vec<&CallEntry> = call.causes.iter().collect();
        causes.dedup_by(|one, other| one.is_timer && one.caller == other.caller && one.value == other.value);
        let unknown =
            call.has_unknown_cause.then(|| format!("{INDENT}after a call that the journal cannot name"));
        let more = call.has_more_causes.then(|| format!("{INDENT}after earlier calls, which are not listed"));
        let lines = causes.into_iter().flat_map(|cause| self.cause(cause)).chain(unknown).chain(more);
        lines.map(|line| paint(&fit(&line, self.width), FAINT, self.colour)).collect()
    }

    /// A message that does not fit after the topic and the address gets a line of its own.
    fn cause(&self, cause: &CallEntry) -> Vec<String> {
        let time = self.time(cause.unix_ms, cause.at_ms);
        if let Some(size) = cause.batch_size {
            return vec![format!("{INDENT}after {time}  a batch of {size} messages → {}", address_of(cause))];
        }
        let route = format!("{INDENT}after {time}  {} → {}:", sender_of(cause), address_of(cause));
        let message = self.message(cause);

        let line = format!("{route} {message}");
        if line.chars().count() <= self.width {
            return vec![line];
        }
        vec![route, format!("{INDENT}      {message}")]
    }

    fn gap(&self, gap: &GapEntry) -> String {
        let GapEntry { from_unix_ms, until_unix_ms, cause, .. } = gap;
        let line = if gap.is_clock_step {
            format!("The clock was set from {} to {}.", span::time(*from_unix_ms), span::time(*until_unix_ms))
        } else {
            span::gap(*from_unix_ms, *until_unix_ms, cause)
        };
        paint(&fit(&line, usize::MAX), YELLOW, self.colour)
    }

    fn line(&self, name: &str, text: &str) -> String {
        fit(&format!("{INDENT}{name}: {text}"), self.width)
    }

    /// Formats the time of a call. A node without a journal reports no Unix time, so it is then computed from
    /// the node's own clock.
    fn time(&self, unix_ms: Option<u64>, runtime_ms: u64) -> String {
        span::time(
            unix_ms.unwrap_or_else(|| wall_ms().saturating_sub(self.now_ms.saturating_sub(runtime_ms))),
        )
    }
}

pub(super) fn address_of(call: &CallEntry) -> String {
    format!("{}/{}", call.function_type, call.id)
}

fn sender_of(call: &CallEntry) -> String {
    match (&call.schedule, &call.topic, &call.caller) {
        _ if call.is_timer => "its timer".to_owned(),
        (Some(schedule), ..) => format!("tick of {schedule}"),
        (_, Some(topic), _) => topic.clone(),
        _ if call.value.typename == windows::MESSAGE_TYPENAME => "its windows".to_owned(),
        // If the sender is an egress, as for an HTTP answer, its name is shown without `fogfun/session/`.
        (.., Some(caller)) => caller.trim_start_matches(&format!("{CONNECTOR_TYPE}/")).to_owned(),
        (.., None) => "from outside".to_owned(),
    }
}

/// Says for which time a tick was planned.
fn tick(value: &AdminValue) -> Option<String> {
    let tick: serde_json::Value = serde_json::from_slice(&BASE64_STANDARD.decode(&value.bytes).ok()?).ok()?;
    let time: Timestamp = tick["time"].as_str()?.parse().ok()?;
    let due = format!("due at {}", span::time(u64::try_from(time.as_millisecond()).ok()?));
    Some(match tick["missed"].as_u64()? {
        0 => due,
        missed => format!("{due}, {missed} missed"),
    })
}

/// As wide as a time of day and the spaces after it.
const INDENT: &str = "          ";
const WAITING_SHOWN_MAX: usize = 3;
const FIELDS_SHOWN_MAX: usize = 12;

fn refusal_text(refusal: &AdminValue) -> String {
    let bytes = BASE64_STANDARD.decode(&refusal.bytes).unwrap_or_default();
    let (status, reason) = read_refusal(&bytes);
    let with = if status == REFUSED { String::new() } else { format!(" with {status}") };
    format!("refuses the request{with}: {}", reason.replace(char::is_control, " "))
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::{FieldChange, SentEntry};

    use super::*;

    const SCREEN: EntryFormatter =
        EntryFormatter { width: 60, colour: ColourMode::Off, now_ms: 0, is_of_one: true, is_full: false };

    fn number(number: i64) -> AdminValue {
        AdminValue::read(&number.to_string(), "io.statefun.types/long").unwrap()
    }

    #[test]
    fn a_call_is_told_from_what_came_to_what_went_out() {
        let changes =
            vec![ChangeEntry { name: "count".to_owned(), after: Some(number(1)), ..ChangeEntry::default() }];
        let sent = |to: &str, delay_ms| SentEntry {
            to: to.to_owned(),
            value: number(7),
            delay_ms,
            ..SentEntry::default()
        };
        let call = CallEntry {
            function_type: "a/f".to_owned(),
            id: "x".to_owned(),
            topic: Some("in/x".to_owned()),
            value: number(3),
            changes,
            sent: vec![sent("a/out", None), sent("a/f/x", Some(60_000))],
            ..CallEntry::default()
        };
        let screen = SCREEN;
        let lines = screen.call(&call);
        assert!(lines[0].ends_with("  in/x: 3"), "{lines:?}");
        let expected = ["count: nothing → 1", "to a/out: 7", "to itself in 1 minute: 7"];
        assert_eq!(lines[1..4].iter().map(|line| line.trim()).collect::<Vec<_>>(), expected);
        let caused = screen.call(&CallEntry { causes: vec![call.clone()], ..call.clone() });
        assert!(caused[4].ends_with("  in/x → a/f/x: 3"), "{caused:?}");
        let failed = screen.call(&CallEntry { failed: Some("x".repeat(99)), ..call });
        assert!(failed.iter().all(|line| line.chars().count() <= 60), "{failed:?}");
    }

    #[test]
    fn a_long_topic_does_not_hide_the_message_of_a_cause() {
        let topic = Some("house/ground/living-room/temperature".to_owned());
        let cause = CallEntry { topic, value: number(199), ..CallEntry::default() };
        let lines = SCREEN.call(&CallEntry { causes: vec![cause], ..CallEntry::default() });
        assert_eq!(lines.last().unwrap().trim(), "199", "{lines:?}");
    }

    #[test]
    fn a_refusal_and_a_failure_do_not_look_like_replies() {
        for (typename, expected) in
            [(REFUSAL_TYPENAME, "refuses the request: no"), (FAILURE_TYPENAME, "the request failed")]
        {
            let value =
                AdminValue { typename: typename.into(), bytes: BASE64_STANDARD.encode("no"), ..number(0) };
            let sent = vec![SentEntry { to: "fogfun/http/1".to_owned(), value, ..SentEntry::default() }];
            let lines = SCREEN.call(&CallEntry { sent, ..CallEntry::default() });
            assert_eq!(lines[1].trim(), format!("to fogfun/http/1: {expected}"));
        }
    }

    /// The lines without their times of day.
    fn told(history: &IdCalls) -> Vec<String> {
        let words = |line: &String| line.trim().rsplit("  ").next().unwrap().to_owned();
        EntryFormatter { width: 100, ..SCREEN }.lines(history).iter().map(words).collect()
    }

    #[test]
    fn a_long_reason_is_shown_whole_and_without_its_topic() {
        let reason = ["word"; 40].join(" ");
        let skipped = Some(format!("in/x: {reason}"));
        let lines = SCREEN.call(&CallEntry { topic: Some("in/x".into()), skipped, ..CallEntry::default() });
        let wrapped: Vec<&str> = lines[1..].iter().map(|line| line.trim()).collect();
        assert_eq!(wrapped.join(" "), format!("skipped: {reason}"));
    }

    #[test]
    fn a_change_always_shows_its_new_value() {
        let long = AdminValue::new("a/json", "9".repeat(500).as_bytes());
        let whole = ChangeEntry {
            name: "plan".into(),
            before: Some(long),
            after: Some(number(7)),
            ..ChangeEntry::default()
        };
        let fields = vec![FieldChange { path: ".budget".into(), before: None, after: Some("8".into()) }];
        let changes = vec![whole.clone(), ChangeEntry { fields, ..whole }];
        let lines = SCREEN.call(&CallEntry { changes, ..CallEntry::default() });
        assert!(lines[1].ends_with("99… → 7") && lines[2].ends_with("plan.budget: nothing → 8"), "{lines:?}");
    }

    #[test]
    fn a_write_of_the_same_value_is_not_shown_as_a_change() {
        let write = |name: &str, is_cut, is_unchanged| {
            let value = Some(AdminValue { is_cut, ..number(7) });
            ChangeEntry {
                name: name.into(),
                before: value.clone(),
                after: value,
                is_unchanged,
                ..ChangeEntry::default()
            }
        };
        let changes = vec![write("marked", true, true), write("tail", true, false)];
        let call = CallEntry { changes, ..CallEntry::default() };
        let lines = |is_full| {
            let lines = EntryFormatter { is_full, ..SCREEN }.call(&call);
            lines[1..].iter().map(|line| line.trim().to_owned()).collect::<Vec<_>>()
        };
        assert_eq!(lines(false), ["tail: 7… → 7…"]);
        assert_eq!(lines(true), ["marked, unchanged: 7…", "tail: 7… → 7…"]);
    }

    #[test]
    fn ticks_and_windows_have_names_and_no_internal_values() {
        let json = |typename, text: &str| AdminValue::new(typename, text.as_bytes());
        let timer = json(windows::MESSAGE_TYPENAME, r#"{"windows":"hours","due":1790000000000}"#);
        let after = Some(json(windows::STATE_TYPENAME, r#"{"clock":1790000000000,"open":[]}"#));
        let tick = CallEntry {
            schedule: Some("morning".into()),
            value: json("a/json", r#"{"schedule":"morning","time":"1970-01-01T01:00:07+01:00","missed":2}"#),
            changes: vec![ChangeEntry { name: "hours".into(), after, ..ChangeEntry::default() }],
            sent: vec![SentEntry { value: timer.clone(), ..SentEntry::default() }],
            cancelled: vec!["windows-hours-0badcafe".into()],
            ..CallEntry::default()
        };
        let calls = vec![CallEntry { is_timer: true, value: timer, ..CallEntry::default() }, tick];
        let due = format!("tick of morning: due at {}, 2 missed", span::time(7_000));
        let expected = [due.as_str(), "hours: no open window", "its timer: close the due windows of hours"];
        assert_eq!(told(&IdCalls { calls, ..IdCalls::default() }), expected);
    }

    #[test]
    fn gaps_and_expiries_stand_in_the_order_of_the_journal() {
        let call = |at_ms, unix_ms| CallEntry {
            at_ms,
            unix_ms: Some(unix_ms),
            value: number(1),
            ..CallEntry::default()
        };
        let cause = "a crash".to_owned();
        let gap = GapEntry {
            from_unix_ms: 9_000,
            until_unix_ms: 9_000,
            cause,
            newer_calls: 1,
            is_clock_step: false,
        };
        let expiry = ExpiryEntry {
            at_ms: 2,
            unix_ms: 0,
            name: "seen".into(),
            subkey: String::new(),
            value: number(5),
        };
        let calls = vec![call(3, 1_000), call(1, 9_000)];
        let lines = told(&IdCalls { calls, gaps: vec![gap], expired: vec![expiry], ..IdCalls::default() });
        assert!(lines[1].ends_with("a crash.") && lines[2] == "seen has expired; it was 5", "{lines:?}");
        assert_eq!([&lines[0], &lines[3]], ["from outside: 1"; 2]);
    }
}
