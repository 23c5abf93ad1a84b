//! A record whose message id is known with another payload is kept, and counts only if the operator says so.

use fogfun_core::admin::{AdminReply, AdminRequest, DeadLetterEntry, DeadLetterFilter};

use super::*;

fn reason(reason: &str) -> DeadLetterFilter {
    DeadLetterFilter { reason: Some(reason.to_owned()), ..DeadLetterFilter::default() }
}

impl Till {
    /// The numbers of quiet letters, and of ordinary ones.
    pub(super) fn letters(&mut self) -> (u64, u64) {
        let status = self.bench.status(0);
        let quiet = status.dead_letter_piles.iter().filter(|group| group.is_quiet());
        (quiet.map(|group| group.letters).sum(), status.dead_letters)
    }

    fn list(&mut self, letters: DeadLetterFilter) -> Vec<DeadLetterEntry> {
        match self.bench.ask_all(AdminRequest::DeadLetterList { letters, after: None, entries_max: 100 }) {
            AdminReply::DeadLetters { letters, .. } => letters,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the sales that count through the retry.
    fn retry(&mut self, letters: DeadLetterFilter) -> Vec<String> {
        self.bench.ask_all(AdminRequest::DeadLetterRetry { letters });
        self.counted()
    }

    /// Sends each sale twice, with two payloads.
    fn sell_by_radio(&mut self, numbers: Range<u32>) -> usize {
        for number in numbers {
            self.publish("till/radio", sale(number, 70));
            self.publish("till/radio", sale(number, 74));
        }
        self.counted().len()
    }
}

#[test]
fn an_equal_id_and_payload_leave_no_letter() {
    let mut till = Till::new();
    assert_eq!([till.sell(0..20, 1_000), till.sell(0..20, 1_000)], [20, 0]);
    assert_eq!(till.letters(), (0, 0));
}

#[test]
fn the_retries_of_a_radio_are_quiet_letters_and_their_own_repeats_are_dropped() {
    let mut till = Till::new();
    assert_eq!([till.sell_by_radio(0..50), till.sell_by_radio(0..50)], [50, 0]);
    assert_eq!(till.letters(), (50, 0));
    assert_eq!(till.bench.events_of("dead-letter"), [""; 0]);

    assert!(till.list(DeadLetterFilter::default()).is_empty());
    assert_eq!(till.list(reason("reused-quiet")).len(), 50);
    let groups = till.bench.ask_all(AdminRequest::DeadLetterGroups);
    assert!(matches!(groups, AdminReply::DeadLetterGroups { groups } if groups.is_empty()));
}

#[test]
fn the_tenth_reuse_in_a_row_makes_the_nine_before_it_ordinary() {
    for restart_at in 0..10 {
        let mut till = Till::new();
        till.sell_by_radio(0..3);
        till.sell(0..20, 1_000);
        for number in 0..9 {
            if number == restart_at {
                till.bench.restart(1);
            }
            assert_eq!(till.sell_for(500, number..number + 1, 1_000), 0);
            assert_eq!(till.sell_for(500, 0..1, 1_000), 0, "a repeat neither counts nor ends the row");
        }
        assert_eq!(till.letters(), (12, 0));

        assert_eq!(till.sell_for(500, 9..10, 1_000), 0);
        assert_eq!(till.letters(), (3, 10));
        assert_eq!(till.bench.events_of("dead-letter").len(), 1);
        till.bench.restart(1);
        assert_eq!(till.sell_for(500, 10..21, 1_000), 1);
        assert_eq!(till.sell_for(501, 20..21, 1_000), 0);
        assert_eq!(till.letters(), (4, 20));
    }
}

#[test]
fn a_retry_counts_the_sales_of_a_restarted_counter_once_and_in_order_but_no_quiet_letter() {
    for (sales, pause_ms) in [(20, 1_000), (500, 0)] {
        let mut till = Till::new();
        till.sell_by_radio(0..15);
        till.sell(0..sales, pause_ms);
        assert_eq!(till.sell_for(500, 0..sales, pause_ms), 0);

        let expected = Vec::from_iter((0..sales).map(|number| format!("a {}", sale(number, 500))));
        assert_eq!(till.retry(reason("reused")), expected);
        assert_eq!(till.sell_for(500, 0..sales, pause_ms), 0);
        assert_eq!(till.letters(), (15, 0));
    }
}

#[test]
fn a_retry_counts_no_repeat_of_a_radio_whose_counter_has_restarted() {
    for is_heard_twice in [false, true] {
        let mut till = Till::new();
        till.sell_by_radio(0..15);
        for number in 0..12 {
            till.publish("till/radio", sale(number, 500));
            till.bench.live();
            till.bench.restart(1);
            if is_heard_twice {
                till.publish("till/radio", sale(number, 504));
            }
        }
        assert_eq!(till.counted(), [""; 0]);

        let expected = Vec::from_iter((0..12).map(|number| format!("radio {}", sale(number, 500))));
        assert_eq!(till.retry(reason("reused")), expected);
        assert_eq!(till.letters(), (if is_heard_twice { 27 } else { 15 }, 0));
    }
}

#[test]
fn all_sales_with_a_constant_id_are_kept() {
    for pause_ms in [0, 1_000] {
        let mut till = Till::new();
        let counted: usize = (0..300).map(|cents| till.sell_for(cents, 1..2, pause_ms)).sum();
        assert_eq!((counted, till.letters()), (1, (0, 299)));
    }
}

#[test]
fn no_wider_selection_retries_a_reuse() {
    let mut till = Till::new();
    till.sell_by_radio(0..2);
    till.sell(0..10, 0);
    till.sell_for(500, 0..10, 0);

    let all = DeadLetterFilter::default;
    for letters in [
        all(),
        DeadLetterFilter { id: Some("test/in".to_owned()), ..all() },
        DeadLetterFilter { function_type: Some("fogfun/session".to_owned()), ..all() },
        DeadLetterFilter::from_key("fogfun/session/test/in"),
        reason("message id"),
        reason("reused-quiet"),
    ] {
        assert_eq!(till.retry(letters.clone()), [""; 0], "{letters:?}");
    }
    assert_eq!((till.letters(), till.list(all()).len()), ((2, 10), 10));
}

#[test]
fn a_quiet_reuse_is_retried_by_its_key_and_not_with_its_group() {
    let mut till = Till::new();
    till.sell_by_radio(0..2);
    till.sell(0..10, 0);
    till.sell_for(500, 0..10, 0);

    let AdminReply::DeadLetterGroups { groups } = till.bench.ask_all(AdminRequest::DeadLetterGroups) else {
        panic!("no groups")
    };
    let group = Some(groups[0].key.clone());
    assert_eq!(till.retry(DeadLetterFilter { group, ..DeadLetterFilter::default() }).len(), 10);

    let key = till.list(reason("reused-quiet")).remove(0).key;
    assert_eq!(till.retry(DeadLetterFilter::from_key(key)), [format!("radio {}", sale(0, 74))]);
    till.bench.ask_all(AdminRequest::DeadLetterDrop { letters: reason("reused-quiet") });
    assert_eq!(till.letters(), (0, 0));
}

#[test]
fn a_reuse_whose_retry_fails_still_counts_at_the_next_retry() {
    let mut till = Till::new();
    till.sell(0..10, 0);
    till.sell_for(500, 0..10, 0);
    let working = till.bench.application.clone();

    till.bench.application = linked(module(|_, _| Ok(())));
    till.bench.restart(1);
    assert_eq!(till.retry(reason("reused")), [""; 0]);
    till.bench.application = working;
    till.bench.restart(1);
    assert_eq!(till.retry(reason("topic")).len(), 10);
}

#[test]
fn quiet_letters_have_a_bound_that_closes_no_intake_and_logs_nothing() {
    let mut till = Till::new();
    till.bench.limits.dead_letters_max = 20;
    till.bench.wait_when_full();
    assert_eq!(till.sell_by_radio(0..30), 30);

    let status = till.bench.status(0);
    assert_eq!((till.letters(), status.dead_letter_piles[0].dropped), ((20, 0), 10));
    assert_eq!(status.intake_closed, None);
    assert_eq!(till.bench.events_of("dead-letters-dropped"), [""; 0]);
}

#[test]
fn status_advises_the_list_of_what_its_retry_sends_and_mentions_other_devices() {
    let mut till = Till::new();
    till.sell_by_radio(0..3);
    for topic in ["till/a", "till/b"] {
        for cents in [100, 500] {
            (0..10).for_each(|number| till.publish(topic, sale(number, cents)));
        }
    }
    till.counted();

    let status = serde_json::json!({ "workers": till.bench.statuses() });
    let problem = fogfun_advice::health::judge(&status.into(), 0).problems.remove(0);
    assert_eq!(problem.command.as_deref(), Some("fogfun dlq list --reason reused"));
    assert!(problem.advice.contains("`fogfun dlq retry --reason reused --yes`"), "{problem:?}");
    assert!(problem.advice.contains("several devices"), "{problem:?}");
    assert_eq!([till.list(reason("reused")).len(), till.retry(reason("reused")).len()], [20, 20]);
}

#[test]
fn a_test_record_that_does_not_count_for_its_receiver_is_reported() {
    let mut till = Till::new();
    let mut send = |topic: &str, payload: &str| {
        let receiver = Some("test/till/a".to_owned());
        let request = AdminRequest::RecordSend { topic: topic.into(), payload: payload.into(), receiver };
        till.bench.ask_all(request)
    };
    assert_eq!(send("till/a", &sale(1, 70)), AdminReply::Done { count: 1 });

    for (topic, payload, expected) in [
        ("till/a", sale(1, 70), "dropped as a repeat"),
        ("till/a", sale(1, 74), "is reused with another payload"),
        ("till/a", "{".to_owned(), "is a dead letter"),
        ("till/a", String::new(), "is empty"),
        ("till/b", sale(2, 70), "it would go to `b`"),
        ("shop/a", sale(2, 70), "do not name `a`"),
    ] {
        let reply = send(topic, &payload);
        assert!(matches!(&reply, AdminReply::Error { text } if text.contains(expected)), "{reply:?}");
    }
    assert_eq!(till.counted().len(), 1);
}
