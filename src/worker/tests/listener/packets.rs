//! Writes a client's packets, and puts the listener's into words. It shares no code with the listener.

pub(super) const PUBACK: u8 = 0x40;
pub(super) const PUBREC: u8 = 0x50;
pub(super) const PUBREL: u8 = 0x62;
pub(super) const PUBCOMP: u8 = 0x70;
pub(super) const PINGREQ: [u8; 2] = [0xC0, 0];
pub(super) const DISCONNECT: [u8; 2] = [0xE0, 0];
/// The flags of a PUBLISH.
pub(super) const RETAIN: u8 = 1;
pub(super) const QOS_1: u8 = 2;
pub(super) const QOS_2: u8 = 4;
pub(super) const DUP: u8 = 8;

/// A CONNECT.
#[derive(Clone, Copy)]
pub(super) struct Hello<'a> {
    pub(super) id: &'a str,
    pub(super) level: u8,
    pub(super) is_clean: bool,
    pub(super) keep_alive: u16,
    pub(super) properties: &'a [u8],
    /// The topic of a will, and its properties.
    pub(super) will: Option<(&'a str, &'a [u8])>,
    pub(super) will_payload: &'a str,
    /// The will's flags, as those of a PUBLISH.
    pub(super) will_flags: u8,
    pub(super) login: Option<(&'a str, &'a str)>,
}

pub(super) const fn clean(id: &str) -> Hello<'_> {
    Hello {
        id,
        level: 4,
        is_clean: true,
        keep_alive: 0,
        properties: &[],
        will: None,
        will_payload: "gone",
        will_flags: 0,
        login: None,
    }
}

pub(super) const fn persistent(id: &str) -> Hello<'_> {
    Hello { is_clean: false, ..clean(id) }
}

impl Hello<'_> {
    /// A persistent session expires after an hour.
    pub(super) fn v5(self) -> Self {
        Self { level: 5, properties: if self.is_clean { &[] } else { &[17, 0, 0, 0x0E, 0x10] }, ..self }
    }

    pub(super) fn encode(self) -> Vec<u8> {
        let properties = |bytes: &[u8]| if self.level == 5 { sized(bytes) } else { Vec::new() };
        let will_flags = 4 | (self.will_flags & 6) << 2 | (self.will_flags & RETAIN) << 5;
        let flags = u8::from(self.is_clean) << 1
            | self.will.map_or(0, |_| will_flags)
            | self.login.map_or(0, |_| 0xC0);
        let name = text(if self.level == 3 { "MQIsdp" } else { "MQTT" });
        let head = [
            name,
            vec![self.level, flags],
            self.keep_alive.to_be_bytes().to_vec(),
            properties(self.properties),
        ];
        let will =
            self.will.map(|(topic, own)| [properties(own), text(topic), text(self.will_payload)].concat());
        let login = self.login.map(|(user, password)| [text(user), text(password)].concat());
        packet(0x10, &[&head.concat(), &text(self.id), &will.unwrap_or_default(), &login.unwrap_or_default()])
    }
}

pub(super) fn packet(first: u8, parts: &[&[u8]]) -> Vec<u8> {
    [vec![first], sized(&parts.concat())].concat()
}

pub(super) fn text(text: &str) -> Vec<u8> {
    [&u16::try_from(text.len()).unwrap().to_be_bytes()[..], text.as_bytes()].concat()
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut left = bytes.len();
    loop {
        out.push(u8::try_from(left % 128).unwrap() | if left < 128 { 0 } else { 128 });
        left /= 128;
        if left == 0 {
            return [&out, bytes].concat();
        }
    }
}

pub(super) fn publish(flags: u8, id: u16, topic: &str, payload: &str) -> Vec<u8> {
    let id = &id.to_be_bytes()[..if flags & 6 == 0 { 0 } else { 2 }];
    packet(0x30 | flags, &[&text(topic), id, payload.as_bytes()])
}

pub(super) fn publish_5(flags: u8, id: u16, topic: &str, properties: &[u8], payload: &str) -> Vec<u8> {
    let id = &id.to_be_bytes()[..if flags & 6 == 0 { 0 } else { 2 }];
    packet(0x30 | flags, &[&text(topic), id, &sized(properties), payload.as_bytes()])
}

pub(super) fn ack(kind: u8, id: u16) -> Vec<u8> {
    packet(kind, &[&id.to_be_bytes()])
}

pub(super) fn subscribe(filters: &[(&str, u8)]) -> Vec<u8> {
    packet(0x82, &[&[0, 1], &options(filters)])
}

pub(super) fn subscribe_5(properties: &[u8], filters: &[(&str, u8)]) -> Vec<u8> {
    packet(0x82, &[&[0, 1], &sized(properties), &options(filters)])
}

fn options(filters: &[(&str, u8)]) -> Vec<u8> {
    filters.iter().flat_map(|(filter, options)| [text(filter), vec![*options]].concat()).collect()
}

/// Removes the first packet. A PUBLISH reads `topic payload q1 #id dup retain [properties]`.
pub(super) fn take_packet(bytes: &mut Vec<u8>, is_v5: bool) -> Option<String> {
    let (first, mut rest) = bytes.split_first().map(|(first, rest)| (*first, rest))?;
    let body = take_sized(&mut rest).to_vec();
    bytes.drain(..bytes.len() - rest.len());
    let reason =
        |at: usize| body.get(at).filter(|it| **it != 0).map(|it| format!(" {it:#04x}")).unwrap_or_default();
    let id = || u16::from_be_bytes([body[0], body[1]]);
    Some(match first {
        0x20 => format!("CONNACK{}{}", if body[0] == 1 { " present" } else { "" }, reason(1)),
        0x30..0x40 => publish_in_words(first, &body, is_v5),
        PUBACK => format!("PUBACK {}{}", id(), reason(2)),
        PUBREC => format!("PUBREC {}{}", id(), reason(2)),
        PUBREL => format!("PUBREL {}{}", id(), reason(2)),
        PUBCOMP => format!("PUBCOMP {}{}", id(), reason(2)),
        0x90 => format!("SUBACK {:x?}", &body[2 + usize::from(is_v5)..]),
        0xB0 => format!("UNSUBACK {:x?}", &body[2 + usize::from(is_v5)..]),
        0xD0 => "PINGRESP".to_owned(),
        0xE0 => format!("DISCONNECT{}", reason(0)),
        _ => panic!("a packet that begins with {first:#x}"),
    })
}

fn publish_in_words(first: u8, mut body: &[u8], is_v5: bool) -> String {
    let number = |body: &mut &[u8]| u16::from_be_bytes(body.split_off(..2).unwrap().try_into().unwrap());
    let length = number(&mut body);
    let topic = String::from_utf8_lossy(body.split_off(..usize::from(length)).unwrap());
    let mut marks = String::new();
    if first & 6 != 0 {
        marks = format!(" q{} #{}", first >> 1 & 3, number(&mut body));
    }
    marks.extend([(DUP, " dup"), (RETAIN, " retain")].iter().filter(|it| first & it.0 != 0).map(|it| it.1));
    let properties = if is_v5 { take_sized(&mut body) } else { &[] };
    if !properties.is_empty() {
        marks += &format!(" {properties:?}");
    }
    format!("{topic} {}{marks}", String::from_utf8_lossy(body))
}

fn take_sized<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let count = bytes.iter().position(|byte| *byte < 128).unwrap() + 1;
    let length = bytes
        .split_off(..count)
        .unwrap()
        .iter()
        .rev()
        .fold(0, |sum, byte| sum * 128 + usize::from(byte % 128));
    bytes.split_off(..length).unwrap()
}
