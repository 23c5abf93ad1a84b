//! A Kafka cluster of three brokers, as far as FogFun's connectors can tell.
//!
//! It has an encoder of its own, and speaks the oldest version of each request that the connectors know,
//! except that it takes batches in the first version in which a client waits out a quota. Like Kafka it sends
//! whole batches, sends aborted records along with their list, knows a producer's last five batches until it
//! forgets the producer, and refuses a time that is more than an hour ahead.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};

mod log;

pub use log::PartitionLog;

#[derive(Default)]
pub struct FakeKafka {
    pub topics: BTreeMap<String, Vec<PartitionLog>>,
    /// The offsets of the one consumer group, by topic and partition.
    pub group: BTreeMap<(String, i32), i64>,
    pub mistake: Option<KafkaMistake>,
    /// The largest batch that a broker takes from a connector, if there is a bound.
    pub batch_bytes_max: Option<usize>,
    /// The topic that connectors may write to, but not read.
    pub unreadable: Option<&'static str>,
    /// The error with which the brokers refuse all batches of the producer ids up to this one.
    pub refusal: Option<(i16, i64)>,
    /// The error code in the answer to each offset that the group is told.
    pub commit_error: i16,
    /// The throttle time in the answer to each batch.
    pub throttle_ms: u32,
    /// When each request has arrived that was answered with a throttle time.
    pub produced_at_ms: Vec<u64>,
    /// Whether the brokers do not offer the request for a producer id.
    pub lacks_producer_ids: bool,
    /// The last producer id that was given out.
    pub producers: i64,
}

/// The planted mistakes, one for each rule of docs/internals/protocols/kafka.md. Those on the wire are
/// applied here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KafkaMistake {
    /// E1: frames do not store batches.
    ForgetsBatch,
    /// E2: the next batch leaves while the one before is still on its way.
    OverlapsBatches,
    /// E3: a batch is repeated without reading back.
    SkipsReadBack,
    /// E4: a repeat on a new connection has another producer id.
    RestampsRepeat,
    /// E5: a start uses the producer id of the one before.
    KeepsProducerId,
    /// E6: a batch has the board's wrong time in place of none.
    SendsWrongTime,
    /// E7: a deposed leader sends batches that it has not committed.
    SendsAsFollower,
    /// I1: offsets are stored one frame after their effects.
    DefersOffsets,
    /// I2: a partition that appears later begins at its end.
    StartsLate,
    /// I3: records below the stored offset are accepted again.
    RereadsBatch,
    /// I4: the list of aborted transactions is ignored.
    ReadsAborted,
    /// I5: reading continues silently after a gap.
    HidesGap,
    /// I6: records are accepted although the intake is closed.
    IgnoresIntake,
}

/// Who asks, and when.
#[derive(Clone, Copy)]
pub struct RequestContext {
    pub broker: i32,
    pub link: u64,
    pub wall_ms: u64,
}

pub struct DelayedResponse {
    pub frame: Bytes,
    /// How long a broker would hold the answer back, since it has no records.
    pub wait_ms: u32,
}

pub const BROKERS: i32 = 3;
/// The port of broker 0, which the others follow.
pub const PORT: u16 = 9092;
pub const PRODUCE: i16 = 0;
const FETCH: i16 = 1;
/// The key and the only version of each request. The one for a producer id comes last.
const VERSIONS: [(i16, i16); 9] =
    [(PRODUCE, 6), (FETCH, 4), (2, 2), (3, 4), (8, 2), (9, 2), (10, 0), (18, 0), (22, 0)];

impl FakeKafka {
    /// Creates the topic with two partitions, if it is missing.
    pub fn topic(&mut self, name: &str) -> &mut Vec<PartitionLog> {
        self.topics
            .entry(name.to_owned())
            .or_insert_with(|| vec![PartitionLog::led_by(0), PartitionLog::led_by(1)])
    }

