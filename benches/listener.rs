//! The node's own MQTT listener beside Mosquitto, under the same load in one run.
//!
//! `cargo bench --bench listener` runs all parts; `-- relay`, `acknowledgements`, `functions`, `clients` or
//! `logins` runs one. `relay` also runs FlashMQ, if `FLASHMQ` names its binary.
//! `-- --quick` makes one small run of each, to show that it works. benches/README.md has the method.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a benchmark that cannot go on says so"
)]

#[path = "../tests/support/mod.rs"]
mod rig;
mod support;

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use rig::connection::Connection;
use rig::mosquitto::Tuning;
use rig::node::WAIT_MAX;
use rig::wire::{self, Publish, Qos, Received, Version};
use rumqttc::mqttbytes::{QoS, v4};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use support::fan_out::FanOut;
use support::flashmq::FlashMq;
use support::load::Load;
use support::publishers::Publishers;
use support::relay::{Kind, Relay};
use support::server::{Server, counting};
use support::storage::sync_time;
use support::{echo, is_wanted, medians, milliseconds};

/// Records in flight on their way through a function. The stock broker drops records beyond a queue of 1,000.
const UNDER_WAY: u64 = 500;
/// The pace at which latency is measured, in records a second.
const PACE: u32 = 500;
/// The records that a publisher writes at once to other clients. Twice as many are under way.
const BATCH: u64 = 250;
/// How much longer a sync takes on a slow SD card.
const SLOW_SYNC: Duration = Duration::from_millis(20);
/// How long a Tasmota waits for CONNACK before it connects again.
const DEVICE_TIMEOUT: Duration = Duration::from_secs(4);

fn main() {
    echo::run_if_asked();
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    println!("a sync of 4 KiB takes {:?} (median of 50)", sync_time(rig::scratch("sync").path()));
    let parts: [(&str, fn()); 5] = [
        ("relay", between_clients),
        ("acknowledgements", acknowledgements),
        ("functions", functions),
        ("clients", clients),
        ("logins", logins),
    ];
    parts.into_iter().filter(|(name, _)| is_wanted(name)).for_each(|(_, part)| part());
}

fn is_quick() -> bool {
    std::env::args().any(|argument| argument == "--quick")
}

fn runs() -> usize {
    if is_quick() { 1 } else { support::runs() }
}

/// A count or a duration of the full benchmark, or a tenth of it.
fn scaled(full: u32) -> u32 {
    if is_quick() { full / 10 } else { full }
}

fn between_clients() {
    let servers: [(&str, &dyn Fn() -> Option<Server>); 3] = [
        ("listener", &|| Some(Server::listener(Duration::ZERO))),
        ("FlashMQ", &|| FlashMq::start().map(Server::FlashMq)),
        ("Mosquitto", &|| Some(Server::mosquitto(Tuning::Tuned))),
    ];
    println!("\nfrom client to client, with clean sessions; the delay is the median at {PACE} records/s");
    println!(
        "QoS  subscribers  server       records/s  CPU/record     delay   rate and CPU of the listener to this"
    );
    for (qos, subscribers) in [(Qos::AtMostOnce, 1), (Qos::AtMostOnce, 50), (Qos::AtLeastOnce, 1)] {
        let figures: [f64; 15] = medians(runs(), || {
            let measure =
                |server: Option<Server>| server.map_or([f64::NAN; 3], |it| fan_out(&it, qos, subscribers));
            let all = servers.map(|(_, start)| measure(start()));
            let with_ratios =
                all.map(|[rate, cpu, delay]| [rate, cpu, delay, all[0][0] / rate, all[0][1] / cpu]);
            with_ratios.as_flattened().try_into().unwrap()
        });
        for ((name, _), [rate, cpu, delay, to_rate, to_cpu]) in servers.iter().zip(figures.as_chunks().0) {
            if !rate.is_nan() {
                let load = format!("{:>3}{subscribers:>13}", qos as u8);
                println!(
                    "{load}  {name:<10}{rate:>12.0}{cpu:>9.2} µs{delay:>7.3} ms{to_rate:>7.2}{to_cpu:>7.2}"
                );
            }
        }
    }
    for subscribers in [1, 50] {
        let [listener, broker] = medians(runs().min(3), || {
            let servers = [Server::listener(SLOW_SYNC), Server::mosquitto(Tuning::Tuned)];
            servers.map(|server| delay_beside_commits(&server, subscribers))
        });
        println!(
            "QoS 0 to {subscribers} while syncs take {SLOW_SYNC:?}: {listener:.3} ms; Mosquitto {broker:.3} ms"
        );
    }
}

