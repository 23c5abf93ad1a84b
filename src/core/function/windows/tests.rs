use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use jiff::civil::date;

use super::*;
use crate::function::testing::Harness;
use crate::function::{Handlers, StatefulFunction};
use crate::limits::VALUE_BYTES_DEFAULT;
use crate::value::{Address, TypeName};

const MINUTE: i64 = 60;
const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;
/// 2027-03-01T12:00:00Z. The times of these tests are seconds.
const NOON: i64 = 1_803_902_400;

const ROOM: TypeName = TypeName::from_static("a/room");
const OUT: TypeName = TypeName::from_static("a/out");
const HOURS: Windows = Windows::tumbling("hours", Duration::from_secs(3_600));

const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";
const KATHMANDU: &str = "<+0545>-5:45";
/// Summer time adds half an hour.
const LORD_HOWE: &str = "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0";
/// One midnight is skipped, and another one repeats.
const HAVANA: &str = "CST5CDT,M3.2.0/0,M11.1.0/1";
/// The hour before a midnight repeats.
const SANTIAGO: &str = "<-04>4<-03>,M9.1.6/24,M4.1.6/24";
const CHANGES: [(&str, &str); 9] = [
    (BERLIN, "2027-03-28T01:00Z"),
    (BERLIN, "2027-10-31T01:00Z"),
    (KATHMANDU, "2027-03-01T00:00Z"),
    (LORD_HOWE, "2027-04-03T15:00Z"),
    (LORD_HOWE, "2027-10-02T15:30Z"),
    (HAVANA, "2027-03-14T05:00Z"),
    (HAVANA, "2027-11-07T05:00Z"),
    (SANTIAGO, "2027-04-04T03:00Z"),
    (SANTIAGO, "2027-09-05T04:00Z"),
];

fn seconds(seconds: i64) -> Duration {
    Duration::from_secs(seconds.try_into().unwrap())
}

fn unix(text: &str) -> i64 {
    text.parse::<Timestamp>().unwrap().as_second()
}

fn zoned(time: i64, zone: &TimeZone) -> ZonedDateTime {
    Timestamp::from_second(time).unwrap().to_zoned_datetime(zone.clone())
}

fn attic() -> Address {
    Address::new(ROOM, "attic").unwrap()
}

/// A number as text, so that it may be NaN, and its time.
#[derive(Serialize, Deserialize)]
struct Reading(String, Option<i64>);

crate::json_value!(Reading, "a/reading");

/// What a test shares with its function.
struct Shared {
    windows: Windows,
    closed: Vec<Window>,
    refusal: Option<WindowError>,
    /// Only on a node do sliding windows keep [`steps`].
    is_on_node: bool,
}

/// A function that catches refusals, and whose windows a test can replace.
struct Function(Arc<Mutex<Shared>>);

impl StatefulFunction for Function {
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        if self.0.lock().unwrap().is_on_node {
            context.pretend_node();
        }
        let windows = self.0.lock().unwrap().windows.clone();
        if let Ok(Reading(number, time)) = message.get() {
            let added = match time {
                Some(time) => windows.add_at(context, Timestamp::from_second(time)?, number.parse()?),
                None => windows.add(context, number.parse()?),
            };
            self.0.lock().unwrap().refusal = added.err();
            return Ok(());
        }
        if let Ok(text) = message.get::<String>() {
            let time = windows.parse_time(context, &text)?;
            return Ok(windows.add_at(context, time, time.as_millisecond() as f64)?);
        }
        let shared = Arc::clone(&self.0);
        let mut handlers = Handlers::new().on_window(&windows, move |_, window| {
            shared.lock().unwrap().closed.push(window);
            Ok(())
        });
        handlers.invoke(context, message)
    }
}

/// One id with windows, in a harness.
struct Room {
    harness: Harness<Function>,
    shared: Arc<Mutex<Shared>>,
    zone: TimeZone,
    now: i64,
}

impl Room {
    fn new(windows: Windows) -> Self {
        Self::at(windows, NOON, TimeZone::UTC)
    }

    fn at(windows: Windows, now: i64, zone: TimeZone) -> Self {
        let shared = Shared { windows, closed: Vec::new(), refusal: None, is_on_node: false };
        let shared = Arc::new(Mutex::new(shared));
        let mut room = Self { harness: Harness::new(Function(Arc::clone(&shared))), shared, zone, now };
        room.set_clock(0);
        room
    }

