//! Examines a broker, with the module's settings and a separate client id.
//!
//! `doctor` connects as the session would, to see what the broker grants, and reads `$SYS` if allowed. For an
//! ingress it sends itself two records. Finally it connects with a clean start, which removes its session.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use smol::Timer;

use crate::host::connections::network::open;
use crate::host::connections::stream::Stream;
use crate::mqtt::codec::{self, ConnAck, Connect, Filter, Packet, Publish, RetainHandling};
use crate::mqtt::config::{Qos, Role, SessionConfig};
use crate::mqtt::reason::connack_says;

const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// `$SYS` topics are retained, so they arrive at once or not at all.
const SYS_TIME_MAX: Duration = Duration::from_secs(2);
const PACKET_BYTES_MAX: u32 = 64 * 1024;
/// Appended to the session's own client id.
const DOCTOR: &str = "doctor";
/// If `doctor` is interrupted, the broker discards its session after this time.
const SESSION_TIME_MAX: Duration = Duration::from_secs(60);
const DROPPED: &str = "$SYS/broker/publish/messages/dropped";
const VERSION: &str = "$SYS/broker/version";

#[derive(Clone, Debug, PartialEq)]
pub struct Broker {
    /// The reply to CONNECT, which may be a refusal.
    pub ack: ConnAck,
    /// The broker's name and version, if `$SYS` has them.
    pub version: Option<String>,
    /// PUBLISH packets that the broker has dropped since its start, if `$SYS` has the count.
    pub dropped: Option<u64>,
    /// Whether the broker queues QoS 0 records for a disconnected ingress; `None` if that could not be
    /// tested.
    pub keeps_qos_0: Option<bool>,
}

pub fn broker(session: &SessionConfig) -> io::Result<Broker> {
    let mut link = Link::open(session)?;
    let ack = link.connect(DOCTOR, true, session.session_expiry)?;
    if ack.reason != 0 {
        return Ok(Broker { ack, version: None, dropped: None, keeps_qos_0: None });
    }
    let (version, dropped) = link.read_sys().unwrap_or_default();
    link.send(&Packet::Disconnect { reason: 0 })?;
    let keeps_qos_0 = match session.role {
        Role::Ingress { .. } => keeps_qos_0(session).unwrap_or_default(),
        Role::Egress(_) => None,
    };
    let mut link = Link::open(session)?;
    link.connect(DOCTOR, true, Duration::ZERO)?;
    link.send(&Packet::Disconnect { reason: 0 })?;
    Ok(Broker { ack, version, dropped, keeps_qos_0 })
}

/// Fails unless the broker accepts a connection from this board. Uses the session's client id with `name`
/// appended, and leaves no session behind.
pub fn log_in(session: &SessionConfig, name: &str) -> io::Result<()> {
    let mut link = Link::open(session)?;
    match link.connect(name, true, Duration::ZERO)?.reason {
        0 => link.send(&Packet::Disconnect { reason: 0 }),
        reason => Err(io::Error::other(connack_says(session.broker.protocol, reason))),
    }
}

/// Subscribes, disconnects, publishes one record with QoS 0 and one with QoS 1, and checks which of them the
/// broker queued. Returns `None` if even the second is missing: the broker does not allow the topic.
fn keeps_qos_0(session: &SessionConfig) -> io::Result<Option<bool>> {
    let topic = format!("$fogfun/doctor/{}", std::process::id());
    let mut away = Link::open(session)?;
    away.connect(DOCTOR, false, SESSION_TIME_MAX)?;
    let filter =
        Filter { filter: topic.clone(), qos: Qos::AtLeastOnce, retain_handling: RetainHandling::Never };
    away.send(&Packet::Subscribe { id: 1, filters: vec![filter] })?;
    while !matches!(away.read()?, Packet::SubAck { .. }) {}
    away.send(&Packet::Disconnect { reason: 0 })?;

    let mut device = Link::open(session)?;
    device.connect("doctor-device", true, Duration::ZERO)?;
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce] {
        device.send(&Packet::Publish(Publish {
            dup: false,
            qos,
            retain: false,
            id: qos as u16,
            topic: topic.clone().into(),
            alias: None,
            payload: bytes::Bytes::new(),
            response_topic: None,
            correlation_data: None,
            user_properties: Vec::new(),
        }))?;
    }
    while !matches!(device.read()?, Packet::PubAck { .. }) {}
    device.send(&Packet::Disconnect { reason: 0 })?;

    let mut back = Link::open(session)?;
    back.connect(DOCTOR, false, SESSION_TIME_MAX)?;
    back.send(&Packet::PingReq)?;
    let mut is_kept = false;
    loop {
        match back.read()? {
            Packet::Publish(publish) if publish.qos == Qos::AtMostOnce => is_kept = true,
            Packet::Publish(_) => return Ok(Some(is_kept)),
            Packet::PingResp => return Ok(None),
            _ => {}
        }
    }
}