    /// Handles one whole request. A malformed one is a bug, and panics.
    pub fn answer(&mut self, caller: RequestContext, mut request: Bytes) -> DelayedResponse {
        let request = &mut request;
        let mut out = vec![0; 4];
        let mut wait_ms = 0;
        let length = request.get_u32() as usize;
        let key = request.get_i16();
        let version = request.get_i16();
        assert!(
            length == request.len() + 4 && VERSIONS.contains(&(key, version)),
            "request {key}, {version}"
        );
        out.put_i32(request.get_i32());
        text(request);
        match key {
            PRODUCE => self.produce(caller, request, &mut out),
            FETCH => wait_ms = self.fetch(caller, request, &mut out),
            2 => self.list_offsets(caller, request, &mut out),
            3 => self.metadata(request, &mut out),
            8 | 9 => self.group_offsets(key == 8, request, &mut out),
            10 => {
                text(request);
                out.put_i16(0);
                put_broker(BROKERS - 1, &mut out);
            }
            18 => {
                out.put_i16(0);
                let offered = &VERSIONS[..VERSIONS.len() - usize::from(self.lacks_producer_ids)];
                put_count(offered.len(), &mut out);
                offered
                    .iter()
                    .flat_map(|&(key, version)| [key, version, version])
                    .for_each(|it| out.put_i16(it));
            }
            _ => {
                request.advance(6);
                self.producers += i64::from(self.mistake != Some(KafkaMistake::KeepsProducerId));
                out.put_bytes(0, 6);
                out.put_i64(self.producers);
                out.put_i16(0);
            }
        }
        assert!(request.is_empty(), "request {key} has further bytes");
        let length = u32::try_from(out.len() - 4).unwrap_or(0);
        out[..4].copy_from_slice(&length.to_be_bytes());
        DelayedResponse { frame: out.into(), wait_ms }
    }

    fn metadata(&mut self, request: &mut Bytes, out: &mut Vec<u8>) {
        out.put_i32(0);
        out.put_i32(BROKERS);
        for broker in 0..BROKERS {
            put_broker(broker, out);
            out.put_i16(-1);
        }
        out.put_i16(-1);
        out.put_i32(0);
        for _ in 0..echo_count(request, out) {
            let name = text(request);
            let is_missing = name.starts_with("missing") && !self.topics.contains_key(&name);
            let logs = if is_missing { &[][..] } else { self.topic(&name) };
            out.put_i16(if is_missing { 3 } else { 0 });
            put_text(&name, out);
            out.put_u8(0);
            put_count(logs.len(), out);
            for (index, log) in (0..).zip(logs) {
                out.put_i16(0);
                [index, log.leader, 0, 0].into_iter().for_each(|number| out.put_i32(number));
            }
        }
        request.advance(1);
    }

    fn produce(&mut self, caller: RequestContext, request: &mut Bytes, out: &mut Vec<u8>) {
        assert_eq!((request.get_i16(), request.get_i16()), (-1, -1), "no transaction, and all replicas");
        request.advance(4);
        let mistake = self.mistake;
        let bytes_max = self.batch_bytes_max.unwrap_or(usize::MAX);
        let refusal = self.refusal;
        each_partition(request, out, &mut |topic, index, request, out| {
            let length = request.get_u32() as usize;
            let batch = request.split_to(length);
            let producer = (&batch[log::PRODUCER_AT..]).get_i64();
            let refusal = refusal.filter(|(_, last)| producer <= *last).map(|(error, _)| error);
            let written = self.led(caller, topic, index).and_then(|log| match batch.len() {
                bytes if bytes > bytes_max => Err(10),
                _ => refusal.map_or_else(|| log.produce(&batch, caller, mistake), Err),
            });
            out.put_i16(written.err().unwrap_or(0));
            out.put_i64(written.unwrap_or(-1));
            out.put_i64(-1);
            out.put_i64(0);
        });
        out.put_u32(self.throttle_ms);
        if self.throttle_ms > 0 {
            self.produced_at_ms.push(caller.wall_ms);
        }
    }

