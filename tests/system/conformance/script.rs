//! Reads cases, and plays them against a server over TCP.
//!
//! A case begins with `## claim [statements]`. Each further line is a step of the client that it names first:
//!
//! | step | the client |
//! |---|---|
//! | `a > PACKET ; PACKET` | sends [packets](super::packet) in one write; the first opens the connection |
//! | `a < PACKET` | gets this packet next, with exactly these fields |
//! | `a connects …`, `a resumes …` | sends CONNECT, and gets CONNACK without or with a present session |
//! | `a subscribes FILTER OPTIONS …` | is granted the QoS that it asks for |
//! | `a publishes …`, `a receives …` | sends or gets PUBLISH, and completes the handshake |
//! | `a leaves …`, `a breaks` | ends its connection with or without DISCONNECT, and sees the server close |
//! | `a vanishes` | closes its socket without reading what it has been sent |
//! | `a is-closed CODE` | gets DISCONNECT with this code, if any and under MQTT 5, then the end |
//! | `a violates CODE PACKET` | connects, sends the packet, and is closed with this code |
//! | `a is-refused CODE PACKET` | begins with the packet, gets CONNACK unless the code is `-`, then the end |
//! | `a pings` | gets PINGRESP next |
//! | `a hears-nothing` | publishes a marker to itself, and gets that next: no earlier record is due |
//! | `a repeats COUNT STEP` | takes the step so often; `@` counts from 1 |
//! | `a has-waited MILLISECONDS` | checks that the case is at least this old |
//!
//! A case runs under MQTT 5 and 3.1.1. `5:` or `3:` before its claim, a step or a word limits that to one
//! version. `~` is a name that no other run uses; client `a` has the id `~a`. `persistent` asks for a
//! persistent session.
//! An expected value may be `00|10`, `1..9`, or `?x`, which takes a value that no other variable holds and
//! stands for it from then on. The variable of a packet id ends with its handshake.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpStream};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use super::packet::{Packet, Version, number, take_variable};

/// The properties of CONNACK that count only in a case that expects them.
const OFFERS: [&str; 5] =
    ["receive-maximum", "alias-maximum", "size-maximum", "shared-available", "assigned"];

pub struct Case<'a> {
    pub claim: &'a str,
    steps: Vec<&'a str>,
}

impl<'a> Case<'a> {
    pub fn all_in(text: &'a str) -> Vec<Self> {
        let mut cases = Vec::new();
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with("//")) {
            match line.strip_prefix("## ") {
                Some(claim) => cases.push(Self { claim, steps: Vec::new() }),
                None => cases.last_mut().unwrap().steps.push(line),
            }
        }
        cases
    }

    pub fn versions(&self) -> impl Iterator<Item = Version> {
        [Version::Mqtt5, Version::Mqtt311]
            .into_iter()
            .filter(|version| limited(self.claim, *version).is_some())
    }

    /// Plays the case; an error names the step that failed. `wait_max` is the longest wait for the server.
    pub fn play(&self, version: Version, port: u16, wait_max: Duration) -> Result<(), String> {
        let mut run = Run::new(version, port, wait_max);
        for step in self.steps.iter().filter_map(|step| limited(step, version)) {
            catch_unwind(AssertUnwindSafe(|| run.play(step))).map_err(|panic| {
                let why =
                    panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref().copied());
                format!("{} ({version:?})\n  {step}\n  {}", self.claim, why.unwrap_or_default())
            })?;
        }
        Ok(())
    }
}

/// The text without its `5:` or `3:`; `None` if it is for the other version.
fn limited(text: &str, version: Version) -> Option<&str> {
    let (own, other) = if version == Version::Mqtt5 { ("5:", "3:") } else { ("3:", "5:") };
    (!text.starts_with(other)).then(|| text.strip_prefix(own).unwrap_or(text))
}

/// The clients and variables of one case in one version. Its methods panic if the server deviates.
pub struct Run {
    version: Version,
    port: u16,
    wait_max: Duration,
    name: String,
    start: Instant,
    connections: BTreeMap<String, Connection>,
    variables: BTreeMap<Vec<u8>, Vec<u8>>,
}

struct Connection {
    stream: TcpStream,
    /// The first packet that the client sent: its CONNECT, whose limits the server must keep.
    first: Packet,
}

