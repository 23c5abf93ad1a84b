//! Turns the readings of `doctor` into verdicts and advice. This module does no I/O.

use std::path::Path;

use fogfun_advice::health;
use fogfun_advice::metrics::{HostSensors, THROTTLED_FLAGS};
use fogfun_core::admin::{AlarmKind, LargeState, Platform, Status};
use fogfun_host::connections::broker_probe::BrokerFacts;
use fogfun_host::connections::mqtt_client::ClientError;
use fogfun_host::ram;
use fogfun_module::BoardProfile;
use fogfun_mqtt::client::reason::describe_connack;
use fogfun_mqtt::config::{Protocol, Qos, Role, SessionConfig};

use super::examine::StorageMeasurements;
use crate::cli::display::check_result::CheckResult;
use crate::cli::node::data::{with_data, with_data_in};

/// `doctor` warns if the median sync takes longer, in microseconds. SD cards of class A1 take 5 to 30 ms.
const SYNC_MEDIAN_US_MAX: u64 = 50_000;
/// `doctor` warns if any one sync takes longer, in microseconds, because devices notice such a delay.
const SYNC_LONGEST_US_MAX: u64 = 1_000_000;
/// The temperature from which `doctor` warns, in thousandths of a degree. A Raspberry Pi slows down at 80 °C,
/// a Pi 4 or 5 at 85 °C.
const WARM_MILLI: i64 = 70_000;
const HOT_MILLI: i64 = 80_000;
/// File descriptors for the log, the base, listeners and their clients, with a margin.
const DESCRIPTORS_OF_A_NODE: u64 = 128;
/// The codes of CONNACK for "client id not valid", in MQTT 3.1.1 and 5.
const CLIENT_ID_NOT_VALID: [u8; 2] = [0x02, 0x85];
/// The codes of CONNACK for "not authorized", in MQTT 3.1.1 and 5.
const NOT_AUTHORIZED: [u8; 2] = [0x05, 0x87];

pub(super) fn clock(is_synchronised: bool, platform: &Platform) -> CheckResult {
    if is_synchronised {
        return CheckResult::ok("clock", "synchronised");
    }
    let how = platform.unless_contained(" with `timedatectl set-ntp true`");
    CheckResult::warn(
        "clock",
        "the kernel's clock is not synchronised: time that passes while the board is off does not count for delayed messages",
        platform.on_machine(&format!("switch on NTP{how}, and check that the board reaches a time server")),
    )
}

pub(super) fn memory_groups(
    has: Option<bool>,
    command_line_file: Option<&str>,
    platform: &Platform,
) -> CheckResult {
    let name = "memory-cgroup";
    match has {
        Some(true) => CheckResult::ok(name, "enabled"),
        None => CheckResult::ok(name, "unknown"),
        Some(false) => {
            let file = command_line_file.unwrap_or("/boot/firmware/cmdline.txt");
            let advice = format!(
                "append `cgroup_enable=memory cgroup_memory=1` to the single line in {file} and restart the \
                 board"
            );
            CheckResult::warn(
                name,
                "disabled: memory limits of containers and systemd units have no effect",
                platform.on_machine(&advice),
            )
        }
    }
}

pub(super) fn storage(storage: &StorageMeasurements) -> CheckResult {
    let name = "storage";
    let at = |percent: usize| {
        let place = (storage.syncs_us.len().saturating_sub(1)) * percent / 100;
        storage.syncs_us.get(place).copied().unwrap_or_default()
    };
    let median = at(50);
    let longest = at(100);
    let ms = |micros: u64| format!("{}.{} ms", micros / 1000, micros % 1000 / 100);
    let text = format!(
        "a sync takes {} (99 % within {}, longest {}; {} measured), sequential writes reach {} MB/s",
        ms(median),
        ms(at(99)),
        ms(longest),
        storage.syncs_us.len(),
        storage.bytes_per_second / 1_000_000
    );
    if storage.is_memory {
        return CheckResult::fail(
            name,
            format!("the file system is in RAM, which a reboot erases; {text}"),
            ram::REMEDY,
        );
    }
    if median > SYNC_MEDIAN_US_MAX || longest > SYNC_LONGEST_US_MAX {
        let advice = "every result waits for a sync: use an SD card of class A1 or better, or an SSD, and check that no other program writes heavily";
        return CheckResult::warn(name, text, advice);
    }
    CheckResult::ok(name, text)
}

