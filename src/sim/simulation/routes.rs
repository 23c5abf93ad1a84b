//! Routes each output through a delaying FIFO pipe, unless the connection breaks or the board crashes.

use bytes::Bytes;
use embassy_time::Duration;
use fogfun_cluster::ReplicatedInput;
use fogfun_cluster::scheduler::io::HelperJob;
use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::flink_move::FunctionsMovedNotice;
use fogfun_core::connector::io::SocketRequest;
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_engine::RoutedInput;
use fogfun_engine::coordinator::CoordinatorInput;
use fogfun_http::egress::{AbortRequest, DeliveryCall, QuestionCall};
use fogfun_mqtt::client::session::{ConnectionNumber, ConnectorInput};
use fogfun_mqtt::fake_broker::{BrokerInput, BrokerOutput};
use fogfun_mqtt::listener::io::SocketCommand;
use fogfun_worker::io::{Broadcast, ConnectorIndex, OperationNumber, ShellRequest, WorkerIndex, WorkerInput};

use super::members::LeaderAction;
use super::planted_mistakes::PlantedMistake;
use super::{BoardEvent, BoardIndex, BrokerConnection, Event, PipeId, SimBoard, Simulation};

impl Simulation {
    /// Schedules the delivery of an output, after all earlier outputs in the same pipe.
    pub(super) fn send(&mut self, board: BoardIndex, delivery: RoutedInput) {
        match delivery {
            RoutedInput::Worker(to, WorkerInput::Channel { from, items }) => {
                let items = self.plant_in_channel(board, from, to, items);
                let at = self.arrival_of_items(board, from, to, &items);
                let input = WorkerInput::Channel { from, items };
                self.schedule_for(board, at, BoardEvent::Worker { worker: to, input });
            }
            RoutedInput::Worker(to, input) => self.send_to_worker(board, to, input),
            // A planted mistake: the workers never learn that the log is full.
            RoutedInput::EveryWorker(Broadcast::LogFull(_))
                if self.plan.mistake == PlantedMistake::IgnoresFullLog => {}
            RoutedInput::EveryWorker(broadcast) => {
                for worker in 0..self.boards[board.0].workers() {
                    self.send_to_worker(board, WorkerIndex(worker), WorkerInput::Broadcast(broadcast));
                }
            }
            RoutedInput::Coordinator(input) => self.send_to_coordinator(board, input),
            RoutedInput::Store(command) => {
                self.answer_before_sync(board, &command);
                if self.boards[board.0].member.is_some() {
                    return self.send_to_member(board, ReplicatedInput::Coordinator(command));
                }
                let at = self.arrival(PipeId::Store(board));
                self.schedule_for(board, at, BoardEvent::Store(command));
            }
            RoutedInput::ShellRequest(worker, shell_request) => {
                self.run_request(board, worker, shell_request)
            }
        }
    }

    pub(super) fn send_to_worker(&mut self, board: BoardIndex, worker: WorkerIndex, input: WorkerInput) {
        let at = self.arrival(PipeId::FromNode(board, worker));
        self.schedule_for(board, at, BoardEvent::Worker { worker, input });
    }

    fn send_to_coordinator(&mut self, index: BoardIndex, input: CoordinatorInput) {
        let (from, input) = match input {
            CoordinatorInput::Section { worker, epoch, sections } => {
                let board = &mut self.boards[index.0];
                let sections = board.mistake_state.sections(self.plan.mistake, worker, sections);
                board.watch.section(epoch, board.workers(), sections.is_empty());
                (worker, CoordinatorInput::Section { worker, epoch, sections })
            }
            CoordinatorInput::SessionEntry { worker, connector, number, .. } => {
                match self.plan.mistake {
                    PlantedMistake::TellsRecordsBeforeSync => {
                        self.send_to_worker(index, worker, WorkerInput::Synced { connector, record: number });
                    }
                    PlantedMistake::AcksAlone => {
                        self.boards[index.0].mistake_state.records.push((worker, connector, number))
                    }
                    _ => {}
                }
                (worker, input)
            }
            CoordinatorInput::Activity { worker, mut activity } => {
                match self.plan.mistake {
                    PlantedMistake::DefersAwaited => activity.is_deferrable = !activity.has_result,
                    PlantedMistake::ForgetsLateCut if activity.is_deferrable && !activity.urgent => {
                        activity.first_effect = None
                    }
                    _ => {}
                }
                (worker, CoordinatorInput::Activity { worker, activity })
            }
            CoordinatorInput::FoldWanted { worker } | CoordinatorInput::Stopped { worker } => (worker, input),
            CoordinatorInput::Store(_)
            | CoordinatorInput::ClockProven { .. }
            | CoordinatorInput::BoardStops(_)
            | CoordinatorInput::Stop { .. } => {
                unreachable!("no machine of the board says that")
            }
        };
        let at = self.arrival(PipeId::Coordinator(index, from));
        self.schedule_for(index, at, BoardEvent::Coordinator(input));
    }

