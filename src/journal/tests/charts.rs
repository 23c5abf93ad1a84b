//! A chart shows the recorded values, whatever the search.

use fogfun_core::admin::AdminValue;
use fogfun_core::admin::objects::Declarations;
use fogfun_core::journal::StoredState;
use fogfun_core::state::value::to_cbor;
use fogfun_core::value::json::JSON_TYPENAME;
use serde_json::json;

use super::*;

/// The seconds and values of a number, the oldest first.
type Line = Vec<(u64, Option<f64>)>;

/// Searches the calls with charts, at the second `now`. The class has `set_point`, whose default is 20, and
/// `level`, whose default is `None`.
fn charted(calls: &[Vec<u8>], now: u64, query: CallQuery) -> IdCalls {
    let data = stored(vec![calls.concat()]);
    data.set_now(ClockReading { unix_ms: now * 1000, boot_ms: now * 1000 });
    let twenty = AdminValue::new(JSON_TYPENAME, b"20").bytes;
    let fields = json!([
        { "name": "set_point", "state": "set_point", "typename": JSON_TYPENAME, "default": twenty },
        { "name": "level", "state": "level", "typename": JSON_TYPENAME },
        { "name": "price", "state": "price", "typename": JSON_TYPENAME, "kind": "Decimal" },
    ]);
    let declared = json!({ "objects": { "a/f": { "fields": fields } } });
    fs::write(data.path().join(Declarations::FILE_NAME), declared.to_string()).unwrap();
    search(&data, None, CallQuery { has_series: true, ..query })
}

fn line(found: &IdCalls, name: &str) -> Line {
    let points = &found.series.iter().find(|series| series.name == name).unwrap().points;
    let number = |text: &String| text.parse().unwrap();
    points.iter().rev().map(|point| (point.unix_ms / 1000, point.number.as_ref().map(number))).collect()
}

fn write(second: u64, name: &str, before: Option<&str>, after: &str) -> Vec<u8> {
    call(second, None, "x", "", vec![state(name, after, None, before)])
}

fn write_typed(name: &str, value: impl Into<TypedValue>) -> RecordedEffect {
    let TypedValue { typename, value, .. } = value.into();
    let after = StateValue {
        typename,
        value: value.unwrap(),
        expires_at_ms: None,
        unknown_fields: UnknownFields::NONE,
    };
    RecordedEffect::State {
        name: name.into(),
        subkey: Some(Vec::new().into()),
        before: None,
        after: Some(after),
    }
}

fn delete(name: &str) -> RecordedEffect {
    RecordedEffect::State { name: name.into(), subkey: Some(Vec::new().into()), before: None, after: None }
}

/// One call for each value of `level`, a second apart.
fn levels(first_second: u64, values: &[f64]) -> Vec<Vec<u8>> {
    let write_level = |(second, value): (u64, &f64)| write(second, "level", None, &value.to_string());
    (first_second..).zip(values).map(write_level).collect()
}

#[test]
fn eight_minutes_keep_their_shape_in_a_search_since_midnight() {
    const EVENING: u64 = 20 * 3600;
    let sine =
        |second: u64| (std::f64::consts::TAU * f64::from(u32::try_from(second).unwrap()) / 80.0 + 0.01).sin();
    let seconds = EVENING..EVENING + 480;
    let writes = |second| vec![write_typed("level", sine(second)), write_typed("power", sine(second) > 0.5)];
    let calls: Vec<_> = seconds.clone().map(|second| call(second, None, "x", "", writes(second))).collect();

    let found = charted(&calls, seconds.end, CallQuery { since_unix_ms: Some(0), ..CallQuery::default() });
    let recorded: Line = seconds.map(|second| (second, Some(sine(second)))).collect();
    assert_eq!(line(&found, "level")[..480], recorded);
    let on = TypedValue::from(true);
    let on = Some(AdminValue::new(&on.typename, on.bytes()));
    assert_eq!(found.steps[0].points.iter().filter(|point| point.value == on).count(), 6);
}

#[test]
fn a_thinned_line_has_only_recorded_values_and_keeps_the_extremes_of_each_period() {
    for seed in 0..6 {
        let mut random = fastrand::Rng::with_seed(seed);
        let count = random.usize(1_000..8_000);
        let values: Vec<f64> = std::iter::repeat_with(|| f64::from(random.u32(..))).take(count).collect();
        let query = CallQuery { text: Some("in no call".into()), ..CallQuery::default() };
        let line = line(&charted(&levels(0, &values), 10_000, query), "level");

        assert!((400..=1_200).contains(&line.len()), "{}", line.len());
        assert_eq!((line[0].0, line.last()), (0, Some(&(count as u64 - 1, values.last().copied()))));
        assert!(
            line[1..].iter().all(|(second, value)| *value == Some(values[usize::try_from(*second).unwrap()]))
        );
        for (start, period) in (0..).step_by(200).zip(values.chunks(200)) {
            // A bucket may reach beyond the period, by less than a 200th of the whole.
            let near = line.iter().filter(|(second, _)| (start..start + 280).contains(&(second + 40)));
            let drawn: Vec<f64> = near.filter_map(|(_, value)| *value).collect();
            assert!(period.iter().all(|value| drawn.iter().any(|high| high >= value)), "seed {seed}");
            assert!(period.iter().all(|value| drawn.iter().any(|low| low <= value)), "seed {seed}");
        }
    }
}

