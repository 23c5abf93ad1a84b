//! Which call a search names as the cause of another, when equal messages wait in a mailbox.

use fogfun_core::admin::objects::END_TOKEN;
use fogfun_core::admin::{CallEntry, ended};
use fogfun_core::state::value::CallId;

use super::*;

pub(super) fn changed(bytes: &[u8], change: impl Fn(&mut RecordedCall)) -> Vec<u8> {
    let entry = JournalEntry::decode_all(bytes).unwrap().remove(0);
    let JournalEvent::Call(mut call) = entry.event.clone() else { panic!("no call") };
    change(&mut call);
    let mut bytes = Vec::new();
    JournalEntry { event: JournalEvent::Call(call), ..entry }.append_to(&mut bytes);
    bytes
}

fn id_at(second: u64) -> Option<CallId> {
    CallId::new(second * 1_000_000 + 1)
}

/// Gives a call its id, and its message the call at the second `cause` as its cause.
pub(super) fn caused(bytes: &[u8], second: u64, cause: Option<u64>) -> Vec<u8> {
    changed(bytes, |call| {
        call.id = id_at(second);
        call.messages[0].cause = cause.and_then(id_at);
    })
}

fn room(second: u64, reading: &str) -> Vec<u8> {
    caused(&call(second, None, "room", reading, sends("x", "cold", None)), second, None)
}

fn heater(second: u64, cause: u64, effects: Vec<RecordedEffect>) -> Vec<u8> {
    caused(&call(second, Some("room"), "x", "cold", effects), second, Some(cause))
}

fn cause_seconds(call: &CallEntry) -> Vec<u64> {
    call.causes.iter().map(|cause| cause.at_ms / 1000).collect()
}

/// The second of each listed call, and those of its causes.
fn chains(found: &IdCalls) -> Vec<(u64, Vec<u64>)> {
    found.calls.iter().map(|call| (call.at_ms / 1000, cause_seconds(call))).collect()
}

#[test]
fn a_switch_is_caused_by_the_first_of_several_equal_messages() {
    let readings = (0..).zip(["19.9", "19.5", "19.0", "18.2"]).map(|(second, text)| room(second, text));
    let switch = heater(4, 0, vec![state("power", "true", None, Some("false"))]);
    let data = stored(
        readings.chain([switch]).chain((5..8).map(|second| heater(second, second - 4, Vec::new()))).collect(),
    );

    for query in [
        CallQuery { text: Some("power".into()), ..CallQuery::default() },
        CallQuery { last_change_of: Some("power".into()), ..CallQuery::default() },
        CallQuery { until_unix_ms: Some(4_000), ..CallQuery::default() },
        CallQuery { until_runtime_ms: Some(4_000), ..CallQuery::default() },
    ] {
        assert_eq!(chains(&search(&data, None, query.clone())), [(4, vec![0])], "{query:?}");
    }
}

#[test]
fn a_cause_is_found_also_in_the_next_file() {
    let data = Data::new();
    let bodies = [reading(0), room(1, "19.5"), heater(2, 0, Vec::new()), room(0, "19.9")];
    for (number, body) in (0..).zip(bodies) {
        let from_unix_ms = number * 1000;
        let head = BlockHeader {
            number,
            from_unix_ms,
            until_unix_ms: from_unix_ms + 1000,
            ..BlockHeader::default()
        };
        let mut block = Block::empty(head);
        block.body = body;
        append(&JournalDirectory::new(data.path()), &block, wall_ms() + number / 3 * DAY_MS);
    }
    assert_eq!(JournalDirectory::new(data.path()).list().unwrap().len(), 2);

    let found = search(&data, None, CallQuery { until_unix_ms: Some(2_000), ..CallQuery::default() });
    assert_eq!(chains(&found)[0], (2, vec![0]));
}

#[test]
fn a_cause_that_the_journal_lacks_is_unknown_and_a_batch_ends_the_chain() {
    let of_old_release = call(3, Some("room"), "x", "cold", Vec::new());
    let batch = changed(&caused(&call(4, Some("x"), "room", "", Vec::new()), 4, Some(2)), |call| {
        call.messages.push(call.messages[0].clone());
    });
    let calls = [room(0, "19.9"), heater(2, 1, Vec::new()), of_old_release, batch, heater(5, 4, Vec::new())];
    let found =
        search(&stored([&calls[..], &[heater(6, 0, Vec::new())]].concat()), None, CallQuery::default());

    assert_eq!(chains(&found), [(6, vec![0]), (5, vec![4]), (3, vec![]), (2, vec![])]);
    let unknown: Vec<_> = found.calls.iter().map(|call| call.has_unknown_cause).collect();
    assert_eq!(unknown, [false, true, true, true]);
}

