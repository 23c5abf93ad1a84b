//! Topics, requests, schedules, windows and timers reach their methods, and outputs their topics.

use fogfun::Module;
use fogfun::objects::prelude::*;
use serde::{Deserialize, Serialize};

use super::{HOUR, SECOND, assert_says, failure, harness};

#[derive(Default, Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Mode {
    #[default]
    Eco,
    Boost,
}

#[derive(Deserialize)]
struct Report {
    celsius: f64,
    action: Option<String>,
}

#[derive(Default, State)]
struct Room {
    #[publish("room/{id}/mode", settable)]
    #[home_assistant(device_class = "enum", discovery(icon = "mdi:fan"))]
    mode: Mode,
    #[publish("room/{id}/celsius")]
    #[home_assistant(unit = "°C")]
    celsius: Option<f32>,
}

#[function("home/room")]
impl Room {
    const ECHO: Output<String> = Output::new("echo/{id}");
    const LEVEL: Output<Option<u32>> = Output::new("level/{id}/{sensor}");
    const RAW: Output<Vec<u8>> = Output::new("raw/{id}");
    const HOURS: Windows = Windows::tumbling("hours", HOUR);

    #[on("sensor/{id}/{sensor}/{channel}")]
    fn level(&self, cx: &mut Cx<Self>, channel: u8, level: u32, sensor: String) {
        cx.publish(Self::LEVEL.fill("sensor", sensor), level.checked_sub(channel.into()));
    }

    #[on("zigbee/{room}", qos = 1)]
    fn report(&mut self, cx: &mut Cx<Self>, report: Report) -> Result {
        self.celsius = Some(0.1);
        cx.publish(Self::ECHO, format!("{:?}", report.action));
        Ok(Self::HOURS.add(cx, report.celsius)?)
    }

    #[on("switch/{id}")]
    fn switched(&self, cx: &mut Cx<Self>, is_on: bool) {
        cx.publish(Self::ECHO, is_on.to_string());
    }

    #[on("frame/{id}")]
    fn frame(&self, cx: &mut Cx<Self>) {
        cx.publish(Self::RAW, &cx.payload()[1..]);
    }

    #[on_window(Self::HOURS)]
    fn hour(&self, cx: &mut Cx<Self>, hour: Window) {
        cx.publish(Self::ECHO, format!("{} h: {}", hour.start.hour(), hour.value.mean()));
    }

    #[on_schedule(at = "07:30")]
    fn morning(&self, cx: &mut Cx<Self>, tick: Tick) {
        cx.publish(Self::ECHO, format!("morning at {}", tick.time.time()));
    }

    #[on_request]
    fn heat(&mut self, mode: Mode, minutes: Option<u32>) -> (Mode, u32) {
        self.mode = mode;
        (mode, minutes.unwrap_or(30))
    }

    #[on("remind/{id}")]
    fn remind(&self, cx: &mut Cx<Self>, key: String) {
        match key.strip_prefix('-') {
            Some(key) => cx.cancel(cx.me().ring(String::new()).key(key)),
            None => cx.after(10 * SECOND, cx.me().ring(key.clone()).key(key)),
        }
    }

    fn ring(&self, cx: &mut Cx<Self>, text: String) {
        cx.publish(Self::ECHO, text);
    }

    #[on("gone/{id}")]
    fn gone(&self, cx: &mut Cx<Self>) {
        cx.forget();
    }
}

/// Returns a harness whose room `a` has published its defaults.
fn with_room() -> Harness {
    let mut harness = Harness::new(App::new("home").zone("Europe/Berlin").with::<Room>()).unwrap();
    let effects = harness.publish("switch/a", "ON").unwrap();
    assert_eq!(effects.published, [("echo/a", "true"), ("room/a/mode", "eco")]);
    harness
}

#[test]
fn captures_and_the_payload_fill_the_parameters_by_name() -> Result {
    let mut harness = with_room();
    assert_eq!(harness.publish("sensor/a/tank/2", "12.0")?.published, [("level/a/tank", "10")]);
    assert_eq!(harness.publish("sensor/a/tank/2", "1")?.published, [("level/a/tank", "")]);
    assert_says(&failure(harness.publish("sensor/a/tank/two", "1")), "Room::level cannot read `channel`");
    assert_says(&failure(harness.publish("sensor/a/tank/2", "1.5")), "Room::level cannot read `level`");
    assert_eq!(harness.publish("frame/a", b"\xffraw")?.published, [("raw/a", "raw")]);
    assert_says(&failure(harness.publish("lamp/a", "1")), "no method handles the topic");
    Ok(())
}

