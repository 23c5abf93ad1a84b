//! A function in Rust that objects ask: in the harness, as the operation that the node runs, and on a node.

use std::fs;
use std::sync::{Barrier, LazyLock};
use std::time::Duration;

use fogfun::module::{Application, Specification};
use fogfun::objects::Delivery;
use fogfun::objects::prelude::*;
use fogfun::{Module, TypeName};
use fogfun_core::value::asked_function::{AskedArgument, FunctionVerdict};
use serde_json::value::to_raw_value;

use super::{assert_says, failure, harness};
use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::wait_until;

/// A call with the tag `hang` waits here twice: to show that it has begun, and for its release.
static HANG: LazyLock<Barrier> = LazyLock::new(|| Barrier::new(2));

fn find(tag: Delivery<String>) -> Result<Option<String>> {
    match tag.value.as_str() {
        "stranger" => reject("unknown tag"),
        "down" => Err("the database is down".into()),
        "panic" => panic!("a mistake"),
        "hang" => {
            HANG.wait();
            HANG.wait();
            Ok(None)
        }
        other => Ok(Some(format!("{other} of {} under {}", tag.id, tag.key))),
    }
}

#[derive(Default, State)]
struct Charger {}

#[function("park/charger")]
impl Charger {
    const LOOKUP: Service<String, Option<String>> = Service::to("park/lookup", find);
    const OUT: Output<String> = Output::new("out/{id}");

    #[on("plug/{id}")]
    fn plug(&self, cx: &mut Cx<Self>, tag: String) {
        cx.ask(Self::LOOKUP.with(tag), Duration::from_secs(60), cx.me().found());
    }

    #[then]
    fn found(&self, cx: &mut Cx<Self>, owner: Answer<Option<String>>) {
        let text = match owner {
            Ok(owner) => format!("{owner:?}"),
            Err(failed) => format!("{} {:?} {failed}", failed.is_rejected, failed.status),
        };
        cx.publish(Self::OUT, text);
    }
}

#[derive(Default, State)]
struct Mistaken {}

#[function("park/mistaken")]
impl Mistaken {
    #[egress(batch = 2)]
    const LOOKUP: Service<u8, u8> = Service::to("park/other", |it| Ok(it.value));

    #[on("in/{id}")]
    fn read(&self, cx: &mut Cx<Self>) {
        cx.ask(Self::LOOKUP.with(1), Duration::from_secs(60), cx.me().found());
    }

    #[then]
    fn found(&self, _: &mut Cx<Self>, _answer: Answer<u8>) {}
}

#[test]
fn the_harness_shows_a_question_with_its_delivery_and_takes_the_result_as_json() -> Result {
    let mut harness = harness::<Charger>();
    for (status, body, expected) in [
        (200, r#""Ada""#, r#"Some("Ada")"#),
        (200, "null", "None"),
        (200, "7", "false None the function's answer does not fit its type"),
        (400, "unknown tag", "true None unknown tag"),
        (500, "it is down", "false None it is down"),
    ] {
        let asked = harness.publish("plug/a", "7")?.asked;
        assert_eq!(
            (asked[0].to.as_str(), asked[0].delivery::<String>()?.value.as_str()),
            ("park/lookup", "7")
        );
        let published = harness.answer_with("park/lookup", status, body)?.published;
        assert!(published[0].payload.starts_with(expected), "{published:?}");
    }

    harness.publish("plug/a", "7")?;
    let published = harness.advance(Duration::from_secs(60))?.published;
    assert_eq!(published, [("out/a", "false None the timeout has passed")]);
    Ok(())
}

#[test]
fn a_key_of_an_output_is_refused() {
    let error = failure(Harness::new(App::new("park").with::<Mistaken>()));
    assert_says(&error, "unknown key `batch` in a function with an answer");
}

fn application() -> Application {
    let module = Module::from(App::new("park").with::<Charger>());
    let specification = Specification::parse("module.yaml", &module.with_wiring(""), &|_| None).unwrap();
    Application::link(module, specification).unwrap()
}

fn call(
    application: &Application,
    id: &str,
    calls_max: usize,
    value: impl serde::Serialize,
) -> Result<FunctionVerdict> {
    let value = to_raw_value(&value)?;
    let asked =
        AskedArgument { key: "k".into(), id: id.into(), asker: "park/charger".into(), calls_max, value };
    let returned = application.operations[&TypeName::from_static("park/lookup")].run(&asked.to_value())?;
    Ok(FunctionVerdict::from_value(&returned).unwrap())
}

#[test]
fn each_end_of_a_call_has_its_verdict_and_frees_its_place() -> Result {
    let application = application();
    assert_eq!(call(&application, "a", 1, "stranger")?, FunctionVerdict::Refused("unknown tag".into()));
    assert!(matches!(call(&application, "a", 1, 7)?, FunctionVerdict::UnfitQuestion(_)));
    assert_says(&failure(call(&application, "a", 1, "down")), "the database is down");
    std::thread::scope(|scope| assert!(scope.spawn(|| call(&application, "a", 1, "panic")).join().is_err()));

    let json = br#""owner of a under k""#.to_vec();
    assert_eq!(call(&application, "a", 1, "owner")?, FunctionVerdict::Returned(json.into()));
    Ok(())
}

#[test]
fn an_id_has_one_running_call_which_counts_towards_the_limit() {
    let application = application();
    let verdicts = std::thread::scope(|scope| {
        scope.spawn(|| call(&application, "stuck", 1, "hang"));
        HANG.wait();
        let verdicts = [("other", 1), ("stuck", 8), ("other", 2)]
            .map(|(id, calls_max)| call(&application, id, calls_max, "owner").ok());
        HANG.wait();
        verdicts
    });
    let busy = Some(FunctionVerdict::Busy("its call for park/charger/stuck has not returned".into()));
    assert_eq!(verdicts[..2], [busy.clone(), busy]);
    assert!(matches!(verdicts[2], Some(FunctionVerdict::Returned(_))));
}

#[test]
fn a_question_is_repeated_with_its_key_after_a_kill_and_continued_once() {
    let mut node = Node::new(&node::example("objects"), "", &["--page", "off"]);
    let hang = node.write_file("hang", "");
    let lines = node.write_file("sales.csv", "");
    let folder = hang.parent().unwrap().to_str().unwrap().to_owned();
    fs::remove_file(node.module_path()).unwrap();
    let port = free_port();
    let variables = [("OBJECTS", "till"), ("PORT", &port.to_string()), ("FOLDER", &folder)];
    let written = || fs::read_to_string(&lines).unwrap().lines().map(str::to_owned).collect::<Vec<_>>();

    node.start_with(&variables);
    node.wait_ready();
    let output = node.command(&["call", "shop/till", "a", "scan", "code=7", "--yes"]);
    assert!(output.status.success(), "{output:?}\n{}", node.log_tail());
    wait_until("the function is asked", WAIT_MAX, || written().len() == 1);
    node.kill();

    fs::remove_file(hang).unwrap();
    node.start_with(&variables);
    node.wait_ready();
    wait_until("the price is booked", WAIT_MAX, || written().iter().any(|line| line.ends_with(",a,700")));
    let lines = written();
    assert!(lines.len() == 3 && lines[0] == lines[1] && lines[0].ends_with(",a,7"), "{lines:?}");
}