impl Run {
    pub fn new(version: Version, port: u16, wait_max: Duration) -> Self {
        static RUNS: AtomicU32 = AtomicU32::new(0);
        let name = format!("r{:04}", RUNS.fetch_add(1, Ordering::Relaxed));
        Self {
            version,
            port,
            wait_max,
            name,
            start: Instant::now(),
            connections: BTreeMap::new(),
            variables: BTreeMap::new(),
        }
    }

    pub fn play(&mut self, step: &str) {
        let step = step.replace('~', &self.name).replace(" persistent", " resume session-expiry=3600");
        let words: Vec<&str> =
            step.split_whitespace().filter_map(|word| limited(word, self.version)).collect();
        let client = words[0];
        let verb = words[1];
        let words = &words[2..];
        let text = words.join(" ");
        match verb {
            ">" => self.send(client, &text),
            "<" => self.expect(client, &text),
            "is-closed" if self.version == Version::Mqtt311 || words.is_empty() => self.expect_end(client),
            "breaks" => {
                self.connections[client].stream.shutdown(Shutdown::Write).unwrap();
                self.expect_end(client);
            }
            "repeats" => {
                let count =
                    self.variables.get(words[0].as_bytes()).map_or(words[0].as_bytes(), Vec::as_slice);
                let step = format!("{client} {}", words[1..].join(" "));
                (1..=number(count).unwrap())
                    .for_each(|turn| self.play(&step.replace('@', &turn.to_string())));
            }
            "vanishes" => drop(self.connections.remove(client)),
            "has-waited" => {
                assert!(text.parse::<u128>().unwrap() <= self.start.elapsed().as_millis(), "early")
            }
            _ => expand(verb, words).lines().for_each(|step| self.play(&format!("{client} {step}"))),
        }
    }

    fn send(&mut self, client: &str, text: &str) {
        let mut packets: Vec<Packet> =
            text.split(" ; ").map(|text| Packet::parse(text, self.version)).collect();
        for packet in &mut packets {
            if packet.name == "CONNECT" && packet.value("client").is_none() {
                packet.fields.push(("client".to_owned(), format!("{}{client}", self.name).into()));
            }
            let is_refusal = packet.name == "PUBREC" && packet.value("").is_some_and(|code| b'8' <= code[0]);
            let is_last = is_refusal || packet.name == "PUBACK" || packet.name == "PUBCOMP";
            for (_, value) in packet.fields.iter_mut().filter(|field| field.1.starts_with(b"?")) {
                *value =
                    if is_last { self.variables.remove(value) } else { self.variables.get(value).cloned() }
                        .expect("the variable has a value");
            }
        }
        let bytes: Vec<u8> = packets.iter().flat_map(|packet| packet.encode(self.version)).collect();
        let connection = self.connections.entry(client.to_owned()).or_insert_with(|| {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).unwrap();
            stream.set_nodelay(true).unwrap();
            stream.set_read_timeout(Some(self.wait_max)).unwrap();
            stream.set_write_timeout(Some(self.wait_max)).unwrap();
            Connection { stream, first: packets.swap_remove(0) }
        });
        // The server may close before it has read all of a bad packet. The next step sees whether it should.
        let _ = connection.stream.write_all(&bytes);
    }

    fn expect(&mut self, client: &str, text: &str) {
        let mut expected = Packet::parse(text, self.version);
        let mut got = self.receive(client).unwrap_or_else(|| panic!("closed instead of {expected}"));
        let complaint = format!("got {got} instead of {expected}");
        let is_offer = |key: &str| got.name == "CONNACK" && OFFERS.contains(&key);
        got.fields.retain(|(key, _)| key != "reason" && (!is_offer(key) || expected.value(key).is_some()));
        // The sort is stable, so the order of arguments and of user properties counts.
        got.fields.sort_by(|left, right| left.0.cmp(&right.0));
        expected.fields.sort_by(|left, right| left.0.cmp(&right.0));
        let is_alike = got.name == expected.name && got.fields.len() == expected.fields.len();
        let mut pairs = got.fields.iter().zip(&expected.fields);
        assert!(
            is_alike && pairs.all(|(is, to_be)| is.0 == to_be.0 && self.fits(&is.1, &to_be.1)),
            "{complaint}"
        );
    }

    fn fits(&mut self, value: &[u8], pattern: &[u8]) -> bool {
        if pattern.starts_with(b"?") {
            let is_new = !value.is_empty() && self.variables.values().all(|held| held != value);
            let earlier = self.variables.insert(pattern.to_vec(), value.to_vec());
            return earlier.map_or(is_new, |earlier| earlier == value);
        }
        match str::from_utf8(pattern).ok().and_then(|pattern| pattern.split_once("..")) {
            Some((low, high)) => (low.parse().ok()..=high.parse().ok()).contains(&number(value)),
            None => pattern.split(|byte| *byte == b'|').any(|choice| choice == value),
        }
    }

    fn expect_end(&mut self, client: &str) {
        if let Some(packet) = self.receive(client) {
            panic!("got {packet} instead of the end of the connection");
        }
        self.connections.remove(client);
    }

    /// The client's next packet; `None` if the server has closed the connection.
    fn receive(&mut self, client: &str) -> Option<Packet> {
        let Connection { stream, first } = self.connections.get_mut(client).expect("the client is connected");
        let mut head = Vec::new();
        while head.len() < 2 || head[head.len() - 1] >= 0x80 {
            let mut byte = [0];
            match stream.read_exact(&mut byte).map_err(|error| error.kind()) {
                Ok(()) => head.extend(byte),
                Err(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) if head.is_empty() => return None,
                Err(kind) => panic!("the server sends nothing: {kind}"),
            }
        }
        let mut body = vec![0; take_variable(&mut &head[1..])];
        stream.read_exact(&mut body).unwrap();
        let packet = Packet::decode(head[0], &body, self.version);
        let size_max = first.number("size-maximum").filter(|size| *size != 0).unwrap_or(usize::MAX);
        assert!(head.len() + body.len() <= size_max, "{packet} is too large");
        let may_explain = first.number("request-problems") != Some(0) || packet.value("id").is_none();
        assert!(may_explain || packet.value("reason").is_none(), "{packet} has a reason that is not wanted");
        Some(packet)
    }
}

