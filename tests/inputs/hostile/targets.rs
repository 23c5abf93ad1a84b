//! Fuzz targets, one per parser of external bytes: each must accept or reject any input in bounded memory.
//!
//! The stable test `tests/inputs/hostile.rs` and the coverage-guided targets in `tests/fuzz` call the same
//! functions. A panic is a failure, and so is a value that changes in a round trip.

#[path = "journal.rs"]
mod journal;
#[path = "listener.rs"]
mod listener;
#[path = "web_socket.rs"]
mod web_socket;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use fogfun::admin::{AdminReply, AdminRequest};
use fogfun::cluster::founding::MemberList;
use fogfun::cluster::peer_info::{GossipTable, PeerInfo};
use fogfun::cluster::{BoardId, Members, RaftMessage};
use fogfun::flink::parcel::Parcel;
use fogfun::flink::serve::{NextRequestStep, OpenRequest};
use fogfun::function::testing::Harness;
use fogfun::host::node::snapshot::IncomingSnapshot;
use fogfun::kafka::batch::{FetchedRecords, seal};
use fogfun::module::{Application, BoardProfile, Specification};
use fogfun::mqtt::client::session::{
    ConnectionNumber, ConnectorInput, OutboxRecord, RecoveredSession, Session, SessionOutput, SessionStart,
};
use fogfun::mqtt::config::{Qos, Role, SessionConfig};
use fogfun::remote::call::CallOutcome;
use fogfun::remote::frames::ReplyReader;
use fogfun::remote::reply::{ReplyOutcome, apply_reply, read_result, results_by_message};
use fogfun::remote::request::encode_request;
use fogfun::remote::server::BatchRequest;
use fogfun::remote::specs::{StateSpec, StateSpecs, UNSET};
use fogfun::state::base::BaseError;
use fogfun::state::epoch::{Epoch, EpochTimestamp};
use fogfun::state::frame::FrameBuilder;
use fogfun::state::{key::Key, value};
use fogfun::store::sealed_block::{HEAD_BYTES, length};
use fogfun::store::{
    BaseWriter, CompressionMode, LogDirectory, LogEntry, LogPosition, Store, StoreCommand, StoreEvent,
    StoreLimits,
};
use fogfun::{Address, Context, Expiration, FunctionError, StatefulFunction, TypeName, TypedValue};
pub use journal::run as journal;
pub use listener::run as mqtt_listener;
pub use web_socket::run as web_socket;

/// A parser and its bound on peak memory: a fixed part, and a part per byte of input.
pub struct Target {
    pub name: &'static str,
    pub run: fn(&[u8]),
    pub bytes_max: usize,
    pub bytes_per_byte_max: usize,
}

pub const TARGETS: [Target; 14] = [
    // Deflate unpacks a byte to a thousand, and the replay has a worker.
    Target { name: "journal", run: journal, bytes_max: 8 << 20, bytes_per_byte_max: 4096 },
    // A start reads one segment as a whole and keeps its tail until it is written again.
    Target { name: "epoch_log", run: epoch_log, bytes_max: 8 << 20, bytes_per_byte_max: 64 },
    // The reserved intake: the Receive Maximum of the session below times its packets.
    Target { name: "mqtt_session", run: mqtt_session, bytes_max: 8 << 20, bytes_per_byte_max: 64 },
    // The listener's memory and storage, and its sessions, which are read again at a restart.
    Target { name: "mqtt_listener", run: mqtt_listener, bytes_max: 4 << 20, bytes_per_byte_max: 64 },
    // Only the request is buffered. The rest is the target's own copies.
    Target { name: "web_socket", run: web_socket, bytes_max: 64 << 10, bytes_per_byte_max: 8 },
    // zstd's window of 8 MiB, which its decoder rounds up, and the bound for an inflated batch below.
    Target { name: "kafka_batch", run: kafka_batch, bytes_max: 20 << 20, bytes_per_byte_max: 4 },
    // A message of two bytes may become a dead letter of 250, in a reply that grows and is copied.
    Target { name: "flink_request", run: flink_request, bytes_max: 2 << 20, bytes_per_byte_max: 1024 },
    // The number of YAML nodes has a fixed bound, because aliases can multiply a short text.
    Target { name: "module_yaml", run: module_yaml, bytes_max: 128 << 20, bytes_per_byte_max: 1024 },
    Target { name: "admin", run: admin, bytes_max: 1 << 20, bytes_per_byte_max: 256 },
    // Twice the effects of one invocation, because a growing buffer is briefly held twice.
    Target { name: "remote_reply", run: remote_reply, bytes_max: 8 << 20, bytes_per_byte_max: 64 },
    Target { name: "program_replies", run: program_replies, bytes_max: 1 << 20, bytes_per_byte_max: 128 },
    Target { name: "state", run: state, bytes_max: 1 << 20, bytes_per_byte_max: 64 },
    // In memory, an entry takes about forty times its shortest encoding.
    Target { name: "board", run: board, bytes_max: 1 << 20, bytes_per_byte_max: 64 },
    Target { name: "snapshot", run: snapshot, bytes_max: 1 << 20, bytes_per_byte_max: 64 },
];

