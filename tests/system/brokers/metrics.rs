//! Promise: a node publishes its metrics at most once per interval, and the broker reports when it is gone.
//!
//! The tests use a real node and a real Mosquitto.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use crate::support::module_yaml::{self, ModuleYaml};
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::{Node, WAIT_MAX, example};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::{Record, Subscriber};
use crate::support::wait_until;
use crate::support::wire::{Qos, Version};

const PREFIX: &str = "$fogfun/kitchen/";
const RECEIVED: &str = "$fogfun/kitchen/fogfun_session_received_total/a/in";

fn module(port: u16, protocol: &str) -> String {
    module_yaml::quiet(port).replace("  id: a/in\n", "  id: a/in\n  clientId: in\n")
        + &metrics(port, protocol)
}

fn metrics(port: u16, protocol: &str) -> String {
    format!(
        "---\n\
         kind: fogfun.metrics.v1/mqtt\n\
         spec:\n  \
           address: mqtt://127.0.0.1:{port}\n  \
           protocol: {protocol}\n  \
           node: kitchen\n  \
           interval: 1 s\n"
    )
}

fn node(module: &str) -> Node {
    Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), module, &[])
}

fn listen(broker: &Mosquitto, client_id: &str) -> Subscriber {
    Subscriber::start(broker.port, Version::Mqtt5, client_id, "$fogfun/#", Qos::AtMostOnce)
}

/// The broker's retained records, as a new subscriber receives them.
fn retained(broker: &Mosquitto) -> BTreeMap<String, String> {
    let subscriber = listen(broker, "late");
    // The marker arrives after all retained records.
    let marker = ToPublish { topic: "$fogfun/end".to_owned(), payload: "x".into(), properties: Vec::new() };
    publish(Pace::new(broker.port, 50), vec![marker]).join().unwrap();
    wait_until("the marker arrives", WAIT_MAX, || last(&subscriber, "$fogfun/end").is_some());
    let records = subscriber.records();
    let kept = records.iter().filter(|record| record.retain);
    kept.map(|record| (record.topic.clone(), record.text().to_owned())).collect()
}

fn payloads_on<'a>(records: &'a [Record], topic: &str) -> Vec<&'a str> {
    records.iter().filter(|record| record.topic == topic).map(Record::text).collect()
}

fn last(subscriber: &Subscriber, topic: &str) -> Option<String> {
    payloads_on(&subscriber.records(), topic).last().map(|text| (*text).to_owned())
}