    fn try_add(&mut self, number: f64, time: Option<i64>) -> Result<(), WindowError> {
        self.harness.invoke(&attic(), Reading(number.to_string(), time)).unwrap();
        self.shared.lock().unwrap().refusal.take().map_or(Ok(()), Err)
    }

    fn add(&mut self, time: impl Into<Option<i64>>) {
        self.try_add(1.0, time.into()).unwrap();
    }

    /// Adds a reading whose time is text without an offset. Its number is that time as the windows read it.
    fn add_local(&mut self, time: i64) {
        self.harness.invoke(&attic(), zoned(time, &self.zone).datetime().to_string()).unwrap();
    }

    fn is_late(&mut self, time: i64) -> bool {
        matches!(self.try_add(1.0, Some(time)), Err(WindowError::Late(_)))
    }

    fn wait(&mut self, time: i64) {
        self.harness.advance_windows(seconds(time)).unwrap();
        self.now += time;
    }

    /// Lets time pass without firing a timer. The next `wait` fires those that are overdue.
    fn stay_down(&mut self, time: i64) {
        self.harness.advance(seconds(time));
        self.now += time;
    }

    /// Moves the node's wall clock, which timers do not follow.
    fn set_clock(&mut self, step: i64) {
        self.now += step;
        self.harness.set_now(&zoned(self.now, &self.zone));
    }

    fn load(&mut self, windows: Windows) {
        self.shared.lock().unwrap().windows = windows;
    }

    fn on_node(self) -> Self {
        self.shared.lock().unwrap().is_on_node = true;
        self
    }

    fn closed(&self) -> Vec<Window> {
        self.shared.lock().unwrap().closed.clone()
    }

    /// The start of each closed window in minutes after noon, and its count.
    fn counts(&self) -> Vec<(i64, u64)> {
        let minutes = |window: &Window| (window.start.timestamp().as_second() - NOON) / MINUTE;
        self.closed().iter().map(|window| (minutes(window), window.value.count)).collect()
    }

    fn state(&mut self) -> String {
        let states = self.harness.state(&attic());
        let stored = |name| Some(&states.get(name)?.values().next()?.value[..]);
        let windows = stored("hours").unwrap();
        let joined = stored("_step_hours").and_then(|step| steps::with_step(windows, step));
        String::from_utf8(joined.unwrap_or_else(|| windows.to_vec())).unwrap()
    }
}

#[test]
fn a_step_takes_no_reading_after_a_change_of_the_zone() {
    let mut room = Room::new(Windows::sliding("hours", seconds(4 * HOUR), seconds(HOUR))).on_node();
    room.add(None);
    room.add(None);
    room.zone = TimeZone::posix(KATHMANDU).unwrap();
    room.set_clock(0);
    room.wait(20 * MINUTE);
    room.add(None);
    room.wait(DAY);

    let in_new_zone = room.counts().into_iter().filter(|(start, _)| start % 60 != 0);
    assert_eq!(Vec::from_iter(in_new_zone), [(-165, 1), (-105, 1), (-45, 1), (15, 1)]);
}

#[test]
fn a_step_that_a_late_reading_begins_takes_no_reading_of_the_next_step() {
    let mut room = Room::new(Windows::sliding("hours", seconds(5 * HOUR), seconds(HOUR))).on_node();
    room.add(NOON);
    room.wait(HOUR + 10 * MINUTE);
    assert_eq!(room.counts(), [(-240, 1)]);

    room.add(NOON + 40 * MINUTE);
    room.add(room.now);
    room.wait(DAY);
    assert_eq!(room.counts(), [(-240, 1), (-180, 3), (-120, 3), (-60, 3), (0, 3), (60, 1)]);
}

#[test]
fn a_logger_that_uploads_in_batches_needs_a_silence_and_no_lateness() {
    let upload = |room: &mut Room| {
        let first = room.now - 6 * HOUR + 15 * MINUTE;
        (0..24).try_for_each(|quarter| room.try_add(1.0, Some(first + quarter * 15 * MINUTE)))
    };
    let mut hasty = Room::new(HOURS);
    upload(&mut hasty).unwrap();
    hasty.wait(6 * HOUR);
    assert!(upload(&mut hasty).unwrap_err().to_string().contains("`with_silence`"));

    let mut room = Room::new(HOURS.with_silence(seconds(7 * HOUR)));
    upload(&mut room).unwrap();
    room.wait(6 * HOUR);
    upload(&mut room).unwrap();
    room.wait(0);
    assert_eq!(room.counts()[1..], Vec::from_iter((-5..6).map(|hour| (60 * hour, 4))));
    assert!(upload(&mut room).unwrap_err().to_string().contains("if uploads overlap"));
    room.wait(8 * HOUR);
    assert_eq!(room.counts().last(), Some(&(360, 1)));
}

