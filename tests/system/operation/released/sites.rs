//! The data of a hub with a pattern of sites, and of its shop with one session. Both were ended by SIGKILL.
//!
//! The hub has received the values 1 and 2. The values 3 to 5 wait at the shop, and the commands 1 to 5 wait
//! at the hub. The shop also has a receipt for a web service, and two retained records at its own listener.
//! The password in each archive was made for that sample.

use std::path::Path;
use std::time::Duration;

use rumqttc::v5::mqttbytes::v5::{Connect, Login};
use serde_json::{Value, json};

use super::python::{MODULE, path_with_sdk};
use super::web_service::serve_echo;
use super::{has_sent_all, parse_names, read_of_last_release, take_fields, take_metrics, unpack_folder};
use crate::support::connection::Connection;
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::subscriber::Subscriber;
use crate::support::wait_until;
use crate::support::wire::{self, Publish, Qos, Received, Version};

const FOGFUN: &str = env!("CARGO_BIN_EXE_fogfun");
const SAMPLES: [Sample; 8] = [
    Sample { archive: "8ab88cc/sites", key: "579c550982691df7-64-1-40883006" },
    Sample { archive: "0d7a165/sites", key: "5ecacf8984299b42-64-1-40883006" },
    Sample { archive: "da97ada/sites", key: "fab81040c9a18f2b-64-1-40883006" },
    Sample { archive: "8a4b1a8/sites", key: "17d25da817d53d24-64-1-40883006" },
    Sample { archive: "54eec73/sites", key: "96a4fdce2a8d72f5-64-1-40883006" },
    Sample { archive: "fab3bac/sites", key: "57f2329fa73dc1bc-64-1-40883006" },
    Sample { archive: "5141983/sites", key: "bf33d928474d7d16-64-1-40883006" },
    Sample { archive: "9552750/sites", key: "fe468b9bf2fa441b-64-1-40883006" },
];

struct Sample {
    archive: &'static str,
    /// The `Idempotency-Key` with which the sample's commit sends the waiting receipt. With another key, a
    /// service that already has the receipt would accept it again.
    key: &'static str,
}

/// The variables that the sample's modules and programs need.
struct Environment {
    path: String,
    hub_port: u16,
    shop_port: u16,
    web_port: u16,
}

impl Environment {
    fn new(web_port: u16) -> Option<Self> {
        Some(Self { path: path_with_sdk()?, hub_port: free_port(), shop_port: free_port(), web_port })
    }

    fn start(&self, node: &mut Node) {
        node.start_with(&[
            ("PATH", &self.path),
            ("PYTHONPATH", MODULE),
            ("HUB", &self.hub_port.to_string()),
            ("PORT", &self.shop_port.to_string()),
            ("WEB", &self.web_port.to_string()),
        ]);
        node.wait_ready();
    }
}

/// Returns a stopped node on the sample's folder `hub` or `shop`.
fn node_of(archive: &str, folder: &str) -> Node {
    let node = Node::new(Path::new(FOGFUN), "", &["--page", "off"]);
    unpack_folder(archive, folder, &node);
    node
}

/// Returns the field `seen` of the node's only object, which has a digit for each record that it received.
fn seen(node: &Node) -> Option<String> {
    let states = node.ask(&["state", "list"]);
    let entry = states["entries"].as_array().unwrap().iter().find(|entry| entry["name"] == "seen")?;
    Some(entry["value"]["text"].as_str().unwrap().to_owned())
}

/// Returns the output of `fogfun sites --json`, or null while the hub has no answer.
fn sites(hub: &Node) -> Value {
    serde_json::from_slice(&hub.command(&["sites", "--json"]).stdout).unwrap_or_default()
}

/// Returns the entry of the hub's only site, or null before the listener has read it.
fn north(hub: &Node) -> Value {
    sites(hub)["sites"][0].clone()
}

#[test]
fn values_commands_and_the_receipt_arrive_once_and_in_order() {
    for Sample { archive, key } in SAMPLES {
        assert_queues_are_whole(archive, key);
    }
}

fn assert_queues_are_whole(archive: &str, key: &str) {
    let (web_port, requests) = serve_echo(200);
    let Some(environment) = Environment::new(web_port) else { return };
    let mut hub = node_of(archive, "hub");
    let mut shop = node_of(archive, "shop");
    assert_eq!(seen(&hub).as_deref(), Some("12"));
    assert_eq!(seen(&shop), None);

    environment.start(&mut hub);
    wait_until("the hub has read its site", WAIT_MAX, || north(&hub)["name"] == "north");
    assert_eq!(north(&hub)["queued"], 5, "{}", hub.log_tail());

    environment.start(&mut shop);
    let receipt = requests.recv_timeout(2 * WAIT_MAX).unwrap_or_else(|_| panic!("{}", shop.log_tail()));
    assert_eq!([receipt.path, receipt.body, receipt.idempotency_key], ["/receipts?page=a%20b", "15", key]);
    for node in [&hub, &shop] {
        wait_until("five records have arrived", 2 * WAIT_MAX, || seen(node).is_some_and(|it| it.len() >= 5));
    }
    wait_until("the shop has reported, and nothing waits", WAIT_MAX, || {
        let site = north(&hub);
        site["report"].is_object() && site["queued"] == 0 && has_sent_all(&shop)
    });

    for node in [&mut shop, &mut hub] {
        assert!(node.status().0["node"]["degraded"].is_null(), "{}", node.log_tail());
        node.stop();
        assert_eq!(seen(node).as_deref(), Some("12345"), "{}", node.log_tail());
        assert!(node.dead_letters().is_empty(), "{}", node.log_tail());
    }
    assert!(requests.try_recv().is_err(), "the receipt was sent twice");
}