pub(super) fn free_space(free: u64, board: &BoardProfile) -> CheckResult {
    let name = "free-space";
    let mib = |bytes: u64| bytes / (1024 * 1024);
    // The minimum has room for a full log, an LMDB base of the same size, a compaction and a new segment.
    let least = 2 * board.log_bytes_max + 2 * board.segment_bytes;
    let text = format!("{} MiB", mib(free));
    if free < least {
        let advice =
            format!("free some space: the write-ahead log alone may take {} MiB", mib(board.log_bytes_max));
        CheckResult::fail(name, text, advice)
    } else if free < 4 * least {
        CheckResult::warn(
            name,
            text,
            format!("the state has little room to grow: {} MiB of free disk are recommended", mib(4 * least)),
        )
    } else {
        CheckResult::ok(name, text)
    }
}

/// Turns the node's status into check results. `not_serving` is the text to show for a node outside a cluster
/// that is not active.
pub(super) fn node(status: &Status, not_serving: &str, data: &Path) -> Vec<CheckResult> {
    let node = &status.node;
    let not_serving = if node.cluster.is_some() { "standby" } else { not_serving };
    let role = if node.serving { "active" } else { not_serving };
    let mut found = vec![CheckResult::ok("node", role)];
    // Lost connections are left out here, because `doctor` checks the brokers itself.
    let problems = health::judge(status, 0)
        .problems
        .into_iter()
        .filter(|problem| problem.kind != AlarmKind::Disconnected);
    found.extend(problems.map(|mut problem| {
        problem.text = with_data_in(&problem.text, data);
        let advice = with_data_in(problem.advice, data);
        let advice = match problem.command {
            Some(command) => format!("{advice} `{}`", with_data(&command, data)),
            None => advice,
        };
        let check = problem.kind.as_str();
        match problem.kind {
            AlarmKind::Degraded | AlarmKind::KeyGroupsStopped | AlarmKind::KafkaGap => {
                CheckResult::damage(check, problem.text, advice)
            }
            AlarmKind::NotFolded => CheckResult::fail(check, problem.text, advice),
            _ if problem.halts => CheckResult::fail(check, problem.text, advice),
            _ => CheckResult::warn(check, problem.text, advice),
        }
    }));
    for large in status.workers.iter().flat_map(|worker| &worker.large_states) {
        found.push(CheckResult::warn(AlarmKind::StateLarge.as_str(), large.text(), LargeState::ADVICE));
    }
    if node.is_surveying_states {
        found.push(CheckResult::ok("states", "the node is still looking for states that no function uses"));
    }
    found
}

pub(super) fn page_size(bytes: Option<u64>) -> CheckResult {
    match bytes {
        None => CheckResult::ok("page-size", "unknown"),
        Some(4096) => CheckResult::ok("page-size", "4096 bytes"),
        Some(bytes) => CheckResult::warn(
            "page-size",
            format!("{bytes} bytes: compaction writes more and needs more memory with large kernel pages"),
            "on a Raspberry Pi 5, `kernel=kernel8.img` in /boot/firmware/config.txt gives pages of 4096 bytes; change it only before the node has data",
        ),
    }
}

pub(super) fn temperature(milli: Option<i64>) -> CheckResult {
    let name = "temperature";
    let Some(milli) = milli else { return CheckResult::ok(name, "no sensor") };
    let text = format!("{} °C", milli / 1000);
    let advice = "improve the airflow or add a heat sink: a hot board slows down";
    if milli >= HOT_MILLI {
        CheckResult::fail(name, text, advice)
    } else if milli >= WARM_MILLI {
        CheckResult::warn(name, text, advice)
    } else {
        CheckResult::ok(name, text)
    }
}

