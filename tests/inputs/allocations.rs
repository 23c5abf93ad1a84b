//! Promise: after a warm-up, an invocation allocates nothing.
//!
//! The measured invocation receives a message, reads and writes a state, and sends a message to another id.
//! Egress records are measured separately, because they stay in the session's outbox. So are records on their
//! way in, whose headers stay with their messages. Cuts and commits are measured per epoch.
//!
//! The last two tests bound memory that the account does not count.

#[path = "../../benches/bed/mod.rs"]
mod bed;

use allocation_counter::{AllocationInfo, measure};
use bed::{Bed, Plan, application, publish};
use bytes::BytesMut;
use embassy_time::Duration;
use fogfun::journal::{GapCause, JournalEntry};
use fogfun::journal_files::recording::Recording;
use fogfun::module::BoardProfile;
use fogfun::mqtt::config::Qos;
use fogfun::{
    Address, Context, FunctionError, Handlers, Module, PersistedValue, StatefulFunction, TypeName, TypedValue,
};

const RING: TypeName = TypeName::from_static("test/ring");
const LOUD: TypeName = TypeName::from_static("test/loud");
const TYPED: TypeName = TypeName::from_static("test/typed");
const COUNTER: TypeName = TypeName::from_static("test/counter");
const OUT: TypeName = TypeName::from_static("test/out");
const IDS: usize = 100;
const INVOCATIONS: usize = 2_000;
/// Allocations per egress record with a short topic and payload. Only the outbox itself may grow.
const EGRESS_ALLOCATIONS_MAX: f64 = 0.01;
/// Allocations per MQTT record with a short topic and payload: the list of its headers, and the `Arc` by
/// which its messages share them. The session also tracks its packet id in two B-trees, which take a
/// node each per six records.
const INGRESS_ALLOCATIONS_MAX: f64 = 2.4;
/// Records that arrive in one read.
const RECORDS: u16 = 200;

/// Counts, and passes the message on to the next id.
struct Ring {
    count: PersistedValue<i64>,
    ring: Vec<Address>,
    is_loud: bool,
}

impl StatefulFunction for Ring {
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        let link = message.get::<i64>()? + 1;
        let count = self.count.get_or_default(context)? + 1;
        self.count.set(context, count)?;
        if self.is_loud {
            context.egress(&OUT, count)?;
        }
        let next = usize::try_from(link).unwrap_or(0) % self.ring.len();
        context.send(self.ring[next].clone(), link)
    }
}

/// A [`Ring`] of one id, as a typed handler.
fn typed_link(context: &mut Context<'_>, link: i64) -> Result<(), FunctionError> {
    PersistedValue::<u64>::new("count").update(context, |count| count.unwrap_or(0) + 1)?;
    context.send(context.self_address().clone(), link + 1)
}

fn count(context: &mut Context<'_>, _: i64) -> Result<(), FunctionError> {
    PersistedValue::<u64>::new("count").update(context, |count| count.unwrap_or(0) + 1)?;
    Ok(())
}

fn module() -> Module {
    let ring = |function_type: TypeName, is_loud: bool| Ring {
        count: PersistedValue::new("count"),
        ring: (0..IDS).map(|id| Address::new(function_type.clone(), &id.to_string()).unwrap()).collect(),
        is_loud,
    };
    Module::new()
        .function("test/ring", move || ring(RING, false))
        .function("test/loud", move || ring(LOUD, true))
        .bind(TYPED, Handlers::new().on(|_, _: String| Ok(())).on(typed_link))
        .bind(COUNTER, count)
}

/// Starts a board whose records go to `target`.
fn idle_board(directory: &std::path::Path, target: &TypeName) -> Bed {
    let yaml = format!(
        "kind: fogfun.mqtt.v1/ingress\nspec:\n  id: test/in\n  address: mqtt://broker\n  topics:\n    - topic: in/{{id}}\n      \
         qos: 1\n      format: raw\n      valueType: io.statefun.types/long\n      id: {{capture: id}}\n      targets: [{target}]\n\
         ---\nkind: fogfun.mqtt.v1/egress\nspec:\n  id: test/out\n  address: mqtt://broker\n  topic: out/{{caller.id}}\n  \
         qos: 0\n  format: number\n"
    );
    let plan = Plan { workers: 1, pause: Duration::from_ticks(0), is_real_time: false };
    let mut bed = Bed::start(directory, application(module(), &yaml), &plan);
    bed.settle();
    bed
}

/// Starts a board on which one message circles the ring forever.
fn board(directory: &std::path::Path, target: &TypeName) -> Bed {
    let mut bed = idle_board(directory, target);
    let mut packet = BytesMut::new();
    publish("in/0", b"\x09\x01\0\0\0\0\0\0\0", Qos::AtLeastOnce, 1, &mut packet);
    bed.receive(0, packet.freeze());
    bed.drain();
    // Warms up every id, every vector and the buffers of every epoch.
    for _ in 0..10 {
        let now = bed.now();
        assert!(bed.board.workers[0].run(now, INVOCATIONS));
        epoch(&mut bed);
    }
    bed
}

