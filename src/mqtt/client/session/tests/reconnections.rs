//! The reconnections after a backlog end, and the backlog arrives whole.

use std::collections::VecDeque;

use super::bench::*;
use super::*;

const WINDOW: u16 = RECEIVE_MAXIMUM_V311;
const STEP: Duration = Duration::from_millis(10);

/// A Mosquitto with `queue_qos0_messages`, whose queue has only the records that the test puts there, and the
/// live records with QoS 1.
struct LeakingBroker {
    bench: Bench,
    queue: VecDeque<(Qos, u32)>,
    in_flight: VecDeque<(u16, u32)>,
    /// The places of the window that queued records with QoS 0 have taken on this connection.
    leaked: usize,
    retained: usize,
    connect_time: Duration,
    /// When CONNACK is due. It is `None` while the session is connected.
    connects_at: Option<Instant>,
    connection: ConnectionNumber,
    published: u32,
}

impl LeakingBroker {
    fn new(protocol: Protocol, retained: usize, connect_time: Duration) -> Self {
        let config = ingress(protocol, Qos::AtLeastOnce, &["in/+"]);
        let mut bench = Bench::new(SessionConfig { receive_maximum: WINDOW, ..config });
        bench.session.mark_queued_records();
        Self {
            queue: VecDeque::new(),
            in_flight: VecDeque::new(),
            leaked: 0,
            retained,
            connect_time,
            connects_at: Some(bench.now),
            connection: bench.connection,
            published: 0,
            bench,
        }
    }

    fn enqueue(&mut self, qos: Qos) {
        self.queue.push_back((qos, self.published));
        self.published += 1;
    }

    /// Runs with a live record of each QoS in `live_percent` of the steps.
    fn run(&mut self, time: Duration, live_percent: u8, random: &mut fastrand::Rng) {
        let end = self.bench.now + time;
        while self.bench.now < end {
            if random.u8(..100) < live_percent {
                self.enqueue(Qos::AtLeastOnce);
            }
            if random.u8(..100) < live_percent && self.connects_at.is_none() {
                self.bench.publish_in(0, Qos::AtMostOnce, false, "live");
            }
            self.step();
        }
    }

    fn step(&mut self) {
        self.bench.wait(STEP);
        if self.connects_at.take_if(|at| *at <= self.bench.now).is_some() {
            self.bench.connack(true);
            self.bench.sync();
        }
        if self.connects_at.is_none() {
            self.send_queue();
        }
        self.bench.commit();
        for packet in self.bench.said() {
            self.answer(packet);
        }

        if self.connection != self.bench.connection {
            self.connection = self.bench.connection;
            self.connects_at = Some(self.bench.now + self.connect_time);
            self.leaked = 0;
            while let Some((_, number)) = self.in_flight.pop_back() {
                self.queue.push_front((Qos::AtLeastOnce, number));
            }
        }
    }

    fn send_queue(&mut self) {
        while self.leaked + self.in_flight.len() < usize::from(WINDOW)
            && let Some((qos, number)) = self.queue.pop_front()
        {
            let id = u16::try_from(1 + number % 60_000).unwrap();
            if qos == Qos::AtMostOnce {
                self.leaked += 1;
            } else {
                self.in_flight.push_back((id, number));
            }
            let payload = number.to_string().into();
            self.bench.receive(&Packet::Publish(Publish { payload, ..publish(id, qos, false, "in/x", "") }));
        }
    }

    fn answer(&mut self, packet: Packet) {
        match packet {
            Packet::PingReq => self.bench.receive(&Packet::PingResp),
            Packet::PubAck { id, .. } => self.in_flight.retain(|(sent, _)| *sent != id),
            Packet::Subscribe { id, .. } => {
                self.bench.receive(&Packet::SubAck { id, reasons: vec![1] });
                for _ in 0..self.retained {
                    let reading = publish(0, Qos::AtMostOnce, false, "in/x", "retained");
                    self.bench.receive(&Packet::Publish(Publish { retain: true, ..reading }));
                }
            }
            _ => {}
        }
    }

    fn numbers_received(&self) -> Vec<u32> {
        let number = |publish: &ReceivedPublish| std::str::from_utf8(&publish.payload).ok()?.parse().ok();
        self.bench.published.iter().filter_map(number).collect()
    }
}

#[test]
fn retained_readings_are_queued_but_cause_no_reconnection() {
    for protocol in [Protocol::V5, Protocol::V311] {
        let mut broker = LeakingBroker::new(protocol, 12, STEP);
        broker.run(Duration::from_secs(2), 0, &mut fastrand::Rng::with_seed(0));
        assert_eq!(broker.connection, ConnectionNumber(1), "{protocol:?}");

        broker.bench.publish_in(0, Qos::AtMostOnce, false, "motion");
        let marks = Vec::from_iter(broker.bench.published.iter().map(|publish| publish.is_queued));
        assert_eq!(marks, [[true; 12].as_slice(), &[false]].concat(), "{protocol:?}");
    }
}

#[test]
fn a_mixed_backlog_arrives_whole_and_the_reconnections_end_with_it() {
    for seed in 0..quick_or_thorough(40, 1_000) {
        let mut random = fastrand::Rng::with_seed(seed);
        let protocol = [Protocol::V5, Protocol::V311][usize::from(random.bool())];
        let retained = [0, 12, 200][usize::from(random.u8(..3))];
        let mut broker = LeakingBroker::new(protocol, retained, STEP * random.u32(1..60));
        for _ in 0..random.u8(..5) {
            let qos = if random.bool() { Qos::AtMostOnce } else { Qos::AtLeastOnce };
            (0..random.u8(1..100)).for_each(|_| broker.enqueue(qos));
        }

        let live_percent = [0, 5, 20][usize::from(random.u8(..3))];
        broker.run(Duration::from_secs(60), live_percent, &mut random);
        let connection = broker.connection;
        broker.run(Duration::from_secs(10), live_percent, &mut random);

        assert_eq!(broker.connection, connection, "seed {seed}: the session still reconnects");
        assert_eq!(broker.numbers_received(), Vec::from_iter(0..broker.published), "seed {seed}");
        assert!(!broker.bench.session.catch_up.is_in_queue(), "seed {seed}");
    }
}

#[test]
fn the_records_that_the_broker_queues_during_a_slow_reconnection_cause_no_further_one() {
    let mut broker = LeakingBroker::new(Protocol::V311, 0, Duration::from_millis(600));
    (0..WINDOW).for_each(|_| broker.enqueue(Qos::AtLeastOnce));
    broker.run(Duration::from_secs(10), 100, &mut fastrand::Rng::with_seed(0));
    assert_eq!(broker.connection, ConnectionNumber(2));
}

#[test]
fn the_status_counts_the_connections_that_follow_each_other_within_seconds() {
    let mut broker = LeakingBroker::new(Protocol::V5, 0, STEP);
    (0..5 * WINDOW).for_each(|_| broker.enqueue(Qos::AtMostOnce));
    broker.run(Duration::from_secs(20), 0, &mut fastrand::Rng::with_seed(0));

    let series = broker.bench.session.status().reconnections.unwrap();
    assert_eq!((series.count, series.is_for_backlog), (6, true));

    broker.bench.lose_connection();
    broker.bench.connack(true);
    assert_eq!(broker.bench.session.status().reconnections, None);
}