pub(super) fn power(sensors: &HostSensors) -> CheckResult {
    let name = "power";
    let Some(is_low) = sensors.flag(0) else { return CheckResult::ok(name, "no sensor") };
    let named = |from: u32| {
        let set = THROTTLED_FLAGS.iter().filter(|(bit, _)| sensors.flag(bit + from) == Some(true));
        set.map(|(_, flag)| *flag).collect::<Vec<_>>().join(", ")
    };
    let now = named(0);
    let since = named(16);
    let advice = "use the board's own power supply and a short cable; under-voltage corrupts SD cards";
    match (now.is_empty(), since.is_empty()) {
        (true, true) if sensors.throttled.is_none() => CheckResult::ok(name, "no under-voltage now"),
        (true, true) => CheckResult::ok(name, "no under-voltage since power came on"),
        (true, false) => CheckResult::warn(name, format!("since power came on: {since}"), advice),
        (false, _) if is_low => CheckResult::fail(name, format!("now: {now}"), advice),
        (false, _) => CheckResult::warn(name, format!("now: {now}"), advice),
    }
}

/// Checks the limit of open files, `max`. The module may open `connections` sockets, and the listener needs a
/// limit of `for_clients` for all its clients. `lack` says how many clients fit if `max` is lower.
pub(super) fn descriptors(
    max: Option<u64>,
    connections: u64,
    for_clients: u64,
    lack: Option<String>,
    platform: &Platform,
) -> CheckResult {
    let name = "file-descriptors";
    let least = DESCRIPTORS_OF_A_NODE + connections;
    let needed = least.max(for_clients);
    let raise = match platform {
        Platform::Pod => "raise the limit of open files in the machine's container runtime",
        Platform::Container => "raise the container's limit with `--ulimit nofile=`",
        Platform::Machine | Platform::Unknown(_) => "raise `LimitNOFILE=` in the unit, or `ulimit -n`",
    };
    match (max, lack) {
        (Some(max), _) if least > max => {
            CheckResult::fail(name, format!("{max}, {needed} are needed"), raise)
        }
        (_, Some(text)) => CheckResult::warn(name, text, format!("{raise}, or lower `connectionsMax`")),
        (Some(max), None) => CheckResult::ok(name, format!("{max}, {needed} are needed")),
        (None, None) => CheckResult::ok(name, "no limit"),
    }
}

/// Returns a result in place of the broker check, if a running node may be connected to a broker with
/// `oneSession`. Such a broker allows one connection, so a login by `doctor` would disconnect the node.
pub(super) fn session_in_use(session: &SessionConfig, status: &Status) -> Option<CheckResult> {
    if !session.has_one_session() {
        return None;
    }
    let name = format!("broker {}", session.name);
    let place = session.broker.place();
    if status.is_standby() {
        return Some(CheckResult::ok(
            &name,
            format!("{place} was not checked: the active board holds the only session at this broker"),
        ));
    }
    let of_node = status.connectors().find(|it| it.name == session.name.as_str() && it.broker == place)?;
    let text = format!("the running node is connected to {place}; the broker's settings were not checked");
    of_node.is_connected().then(|| CheckResult::ok(&name, text))
}

pub(super) fn endangered_bridge() -> CheckResult {
    CheckResult::fail(
        "bridge",
        "Mosquitto's bridge sends with QoS 2 beside `max_inflight_messages 1000`, so the other broker can \
         drop most records of a burst",
        "delete that line in /etc/mosquitto/conf.d, and restart Mosquitto. Or give the bridge's topics QoS 1 \
         (docs/reference/mosquitto.md)",
    )
}