#[test]
fn an_answer_that_the_node_has_sent_is_caused_by_the_call_that_asked() {
    let question = caused(&call(0, None, "x", "ask", sends("room", "warm?", None)), 0, None);
    let answer = changed(&heater(1, 0, Vec::new()), |call| {
        call.messages[0].value.typename = fogfun_core::value::question::ANSWER_TYPENAME.into();
    });
    let found = search(&stored(vec![question, answer]), None, CallQuery::default());
    assert_eq!((chains(&found)[0].clone(), found.calls[0].has_unknown_cause), ((1, vec![0]), false));
}

#[test]
fn each_failure_shows_the_traceback_of_its_site() {
    let failure = |second, id, site, traceback: Option<&str>| {
        changed(&call(second, None, id, "", Vec::new()), |call| {
            call.outcome = RecordedOutcome::Failed("no".into());
            call.site = Some(site);
            call.traceback = traceback.map(str::to_owned);
        })
    };
    let data = stored(vec![
        failure(0, "other", 1, Some("one")),
        failure(1, "x", 2, Some("two")),
        failure(2, "x", 1, None),
        failure(3, "x", 3, None),
    ]);
    let found = search(&data, None, CallQuery::default());
    let tracebacks: Vec<_> = found.calls.iter().map(|call| call.traceback.as_deref()).collect();
    assert_eq!(tracebacks, [None, Some("one"), Some("two")]);
}

#[test]
fn calls_of_one_millisecond_are_told_apart_by_their_rank() {
    let calls = [
        room(0, "19.9"),
        caused(&room(0, "19.5"), 1, None),
        caused(&heater(0, 0, Vec::new()), 2, Some(0)),
        caused(&heater(0, 0, Vec::new()), 3, Some(1)),
    ];
    let found = search(&stored(vec![calls.concat()]), None, CallQuery::default());
    let ranks: Vec<_> = found.calls.iter().map(|call| (call.rank, call.causes[0].rank)).collect();
    assert_eq!(ranks, [(0, 0), (1, 1)]);
}

