//! The message ids of a method outlast restarts, edits of the application, and what a broker resends.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::{AdminRequest, DeadLetterFilter};
use fogfun_core::function::{Context, FunctionError, StatefulFunction};
use fogfun_core::value::TypedValue;
use fogfun_module::{Application, Module, Specification};
use fogfun_mqtt::client::session::ReceivedPublish;
use fogfun_mqtt::config::Qos;
use fogfun_mqtt::fake_broker::BrokerSettings;

use super::bench::*;
use super::draw::rounds;
use super::linked::Linked;

const MESSAGE_ID: &str = ", messageId: {jsonPointer: /n, scope: method, remembered: 2}";

/// An entry of the ingress, as the wiring of objects writes it.
fn entry(class: &str, method: &str, message_id: &str) -> String {
    format!(
        "{{topic: tills, format: json, id: '{{/till}}', targets: [test/{class}], method: {method}{message_id}}}"
    )
}

struct Shop {
    bench: Bench,
    ear: Ear,
}

impl Shop {
    fn new(entries: &[&str]) -> Self {
        let ear = Ear::default();
        Self { bench: Bench::with_application(1, limits(), application(&ear, entries)), ear }
    }

    fn restart_with(&mut self, entries: &[&str]) {
        self.bench.commit();
        self.bench.application = application(&self.ear, entries);
        self.bench.restart(1);
    }