/// Judges a broker's answers to the test login. Returns one result per problem, or a single OK. `roles` has
/// the role of each ingress and egress that uses the session.
pub(super) fn broker(
    session: &SessionConfig,
    roles: &[&Role],
    read: &Result<BrokerFacts, ClientError>,
) -> Vec<CheckResult> {
    let name = format!("broker {}", session.name);
    let place = format!("{}:{}", session.broker.host, session.broker.port);

    let broker = match read {
        Ok(broker) => broker,
        Err(error) => return vec![unreachable_broker(&name, &place, error)],
    };

    let ack = &broker.ack;
    if ack.reason != 0 {
        return vec![refused_login(&name, &place, session, ack.reason)];
    }

    // A broker that hides its `$SYS` may be any, so it gets no keys of Mosquitto either.
    let is_mosquitto = broker.version.as_ref().is_some_and(|version| version.starts_with("mosquitto"));
    let remedy = |for_mosquitto: &str, for_others: &str| {
        if is_mosquitto {
            for_mosquitto.to_owned()
        } else {
            format!("{for_others} (docs/reference/brokers.md)")
        }
    };

    let mut found = Vec::new();
    if ack.session_present {
        let text = format!("{place} replaces the client id by the user name; its $SYS was not read");
        let advice = "this check disconnects a running node for a moment; its session is kept";
        found.push(CheckResult::warn(&name, text, advice));
    }

    if roles.iter().any(|role| qos_wanted(role) > ack.qos_max) {
        let text = format!("{place} allows at most QoS {}", ack.qos_max as u8);
        let advice = format!(
            "exactly once needs QoS 2: {}. Or lower the `qos` of each input, output and published field, in \
             the code or in module.yaml",
            remedy("raise `max_qos`", "use a broker that has it")
        );
        found.push(CheckResult::fail(&name, text, advice));
    }

    if session.broker.protocol == Protocol::V311 {
        let receive_maximum = ack.receive_maximum.unwrap_or(u16::MAX);
        let text = format!(
            "{place} cannot state its limit of messages in flight with MQTT 3.1.1, so the node assumes \
             {receive_maximum}"
        );
        let advice = remedy(
            "use MQTT 5: with a lower `max_inflight_messages`, Mosquitto silently drops results",
            "use MQTT 5 if the broker has it: with a lower limit, a broker may silently drop results",
        );
        found.push(CheckResult::warn(&name, text, advice));
    }

    let wanted = session.session_expiry.as_secs();
    let granted = ack.session_expiry_seconds;
    if let Some(granted) = granted.map(u64::from).filter(|granted| *granted < wanted) {
        let text = format!("{place} expires the session after {granted} s, not {wanted} s");
        let advice = remedy(
            "raise `persistent_client_expiration`: records for a node that is off longer are lost",
            "let the broker keep sessions longer: records for a node that is off longer are lost",
        );
        found.push(CheckResult::fail(&name, text, advice));
    }

    let retains = roles.iter().any(|role| matches!(role, Role::Egress(egress) if egress.retain));
    if retains && !ack.retain_available {
        let text = format!("{place} keeps no retained records");
        let advice = remedy("set `retain_available true` in mosquitto.conf", "enable them at the broker");
        found.push(CheckResult::warn(&name, text, advice));
    }

    if is_mosquitto && broker.keeps_qos_0 == Some(true) {
        let text =
            format!("{place} queues records with QoS 0, so a backlog can stall and arrive out of order");
        let advice = "delete `queue_qos0_messages` from Mosquitto's configuration, and let the devices \
                      publish with QoS 1 (docs/reference/mosquitto.md)";
        found.push(CheckResult::warn(&name, text, advice));
    }

    // Only MQTT 5 tells the broker an expiry, and a retained result has none.
    let expires = |role: &&Role| matches!(role, Role::Egress(it) if it.give_up_after.is_some() && !it.retain);
    if let Some(version) = broker.version.as_deref().filter(|version| mishandles_expiry(version))
        && session.broker.protocol == Protocol::V5
        && roles.iter().any(expires)
    {
        let text = format!(
            "{place} is {version}, in which expired results can hold back later ones, so an old command may \
             arrive after a newer one"
        );
        let advice = "upgrade Mosquitto to 2.0.15 or newer. Until then, FogFun's settings make that rare \
                      (docs/reference/mosquitto.md)";
        found.push(CheckResult::warn(&name, text, advice));
    }

    if let Some(dropped) = broker.dropped.filter(|dropped| *dropped > 0) {
        let text = format!("{place} has dropped {dropped} records since its start");
        let advice = remedy(
            "raise `max_queued_messages`: messages that the broker drops are lost \
             (docs/reference/mosquitto.md)",
            "enlarge the broker's queues: messages that it drops are lost",
        );
        found.push(CheckResult::warn(&name, text, advice));
    }

    if found.is_empty() {
        let version = broker.version.as_deref().unwrap_or("version unknown");
        let dropped = match (broker.dropped, &broker.version) {
            (Some(_), _) => "nothing dropped",
            (None, Some(_)) => "it did not report whether it has dropped records",
            (None, None) => "its $SYS is not readable",
        };
        found.push(CheckResult::ok(&name, format!("{place}, {version}; {dropped}")));
    }
    found
}