/// Two rooms send equal messages to a heater, which passes some of them on to `x`.
#[derive(Default)]
struct RandomHistory {
    /// One call for each second.
    calls: Vec<Vec<u8>>,
    /// The waiting messages of the heater and of `x`: each one's sender, and the seconds of its causes.
    mailboxes: [VecDeque<(&'static str, Vec<u64>)>; 2],
    /// The second of each call of `x`, and those of its causes, the newest first.
    chains: Vec<(u64, Vec<u64>)>,
    /// The seconds of the calls that have changed `power` of `x`.
    switches: Vec<u64>,
}

impl RandomHistory {
    fn draw(random: &mut fastrand::Rng) -> Self {
        let mut history = Self::default();
        for _ in 0..random.usize(1..8) {
            let mut readings = random.usize(1..6);
            while readings > 0 || history.mailboxes.iter().any(|mailbox| !mailbox.is_empty()) {
                match random.u8(..4) {
                    0 => history.call_heater(random.bool()),
                    1 => history.call_x(random.bool()),
                    _ if readings > 0 => {
                        history.call_room(if random.u8(..4) == 0 { "hall" } else { "room" });
                        readings -= 1;
                    }
                    _ => {}
                }
            }
        }
        history
    }

    fn call_room(&mut self, id: &'static str) {
        let second = self.calls.len() as u64;
        self.calls.push(caused(
            &call(second, None, id, "reading", sends("heater", "cold", None)),
            second,
            None,
        ));
        self.mailboxes[0].push_back((id, vec![second]));
    }

    fn call_heater(&mut self, passes_on: bool) {
        let second = self.calls.len() as u64;
        let Some((sender, causes)) = self.mailboxes[0].pop_front() else { return };
        let effects = if passes_on { sends("x", "on", None) } else { Vec::new() };
        self.calls.push(caused(
            &call(second, Some(sender), "heater", "cold", effects),
            second,
            Some(causes[0]),
        ));
        if passes_on {
            self.mailboxes[1].push_back(("heater", [vec![second], causes].concat()));
        }
    }

    fn call_x(&mut self, switches: bool) {
        let second = self.calls.len() as u64;
        let Some((sender, causes)) = self.mailboxes[1].pop_front() else { return };
        let effects = Vec::from_iter(switches.then(|| state("power", "true", None, Some("false"))));
        self.calls.push(caused(&call(second, Some(sender), "x", "on", effects), second, Some(causes[0])));
        self.chains.insert(0, (second, causes));
        if switches {
            self.switches.push(second);
        }
    }
}

#[test]
fn each_search_names_the_true_causes_in_a_random_history() {
    for seed in 0..200 {
        let mut random = fastrand::Rng::with_seed(seed);
        let history = RandomHistory::draw(&mut random);
        let data = stored(history.calls.chunks(random.usize(2..12)).map(<[_]>::concat).collect());
        let end = random.u64(..history.calls.len() as u64);

        let check = |query: CallQuery, is_listed: &dyn Fn(u64) -> bool| {
            let expected: Vec<_> =
                history.chains.iter().filter(|(second, _)| is_listed(*second)).cloned().collect();
            assert_eq!(chains(&search(&data, None, query.clone())), expected, "seed {seed}, {query:?}");
        };
        let all = CallQuery::default;
        check(all(), &|_| true);
        check(CallQuery { text: Some("power".into()), ..all() }, &|second| {
            history.switches.contains(&second)
        });
        check(CallQuery { last_change_of: Some("power".into()), ..all() }, &|second| {
            history.switches.last() == Some(&second)
        });
        check(CallQuery { until_runtime_ms: Some(end * 1000), ..all() }, &|second| second <= end);
        check(CallQuery { until_unix_ms: Some(end * 1000), ..all() }, &|second| second <= end);
        check(CallQuery { since_unix_ms: Some(end * 1000), ..all() }, &|second| second >= end);
    }
}

#[test]
fn an_alarm_keeps_its_cause_when_the_budget_is_spent() {
    const BYTES_MAX: u64 = 2 * 1024 * 1024;
    let data = Data::new();
    let writer = begin(&data, BYTES_MAX, 1);
    let mut random = fastrand::Rng::with_seed(1);
    let mut reading = |text: &str, id: u64| {
        let noise: String = std::iter::repeat_with(|| random.alphanumeric()).take(800).collect();
        let call = call(0, None, "room", &format!("{text} {noise}"), sends("x", "cold", None));
        changed(&call, |call| call.id = CallId::new(id))
    };

    for round in 0..24 * 12 {
        let id = data.now().boot_ms * 1000 + 1;
        let mut calls: Vec<_> = (1..20).map(|number| reading("usual", id + number)).collect();
        if round % 6 == 2 {
            let alarm = changed(&call(0, Some("room"), "x", "alarm!", Vec::new()), |call| {
                call.is_rare = Some(true);
                call.messages[0].cause = CallId::new(id);
            });
            // The cause may be handed over after its effect.
            let mut pair = [reading("smoke", id), alarm];
            pair.rotate_left(round / 6 % 2);
            calls.extend(pair);
        }
        writer.append(&at_present(&data, &calls.concat()));
        data.pass(SEGMENT_MS / 3);
        writer.write_due();
    }

    assert!(writer.status().unwrap().stored_bytes <= BYTES_MAX / 2);
    let all = CallQuery { calls_max: Some(1_000), ..CallQuery::default() };
    let alarms = search(&data, Some(&writer), all.clone()).calls;
    assert_eq!(alarms.iter().filter(|alarm| alarm.causes.len() == 1).count(), 48);
    let smoke =
        search_for("room", &data, Some(&writer), CallQuery { text: Some("smoke".into()), ..all }).calls;
    assert!(smoke.iter().filter(|call| call.left_out == 1).count() > 10);
}

#[test]
fn a_long_chain_says_that_it_is_cut() {
    let step = |second| caused(&call(second, Some("x"), "x", "again", Vec::new()), second, Some(second - 1));
    let data = stored(vec![(1..40).flat_map(step).collect()]);
    let last = search(&data, None, CallQuery::default()).calls.remove(0);
    assert_eq!((last.causes.len(), last.has_more_causes, last.has_unknown_cause), (16, true, false));
}

#[test]
fn the_last_method_of_an_ended_object_is_caused_by_its_own_ending() {
    let object = |second: u64| format!("{{\"name\": \"{:x}-1f\", \"values\": []}}\n", second * 1_000_000);
    let ending = |second, before: Option<&str>| {
        let after = format!("{}{}", before.unwrap_or_default(), object(second));
        let effects =
            vec![state(ended::STATE, &after, None, before), RecordedEffect::Cancel(END_TOKEN.into())];
        call(second, None, "x", "end", effects)
    };
    let answer = caused(&call(3, Some("bank"), "x", "answer", Vec::new()), 3, None);
    let last = changed(&caused(&call(4, Some("x"), "x", "", Vec::new()), 4, Some(3)), |call| {
        call.messages[0].value = TypedValue::new(ended::TYPENAME, object(1).as_bytes());
    });

    let data = stored(vec![ending(1, None), ending(2, Some(&object(1))), answer, last]);
    assert_eq!(chains(&search(&data, None, CallQuery::default()))[0], (4, vec![1]));
}