fn told(protocol: &str) {
    let Some(mut broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let status = format!("{PREFIX}status");
    let says = |subscriber: &Subscriber, word: &str| last(subscriber, &status).as_deref() == Some(word);
    let subscriber = listen(&broker, "live");
    let mut node = node(&module(broker.port, protocol));
    let begin = Instant::now();
    node.start();
    wait_until("it is online", WAIT_MAX, || says(&subscriber, "online"));

    wait_until("the ingress has subscribed", WAIT_MAX, || broker.has_subscription("in", "in/+"));

    // Fifty records a second change a value fifty times a second.
    let of_script = |number: usize| ToPublish {
        topic: format!("in/{}", number % 3),
        payload: "x".into(),
        properties: Vec::new(),
    };
    let pace = Pace { client_id: "device".to_owned(), window: 100, ..Pace::new(broker.port, 50) };
    for total in ["70", "140", "210"] {
        publish(pace.clone(), (0..70).map(of_script).collect()).join().unwrap();
        wait_until("the broker hears of all", WAIT_MAX, || {
            last(&subscriber, RECEIVED).as_deref() == Some(total)
        });
    }
    let records = subscriber.records();
    let seconds = begin.elapsed().as_secs();
    let counts = payloads_on(&records, RECEIVED);
    assert!(counts.len() >= 3, "{counts:?}");
    assert!(counts.len() as u64 <= seconds + 2, "{} in {seconds} s", counts.len());
    let topics: BTreeSet<&str> = records.iter().map(|record| record.topic.as_str()).collect();
    for topic in topics {
        let told = payloads_on(&records, topic);
        assert!(told.windows(2).all(|pair| pair[0] != pair[1]), "{topic} was told again unchanged: {told:?}");
    }

    let kept = retained(&broker);
    for (topic, value) in [
        ("status", "online"),
        ("fogfun_serving", "1"),
        ("fogfun_session_connected/a/in", "1"),
        ("fogfun_session_incarnation/a/in", "1"),
    ] {
        assert_eq!(
            kept.get(&format!("{PREFIX}{topic}")).map(String::as_str),
            Some(value),
            "{topic}: {kept:#?}"
        );
    }
    let endpoint = format!("{PREFIX}fogfun_endpoint_failures/http:%2F%2F127.0.0.1:9%2Ff");
    assert!(kept.contains_key(&endpoint), "{kept:#?}");

    node.kill();
    wait_until("it is offline", WAIT_MAX, || says(&subscriber, "offline"));
    assert_eq!(retained(&broker).get(&status).map(String::as_str), Some("offline"));

    node.start();
    wait_until("it is online again", WAIT_MAX, || says(&subscriber, "online"));
    drop(subscriber);
    // A killed broker loses its retained records, so the node must publish all values again.
    broker.kill();
    let (state, _) = node.status();
    assert!(state["node"]["serving"].as_bool().unwrap(), "{state}");
    broker.start_again();
    let subscriber = listen(&broker, "later");
    wait_until("the node is back at the broker", WAIT_MAX, || says(&subscriber, "online"));
    wait_until("and tells", WAIT_MAX, || {
        last(&subscriber, &format!("{PREFIX}fogfun_session_connected/a/in")).as_deref() == Some("1")
    });
    let (state, _) = node.status();
    assert!(state["node"]["events"]["metrics-disconnected"].as_u64() > Some(0), "{state}");
    node.stop();
    wait_until("a stopped node is offline", WAIT_MAX, || says(&subscriber, "offline"));
}

#[test]
fn a_broker_hears_what_is_measured_and_that_a_node_is_gone() {
    told("5");
}

#[test]
fn so_does_one_that_speaks_mqtt_3_1_1() {
    told("3.1.1");
}

#[test]
fn a_broker_that_forbids_the_topics_is_told_of() {
    let Some(mut broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let mut node = node(&module(broker.port, "5"));
    // In Mosquitto's ACLs, `#` does not match topics that begin with `$`.
    let list = node.write_file("acl", "topic readwrite #\n");
    broker.stop();
    broker.configure(&format!("acl_file {}\n", list.display()));
    broker.start_again();
    node.start();
    wait_until("the node says so", WAIT_MAX, || {
        node.log().contains("metrics-refused: cannot publish to $fogfun/kitchen/status")
    });
    node.stop();
}

/// Starts a proxy that imitates HiveMQ: it closes a connection that publishes to a `$` topic, but accepts a
/// will with such a topic. It sends DISCONNECT 0x82 in MQTT 5, and nothing in 3.1.1.
fn refuse_dollars(broker: u16, version: Version) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for client in listener.incoming() {
            let client = client.unwrap();
            let broker = TcpStream::connect(("127.0.0.1", broker)).unwrap();
            let mut from = broker.try_clone().unwrap();
            let mut to = client.try_clone().unwrap();
            thread::spawn(move || {
                let _ended = io::copy(&mut from, &mut to);
                let _ended = to.shutdown(Shutdown::Both);
            });
            thread::spawn(move || {
                let _ended = pass_on(&client, &broker, version);
                let _ended = (client.shutdown(Shutdown::Both), broker.shutdown(Shutdown::Both));
            });
        }
    });
    port
}