/// Whether the text of `$SYS/broker/version` is that of a Mosquitto before 2.0.15.
fn mishandles_expiry(version: &str) -> bool {
    let Some(numbers) = version.strip_prefix("mosquitto version ") else { return false };
    let numbers: Result<Vec<u32>, _> = numbers.split('.').map(str::parse).collect();
    numbers.is_ok_and(|numbers| numbers[..] < [2, 0, 15][..])
}

fn unreachable_broker(name: &str, place: &str, error: &ClientError) -> CheckResult {
    let advice = if error.is_tls() {
        "correct the certificate, or the files that module.yaml names. The node keeps trying to \
         connect"
    } else {
        "check that the broker is running and listens for other machines \
         (docs/reference/mosquitto.md). The node keeps trying to connect. To do without a broker, \
         write `address: listener` in a document of kind `fogfun.mqtt.v1/broker` in module.yaml, and \
         in each ingress or egress that has its own `address`"
    };
    // A refused connection's error already begins with the address.
    let names_place = error.unreachable_address().is_some_and(|it| it.to_string() == place);
    let text = if names_place { error.to_string() } else { format!("{place}: {error}") };
    CheckResult::fail(name, text, advice)
}

fn refused_login(name: &str, place: &str, session: &SessionConfig, reason: u8) -> CheckResult {
    let text = format!("{place} refuses: {}", describe_connack(session.broker.protocol, reason));
    if may_refuse_client_id(session, reason) {
        let advice = "this check uses its own client id, and the broker may accept only the node's id: \
            see whether `fogfun status` shows the running node as connected";
        return CheckResult::warn(name, text, advice);
    }
    CheckResult::fail(name, text, "check the user name, the password, and the broker's ACL and log")
}

/// Whether the CONNACK code `reason` may mean that the broker refused only the client id. AWS IoT Core
/// identifies a device by its certificate, and answers "not authorized" to any id but the device's.
fn may_refuse_client_id(session: &SessionConfig, reason: u8) -> bool {
    let is_device_at_cloud =
        session.has_one_session() && session.broker.tls.is_some() && session.user.is_none();
    CLIENT_ID_NOT_VALID.contains(&reason) || (is_device_at_cloud && NOT_AUTHORIZED.contains(&reason))
}

fn qos_wanted(role: &Role) -> Qos {
    match role {
        Role::Ingress { subscriptions } => {
            subscriptions.iter().map(|subscription| subscription.qos).max().unwrap_or(Qos::AtMostOnce)
        }
        Role::Egress(egress) => egress.qos,
    }
}

#[cfg(test)]
mod tests {
    use fogfun_mqtt::config::{EgressConfig, PayloadFormat};
    use std::time::Duration;

    use fogfun_core::connector::shared_session::EgressSourceKind;
    use fogfun_host::connections::tls::TlsError;
    use fogfun_mqtt::codec::ConnAck;
    use fogfun_mqtt::config::{SessionSharingMode, SharedSessionMembership};

    use super::*;
    use crate::cli::display::check_result::Severity::{Fail, Ok as Good, Warn};

