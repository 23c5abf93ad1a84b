//! MQTT packets as words, such as `PUBLISH a/b 21.5 qos=1 id=7 retain`, and their bytes.
//!
//! | packet | arguments | options |
//! |---|---|---|
//! | CONNECT | the will's payload | `client=`, `resume` (no clean start), `keep-alive=`, `user=`, |
//! | | | `password=`, `protocol=`, `level=`, `flags=` (bits to invert), `will=` (its topic), |
//! | | | and for the will `qos=`, `retain` and properties that begin with `will-` |
//! | CONNACK | code | `present` |
//! | PUBLISH | topic, payload | `qos=`, `id=`, `retain`, `dup` |
//! | PUBACK, PUBREC, PUBREL, PUBCOMP, SUBACK, UNSUBACK | codes | `id=` |
//! | SUBSCRIBE | pairs of filter and options | `id=` |
//! | UNSUBSCRIBE | filters | `id=` |
//! | DISCONNECT, AUTH | code | |
//! | `PACKET` | the first byte, then bytes and `'strings'`; the length is inserted | |
//! | `BYTES` | bytes and `'strings'` | |
//!
//! Codes and bytes are hexadecimal. [`PROPERTIES`] are options too, and are left out under MQTT 3.1.1.
//! In a value `%C3` is a byte, `x^9` is nine times `x`, and `''` is empty.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    Mqtt311 = 4,
    Mqtt5 = 5,
}

const TYPES: &str = "- CONNECT CONNACK PUBLISH PUBACK PUBREC PUBREL PUBCOMP SUBSCRIBE SUBACK UNSUBSCRIBE \
                     UNSUBACK PINGREQ PINGRESP DISCONNECT AUTH";
const FLAGS: [&str; 4] = ["dup", "retain", "resume", "present"];

#[derive(Clone, Copy)]
enum Form {
    /// An integer of this many bytes.
    Fixed(usize),
    Variable,
    Text,
    /// Two texts, written `name:value`.
    Pair,
}

const PROPERTIES: [(u8, &str, Form); 27] = [
    (0x01, "format", Form::Fixed(1)),
    (0x02, "expiry", Form::Fixed(4)),
    (0x03, "content-type", Form::Text),
    (0x08, "response-topic", Form::Text),
    (0x09, "correlation", Form::Text),
    (0x0B, "subscription", Form::Variable),
    (0x11, "session-expiry", Form::Fixed(4)),
    (0x12, "assigned", Form::Text),
    (0x13, "server-keep-alive", Form::Fixed(2)),
    (0x15, "method", Form::Text),
    (0x16, "method-data", Form::Text),
    (0x17, "request-problems", Form::Fixed(1)),
    (0x18, "delay", Form::Fixed(4)),
    (0x19, "request-response", Form::Fixed(1)),
    (0x1A, "response-information", Form::Text),
    (0x1C, "server-reference", Form::Text),
    (0x1F, "reason", Form::Text),
    (0x21, "receive-maximum", Form::Fixed(2)),
    (0x22, "alias-maximum", Form::Fixed(2)),
    (0x23, "alias", Form::Fixed(2)),
    (0x24, "qos-maximum", Form::Fixed(1)),
    (0x25, "retain-available", Form::Fixed(1)),
    (0x26, "property", Form::Pair),
    (0x27, "size-maximum", Form::Fixed(4)),
    (0x28, "wildcards-available", Form::Fixed(1)),
    (0x29, "identifiers-available", Form::Fixed(1)),
    (0x2A, "shared-available", Form::Fixed(1)),
];

pub struct Packet {
    pub name: String,
    /// Keys and values. An argument has an empty key, a flag an empty value.
    pub fields: Vec<(String, Vec<u8>)>,
}

impl Packet {
    pub fn parse(text: &str, version: Version) -> Self {
        let mut words = text.split_whitespace();
        let mut packet = Self { name: words.next().unwrap().to_owned(), fields: Vec::new() };
        for word in words {
            let bare = if FLAGS.contains(&word) { (word, "") } else { ("", word) };
            let (key, value) = word.split_once('=').unwrap_or(bare);
            if version == Version::Mqtt5 || PROPERTIES.iter().all(|(_, name, _)| key != *name) {
                packet.add(key, unescape(value));
            }
        }
        packet
    }

    pub fn value(&self, key: &str) -> Option<&[u8]> {
        self.fields.iter().find(|field| field.0 == key).map(|field| &field.1[..])
    }

    pub fn number(&self, key: &str) -> Option<usize> {
        self.value(key).map(|value| number(value).unwrap())
    }

