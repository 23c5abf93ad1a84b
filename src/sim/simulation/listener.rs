//! The sockets of the listener, and the [devices](crate::device) that connect to it.
//!
//! A connection is a link like those to the broker, with the same events and faults. A device reaches any
//! board that listens, also a deposed leader.
//!
//! A *delayed* connection waits as at a frozen standby, while its device gives it up and connects again. It
//! arrives later with all that the device has sent, perhaps at the next leader.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use embassy_time::{Duration, Instant};
use fogfun_core::connector::io::{ConnectionNumber, DriverMessage};
use fogfun_mqtt::codec::{Packet, read, write};
use fogfun_mqtt::config::{Protocol, Qos};
use fogfun_mqtt::fake_broker::BrokerInput;
use fogfun_mqtt::listener::ListenerConfig;
use fogfun_mqtt::listener::io::{ClientRoute, ListenerInput, SocketCommand};
use fogfun_worker::io::{WorkerIndex, WorkerInput};

use super::members::LeaderAction;
use super::planted_mistakes::{ListenerMistake, PlantedMistake};
use super::{BoardEvent, BoardIndex, Event, PipeId, Simulation, below};
use crate::device::Device;

#[derive(Default)]
pub(super) struct ListenerNetwork {
    /// Whether the module's own sessions reach the listener instead of the broker.
    is_broker: bool,
    /// Each device, and its link if it has one.
    devices: Vec<(Device, Option<u64>)>,
    device_links: BTreeSet<u64>,
    /// The boards that listen, each with the number of its start.
    listening: BTreeMap<BoardIndex, u64>,
    sockets: BTreeMap<u64, Socket>,
    delays_connections: bool,
    /// The delayed connections that have not arrived yet, by link.
    delayed: BTreeMap<u64, DelayedBytes>,
}

struct DelayedBytes {
    since: Instant,
    bytes: Bytes,
}

struct Socket {
    board: BoardIndex,
    connection: ConnectionNumber,
    /// What has arrived while the listener has paused reading; `None` while it reads.
    unread: Option<Vec<ListenerInput>>,
    /// Transmitted bytes that have not reached the client.
    held_bytes: usize,
}

impl ListenerNetwork {
    pub(super) fn takes(&self, input: &BrokerInput) -> bool {
        match input {
            BrokerInput::Accepted { connection }
            | BrokerInput::Received { connection, .. }
            | BrokerInput::Closed { connection } => self.is_broker || self.device_links.contains(connection),
            BrokerInput::Restart { .. } => false,
        }
    }

    fn device_at(&self, link: u64) -> Option<usize> {
        self.devices.iter().position(|(_, own)| *own == Some(link))
    }
}

impl Simulation {
    /// Adds a device, which keeps connecting to the listener.
    pub fn add_device(&mut self, device: Device) {
        self.schedule_at(self.now, Event::DeviceDials(self.listener.devices.len()));
        self.listener.devices.push((device, None));
    }

    pub fn device(&mut self, at: usize) -> &mut Device {
        &mut self.listener.devices[at].0
    }

    pub fn devices(&self) -> impl Iterator<Item = &Device> {
        self.listener.devices.iter().map(|(device, _)| device)
    }

    /// Connects the module's sessions to its own listener, whatever their address.
    pub fn use_listener_as_broker(&mut self) {
        self.listener.is_broker = true;
    }

    /// Lets some connections of devices arrive late. They could not outlast a power cut that takes all
    /// boards' time, so there are none if the clocks are faulty.
    pub fn delay_connections(&mut self) {
        self.listener.delays_connections = !self.are_clocks_faulty();
    }

    /// Breaks a device's connection.
    pub fn unplug_device(&mut self, at: usize) {
        let Some(link) = self.listener.devices[at].1 else { return };
        self.counts.disconnects += 1;
        self.disconnect_device(link);
        self.lose_tail(link);
        self.hang_up(link);
    }

    /// Stops the board that serves the devices, if faults are allowed now.
    pub fn stop_active(&mut self) {
        if self.may_fail()
            && let Some(board) = self.serving()
        {
            self.stop_board(board);
        }
    }