    fn run_request(&mut self, board: BoardIndex, worker: WorkerIndex, shell_request: ShellRequest) {
        match shell_request {
            ShellRequest::Socket { connector, request } if self.is_kafkas(connector) => {
                self.run_kafka_request(board, connector, request);
            }
            ShellRequest::Socket { request: SocketRequest::Open { .. }, .. } => {
                unreachable!("an MQTT session has one broker")
            }
            ShellRequest::Socket { connector, request: SocketRequest::Connect { connection } } => {
                self.confirm(board, LeaderAction::Connect { connector, connection })
            }
            ShellRequest::Socket { connector, request: SocketRequest::Transmit { connection, bytes } } => {
                if let Some(link) = self.link_of(board, connector, connection) {
                    let config = &self.application.at_brokers[connector.0];
                    let name = config.name.as_str();
                    let protocol = config.broker.protocol;
                    self.boards[board.0].watch.transmitted(connector, name, protocol, &bytes);
                    self.answer_from_old_session(board, link, connector, &bytes);
                    let bytes = self.plant_in_session(link, connector, bytes);
                    let at = self.arrival(PipeId::ToBroker(link));
                    let input = BrokerInput::Received { connection: link, bytes };
                    self.schedule_at(at, Event::Broker(input));
                    if self.chance(self.plan.disconnect_one_in) {
                        self.counts.disconnects += 1;
                        self.close_link(link, "the network failed");
                    }
                }
            }
            ShellRequest::Socket { connector, request: SocketRequest::Close { connection } } => {
                if let Some(link) = self.link_of(board, connector, connection) {
                    self.close_link(link, "closed");
                }
            }
            ShellRequest::Call(call) if self.is_program(call.endpoint) => {
                self.call_program(board, worker, call)
            }
            ShellRequest::Call(call) => self.call_endpoint(board, worker, &call),
            ShellRequest::Compute { number, request } => {
                self.submit(board, HelperJob { worker, number, request })
            }
            ShellRequest::Leave(leaving) => self.leave(board, worker, leaving),
            ShellRequest::Operate { number, operation, request } => {
                let is_late = self.is_succeeded(board);
                let held = LeaderAction::Operate { worker, number, operation, request, is_late };
                match self.plan.mistake {
                    PlantedMistake::OperatesAfterUnknown => self.release(board, held),
                    _ => self.confirm(board, held),
                }
            }
            ShellRequest::Admin { request, reply } => {
                // Answers to abandoned requests are dropped.
                if request == self.next_request {
                    self.answers.insert(worker, reply);
                }
            }
            ShellRequest::Event { kind: AlarmKind::ReleaseUnproven, .. }
                if self.plan.mistake == PlantedMistake::HidesLosses => {}
            ShellRequest::Event { kind, text } => {
                self.logged.entry(kind.as_str()).or_default().push(text.to_string())
            }
            ShellRequest::Socket { connector, request: SocketRequest::Read { is_wanted } } => {
                self.read(board, connector, is_wanted)
            }
            ShellRequest::Socket {
                request: SocketRequest::Reached { .. } | SocketRequest::Subscribed,
                ..
            } => {
                unreachable!("it was handled when it came out of the machines")
            }
            ShellRequest::DriverMessage { message, .. }
                if message.get::<FunctionsMovedNotice>().is_some() => {}
            ShellRequest::DriverMessage { connector, message } => {
                // A request may have reached its server, which then handles it.
                if let Some(AbortRequest(number)) = message.get() {
                    return self.abort_asked_call(board, connector, *number);
                }
                if let Some(call) = message.get::<QuestionCall>() {
                    return self.start_asked_call(board, connector, call);
                }
                if let Some(call) = message.get::<DeliveryCall>() {
                    return self.start_delivery(board, connector, call);
                }
                match (message.get::<Vec<SocketCommand>>(), message.get()) {
                    (Some(outputs), _) => {
                        outputs.iter().for_each(|output| self.run_listener_output(board, output.clone()))
                    }
                    (_, Some(request)) => self.send_request(board, connector, request),
                    (None, None) => self.answer_post(&message),
                }
            }
            ShellRequest::Note(_) => {}
            ShellRequest::Journal(entries) => {
                if let Some(journals) = &mut self.journals {
                    journals[board.0].extend(entries.bytes);
                }
            }
            ShellRequest::Replied { waiter, value } => self.take_reply(board, &waiter, &value),
        }
    }

    /// Runs an operation. It takes effect even if the board crashes before the result arrives.
    pub(super) fn operate(
        &mut self,
        board: BoardIndex,
        worker: WorkerIndex,
        number: OperationNumber,
        operation: &TypeName,
        request: &TypedValue,
    ) {
        let result = match self.application.operations.get(operation) {
            Some(operation) => operation.run(request).map_err(|error| error.to_string()),
            None => Err(format!("there is no operation `{operation}`")),
        };
        let after = Duration::from_micros(self.random.u64(0..OPERATION_US_MAX));
        let input = WorkerInput::Operated { number, result };
        self.schedule_for(board, self.now + after, BoardEvent::Worker { worker, input });
    }

