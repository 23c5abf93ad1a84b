//! The MQTT client of `fogfun dev`: publishes the records that the developer types, and watches topics.
//!
//! It uses the broker and login of one of the module's MQTT sessions, with a clean session of its own. It
//! watches with QoS 0, so it may miss records, and the broker never queues any for it.

use std::time::Duration;

use fogfun_host::connections::mqtt_client::{BrokerDialer, ClientError, REFUSED};
use fogfun_module::DeclaredSettings;
use fogfun_mqtt::codec::{Connect, Filter, Packet, Publish, RetainHandling};
use fogfun_mqtt::config::{Qos, SessionConfig};
use smol::channel::Receiver;

const RECONNECT_PAUSE: Duration = Duration::from_secs(1);
/// The pause before reconnecting while the node restarts. It is short, because the client misses what the
/// node sends during it.
const RESTART_PAUSE: Duration = Duration::from_millis(20);
/// Larger than any record that a node accepts or publishes.
const PACKET_BYTES_MAX: u32 = 1024 * 1024;

pub(crate) struct MqttConsole {
    pub(crate) session: DeclaredSettings<SessionConfig>,
    /// Whether the server is the node's own listener, which is down during every restart.
    pub(crate) is_at_node: bool,
    pub(crate) filters: Vec<String>,
    /// The topic and payload of each record to publish. The client ends when the channel closes.
    pub(crate) records: Receiver<(String, String)>,
    pub(crate) on_record: Box<dyn Fn(&Publish) + Send>,
}

enum ConsoleInput {
    Packet(Packet),
    Record((String, String)),
    Closed,
}

impl MqttConsole {
    /// Runs the client on this thread, and reconnects after failures.
    pub(crate) fn run(self) {
        // One id for all attempts, so that the server logs repeated refusals as one problem.
        let client_id = format!("fogfun-dev-{:08x}", fastrand::u32(..));
        let mut reported = None;
        while !self.records.is_closed()
            && let Err(error) = smol::block_on(self.serve(&client_id))
        {
            if self.is_at_node
                && matches!(
                    error,
                    ClientError::Io(_) | ClientError::Closed | ClientError::Silent | ClientError::Reason(_)
                )
            {
                std::thread::sleep(RESTART_PAUSE);
                continue;
            }
            if !self.records.is_closed() && reported.replace(error.to_string()) != reported {
                log::warn!("cannot show or publish records at {}: {error}", self.session.broker.place());
            }
            while matches!(error, ClientError::Refused(..))
                && let Ok((topic, _)) = self.records.try_recv()
            {
                log::warn!("Not sent: the record on `{topic}`: {error}");
            }
            std::thread::sleep(RECONNECT_PAUSE);
        }
    }

    async fn serve(&self, client_id: &str) -> Result<(), ClientError> {
        let (mut client, ack) = BrokerDialer::new(&self.session).connect(self.connect(client_id)).await?;
        client.send(&[self.subscribe()]).await?;

        // One request is in flight at a time, so one packet id suffices.
        let mut is_idle = false;
        loop {
            let record = async move {
                if !is_idle {
                    std::future::pending::<()>().await;
                }
                Ok(self.records.recv().await.map_or(ConsoleInput::Closed, ConsoleInput::Record))
            };

            match smol::future::or(record, async { client.receive().await.map(ConsoleInput::Packet) }).await?
            {
                ConsoleInput::Closed => return Ok(()),
                ConsoleInput::Record((topic, payload)) => {
                    is_idle = ack.qos_max == Qos::AtMostOnce;
                    // Uses QoS 1 at the node's own listener, because `status` would warn of QoS 2 in a clean
                    // session.
                    let qos = if self.is_at_node { Qos::AtLeastOnce } else { ack.qos_max };
                    client.send(&[Packet::Publish(Publish::new(topic, payload, qos))]).await?;
                }
                ConsoleInput::Packet(packet) => match packet {
                    Packet::Publish(record) => (self.on_record)(&record),
                    Packet::PubAck { reason: REFUSED.., .. } | Packet::PubRec { reason: REFUSED.., .. } => {
                        log::warn!("the broker refused the record; check that its ACL allows this topic");
                        is_idle = true;
                    }
                    Packet::PubRec { id, .. } => client.send(&[Packet::PubRel { id, reason: 0 }]).await?,
                    Packet::SubAck { .. } | Packet::PubAck { .. } | Packet::PubComp { .. } => is_idle = true,
                    _ => {}
                },
            }
        }
    }

    fn connect(&self, client_id: &str) -> Connect {
        let connect = Connect::from_session(&self.session, client_id.to_owned());
        Connect { packet_bytes_max: Some(PACKET_BYTES_MAX), ..connect.clean() }
    }

    fn subscribe(&self) -> Packet {
        let filter = |filter| Filter { filter, qos: Qos::AtMostOnce, retain_handling: RetainHandling::Never };
        Packet::Subscribe { id: 1, filters: self.filters.iter().cloned().map(filter).collect() }
    }
}

/// Ends the session that the broker keeps for an ingress or egress of the node with this `identity`.
pub(crate) fn end_session(
    session: &DeclaredSettings<SessionConfig>,
    identity: u64,
) -> Result<(), ClientError> {
    let connect = Connect::from_session(session, session.client_id_of(identity));
    smol::block_on(BrokerDialer::new(session).end_session(connect))
}