#[test]
fn a_spike_and_a_short_outage_survive_among_thousands_of_values() {
    let mut calls = levels(0, &[7.0, 8.0].repeat(2_000));
    calls[1_234] = write(1_234, "level", None, "65535");
    calls[2_345] = write(2_345, "level", None, "null");
    let line =
        line(&charted(&calls, 4_000, CallQuery { since_unix_ms: Some(0), ..CallQuery::default() }), "level");
    assert!(line.contains(&(1_234, Some(65_535.0))) && line.contains(&(2_345, None)));
}

#[test]
fn a_number_begins_with_its_earlier_value_or_its_default() {
    for (before, first) in [(None, 20.0), (Some("18"), 18.0)] {
        let found = charted(
            &[write(1, "level", None, "1"), write(5, "set_point", before, "25"), reading(9)],
            10,
            CallQuery::default(),
        );
        assert_eq!(line(&found, "set_point"), [(1, Some(first)), (5, Some(25.0)), (9, Some(25.0))]);
    }
}

#[test]
fn a_number_that_is_set_when_its_object_is_created_has_never_had_its_default() {
    let removal = call(3, None, "x", "", ["set_point", "level", "price"].map(delete).into());
    let calls = [
        baseline("x"),
        write(0, "set_point", None, "25"),
        removal,
        write(6, "set_point", None, "26"),
        reading(9),
    ];
    let expected = [(0, Some(25.0)), (3, None), (6, Some(26.0)), (9, Some(26.0))];
    assert_eq!(line(&charted(&calls, 10, CallQuery::default()), "set_point"), expected);
}

#[test]
fn a_number_ends_with_none_and_with_its_expiry() {
    let expiring = call(5, None, "x", "", vec![state("level", "3", Some(7_000), Some("null"))]);
    let calls =
        [write(1, "level", Some("1"), "1"), write(3, "level", Some("1"), "null"), expiring, reading(9)];
    let expected = [(1, Some(1.0)), (3, None), (5, Some(3.0)), (7, None), (9, None)];
    assert_eq!(line(&charted(&calls, 10, CallQuery::default()), "level"), expected);
}

#[test]
fn a_removed_object_has_no_value_until_a_call_creates_it_again() {
    let removal = call(3, None, "x", "", ["set_point", "level", "price"].map(delete).into());
    let calls = [
        write(1, "set_point", Some("25"), "25"),
        removal,
        reading(4),
        write(6, "level", None, "1"),
        reading(9),
    ];
    let found = charted(&calls, 10, CallQuery::default());
    assert_eq!(line(&found, "set_point"), [(1, Some(25.0)), (3, None), (6, Some(20.0)), (9, Some(20.0))]);
}

#[test]
fn a_field_that_is_deleted_alone_returns_to_its_default() {
    let mut reset = state("set_point", "", None, Some("25"));
    if let RecordedEffect::State { after, .. } = &mut reset {
        *after = None;
    }
    let calls = [write(1, "set_point", Some("25"), "25"), call(3, None, "x", "", vec![reset]), reading(9)];
    let found = charted(&calls, 10, CallQuery::default());
    assert_eq!(line(&found, "set_point"), [(1, Some(25.0)), (3, Some(20.0)), (9, Some(20.0))]);
}