#[test]
fn a_record_without_a_value_is_skipped_and_one_without_a_field_fails() -> Result {
    let mut harness = with_room();
    assert!(harness.publish("switch/a", "")?.published.is_empty());
    assert!(harness.publish("zigbee/a", "null")?.published.is_empty());
    assert_says(&failure(harness.publish("zigbee/a", "{}")), "make it an `Option`");
    Ok(())
}

#[test]
fn bytes_that_are_not_utf_8_refuse_only_a_text_that_the_method_takes() -> Result {
    let mut harness = with_room();
    harness.publish("zigbee/a", b"{\"celsius\": 20, \"unit\": \"\xb0C\"}")?;
    assert_eq!(harness.object::<Room>("a")?.celsius, Some(0.1));

    let refused = harness.publish("zigbee/a", b"{\"celsius\": 20, \"action\": \"dr\xfccken\"}");
    assert_says(&failure(refused), r#"`action`: ["not UTF-8",[100,114,252,"#);
    harness.publish("zigbee/a", "{\"celsius\": 20, \"action\": \"dr\u{fffd}cken\"}")?;
    Ok(())
}

#[derive(Deserialize)]
struct Temperatures {
    küche: Option<f64>,
    #[serde(rename = "mode")]
    _mode: Option<Mode>,
}

#[derive(Default, State)]
struct House {
    celsius: Option<f64>,
    #[publish("house/{id}/rooms", settable)]
    rooms: Vec<String>,
}

#[function("home/house")]
impl House {
    #[on("house/{id}")]
    fn report(&mut self, floors: Vec<Temperatures>) {
        self.celsius = floors[0].küche;
    }

    #[on("all/{id}")]
    fn report_all(&self, _floors: Vec<serde_json::Value>) {}

    #[on_request]
    fn heat(&mut self, küche: Option<f64>, unit: Option<String>) -> Option<String> {
        self.celsius = küche;
        unit
    }

    #[on_message]
    fn named(&mut self, rooms: Vec<String>) {
        self.rooms = rooms;
    }
}

#[test]
fn a_key_that_is_not_utf_8_refuses_a_record_that_misses_such_a_key() -> Result {
    let mut harness = Harness::new(App::new("home").with::<House>())?;
    assert_says(&failure(harness.publish("house/a", b"[{\"k\xfcche\": 21.5}]")), r"`k\xfcche` is not UTF-8");
    assert_says(&failure(harness.publish("house/a", b"[{\"b\xfcro\": 19}]")), r"`b\xfcro` is not UTF-8");

    harness.publish("house/a", r#"[{"küche": 21.5}]"#)?;
    assert_eq!(harness.object::<House>("a")?.celsius, Some(21.5));
    Ok(())
}

#[test]
fn a_key_that_is_not_utf_8_costs_no_record_that_has_all_wanted_keys() -> Result {
    let mut harness = with_room();
    harness.publish("zigbee/a", b"{\"celsius\": 20, \"H\xf6he\": 310}")?;
    assert_eq!(harness.object::<Room>("a")?.celsius, Some(0.1));

    let mut harness = Harness::new(App::new("home").with::<House>())?;
    harness.publish("house/a", b"[{\"k\xc3\xbcche\": 21.5, \"b\xfcro\": 19}]")?;
    assert_eq!(harness.object::<House>("a")?.celsius, Some(21.5));
    assert_says(&failure(harness.publish("all/a", b"[{\"b\xfcro\": 19}]")), r"`b\xfcro` is not UTF-8");
    Ok(())
}

#[test]
fn the_name_of_a_variant_counts_as_a_text() -> Result {
    let mut harness = Harness::new(App::new("home").with::<House>())?;
    let refused = harness.publish("house/a", b"[{\"mode\": \"\xf6ko\"}]");
    assert_says(&failure(refused), r#"["not UTF-8",[246,107,111]]"#);
    Ok(())
}

#[test]
fn a_text_that_is_not_utf_8_is_refused_in_a_request_and_for_a_settable_field() -> Result {
    let mut harness = Harness::new(App::new("home").with::<House>())?;
    let refused = harness.request("/home/house/a/heat", r#"{"unit": ["not UTF-8", [176, 67]]}"#);
    assert_says(&failure(refused), r#"["not UTF-8",[176,67]]"#);

    let refused = harness.publish("house/a/rooms/set", b"[\"K\xfcche\"]");
    assert_says(&failure(refused), r#"["not UTF-8",[75,252,99,104,101]]"#);
    Ok(())
}

#[test]
fn a_text_that_is_not_utf_8_is_refused_in_json_of_a_custom_type() -> Result {
    let yaml = "kind: fogfun.mqtt.v1/ingress\nspec: {id: home/own, topics: [{topic: 'own/{id}', \
                format: json, valueType: home/rooms, targets: [home/house]}]}";
    let mut harness = Harness::with_module(App::new("home").with::<House>(), yaml)?;
    harness.publish("own/a", r#"["Küche"]"#)?;

    let refused = harness.publish("own/a", b"[\"K\xfcche\"]");
    assert_says(&failure(refused), r#"["not UTF-8",[75,252,99,104,101]]"#);
    Ok(())
}

#[test]
fn a_field_is_published_when_it_changes_and_its_topic_sets_it() -> Result {
    let mut harness = with_room();
    let first = harness.publish("zigbee/a", r#"{"celsius": 20}"#)?;
    assert_eq!(first.published, [("echo/a", "None"), ("room/a/celsius", "0.1")]);
    assert_eq!(harness.publish("zigbee/a", r#"{"celsius": 20}"#)?.published, [("echo/a", "None")]);
    assert_eq!(harness.publish("room/a/mode/set", "boost")?.published, [("room/a/mode", "boost")]);
    assert_says(&failure(harness.publish("room/a/mode/set", "hot")), "expected `eco` or `boost`");
    assert_eq!(harness.object::<Room>("a")?.mode, Mode::Boost);
    Ok(())
}

#[test]
fn an_entity_follows_the_type_of_its_field() {
    let wiring = Module::from(App::new("home").with::<Room>()).with_wiring("");
    let select = r#"{"component":"select","deviceClass":"enum","discovery":{"command_topic":"room/{caller.id}/mode/set","icon":"mdi:fan","options":["eco","boost"]},"name":"mode"}"#;
    assert_says(&wiring, select);
    assert_says(&wiring, r#"[{"component":"sensor","name":"celsius","unit":"°C"}]"#);
}

#[derive(Default, State)]
struct Gate {
    #[publish("gate/{id}/locked", settable)]
    #[home_assistant(component = "lock")]
    is_locked: bool,
    #[publish("gate/{id}/open", settable)]
    #[home_assistant(component = "cover")]
    is_open: Option<bool>,
    #[publish("gate/{id}/loud", settable)]
    #[home_assistant(component = "siren")]
    is_loud: Option<bool>,
}

#[function("home/gate")]
impl Gate {
    #[on("key/{id}")]
    fn turned(&mut self, word: String) {
        self.is_locked = word == "lock";
    }

    #[on("holder/{id}")]
    fn held(&mut self, name: String) {
        self.is_locked = name.is_empty();
    }
}

#[test]
fn each_control_of_a_bool_sends_true_and_false() {
    let wiring = Module::from(App::new("home").with::<Gate>()).with_wiring("");
    assert_says(&wiring, r#""payload_lock":"true","payload_unlock":"false","state_locked":"true""#);
    assert_says(&wiring, r#""payload_close":"false","payload_open":"true","state_closed":"false""#);
    assert_says(&wiring, r#""command_template":"{{ value }}""#);
}

#[test]
fn the_qos_of_a_settable_field_also_applies_to_its_commands_unless_it_is_0() {
    #[derive(Default, State)]
    struct Boiler {
        #[publish("boiler/{id}/target", settable, qos = 1)]
        target: u8,
        #[publish("boiler/{id}/boost", settable, qos = 0)]
        boost: bool,
    }
    #[function("home/boiler")]
    impl Boiler {
        #[on("tap/{id}")]
        fn opened(&mut self, cx: &mut Cx<Self>) {
            self.boost = !cx.is_queued();
        }
    }

    let wiring = Module::from(App::new("home").with::<Boiler>()).with_wiring("");
    let entry = |topic| wiring.lines().find(|line| line.contains(topic)).unwrap();
    assert_says(&wiring, "  qos: 1\n");
    assert_says(entry("target/set"), r#""qos":1"#);
    assert!(!entry("boost/set").contains("qos"));
}

#[test]
fn an_empty_text_creates_an_object_only_if_its_method_does_something() -> Result {
    let mut harness = Harness::new(App::new("home").with::<Gate>()).unwrap();
    assert!(harness.publish("key/a", "")?.published.is_empty());
    assert_eq!(harness.publish("key/a", "open")?.published, [("gate/a/locked", "false")]);
    assert_eq!(harness.publish("holder/b", "")?.published, [("gate/b/locked", "true")]);
    Ok(())
}

#[test]
fn outputs_share_one_session_and_fields_another() {
    let wiring = Module::from(App::new("home").with::<Room>()).with_wiring("");
    assert_says(&wiring, r#"sourceTopic: "level/{id}/{sensor}""#);
    let module = fogfun_module::Specification::parse("module.yaml", &wiring, &|_| None).unwrap();
    let owner_of = |id: &str| module.mqtt().find(|it| it.name.name() == id)?.owner().map(|it| it.name());
    let owners = ["echo.id", "level.id.sensor", "room.id.celsius"].map(owner_of);
    assert_eq!(owners, ["outputs", "outputs", "fields"].map(Some));
}

#[test]
fn windows_and_schedules_run_in_the_zone_and_for_the_objects_that_exist() -> Result {
    let mut harness = with_room();
    harness.publish("zigbee/a", r#"{"celsius": 20}"#)?;
    harness.publish("zigbee/a", r#"{"celsius": 23}"#)?;
    harness.publish("zigbee/b", r#"{"celsius": 23}"#)?;
    let cleared = harness.publish("gone/b", "")?;
    assert_eq!(cleared.published, [("room/b/mode", ""), ("room/b/celsius", ""), ("echo/b", "1 h: 23")]);
    let effects = harness.advance(24 * HOUR)?;
    assert_eq!(effects.published, [("echo/a", "1 h: 21.5"), ("echo/a", "morning at 07:30:00")]);
    Ok(())
}

#[test]
fn a_timer_replaces_or_cancels_only_the_one_with_its_key() -> Result {
    let mut harness = with_room();
    let long = "x".repeat(200);
    for key in ["tea", "egg", &long, "-egg"] {
        harness.publish("remind/a", key)?;
    }
    harness.advance(5 * SECOND)?;
    harness.publish("remind/a", "tea")?;
    assert_eq!(harness.advance(5 * SECOND)?.published, [("echo/a", long.as_str())]);
    assert_eq!(harness.advance(5 * SECOND)?.published, [("echo/a", "tea")]);
    Ok(())
}

#[test]
fn the_fields_of_a_request_fill_the_parameters() -> Result {
    let mut harness = with_room();
    let mut heat = |json| harness.request("/home/room/a/heat", json);
    assert_eq!(heat(r#"{"mode": "boost", "minutes": "5"}"#)?.reply.unwrap(), r#"["boost",5]"#);
    assert_eq!(heat(r#"{"mode": "eco"}"#)?.reply.unwrap(), r#"["eco",30]"#);
    assert_says(&failure(heat("{}")), "cannot read `mode`: it is missing");
    assert_says(
        &failure(harness.request("/home/room/a/ring", "{}")),
        "no method `ring` with `#[on_request]`",
    );
    Ok(())
}

#[test]
fn a_body_without_fields_does_not_leave_the_parameters_empty() -> Result {
    let mut harness = Harness::new(App::new("home").with::<House>())?;
    for body in ["2", r#"["°C"]"#, r#""°C""#] {
        let refused = harness.request("/home/house/a/heat", body);
        assert_says(&failure(refused), "the body is neither a JSON object nor a form");
    }

    for body in ["", "null", "{}"] {
        harness.request("/home/house/a/heat", body)?;
    }
    Ok(())
}

#[derive(Default, State)]
struct Mistaken {
    #[home_assistant]
    unpublished: u32,
    #[stored("unpublished")]
    twin: u32,
    #[publish("a/{id}", retian = true)]
    misspelt: u32,
    #[publish("a/{id}")]
    rival: u32,
    #[publish("a")]
    shared: u32,
    seen: Vec<fogfun::jiff::ZonedDateTime>,
}

#[function("home/mistaken")]
impl Mistaken {
    const LOST: Windows = Windows::tumbling("lost", HOUR);

    #[on("a/{id}/{sensor}")]
    fn two_payloads(&self, _sensro: String, _level: u32) {}

    #[on("a/b")]
    fn no_id(&self) {}

    #[on_schedule(every = HOUR)]
    fn unfilled(&self, _count: u32) {}
}

#[test]
fn a_mistake_in_a_declaration_names_its_line_and_its_remedy() {
    let errors = failure(Harness::new(App::new("home").with::<Mistaken>()));
    assert_says(&errors, "unknown key `retian`");
    let source = include_str!("inputs.rs");
    let line_of = |text| 1 + source.lines().position(|line| line.contains(text)).unwrap();
    assert_says(&errors, &format!("inputs.rs:{}", line_of("misspelt: u32")));

    #[derive(Default, State)]
    struct Linked {
        #[home_assistant]
        unpublished: u32,
    }
    #[function("home/linked")]
    impl Linked {}
    assert_says(&failure(Harness::new(App::new("home").with::<Linked>())), "an entity needs a topic");

    let printed = Module::from(App::new("home").with::<Mistaken>()).built_in().objects.unwrap();
    for (code, words) in [
        ("twin: u32", "the state `unpublished` exists already"),
        ("const LOST", "no method handles these windows: mark one with `#[on_window(Self::LOST)]`"),
        ("fn two_payloads", "Mistaken::two_payloads has the parameters `sensro`, `level`"),
        ("#[on(\"a/b\")]", "the topic does not say which object gets the record"),
        ("seen: Vec", "`seen` has a `ZonedDateTime`"),
        ("rival: u32", "another field is published on `a/{id}`"),
        ("shared: u32", "all ids publish this field on `a`"),
        ("#[on(\"a/{id}/{sensor}", "no parameter of Mistaken::two_payloads takes `{sensor}`"),
        ("fn unfilled", "Mistaken::unfilled gets no `count` from a schedule"),
        (
            "#[function(\"home/room\")]",
            "Room never runs, because it is not in the `App`: add `.with::<Room>()`",
        ),
    ] {
        assert_says(&printed, &format!("inputs.rs:{}: {words}", line_of(code)));
    }
}

#[test]
fn no_warning_names_an_object_of_the_simulator() {
    let printed = Module::from(App::new("home").with::<Mistaken>()).built_in().objects.unwrap();
    assert!(!printed.contains("src/sim/"), "{printed}");
}

#[test]
fn a_schedule_that_would_never_call_an_object_is_a_warning() {
    #[derive(Default, State)]
    struct Poller {
        polls: u32,
    }
    #[function("home/poller")]
    impl Poller {
        #[on_schedule(every = HOUR)]
        fn poll(&mut self) {
            self.polls += 1;
        }
    }
    let printed = Module::from(App::new("home").with::<Poller>()).built_in().objects.unwrap();
    assert_says(&printed, "calls only existing Poller objects and no input creates any");
}

#[test]
fn a_method_on_the_topic_of_a_settable_field_sees_the_new_value_and_can_refuse_it() -> Result {
    #[derive(Default, State)]
    struct Heater {
        #[publish("heater/{id}", settable)]
        target: u8,
    }
    #[function("home/heater")]
    impl Heater {
        const VALVE: Output<u8> = Output::new("valve/{id}");

        #[on("heater/{id}/set")]
        fn changed(&self, cx: &mut Cx<Self>) -> Result {
            cx.publish(Self::VALVE, self.target);
            if self.target > 30 { reject("too hot") } else { Ok(()) }
        }
    }
    let mut harness = harness::<Heater>();
    assert_eq!(harness.publish("heater/a/set", "21")?.published, [("valve/a", "21"), ("heater/a", "21")]);
    assert_says(&failure(harness.publish("heater/a/set", "31")), "too hot");
    assert_says(&failure(harness.publish("heater/a/set", "300")), "`target` cannot take this value");
    assert_eq!(harness.object::<Heater>("a")?.target, 21);
    assert_eq!(harness.publish("heater/a/set", "21")?.published, [("valve/a", "21")]);
    Ok(())
}

const STRAY: Output<u32> = Output::new("stray");

#[derive(Default, State)]
struct Careless;

#[function("home/careless")]
impl Careless {
    const LEVEL: Output<u32> = Output::new("level/{sensor}");

    #[on("careless/{id}")]
    fn act(&self, cx: &mut Cx<Self>, how: String) {
        match how.as_str() {
            "stray" => cx.publish(STRAY, 1_u32),
            "unfilled" => cx.publish(Self::LEVEL, 1_u32),
            _ => cx.send(Room::of(how).ring(String::new())),
        }
    }
}

#[test]
fn an_impossible_effect_fails_the_call() {
    let mut harness = harness::<Careless>();
    let mut act = |how: &str| failure(harness.publish("careless/a", how));
    assert_says(&act("stray"), "make it a constant in the `impl`");
    assert_says(&act("unfilled"), "write `Self::LEVEL.fill(\"sensor\", …)`");
    assert_says(&act("a"), "unknown function type `home/room`");
    assert_says(&act(&"x".repeat(1000)), "cannot call `ring`");
}

#[derive(Default, State)]
struct Gauge {
    #[publish("gauge/{id}/bar")]
    bar: f32,
}

#[derive(Deserialize)]
struct Sample {
    at: fogfun::jiff::civil::DateTime,
    phases: std::collections::BTreeMap<String, (bool, u8)>,
}

#[function("home/gauge")]
impl Gauge {
    const IS_HIGH: Output<bool> = Output::new("gauge/{id}/{limit}");
    const ECHO: Output<String> = Output::new("gauge/{id}/echo");

    #[on("divide/{id}")]
    fn divide(&mut self, cx: &mut Cx<Self>, divisor: f32) {
        self.bar = 1.0 / divisor;
        cx.publish(Self::IS_HIGH.fill("limit", "high"), self.bar > 2.0);
    }

    #[on("sample/{id}")]
    #[on_request]
    fn sample(&self, cx: &mut Cx<Self>, sample: Sample) {
        cx.publish(Self::ECHO, format!("{} {:?}", sample.at, sample.phases));
    }
}

#[test]
fn a_field_of_f32_holds_infinity() -> Result {
    let mut harness = harness::<Gauge>();
    assert_eq!(harness.publish("divide/a", "0")?.published, [("gauge/a/high", "true"), ("gauge/a/bar", "")]);
    assert_eq!(harness.object::<Gauge>("a")?.bar, f32::INFINITY);
    Ok(())
}

#[test]
fn a_result_has_its_bytes_and_its_typed_value() -> Result {
    let published = harness::<Gauge>().publish("divide/a", "4")?.published;
    assert!(!published[0].value::<bool>()?);
    assert_eq!(published[1].value::<Option<f32>>()?, Some(0.25));
    assert!(published[0].value::<u32>().is_err());

    let published = with_room().publish("frame/a", b"-\xff\x00")?.published;
    assert_eq!(published[0].bytes, b"\xff\x00");
    assert_eq!(published[0].value::<Vec<u8>>()?, b"\xff\x00");
    Ok(())
}

#[test]
fn nested_values_of_records_and_requests_are_read_leniently_but_not_those_of_messages() -> Result {
    let mut harness = Harness::new(App::new("home").zone("Europe/Berlin").with::<Gauge>())?;
    let sample = r#"{"at": 1780000000, "phases": {"a": ["ON", 7.0]}}"#;
    let echo = ("gauge/a/echo", r#"2026-05-28T22:26:40 {"a": (true, 7)}"#);
    assert_eq!(harness.publish("sample/a", sample)?.published[0], echo);
    assert_eq!(harness.request("/home/gauge/a/sample", sample)?.published[0], echo);
    assert_says(
        &failure(harness.publish("sample/a", sample.replace("7.0", "256"))),
        "integer `256`, expected u8 in `phases.a[1]`",
    );

    let message = Call::<()>::to("home/gauge", "a", "divide").with("4");
    assert_says(&failure(harness.send(message)), "cannot read `divisor`");
    Ok(())
}
