//! Brokers with names, declared sessions and WebSocket.

use super::parse;

const BROKERS: &str = "
kind: fogfun.mqtt.v1/broker
spec: {address: 'mqtt://attic', user: home}
---
kind: fogfun.mqtt.v1/broker
spec: {name: hub, address: 'wss://hub/mqtt', user: north}
---
kind: fogfun.mqtt.v1/listener
spec: {}
---
";

fn egress(keys: &str) -> String {
    format!("{BROKERS}kind: fogfun.mqtt.v1/egress\nspec: {{id: shop/hourly, topic: t, format: text, {keys}}}")
}

fn listener(keys: &str) -> String {
    format!("kind: fogfun.mqtt.v1/listener\nspec: {{{keys}}}")
}

#[test]
fn only_a_named_broker_makes_client_ids_of_the_user() {
    for (keys, host, client_id) in [
        ("", "attic", "fogfun-shop-hourly-{identity}"),
        ("broker: hub", "hub", "north-shop-hourly"),
        ("broker: hub, user: south", "hub", "south-shop-hourly"),
        ("broker: hub, clientId: mine", "hub", "mine"),
    ] {
        let module = parse(&egress(keys)).unwrap();
        let session = module.mqtt().next().unwrap();
        assert_eq!((session.broker.host.as_str(), session.client_id.as_str()), (host, client_id));
    }
}

fn with_one_session(keys: &str, documents: &str) -> String {
    format!(
        "kind: fogfun.mqtt.v1/broker\nspec: {{name: hub, address: 'mqtt://hub', user: north, {keys}}}\n---\n\
         kind: fogfun.mqtt.v1/egress\nspec: {{id: shop/hourly, broker: hub}}\n{documents}"
    )
}

fn ingress(id: &str, topic: &str, keys: &str) -> String {
    format!(
        "---\nkind: fogfun.mqtt.v1/ingress\n\
         spec: {{id: {id}, broker: hub, topics: [{{topic: '{topic}', format: text, targets: [a/f]}}], {keys}}}\n"
    )
}

#[test]
fn one_session_is_that_of_the_first_ingress_or_is_named_after_the_broker() {
    let two = ingress("shop/first", "a/{id}", "") + &ingress("shop/second", "b/{id}", "");
    for (keys, documents, client_id) in [
        ("oneSession: true", "", "north-shop-hub"),
        ("oneSession: true", &two, "north-shop-first"),
        ("oneSession: true, clientId: pump7", "", "pump7"),
        ("oneSession: true, clientId: pump7", &two, "pump7"),
    ] {
        let module = parse(&with_one_session(keys, documents)).unwrap();
        let ids: Vec<_> = module.sessions().map(|session| session.client_id.as_str()).collect();
        assert_eq!((ids, module.warnings.len()), (vec![client_id], 0));
    }
    assert_eq!(parse(&with_one_session("oneSession: false", &two)).unwrap().sessions().count(), 3);
}

#[test]
fn a_key_of_a_session_that_a_member_does_not_have_is_a_warning() {
    let two = ingress("shop/first", "a/{id}", "") + &ingress("shop/second", "b/{id}", "keepAlive: 1 min");
    assert_eq!(parse(&with_one_session("oneSession: true", &two)).unwrap().warnings.len(), 1);
}

#[test]
fn the_metrics_take_the_keep_alive_of_their_broker_but_not_its_client_id() {
    for (keys, seconds) in [("", 1_200), ("keepAlive: 1 min", 60)] {
        let document = format!("---\nkind: fogfun.metrics.v1/mqtt\nspec: {{broker: hub, {keys}}}\n");
        let text = with_one_session("oneSession: true, clientId: pump7, keepAlive: 20 min", &document);
        let module = parse(&text).unwrap();
        let metrics = module.metrics.as_ref().unwrap();
        assert_eq!(metrics.keep_alive.as_secs(), seconds);
        assert_eq!(metrics.client_id.as_deref(), Some("north-fogfun-metrics"));
    }
}

#[test]
fn each_mistake_about_one_session_has_one_error() {
    let first = ingress("shop/first", "a/{id}", "");
    for (keys, documents, text) in [
        ("clientId: pump7", String::new(), "add `oneSession: true`"),
        ("oneSession: maybe", String::new(), "maybe"),
        ("oneSession: true, keepAlive: 0 s", String::new(), "from 1s"),
        ("oneSession: true", first.clone() + &ingress("shop/second", "{id}/b", ""), "into one ingress"),
        (
            "oneSession: true",
            first + &ingress("shop/second", "b/{id}", "user: south"),
            "connects differently",
        ),
    ] {
        let errors = parse(&with_one_session(keys, &documents)).unwrap_err();
        assert!(errors.contains(text) && errors.matches("module.yaml:").count() == 1, "{errors}");
    }
}

#[test]
fn dev_does_not_take_the_sessions_of_its_site() {
    let mut module = parse(&egress("broker: hub")).unwrap();
    module.use_own_client_ids();
    assert_eq!(module.mqtt().next().unwrap().client_id, "fogfun-shop-hourly-{identity}");
}

