//! Timers that an address has set for itself, between their due time and their call.

use std::time::Duration;

use fogfun_core::admin::{Action, AdminRequest, MIGRATION_ID, Migration};
use fogfun_core::fake::endpoint::Endpoint;
use fogfun_core::function::{Context, FunctionError, StatefulFunction};
use fogfun_core::value::TypedValue;

use super::bench::*;

/// Runs each line: `set <token> <text>`, `set-other <token> <text>` or `cancel <token>`. The ear hears any
/// other line.
fn act(context: &mut Context<'_>, text: &str) -> Result<(), FunctionError> {
    for line in text.lines() {
        let own = context.self_address().clone();
        match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["set", token, said] => context.send_after_with_token(DELAY, own, said, token)?,
            ["set-other", token, said] => {
                context.send_after_with_token(DELAY, address("test/b", own.id()), said, token)?
            }
            ["cancel", token] => context.cancel(token)?,
            _ => context.send(address("test/ear", own.id()), line)?,
        }
    }
    Ok(())
}

fn act_remotely(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    act(context, &message.get::<String>()?)
}

const DELAY: Duration = Duration::from_millis(10);

/// One address, whose function runs only when the test says so.
struct Door {
    bench: Bench,
    ear: Ear,
    endpoint: Endpoint,
    function_type: &'static str,
}

impl Door {
    fn new(function_type: &'static str) -> Self {
        let endpoint =
            Endpoint::new(|_| Some(Box::new(act_remotely) as Box<dyn StatefulFunction>), Vec::new());
        let ear = Ear::default();
        let listener = ear.clone();
        let functions = module(move |context, text| {
            if context.self_address().function_type().name() != "ear" {
                return act(context, text);
            }
            listener.hear(context, text);
            Ok(())
        });
        Self { bench: Bench::new(1, limits(), functions), ear, endpoint, function_type }
    }

    /// The function on the worker, in a helper, at a URL and in a program.
    fn everywhere() -> [Self; 4] {
        let mut in_helper = Self::new("test/a");
        in_helper.bench = in_helper.bench.with_helpers();
        [Self::new("test/a"), in_helper, Self::new("remote/a"), Self::new("program/a")]
    }

    fn send(&mut self, text: &str) {
        self.bench.send(&address(self.function_type, "x"), text);
    }

    /// Runs `set`, and lets its timers fall due behind the `waiting` messages.
    fn fall_due(&mut self, set: &str, waiting: &[&str]) {
        self.send(set);
        self.finish();
        for text in waiting {
            self.send(text);
        }
        self.bench.pass_time(2 * DELAY);
    }

    /// Handles all waiting messages, and returns what the ear has heard.
    fn finish(&mut self) -> Vec<String> {
        self.bench.live();
        while !self.bench.calls.is_empty() {
            self.bench.end_call(|body| self.endpoint.answer(body));
            self.bench.live();
        }
        let held = self.bench.workers[0].instances.held();
        assert_eq!((held.envelopes, held.envelope_bytes), (0, 0));
        self.ear.take()
    }
}

#[test]
fn a_message_before_a_due_timer_cancels_only_that_timer() {
    for mut door in Door::everywhere() {
        door.fall_due("set t cancelled\nset u kept", &["cancel t"]);
        door.send("last");
        assert_eq!(door.finish(), ["x kept", "x last"]);
    }
}

#[test]
fn a_message_before_a_due_timer_replaces_it() {
    for mut door in Door::everywhere() {
        door.fall_due("set t old", &["set t new"]);
        assert!(door.finish().is_empty());
        door.bench.pass_time(2 * DELAY);
        assert_eq!(door.finish(), ["x new"]);
    }
}

#[test]
fn a_timer_cancels_the_next_one_and_renews_itself() {
    for mut door in Door::everywhere() {
        door.fall_due("set t cancel u\nset u cancelled\nset v set v renewed", &[]);
        assert!(door.finish().is_empty());
        door.bench.pass_time(2 * DELAY);
        assert_eq!(door.finish(), ["x renewed"]);
    }
}

#[test]
fn a_due_timer_for_another_address_is_delivered() {
    let mut door = Door::new("test/a");
    door.fall_due("set-other t sent", &["cancel t"]);
    assert_eq!(door.finish(), ["x sent"]);
}

#[test]
fn another_type_of_the_id_cancels_a_due_timer_but_does_not_replace_it() {
    let mut door = Door::new("test/a");
    door.fall_due("set t cancelled\nset u kept", &["first"]);
    door.bench.send(&address("test/b", "x"), "cancel t\nset u later");
    door.bench.send(&address("test/b", "y"), "cancel u");
    assert_eq!(door.finish(), ["x first", "x kept"]);
}

#[test]
fn a_timer_whose_call_has_begun_takes_effect() {
    let mut door = Door::new("remote/a");
    door.fall_due("set t set u effect", &[]);
    door.bench.settle();
    door.bench.send(&address("test/b", "x"), "cancel t");
    door.finish();
    door.bench.pass_time(2 * DELAY);
    assert_eq!(door.finish(), ["x effect"]);
}

#[test]
fn a_due_timer_stays_cancellable_when_its_function_is_renamed() {
    let mut door = Door::new("remote/a");
    door.fall_due("set t cancelled\nset u kept", &["cancel t"]);
    let action = Action::Rename { to: "test/new".to_owned(), replace: false };
    let migration = Migration { function_type: "remote/a".to_owned(), name: None, action };
    door.bench.ask(MIGRATION_ID, AdminRequest::Migrate { migration });
    // The old function never answers.
    for _ in 0..50 {
        door.bench.pass_time(Duration::from_millis(1));
        door.bench.live();
    }
    assert_eq!(door.ear.take(), ["x kept"]);
}

#[test]
fn a_due_timer_is_cancelled_whatever_is_stored_before_and_after_the_cancellation() {
    let schedules =
        ["", "commit", "commit crash", "commit half-fold crash", "commit fold crash", "commit fold spill"];
    for before in schedules {
        for after in schedules {
            // With more messages than a page has, the timer is cancelled while only the base holds it.
            for between in [0, 70] {
                let mut door = Door::new("test/a");
                let mut waiting = vec!["between"; 1 + between];
                waiting[0] = "cancel t";
                door.fall_due("set t cancelled\nset u kept", &waiting);
                follow(&mut door.bench, before);
                door.bench.run(0, 1);
                follow(&mut door.bench, after);
                assert_eq!(door.finish()[between..], ["x kept"], "{before}; {after}; {between}");
                door.bench.restart(1);
                assert!(door.finish().is_empty());
            }
        }
    }
}

pub(super) fn follow(bench: &mut Bench, schedule: &str) {
    for step in schedule.split_whitespace() {
        match step {
            "commit" => drop(bench.commit()),
            "half-fold" => bench.begin_fold(|at| at % 2 == 0),
            "fold" => bench.fold(),
            "crash" => bench.restart(1),
            "spill" => {
                let worker = &mut bench.workers[0];
                worker.instances.evict(worker.epochs.folded(), 0, |_| false);
            }
            _ => panic!("{step}"),
        }
    }
}