    #[test]
    fn a_disk_is_judged_by_its_syncs() {
        let of = |median: u64, longest: u64, is_memory| {
            let syncs_us = vec![median, median, longest];
            storage(&StorageMeasurements { is_memory, bytes_per_second: 12_000_000, syncs_us })
        };
        assert_eq!(of(8_000, 40_000, false).severity, Good);
        assert!(of(8_250, 40_000, false).text.starts_with("a sync takes 8.2 ms"));
        assert_eq!(of(60_000, 80_000, false).severity, Warn);
        assert_eq!(of(8_000, 1_500_000, false).severity, Warn, "it stalls");
        assert_eq!(of(10, 20, true).severity, Fail, "memory is fast, and gone");
    }

    #[test]
    fn power_and_heat_are_judged_now_and_since() {
        let of_hwmon =
            |is_low| power(&HostSensors { is_under_voltage: Some(is_low), ..HostSensors::default() });
        assert_eq!([false, true].map(|is_low| of_hwmon(is_low).severity), [Good, Fail]);
        assert_eq!(
            [false, true].map(|is_low| of_hwmon(is_low).text),
            ["no under-voltage now", "now: under-voltage"]
        );
        let power = |throttled| power(&HostSensors { throttled, ..HostSensors::default() });
        assert_eq!(power(Some(0)).severity, Good);
        assert_eq!(power(None).severity, Good);
        assert_eq!(power(Some(0x5_0000)).severity, Warn);
        assert_eq!(power(Some(0x5_0005)).severity, Fail);
        assert_eq!(power(Some(0x8_0008)).severity, Warn, "hot now, but its power holds");
        assert!(power(Some(0x5_0000)).text.contains("under-voltage, throttled"));
        assert_eq!(
            [20_000, 75_000, 85_000].map(|milli| temperature(Some(milli)).severity),
            [Good, Warn, Fail]
        );
    }

    #[test]
    fn room_is_judged_by_the_board() {
        let board = BoardProfile::default();
        assert_eq!(
            [0, 100 << 20, 100 << 30].map(|free| free_space(free, &board).severity),
            [Fail, Warn, Good]
        );
        assert_eq!(page_size(Some(16_384)).severity, Warn);
        assert_eq!(page_size(Some(4_096)).severity, Good);
        let machine = &Platform::Machine;
        let descriptors =
            |max, connections, for_clients, lack| descriptors(max, connections, for_clients, lack, machine);
        assert_eq!(descriptors(Some(64), 0, 0, None).severity, Fail);
        assert_eq!(descriptors(Some(1024), 20, 0, None).severity, Good);
        assert_eq!(descriptors(Some(256), 32, 1_280, Some(String::new())).severity, Warn);
        assert_eq!(descriptors(Some(2_000), 32, 1_280, None).text, "2000, 1280 are needed");
        assert_eq!(clock(false, machine).severity, Warn);
        let disabled = memory_groups(Some(false), Some("/boot/cmdline.txt"), machine);
        assert_eq!(disabled.severity, Warn);
        let advice = disabled.advice.unwrap();
        assert!(
            advice.contains("cgroup_enable=memory cgroup_memory=1") && advice.contains("/boot/cmdline.txt")
        );
    }

    #[test]
    fn a_pod_is_sent_to_its_machine_for_the_clock() {
        assert!(clock(false, &Platform::Machine).advice.unwrap().contains("`timedatectl set-ntp true`"));
        let advice = clock(false, &Platform::Pod).advice.unwrap();
        assert!(advice.starts_with("on the machine that runs this pod, switch on NTP, and"), "{advice}");
    }

    #[test]
    fn a_node_is_judged_by_what_it_says() {
        let of = |control| {
            let status = serde_json::json!({ "node": { "control": control } }).into();
            let found = node(&status, "not running", Path::new("data"));
            found.into_iter().map(|line| line.severity).collect::<Vec<_>>()
        };
        assert_eq!(of(serde_json::json!({})), [Good]);
        assert_eq!(of(serde_json::json!({ "latched": "no space" })), [Good, Fail]);
        assert_eq!(
            of(serde_json::json!({ "not_folded": "no room" })),
            [Good, Fail],
            "it does not run for long"
        );
    }