#[test]
fn the_first_session_at_a_hub_carries_the_reports_except_under_dev() {
    let two = ingress("shop/first", "a/{id}", "") + &ingress("shop/second", "b/{id}", "");
    for (keys, reporters) in [
        ("report: false", &[][..]),
        ("report: true", &["shop/hourly"]),
        ("report: true, oneSession: true", &["shop/first"]),
    ] {
        let mut module = parse(&with_one_session(keys, &two)).unwrap();
        assert_eq!(Vec::from_iter(module.reporters.iter().map(|name| name.as_str())), reporters);
        assert!(module.sessions().all(|session| session.is_at_hub != reporters.is_empty()));
        module.use_own_client_ids();
        assert!(module.reporters.is_empty());
    }
}

fn hub(keys: &str) -> String {
    listener(&format!(
        "usersFile: users, accessFile: access, sites: {{sessions: [{{clientId: '%u-hub'}}], {keys}}}"
    ))
}

#[test]
fn the_pattern_says_which_users_are_sites() {
    for (keys, sites) in [
        ("", &["office", "shop-1", "shop-test"][..]),
        ("except: office", &["shop-1", "shop-test"]),
        ("users: 'shop-*', except: ['*-test']", &["shop-1"]),
        ("users: [office, shop]", &["office"]),
    ] {
        let config = parse(&hub(keys)).unwrap().listener.unwrap().config;
        let pattern = config.sites.as_ref().unwrap();
        let users = ["office", "shop-1", "shop-test"].into_iter().filter(|user| pattern.includes(user));
        assert_eq!(Vec::from_iter(users), sites, "{keys}");
    }
}

#[test]
fn topics_of_sites_that_can_collect_no_result_are_a_warning() {
    let unheard = Some("is queued for the sites");
    for (topics, egress, warning) in [
        ("topics: ['to/%u/#']", "topic: 'to/{caller.id}', format: text", None),
        ("topics: ['to/%u/#']", "", None),
        ("topics: ['%u/#']", "topic: north/a, format: text", None),
        ("topics: []", "", None),
        ("topics: ['to/%u/#']", "topic: 'feed/{caller.id}', format: text", unheard),
        ("", "", unheard),
        ("topics: ['to/%U/#']", "", Some("only `%u`")),
    ] {
        let hub = hub("").replace("'%u-hub'", &format!("'%u-hub', {topics}"));
        let egress = format!("kind: fogfun.mqtt.v1/egress\nspec: {{id: a/b, address: listener, {egress}}}");
        let module = parse(&format!("{hub}\n---\n{egress}")).unwrap();
        let said: String = module.warnings.iter().map(ToString::to_string).collect();
        assert!(warning.map_or(said.is_empty(), |text| said.contains(text)), "{topics}: {said}");
    }
}

#[test]
fn the_refusal_of_sites_without_an_access_list_shows_one_that_keeps_the_rights_of_others() {
    let hash = format!("$6$c2FsdA==${}==", "A".repeat(86));
    let users = ["shop-north", "office", "home assistant"].map(|user| format!("{user}:{hash}\n")).concat();
    let read = |_: &std::path::Path| Ok(users.clone().into_bytes());
    let yaml = hub("users: 'shop-*'").replace("'%u-hub'", "'%u-hub', topics: ['down/%u/#']");
    assert!(parse(&yaml).unwrap().check_access_of_sites(&read).is_ok());

    let module = parse(&yaml.replace("accessFile: access,", "anonymous: true,")).unwrap();
    let said = module.check_access_of_sites(&read).unwrap_err().to_string();
    let lines: Vec<_> = said.split_once("lose rights:").unwrap().1.trim().lines().map(str::trim).collect();
    let all = "topic #\ntopic read $fogfun/#";
    let of_sites = "pattern write from/%u/#\npattern read down/%u/#";
    assert_eq!(
        lines.join("\n"),
        format!("{all}\nuser home assistant\n{all}\nuser office\n{all}\n{of_sites}")
    );
}

#[test]
fn a_hub_has_room_for_the_sites_of_its_board() {
    let config = |yaml: &str, board| {
        let board = crate::BoardProfile::named(board).unwrap();
        parse(yaml).unwrap().with_board(&board).unwrap().listener.unwrap().config
    };
    assert!(config(&hub(""), "server").connections_max > 2 * 2_000);
    let small = config(&hub(""), "rpi3bplus");
    assert!(small.connections_max > 2 * 200 && small.tls_connections_max() > 2 * 200);
    assert_eq!(config(&hub("").replace("sites:", "connectionsMax: 9, sites:"), "server").connections_max, 9);
}

