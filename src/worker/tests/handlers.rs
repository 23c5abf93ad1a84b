//! JSON without a type name, at a function that handles several JSON types.

use fogfun_core::function::{Context, Handlers, PersistedValue};
use fogfun_core::json_value;
use fogfun_core::state::key::Key;
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::value::message::Headers;
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_http::connector::PostedRecord;
use fogfun_module::{Application, Module, Specification};
use serde::{Deserialize, Serialize};

use super::bench::{Bench, address, limits};
use super::linked::application;

const MODULE: &str = "
kind: fogfun.mqtt.v1/ingress
spec:
  id: test/in
  address: mqtt://broker
  topics: [{topic: 'tools/{id}/returned', format: json, targets: [test/a], valueType: test/returned}]
---
kind: fogfun.http.v1/ingress
spec: {id: test/http, port: 8090}
";

#[derive(Serialize, Deserialize)]
struct Lent {
    tool: String,
}

#[derive(Serialize, Deserialize)]
struct Returned {
    tool: String,
}

json_value!(Lent, "test/lent");
json_value!(Returned, "test/returned");

fn library() -> Module {
    let note = |context: &mut Context<'_>, name, tool| PersistedValue::<String>::new(name).set(context, tool);
    let handlers = Handlers::new()
        .on(move |context, lent: Lent| note(context, "lent", lent.tool))
        .on(move |context, returned: Returned| note(context, "returned", returned.tool));
    Module::new().bind(TypeName::from_static("test/a"), handlers)
}

#[test]
fn a_topic_that_may_have_several_types_is_refused() {
    let yaml = MODULE.replace(", valueType: test/returned", "");
    let specification = Specification::parse("module.yaml", &yaml, &|_| None).unwrap();
    let error = Application::link(library(), specification).err().unwrap().to_string();
    assert!(
        error.contains("any of `test/lent`, `test/returned`") && error.contains("`valueType`"),
        "{error}"
    );
}

#[test]
fn a_record_from_before_the_topic_had_its_type_takes_that_type() {
    let mut bench = Bench::with_application(1, limits(), application(MODULE, library()));
    for topic in ["tools/saw/returned", "another/topic"] {
        let mut headers = Headers::new();
        headers.push("topic", topic.as_bytes());
        bench.take(PostedRecord {
            target: address("test/a", topic),
            value: TypedValue::new(JSON_TYPENAME, &br#"{"tool": "saw"}"#[..]),
            headers: Some(headers.into()),
            idempotency: None,
            reply_to: None,
        });
    }
    bench.live();
    bench.fold();

    assert_eq!(bench.stored(|key| matches!(key, Key::State { .. })), 1);
    assert_eq!(
        bench.stored(|key| matches!(key, Key::State { id: "tools/saw/returned", name: "returned", .. })),
        1
    );
    assert_eq!(bench.status(0).dead_letters, 1);
}
