//! The message ids of a method outlast restarts and edits of the application.

use std::sync::Arc;

use fogfun_core::admin::{AdminRequest, DeadLetterFilter};
use fogfun_core::function::{Context, FunctionError, StatefulFunction};
use fogfun_core::value::TypedValue;
use fogfun_module::{Application, Module, Specification};
use fogfun_mqtt::client::session::ReceivedPublish;
use fogfun_mqtt::config::Qos;

use super::bench::*;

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
        self.bench.receive(&ReceivedPublish {
            topic: "tills".into(),
            payload: payload.into(),
            qos: Qos::AtLeastOnce,
            retain: false,
            is_queued: false,
            user_properties: Vec::new(),
            response_topic: None,
            correlation_data: None,
            subscription_ids: Vec::new(),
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
         kind: fogfun.mqtt.v1/ingress\nspec: {{id: test/in, address: 'mqtt://broker', topics: [{}]}}",
        entries.join(", ")
    );
    let specification = Specification::parse("module.yaml", &yaml, &|_| None).unwrap();
    let ear = ear.clone();
    let module = Module::new().namespace("test", move |_| Box::new(Receiver(ear.clone())));
    Arc::new(Application::link(module, specification).unwrap())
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