/// Returns the rate, the CPU time of a record in µs, and the median delay in ms.
fn fan_out(server: &Server, qos: Qos, subscribers: usize) -> [f64; 3] {
    let duration = Duration::from_millis(scaled(1_000).into());
    let mut clients = FanOut::connect(server.port(), qos, subscribers);
    clients.closed_loop(BATCH, duration / 5);
    let before = server.cpu();
    let start = Instant::now();
    let records = clients.closed_loop(BATCH, duration) as f64;
    let rate = records / start.elapsed().as_secs_f64();
    let cost = (server.cpu() - before).as_secs_f64() * 1e6 / records;
    [rate, cost, median_delay(&mut clients, &mut || ())]
}

/// Returns the median delay of QoS 0 in ms, while another client always has a record with QoS 1 under way.
fn delay_beside_commits(server: &Server, subscribers: usize) -> f64 {
    let mut clients = FanOut::connect(server.port(), Qos::AtMostOnce, subscribers);
    let mut meter = Connection::session(server.port(), Version::Mqtt5, "meter", true, 1).unwrap().0;
    let reading = Publish { pkid: 1, ..Publish::new("in/meter", Qos::AtLeastOnce, "21.5", None) };
    let mut is_under_way = false;
    median_delay(&mut clients, &mut || {
        meter.read_once().unwrap();
        if meter.packet().is_some() || !is_under_way {
            wire::publish(Version::Mqtt5, &reading, &mut meter.out);
            meter.write().unwrap();
            is_under_way = true;
        }
    })
}

/// Returns the median delay in ms. `between` runs after each record.
fn median_delay(clients: &mut FanOut, between: &mut dyn FnMut()) -> f64 {
    let mut delays = Vec::new();
    for _ in 0..scaled(PACE / 2) {
        delays.push(milliseconds(clients.delay()));
        between();
        std::thread::sleep(Duration::from_secs(1) / PACE);
    }
    support::median(&mut delays)
}

fn acknowledgements() {
    println!("\nacknowledged records/s with QoS 1 (syncs/s); only the listener's are counted and on disk");
    println!("clients  window{:>12}{:>20}{:>20}{:>20}", "Mosquitto", "listener", "syncs + 5 ms", "+ 20 ms");
    for clients in [1, scaled(1_000)] {
        for window in [1, 20, 1_000] {
            let of = |server| acknowledge(&server, clients as usize, window);
            let [rate, _] = medians(runs().min(3), || of(Server::mosquitto(Tuning::Tuned)));
            print!("{clients:>7}{window:>8}{rate:>12.0}");
            // A delay outweighs the noise of the machine, so one run is enough.
            for (delay, runs) in [(0, runs().min(3)), (5, 1), (20, 1)] {
                let [rate, syncs] = medians(runs, || of(Server::listener(Duration::from_millis(delay))));
                print!("{:>20}", format!("{rate:.0} ({syncs:.0})"));
            }
            println!();
        }
    }
}

/// Returns acknowledgements and syncs a second.
fn acknowledge(server: &Server, clients: usize, window: u16) -> [f64; 2] {
    let duration = Duration::from_millis(scaled(1_000).into());
    let syncs = server.syncs();
    let start = Instant::now();
    let mut publishers = Publishers::start(server.port(), clients, window);
    let connecting = start.elapsed();
    publishers.rate(duration / 4);
    let rate = publishers.rate(duration);
    let loaded = start.elapsed() - connecting;
    [rate, (server.syncs() - syncs) as f64 / loaded.as_secs_f64()]
}

fn functions() {
    println!("\npublish → function → subscriber with QoS 1; latency at {PACE} records/s");
    println!("{:<28}records/s  CPU/record     p50     p99   rate of the listener to this", "");
    let figures: [f64; 15] = medians(runs(), || {
        let all = [Some(Tuning::Tuned), Some(Tuning::Stock), None].map(relay);
        let with_ratio = all.map(|[rate, cpu, half, tail]| [rate, cpu, half, tail, all[2][0] / rate]);
        with_ratio.as_flattened().try_into().unwrap()
    });
    let names = ["our Mosquitto and echo", "stock Mosquitto and echo", "listener and function"];
    for (name, [rate, cpu, half, tail, ratio]) in names.iter().zip(figures.as_chunks().0) {
        println!("{name:<28}{rate:>9.0}{cpu:>9.1} µs{half:>5.2} ms{tail:>5.2} ms{ratio:>7.2}");
    }
    for (board, pause) in [("generic", "no pause"), ("rpi3bplus", "a pause of 40 ms")] {
        let [alone, in_a_row] = delay_on(board);
        println!(
            "board {board}, with {pause}: {alone:.2} ms at 10 records/s, {in_a_row:.2} ms for one after another"
        );
    }
}