#[test]
fn a_silent_device_has_its_window_closed_once_after_the_lateness() {
    let mut room = Room::new(HOURS.with_lateness(seconds(MINUTE)));
    room.add(None);
    room.wait(HOUR + 59);
    room.add(NOON);
    assert_eq!(room.counts(), []);
    room.wait(1);
    assert_eq!(room.counts(), [(0, 2)]);
    assert!(room.is_late(NOON));
    room.wait(7 * DAY);
    assert_eq!(room.counts(), [(0, 2)]);
}

#[test]
fn the_state_and_the_messages_keep_their_bytes() {
    let mut room = Room::new(HOURS);
    room.add(None);
    let value = r#"{"count":1,"sum":1.0,"min":1.0,"max":1.0,"first":1.0,"last":1.0,"first_time":1803902400000,"last_time":1803902400000}"#;
    let window = format!(r#"{{"start":1803902400000,"end":1803906000000,"value":{value}}}"#);
    let timer = r#"{"clock":1803906000000,"due":1803906000000}"#;
    let state = format!(
        r#"{{"clock":1803902400000,"closed_until":1803902400000,"lag":0,"open":[{window}],"timer":{timer}}}"#
    );
    assert_eq!(room.state(), state);
    let timer = TypedValue::new(MESSAGE_TYPENAME, &br#"{"windows":"hours","due":1803906000000}"#[..]);
    let effects = room.harness.invoke(&attic(), timer).unwrap();
    let closed = format!(r#"{{"windows":"hours","closed":{window}}}"#);
    assert_eq!(effects.messages[0].argument.bytes(), closed.as_bytes());
}

#[test]
fn most_readings_set_no_timer() {
    let mut room = Room::new(HOURS);
    room.add(None);
    for _ in 0..100 {
        room.wait(7);
        assert_eq!(room.harness.invoke(&attic(), Reading("1".into(), None)).unwrap().delayed, []);
    }
}

#[test]
fn a_backlog_fills_its_windows_if_it_begins_within_two_minutes_of_the_overdue_timer() {
    for pause in [None, Some(119)] {
        let mut room = Room::new(HOURS);
        room.add(NOON);
        room.stay_down(DAY);
        if let Some(pause) = pause {
            room.wait(pause);
        }
        for minute in 1..24 * 60 {
            room.add(NOON + minute * MINUTE);
            room.wait(1);
            assert!(room.state().len() < 400);
        }
        room.wait(HOUR);
        assert_eq!(room.counts(), (0..24).map(|hour| (60 * hour, 60)).collect::<Vec<_>>());
    }
}

#[test]
fn a_backlog_after_those_minutes_is_late_only_for_the_window_that_was_open() {
    let mut room = Room::new(HOURS);
    room.add(NOON);
    room.stay_down(DAY);
    room.wait(2 * MINUTE);
    assert!(room.is_late(NOON + 59 * MINUTE));
    for minute in 60..180 {
        room.add(NOON + minute * MINUTE);
    }
    room.wait(HOUR);
    assert_eq!(room.counts(), [(0, 1), (60, 60), (120, 60)]);
}

#[test]
fn a_timer_that_waited_behind_readings_closes_nothing() {
    let mut room = Room::new(HOURS);
    room.add(NOON);
    room.stay_down(HOUR + 2 * MINUTE);
    room.add(NOON + MINUTE);
    let due_ms = Some((NOON + HOUR + 2 * MINUTE) * 1_000);
    let outdated = encode(&Message::<Summary> { due_ms, ..Message::new(HOURS.name) });
    assert!(room.harness.invoke(&attic(), outdated).unwrap().is_empty());
}

#[test]
fn a_short_outage_across_the_end_of_a_window_loses_no_reading() {
    let mut room = Room::new(Windows::tumbling("hours", seconds(MINUTE)));
    room.wait(58);
    room.add(NOON + 58);
    room.wait(2 * MINUTE);
    for second in 59..=178 {
        room.add(NOON + second);
    }
    room.wait(HOUR);
    assert_eq!(room.counts(), [(0, 2), (1, 60), (2, 59)]);
}

#[test]
fn the_windows_of_a_silent_device_with_a_clock_wait_two_minutes_only_once() {
    let mut room = Room::new(Windows::sliding("hours", seconds(2 * HOUR), seconds(HOUR)));
    room.add(NOON);
    room.wait(HOUR + 119);
    assert_eq!(room.counts(), []);
    room.wait(1);
    assert_eq!(room.counts(), [(-60, 1)]);
    room.wait(HOUR);
    assert_eq!(room.counts(), [(-60, 1), (0, 1)]);
}

#[test]
fn a_late_reading_names_the_end_of_its_window() {
    let mut room = Room::new(HOURS);
    room.wait(31);
    room.add(None);
    let error = room.try_add(1.0, Some(NOON - 2 * HOUR)).unwrap_err().to_string();
    assert!(error.contains("no retry") && error.contains("ends at 2027-03-01T11:00:00"), "{error}");
}

#[test]
fn one_stray_time_costs_a_slow_clock_or_a_backlog_no_reading() {
    for pause in [10 * MINUTE, 0] {
        for stray in [None, Some(NOON + 20 * HOUR)] {
            let mut room = Room::new(HOURS);
            for index in 0..18 {
                room.add(NOON - 3 * HOUR + index * 10 * MINUTE);
                if index == 2 {
                    room.add(stray);
                }
                room.wait(pause);
            }
            room.wait(2 * DAY);
            let own = if stray.is_some() { 20 * 60 } else { 0 };
            assert_eq!(room.counts(), [(-180, 6), (-120, 6), (-60, 6), (own, 1)]);
        }
    }
}

#[test]
fn the_reading_after_a_leap_confirms_it() {
    let mut room = Room::new(HOURS);
    room.add(NOON - 5 * HOUR);
    room.add(NOON);
    room.wait(0);
    assert_eq!(room.counts(), []);
    room.add(NOON);
    room.wait(0);
    assert_eq!(room.counts(), [(-300, 1)]);
}

#[test]
fn the_window_of_a_leap_of_years_closes_about_a_day_later() {
    let mut room = Room::new(HOURS);
    room.add(NOON - 1_000 * DAY);
    room.add(NOON);
    room.wait(DAY + 3 * HOUR);
    assert_eq!(room.counts().len(), 2);
}

#[test]
fn strays_cannot_fill_the_state() {
    let mut room = Room::new(Windows::sliding("hours", seconds(100), seconds(1)));
    for index in 0..20 {
        room.is_late(NOON - DAY + index);
        room.add(NOON - HOUR + 100 * index);
        assert!(room.state().matches("start").count() <= 600);
    }
}

#[test]
fn a_reading_from_the_future_closes_no_window() {
    let mut room = Room::new(HOURS);
    room.add(NOON);
    room.add(NOON + 20 * HOUR);
    room.add(NOON);
    room.wait(DAY);
    assert_eq!(room.counts(), [(0, 2), (20 * 60, 1)]);
}

#[test]
fn a_clock_that_stands_still_keeps_no_window_open() {
    let mut room = Room::new(HOURS);
    for _ in 0..6 {
        room.add(NOON);
        room.wait(10 * MINUTE);
    }
    room.wait(2 * MINUTE);
    assert_eq!(room.counts(), [(0, 6)]);
}

#[test]
fn the_calls_time_is_not_late_after_a_small_step_back() {
    let mut room = Room::new(HOURS);
    room.add(None);
    room.wait(HOUR);
    room.set_clock(-5);
    room.add(None);
    room.wait(HOUR);
    assert_eq!(room.counts(), [(0, 1), (60, 1)]);
}

#[test]
fn an_unusable_reading_is_terminal_and_changes_nothing() {
    let mut room = Room::new(HOURS);
    room.try_add(f64::MAX, None).unwrap();
    let before = room.state();
    for (number, time, reason) in [
        (f64::NAN, NOON, "not a finite number"),
        (f64::NEG_INFINITY, NOON, "not a finite number"),
        (f64::MAX, NOON, "makes the sum of its window infinite"),
        (1.0, 5, "before 2001"),
        (1.0, NOON / 1_000, "check its unit"),
        (1.0, NOON + DAY + 1, "more than a day ahead"),
        (1.0, Timestamp::MAX.as_second(), "more than a day ahead"),
        (1.0, Timestamp::MIN.as_second(), "before 2001"),
    ] {
        let error = FunctionError::from(room.try_add(number, Some(time)).unwrap_err());
        assert!(error.is_terminal() && error.to_string().contains(reason), "{error}");
        assert_eq!(room.state(), before);
    }
}

#[test]
fn impossible_windows_are_refused_where_they_are_declared() {
    let cases = [(0, 0, 0), (420, 420, 0), (5 * HOUR, 5 * HOUR, 0), (HOUR, 2 * HOUR, 0), (0, HOUR, 0)];
    for (size, step, lateness) in
        cases.into_iter().chain([(DAY, 60, 0), (1, 1, 300), (367 * DAY, 367 * DAY, 0)])
    {
        let declare =
            || <Windows>::sliding("a", seconds(size), seconds(step)).with_lateness(seconds(lateness));
        assert!(std::panic::catch_unwind(declare).is_err(), "{size} {step} {lateness}");
    }
}

#[test]
fn the_fullest_state_fits() {
    let mut room = Room::new(Windows::sliding("hours", seconds(300), seconds(1)));
    for time in [NOON, NOON + 300] {
        room.try_add(-1.234_567_890_123_456_7e-300, Some(time)).unwrap();
    }
    assert!(room.state().len() < VALUE_BYTES_DEFAULT * 3 / 4);
    assert!(room.try_add(1.0, Some(NOON + 301)).unwrap_err().to_string().contains("more than 300 steps"));
    room.stay_down(HOUR);
    room.add(None);
    room.wait(0);
    assert_eq!(room.counts().len(), 600);
}

#[test]
fn an_open_window_keeps_its_size_and_gets_its_remaining_readings() {
    let mut room = Room::new(HOURS);
    room.add(None);
    room.wait(40 * MINUTE);
    room.load(Windows::tumbling("hours", seconds(15 * MINUTE)));
    room.add(None);
    room.wait(DAY);
    assert_eq!(room.counts(), [(30, 1), (0, 2)]);
}

#[test]
fn a_longer_lateness_opens_no_closed_window() {
    let mut room = Room::new(HOURS);
    room.add(None);
    room.wait(HOUR);
    room.load(HOURS.with_lateness(seconds(DAY)));
    room.add(None);
    assert!(room.is_late(NOON));
}

#[test]
fn windows_of_one_function_share_neither_timers_nor_handlers() {
    const DOORS: Windows<BTreeMap<String, u32>> = Windows::tumbling("doors", Duration::from_secs(7_200));
    let handlers = Handlers::new()
        .on(|context, door: String| {
            HOURS.add(context, 1.0)?;
            Ok(DOORS.reduce(context, |doors| *doors.entry(door.clone()).or_default() += 1)?)
        })
        .on_window(&HOURS, |context, hour| context.egress(&OUT, hour.value.count.to_string()))
        .on_window(&DOORS, |context, doors| context.egress(&OUT, format!("{:?}", doors.value)));
    let mut harness = Harness::of(handlers);
    for door in ["front", "back", "front"] {
        harness.invoke(&attic(), door).unwrap();
    }
    let effects = harness.advance_windows(seconds(DAY)).unwrap();
    let results: Vec<String> = effects.egress.iter().map(|record| record.value.get().unwrap()).collect();
    assert_eq!(results, ["3", r#"{"back": 1, "front": 2}"#]);
}

#[test]
fn windows_without_a_handler_say_so() {
    let mut harness = Harness::of(Handlers::new().on(|context, number| Ok(HOURS.add(context, number)?)));
    harness.invoke(&attic(), 1.0).unwrap();
    let error = harness.advance_windows(seconds(HOUR)).unwrap_err();
    assert_eq!(error.to_string(), "no handler takes the windows `hours`; add `on_window`");
}

#[test]
fn a_failed_handler_holds_up_no_other_window() {
    let handlers = Handlers::new().on(|context, number| Ok(HOURS.add(context, number)?));
    let mut harness = Harness::of(handlers.on_window(&HOURS, |context, hour| {
        if hour.value.sum == 0.0 { Err("nothing".into()) } else { context.egress(&OUT, hour.value.sum) }
    }));
    harness.invoke(&attic(), 0.0).unwrap();
    harness.advance_windows(seconds(HOUR)).unwrap_err();
    harness.invoke(&attic(), 2.0).unwrap();
    assert_eq!(harness.advance_windows(seconds(HOUR)).unwrap().egress.len(), 1);
}

#[test]
fn hours_and_days_follow_the_local_clock() {
    for (rule, time, size, start, minutes) in [
        (BERLIN, "2027-03-28T12:00Z", DAY, "2027-03-28T00:00+01:00", 23 * 60),
        (BERLIN, "2027-10-31T12:00Z", DAY, "2027-10-31T00:00+02:00", 25 * 60),
        (BERLIN, "2027-10-31T00:30Z", HOUR, "2027-10-31T02:00+02:00", 60),
        (BERLIN, "2027-10-31T01:30Z", HOUR, "2027-10-31T02:00+01:00", 60),
        (BERLIN, "2027-03-28T12:00Z", 7 * DAY, "2027-03-22T00:00+01:00", 167 * 60),
        (KATHMANDU, "2027-03-01T12:00Z", HOUR, "2027-03-01T17:00+05:45", 60),
        (LORD_HOWE, "2027-10-02T15:45Z", HOUR, "2027-10-03T01:00+10:30", 90),
        (HAVANA, "2027-03-14T12:00Z", DAY, "2027-03-14T01:00-04:00", 23 * 60),
        (HAVANA, "2027-11-07T05:30Z", DAY, "2027-11-07T00:00-04:00", 25 * 60),
    ] {
        let zone = TimeZone::posix(rule).unwrap();
        let spans = WindowGrid::new(size * 1_000, size * 1_000).spans_at(unix(time) * 1_000, &zone);
        let expected = unix(start) * 1_000..(unix(start) + minutes * MINUTE) * 1_000;
        assert_eq!(spans, [expected], "{rule} {time}");
    }
}

#[test]
fn an_offset_moves_the_boundaries_on_the_local_clock() {
    for (time, size, offset, start, hours) in [
        ("2027-03-01T04:59Z", 8 * HOUR, 6 * HOUR, "2027-02-28T22:00+01:00", 8),
        ("2027-03-01T05:00Z", 8 * HOUR, 22 * HOUR, "2027-03-01T06:00+01:00", 8),
        ("2027-03-28T02:00Z", 8 * HOUR, 6 * HOUR, "2027-03-27T22:00+01:00", 7),
        ("2027-10-31T04:00Z", DAY, 6 * HOUR, "2027-10-30T06:00+02:00", 25),
        ("2027-10-31T01:00Z", HOUR, HOUR / 2, "2027-10-31T02:30+02:00", 1),
        ("2027-03-03T12:00Z", 7 * DAY, 6 * DAY, "2027-02-28T00:00+01:00", 168),
    ] {
        let windows = Windows::tumbling("hours", seconds(size)).with_offset(seconds(offset));
        let mut room = Room::at(windows, unix(time), TimeZone::posix(BERLIN).unwrap());
        room.add(None);
        room.harness.advance_windows(seconds(size + HOUR)).unwrap();
        let closed = &room.shared.lock().unwrap().closed;
        let span = [&closed[0].start, &closed[0].end].map(|time| time.timestamp().as_second());
        assert_eq!(span, [unix(start), unix(start) + hours * HOUR], "{time}");
    }
}

#[test]
fn a_time_has_the_spellings_of_python() {
    for case in include_str!("../../../../tests/golden/times.jsonl").lines() {
        let case: serde_json::Value = serde_json::from_str(case).unwrap();
        let mut room = Room::at(HOURS, NOON, TimeZone::posix(BERLIN).unwrap());
        if let Err(error) = room.harness.invoke(&attic(), case["text"].as_str().unwrap().to_owned()) {
            assert!(error.is_terminal(), "{case}");
        }
        room.wait(DAY);
        let expected = case["unix_ms"].as_f64().or(case["in_berlin_ms"].as_f64());
        assert_eq!(room.closed().first().map(|window| window.value.first), expected, "{case}");
    }
}

#[test]
fn local_times_count_at_their_moments_through_a_change_of_the_offset() {
    // The first device is live, the second sends a backlog, and the third is silent for an hour at a time.
    for (pause, downtime) in [(5 * MINUTE, 0), (5 * MINUTE, DAY), (HOUR, 0)] {
        for (rule, change) in CHANGES {
            let start = unix(change) - 110 * MINUTE;
            let windows = Windows::tumbling("hours", seconds(5 * MINUTE));
            let mut room = Room::at(windows, start + downtime, TimeZone::posix(rule).unwrap());
            let mut expected = Vec::new();
            for time in (0..48).map(|index| start + index * pause) {
                room.wait((time - room.now).max(0));
                room.add_local(time);
                expected.push(time as f64 * 1e3);
            }
            room.wait(DAY);
            let found: Vec<f64> = room.closed().iter().map(|window| window.value.sum).collect();
            assert_eq!(found, expected, "{change} {pause} {downtime}");
        }
    }
}

#[test]
fn a_weighted_number_holds_through_silence_and_into_the_next_window() {
    let mut room = Room::new(HOURS.weighted());
    for (minutes, watts) in [(30, 0.0), (27, 2_000.0), (126, 0.0)] {
        room.wait(minutes * MINUTE);
        room.try_add(watts, None).unwrap();
    }
    room.wait(DAY);
    let means: Vec<_> = room.closed().iter().map(|hour| (hour.value.mean(), hour.weighted_mean)).collect();
    assert_eq!(means, [(1_000.0, Some(200.0)), (0.0, Some(100.0))]);
}

#[test]
fn a_weighted_mean_is_that_of_each_minute_even_if_readings_are_out_of_order() {
    for seed in 0..20 {
        let mut random = fastrand::Rng::with_seed(seed);
        let windows = Windows::sliding("hours", seconds(HOUR), seconds(20 * MINUTE)).weighted();
        let mut room = Room::at(windows.with_lateness(seconds(5 * HOUR)), NOON + DAY, TimeZone::UTC);
        let draw = |_| (NOON + random.i64(0..600) * MINUTE, f64::from(random.i8(..)));
        let readings: BTreeMap<i64, f64> = (0..100).map(draw).collect();
        for group in Vec::from_iter(readings.clone()).chunks_mut(16) {
            random.shuffle(group);
            for (time, number) in group {
                room.try_add(*number, Some(*time)).unwrap();
            }
        }
        room.wait(2 * DAY);
        assert!(room.closed().len() > 20);
        for window in room.closed() {
            let minutes = (window.start.timestamp().as_second()..).step_by(60).take(60);
            let held: Vec<f64> =
                minutes.filter_map(|time| Some(*readings.range(..=time).next_back()?.1)).collect();
            assert_eq!(
                window.weighted_mean,
                Some(held.iter().sum::<f64>() / held.len() as f64),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn a_reading_behind_sixteen_later_ones_has_no_weight() {
    let mut room = Room::new(HOURS.weighted());
    for minute in 0..20 {
        room.add(NOON + minute * MINUTE);
    }
    room.try_add(22.0, Some(NOON + 1)).unwrap();
    room.wait(DAY);
    assert_eq!((room.closed()[0].value.mean(), room.closed()[0].weighted_mean), (2.0, Some(1.0)));
}

/// This many seeds run without steps, and as many more with them.
const CASES: u64 = 300;

/// Random windows around a change of summer time, and the readings that they have taken.
struct Case {
    seed: u64,
    random: fastrand::Rng,
    size: i64,
    step: i64,
    lateness: i64,
    room: Room,
    /// Each has its time, its number, and the end of the windows that had closed before it.
    readings: Vec<(i64, f64, i64)>,
}

impl Case {
    fn draw(seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let (rule, change) = random.choice(CHANGES).unwrap();
        let step = random.choice([5 * MINUTE, 20 * MINUTE, HOUR, HOUR, 2 * HOUR, 6 * HOUR, DAY]).unwrap();
        let size = step * random.choice([1, 1, 2, 5]).unwrap();
        let lateness = random.choice([0, MINUTE, step, 3 * step]).unwrap();
        let windows =
            Windows::sliding("hours", seconds(size), seconds(step)).with_lateness(seconds(lateness));
        let room = Room::at(windows, unix(change) - random.i64(0..6 * step), TimeZone::posix(rule).unwrap());
        let room = if seed < CASES { room } else { room.on_node() };
        Self { seed, random, size, step, lateness, room, readings: Vec::new() }
    }

    fn pause(&mut self) -> i64 {
        let any = self.random.i64(0..self.step / 2);
        self.random.choice([0, 1, any, self.step / 5]).unwrap()
    }

    fn add(&mut self, time: i64) -> Result<(), WindowError> {
        let number = f64::from(self.random.i32(-50..=50));
        let state = if self.readings.is_empty() { "{}".to_owned() } else { self.room.state() };
        let state: serde_json::Value = serde_json::from_str(&state).unwrap();
        let closed_until = state["closed_until"].as_i64().unwrap_or(0) / 1000;
        self.room.try_add(number, Some(time))?;
        self.readings.push((time, number, closed_until));
        Ok(())
    }

    /// Compares the closed windows with a computation over the sorted readings.
    fn check(mut self) {
        self.room.wait(30 * DAY);
        self.readings.sort_by_key(|(time, ..)| *time);
        let boundaries = self.plain_boundaries();
        let mut expected = Vec::new();
        for (start, end) in
            boundaries.iter().zip(&boundaries[usize::try_from(self.size / self.step).unwrap()..])
        {
            let inside = self.readings.iter().filter(|(time, ..)| (start..end).contains(&time));
            let in_time = inside.filter(|(.., closed_until)| closed_until < end);
            let numbers: Vec<f64> = in_time.map(|(_, number, _)| *number).collect();
            let (Some(first), Some(last)) = (numbers.first(), numbers.last()) else { continue };
            let sum: f64 = numbers.iter().sum();
            let min = numbers.iter().copied().fold(f64::MAX, f64::min);
            let max = numbers.iter().copied().fold(f64::MIN, f64::max);
            let count = numbers.len() as f64;
            expected.push((*start, *end, [count, sum, min, max, sum / count, *first, *last]));
        }
        let found = self.room.closed().into_iter().map(|Window { start, end, value, .. }| {
            let numbers =
                [value.count as f64, value.sum, value.min, value.max, value.mean(), value.first, value.last];
            (start.timestamp().as_second(), end.timestamp().as_second(), numbers)
        });
        assert_eq!(found.collect::<Vec<_>>(), expected, "seed {}", self.seed);
        assert!(self.room.state().ends_with(r#""open":[],"timer":null}"#), "seed {}", self.seed);
    }

    /// Watches the local clock in steps of five minutes.
    fn plain_boundaries(&self) -> Vec<i64> {
        let first = self.readings[0].0 - 3 * self.size;
        let last = self.readings.last().unwrap().0 + 3 * self.size;
        let mut boundaries = Vec::new();
        let mut reached = None;
        for time in (first - first % 300..last).step_by(300) {
            let clock = zoned(time, &self.room.zone).datetime();
            let shown = clock.duration_since(date(2024, 1, 1).at(0, 0, 0, 0)).as_secs();
            let is_new = reached.is_some_and(|reached| reached < shown / self.step);
            let is_boundary = if self.step <= HOUR { shown % self.step == 0 } else { is_new };
            if is_boundary {
                boundaries.push(time);
            }
            reached = reached.max(Some(shown / self.step));
        }
        boundaries
    }
}

#[test]
fn readings_within_the_lateness_all_count_through_downtimes_and_with_a_wrong_clock() {
    for seed in 0..2 * CASES {
        let mut case = Case::draw(seed);
        let error = case.random.choice([0, 0, -3 * HOUR, 2 * HOUR]).unwrap();
        let mut backlog = Vec::new();
        for _ in 0..50 {
            let is_down = case.random.f64() < if backlog.is_empty() { 0.05 } else { 0.9 };
            let pause = case.pause();
            if is_down || !backlog.is_empty() {
                case.room.stay_down(pause);
            } else {
                case.room.wait(pause);
            }
            backlog.push(case.room.now + error - case.random.i64(0..=case.lateness));
            if !is_down {
                for time in backlog.drain(..) {
                    case.add(time).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
                }
            }
        }
        case.check();
    }
}

#[test]
fn each_reading_counts_once_or_is_handed_back_whatever_its_time() {
    let mut late = 0;
    let mut unusable = 0;
    for seed in 0..2 * CASES {
        let mut case = Case::draw(seed);
        for _ in 0..50 {
            let pause = 3 * case.pause();
            if case.random.u8(0..3) == 0 {
                case.room.stay_down(pause);
            } else {
                case.room.wait(pause);
            }
            let error_max = case.random.choice([0, case.step, 5 * case.step, 2 * DAY]).unwrap();
            let error = case.random.i64(-error_max..=error_max);
            match case.add(case.room.now + error) {
                Ok(()) => {}
                Err(WindowError::Late(_)) if error < -case.lateness => late += 1,
                Err(WindowError::Unusable(_)) if error > DAY => unusable += 1,
                Err(error) => panic!("seed {seed}: {error}"),
            }
        }
        case.check();
    }
    assert!(late > 100 && unusable > 100);
}

#[test]
fn a_loop_over_many_windows_changes_each_state_and_timer_once() {
    fn upload(context: &mut Context<'_>, rows: i64) -> Result<(), FunctionError> {
        for row in 0..rows {
            let time = Timestamp::from_second(context.now().timestamp().as_second() - 60 * (rows - row))?;
            for name in ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"] {
                Windows::tumbling(name, Duration::from_secs(3600)).add_at(context, time, 1.0)?;
            }
        }
        Ok(())
    }

    let logger = Address::new(TypeName::from_static("test/logger"), "x").unwrap();
    let mut harness = Harness::of(Handlers::new().on(upload));
    let effects = harness.invoke(&logger, 30_i64).unwrap();
    assert_eq!((effects.mutations.len(), effects.delayed.len()), (10, 10));

    let mut harness = Harness::of(Handlers::new().on(upload));
    let short = harness.invoke(&logger, 3_i64).unwrap();
    assert_eq!(short.delayed.len(), 30, "the tests of applications rely on the whole list");
}