/// Cuts and commits an epoch. The ring's message stays where it is.
fn epoch(bed: &mut Bed) {
    let committed = bed.counts.committed;
    bed.set_now(bed.now() + Duration::from_millis(5));
    bed.turn(0);
    bed.turn(0);
    assert!(committed < bed.counts.committed, "nothing was committed");
}

fn invoke(bed: &mut Bed) -> AllocationInfo {
    let now = bed.now();
    // The first round of an epoch touches every instance once more.
    bed.board.workers[0].run(now, IDS);
    measure(|| {
        bed.board.workers[0].run(now, INVOCATIONS);
    })
}

#[test]
fn a_typed_handler_allocates_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let mut bed = board(directory.path(), &TYPED);
    assert_eq!(invoke(&mut bed).count_total, 0);
}

#[test]
fn an_invocation_allocates_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let mut bed = board(directory.path(), &RING);
    let inside = invoke(&mut bed);
    let between = measure(|| epoch(&mut bed));
    println!("{INVOCATIONS} invocations: {inside:?}\none epoch of {IDS} states: {between:?}");
    assert_eq!((inside.count_total, inside.bytes_total), (0, 0));
}

#[test]
fn a_short_egress_record_allocates_nothing_but_its_outbox() {
    let directory = tempfile::tempdir().unwrap();
    let mut bed = board(directory.path(), &LOUD);
    let inside = invoke(&mut bed);
    let between = measure(|| epoch(&mut bed));
    println!("{INVOCATIONS} records: {inside:?}\none epoch with their publication: {between:?}");
    let each = inside.count_total as f64 / INVOCATIONS as f64;
    assert!(each <= EGRESS_ALLOCATIONS_MAX, "{each} allocations a record");
}

#[test]
fn a_short_ingress_record_allocates_nothing_but_its_headers() {
    let directory = tempfile::tempdir().unwrap();
    let mut bed = board(directory.path(), &RING);
    let mut receive = |first_id: u16| {
        let mut packets = BytesMut::new();
        for id in first_id..first_id + RECORDS {
            publish(&format!("in/{}", id % 2), b"\x09\x01\0\0\0\0\0\0\0", Qos::AtLeastOnce, id, &mut packets);
        }
        let packets = packets.freeze();
        let before = bed.board.workers[0].memory_bytes();
        let inside = measure(|| bed.receive(0, packets));
        let waiting = bed.board.workers[0].memory_bytes() - before;
        assert!(waiting > usize::from(RECORDS) * size_of::<TypedValue>(), "the records were not accepted");
        epoch(&mut bed);
        inside
    };
    receive(2);
    let inside = receive(2 + RECORDS);
    println!("{RECORDS} records: {inside:?}");
    let each = inside.count_total as f64 / f64::from(RECORDS);
    assert!(each <= INGRESS_ALLOCATIONS_MAX, "{each} allocations a record");
}

#[test]
fn among_many_ids_an_idle_one_keeps_no_buffer_for_messages() {
    let directory = tempfile::tempdir().unwrap();
    let mut bed = idle_board(directory.path(), &COUNTER);
    let mut add_ids = |round: u32| {
        let mut packets = BytesMut::new();
        for id in 1..=RECORDS {
            publish(
                &format!("in/{round}-{id}"),
                b"\x09\x01\0\0\0\0\0\0\0",
                Qos::AtLeastOnce,
                id,
                &mut packets,
            );
        }
        bed.receive(0, packets.freeze());
        bed.settle();
        bed.board.workers[0].memory_bytes() as u64
    };
    // A quarter of the account is more than a calm worker has, and too little for a fold.
    let quarter = BoardProfile::default().worker_account_bytes() / 4;
    let last_round = (0..1_000).find(|&round| add_ids(round) > quarter).unwrap();
    let added = measure(|| _ = add_ids(last_round + 1));
    // Each id keeps one allocation, for its states.
    let each = added.count_current as f64 / f64::from(RECORDS);
    assert!((0.9..1.1).contains(&each), "{each} allocations an id");
}

#[test]
fn the_journal_packs_a_block_without_holding_its_decoded_entries() {
    const ENTRIES: u64 = 10_000;
    let mut recording = Recording::new(0..=u64::MAX);
    let packing = measure(|| {
        for unix_ms in 0..ENTRIES {
            recording.push(&JournalEntry::gap(unix_ms, unix_ms, GapCause::Overload));
        }
        recording.save(&mut std::io::sink()).unwrap();
    });
    let decoded_bytes = ENTRIES * size_of::<JournalEntry>() as u64;
    println!("{ENTRIES} entries of {decoded_bytes} bytes: {packing:?}");
    assert!(packing.bytes_max < decoded_bytes / 2);
}
