//! A method's message ids cover a device's resent queue, and an id with another payload is kept.

mod copies;
mod queues;
mod reuses;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::function::{Context, FunctionError, StatefulFunction};
use fogfun_core::state::key::Key;
use fogfun_core::value::TypedValue;
use fogfun_module::{Application, Module, Specification};
use fogfun_mqtt::client::session::ReceivedPublish;
use fogfun_mqtt::config::Qos;

use crate::tests::bench::*;

/// A node whose method has the default `remembered`. Its records come without a session, which could keep
/// more ids for its broker's sake.
struct Till {
    bench: Bench,
    ear: Ear,
}

/// Hears the payload of each sale that counts.
struct SalesCounter(Ear);

impl StatefulFunction for SalesCounter {
    fn invoke(&mut self, context: &mut Context<'_>, sale: &TypedValue) -> Result<(), FunctionError> {
        self.0.hear(context, &String::from_utf8_lossy(sale.bytes()));
        Ok(())
    }
}

/// `address` is that of the ingress, and `keys` are further keys of `messageId`.
fn application(ear: &Ear, address: &str, keys: &str) -> Arc<Application> {
    let yaml = format!(
        "kind: fogfun.time.v1/settings\nspec: {{catchUp: 0}}\n---\n\
         kind: fogfun.mqtt.v1/ingress\nspec: {{id: test/in, address: '{address}', topics: [{{\
         topic: 'till/{{id}}', format: json, targets: [test/till], method: sold, \
         messageId: {{jsonPointer: /n, scope: method{keys}}}}}]}}"
    );
    application_of(ear, &yaml)
}

fn application_of(ear: &Ear, yaml: &str) -> Arc<Application> {
    let specification = Specification::parse("module.yaml", yaml, &|_| None).unwrap();
    let ear = ear.clone();
    let module = Module::new().namespace("test", move |_| Box::new(SalesCounter(ear.clone())));
    Arc::new(Application::link(module, specification).unwrap())
}

fn sale(number: u32, cents: u32) -> String {
    format!(r#"{{"n":{number},"cents":{cents}}}"#)
}

impl Till {
    fn new() -> Self {
        Self::with_keys("")
    }

    fn with_keys(keys: &str) -> Self {
        let ear = Ear::default();
        Self { bench: Bench::with_application(1, limits(), application(&ear, "mqtt://broker", keys)), ear }
    }

    /// Publishes sales with these message ids, each after a pause. Returns how many of them count.
    fn sell(&mut self, numbers: Range<u32>, pause_ms: u64) -> usize {
        self.sell_for(100, numbers, pause_ms)
    }

    fn sell_for(&mut self, cents: u32, numbers: Range<u32>, pause_ms: u64) -> usize {
        for number in numbers {
            self.bench.pass_time(Duration::from_millis(pause_ms));
            self.publish("till/a", sale(number, cents));
            if number % 100 == 0 {
                self.bench.live();
            }
        }
        self.counted().len()
    }

    fn publish(&mut self, topic: &str, payload: String) {
        self.bench.receive(&ReceivedPublish {
            topic: topic.into(),
            payload: payload.into(),
            qos: Qos::AtLeastOnce,
            retain: false,
            is_queued: false,
            user_properties: Vec::new(),
            response_topic: None,
            correlation_data: None,
            subscription_ids: Vec::new(),
            had_by: Vec::new(),
        });
    }

    /// The sales that have counted since the last call.
    fn counted(&mut self) -> Vec<String> {
        self.bench.live();
        self.ear.take()
    }

    /// The size of each stored list and block of message ids.
    fn stored_sizes(&mut self) -> Vec<usize> {
        self.bench.commit();
        self.bench.fold();
        let stored = self.bench.base.values();
        let ids = stored.iter().filter(|(key, _)| matches!(Key::decode(key), Some(Key::Seen { .. })));
        ids.map(|(_, value)| value.len()).collect()
    }
}
