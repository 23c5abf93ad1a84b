//! The refresh of fields and entities, with objects in Rust, workers and a broker in virtual time.

mod home;
mod model;
mod plain_fields;

use std::time::Duration;

use fogfun_advice::table::Cell;
use fogfun_core::admin::objects::{ObjectAnswer, ObjectRequest};
use fogfun_core::admin::{AdminReply, AdminRequest};
use fogfun_objects::refresh::{
    RefreshInput, RefreshIoRequest, RefreshIoResponse, RefreshOutput, RetainedValues,
};
use fogfun_objects::{App, Cx, State, function};
use home::{Home, Version};

#[derive(Default, State)]
struct House {
    #[publish("m/holiday", settable)]
    #[home_assistant(name = "holiday")]
    holiday: bool,
}

#[function("test/meter", id = "house")]
impl House {}

fn house() -> App {
    App::new("test").with::<House>()
}

fn with_reading(version: Version, broker_keys: &'static str) -> Home {
    let mut home = Home::new(version.app(), broker_keys);
    home.publish("in/a", "5");
    home
}

#[test]
fn a_fixed_id_has_its_control_without_a_value_until_it_is_removed() {
    let mut home = Home::new(house(), "");
    assert_eq!(Vec::from_iter(home.retained.keys()), ["homeassistant/switch/fogfun/m_holiday/config"]);
    home.ask_object("house", ObjectRequest::Remove {});
    home.restart(house(), 1);
    home.rest();
    assert!(home.retained.is_empty());
}

#[test]
fn only_the_fixed_id_restores_a_topic_without_an_id() {
    let mut home = Home::new(house(), "");
    home.correct("house", "holiday", "true");
    home.correct("shed", "holiday", "false");
    home.rest();
    home.forget();
    assert_eq!(home::values(home.rest()), [("m/holiday".to_owned(), "true".to_owned())]);
}

#[test]
fn a_field_on_a_topic_that_the_application_subscribes_to_is_not_published_again() {
    #[derive(Default, State)]
    struct Bill {
        sum: i64,
    }
    #[function("test/bill")]
    impl Bill {
        #[on("m/{id}/added")]
        fn added(&mut self, value: i64) {
            self.sum += value;
        }
    }
    let mut home = Home::new(Version::Sensors.app().with::<Bill>(), "");
    home.publish("in/a", "5");
    assert!(home.retained.contains_key("m/a/added"));

    home.forget();

    let repeated = home::values(home.rest()).into_iter().map(|(topic, _)| topic);
    assert_eq!(Vec::from_iter(repeated), ["m/a/total", "m/last"]);
}

#[derive(Default, State)]
struct WaterMeter {
    #[publish("m/{id}/litres")]
    litres: i64,
    tariff: i64,
}

#[function("test/meter")]
impl WaterMeter {
    #[on("in/{id}/reading")]
    fn reading(&mut self, text: String) {
        self.litres = text.parse().unwrap_or(self.litres);
    }

    #[on("in/{id}/command")]
    fn command(&self, cx: &mut Cx<Self>, word: String) {
        if word == "retire" {
            cx.forget();
        }
    }
}

#[test]
fn an_empty_text_that_only_reads_an_existing_object_publishes_no_default() {
    let mut home = Home::new(App::new("test").with::<WaterMeter>(), "");
    home.correct("a", "tariff", "5");

    assert_eq!(home.publish("in/a/reading", ""), []);
    assert_eq!(home.publish("in/a/command", ""), []);
    assert_eq!(home.publish("in/a/reading", "51"), [("m/a/litres".to_owned(), "51".to_owned())]);
}

#[test]
fn forgetting_an_absent_object_publishes_no_default() {
    let mut home = Home::new(App::new("test").with::<WaterMeter>(), "");
    assert_eq!(home.publish("in/a/command", "retire"), [("m/a/litres".to_owned(), String::new())]);
}