    pub(super) fn open_link(
        &mut self,
        board: BoardIndex,
        connector: ConnectorIndex,
        connection: ConnectionNumber,
    ) {
        if !self.reaches_broker(board) || self.outages.absent == Some(connector) {
            return self.fail_to_open(board, connector, connection);
        }
        let link = self.new_link();
        self.links.insert(link, BrokerConnection { board, connector, connection, unread: None });
        let at = self.arrival(PipeId::ToBroker(link));
        self.schedule_at(at, Event::Broker(BrokerInput::Accepted { connection: link }));
        let worker = self.owner(board, connector);
        let input = WorkerInput::Connector { connector, input: ConnectorInput::Connected { connection } };
        self.schedule_for(board, at, BoardEvent::Worker { worker, input });
        if self.boards.len() > 1 && self.chance(self.plan.faults.hangs_one_in) {
            self.hang(PipeId::ToBroker(link), HANG_MAX);
            if self.random.bool() {
                self.unplug(board);
            }
        }
    }

    /// Breaks a connection. The board receives nothing more; the broker notices after the bytes in transit
    /// have arrived or were lost.
    pub(super) fn close_link(&mut self, link: u64, cause: &str) {
        let Some(BrokerConnection { board, connector, connection, .. }) = self.links.remove(&link) else {
            return;
        };
        self.lose_tail(link);
        self.hang_up(link);
        let input = ConnectorInput::Disconnected { connection, cause: cause.to_owned() };
        let worker = self.owner(board, connector);
        let input = WorkerInput::Connector { connector, input };
        let at = self.arrival(PipeId::FromBroker(link));
        self.schedule_for(board, at, BoardEvent::Worker { worker, input });
    }

    pub(super) fn take_from_broker(&mut self, link: u64, bytes: Bytes) {
        if let Some((_, client)) = self.clients.iter_mut().find(|(of_client, _)| *of_client == link) {
            client.handle_bytes(&bytes);
            return;
        }
        let Some(BrokerConnection { board, connector, connection, unread }) = self.links.get_mut(&link)
        else {
            return;
        };
        if let Some(unread) = unread {
            unread.push(bytes);
            return;
        }
        let board = *board;
        let connector = *connector;
        let connection = *connection;
        let worker = self.owner(board, connector);
        let bytes = self.plant_in_wire(board, link, connector, bytes);
        if let SimBoard { running: Some(running), watch, .. } = &mut self.boards[board.0] {
            let protocol = self.application.at_brokers[connector.0].broker.protocol;
            watch.received(connector, running.machines.workers[worker.0].working_epoch(), protocol, &bytes);
        }
        let input =
            WorkerInput::Connector { connector, input: ConnectorInput::Received { connection, bytes } };
        self.handle_board(board, BoardEvent::Worker { worker, input });
        if self.chance(self.plan.disconnect_one_in) {
            self.counts.disconnects += 1;
            self.close_link(link, "the network failed");
        }
        if self.chance(self.plan.faults.broker_restart_one_in) {
            self.restart_broker();
        }
    }

    /// Resumes or pauses reading from a session's socket.
    fn read(&mut self, board: BoardIndex, connector: ConnectorIndex, is_wanted: bool) {
        let is_wanted_link = |link: &BrokerConnection| (link.board, link.connector) == (board, connector);
        let Some((&number, link)) = self.links.iter_mut().find(|(_, link)| is_wanted_link(link)) else {
            return;
        };
        if !is_wanted {
            link.unread.get_or_insert_default();
            return;
        }
        for bytes in link.unread.take().unwrap_or_default() {
            self.take_from_broker(number, bytes);
        }
    }

    pub(super) fn drain_broker(&mut self) {
        while let Some(output) = self.broker.poll_output() {
            match output {
                BrokerOutput::Transmit { connection, bytes } => {
                    let at = self.arrival(PipeId::FromBroker(connection));
                    self.schedule_at(at, Event::FromBroker { link: connection, bytes });
                }
                BrokerOutput::Close { connection } => {
                    let at = self.arrival(PipeId::FromBroker(connection));
                    self.schedule_at(at, Event::BrokerClosed { link: connection });
                }
            }
        }
    }

    pub(super) fn flush_clients(&mut self) {
        for at in 0..self.clients.len() {
            while let Some(bytes) = self.clients[at].1.poll_output() {
                let connection = self.clients[at].0;
                let arrives = self.arrival(PipeId::ToBroker(connection));
                self.schedule_at(arrives, Event::Broker(BrokerInput::Received { connection, bytes }));
            }
        }
    }
}

const OPERATION_US_MAX: u64 = 200_000;
/// The longest delay of a CONNECT: as long as an isolated leader may take to step down.
const HANG_MAX: Duration = Duration::from_millis(500);