    #[test]
    fn a_broker_is_judged_by_what_it_grants() {
        let session = session();
        let roles = [&session.role];
        let good = BrokerFacts {
            ack: ConnAck {
                session_present: false,
                reason: 0,
                receive_maximum: Some(1000),
                qos_max: Qos::ExactlyOnce,
                retain_available: true,
                subscription_ids_available: true,
                packet_bytes_max: None,
                session_expiry_seconds: None,
                keep_alive_seconds: None,
                wants_reports: false,
                is_declared: false,
            },
            version: Some("mosquitto version 2.0.18".to_owned()),
            dropped: Some(0),
            keeps_qos_0: None,
        };
        let of = |broker: BrokerFacts| {
            let found = super::broker(&session, &roles, &Ok(broker));
            found.into_iter().map(|line| line.severity).collect::<Vec<_>>()
        };
        let with = |change: fn(&mut ConnAck)| {
            let mut broker = good.clone();
            change(&mut broker.ack);
            broker
        };
        assert_eq!(of(good.clone()), [Good]);
        assert_eq!(of(BrokerFacts { dropped: Some(7), ..good.clone() }), [Warn]);
        assert_eq!(of(BrokerFacts { keeps_qos_0: Some(true), ..good.clone() }), [Warn]);
        assert_eq!(of(BrokerFacts { keeps_qos_0: Some(false), ..good.clone() }), [Good]);
        assert_eq!(of(BrokerFacts { dropped: None, version: None, ..good.clone() }), [Good]);
        assert_eq!(of(with(|ack| ack.qos_max = Qos::AtLeastOnce)), [Fail]);
        assert_eq!(of(with(|ack| ack.receive_maximum = Some(20))), [Good]);
        assert_eq!(of(with(|ack| ack.session_expiry_seconds = Some(60))), [Fail]);
        assert_eq!(of(with(|ack| ack.reason = 0x87)), [Fail]);
        assert_eq!(of(with(|ack| ack.reason = 0x85)), [Warn], "only the client id of the check is refused");
        let untrusted = ClientError::Io(TlsError::Handshake("it has expired".to_owned()).into());
        let untrusted = super::broker(&session, &roles, &Err(untrusted)).remove(0);
        assert!(untrusted.advice.unwrap().starts_with("correct the certificate"));
        let down = super::broker(&session, &roles, &Err(std::io::Error::other("refused").into()));
        assert_eq!(down[0].severity, Fail);
        let refused = super::broker(&session, &roles, &Ok(with(|ack| ack.reason = 0x86)));
        assert!(refused[0].text.contains("bad user name or password"));

        let text = |broker| super::broker(&session, &roles, &Ok(broker)).remove(0).text;
        let only_version = BrokerFacts { dropped: None, ..good.clone() };
        let nothing = BrokerFacts { version: None, ..only_version.clone() };
        assert!(text(only_version).ends_with("2.0.18; it did not report whether it has dropped records"));
        assert!(text(nothing).ends_with("its $SYS is not readable"));

        let mut older = session.clone();
        older.broker.protocol = Protocol::V311;
        let assumed = super::broker(&older, &roles, &Ok(with(|ack| ack.receive_maximum = Some(20))));
        assert!(assumed[0].text.ends_with("the node assumes 20"), "{}", assumed[0].text);

        for (version, retain, protocol, is_reported) in [
            ("mosquitto version 2.0.11", false, Protocol::V5, true),
            ("mosquitto version 1.6.9", false, Protocol::V5, true),
            ("mosquitto version 2.0.15", false, Protocol::V5, false),
            ("mosquitto version 2.1.0", false, Protocol::V5, false),
            ("another 1.0.0", false, Protocol::V5, false),
            ("mosquitto version 2.0.11", true, Protocol::V5, false),
            ("mosquitto version 2.0.11", false, Protocol::V311, false),
        ] {
            let give_up_after = Some(std::time::Duration::from_secs(10));
            let egress = EgressConfig::new(Qos::ExactlyOnce, PayloadFormat::Raw);
            let role = Role::Egress(EgressConfig { give_up_after, retain, ..egress });
            older.broker.protocol = protocol;
            let facts = Ok(BrokerFacts { version: Some(version.to_owned()), ..good.clone() });
            let reports = |roles: &[&Role]| {
                super::broker(&older, roles, &facts).iter().any(|it| it.text.contains("expired results"))
            };
            assert_eq!((reports(&[&role]), reports(&roles)), (is_reported, false), "{version}");
        }

        let weak = with(|ack| {
            ack.qos_max = Qos::AtLeastOnce;
            ack.session_expiry_seconds = Some(60);
        });
        let keys = ["max_qos", "persistent_client_expiration", "queue_qos0_messages"];
        for version in [good.version.clone(), None] {
            let is_mosquitto = version.is_some();
            let broker = BrokerFacts { version, keeps_qos_0: Some(true), ..weak.clone() };
            let found = super::broker(&session, &roles, &Ok(broker));
            let advice: String = found.into_iter().filter_map(|result| result.advice).collect();
            assert_eq!(keys.map(|key| advice.contains(key)), [is_mosquitto; 3], "{advice}");
        }
    }

