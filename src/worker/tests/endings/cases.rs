//! Runs the cases that Python runs too, on a node and in the harness.

use fogfun_core::admin::{AdminRequest, DeadLetterFilter, DeadLetterKind, ended};
use fogfun_core::state::key::Key;
use fogfun_objects::prelude::*;

use super::{IS_MENDED, MINUTE, Relaxed, Shop, app};
use crate::tests::case_tables::{Case, cases};

const CASES: &str = include_str!("../../../python/tests/application/endings.txt");

/// Spells out each item of the form `3 times a, b`.
fn repeated(items: &[&'static str]) -> Vec<&'static str> {
    let spelled = |item: &&'static str| match item.split_once(" times ") {
        Some((count, items)) => Vec::from_iter(items.split(", ")).repeat(count.parse().unwrap()),
        None => vec![*item],
    };
    items.iter().flat_map(spelled).collect()
}

fn quiet() -> DeadLetterFilter {
    DeadLetterFilter { reason: Some(DeadLetterKind::EndedTimer.to_string()), ..DeadLetterFilter::default() }
}

impl Shop {
    fn run(mut self, events: &[&str], has_crashes: bool) -> Vec<String> {
        let mut is_stalled = false;
        let mut watched = "out";
        for &event in events {
            match event.split_once(' ').unwrap_or((event, "")) {
                ("stall", _) => is_stalled = true,
                ("resume", _) => is_stalled = false,
                ("wait", minutes) => self.wait(MINUTE * minutes.parse().unwrap()),
                ("watch", topic) => watched = topic,
                ("mend", _) => IS_MENDED.store(true, Relaxed),
                ("retry", kind) => {
                    let letters = if kind.is_empty() { DeadLetterFilter::default() } else { quiet() };
                    self.0.bench.ask_all(AdminRequest::DeadLetterRetry { letters });
                }
                ("drop", _) => {
                    _ = self.0.bench.ask_all(AdminRequest::DeadLetterDrop { letters: <_>::default() })
                }
                ("remove", _) => self.remove(),
                _ => self.enqueue(&[event]),
            }

            if !is_stalled {
                if has_crashes {
                    self.crash_after_each_call();
                }
                self.work_off();
            }
        }

        let mut results = self.heard(watched);
        results.iter_mut().filter(|it| it.is_empty()).for_each(|it| "cleared".clone_into(it));
        results.extend(self.reasons().iter().map(|reason| format!("letter {reason}")));
        results.extend(self.letters(quiet()).iter().map(|_| "quiet letter".to_owned()));
        if self.stored(|key| matches!(key, Key::State { name: ended::STATE, .. })) > 0 {
            results.push("waits".to_owned());
        }
        results
    }

    /// A start forgets the attempts of a message, so this stops at one that fails. A rejected answer takes
    /// two calls without a crash.
    fn crash_after_each_call(&mut self) {
        for calls in [1, 1, 1, 2].into_iter().cycle() {
            self.0.bench.run(0, calls);
            let status = self.0.bench.status(0);
            if status.messages_waiting == 0 || status.addresses_retrying > 0 {
                return;
            }
            self.0.bench.commit();
            self.0.restart(1);
        }
    }
}

fn assert_results(mut results: Vec<String>, expected: &[&str], claim: &str) {
    for (result, wanted) in results.iter_mut().zip(expected) {
        if result.starts_with("letter ") && result.contains(wanted.trim_start_matches("letter ")) {
            (*wanted).clone_into(result);
        }
    }
    assert_eq!(results, expected, "{claim}");
}

#[test]
fn each_case_has_its_results_also_through_crashes() {
    for Case { claim, events, results } in cases(CASES) {
        let events = repeated(&events);
        assert_results(Shop::new().run(&events, false), &repeated(&results), claim);

        // Hundreds of starts would take long, and show nothing new.
        if events.len() < 50 {
            assert_results(Shop::new().run(&events, true), &repeated(&results), &format!("{claim}: crashes"));
        }
    }
}

/// The harness has neither a backlog nor an operator, and a step with a dead letter returns no results.
#[test]
fn each_case_has_its_results_in_the_harness() {
    let is_possible = |case: &Case| {
        let needs_node = |event: &&str| {
            ["stall", "retry", "drop", "remove", "watch"].iter().any(|it| event.starts_with(it))
        };
        !case.events.iter().any(needs_node) && !case.results.iter().any(|it| it.contains("letter"))
    };
    for Case { claim, events, mut results } in cases(CASES).into_iter().filter(is_possible) {
        let (app, _turn) = app();
        let mut harness = Harness::new(app).unwrap();
        let mut published = Vec::new();
        for event in events {
            let effects = match event.strip_prefix("wait ") {
                Some(minutes) => harness.advance(MINUTE * minutes.parse().unwrap()),
                None => harness.publish("in/a", event),
            };
            published.extend(effects.unwrap().published.into_iter().filter(|it| it.to.starts_with("out")));
        }
        results.retain(|result| *result != "waits");
        assert_eq!(Vec::from_iter(published.iter().map(|it| &it.payload)), results, "{claim}");
    }
}
