//! The list of clients with their subscriptions, which the live page shows.

use fogfun_core::admin::{AdminReply, AdminRequest, ClientQuery};

use super::*;

/// Each client as its id, the number of its matching subscriptions, and the number of those that are listed.
fn listed(rig: &mut Rig, id: Option<&str>, text: Option<&str>, after: Option<&str>) -> Vec<String> {
    let [id, text, after] = [id, text, after].map(|it| it.map(str::to_owned));
    let clients = ClientQuery { id, text, after, entries_max: 2 };
    let Some(AdminReply::Clients { clients }) = rig.bench.ask_worker(0, AdminRequest::ClientList { clients })
    else {
        panic!("no list");
    };
    clients
        .iter()
        .map(|it| format!("{} {} {}", it.client.id, it.subscriptions_count, it.subscriptions.len()))
        .collect()
}

#[test]
fn clients_are_listed_by_id_and_found_by_their_subscriptions() {
    let mut rig = Rig::new();
    let away = rig.subscriber(persistent("phone"), "alert/#", 1);
    rig.hang_up(away);
    rig.connect(clean("sensor"));
    let lamp = rig.connect(clean("Lamp"));
    for number in 0..20 {
        rig.send(lamp, subscribe(&[(&format!("cmnd/{number}"), 0)]));
    }
    rig.live();

    assert_eq!(listed(&mut rig, None, None, None), ["Lamp 20 8", "phone 1 1"]);
    assert_eq!(listed(&mut rig, None, None, Some("phone")), ["sensor 0 0"]);
    assert_eq!(listed(&mut rig, None, Some("ALERT"), None), ["phone 1 1"]);
    assert_eq!(listed(&mut rig, None, Some(" alert/Front/door "), None), ["phone 1 1"]);
    assert_eq!(listed(&mut rig, None, Some("lamp"), None), ["Lamp 20 8"]);
    assert_eq!(listed(&mut rig, Some("Lamp"), None, None), ["Lamp 20 20"]);
    assert_eq!(listed(&mut rig, Some("Lamp"), Some("cmnd/1"), None), ["Lamp 11 11"]);
}
