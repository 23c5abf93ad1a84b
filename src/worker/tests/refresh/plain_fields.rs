//! The published fields that are not entities.

use fogfun_core::admin::AdminRequest;
use fogfun_objects::{App, State, function};

use super::home::{Home, Records, Version};

macro_rules! meter {
    ($(#[$publish:meta])?) => {{
        #[derive(Default, State)]
        struct Meter {
            $(#[$publish])?
            total: i64,
        }
        #[function("test/meter")]
        impl Meter {
            #[on("in/{id}")]
            fn reading(&mut self, value: i64) {
                self.total = value;
            }
        }
        App::new("test").with::<Meter>()
    }};
}

fn published() -> App {
    meter!(#[publish("m/{id}/total")])
}

fn with_readings(app: App, broker_keys: &'static str) -> Home {
    let mut home = Home::new(app, broker_keys);
    home.publish("in/a", "5");
    home.publish("in/b", "6");
    home
}

fn sorted(mut records: Records) -> Vec<String> {
    records.sort();
    records.into_iter().map(|(topic, payload)| format!("{topic} {payload}")).collect()
}

const BOTH: [&str; 2] = ["m/a/total 5", "m/b/total 6"];

#[test]
fn a_lost_session_restores_the_empty_topics_and_leaves_a_different_value() {
    let mut home = with_readings(published(), "");
    home.forget();
    assert_eq!(sorted(home.rest()), BOTH);

    home.forget();
    home.retained.insert("m/a/total".to_owned(), "9".to_owned());
    assert_eq!(sorted(home.rest()), ["m/b/total 6"]);
}

#[test]
fn topics_that_look_empty_stay_so_while_the_broker_has_the_session() {
    let mut home = with_readings(published(), "");
    for _ in 0..2 {
        home.retained.clear();
        home.reconnect();
        assert_eq!(home.rest(), []);
        home.restart(published(), 2);
        assert_eq!(home.rest(), []);
        assert_eq!(home.reads, 0);

        home.forget();
        assert_eq!(sorted(home.rest()), BOTH);
    }
}

#[test]
fn a_crash_after_a_lost_session_only_postpones_the_restore() {
    let mut home = with_readings(published(), "");
    home.forget();
    home.restart(published(), 1);
    assert_eq!(sorted(home.rest()), BOTH);
}

#[test]
fn a_refused_read_postpones_the_restore() {
    let mut home = with_readings(published(), "");
    home.refuses_reads = true;
    home.forget();
    assert_eq!(home.rest(), []);

    home.refuses_reads = false;
    home.wait(6);
    assert_eq!(sorted(home.rest()), BOTH);
}

#[test]
fn an_object_that_fails_causes_no_restore_at_the_next_reconnect() {
    let mut home = with_readings(published(), "");
    home.objects_fail = true;
    home.forget();
    home.rest();

    home.objects_fail = false;
    home.reconnect();
    assert_eq!(home.rest(), []);
}

#[test]
fn a_new_or_changed_publish_gets_the_stored_values_once() {
    let mut home = with_readings(meter!(), "");
    home.restart(published(), 1);
    assert_eq!(sorted(home.rest()), BOTH);

    let moved = || meter!(#[publish("m/{id}/sum")]);
    home.restart(moved(), 1);
    assert_eq!(sorted(home.rest()), ["m/a/sum 5", "m/b/sum 6"]);

    home.retained.clear();
    home.restart(moved(), 1);
    assert_eq!(home.rest(), []);
}

#[test]
fn the_first_start_after_an_upgrade_restores_nothing() {
    let mut home = with_readings(published(), "");
    let as_before = AdminRequest::EntitySettingsSet { json: "{}".to_owned() };
    home.ask(&as_before);
    home.retained.clear();
    home.restart(published(), 1);
    assert_eq!(home.rest(), []);

    home.forget();
    assert_eq!(sorted(home.rest()), BOTH);
}

#[test]
fn a_broker_with_one_session_gets_no_value_again() {
    let mut home = with_readings(published(), ", oneSession: true");
    home.forget();
    assert_eq!(home.rest(), []);
    assert_eq!(home.reads, 0);
}

#[test]
fn a_topic_that_the_application_subscribes_to_stays_empty() {
    #[derive(Default, State)]
    struct Bill {
        sum: i64,
    }
    #[function("test/bill")]
    impl Bill {
        #[on("m/{id}/total")]
        fn added(&mut self, value: i64) {
            self.sum += value;
        }
    }
    let mut home = with_readings(published().with::<Bill>(), "");
    home.forget();
    assert_eq!(home.rest(), []);
}

#[test]
fn a_plain_field_beside_entities_is_restored_but_not_announced() {
    let mut home = with_readings(Version::First.app(), "");
    home.forget();
    let mut heard = home.rest();
    heard.retain(|(topic, _)| topic.contains("total"));
    assert_eq!(sorted(heard), BOTH);
}