fn pass_on(mut client: &TcpStream, mut broker: &TcpStream, version: Version) -> io::Result<()> {
    loop {
        let mut packet = vec![0];
        client.read_exact(&mut packet)?;
        let mut length = 0;
        for place in 0.. {
            let mut byte = [0];
            client.read_exact(&mut byte)?;
            packet.push(byte[0]);
            length |= usize::from(byte[0] & 0x7F) << (7 * place);
            if byte[0] < 0x80 {
                break;
            }
        }
        let body = packet.len();
        packet.resize(body + length, 0);
        client.read_exact(&mut packet[body..])?;
        let is_publish = packet[0] >> 4 == 3;
        if is_publish && packet[body..body + 2] != [0, 0] && packet[body + 2] == b'$' {
            return match version {
                Version::Mqtt5 => client.write_all(&[0xE0, 2, 0x82, 0]),
                Version::Mqtt311 => Ok(()),
            };
        }
        broker.write_all(&packet)?;
    }
}

/// Checks that will, metrics and Home Assistant's discovery use the same topics, also after a kill.
fn moved(version: Version, protocol: &str) {
    const STATUS: &str = "fogfun/kitchen/status";
    const ANNOUNCED: &str = "homeassistant/sensor/fogfun/out_x/config";
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let port = refuse_dollars(broker.port, version);
    let module =
        ModuleYaml { port, version, qos: Qos::ExactlyOnce, target: "counting/count", message_ids: false };
    let module = module.text() + "  homeAssistant: {component: sensor}\n" + &metrics(port, protocol);
    let mut node = Node::new(&example("counting"), &module, &[]);
    let subscriber = Subscriber::start(broker.port, Version::Mqtt5, "live", "#", Qos::AtMostOnce);
    let says = |word: &str| last(&subscriber, STATUS).as_deref() == Some(word);
    let records = || subscriber.records().iter().filter(|record| record.topic == "out/x").count();
    let send = || {
        let record = ToPublish { topic: "in/x".to_owned(), payload: "1".into(), properties: Vec::new() };
        let before = records();
        publish(Pace::new(broker.port, 50), vec![record]).join().unwrap();
        wait_until("a record comes out", WAIT_MAX, || before < records());
    };
    let announced = || {
        let text = last(&subscriber, ANNOUNCED).unwrap();
        serde_json::from_str::<serde_json::Value>(&text).unwrap()["availability_topic"].clone()
    };

    node.start();
    wait_until("the ingress has subscribed", WAIT_MAX, || broker.has_subscription("counting-in", "in/+"));
    send();
    wait_until("it is online", WAIT_MAX, || says("online"));
    send();
    assert_eq!(announced(), STATUS);
    let (state, _) = node.status();
    assert_eq!(state["node"]["events"]["metrics-moved"], 1, "{state}");
    node.kill();
    wait_until("it is offline", WAIT_MAX, || says("offline"));

    node.start();
    wait_until("it is online again", WAIT_MAX, || says("online"));
    send();
    assert_eq!(announced(), STATUS);
    let (state, _) = node.status();
    let events = &state["node"]["events"];
    assert!(events["metrics-moved"] == 1 && events["metrics-refused"].is_null(), "{state}");
    node.stop();
    wait_until("a stopped node is offline", WAIT_MAX, || says("offline"));

    let marker = ToPublish { topic: "$fogfun/end".to_owned(), payload: "x".into(), properties: Vec::new() };
    let dollars = listen(&broker, "dollars");
    publish(Pace::new(broker.port, 50), vec![marker]).join().unwrap();
    let records = dollars.wait_for(1, WAIT_MAX, Duration::from_millis(300));
    assert!(records.iter().all(|record| record.topic == "$fogfun/end"), "{records:?}");
}

#[test]
fn a_broker_that_refuses_a_dollar_gets_other_topics() {
    moved(Version::Mqtt5, "5");
}

#[test]
fn so_does_one_that_refuses_without_a_word() {
    moved(Version::Mqtt311, "3.1.1");
}