#[test]
fn an_announcement_that_an_object_answers_with_an_error_is_asked_for_again() {
    let mut home = with_reading(Version::Sensors, "");
    home.objects_fail = true;
    home.restart(Version::UpTo25.app(), 1);
    home.rest();
    assert!(!home.retained.contains_key(LIMIT));

    home.objects_fail = false;
    home.restart(Version::UpTo25.app(), 1);
    home.rest();
    assert!(home.retained.contains_key(LIMIT));
}

#[test]
fn a_broker_with_one_session_gets_announcements_but_no_value_again() {
    let mut home = with_reading(Version::Sensors, ", oneSession: true");
    home.forget();
    home.restart(Version::UpTo25.app(), 1);
    assert_eq!(home::values(home.rest()), []);
    assert!(home.retained.contains_key(LIMIT));
    assert_eq!(home.reads, 0);
}

#[test]
fn a_refused_subscription_is_given_up_and_delays_no_announcement() {
    let mut home = with_reading(Version::Sensors, "");
    home.refuses_reads = true;
    home.restart(Version::UpTo25.app(), 1);
    assert_eq!(home::values(home.rest()), []);
    assert!(home.retained.contains_key(LIMIT));
    home.wait(60);
    assert_eq!((home.reads, home.warnings), (4, 1));
}

#[test]
fn a_replaced_entity_is_withdrawn_again_when_home_assistant_returns() {
    let mut home = with_reading(Version::Sensors, "");
    home.restart(Version::UpTo25.app(), 1);
    home.rest();
    let withdrawal = ("homeassistant/sensor/fogfun/m_a_total/config".to_owned(), String::new());
    assert!(home.publish("homeassistant/status", "online").contains(&withdrawal));
    assert!(!home.publish("homeassistant/status", "online").contains(&withdrawal));
}

/// Returns the seconds until the next request, after one to the objects that was open for four seconds.
fn rest_after(answer: ObjectAnswer, serves_after: Option<u64>) -> u64 {
    let mut home = with_reading(Version::Sensors, "");
    home.retained.clear();
    home.restart(Version::Sensors.app(), 1);
    home.linked.wait(Duration::from_secs(1));
    let sent = home.linked.bench.now;
    while let Some(RefreshOutput::Request(request)) = home.refresh.poll_output(sent) {
        if matches!(&request, RefreshIoRequest::Admin(admin) if matches!(**admin, AdminRequest::Objects { .. }))
        {
            break;
        }
        home.respond(request);
    }
    let after = |seconds| sent + embassy_time::Duration::from_secs(seconds);
    if let Some(seconds) = serves_after {
        home.refresh.handle_input(after(seconds), RefreshInput::Serving);
    }
    let reply = AdminReply::Objects { answers: vec![ObjectAnswer::default(), answer] };
    home.refresh.handle_input(after(4), RefreshInput::Response(RefreshIoResponse::Admin(reply)));
    (home.refresh.poll_timeout().unwrap() - after(4)).as_secs()
}

#[test]
fn only_work_is_followed_by_a_rest() {
    let late = ObjectAnswer { unanswered: Some("no answer".to_owned()), ..ObjectAnswer::default() };
    assert_eq!(rest_after(ObjectAnswer::default(), None), 16);
    assert_eq!(rest_after(ObjectAnswer::default(), Some(3)), 4);
    assert_eq!(rest_after(late, None), 0);
}

#[test]
fn only_the_spelling_of_a_value_may_differ() {
    let shows = |held: &str, payload: &str| {
        let mut retained = RetainedValues::default();
        retained.insert(b"topic", payload.as_bytes());
        retained.shows("topic", &Cell { text: held.to_owned(), is_json: true })
    };
    for (held, payload) in
        [("12.50", "12.5"), ("20", "20.0"), (r#"{"a": 1}"#, r#"{"a":1}"#), (r#""on""#, "on"), ("null", "")]
    {
        assert!(shows(held, payload), "{held}");
    }
    for (held, payload) in [("true", "false"), ("20", "21"), ("eco", "Eco"), ("0", "")] {
        assert!(!shows(held, payload), "{held}");
    }
}

const LIMIT: &str = "homeassistant/number/fogfun/m_a_limit/config";
