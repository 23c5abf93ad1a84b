//! A subscriber that records every delivery, in order.
//!
//! It follows the QoS 2 handshake: a PUBLISH with a packet id that awaits PUBREL is the same delivery. It
//! does no other deduplication, so a message that was sent twice is recorded twice.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;

use super::connection::{Connection, Gone};
use super::wire::{self, Acknowledge, Publish, Qos, Received, Version};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub topic: String,
    pub payload: Bytes,
    pub qos: u8,
    pub dup: bool,
    pub retain: bool,
    pub properties: Vec<(String, String)>,
}

impl Record {
    /// The payload as text. Panics if it is not UTF-8.
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.payload).unwrap()
    }

    pub fn property(&self, name: &str) -> Option<&str> {
        self.properties.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

/// A subscription that records on a thread of its own until dropped.
pub struct Subscriber {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    records: Mutex<Vec<Record>>,
    stop: AtomicBool,
    subscribed: AtomicBool,
}

/// A window so large that the subscriber is never the bottleneck.
const RECEIVE_MAXIMUM: u16 = 1_000;

impl Subscriber {
    /// Subscribes and waits for SUBACK, so that no later record is missed.
    pub fn start(port: u16, version: Version, client_id: &str, filter: &str, qos: Qos) -> Self {
        Self::start_with(port, version, client_id, filter, qos, Session::MustBeKept)
    }

    pub fn start_with(
        port: u16,
        version: Version,
        client_id: &str,
        filter: &str,
        qos: Qos,
        session: Session,
    ) -> Self {
        let shared = Arc::new(Shared::default());
        let recording = Recording {
            shared: Arc::clone(&shared),
            port,
            version,
            client_id: client_id.to_owned(),
            filter: filter.to_owned(),
            qos,
            session,
            held: BTreeSet::new(),
        };
        let thread =
            std::thread::Builder::new().name("subscriber".to_owned()).spawn(move || recording.run()).unwrap();
        let subscriber = Self { shared, thread: Some(thread) };
        super::wait_until("the subscription is made", super::effort::HANG, || {
            subscriber.shared.subscribed.load(Ordering::Acquire)
        });
        subscriber
    }

    pub fn count(&self) -> usize {
        self.shared.records.lock().unwrap().len()
    }

    pub fn records(&self) -> Vec<Record> {
        self.shared.records.lock().unwrap().clone()
    }

    /// Waits until `count` records have come, then until none has for `quiet`: a repeat may be on its way.
    /// Gives up after `within` without a record, so a busy machine only takes longer.
    pub fn wait_for(&self, count: usize, within: Duration, quiet: Duration) -> Vec<Record> {
        let mut seen = self.count();
        let mut since = std::time::Instant::now();
        while seen < count && since.elapsed() < within {
            std::thread::sleep(Duration::from_millis(10));
            if std::mem::replace(&mut seen, self.count()) != seen {
                since = std::time::Instant::now();
            }
        }
        loop {
            let before = self.count();
            std::thread::sleep(quiet);
            if self.count() == before {
                return self.records();
            }
        }
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
        let ended = self.thread.take().map(JoinHandle::join);
        if let Some(Err(_)) = ended
            && !std::thread::panicking()
        {
            panic!("the subscriber had panicked");
        }
    }
}

/// What the subscriber expects of a broker that it has connected to before.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Session {
    MustBeKept,
    /// Subscribes on every connection, because ActiveMQ keeps a session but reports that it has none.
    MayBeDenied,
}

struct Recording {
    shared: Arc<Shared>,
    port: u16,
    version: Version,
    client_id: String,
    filter: String,
    qos: Qos,
    session: Session,
    /// Packet ids of QoS 2 between PUBLISH and PUBREL; they outlive a connection, as the session does.
    held: BTreeSet<u16>,
}

impl Recording {
    fn run(mut self) {
        while !self.shared.stop.load(Ordering::Acquire) {
            if self.connected().is_err() {
                std::thread::sleep(Duration::from_millis(50));
            }
        }
    }

    fn connected(&mut self) -> Result<(), Gone> {
        let (mut connection, session_present, _) =
            Connection::session(self.port, self.version, &self.client_id, false, RECEIVE_MAXIMUM)?;
        let subscribed_before = self.shared.subscribed.load(Ordering::Acquire);
        let is_lost = subscribed_before && !session_present && self.session == Session::MustBeKept;
        assert!(!is_lost, "the broker lost the subscriber's session");
        if !subscribed_before || self.session == Session::MayBeDenied {
            wire::subscribe(self.version, &self.filter, self.qos, &mut connection.out);
        }
        while !self.shared.stop.load(Ordering::Acquire) {
            connection.pump(Duration::from_millis(50))?;
            while let Some(packet) = connection.packet() {
                self.handle(packet, &mut connection)?;
            }
        }
        wire::disconnect(&mut connection.out);
        connection.pump(Duration::ZERO)
    }

    fn handle(&mut self, packet: Received, connection: &mut Connection) -> Result<(), Gone> {
        match packet {
            Received::Publish(publish) => self.take(publish, connection),
            Received::PubRel { id } => {
                self.held.remove(&id);
                wire::acknowledge(Acknowledge::Comp, id, &mut connection.out);
            }
            Received::SubAck { failed: None } => self.shared.subscribed.store(true, Ordering::Release),
            Received::Disconnect(_) => return Err(Gone),
            other => panic!("a subscriber got {other:?}"),
        }
        Ok(())
    }

    fn take(&mut self, publish: Publish, connection: &mut Connection) {
        wire::acknowledge_publish(&publish, &mut connection.out);
        if publish.qos != Qos::ExactlyOnce || self.held.insert(publish.pkid) {
            self.shared.records.lock().unwrap().push(Record {
                topic: String::from_utf8(publish.topic.to_vec()).unwrap(),
                payload: publish.payload,
                qos: publish.qos as u8,
                dup: publish.dup,
                retain: publish.retain,
                properties: publish.properties.map(|all| all.user_properties).unwrap_or_default(),
            });
        }
    }
}