/// Returns the median latency in ms of records that come seldom, and the time of one in a burst.
fn delay_on(board: &str) -> [f64; 2] {
    let server = Server::listener_on(board, Duration::ZERO);
    let mut load = Load::connect(server.port(), Qos::AtLeastOnce);
    let latencies = load.open_loop(10, scaled(50));
    let burst = scaled(500);
    [latencies[latencies.len() / 2], load.closed_loop(burst.into(), 1) / burst].map(milliseconds)
}

/// Sends records through a Mosquitto and its echo, or else through a node. Returns the rate, the CPU time of
/// a record in µs, and median and p99 of the latency in ms.
fn relay(broker: Option<Tuning>) -> [f64; 4] {
    let server = broker.map_or_else(|| Server::listener(Duration::ZERO), Server::mosquitto);
    let echo = match &server {
        Server::Mosquitto(broker) => Some(Relay::start(Kind::Echo, broker, Qos::AtLeastOnce)),
        Server::FlashMq(_) | Server::Listener { .. } => None,
    };
    let cpu = || server.cpu() + echo.as_ref().map_or(Duration::ZERO, Relay::cpu);
    let mut load = Load::connect(server.port(), Qos::AtLeastOnce);
    let records = scaled(50_000);
    load.closed_loop((records / 10).into(), UNDER_WAY);
    let before = cpu();
    let rate = f64::from(records) / load.closed_loop(records.into(), UNDER_WAY).as_secs_f64();
    let cost = ((cpu() - before) / records).as_secs_f64() * 1e6;
    let latencies = load.open_loop(PACE, scaled(2 * PACE));
    let [half, tail] = [50, 99].map(|percent| milliseconds(latencies[latencies.len() * percent / 100]));
    [rate, cost, half, tail]
}

fn clients() {
    println!("\n{:<52}{:>10}{:>10}", "", "Mosquitto", "listener");
    let compare = |names: [String; 2], measure: fn(&Server) -> [f64; 2]| {
        let figures = medians(runs(), || {
            let [time, memory] = measure(&Server::mosquitto(Tuning::Tuned));
            let own = measure(&Server::listener(Duration::ZERO));
            [time, own[0], memory, own[1]]
        });
        for (name, [broker, own]) in names.iter().zip(figures.as_chunks().0) {
            println!("{name:<52}{broker:>10.1}{own:>10.1}");
        }
    };
    let idle = "kB for an idle one with a will and a subscription".to_owned();
    compare([format!("ms for {} CONNECTs in a row", scaled(900)), idle], connect_in_a_row);
    let more = "kB more for sending them".to_owned();
    compare([format!("ms for {} retained values at SUBSCRIBE", scaled(5_000)), more], subscribe_to_retained);
}

/// Returns the time that all connections take, and the server's memory for one of them in kB.
fn connect_in_a_row(server: &Server) -> [f64; 2] {
    let before = server.anonymous_kb();
    let start = Instant::now();
    let connect = |number| connect_device(server.port(), number, None).expect("the server answers");
    let mut devices: Vec<TcpStream> = (0..scaled(900)).map(connect).collect();
    let took = start.elapsed();
    for (number, device) in devices.iter_mut().enumerate() {
        let mut subscribe = BytesMut::new();
        wire::subscribe(
            Version::Mqtt311,
            &format!("cmnd/device-{number}/#"),
            Qos::AtLeastOnce,
            &mut subscribe,
        );
        device.write_all(&subscribe).unwrap();
        device.read_exact(&mut [0; 5]).unwrap();
    }
    [milliseconds(took), (server.anonymous_kb() - before) / devices.len() as f64]
}

