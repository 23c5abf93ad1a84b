//! An output to a function in Rust: in the harness, as the operation that the node runs, and on a node.

use std::fs;
use std::sync::Mutex;

use fogfun::module::{Application, Specification};
use fogfun::objects::Delivery;
use fogfun::objects::prelude::*;
use fogfun::{FunctionError, Module, TypeName, TypedValue};
use fogfun_core::value::json::DELIVERIES_TYPENAME;

use super::{assert_says, failure, harness};
use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::wait_until;

static WRITTEN: Mutex<Vec<Delivery<Vec<u8>>>> = Mutex::new(Vec::new());

fn write(scans: Vec<Delivery<Vec<u8>>>) -> Result {
    if scans.iter().any(|scan| scan.value.is_empty()) {
        return Err(FunctionError::terminal("the scan is empty"));
    }
    WRITTEN.lock().unwrap().extend(scans);
    Ok(())
}

#[derive(Default, State)]
struct Scanner {}

#[function("home/scanner")]
impl Scanner {
    const SCANS: Output<Vec<u8>> = Output::to("home/scans", write);
    const BEEPED: Output<u8> = Output::new("beeped/{id}");

    #[on("beep/{id}")]
    fn beep(&self, cx: &mut Cx<Self>) {
        cx.publish(Self::BEEPED, 1);
    }

    #[on("scan/{id}")]
    fn scanned(&self, cx: &mut Cx<Self>, scan: Vec<u8>) {
        cx.publish(Self::SCANS, scan);
    }

    #[on("fill/{id}")]
    fn filled(&self, cx: &mut Cx<Self>) {
        cx.publish(Self::SCANS.fill("page", 1), vec![1]);
    }
}

#[derive(Default, State)]
struct Mistaken {}

#[function("home/mistaken")]
impl Mistaken {
    #[egress(requests_max = 2)]
    const WITH_KEY_OF_URL: Output<u8> = Output::to("home/other", |_| Ok(()));

    #[on("in/{id}")]
    fn read(&self, cx: &mut Cx<Self>) {
        cx.publish(Self::WITH_KEY_OF_URL, 1);
    }
}

#[test]
fn the_harness_shows_a_value_as_json_and_only_the_nodes_call_reaches_the_function() -> Result {
    let published = harness::<Scanner>().publish("scan/a", "AB")?.published;
    assert_eq!(published, [("home/scans", "[65,66]")]);

    let module = Module::from(App::new("home").with::<Scanner>());
    let specification = Specification::parse("module.yaml", &module.with_wiring(""), &|_| None).unwrap();
    let application = Application::link(module, specification).unwrap();
    let call = |typename: &'static str, value: &str| {
        let json = format!(r#"[{{"key":"k","id":"a","value":{value}}}]"#);
        let operation = &application.operations[&TypeName::from_static("home/scans")];
        operation.run(&TypedValue::new(typename, json.into_bytes()))
    };
    for (typename, value, words) in [
        (DELIVERIES_TYPENAME, "[]", "the scan is empty"),
        (DELIVERIES_TYPENAME, "7", "does not fit the output's type"),
        ("a/b", "[1]", "is an output: publish to it"),
    ] {
        let error = call(typename, value).unwrap_err();
        assert!(error.is_terminal(), "{error}");
        assert_says(&error.to_string(), words);
    }

    call(DELIVERIES_TYPENAME, &published[0].payload)?;
    assert_eq!(*WRITTEN.lock().unwrap(), [Delivery::new("k", "a", b"AB".to_vec())]);
    Ok(())
}

#[test]
fn an_entry_of_the_harness_has_the_delivery_that_the_function_would_get() -> Result {
    let mut harness = harness::<Scanner>();
    let first = harness.publish("scan/a", "AB")?.published.remove(0);
    let second = harness.publish("scan/b", "AB")?.published.remove(0);
    assert_eq!(first, second);

    let delivery = first.delivery::<Vec<u8>>()?;
    assert_eq!((delivery.id.as_str(), delivery.value.as_slice()), ("a", b"AB".as_slice()));
    assert_eq!(first.delivery()?, delivery);
    assert_ne!(second.delivery::<Vec<u8>>()?.key, delivery.key);
    assert_says(&failure(first.delivery::<bool>()), "expected a boolean");

    let to_topic = harness.publish("beep/a", "")?.published.remove(0);
    assert_says(&failure(to_topic.delivery::<u8>()), "`beeped/a` has no delivery");
    Ok(())
}