    pub fn encode(&self, version: Version) -> Vec<u8> {
        let arguments: Vec<&[u8]> =
            self.fields.iter().filter(|field| field.0.is_empty()).map(|field| &field.1[..]).collect();
        let id = self.number("id").map(|id| fixed(id, 2)).unwrap_or_default();
        let properties = self.encode_properties("", version);
        let codes = || arguments.iter().flat_map(|argument| raw(argument)).collect::<Vec<u8>>();
        let (flags, body) = match &self.name[..] {
            "BYTES" => return codes(),
            "PACKET" => return [&codes()[..1], &variable(codes().len() - 1), &codes()[1..]].concat(),
            "CONNECT" => (0, self.encode_connect(version)),
            "PUBLISH" => {
                let flags = self.bit("dup") << 3 | self.number("qos").unwrap_or(0) << 1 | self.bit("retain");
                (flags, [text(arguments[0]), id, properties, arguments[1..].concat()].concat())
            }
            "SUBSCRIBE" => {
                let filters = arguments.chunks(2).flat_map(|pair| [text(pair[0]), raw(pair[1])].concat());
                (2, [id, properties, filters.collect()].concat())
            }
            "UNSUBSCRIBE" => (2, [id, properties, arguments.into_iter().flat_map(text).collect()].concat()),
            name => {
                let properties = if properties == [0] { Vec::new() } else { properties };
                (if name == "PUBREL" { 2 } else { 0 }, [id, codes(), properties].concat())
            }
        };
        let kind = TYPES.split(' ').position(|name| name == self.name).unwrap();
        [fixed(kind << 4 | flags, 1), variable(body.len()), body].concat()
    }

    fn encode_connect(&self, version: Version) -> Vec<u8> {
        let flags = self.bit("user") << 7
            | self.bit("password") << 6
            | self.bit("retain") << 5
            | self.number("qos").unwrap_or(0) << 3
            | self.bit("will") << 2
            | (1 - self.bit("resume")) << 1;
        let inverted = self.value("flags").map_or(0, |bits| usize::from(raw(bits)[0]));
        let optional = |key| self.value(key).map(text).unwrap_or_default();
        let will = |topic| [self.encode_properties("will-", version), text(topic), optional("")].concat();
        [
            text(self.value("protocol").unwrap_or(b"MQTT")),
            fixed(self.number("level").unwrap_or(version as usize), 1),
            fixed(flags ^ inverted, 1),
            fixed(self.number("keep-alive").unwrap_or(0), 2),
            self.encode_properties("", version),
            optional("client"),
            self.value("will").map(will).unwrap_or_default(),
            optional("user"),
            optional("password"),
        ]
        .concat()
    }