/// The simpler steps that a step stands for, one on each line.
fn expand(verb: &str, words: &[&str]) -> String {
    let text = words.join(" ");
    let rest = words.get(1..).unwrap_or_default().join(" ");
    let qos = words.iter().find_map(|word| word.strip_prefix("qos="));
    match (verb, qos) {
        ("connects", _) => format!("> CONNECT {text}\n< CONNACK 00"),
        ("resumes", _) => format!("> CONNECT persistent {text}\n< CONNACK 00 present"),
        ("subscribes", _) => {
            let granted = u8::from_str_radix(words[1], 16).unwrap() & 3;
            format!("> SUBSCRIBE id=99 {text}\n< SUBACK id=99 0{granted}")
        }
        ("publishes", None) => format!("> PUBLISH {text}"),
        ("publishes", Some("1")) => format!("> PUBLISH id=99 {text}\n< PUBACK id=99 00|10"),
        ("publishes", _) => {
            format!("> PUBLISH id=99 {text}\n< PUBREC id=99 00|10\n> PUBREL id=99\n< PUBCOMP id=99 00")
        }
        ("receives", None) => format!("< PUBLISH {text}"),
        ("receives", Some("1")) => format!("< PUBLISH id=?r {text}\n> PUBACK id=?r"),
        ("receives", _) => {
            format!("< PUBLISH id=?r {text}\n> PUBREC id=?r\n< PUBREL id=?r 00\n> PUBCOMP id=?r")
        }
        ("leaves", _) => format!("> DISCONNECT {text}\nis-closed"),
        ("is-closed", _) => format!("< DISCONNECT {text}\nis-closed"),
        ("violates", _) => format!("connects\n> {rest}\nis-closed {}", words[0]),
        ("is-refused", _) if words[0] == "-" => format!("> {rest}\nis-closed"),
        ("is-refused", _) => format!("> {rest}\n< CONNACK {}\nis-closed", words[0]),
        ("pings", _) => "> PINGREQ\n< PINGRESP".to_owned(),
        ("hears-nothing", _) => "subscribes ~! 00\npublishes ~! !\nreceives ~! !\n> UNSUBSCRIBE id=99 ~!\n\
                                 < UNSUBACK id=99 5:00"
            .to_owned(),
        _ => panic!("no such step: {verb}"),
    }
}