    /// Publishes a record with a message id, and returns the objects that get it.
    fn sell(&mut self, till: &str, message_id: u32) -> Vec<String> {
        self.publish(format!(r#"{{"till": "{till}", "n": {message_id}}}"#))
    }

    fn publish(&mut self, payload: String) -> Vec<String> {
        self.publish_with(Qos::AtLeastOnce, payload)
    }

    fn publish_with(&mut self, qos: Qos, payload: String) -> Vec<String> {
        self.bench.receive(&ReceivedPublish {
            topic: "tills".into(),
            payload: payload.into(),
            qos,
            retain: false,
            is_queued: false,
            user_properties: Vec::new(),
            response_topic: None,
            correlation_data: None,
            subscription_ids: Vec::new(),
            had_by: Vec::new(),
        });
        self.receivers()
    }

    fn receivers(&mut self) -> Vec<String> {
        self.bench.settle();
        let mut receivers = self.ear.take();
        receivers.sort();
        receivers
    }
}

fn application(ear: &Ear, entries: &[&str]) -> Arc<Application> {
    let yaml = format!(
        "kind: fogfun.time.v1/settings\nspec: {{catchUp: 0}}\n---\n\
         kind: fogfun.mqtt.v1/ingress\nspec: {{id: test/in, address: 'mqtt://broker', receiveMaximum: 2000, topics: [{}]}}",
        entries.join(", ")
    );
    let specification = Specification::parse("module.yaml", &yaml, &|_| None).unwrap();
    let ear = ear.clone();
    let module = Module::new().namespace("test", move |_| Box::new(Receiver(ear.clone())));
    Arc::new(Application::link(module, specification).unwrap())
}

/// A shop whose one method remembers the default number of ids, behind a broker with a large window.
struct ShopAtBroker {
    site: Linked,
    ear: Ear,
}

impl ShopAtBroker {
    fn new() -> Self {
        let message_id = ", messageId: {jsonPointer: /n, scope: method}";
        let Shop { bench, ear } = Shop::new(&[&entry("bill", "sold", message_id)]);
        let settings = BrokerSettings { in_flight_max: 2000, ..BrokerSettings::default() };
        let mut site = Linked::at(settings, bench);
        site.wait(Duration::from_secs(2));
        Self { site, ear }
    }

    /// Publishes a record for each message id, and returns how many of them the method gets.
    fn sell(&mut self, message_ids: Range<u32>) -> usize {
        self.publish(message_ids);
        self.site.live();
        self.ear.take().len()
    }

    /// Passes the records to the broker. None of them crosses the link yet.
    fn publish(&mut self, message_ids: Range<u32>) {
        for message_id in message_ids {
            self.site.publish_with_qos_1("tills", format!(r#"{{"till": "a", "n": {message_id}}}"#));
        }
    }

    fn step(&mut self, steps: usize) {
        for _ in 0..steps {
            self.site.step();
        }
    }

    /// Replaces a link that has lost the node's packets, so that the broker resends its records.
    fn replace_link(&mut self) {
        self.site.cut();
        self.site.is_one_way = false;
        self.site.reconnect();
    }
}

struct Receiver(Ear);

impl StatefulFunction for Receiver {
    fn invoke(&mut self, context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
        self.0.hear(context, context.self_address().function_type().name());
        Ok(())
    }
}

#[test]
fn each_method_of_each_object_has_its_own_message_ids() {
    let [sold, taxed, stock] = [("bill", "sold"), ("bill", "taxed"), ("stock", "sold")]
        .map(|(class, method)| entry(class, method, MESSAGE_ID));
    let mut shop = Shop::new(&[&sold, &taxed, &stock]);
    assert_eq!(shop.sell("a", 1), ["a bill", "a bill", "a stock"]);
    for message_id in 1..=3 {
        assert_eq!(shop.sell("b", message_id), ["b bill", "b bill", "b stock"]);
    }
    assert!(shop.sell("a", 1).is_empty(), "the other till has not displaced this id");
    assert_eq!(shop.bench.counter(0, "records-repeated"), 3);
}

#[test]
fn a_method_keeps_its_message_ids_when_other_methods_come_and_go() {
    let bill = entry("bill", "sold", MESSAGE_ID);
    let stock = entry("stock", "sold", MESSAGE_ID);
    let mut shop = Shop::new(&[&bill]);
    assert_eq!(shop.sell("a", 1), ["a bill"]);

    shop.restart_with(&[&stock, &bill]);
    assert_eq!(shop.sell("a", 1), ["a stock"]);
    assert_eq!(shop.sell("a", 2), ["a bill", "a stock"]);

    shop.restart_with(&[&bill.replace("topic: tills", "topic: '+'")]);
    assert!(shop.sell("a", 2).is_empty());
}

#[test]
fn message_ids_count_only_while_the_method_asks_for_them() {
    let without = entry("bill", "sold", "");
    let with = entry("bill", "sold", MESSAGE_ID);
    let mut shop = Shop::new(&[&without]);
    assert_eq!(shop.sell("a", 1), ["a bill"]);

    shop.restart_with(&[&with]);
    assert_eq!(shop.sell("a", 1), ["a bill"], "the node has not read this id before");
    assert!(shop.sell("a", 1).is_empty());

    shop.restart_with(&[&without]);
    assert_eq!(shop.sell("a", 1), ["a bill"]);

    shop.restart_with(&[&with]);
    assert!(shop.sell("a", 1).is_empty());
}

#[test]
fn a_record_without_its_message_id_is_a_dead_letter_only_for_the_method_that_needs_one() {
    let stock = entry("stock", "sold", "");
    let mut shop = Shop::new(&[&entry("bill", "sold", MESSAGE_ID), &stock]);
    assert_eq!(shop.publish(r#"{"till": "a"}"#.to_owned()), ["a stock"]);
    let letters = shop.bench.events_of("dead-letter");
    assert!(matches!(letters[..], [only] if only.contains("the record has no message id")), "{letters:?}");

    shop.restart_with(&[&entry("bill", "sold", ""), &stock]);
    shop.bench.ask_all(AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
    assert_eq!(shop.receivers(), ["a bill"]);
}

#[test]
fn a_method_gets_no_repeat_with_qos_0_either() {
    let mut shop = Shop::new(&[&entry("bill", "sold", MESSAGE_ID)]);
    let sale = r#"{"till": "a", "n": 1}"#;
    assert_eq!(shop.publish_with(Qos::AtMostOnce, sale.to_owned()), ["a bill"]);
    assert!(shop.publish_with(Qos::AtMostOnce, sale.to_owned()).is_empty());
}

#[test]
fn an_empty_message_id_is_a_dead_letter() {
    let mut shop = Shop::new(&[&entry("bill", "sold", MESSAGE_ID)]);
    assert!(shop.publish(r#"{"till": "a", "n": ""}"#.to_owned()).is_empty());
    let letters = shop.bench.events_of("dead-letter");
    assert!(matches!(letters[..], [only] if only.contains("the record has no message id")), "{letters:?}");
}

#[test]
fn the_dead_letter_for_a_key_with_dots_names_the_pointer() {
    let mut shop = Shop::new(&[&entry("bill", "sold", &MESSAGE_ID.replace("/n", "/meta.n"))]);
    assert!(shop.publish(r#"{"till": "a", "meta": {"n": 1}}"#.to_owned()).is_empty());
    let letters = shop.bench.events_of("dead-letter");
    assert!(matches!(letters[..], [only] if only.contains("write `/meta/n`")), "{letters:?}");
}

#[test]
fn a_backlog_whose_acknowledgements_were_lost_counts_once() {
    for is_crash in [false, true] {
        let mut shop = ShopAtBroker::new();
        shop.site.is_one_way = true;
        assert_eq!(shop.sell(0..1200), 1200);

        shop.site.cut();
        if is_crash {
            shop.site.restart(1);
        }
        shop.site.is_one_way = false;
        shop.site.reconnect();
        assert_eq!(shop.sell(1200..1210), 10);
        assert_eq!(shop.site.bench.counter(0, "records-repeated"), 1200);
    }
}

#[test]
fn a_pingresp_confirms_only_the_acknowledgements_before_its_pingreq() {
    let mut shop = ShopAtBroker::new();
    shop.site.delay_steps = 10;
    shop.publish(0..20);
    shop.step(5);
    shop.publish(20..120);
    shop.step(9);
    assert_eq!(shop.ear.take().len(), 20);

    // The first 20 records have caused a PINGREQ, whose answer is on the link behind the other 100.
    shop.site.is_one_way = true;
    assert_eq!(shop.sell(0..0), 100);
    assert_eq!(shop.sell(120..130), 10);

    shop.replace_link();
    assert_eq!(shop.ear.take().len(), 0);
    assert_eq!(shop.site.bench.counter(0, "records-repeated"), 110);
}

#[test]
fn each_record_counts_once_for_any_bursts_any_delay_and_a_link_that_fails_at_any_step() {
    for mut draw in rounds(12) {
        let mut shop = ShopAtBroker::new();
        shop.site.delay_steps = draw.delay_steps();
        let last_whole_burst = draw.number("last burst with acknowledgements", 0..=4);

        let mut sent = 0;
        for burst in 0..6 {
            let records = draw.one_of("records", &[1, 20, 50]);
            shop.publish(sent..sent + records);
            sent += records;
            shop.step(draw.number("steps", 1..=4));
            shop.site.is_one_way = burst >= last_whole_burst;
        }
        shop.site.live();
        shop.publish(sent..sent + 1);
        shop.site.live();

        shop.replace_link();
        assert_eq!(shop.ear.take().len(), sent as usize + 1);
    }
}

#[test]
fn a_method_keeps_only_its_last_32_ids_once_the_broker_has_confirmed_the_others() {
    let mut shop = ShopAtBroker::new();
    assert_eq!(shop.sell(0..200), 200);
    for message_id in 200..300 {
        shop.site.wait(Duration::from_secs(1));
        assert_eq!(shop.sell(message_id..message_id + 1), 1);
    }
    assert_eq!(shop.sell(268..269), 0);
    assert_eq!(shop.sell(267..268), 1);
}