/// Reads fetched batches. They get valid checksums, so that changes reach the codecs and the records.
pub fn kafka_batch(data: &[u8]) {
    let mut batches = data.to_vec();
    let mut rest = &mut batches[..];
    while let Some(&[_, _, _, _, _, _, _, _, a, b, c, d]) = rest.first_chunk() {
        let length = (u32::from_be_bytes([a, b, c, d]) as usize).saturating_add(12).min(rest.len());
        let batch;
        (batch, rest) = rest.split_at_mut(length);
        seal(batch);
    }
    let mut fetched = FetchedRecords::new(batches.into(), vec![(7, 0)]);
    let mut next = 1;
    let mut last = 0;
    while let Ok(Some(record)) = fetched.read(&mut next, 256 * 1024) {
        assert!(last < record.offset && record.offset < next, "offsets rise");
        last = record.offset;
        record.headers().for_each(drop);
    }
}

/// Has `serve` answer the bytes as a request, and as a parcel at each function that takes parcels.
pub fn flink_request(data: &[u8]) {
    const MODULE: &str = "
kind: fogfun.http.v1/ingress
spec: {id: test/in, port: 8090, targets: [test/echo]}
---
kind: fogfun.flink.v1/cluster
spec: {name: home, address: 'kafka:9092', functions: 'http://functions:8000'}";
    fn echo(context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
        fogfun::PersistedValue::new("count").set(context, 1_i64)
    }
    static APPLICATION: OnceLock<Arc<Application>> = OnceLock::new();
    let application = APPLICATION.get_or_init(|| {
        let specification = Specification::parse("module.yaml", MODULE, &|_| None).unwrap();
        Arc::new(
            Application::link(fogfun::Module::new().function("test/echo", || echo), specification).unwrap(),
        )
    });
    if let Ok(parcel) = Parcel::decode(data) {
        assert_eq!(Parcel::decode(&parcel.encode()), Ok(parcel));
    }
    let [door, reception, function] = ["fogfun/door", "fogfun/reception", "test/echo"]
        .map(|name| Address::new(TypeName::from_static(name), "a").unwrap());
    let argument = TypedValue::new(Parcel::TYPENAME, data);
    let parcel = value::Envelope::new(Some(door.clone()), argument, None);
    let states = [("owner", None), ("fogfun_state", None)];
    let bodies =
        [door, reception, function].map(|to| encode_request(&to, states.into_iter(), [&parcel].into_iter()));
    let mut endpoint = application.flink_endpoint().unwrap();
    for request in
        bodies.iter().map(|body| &**body).chain([data]).filter_map(|body| BatchRequest::decode(body).ok())
    {
        let next = OpenRequest::new(&endpoint, request, 1_000).advance(&mut endpoint, Instant::MIN, None);
        assert!(matches!(next, NextRequestStep::Reply(_) | NextRequestStep::Wait(_)), "{next:?}");
    }
}

/// Opens a damaged log. The first byte selects whether the rest overwrites a part of the log, or is the
/// payload of an entry with a valid checksum.
pub fn epoch_log(data: &[u8]) {
    let Some((&mode, rest)) = data.split_first() else { return };
    let mut files = written();
    let Some((_, bytes)) = files.iter_mut().find(|(name, _)| name.starts_with("log-")) else {
        unreachable!("a store has a log")
    };
    let (end, random, last) = entries_end(bytes);
    match mode % 4 {
        0 => {
            let Some((at, rest)) = rest.split_first_chunk::<2>() else { return };
            let at = usize::from(u16::from_le_bytes(*at)) % end;
            let until = bytes.len().min(at + rest.len());
            bytes[at..until].copy_from_slice(&rest[..until - at]);
        }
        kind => {
            const COMPRESSED_FRAME: u8 = 6;
            let entry = sealed(rest, random, last, if kind == 3 { COMPRESSED_FRAME } else { kind });
            bytes.resize(bytes.len().max(end + entry.len()), 0);
            bytes[end..end + entry.len()].copy_from_slice(&entry);
        }
    }
    let mut replay = |key: &[u8], _: Option<&[u8]>| {
        let _ = Key::decode(key);
    };
    let opened = Store::open(Memory::new(files), Nothing, LIMITS, 9, &mut replay);
    if let Ok((mut store, _)) = opened {
        while let StoreEvent::Folded { complete: false, .. } = store.handle(StoreCommand::Fold) {}
    }
}

