//! Closed windows overtake the waiting messages of their address, whatever is stored in between.

mod objects;
mod steps;

use std::time::Duration;

use fogfun_core::admin::windows::MESSAGE_TYPENAME;
use fogfun_core::admin::{Action, AdminRequest, MIGRATION_ID, Migration};
use fogfun_core::fake::endpoint::{Endpoint, REJECTS};
use fogfun_core::function::{Context, FunctionError, PersistedValue, StatefulFunction};
use fogfun_core::state::key::Key;
use fogfun_core::state::value::decode_state;
use fogfun_core::value::{TypedValue, Value};
use fogfun_module::Module;

use super::bench::*;
use super::draw::{SCHEDULES, rounds};
use super::own_timers::follow;
use crate::mailbox::PAGE_MESSAGES;

/// Runs each line of a record or a window. `close <line>` closes a window that has this line. The ear hears
/// any line that is not a command.
fn act(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let text = if message.typename == MESSAGE_TYPENAME {
        let window: serde_json::Value = serde_json::from_slice(message.bytes())?;
        window["closed"]["value"].as_str().unwrap().to_owned()
    } else {
        message.get::<String>()?
    };

    for line in text.lines() {
        let own = context.self_address().clone();
        match line.split_once(' ').unwrap_or((line, "")) {
            ("close", said) => {
                let window = format!(r#"{{"windows":"hours","closed":{{"value":"{said}"}}}}"#);
                context.send(own, TypedValue::new(MESSAGE_TYPENAME, window.into_bytes()))?;
            }
            ("send", said) => context.send(own, said)?,
            ("set", said) => context.send_after_with_token(Duration::from_secs(3600), own, said, "t")?,
            ("cancel", _) => context.cancel("t")?,
            ("fail", _) => return Err(FunctionError::new("as asked")),
            ("reject", _) => return Err(FunctionError::terminal(REJECTS)),
            _ => context.send(address("test/ear", "x"), line)?,
        }
    }
    Ok(())
}

/// One address, whose function runs only when the test says so.
struct Meter {
    bench: Bench,
    endpoint: Endpoint,
    function_type: &'static str,
}

impl Meter {
    fn new(function_type: &'static str) -> Self {
        let endpoint = Endpoint::new(|_| Some(Box::new(act) as Box<dyn StatefulFunction>), Vec::new());
        let functions = Module::new().function("test/a", || act).function("test/new", || act);
        let mut limits = limits();
        limits.sizes = with_effects(512 * 1024);
        let bench = Bench::new(1, limits, functions.function("test/ear", || hear));
        Self { bench, endpoint: endpoint.replying_in_part(), function_type }
    }

    /// The function on the worker, in a helper and in a program.
    fn everywhere() -> [Self; 3] {
        let mut in_helper = Self::new("test/a");
        in_helper.bench = in_helper.bench.with_helpers();
        [Self::new("test/a"), in_helper, Self::new("program/a")]
    }

    fn send(&mut self, texts: &[&str]) {
        for text in texts {
            self.bench.send(&address(self.function_type, "x"), *text);
        }
    }

    /// Handles all waiting messages, and returns all that the ear has heard.
    fn finish(&mut self) -> String {
        for _ in 0..50 {
            self.bench.live();
            while !self.bench.calls.is_empty() {
                self.bench.end_call(|body| self.endpoint.answer(body));
                self.bench.live();
            }
            if self.bench.workers[0].instances.held().envelopes == 0 {
                break;
            }
            self.bench.pass_time(Duration::from_secs(60));
        }
        self.bench.fold();

        let held = self.bench.workers[0].instances.held();
        assert_eq!((held.envelopes, held.envelope_bytes), (0, 0));
        assert_eq!(self.bench.stored(|key| matches!(key, Key::Mailbox { .. })), 0);

        let values = self.bench.base.values();
        let heard = values.iter().find(|(key, _)| matches!(Key::decode(key), Some(Key::State { .. })));
        let Some((_, stored)) = heard else { return String::new() };
        <String as Value>::decode(&decode_state(stored).unwrap().value).unwrap().trim().to_owned()
    }
}

/// Keeps its messages in a state, so that a crash undoes them.
fn hear(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let heard = PersistedValue::<String>::new("heard");
    let text = format!("{} {}", heard.get_or_default(context)?, message.get::<String>()?);
    heard.set(context, text)
}

/// A record that closes this many windows, and what the ear hears of them.
fn upload(windows: usize) -> (String, String) {
    let numbers: Vec<_> = (0..windows).map(|number| number.to_string()).collect();
    (format!("close {}", numbers.join("\nclose ")), numbers.join(" "))
}

#[test]
fn windows_come_before_the_waiting_records_and_keep_their_order() {
    for mut meter in Meter::everywhere() {
        meter.send(&["a", "b", "close close 3\nclose 1\nclose 2", "c", "close 4", "d"]);
        assert_eq!(meter.finish(), "a b 1 2 3 c 4 d");
    }
}

#[test]
fn without_a_backlog_the_messages_of_a_call_keep_their_order() {
    for mut meter in Meter::everywhere() {
        meter.send(&["send a\nclose 1\nsend b"]);
        assert_eq!(meter.finish(), "a 1 b");
    }
}

#[test]
fn an_upload_may_close_720_windows() {
    for mut meter in Meter::everywhere() {
        let (record, windows) = upload(720);
        meter.send(&["a", &record, "b"]);
        assert_eq!(meter.finish(), format!("a {windows} b"));
    }
}

#[test]
fn a_window_has_its_own_attempts_and_dead_letter() {
    for mut meter in Meter::everywhere() {
        meter.send(&["a", "b\nclose 1\nclose fail\nclose 2\nclose reject\nclose 3", "reject", "c"]);
        assert_eq!(meter.finish(), "a b 1 2 3 c");
        assert_eq!(meter.bench.status(0).dead_letters, 3);
        assert!(meter.bench.events_of("invocation-failed")[1].contains("attempt 2"));
    }
}

#[test]
fn a_window_cancels_the_timer_that_it_has_overtaken() {
    for mut meter in Meter::everywhere() {
        meter.send(&["set stale"]);
        meter.finish();

        meter.send(&["close cancel"]);
        meter.bench.pass_time(Duration::from_secs(3600));
        meter.send(&["a"]);
        assert_eq!(meter.finish(), "a");
    }
}

/// A meter that has handled the first of its three stored windows.
fn with_tombstone() -> Meter {
    let mut meter = Meter::new("test/a");
    meter.send(&["close 1\nclose fail\nclose 2", "a"]);
    meter.bench.run(0, 1);
    meter.bench.commit();
    meter.send(&["b"]);
    meter.bench.live();
    meter
}

#[test]
fn a_rename_keeps_the_windows_ahead() {
    let mut meter = with_tombstone();
    let action = Action::Rename { to: "test/new".to_owned(), replace: false };
    let migration = Migration { function_type: "test/a".to_owned(), name: None, action };
    meter.bench.ask(MIGRATION_ID, AdminRequest::Migrate { migration });
    for _ in 0..30 {
        meter.bench.pass_time(Duration::from_millis(1));
        meter.bench.live();
    }

    meter.bench.restart(1);
    assert_eq!(meter.finish(), "1 2 a b");
    assert!(meter.bench.events_of("dead-letter")[0].contains("test/new"));
}

#[test]
fn an_operator_drops_the_windows_with_the_other_messages() {
    let mut meter = with_tombstone();
    meter.bench.ask_all(AdminRequest::MessageDrop { function_type: "test/a".to_owned(), id: None });
    assert_eq!(meter.finish(), "1");
}

#[test]
fn each_window_comes_once_and_in_its_place_whatever_is_stored_between_the_calls() {
    for after_closing in SCHEDULES {
        for after_one in SCHEDULES {
            for later in SCHEDULES {
                // More windows than a page has are read from the base in parts.
                let (record, windows) = upload(if after_one == later { 70 } else { 3 });
                let mut meter = Meter::new("test/a");
                meter.send(&[&record, "a", "close last", "b"]);
                meter.bench.commit();

                for (calls, schedule) in
                    [(1, after_closing), (1, after_one), (7, later), (3, later), (3, later)]
                {
                    meter.bench.run(0, calls);
                    follow(&mut meter.bench, schedule);
                }
                assert_eq!(
                    meter.finish(),
                    format!("{windows} a last b"),
                    "{after_closing}; {after_one}; {later}"
                );
            }
        }
    }
}

/// Closes this many windows behind a backlog of records, and follows the schedule before any is handled.
fn assert_windows_come_first(windows: usize, records: usize, schedule: &str) {
    let (record, windows) = upload(windows);
    let mut meter = Meter::new("test/a");
    meter.send(&[&record]);
    meter.send(&vec!["a"; records]);
    meter.bench.commit();

    meter.bench.run(0, 1);
    follow(&mut meter.bench, schedule);
    assert_eq!(meter.finish(), format!("{windows}{}", " a".repeat(records)));
}

#[test]
fn one_window_behind_more_than_a_page_of_spilled_records_comes_first() {
    assert_windows_come_first(1, 100, "commit fold spill");
}

#[test]
fn one_window_more_than_a_page_all_arrive_after_a_restart() {
    assert_windows_come_first(PAGE_MESSAGES + 1, 100, "commit fold crash");
}

#[test]
fn a_mailbox_of_any_length_keeps_its_order_through_any_crashes() {
    for mut draw in rounds(40) {
        let (record, windows) = upload(draw.around("windows", PAGE_MESSAGES));
        let records = draw.around("records", PAGE_MESSAGES);
        let records: Vec<_> = (0..records).map(|number| format!("r{number}")).collect();

        let mut meter = Meter::new("test/a");
        meter.send(&[&record]);
        meter.send(&records.iter().map(String::as_str).collect::<Vec<_>>());
        meter.bench.commit();

        meter.bench.run(0, 1);
        for _ in 0..4 {
            follow(&mut meter.bench, draw.one_of("schedule", &SCHEDULES));
            meter.bench.run(0, draw.around("calls", PAGE_MESSAGES));
        }
        assert_eq!(meter.finish(), format!("{windows} {}", records.join(" ")));
    }
}