#[test]
fn a_text_of_digits_is_no_number_but_a_decimal_is_one() {
    let effects = vec![
        write_typed("serial", "00123"),
        write_typed("code", "123"),
        state("price", r#""1.50""#, None, None),
    ];
    let found = charted(&[call(1, None, "x", "", effects)], 10, CallQuery::default());
    assert_eq!(found.series.len(), 1);
    assert_eq!(line(&found, "price").last(), Some(&(1, Some(1.5))));
}

#[test]
fn the_reply_names_the_states_that_have_no_chart() {
    let effects = (0..26).map(|number| write_typed(&format!("n{number}"), number)).collect();
    let found = charted(&[call(1, None, "x", "", effects)], 10, CallQuery::default());
    assert_eq!((found.series.len(), found.uncharted), (24, vec!["n24".to_owned(), "n25".to_owned()]));
}

#[test]
fn the_charts_have_the_gaps_before_the_listed_calls() {
    let mut calls = levels(0, &[1.0; 10]);
    calls[2].clear();
    JournalEntry { runtime_us: 2_000_000, ..JournalEntry::gap(2_000, 2_500, GapCause::Overload) }
        .append_to(&mut calls[2]);
    let found =
        charted(&calls, 10, CallQuery { since_unix_ms: Some(0), calls_max: Some(2), ..CallQuery::default() });
    assert_eq!((found.gaps.len(), found.chart_gaps.len()), (0, 1));
}

#[test]
fn a_period_that_begins_after_a_removal_shows_no_default() {
    let removal = call(3, None, "x", "", ["set_point", "level", "price"].map(delete).into());
    let calls =
        [baseline("x"), write(1, "set_point", None, "25"), removal, write(6, "set_point", None, "26")];
    let found = charted(&calls, 10, CallQuery { since_unix_ms: Some(4_000), ..CallQuery::default() });
    assert_eq!(line(&found, "set_point"), [(6, Some(26.0)), (6, Some(26.0))]);
}

#[test]
fn a_steady_field_has_a_flat_line_until_it_expires() {
    let expiring = call(2, None, "x", "", vec![state("level", "3", Some(8_000), None)]);
    let calls =
        [baseline("x"), write(1, "set_point", None, "25"), expiring, reading(5), reading(7), reading(9)];
    for query in [
        CallQuery { since_unix_ms: Some(4_000), ..CallQuery::default() },
        CallQuery { calls_max: Some(2), ..CallQuery::default() },
    ] {
        let found = charted(&calls, 10, query);
        assert_eq!(line(&found, "set_point"), [(5, Some(25.0)), (9, Some(25.0))]);
        assert_eq!(line(&found, "level"), [(5, Some(3.0)), (8, None), (9, None)]);
    }
}

fn baseline_at(second: u64, states: Option<&[(&str, &str)]>) -> Vec<u8> {
    let stored = |(name, value): &(&str, &str)| {
        let RecordedEffect::State { after, .. } = state(name, value, None, None) else { unreachable!() };
        StoredState { name: (*name).to_owned(), subkey: Vec::new().into(), value: after.unwrap() }
    };
    let states = states.map(|states| states.iter().map(stored).collect());
    let event = JournalEvent::Baseline(StateBaseline { address: address("x"), states, timers: Vec::new() });
    to_cbor(&JournalEntry { runtime_us: second * 1_000_000, unix_ms: second * 1000, event })
}

/// The value of `level` at each of the seconds from 1 to 9. It is 1 from the start, and the journal has a gap
/// at the second 4.
fn levels_around_a_gap(before: Vec<u8>, after: &[Vec<u8>]) -> Vec<Option<f64>> {
    let gap =
        JournalEntry { runtime_us: 4_000_000, ..JournalEntry::gap(4_000, 5_000, GapCause::Interrupted) };
    let calls = [&[before, reading(3), to_cbor(&gap)], after, &[reading(9)]].concat();
    let line = line(&charted(&calls, 10, CallQuery::default()), "level");
    (1..=9).map(|second| line.iter().rfind(|(at, _)| *at <= second).and_then(|(_, value)| *value)).collect()
}

#[test]
fn beyond_a_gap_a_line_has_the_true_value_or_none() {
    let written = write(1, "level", None, "1");
    let steady = [baseline_at(1, Some(&[("level", "1")])), reading(1)].concat();
    let one_then = |later: [Option<f64>; 5]| [&[Some(1.0); 4][..], &later].concat();

    for before in [written, steady] {
        let around = |after: &[Vec<u8>]| levels_around_a_gap(before.clone(), after);
        let two = baseline_at(6, Some(&[("level", "2")]));
        assert_eq!(around(&[two.clone(), reading(6)]), one_then([Some(2.0); 5]));
        assert_eq!(around(&[baseline_at(6, Some(&[("set_point", "5")])), reading(6)]), one_then([None; 5]));
        assert_eq!(around(&[baseline_at(6, None), reading(6)]), one_then([None; 5]));

        let second_gap =
            JournalEntry { runtime_us: 6_000_000, ..JournalEntry::gap(6_000, 7_000, GapCause::Lost) };
        let after_both = [to_cbor(&second_gap), baseline_at(8, Some(&[("level", "3")])), reading(8)];
        assert_eq!(around(&after_both), one_then([None, None, Some(3.0), Some(3.0), Some(3.0)]));

        let back_to_one = write(8, "level", Some("2"), "1");
        assert_eq!(around(&[two, reading(6), back_to_one]), one_then([2.0, 2.0, 2.0, 1.0, 1.0].map(Some)));
    }
}