/// A log with three epochs, as a store leaves it.
fn written() -> BTreeMap<String, Vec<u8>> {
    static WRITTEN: OnceLock<BTreeMap<String, Vec<u8>>> = OnceLock::new();
    let files = WRITTEN.get_or_init(|| {
        let memory = Memory::default();
        let opened = Store::open(memory.clone(), Nothing, LIMITS, 7, &mut |_, _| ());
        let Ok((mut store, _)) = opened else { unreachable!("memory can be written") };
        for epoch in 1..=3 {
            let mut builder = FrameBuilder::default();
            let key = Key::State { id: "a", function_type: "b/c", name: "d", subkey: &[] };
            builder.put(&key, |out| out.extend_from_slice(b"value"));
            let mut sections = Vec::new();
            builder.finish(&mut sections);
            let time = EpochTimestamp { runtime_ms: epoch, proven: None };
            let frame = LogEntry::Frame { view: 1, epoch: Epoch(epoch), time, sections: vec![sections] };
            store.handle(StoreCommand::Append(vec![frame]));
        }
        let files = memory.0.lock().unwrap();
        files.iter().map(|(name, file)| (name.clone(), file.lock().unwrap().clone())).collect()
    });
    files.clone()
}

/// Where the entries of a segment end, its random number, and the last entry's number.
fn entries_end(bytes: &[u8]) -> (usize, u64, u64) {
    let number =
        |at: usize| bytes.get(at..at + 8).and_then(|it| it.try_into().ok()).map_or(0, u64::from_le_bytes);
    let mut at = SEGMENT_HEADER_BYTES;
    let mut last = 0;
    let random = number(at + 8);
    while random != 0 && number(at + 8) == random {
        last = number(at + 16);
        let length = usize::try_from(number(at) & 0xFFFF_FFFF).unwrap_or(0);
        at += (ENTRY_HEADER_BYTES + length).next_multiple_of(8);
    }
    (at, random, last)
}

fn sealed(payload: &[u8], random: u64, last: u64, kind: u8) -> Vec<u8> {
    let mut entry = vec![0; ENTRY_HEADER_BYTES];
    entry[..4].copy_from_slice(&u32::try_from(payload.len()).unwrap_or(0).to_le_bytes());
    entry[8..16].copy_from_slice(&random.to_le_bytes());
    entry[16..24].copy_from_slice(&(last + 1).to_le_bytes());
    entry[24..32].copy_from_slice(&last.to_le_bytes());
    entry[32] = kind;
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&entry[..4]), &entry[8..]);
    let checksum = crc32c::crc32c_append(checksum, payload);
    entry[4..8].copy_from_slice(&checksum.to_le_bytes());
    entry.extend_from_slice(payload);
    entry.resize(entry.len().next_multiple_of(8), 0);
    entry
}

/// Sends a broker's bytes to an ingress or egress of either MQTT version. The first byte selects the session
/// and whether it is already connected; the second is the size of the chunks in which the rest arrives.
pub fn mqtt_session(data: &[u8]) {
    const PIECES_MAX: usize = 2_000;
    let [mode, length, rest @ ..] = data else { return };
    let configs = sessions();
    let config = Arc::clone(&configs[usize::from(*mode) % configs.len()]);
    let mut broker = Broker::new(config);
    if mode & 4 != 0 {
        broker.greet();
    }
    if mode & 8 != 0 {
        broker.publish_some();
    }
    for piece in rest.chunks(usize::from(*length).max(1)).take(PIECES_MAX) {
        broker.say(piece);
    }
}

