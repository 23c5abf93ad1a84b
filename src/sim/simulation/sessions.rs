//! Faults of MQTT sessions: the broker forgets subscriptions, or the operator renames an ingress.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use embassy_time::Duration;
use fogfun_module::Application;
use fogfun_mqtt::client::former_session::SessionToDiscard;
use fogfun_mqtt::codec::{Packet, read, write};
use fogfun_worker::io::{ConnectorIndex, SessionCleanupRequest, WorkerIndex, WorkerInput};

use super::event::{BoardEvent, BoardIndex};
use super::planted_mistakes::PlantedMistake;
use super::{Event, Simulation};

impl Simulation {
    /// Restarts the broker, which keeps the session with this index but forgets its subscriptions.
    pub fn forget_subscriptions(&mut self, connector: usize) {
        // The broker would drop a record that is still on its way. A fixed wait may pass in one clock jump.
        while self.clients.iter().any(|(_, client)| client.is_publishing()) {
            self.run_until(self.now + Duration::from_secs(1));
        }
        self.trace.remark(self.now, "the broker forgets subscriptions");
        let client_id = self.application.at_brokers[connector].client_id_of(self.identity());
        self.broker.forget_subscriptions(self.now, &client_id);
    }

    /// Waits until the broker has nothing more for a session. Returns false if that takes too long.
    pub fn run_until_drained(&mut self, connector: usize) -> bool {
        let client_id = self.application.at_brokers[connector].client_id_of(self.identity());
        let end = self.now + DRAINED_MAX;
        loop {
            self.run_until(self.now + Duration::from_secs(2));
            if self.broker.is_drained(&client_id) {
                return true;
            }
            if end < self.now {
                return false;
            }
        }
    }

    /// Runs until the first moment at which a session has taken all published records, so that their results
    /// are still in flight. Returns false if that takes more than a few seconds.
    pub fn run_until_taken(&mut self, connector: usize) -> bool {
        let client_id = self.application.at_brokers[connector].client_id_of(self.identity());
        let end = self.now + TAKEN_MAX;
        while self.step(end) {
            let is_publishing = self.clients.iter().any(|(_, client)| client.is_publishing());
            if !is_publishing && self.broker.is_drained(&client_id) {
                return true;
            }
        }
        false
    }

    /// Whether a session of the node has ever had more results in flight than the broker allows.
    pub fn has_exceeded_window(&self) -> bool {
        let mut sessions = self.application.at_brokers.iter();
        sessions.any(|session| self.broker.has_exceeded_window(&session.client_id_of(self.identity())))
    }

    /// Restarts the board with another application, as after a change of `module.yaml`.
    pub fn restart_with(&mut self, application: Arc<Application>) {
        self.trace.remark(self.now, "module.yaml changes");
        self.next_application = Some(application);
        self.stop();
        while self.next_application.is_some() {
            self.run_until(self.now + Duration::from_millis(100));
        }
    }

    /// Restarts the board with another application, and runs until the session with this index has
    /// subscribed. Returns false on timeout.
    pub fn change_application(&mut self, application: Arc<Application>, connector: usize) -> bool {
        self.restart_with(application);
        // The broker may still have an old subscription under this name, which the board will discard.
        let client_id = self.application.at_brokers[connector].client_id_of(self.identity());
        let end = self.now + LISTENING_MAX;
        while !self.broker.is_listening(&client_id) {
            if end < self.now {
                return false;
            }
            self.run_until(self.now + Duration::from_secs(5));
        }
        true
    }

    /// Ends former sessions at a worker's request. Half of the attempts fail to reach the broker.
    pub(super) fn leave(
        &mut self,
        board: BoardIndex,
        worker: WorkerIndex,
        leaving: Box<SessionCleanupRequest>,
    ) {
        if self.plan.mistake == PlantedMistake::TrustsFormer || self.random.bool() {
            return;
        }
        for former in leaving.formers.get::<Vec<SessionToDiscard>>().into_iter().flatten() {
            self.broker.lose_session(self.now, &former.client_id);
        }
        let input = WorkerInput::Left(leaving);
        self.schedule_for(board, self.now, BoardEvent::Worker { worker, input });
    }

    /// Applies a planted mistake to the bytes that a session sends.
    pub(super) fn plant_in_session(&mut self, link: u64, connector: ConnectorIndex, bytes: Bytes) -> Bytes {
        let config = &self.application.at_brokers[connector.0];
        let is_believed = match self.plan.mistake {
            PlantedMistake::TrustsFormer => true,
            PlantedMistake::TrustsSession => self.broker.has_forgotten(&config.client_id_of(self.identity())),
            _ => false,
        };
        if !is_believed {
            return bytes;
        }
        let protocol = config.broker.protocol;
        let mut stream = BytesMut::from(&bytes[..]);
        let mut sent = BytesMut::new();
        let mut answer = BytesMut::new();
        while let Ok(Some(packet)) = read(&mut stream, protocol, u32::MAX) {
            match packet {
                Packet::Connect(mut connect) if self.plan.mistake == PlantedMistake::TrustsFormer => {
                    connect.clean_start = false;
                    write(&Packet::Connect(connect), protocol, &mut sent);
                }
                Packet::Subscribe { id, filters } if self.plan.mistake == PlantedMistake::TrustsSession => {
                    let reasons = filters.iter().map(|filter| filter.qos as u8).collect();
                    write(&Packet::SubAck { id, reasons }, protocol, &mut answer);
                }
                other => write(&other, protocol, &mut sent),
            }
        }
        if !answer.is_empty() {
            self.schedule_at(self.now, Event::FromBroker { link, bytes: answer.freeze() });
        }
        sent.freeze()
    }
}

/// The virtual time within which a board must start and subscribe, despite faults.
const LISTENING_MAX: Duration = Duration::from_secs(3_600);
/// The virtual time within which a board must drain the broker's queue, despite faults.
const DRAINED_MAX: Duration = Duration::from_secs(600);
const TAKEN_MAX: Duration = Duration::from_secs(5);