/// Returns the time from SUBSCRIBE to the last value, and by how many kB the server's memory has grown.
fn subscribe_to_retained(server: &Server) -> [f64; 2] {
    let connect = |id| Connection::session(server.port(), Version::Mqtt5, id, true, u16::MAX).unwrap().0;
    let mut publisher = connect("publisher");
    let mut subscriber = connect("subscriber");
    let count = scaled(5_000);
    let ids: Vec<u16> = (1..=u16::try_from(count).unwrap()).collect();
    for window in ids.chunks(100) {
        for &pkid in window {
            let value = Publish::new(format!("values/{pkid}"), Qos::AtLeastOnce, vec![b'x'; 200], None);
            wire::publish(Version::Mqtt5, &Publish { retain: true, pkid, ..value }, &mut publisher.out);
        }
        for &id in window {
            assert_eq!(publisher.wait_packet().unwrap(), Received::PubAck { id, failed: None });
        }
    }
    let before = server.anonymous_kb();
    let start = Instant::now();
    wire::subscribe(Version::Mqtt5, "values/#", Qos::AtMostOnce, &mut subscriber.out);
    assert_eq!(subscriber.wait_packet().unwrap(), Received::SubAck { failed: None });
    for _ in 0..count {
        assert!(matches!(subscriber.wait_packet(), Ok(Received::Publish(value)) if value.retain));
    }
    [milliseconds(start.elapsed()), server.anonymous_kb() - before]
}

fn logins() {
    let count = scaled(300);
    println!("\nfrom the node's start to the last CONNACK of {count} clients that were waiting for it");
    let cases = [
        ("one login", 1, None),
        ("own random passwords", count, Some("--random")),
        ("own slow hashes", count, None),
    ];
    for (name, users, option) in cases {
        let directory = rig::scratch("users");
        let file = directory.path().join("users");
        let logins: Vec<v4::Login> = (0..users).map(|number| add_user(&file, number, option)).collect();
        let took = milliseconds(return_after_power_cut(&file, &logins, count));
        println!("{name:<28}{took:>9.0} ms");
    }
}

fn add_user(file: &Path, number: u32, option: Option<&str>) -> v4::Login {
    let name = format!("user-{number}");
    let password = format!("password-{number}");
    let mut command = Command::new(rig::node::example("counting"));
    command.args(["passwd", "--file"]).arg(file).args(option).arg(&name);
    let mut passwd =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    if option.is_none() {
        writeln!(passwd.stdin.take().unwrap(), "{password}").unwrap();
    }
    let output = passwd.wait_with_output().unwrap();
    assert!(output.status.success(), "{command:?} fails");
    let shown = String::from_utf8(output.stdout).unwrap();
    v4::Login::new(name, option.map_or(password.as_str(), |_| shown.trim()))
}

fn return_after_power_cut(users: &Path, logins: &[v4::Login], count: u32) -> Duration {
    let (mut node, port) = counting(&format!("usersFile: {users:?}"));
    std::thread::scope(|scope| {
        let device = |(number, login): (u32, &v4::Login)| {
            let login = login.clone();
            let start = Instant::now();
            scope.spawn(move || {
                loop {
                    if let Ok(connection) = connect_device(port, number, Some(login.clone())) {
                        return (Instant::now(), connection);
                    }
                    assert!(start.elapsed() < 4 * WAIT_MAX, "a client is kept out");
                    std::thread::sleep(Duration::from_millis(50));
                }
            })
        };
        let devices: Vec<_> = (0..count).zip(logins.iter().cycle()).map(device).collect();
        let start = Instant::now();
        node.start();
        let connected: Vec<_> = devices.into_iter().map(|device| device.join().unwrap()).collect();
        connected.iter().map(|(at, _)| *at - start).max().unwrap()
    })
}

/// Connects as a Tasmota does: with MQTT 3.1.1, a clean session and a will.
fn connect_device(port: u16, number: u32, login: Option<v4::Login>) -> std::io::Result<TcpStream> {
    let will = v4::LastWill::new(format!("tele/device-{number}/LWT"), "Offline", QoS::AtLeastOnce, true);
    let id = format!("device-{number}");
    let connect = v4::Connect { keep_alive: 300, last_will: Some(will), login, ..v4::Connect::new(id) };
    let mut packet = BytesMut::new();
    let mut answer = [0; 4];
    connect.write(&mut packet).unwrap();
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(DEVICE_TIMEOUT))?;
    stream.write_all(&packet)?;
    stream.read_exact(&mut answer)?;
    assert_eq!(answer, [0x20, 2, 0, 0], "the server refuses a client");
    Ok(stream)
}