/// Ingress and egress, in MQTT 5 and 3.1.1.
fn sessions() -> &'static [Arc<SessionConfig>] {
    static SESSIONS: OnceLock<Vec<Arc<SessionConfig>>> = OnceLock::new();
    SESSIONS.get_or_init(|| {
        let text: String =
            ["5", "3.1.1"].into_iter().map(|protocol| MODULE.replace("PROTOCOL", protocol)).collect();
        let read = Specification::parse("module.yaml", &text, &|_| None);
        let declared = read.unwrap_or_else(|errors| unreachable!("{errors}")).at_brokers;
        declared.into_iter().map(|session| session.config).collect()
    })
}

const MODULE: &str = "kind: fogfun.mqtt.v1/ingress
spec:
  id: test/in-PROTOCOL
  address: mqtt://localhost
  protocol: PROTOCOL
  clientId: in-PROTOCOL
  receiveMaximum: 20
  topics:
    - topic: in/{id}
      qos: 2
      format: text
      targets: [test/count]
---
kind: fogfun.mqtt.v1/egress
spec:
  id: test/out-PROTOCOL
  address: mqtt://localhost
  protocol: PROTOCOL
  clientId: out-PROTOCOL
  topic: out/{caller.id}
  qos: 2
  format: raw
---
";

/// Drives a session in the role of its broker.
struct Broker {
    session: Session,
    now: Instant,
    connection: ConnectionNumber,
    epoch: u64,
    is_v5: bool,
    is_ingress: bool,
}

impl Broker {
    fn new(config: Arc<SessionConfig>) -> Self {
        let is_v5 = config.client_id.ends_with("-5");
        let is_ingress = matches!(config.role, Role::Ingress { .. });
        let session = Session::new(config, RecoveredSession::default(), SessionStart::Resume, 1);
        let now = Instant::from_secs(100);
        let mut broker = Self { session, now, connection: ConnectionNumber(0), epoch: 0, is_v5, is_ingress };
        broker.session.start(now);
        broker.drain();
        broker
    }

    fn greet(&mut self) {
        self.say(if self.is_v5 { b"\x20\x03\0\0\0" } else { b"\x20\x02\0\0" });
        if self.is_ingress {
            self.say(if self.is_v5 { b"\x90\x04\xFF\xFF\0\x02" } else { b"\x90\x03\xFF\xFF\x02" });
        }
    }

    fn publish_some(&mut self) {
        for number in 0..if self.is_ingress { 0 } else { 3 } {
            self.session.send(OutboxRecord::new(&format!("out/{number}"), b"payload", Qos::ExactlyOnce));
        }
        self.drain();
        self.commit();
    }

    fn say(&mut self, bytes: &[u8]) {
        let connection = self.connection;
        let bytes = Bytes::copy_from_slice(bytes);
        self.session.handle_input(self.now, ConnectorInput::Received { connection, bytes });
        self.drain();
        self.commit();
        self.now += Duration::from_millis(10);
        if self.session.poll_timeout().is_some_and(|due| due <= self.now) {
            self.session.handle_timeout(self.now);
            self.drain();
        }
    }

    fn commit(&mut self) {
        if self.session.is_dirty() {
            self.epoch += 1;
            let epoch = Epoch(self.epoch);
            self.session.cut(epoch, &mut FrameBuilder::default());
            self.drain();
            self.session.handle_input(self.now, ConnectorInput::Committed { epoch });
            self.drain();
        }
    }

    fn drain(&mut self) {
        while let Some(output) = self.session.poll_output() {
            let answer = match output {
                SessionOutput::Connect { connection } => {
                    self.connection = connection;
                    ConnectorInput::Connected { connection }
                }
                SessionOutput::Close { connection } => {
                    ConnectorInput::Disconnected { connection, cause: "closed".to_owned() }
                }
                SessionOutput::SessionEntry { number, .. } => ConnectorInput::Synced { record: number },
                _ => continue,
            };
            self.session.handle_input(self.now, answer);
        }
    }
}

/// A `module.yaml` and a board file, with an environment in which everything is set.
pub fn module_yaml(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let environment = |name: &str| Some(format!("{name}: [*a, *a]"));
    if let Ok(specification) = Specification::parse("module.yaml", &text, &environment) {
        let _ = specification.with_board(&BoardProfile::default());
    }
    let _ = BoardProfile::parse("board.toml", &text);
}

/// Parses a request and a reply of the admin socket. A parsed value must survive a round trip.
pub fn admin(data: &[u8]) {
    if let Ok(question) = AdminRequest::decode(data) {
        let again = serde_json::to_vec(&question).map(|line| AdminRequest::decode(&line));
        assert!(matches!(again, Ok(Ok(again)) if again == question), "{question:?}");
    }
    if let Ok(answer) = AdminReply::decode(data) {
        let again = serde_json::to_vec(&answer).map(|line| AdminReply::decode(&line));
        assert!(matches!(again, Ok(Ok(again)) if again == answer), "{answer:?}");
    }
}