/// The hub is absent, so no call of the shop can publish the total again.
#[test]
fn the_shop_retains_its_total_and_the_announcement() {
    for Sample { archive, .. } in SAMPLES {
        assert_retained_records_are_whole(archive);
    }
}

fn assert_retained_records_are_whole(archive: &str) {
    let (web_port, _requests) = serve_echo(200);
    let Some(environment) = Environment::new(web_port) else { return };
    let mut shop = node_of(archive, "shop");
    environment.start(&mut shop);

    let subscriber = Subscriber::start(environment.shop_port, Version::Mqtt5, "s", "#", Qos::ExactlyOnce);
    let mut records = subscriber.wait_for(2, WAIT_MAX, Duration::from_millis(100));
    records.retain(|record| record.retain);
    records.sort_by(|one, other| one.topic.cmp(&other.topic));
    let [announcement, total] = &records[..] else { panic!("{records:?}\n{}", shop.log_tail()) };
    assert_eq!((total.topic.as_str(), total.text()), ("till/till/total", "15"));
    assert_eq!(announcement.topic, "homeassistant/sensor/fogfun/till_till_total/config");
    let entity: Value = serde_json::from_slice(&announcement.payload).unwrap();
    assert_eq!(entity["state_topic"], "till/till/total");
    assert_eq!(entity["unique_id"], "fogfun/till/till/total");
    shop.stop();
}

/// `sites.txt` lists the JSON fields and the metrics that a hub has for a site that reports an alarm.
#[test]
fn a_released_report_is_shown_under_the_released_names() {
    let [port, metrics] = [free_port(), free_port()];
    // The upgrade step of a hub adds the access list.
    let module = read_of_last_release("sites.yaml").replace("  sites:", "  accessFile: access\n  sites:");
    let mut hub = Node::new(Path::new(FOGFUN), &module, &["--page", "off"]);
    hub.write_file("access", "pattern write from/%u/#\npattern read to/%u/#\n");
    hub.add_arguments(&["--metrics", &format!("127.0.0.1:{metrics}")]);
    unpack_folder("8ab88cc/sites", "hub/users", &hub);
    unpack_folder("8ab88cc/sites", "shop/north.password", &hub);
    let password = std::fs::read_to_string(hub.module_path().with_file_name("north.password")).unwrap();
    hub.start_with(&[("HUB", &port.to_string())]);
    hub.wait_ready();
    wait_until("the hub has read its site", WAIT_MAX, || north(&hub)["name"] == "north");

    let report = json!({
        "headline": "Stalled",
        "alarms": [{ "kind": "latched", "text": "the disk fails" }],
        "skipping": "Till.sale",
        "fogfun_version": "0.1.0",
        "application_version": "3fa4c2d1",
        "free_bytes": 7,
    });
    let mut site = log_in_as_north(port, password.trim());
    let record = Publish::new("$fogfun/report", Qos::AtMostOnce, report.to_string(), None);
    wire::publish(Version::Mqtt5, &record, &mut site.out);
    site.write().unwrap();
    wait_until("the hub has the report", WAIT_MAX, || north(&hub)["report"].is_object());
    let shown = north(&hub);
    assert_eq!(shown["health"], "sick", "{shown}");
    for (name, value) in report.as_object().unwrap() {
        assert_eq!(&shown["report"][name], value, "{name}");
    }

    let names = read_of_last_release("sites.txt");
    let mut missing = parse_names(&names);
    take_fields(&mut missing, "sites", "", &sites(&hub));
    take_fields(&mut missing, "status", "", &hub.status().0);
    take_metrics(&mut missing, metrics);
    assert!(missing.is_empty(), "{missing:#?}\n{}", hub.log_tail());
    hub.stop();
}

fn log_in_as_north(port: u16, password: &str) -> Connection {
    let mut connection = Connection::open(port, Version::Mqtt5).unwrap();
    let client_id = "north-shop-hub".to_owned();
    let connect = Connect { keep_alive: 0, client_id, clean_start: false, properties: None };
    connect.write(&None, &Some(Login::new("north", password)), &mut connection.out).unwrap();
    let answer = connection.wait_packet().unwrap();
    assert!(matches!(answer, Received::Connected { .. }), "{answer:?}");
    connection
}