    /// Kills the board that serves the devices, if faults are allowed now.
    pub fn kill_active(&mut self) {
        if self.may_fail()
            && let Some(board) = self.serving()
        {
            self.crash(board);
        }
    }

    pub(super) fn dial_listener(&mut self, device: usize) {
        let away_until = self.device(device).away_until;
        if self.now < away_until {
            return self.schedule_at(away_until, Event::DeviceDials(device));
        }
        let link = self.new_link();
        self.listener.device_links.insert(link);
        if self.listener.delays_connections && self.chance(DELAYED_ONE_IN) {
            return self.dial_in_vain(device, link);
        }
        self.listener.devices[device].1 = Some(link);
        self.device(device).connect();
        let at = self.arrival(PipeId::ToBroker(link));
        self.schedule_at(at, Event::Broker(BrokerInput::Accepted { connection: link }));
    }

    /// Lets the device of this link, if it has one, dial again after a pause.
    pub(super) fn disconnect_device(&mut self, link: u64) {
        let Some(device) = self.listener.device_at(link) else { return };
        self.listener.devices[device].1 = None;
        self.device(device).on_disconnected();
        let pause = Duration::from_millis(self.random.u64(0..REDIAL_MS_MAX));
        self.schedule_at(self.now + pause, Event::DeviceDials(device));
    }

    /// Closes the sockets of processes that have ended, and sends what the devices have to say.
    pub(super) fn flush_devices(&mut self) {
        let ListenerNetwork { listening, sockets, .. } = &mut self.listener;
        listening.retain(|board, start| self.boards[board.0].start == *start);
        let ended: Vec<_> = sockets.extract_if(.., |_, it| !listening.contains_key(&it.board)).collect();
        ended.into_iter().for_each(|(link, _)| self.close_towards_client(link));
        for device in 0..self.listener.devices.len() {
            let Some(link) = self.listener.devices[device].1 else { continue };
            let Some(mut bytes) = self.device(device).poll_output() else { continue };
            self.acknowledge_at_reading(link, &bytes);
            while !bytes.is_empty() {
                let piece =
                    bytes.split_to(1 + below(&mut self.random, 2 * bytes.len() as u64).min(bytes.len() - 1));
                let at = self.arrival(PipeId::ToBroker(link));
                self.schedule_at(at, Event::Broker(BrokerInput::Received { connection: link, bytes: piece }));
            }
            if self.chance(self.plan.disconnect_one_in / 4) {
                self.unplug_device(device);
            }
        }
    }

    /// Notes that bytes have reached a client, and passes them on if it is a device.
    pub(super) fn pass_to_device(&mut self, link: u64, bytes: &[u8]) {
        if let Some(socket) = self.listener.sockets.get_mut(&link) {
            socket.held_bytes = socket.held_bytes.saturating_sub(bytes.len());
        }
        let Some(device) = self.listener.device_at(link) else { return };
        self.device(device).handle_bytes(bytes);
        if self.device(device).behaviour.reads_late && self.chance(STALLS_ONE_IN) {
            self.hang(PipeId::FromBroker(link), STALL_MAX);
        }
    }

    pub(super) fn arrive_at_listener(&mut self, input: BrokerInput) {
        let (link, bytes) = match input {
            BrokerInput::Accepted { connection } => return self.accept(connection),
            BrokerInput::Received { connection, bytes } => (connection, Some(bytes)),
            BrokerInput::Closed { connection } => (connection, None),
            BrokerInput::Restart { .. } => unreachable!("the listener restarts with its board"),
        };
        let Some(Socket { board, connection, unread, .. }) = self.listener.sockets.get_mut(&link) else {
            return;
        };
        let board = *board;
        let connection = *connection;
        match (bytes, unread) {
            (Some(bytes), Some(unread)) => unread.push(ListenerInput::Received { connection, bytes }),
            (Some(bytes), None) => {
                self.tell_listener(board, self.now, ListenerInput::Received { connection, bytes })
            }
            (None, _) => {
                self.listener.sockets.remove(&link);
                self.tell_listener(board, self.now, ListenerInput::Closed { connection });
            }
        }
    }