/// Parses a remote function's reply. If the reply lists missing states, declares them and parses it again.
pub fn remote_reply(data: &[u8]) {
    let declared = ["seen", "count"].map(|name| StateSpec {
        name: name.into(),
        typename: UNSET.into(),
        expiration: Expiration::None,
    });
    let mut specs = StateSpecs::default();
    let registered = specs.register(declared.to_vec());
    assert_eq!(registered.ok(), Some(2));
    let function = TypeName::from_static("example/greeter");
    let Ok(address) = Address::new(function, "anna") else { unreachable!("a short id") };
    let _ = Harness::new(Answered { body: data.to_vec(), specs }).invoke(&address, "hello".to_owned());
}

/// Reads a program's replies to frames, whole and in pieces. The calls with even numbers wait for one.
pub fn program_replies(data: &[u8]) {
    const BYTES_MAX: usize = 4_096;
    let read = |piece_bytes| {
        let mut reader = ReplyReader::default();
        let mut answers = Vec::new();
        for mut piece in data.chunks(piece_bytes) {
            loop {
                match reader.read(&mut piece, &|number| number.is_multiple_of(2).then_some(BYTES_MAX)) {
                    Ok(Some(answer)) => answers.push(answer),
                    Ok(None) => break,
                    Err(_) => return answers,
                }
            }
            assert!(piece.is_empty(), "the reader takes all input");
        }
        answers
    };
    let answers = read(usize::MAX);
    assert_eq!(answers, read(1 + data.len() % 17), "the pieces make no difference");
    for (number, outcome) in answers {
        assert!(number.is_multiple_of(2), "only a call that waits is answered");
        if let CallOutcome::Answered { body, .. } = outcome {
            assert!(body.len() <= BYTES_MAX);
            remote_reply(&body);
        }
    }
}

/// A remote function with a fixed reply.
struct Answered {
    body: Vec<u8>,
    specs: StateSpecs,
}

impl StatefulFunction for Answered {
    fn invoke(&mut self, context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
        if let Ok(ReplyOutcome::Missing(specs)) = apply_reply(&self.body, &self.specs, context) {
            let _ = self.specs.register(specs);
            let _ = apply_reply(&self.body, &self.specs, context);
        }
        for result in results_by_message(&self.body, 2).into_iter().flatten() {
            let _ = read_result(result, &self.specs, context);
        }
        Ok(())
    }
}

/// Parses a key and its value, as a start does with log and base. The first byte is the key's length.
pub fn state(data: &[u8]) {
    let Some((&length, rest)) = data.split_first() else { return };
    let (key, bytes) = rest.split_at(usize::from(length).min(rest.len()));
    let _ = value::decode_state(bytes);
    let _ = value::decode_envelope(bytes);
    let _ = value::decode_unsent(bytes);
    let _ = value::decode_delayed(bytes);
    let _ = value::decode_dead_letter(bytes);
    let _ = value::decode_counter(bytes);
    let Some(key) = Key::decode(key) else { return };
    assert_eq!(Key::decode(&key.to_vec()), Some(key), "a key that is said again is the same");
    for config in sessions() {
        let mut recovered = RecoveredSession::default();
        recovered.take(&key, Some(bytes));
        let mut session = Session::new(Arc::clone(config), recovered, SessionStart::Resume, 1);
        session.start(Instant::from_secs(100));
        while session.poll_output().is_some() {}
    }
}

/// Parses a message from an authenticated peer. The first byte selects its kind.
pub fn board(data: &[u8]) {
    let Some((&kind, rest)) = data.split_first() else { return };
    match kind % 3 {
        0 => {
            if let Ok(message) = RaftMessage::decode(Bytes::copy_from_slice(rest)) {
                let again = RaftMessage::decode(message.encode().into());
                assert_eq!(again.as_ref(), Ok(&message), "what is said again is the same");
            }
        }
        1 => {
            let own = BoardId(1);
            let mut now = Instant::from_secs(100);
            let mut table = GossipTable::new(now, own, 5, PeerInfo::default());
            let _ = table.handle_gossip(rest);
            let peer_info = PeerInfo { hears: [2, 3].map(BoardId).into(), ..PeerInfo::default() };
            for _ in 0..12 {
                now += Duration::from_secs(1);
                table.handle_timeout(now, peer_info.clone(), &Members::new([own]));
            }
            while let Some((_, said)) = table.poll_output() {
                assert_eq!(
                    GossipTable::new(now, BoardId(2), 5, PeerInfo::default()).handle_gossip(&said),
                    Ok(())
                );
            }
        }
        _ => {
            if let Some(member_list) = MemberList::decode(rest) {
                assert_eq!(MemberList::decode(&member_list.encode()), Some(member_list));
            }
            let _ = Members::decode(rest);
        }
    }
}

