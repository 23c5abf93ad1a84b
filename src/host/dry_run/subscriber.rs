//! The MQTT client through which an ingress of a dry run receives real records.
//!
//! It uses the ingress's login, but a separate client id and a clean session. It subscribes with QoS 0, so
//! the broker never queues a record for it. It publishes nothing, and has no will.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::connector::io::{ConnectorIndex, DriverMessage};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_module::DeclaredSettings;
use fogfun_mqtt::codec::{ConnAck, Connect, Filter, Packet, RetainHandling};
use fogfun_mqtt::config::{Qos, SessionConfig};
use fogfun_mqtt::routes::{self, WidestFilter};
use fogfun_process::inbox::Inbox;

use super::stand_in::SubscriberState;
use crate::connections::mqtt_client::{BrokerDialer, ClientError, REFUSED};
use crate::event::ShellEvent;

const RECONNECT_PAUSE: Duration = Duration::from_secs(1);
/// The codes of CONNACK for "bad user name or password" and "not authorized", in MQTT 3.1.1 and 5.
const LOGIN_REFUSALS: [u8; 4] = [0x04, 0x05, 0x86, 0x87];

pub(super) struct Subscriber {
    index: ConnectorIndex,
    session: DeclaredSettings<SessionConfig>,
    inbox: Arc<Inbox<ShellEvent>>,
    has_subscribed: bool,
    /// The last failure that was logged since the last subscription.
    reported: Option<String>,
}

impl Subscriber {
    pub(super) fn new(
        index: ConnectorIndex,
        session: DeclaredSettings<SessionConfig>,
        inbox: Arc<Inbox<ShellEvent>>,
    ) -> Self {
        Self { index, session, inbox, has_subscribed: false, reported: None }
    }

    /// Runs on this thread until the process ends, and reconnects after failures.
    pub(super) fn run(mut self) {
        let client_id = format!("fogfun-dry-{:08x}", fastrand::u32(..));
        loop {
            let Err(error) = smol::block_on(self.listen(&client_id));
            let error = with_remedy(&error);
            if self.reported.as_ref() != Some(&error) {
                let place = self.session.broker.place();
                log::warn!(
                    "`{}` receives only the records that you type, none from its broker: \
                    {place}: {error}",
                    self.session.name
                );
                self.reported = Some(error);
            }
            self.post(DriverMessage::new(SubscriberState::Failed));
            std::thread::sleep(RECONNECT_PAUSE);
        }
    }

    async fn listen(&mut self, client_id: &str) -> Result<Infallible, ClientError> {
        let connect = Connect::from_session(&self.session, client_id.to_owned()).clean();
        let connect = Connect { packet_bytes_max: Some(self.session.packet_bytes_max), ..connect };
        let (mut client, ack) = BrokerDialer::new(&self.session).connect(connect).await?;

        let session = self.session.clone();
        let filters = routes::filters(session.subscriptions());
        let requests: Vec<_> = filters.iter().zip(1..).map(|(it, id)| subscribe(it, id, &ack)).collect();
        client.send(&requests).await?;
        let mut unanswered = filters.len();

        // Pass retained records on only at the first connection. The real ingress keeps its subscription, so
        // it does not get them again after a reconnect.
        let takes_retained = !self.has_subscribed;
        // An ingress that exists only to own the MQTT session that a broker's connectors share may have no
        // topics, so no SUBACK will arrive.
        if filters.is_empty() {
            self.on_subscribed();
        }

        loop {
            match client.receive().await? {
                Packet::Publish(record) if takes_retained || !record.retain => {
                    self.post(DriverMessage::new(record))
                }
                Packet::SubAck { id, reasons } => {
                    let is_refused = reasons.iter().any(|reason| *reason >= REFUSED);
                    if is_refused && let Some(asked) = filters.get(usize::from(id).wrapping_sub(1)) {
                        let filter = asked.pattern.unshared_filter();
                        log::warn!("the broker refuses the subscription to `{filter}`; check its ACL");
                    }
                    unanswered = unanswered.saturating_sub(1);
                    if unanswered == 0 {
                        self.on_subscribed();
                    }
                }
                _ => {}
            }
        }
    }

    fn on_subscribed(&mut self) {
        self.has_subscribed = true;
        self.reported = None;
        self.post(DriverMessage::new(SubscriberState::Subscribed));
    }

    /// Sends a driver message to the ingress. Blocks while the inbox is full, which bounds the records in
    /// memory.
    fn post(&self, message: DriverMessage) {
        let group = KeyGroup::from_id(self.session.name.as_str());
        self.inbox.push_waiting(ShellEvent::DriverMessage { connector: self.index, group, message });
    }
}

/// Each filter needs a separate SUBSCRIBE, because a subscription identifier applies to a whole packet.
fn subscribe(widest: &WidestFilter<'_>, id: u16, ack: &ConnAck) -> Packet {
    let filters = vec![Filter {
        filter: widest.pattern.unshared_filter().to_owned(),
        qos: Qos::AtMostOnce,
        retain_handling: RetainHandling::Always,
    }];
    match widest.identifier {
        Some(identifier) if ack.subscription_ids_available => {
            Packet::SubscribeIdentified { id, filters, identifier }
        }
        _ => Packet::Subscribe { id, filters },
    }
}

fn with_remedy(error: &ClientError) -> String {
    match error {
        ClientError::Refused(_, answer) if LOGIN_REFUSALS.contains(&answer.reason) => {
            format!("{error}; give the ingress a `user` and `passwordFile` that this broker accepts")
        }
        _ => error.to_string(),
    }
}