    fn encode_properties(&self, prefix: &str, version: Version) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (key, value) in &self.fields {
            let is_named = |property: &&(u8, &str, Form)| key.strip_prefix(prefix) == Some(property.1);
            let Some((identifier, _, form)) = PROPERTIES.iter().find(is_named) else { continue };
            bytes.push(*identifier);
            bytes.extend(match form {
                Form::Fixed(width) => fixed(number(value).unwrap(), *width),
                Form::Variable => variable(number(value).unwrap()),
                Form::Text => text(value),
                Form::Pair => value.splitn(2, |byte| *byte == b':').flat_map(text).collect(),
            });
        }
        if version == Version::Mqtt5 { [variable(bytes.len()), bytes].concat() } else { Vec::new() }
    }

    /// Decodes a server's packet from its first byte and what follows its length. Panics if it is malformed.
    pub fn decode(first: u8, mut body: &[u8], version: Version) -> Self {
        let name = TYPES.split(' ').nth(usize::from(first >> 4)).unwrap();
        let mut packet = Self { name: name.to_owned(), fields: Vec::new() };
        let body = &mut body;
        let is_5 = version == Version::Mqtt5;
        let code = |body: &mut &[u8]| format!("{:02X}", take_fixed(body, 1));
        assert!(name == "PUBLISH" || first & 15 == if name == "PUBREL" { 2 } else { 0 }, "reserved flags");
        match name {
            "CONNACK" => {
                let flags = take_fixed(body, 1);
                assert!(flags <= 1, "reserved flags of CONNACK");
                packet.add_flag("present", flags == 1);
                packet.add("", code(body));
                packet.decode_properties(body, version);
            }
            "PUBLISH" => {
                packet.add_flag("dup", first & 8 != 0);
                packet.add_flag("retain", first & 1 != 0);
                packet.add("", take_text(body));
                if first & 6 != 0 {
                    packet.add("qos", (first >> 1 & 3).to_string());
                    packet.decode_id(body);
                }
                packet.decode_properties(body, version);
                packet.add("", std::mem::take(body));
            }
            "SUBACK" | "UNSUBACK" => {
                packet.decode_id(body);
                packet.decode_properties(body, version);
                while !body.is_empty() {
                    packet.add("", code(body));
                }
            }
            "PINGRESP" => {}
            _ => {
                if name.starts_with("PUB") {
                    packet.decode_id(body);
                }
                packet.add("", if is_5 && !body.is_empty() { code(body) } else { "00".to_owned() });
                if !body.is_empty() {
                    packet.decode_properties(body, version);
                }
            }
        }
        assert!(body.is_empty(), "bytes behind {packet}");
        packet
    }

    fn decode_id(&mut self, body: &mut &[u8]) {
        let id = take_fixed(body, 2);
        assert_ne!(id, 0, "a packet id");
        self.add("id", id.to_string());
    }

    fn decode_properties(&mut self, body: &mut &[u8], version: Version) {
        let length = if version == Version::Mqtt5 { take_variable(body) } else { 0 };
        let bytes = &mut body.split_off(..length).unwrap();
        let mut subscriptions = Vec::new();
        while let Some(identifier) = bytes.split_off_first() {
            let (_, name, form) = PROPERTIES.iter().find(|property| property.0 == *identifier).unwrap();
            match form {
                Form::Fixed(width) => self.add(name, take_fixed(bytes, *width).to_string()),
                Form::Variable => subscriptions.push(take_variable(bytes)),
                Form::Text => self.add(name, take_text(bytes)),
                Form::Pair => self.add(name, [take_text(bytes), b":", take_text(bytes)].concat()),
            }
        }
        // The server may choose their order.
        subscriptions.sort_unstable();
        for identifier in subscriptions {
            self.add("subscription", identifier.to_string());
        }
    }

    fn bit(&self, key: &str) -> usize {
        usize::from(self.value(key).is_some())
    }

    fn add(&mut self, key: &str, value: impl Into<Vec<u8>>) {
        self.fields.push((key.to_owned(), value.into()));
    }

    fn add_flag(&mut self, key: &str, is_set: bool) {
        if is_set {
            self.add(key, "");
        }
    }
}

impl fmt::Display for Packet {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.name)?;
        self.fields.iter().try_for_each(|(key, value)| {
            let sign = if key.is_empty() || value.is_empty() { "" } else { "=" };
            write!(out, " {key}{sign}{:.80}", value.escape_ascii().to_string())
        })
    }
}

pub fn number(digits: &[u8]) -> Option<usize> {
    str::from_utf8(digits).ok()?.parse().ok()
}

/// Takes a Variable Byte Integer, which must have its shortest form.
pub fn take_variable(bytes: &mut &[u8]) -> usize {
    let taken = bytes.split_off(..=bytes.iter().position(|byte| *byte < 0x80).unwrap()).unwrap();
    let value = taken.iter().rev().fold(0, |value, byte| value << 7 | usize::from(byte & 0x7F));
    assert_eq!(taken, variable(value), "the shortest form of {value}");
    value
}

fn take_fixed(bytes: &mut &[u8], width: usize) -> usize {
    bytes.split_off(..width).unwrap().iter().fold(0, |value, byte| value << 8 | usize::from(*byte))
}

fn take_text<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let length = take_fixed(bytes, 2);
    bytes.split_off(..length).unwrap()
}

fn fixed(value: usize, width: usize) -> Vec<u8> {
    value.to_be_bytes()[size_of::<usize>() - width..].to_vec()
}

fn variable(value: usize) -> Vec<u8> {
    if value < 0x80 { fixed(value, 1) } else { [fixed(value | 0x80, 1), variable(value >> 7)].concat() }
}

fn text(value: &[u8]) -> Vec<u8> {
    [&fixed(value.len(), 2), value].concat()
}

/// The bytes of hexadecimal digits, or of a `'string'` with its length.
fn raw(word: &[u8]) -> Vec<u8> {
    match word {
        [] => text(word),
        [b'\'', string @ .., b'\''] => text(string),
        _ => word
            .chunks(2)
            .map(|pair| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap())
            .collect(),
    }
}

fn unescape(value: &str) -> Vec<u8> {
    let mut rest = if value == "''" { &[][..] } else { value.as_bytes() };
    let mut bytes = Vec::new();
    while let Some(byte) = rest.split_off_first() {
        match byte {
            b'%' => bytes.extend(raw(rest.split_off(..2).unwrap())),
            b'^' => {
                let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
                let count = number(rest.split_off(..digits).unwrap()).unwrap();
                bytes.resize(bytes.len() + count - 1, bytes[bytes.len() - 1]);
            }
            _ => bytes.push(*byte),
        }
    }
    bytes
}
