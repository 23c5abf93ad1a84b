//! Promise: a restore of a hub or a site says what it loses and repeats, and a retired site's queue can end.

use std::fs;

use crate::functions::objects::{expect, run};
use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::{ingress, wait_until};

/// Returns a node that counts what comes on `in/ID`, and the port of its listener.
fn counter(listener: &str, egress: &str) -> (Node, u16) {
    let port = free_port();
    let module = format!(
        "kind: fogfun.mqtt.v1/listener\nspec: {{port: {port}, {listener}}}\n---\n\
         kind: fogfun.mqtt.v1/ingress\n\
         spec: {{id: counting/in, address: listener, topics: [{{topic: 'in/{{id}}', format: text, targets: [counting/count]}}]}}\n---\n\
         kind: fogfun.mqtt.v1/egress\nspec: {{id: counting/out, topic: 'to/{{caller.id}}', format: text, {egress}"
    );
    (Node::new(&node::example("counting"), &module, &["--page", "off"]), port)
}

/// Returns a running hub with the site `north`, its port, and that site's password.
fn hub() -> (Node, u16, String) {
    let sites = "sites: {sessions: [{clientId: '%u-counting-out', topics: ['to/%u']}]}";
    let (mut hub, port) = counter(
        &format!("usersFile: users, accessFile: access, anonymous: true, {sites}"),
        "address: listener}",
    );
    hub.write_file("access", "pattern #\n");
    let users = hub.write_file("users", "");
    let password = hub.command(&["passwd", "--file", users.to_str().unwrap(), "--random", "north"]).stdout;
    start(&mut hub);
    (hub, port, String::from_utf8(password).unwrap().trim().to_owned())
}

fn start(node: &mut Node) {
    node.start();
    node.wait_ready();
}

fn wait_status(node: &Node, words: &str) {
    wait_until(words, WAIT_MAX, || run(node, "status --all").1.contains(words));
}

fn send(node: &Node, port: u16, count: u64) {
    (0..count).for_each(|_| ingress::send(port, "in/north", "open", false));
    wait_until("all have counted", WAIT_MAX, || {
        node.counts_of("counting/count").get("north") == Some(&count)
    });
}

fn restore_and_accept(node: &mut Node, of_command: &str, of_status: &str) {
    node.stop();
    let snapshot = node.write_file("snapshot", "");
    fs::write(&snapshot, node.command(&["snapshot", "create", "-"]).stdout).unwrap();
    fs::remove_dir_all(node.data()).unwrap();
    expect(node, &format!("snapshot restore {}", snapshot.display()), 0, of_command);
    for _ in 0..2 {
        start(node);
        wait_status(node, of_status);
        node.stop();
    }
    start(node);
    wait_status(node, of_status);
    expect(node, "doctor --accept", 0, of_status);
    node.stop();
    start(node);
    assert!(!run(node, "status --all").1.contains(of_status));
}

#[test]
fn a_hub_without_an_access_list_starts_only_if_it_has_data_and_then_raises_an_alarm() {
    let (mut hub, port, _) = hub();
    hub.stop();
    let module = hub.write_file("access", "").with_file_name("module.yaml");
    fs::write(&module, fs::read_to_string(&module).unwrap().replace("accessFile: access,", "")).unwrap();

    let new = module.with_file_name("new");
    for command in ["check", "run"] {
        let mut refused = std::process::Command::new(node::example("counting"));
        let refused = refused.arg(command).arg(&module).arg("--data").arg(&new).output().unwrap();
        let said = String::from_utf8(refused.stderr).unwrap();
        assert!(!refused.status.success() && said.contains("pattern read to/%u"), "{said}");
    }
    let mut install = std::process::Command::new(node::example("counting"));
    let install = install.arg("install").arg(module.parent().unwrap()).arg("--root").arg(&new);
    assert!(String::from_utf8(install.output().unwrap().stderr).unwrap().contains("pattern read to/%u"));
    assert!(!new.exists());

    start(&mut hub);
    wait_status(&hub, "The hub refuses all sites");
    send(&hub, port, 1);
}

#[test]
fn a_restored_hub_names_the_queue_that_it_has_lost_until_that_is_accepted() {
    let (mut hub, port, _) = hub();
    send(&hub, port, 2);
    wait_status(&hub, "2 records queued");
    let of_command = "`north-counting-out` loses 2 queued records";
    restore_and_accept(&mut hub, of_command, "`north` lost 2 queued records in a restore");
}

#[test]
fn a_restored_site_counts_the_results_that_it_repeats_until_that_is_accepted() {
    let (mut hub, hub_port, password) = hub();
    let broker =
        format!("{{name: hub, address: 'mqtt://127.0.0.1:{hub_port}', user: north, passwordFile: password}}");
    let (mut site, port) =
        counter("", &format!("broker: hub}}\n---\nkind: fogfun.mqtt.v1/broker\nspec: {broker}"));
    site.write_file("password", &password);
    start(&mut site);
    wait_until("the site is connected", WAIT_MAX, || {
        let status = fogfun::admin::Status::decode(&site.status().0.to_string()).unwrap_or_default();
        status.connectors().any(|it| it.name == "counting/out" && it.is_connected())
    });
    hub.stop();
    send(&site, port, 3);
    restore_and_accept(&mut site, "sends 3 results", "was restored, and sends 3 results again");
}

#[test]
fn the_queue_of_a_site_can_be_dropped_once_its_user_is_removed() {
    let (hub, port, _) = hub();
    send(&hub, port, 2);
    wait_status(&hub, "2 records queued");
    expect(&hub, "messages drop north --yes", 1, "is still a site");
    expect(&hub, "messages drop north --yes", 1, "fogfun passwd --file FILE --delete north");
    let users = hub.module_path().with_file_name("users");
    expect(&hub, &format!("passwd --file {} --delete north", users.display()), 0, "Removed");
    wait_status(&hub, "was removed with 2 records");
    expect(&hub, "messages drop north", 0, "waiting messages: 2");
    expect(&hub, "messages drop north --yes", 0, "dropped: 2");
    expect(&hub, "messages drop north", 3, "no running listener has records");
}

#[test]
fn a_removed_site_without_records_can_be_dropped_too() {
    let (hub, _, _) = hub();
    let users = hub.module_path().with_file_name("users");
    expect(&hub, &format!("passwd --file {} --delete north", users.display()), 0, "Removed");
    wait_until("the hub has read the list", WAIT_MAX, || run(&hub, "messages drop north").0 == Some(0));
    expect(&hub, "messages drop north --yes", 0, "dropped: 0");
    expect(&hub, "messages drop north", 3, "no running listener has records");
}