    pub(super) fn run_listener_output(&mut self, board: BoardIndex, output: SocketCommand) {
        let connection = match output {
            SocketCommand::Ready => {
                self.listener.listening.insert(board, self.boards[board.0].start);
                return;
            }
            SocketCommand::Admit { connection, .. } => {
                let event = self.listener_event(ListenerInput::Admitted { connection, is_login_right: true });
                let held = LeaderAction::Admit { event: Box::new(event), is_late: self.is_succeeded(board) };
                return match self.plan.mistake {
                    PlantedMistake::Listener(ListenerMistake::AnswersFromOldSession) => {
                        self.release(board, held)
                    }
                    _ => self.confirm(board, held),
                };
            }
            SocketCommand::Transmit { connection, .. }
            | SocketCommand::Drain { connection }
            | SocketCommand::Read { connection, .. }
            | SocketCommand::Close { connection } => connection,
        };
        let found = self.listener.sockets.iter_mut().find(|(_, socket)| socket.connection == connection);
        let Some((&link, socket)) = found else { return };
        match output {
            SocketCommand::Transmit { bytes, .. } => {
                socket.held_bytes += bytes.len();
                if socket.held_bytes > HELD_BYTES_MAX {
                    self.boards[board.0].watch.violation("a socket holds too many bytes".to_owned());
                }
                let bytes = self.plant_in_answers(link, bytes);
                let at = self.arrival(PipeId::FromBroker(link));
                self.schedule_at(at, Event::FromBroker { link, bytes });
            }
            SocketCommand::Drain { .. } => {
                let is_early =
                    self.plan.mistake == PlantedMistake::Listener(ListenerMistake::IgnoresFullSocket);
                let at = if is_early { self.now } else { self.arrival(PipeId::FromBroker(link)) };
                self.tell_listener(board, at, ListenerInput::Drained { connection });
            }
            SocketCommand::Read { is_wanted: false, .. } => _ = socket.unread.get_or_insert_default(),
            SocketCommand::Read { .. } => {
                for input in socket.unread.take().unwrap_or_default() {
                    self.tell_listener(board, self.now, input);
                }
            }
            _ => {
                self.listener.sockets.remove(&link);
                self.close_towards_client(link);
            }
        }
    }

    fn dial_in_vain(&mut self, device: usize, link: u64) {
        let bytes = self.device(device).connect_in_vain();
        self.listener.delayed.insert(link, DelayedBytes { since: self.now, bytes });
        let timeout = Duration::from_millis(self.random.u64(CONNECT_TIMEOUT_MS));
        self.schedule_at(self.now + timeout, Event::DeviceDials(device));
        self.accept_later(link);
    }

    fn accept_later(&mut self, link: u64) {
        let delay = Duration::from_millis(self.random.u64(1..DELAY_MS_MAX));
        self.schedule_at(self.now + delay, Event::Broker(BrokerInput::Accepted { connection: link }));
    }

    fn accept(&mut self, link: u64) {
        let boards: Vec<BoardIndex> = self.listener.listening.keys().copied().collect();
        if boards.is_empty() && self.listener.delayed.contains_key(&link) {
            return self.accept_later(link);
        } else if boards.is_empty() {
            return self.close_towards_client(link);
        }
        let board = boards[below(&mut self.random, boards.len() as u64)];
        let connection = ConnectionNumber(self.new_link());
        self.listener.sockets.insert(link, Socket { board, connection, unread: None, held_bytes: 0 });
        match self.listener.delayed.remove(&link) {
            Some(delayed) => self.pass_delayed(board, link, connection, delayed),
            None => self.tell_opened(board, connection, self.boards[board.0].runtime(self.now)),
        }
    }

    /// The standby tells the connection's age. The close may be lost.
    fn pass_delayed(
        &mut self,
        board: BoardIndex,
        link: u64,
        connection: ConnectionNumber,
        delayed: DelayedBytes,
    ) {
        let runtime = self.boards[board.0].runtime(self.now);
        let reached = if self.plan.mistake == PlantedMistake::Listener(ListenerMistake::AdmitsOutdated) {
            runtime
        } else {
            runtime.checked_sub(self.now - delayed.since).unwrap_or(Instant::MIN)
        };
        self.tell_opened(board, connection, reached);
        self.tell_listener(board, self.now, ListenerInput::Received { connection, bytes: delayed.bytes });
        if self.random.bool() {
            self.arrive_at_listener(BrokerInput::Closed { connection: link });
        }
    }