    fn fetch(&mut self, caller: RequestContext, request: &mut Bytes, out: &mut Vec<u8>) -> u32 {
        let _replica = request.get_i32();
        let mut wait_ms = request.get_u32();
        let _least = request.get_i32();
        let mut room = request.get_u32() as usize;
        let is_committed = request.get_u8() == 1;
        let mut is_first = true;
        let mistake = self.mistake;
        let unreadable = self.unreadable;
        out.put_i32(0);
        each_partition(request, out, &mut |topic, index, request, out| {
            let offset = request.get_i64();
            let bytes_max = room.min(request.get_u32() as usize);
            let log = self
                .led(caller, topic, index)
                .and_then(|log| if unreadable == Some(topic) { Err(29) } else { Ok(log) });
            let read = log.and_then(|log| log.fetch(offset, (bytes_max, is_first), is_committed, mistake));
            out.put_i16(read.as_ref().err().copied().unwrap_or(0));
            wait_ms = if read.as_ref().is_ok_and(|read| read.records.is_empty()) { wait_ms } else { 0 };
            let log::FetchResult { end, stable_end, aborted, records } = read.unwrap_or_default();
            room = room.saturating_sub(records.len());
            is_first = is_first && records.is_empty();
            out.put_i64(end);
            out.put_i64(stable_end);
            put_count(aborted.len(), out);
            aborted.into_iter().flatten().for_each(|number| out.put_i64(number));
            put_count(records.len(), out);
            out.put_slice(&records);
        });
        wait_ms
    }

    fn list_offsets(&mut self, caller: RequestContext, request: &mut Bytes, out: &mut Vec<u8>) {
        request.advance(4);
        let is_committed = request.get_u8() == 1;
        let end_of =
            |log: &PartitionLog| if is_committed { log.open_from.unwrap_or(log.end) } else { log.end };
        out.put_i32(0);
        let starts_late = self.mistake == Some(KafkaMistake::StartsLate);
        each_partition(request, out, &mut |topic, index, request, out| {
            let is_earliest = request.get_i64() == -2 && !starts_late;
            let found =
                self.led(caller, topic, index).map(|log| if is_earliest { log.start } else { end_of(log) });
            out.put_i16(found.err().unwrap_or(0));
            out.put_i64(-1);
            out.put_i64(found.unwrap_or(-1));
        });
    }

    fn group_offsets(&mut self, is_commit: bool, request: &mut Bytes, out: &mut Vec<u8>) {
        text(request);
        if is_commit {
            assert_eq!(
                (request.get_i32(), text(request), request.get_i64()),
                (-1, String::new(), -1),
                "no member"
            );
        }
        each_partition(request, out, &mut |topic, index, request, out| {
            let key = (topic.to_owned(), index);
            if is_commit {
                self.group.insert(key, request.get_i64());
                text(request);
            } else {
                out.put_i64(self.group.get(&key).copied().unwrap_or(-1));
                put_text("", out);
            }
            out.put_i16(if is_commit { self.commit_error } else { 0 });
        });
        out.put_bytes(0, if is_commit { 0 } else { 2 });
    }

    /// The partition, or the error code of a broker that does not lead it.
    fn led(&mut self, caller: RequestContext, topic: &str, index: i32) -> Result<&mut PartitionLog, i16> {
        let log = self.topics.get_mut(topic).and_then(|logs| logs.get_mut(usize::try_from(index).ok()?));
        log.ok_or(3).and_then(|log| if log.leader == caller.broker { Ok(log) } else { Err(6) })
    }
}

/// Reads the rest of one partition's request, and writes the rest of its answer.
type PartitionHandler<'a> = dyn FnMut(&str, i32, &mut Bytes, &mut Vec<u8>) + 'a;

/// Copies the names of topics and the numbers of partitions from the request into the answer.
fn each_partition(request: &mut Bytes, out: &mut Vec<u8>, visit: &mut PartitionHandler<'_>) {
    for _ in 0..echo_count(request, out) {
        let topic = text(request);
        put_text(&topic, out);
        for _ in 0..echo_count(request, out) {
            let index = echo_count(request, out);
            visit(&topic, index, request, out);
        }
    }
}

fn echo_count(request: &mut Bytes, out: &mut Vec<u8>) -> i32 {
    let count = request.get_i32();
    out.put_i32(count);
    count
}

fn text(request: &mut Bytes) -> String {
    let length = usize::try_from(request.get_i16()).unwrap_or(0);
    String::from_utf8_lossy(&request.split_to(length)).into_owned()
}

fn put_text(text: &str, out: &mut Vec<u8>) {
    out.put_u16(text.len().try_into().unwrap_or(0));
    out.put_slice(text.as_bytes());
}

fn put_count(count: usize, out: &mut Vec<u8>) {
    out.put_u32(count.try_into().unwrap_or(0));
}

fn put_broker(broker: i32, out: &mut Vec<u8>) {
    out.put_i32(broker);
    put_text("kafka", out);
    out.put_i32(i32::from(PORT) + broker);
}