struct Link<'a> {
    session: &'a SessionConfig,
    stream: Stream,
    received: BytesMut,
}

impl<'a> Link<'a> {
    fn open(session: &'a SessionConfig) -> io::Result<Self> {
        let stream = smol::block_on(open(&session.broker))?;
        Ok(Self { session, stream, received: BytesMut::new() })
    }

    fn connect(&mut self, name: &str, clean_start: bool, expiry: Duration) -> io::Result<ConnAck> {
        let session = self.session;
        let login = session.user.clone().map(|user| {
            (user, session.password.as_ref().map_or_else(String::new, |secret| secret.0.clone()))
        });
        self.send(&Packet::Connect(Connect {
            protocol: session.broker.protocol,
            client_id: format!("{}-{name}", session.client_id_of(u64::from(std::process::id()))),
            clean_start,
            keep_alive_seconds: u16::try_from(session.keep_alive.as_secs()).unwrap_or(u16::MAX),
            session_expiry_seconds: u32::try_from(expiry.as_secs()).unwrap_or(u32::MAX),
            receive_maximum: session.receive_maximum,
            packet_bytes_max: Some(PACKET_BYTES_MAX),
            topic_alias_maximum: 0,
            login,
        }))?;
        match self.read()? {
            Packet::ConnAck(ack) => Ok(ack),
            other => {
                Err(io::Error::new(ErrorKind::InvalidData, format!("expected CONNACK, got {}", other.name())))
            }
        }
    }

    fn read_sys(&mut self) -> io::Result<(Option<String>, Option<u64>)> {
        let filter = |name: &str| Filter {
            filter: name.to_owned(),
            qos: Qos::AtMostOnce,
            retain_handling: RetainHandling::Always,
        };
        self.send(&Packet::Subscribe { id: 1, filters: vec![filter(DROPPED), filter(VERSION)] })?;
        let (mut version, mut dropped) = (None, None);
        let begin = Instant::now();
        while (version.is_none() || dropped.is_none()) && begin.elapsed() < SYS_TIME_MAX {
            // The broker may not publish both topics, so the reply to a ping ends the wait.
            self.send(&Packet::PingReq)?;
            loop {
                match self.read()? {
                    Packet::Publish(publish) => {
                        let text = String::from_utf8_lossy(&publish.payload).into_owned();
                        match &*publish.topic {
                            topic if topic == DROPPED.as_bytes() => dropped = text.trim().parse().ok(),
                            topic if topic == VERSION.as_bytes() => version = Some(text),
                            _ => {}
                        }
                    }
                    Packet::SubAck { reasons, .. } if reasons.iter().all(|reason| 0x80 <= *reason) => {
                        return Ok((None, None));
                    }
                    Packet::PingResp => break,
                    _ => {}
                }
            }
            std::thread::sleep(SYS_TIME_MAX / 10);
        }
        Ok((version, dropped))
    }

    fn send(&mut self, packet: &Packet) -> io::Result<()> {
        let mut bytes = BytesMut::new();
        codec::write(packet, self.session.broker.protocol, &mut bytes);
        let mut outgoing = VecDeque::from([bytes.freeze()]);
        in_time(self.stream.write_all(&mut outgoing))
    }

    fn read(&mut self) -> io::Result<Packet> {
        loop {
            let packet = codec::read(&mut self.received, self.session.broker.protocol, PACKET_BYTES_MAX);
            let packet = packet.map_err(|error| io::Error::new(ErrorKind::InvalidData, error.to_string()))?;
            if let Some(packet) = packet {
                return Ok(packet);
            }
            let mut chunk = [0; 4096];
            match in_time(self.stream.read(&mut chunk))? {
                0 => {
                    return Err(io::Error::new(ErrorKind::UnexpectedEof, "the broker closed the connection"));
                }
                count => self.received.extend_from_slice(chunk.get(..count).unwrap_or_default()),
            }
        }
    }
}

fn in_time<T>(answer: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = async {
        Timer::after(ANSWER_TIME_MAX).await;
        Err(io::Error::new(ErrorKind::TimedOut, "the broker does not answer"))
    };
    smol::block_on(smol::future::or(answer, late))
}