/// Reads a snapshot file. If the first byte is odd, the checksums of its blocks are corrected first.
pub fn snapshot(data: &[u8]) {
    let Some((&mode, rest)) = data.split_first() else { return };
    let mut file = rest.to_vec();
    if mode % 2 == 1 {
        make_right(&mut file);
    }
    if let Ok(incoming) = IncomingSnapshot::open(&mut &file[..]) {
        let _ = incoming.read(&mut |_, _| Ok(()));
    }
}

fn make_right(mut blocks: &mut [u8]) {
    while let Some((head, rest)) = blocks.split_first_chunk_mut::<HEAD_BYTES>() {
        let Some((body, next)) = rest.split_at_mut_checked(length(head) as usize) else { return };
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&head[..12]), body);
        head[12..].copy_from_slice(&checksum.to_le_bytes());
        blocks = next;
    }
}

const LIMITS: StoreLimits = StoreLimits {
    segment_bytes: 1_048_576,
    log_bytes_max: 4_194_304,
    fold_keys: 100,
    compression: CompressionMode::Lz4,
};
const SEGMENT_HEADER_BYTES: usize = 4096;
const ENTRY_HEADER_BYTES: usize = 40;

type Content = Arc<Mutex<Vec<u8>>>;

/// Files in memory.
#[derive(Clone, Default)]
struct Memory(Arc<Mutex<BTreeMap<String, Content>>>);

impl Memory {
    fn new(files: BTreeMap<String, Vec<u8>>) -> Self {
        let files = files.into_iter().map(|(name, bytes)| (name, Arc::new(Mutex::new(bytes))));
        Self(Arc::new(Mutex::new(files.collect())))
    }
}

impl LogDirectory for Memory {
    type File = Content;

    fn list(&mut self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().unwrap().keys().cloned().collect())
    }
    fn create(&mut self, name: &str) -> io::Result<Content> {
        let file = Content::default();
        self.0.lock().unwrap().insert(name.to_owned(), Arc::clone(&file));
        Ok(file)
    }
    fn open(&mut self, name: &str) -> io::Result<Content> {
        self.0.lock().unwrap().get(name).cloned().ok_or(io::ErrorKind::NotFound.into())
    }
    fn length(&mut self, file: &mut Content) -> io::Result<u64> {
        Ok(file.lock().unwrap().len() as u64)
    }
    fn read(&mut self, file: &mut Content, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let file = file.lock().unwrap();
        let bytes = usize::try_from(offset).ok().and_then(|offset| file.get(offset..)?.get(..buffer.len()));
        buffer.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }
    fn write(&mut self, file: &mut Content, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut file = file.lock().unwrap();
        let offset = usize::try_from(offset).unwrap();
        let end = offset + bytes.len();
        let length = file.len().max(end);
        file.resize(length, 0);
        file[offset..end].copy_from_slice(bytes);
        Ok(())
    }
    fn sync(&mut self, _: &mut Content) -> io::Result<()> {
        Ok(())
    }
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.0.lock().unwrap();
        let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }
    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.0.lock().unwrap().remove(name).map(drop).ok_or(io::ErrorKind::NotFound.into())
    }
    fn sync_directory(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// An empty base that discards all changes.
struct Nothing;

impl BaseWriter for Nothing {
    fn apply(
        &mut self,
        changes: &mut dyn Iterator<Item = (&[u8], Option<&[u8]>)>,
        _: Option<&LogPosition>,
    ) -> Result<(), BaseError> {
        changes.for_each(drop);
        Ok(())
    }
    fn first_key(&self, _: &[u8]) -> Result<Option<Vec<u8>>, BaseError> {
        Ok(None)
    }
    fn position(&self) -> Result<Option<LogPosition>, BaseError> {
        Ok(None)
    }
    fn audit(&mut self, _: usize) -> Result<Vec<String>, BaseError> {
        Ok(Vec::new())
    }
    fn digest(&self) -> u64 {
        0
    }
}