    #[test]
    fn a_node_that_is_connected_answers_for_its_one_session() {
        let status = |connection: &str| {
            let sessions =
                serde_json::json!([{ "name": "shop/out", "broker": "b:1883", "connection": connection }]);
            Status::from(serde_json::json!({ "workers": [{ "sessions": sessions }] }))
        };
        let own = session();
        let shared = SharedSessionMembership {
            owner: own.name.clone(),
            sharing: SessionSharingMode::OneSession,
            source: EgressSourceKind::Output,
            spacing: Duration::ZERO,
            has_qos_2: false,
        };
        let one = SessionConfig { shared: Some(shared), ..session() };
        assert_eq!(session_in_use(&one, &status("connected")).unwrap().severity, Good);
        assert!(session_in_use(&one, &status("waiting")).is_none());
        assert!(session_in_use(&one, &Status::default()).is_none());
        assert!(session_in_use(&own, &status("connected")).is_none());
    }

    #[test]
    fn the_advice_for_a_silent_broker_names_the_broker_document() {
        let results = super::broker(&session(), &[], &Err(ClientError::Silent));
        let advice = results[0].advice.as_deref().unwrap();
        let expected = "`address: listener` in a document of kind `fogfun.mqtt.v1/broker`";
        assert!(advice.contains(expected), "{advice}");
    }

    fn session() -> SessionConfig {
        use fogfun_mqtt::config::{BrokerConfig, EgressConfig, PayloadFormat};
        SessionConfig {
            name: crate::TypeName::parse("shop/out").unwrap(),
            broker: BrokerConfig {
                host: "b".to_owned(),
                port: 1883,
                protocol: Protocol::V5,
                tls: None,
                web_socket_path: None,
                alpn: None,
            },
            client_id: "c".to_owned(),
            session_expiry: Duration::from_secs(3600),
            user: None,
            password: None,
            keep_alive: Duration::from_secs(60),
            receive_maximum: 100,
            packet_bytes_max: 1000,
            shared: None,
            is_at_hub: false,
            role: Role::Egress(EgressConfig::new(Qos::ExactlyOnce, PayloadFormat::Raw)),
        }
    }

    #[test]
    fn a_large_state_is_only_a_warning_and_no_problem_of_the_status() {
        let large = serde_json::json!([{ "function_type": "a/b", "id": "x", "name": "parts" }]);
        let status =
            serde_json::json!({ "node": { "serving": true }, "workers": [{ "large_states": large }] }).into();
        let found = node(&status, "", Path::new("data"));
        assert_eq!((found[1].check.as_str(), found[1].severity), ("state-large", Warn));
        assert!(found[1].text.contains(r#"`parts` of a/b "x""#));
        assert!(health::judge(&status, 0).problems.is_empty());
    }
}