#[test]
fn the_queue_of_an_absent_subscriber_has_a_share_of_the_base_unless_the_module_sets_it() {
    const MIB: u64 = 1 << 20;
    let queue_bytes_max = |keys: &str, base_bytes: u64| {
        let board = crate::BoardProfile { base_bytes, ..crate::BoardProfile::named("generic").unwrap() };
        parse(&listener(keys)).unwrap().with_board(&board).unwrap().listener.unwrap().config.queue_bytes_max
    };
    assert_eq!(queue_bytes_max("", 2_048 * MIB), 32 * MIB);
    assert_eq!(queue_bytes_max("", 512 * MIB), 16 * MIB);
    assert_eq!(queue_bytes_max("queueBytesMax: 4096", 2_048 * MIB), 4_096);
    assert_eq!(queue_bytes_max("queueBytesMax: 16777216", 2_048 * MIB), 16 * MIB);
}

#[test]
fn a_declared_session_without_a_limit_of_its_own_follows_the_listener() {
    let sessions = "sessions: [{clientId: a, topics: [t]}, {clientId: b, topics: [t], queueBytesMax: 4096}]";
    let config = parse(&listener(sessions)).unwrap().listener.unwrap().config;
    let limits: Vec<_> = config.sessions.iter().map(|session| session.queue_bytes_max).collect();
    assert_eq!(limits, [None, Some(4_096)]);
}

#[test]
fn the_listener_has_the_further_port_only_if_it_is_another() {
    for (keys, ports) in [
        ("true", &[1883][..]),
        ("{port: 9001}", &[1883, 9001]),
        ("{port: 1883, origins: ['http://pi']}", &[1883]),
    ] {
        let config = parse(&listener(&format!("webSocket: {keys}"))).unwrap().listener.unwrap().config;
        assert!(config.web_socket.is_some() && config.ports() == ports, "{keys}");
    }
}

#[test]
fn a_listed_origin_matches_with_and_without_its_default_port() {
    let keys = "webSocket: {origins: ['http://pi:80', 'https://Panel', 'http://shed:8080']}";
    let config = parse(&listener(keys)).unwrap().listener.unwrap().config;
    let web_socket = config.web_socket.as_ref().unwrap();
    for origin in ["http://pi", "http://pi:80", "https://panel", "HTTPS://panel:443", "http://shed:8080"] {
        assert!(web_socket.lists(origin), "{origin}");
    }
    for origin in ["https://pi", "http://pi:443", "https://panel:80", "http://shed", "http://shed:80"] {
        assert!(!web_socket.lists(origin), "{origin}");
    }
}

#[test]
fn a_broker_passes_its_alpn_name_on() {
    let yaml = egress("broker: hub").replace("user: north", "alpn: x-amzn-mqtt-ca");
    let module = parse(&yaml).unwrap();
    assert_eq!(module.mqtt().next().unwrap().broker.alpn.as_deref(), Some("x-amzn-mqtt-ca"));
}

#[test]
fn each_mistake_has_one_error() {
    let session = |keys| listener(&format!("usersFile: users, sessions: [{{clientId: a, {keys}}}]"));
    for (yaml, text) in [
        (egress("broker: hbu"), "did you mean `hub`?"),
        (egress("broker: cloud"), "with `name: cloud`"),
        (egress("broker: hub, address: 'mqtt://a'"), "both `broker` and `address`"),
        (egress("alpn: mqtt"), "did you mean `mqtts://`?"),
        (egress(&format!("broker: hub, alpn: {}", "x".repeat(256))), "1 to 255 bytes"),
        (egress("rate: 100"), "records per time"),
        (egress("giveUpAfter: 0 s"), "from 1s"),
        (format!("{BROKERS}kind: fogfun.mqtt.v1/broker\nspec: {{name: hub, address: 'ws://b'}}"), "twice"),
        (session("topics: [a]"), "`user`"),
        (session("user: u, topics: ['to/{id}']"), "write `+`"),
        (session("user: u, qos: 0"), "`1` or `2`"),
        (session("user: u}, {clientId: a, user: v"), "twice"),
        (listener("sessions: [{clientId: a, user: u}]"), "does not check logins"),
        (hub("").replace("%u", "north"), "write `%u`"),
        (hub("").replace("'%u-hub'", "'%u-hub', user: north"), "`user`"),
        (hub("").replace("usersFile: users,", ""), "does not check logins"),
        (hub("").replace("usersFile", "packetBytesMax: 1024, usersFile"), "raise `packetBytesMax`"),
        (hub("users: '*-*'"), "only one `*`"),
        (listener("usersFile: users, sites: {sessions: []}"), "needs a session"),
        (with_one_session("report: true, protocol: 3.1.1", ""), "needs MQTT 5"),
        (with_one_session("report: maybe", ""), "maybe"),
        (listener("webSocket: {origins: ['null']}"), "not the origin of one site"),
        (listener("webSocket: {origins: ['http://*']}"), "not the origin of one site"),
        (listener("webSocket: {origins: ['http://pi/']}"), "without a path"),
    ] {
        let errors = parse(&yaml).unwrap_err();
        assert!(errors.contains(text) && errors.matches("module.yaml:").count() == 1, "{errors}");
    }
}