    fn tell_opened(&mut self, board: BoardIndex, connection: ConnectionNumber, reached: Instant) {
        let peer = ([10, 0, 0, 1], 1_000).into();
        let route = ClientRoute::Direct;
        self.tell_listener(board, self.now, ListenerInput::Opened { connection, peer, reached, route });
    }

    fn close_towards_client(&mut self, link: u64) {
        let at = self.arrival(PipeId::FromBroker(link));
        self.schedule_at(at, Event::BrokerClosed { link });
    }

    fn tell_listener(&mut self, board: BoardIndex, at: Instant, input: ListenerInput) {
        self.schedule_for(board, at, self.listener_event(input));
    }

    fn listener_event(&self, input: ListenerInput) -> BoardEvent {
        let Some((connector, _)) = self.application.connectors_of_kind::<ListenerConfig>().pop() else {
            unreachable!("only a module with a listener has its sockets")
        };
        let input = WorkerInput::DriverMessage { connector, message: DriverMessage::new(vec![input]) };
        BoardEvent::Worker { worker: WorkerIndex(0), input }
    }

    /// The packets in these bytes, if this mistake is planted and the link is that of a plain publisher.
    fn packets_for(&self, mistake: ListenerMistake, link: u64, bytes: &[u8]) -> Option<Vec<Packet>> {
        if self.plan.mistake != PlantedMistake::Listener(mistake) {
            return None;
        }
        let device = self.listener.device_at(link);
        device.filter(|at| self.listener.devices[*at].0.behaviour.protocol == Protocol::V311)?;
        let mut stream = BytesMut::from(bytes);
        let packets = std::iter::from_fn(|| read(&mut stream, Protocol::V311, u32::MAX).ok()?).collect();
        stream.is_empty().then_some(packets)
    }

    fn acknowledge_at_reading(&mut self, link: u64, bytes: &[u8]) {
        for packet in
            self.packets_for(ListenerMistake::AcknowledgesAtReading, link, bytes).unwrap_or_default()
        {
            if let Packet::Publish(publish) = packet
                && publish.qos == Qos::AtLeastOnce
            {
                let bytes = encode([Packet::PubAck { id: publish.id, reason: 0 }].iter());
                let at = self.arrival(PipeId::FromBroker(link));
                self.schedule_at(at, Event::FromBroker { link, bytes });
            }
        }
    }

    fn plant_in_answers(&self, link: u64, bytes: Bytes) -> Bytes {
        let is_ack = |packet: &Packet| matches!(packet, Packet::PubAck { .. });
        if let Some(packets) = self.packets_for(ListenerMistake::AcknowledgesAtReading, link, &bytes) {
            return encode(packets.iter().filter(|packet| !is_ack(packet)));
        }
        let packets = self.packets_for(ListenerMistake::ReversesAnswers, link, &bytes);
        packets.filter(|all| all.iter().all(is_ack)).map_or(bytes, |all| encode(all.iter().rev()))
    }
}

fn encode<'a>(packets: impl Iterator<Item = &'a Packet>) -> Bytes {
    let mut bytes = BytesMut::new();
    packets.for_each(|packet| write(packet, Protocol::V311, &mut bytes));
    bytes.freeze()
}

/// The longest pause of a device before it connects again, in milliseconds.
const REDIAL_MS_MAX: u64 = 1_000;
/// One in this many connections is delayed, by at most this many milliseconds.
const DELAYED_ONE_IN: u32 = 5;
const DELAY_MS_MAX: u64 = 5_000;
/// After this many milliseconds a device gives a delayed connection up.
const CONNECT_TIMEOUT_MS: std::ops::Range<u64> = 100..1_000;
/// A device that reads late stops after one in this many reads, for at most this long.
const STALLS_ONE_IN: u32 = 4;
const STALL_MAX: Duration = Duration::from_secs(3);
/// The bytes that the listener may leave in one socket, if its records are small.
const HELD_BYTES_MAX: usize = 96 * 1024;