#[test]
fn what_does_not_apply_to_a_function_is_refused() {
    assert_says(&failure(harness::<Scanner>().publish("fill/a", "")), "has no placeholder `page`");
    let unknown_key = failure(Harness::new(App::new("home").with::<Mistaken>()));
    assert_says(&unknown_key, "unknown key `requestsMax` in an output to a function");
}

/// Its type writes the key `type`, but does not read it.
#[derive(Default, serde::Serialize, serde::Deserialize)]
#[serde(default, tag = "type")]
struct Sale {
    #[serde(alias = "price")]
    fee: i64,
}

static FEES: Mutex<Vec<i64>> = Mutex::new(Vec::new());

fn note_fees(sales: Vec<Delivery<Sale>>) -> Result {
    FEES.lock().unwrap().extend(sales.into_iter().map(|sale| sale.value.fee));
    Ok(())
}

#[derive(Default, State)]
struct Gate {}

#[function("home/gate")]
impl Gate {
    const SALES: Output<Sale> = Output::to("home/sales", note_fees);

    #[on("gate/{id}")]
    fn left(&self, cx: &mut Cx<Self>, fee: i64) {
        cx.publish(Self::SALES, Sale { fee });
    }
}

#[test]
fn only_a_value_that_would_lose_a_key_is_refused() {
    let module = Module::from(App::new("home").with::<Gate>());
    let specification = Specification::parse("module.yaml", &module.with_wiring(""), &|_| None).unwrap();
    let application = Application::link(module, specification).unwrap();
    let call = |value: &str| {
        let json = format!(r#"[{{"key":"k","id":"a","value":{value}}}]"#);
        let operation = &application.operations[&TypeName::from_static("home/sales")];
        operation.run(&TypedValue::new(DELIVERIES_TYPENAME, json.into_bytes()))
    };
    let error = call(r#"{"cents":350}"#).unwrap_err();
    assert!(error.is_terminal(), "{error}");
    assert_says(&error.to_string(), "has the key `cents`");

    for value in [r#"{"type":"Sale","fee":1}"#, r#"{"price":2}"#, "{}"] {
        call(value).unwrap();
    }
    assert_eq!(*FEES.lock().unwrap(), [1, 2, 0]);
}

#[derive(Default, State)]
struct Twin {}

#[function("home/twin")]
impl Twin {
    const SCANS: Output<u8> = Output::to("home/scans", |_| Ok(()));

    #[on("in/{id}")]
    fn read(&self, cx: &mut Cx<Self>) {
        cx.publish(Self::SCANS, 1);
    }
}

#[test]
fn two_outputs_cannot_have_one_name() {
    let error = failure(Harness::new(App::new("home").with::<Scanner>().with::<Twin>()));
    assert_says(&error, "has the name home/scans too");
}

#[test]
fn a_blocked_function_stalls_no_object_and_repeats_its_keys_after_a_kill() {
    let mut node = Node::new(&node::example("objects"), "", &["--page", "off"]);
    let hang = node.write_file("hang", "");
    let lines = node.write_file("sales.csv", "");
    let folder = hang.parent().unwrap().to_str().unwrap().to_owned();
    fs::remove_file(node.module_path()).unwrap();
    let port = free_port();
    let variables = [("OBJECTS", "till"), ("PORT", &port.to_string()), ("FOLDER", &folder)];
    let sell = |node: &Node, cents: &str| {
        let output = node.command(&["call", "shop/till", "a", "sell", &format!("cents={cents}"), "--yes"]);
        assert!(output.status.success(), "{output:?}\n{}", node.log_tail());
    };
    let written = || fs::read_to_string(&lines).unwrap().lines().map(str::to_owned).collect::<Vec<_>>();

    node.start_with(&variables);
    node.wait_ready();
    sell(&node, "1");
    wait_until("the first sale is written", WAIT_MAX, || written().len() == 1);
    sell(&node, "-2");
    sell(&node, "3");
    node.kill();

    fs::remove_file(hang).unwrap();
    node.start_with(&variables);
    node.wait_ready();
    wait_until("the last sale is written", WAIT_MAX, || written().iter().any(|line| line.ends_with(",a,3")));
    let lines = written();
    assert!(lines.len() == 3 && lines[0] == lines[1] && lines[0].ends_with(",a,1"), "{lines:?}");
    wait_until("the refused sale is a dead letter", WAIT_MAX, || node.dead_letters().len() == 1);
}
