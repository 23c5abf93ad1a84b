//! Examines a broker, with the module's settings and a separate client id.
//!
//! `doctor` connects as the node's MQTT session would, to see what the broker grants, and reads `$SYS` if
//! allowed. For an ingress it sends itself two records, to test whether the broker queues QoS 0. Finally it
//! connects with a clean start, which removes its session.
//!
//! The client id is new, so the broker has no session for it. If the broker reports a session anyway, it has
//! replaced the client id with the user name, and the session belongs to the node. `doctor` then disconnects
//! at once.

use std::time::{Duration, Instant};

use fogfun_module::DeclaredSettings;
use fogfun_mqtt::codec::{ConnAck, Connect, Filter, Packet, Publish, RetainHandling};
use fogfun_mqtt::config::{Qos, Role, SessionConfig};
use smol::Timer;

use crate::connections::mqtt_client::{BrokerClient, BrokerDialer, ClientError};

/// How long to wait for the broker's `$SYS` topics. They are retained, so they arrive at once or not at all.
const SYS_TIME_MAX: Duration = Duration::from_secs(2);
/// If `doctor` is interrupted, the broker discards its session after this time.
const SESSION_TIME_MAX: Duration = Duration::from_secs(60);
const DROPPED: &str = "$SYS/broker/publish/messages/dropped";
const VERSION: &str = "$SYS/broker/version";

#[derive(Clone, Debug, PartialEq)]
pub struct BrokerFacts {
    /// The reply to CONNECT, which may be a refusal.
    pub ack: ConnAck,
    /// The broker's name and version, if `$SYS` has them.
    pub version: Option<String>,
    /// PUBLISH packets that the broker has dropped since its start, if `$SYS` has the count.
    pub dropped: Option<u64>,
    /// Whether the broker queues QoS 0 records for a disconnected ingress; `None` if that could not be
    /// tested.
    pub keeps_qos_0: Option<bool>,
}

pub fn probe(session: &DeclaredSettings<SessionConfig>) -> Result<BrokerFacts, ClientError> {
    smol::block_on(examine(session)).or_else(|error| match error {
        ClientError::Refused(_, ack) => {
            Ok(BrokerFacts { ack, version: None, dropped: None, keeps_qos_0: None })
        }
        error => Err(error),
    })
}

async fn examine(session: &DeclaredSettings<SessionConfig>) -> Result<BrokerFacts, ClientError> {
    let dialer = BrokerDialer::new(session);
    let name = format!("doctor-{:08x}", fastrand::u32(..));
    let (mut client, ack) = dialer.connect(connect(session, &name)).await?;
    if ack.session_present {
        client.disconnect().await;
        return Ok(BrokerFacts { ack, version: None, dropped: None, keeps_qos_0: None });
    }
    let (version, dropped) = read_sys(&mut client).await.unwrap_or_default();
    client.disconnect().await;
    let keeps_qos_0 = match session.role {
        Role::Ingress { .. } => keeps_qos_0(session, &name).await.unwrap_or_default(),
        Role::Egress(_) => None,
    };
    dialer.end_session(connect(session, &name)).await?;
    Ok(BrokerFacts { ack, version, dropped, keeps_qos_0 })
}

fn connect(session: &SessionConfig, name: &str) -> Connect {
    Connect::from_session(session, format!("{}-{name}", session.client_id_of(u64::from(std::process::id()))))
}

async fn read_sys(client: &mut BrokerClient) -> Result<(Option<String>, Option<u64>), ClientError> {
    let filter = |name: &str| Filter {
        filter: name.to_owned(),
        qos: Qos::AtMostOnce,
        retain_handling: RetainHandling::Always,
    };
    client.send(&[Packet::Subscribe { id: 1, filters: vec![filter(DROPPED), filter(VERSION)] }]).await?;

    let mut version = None;
    let mut dropped = None;
    let begin = Instant::now();
    while (version.is_none() || dropped.is_none()) && begin.elapsed() < SYS_TIME_MAX {
        // The broker may not publish both topics, so the reply to a ping ends the wait.
        client.send(&[Packet::PingReq]).await?;
        let is_allowed = client.wait_for(|packet| match packet {
            Packet::Publish(publish) => {
                let text = String::from_utf8_lossy(&publish.payload).into_owned();
                match &*publish.topic {
                    topic if topic == DROPPED.as_bytes() => dropped = text.trim().parse().ok(),
                    topic if topic == VERSION.as_bytes() => version = Some(text),
                    _ => {}
                }
                None
            }
            Packet::SubAck { reasons, .. } if reasons.iter().all(|reason| *reason >= 0x80) => Some(false),
            Packet::PingResp => Some(true),
            _ => None,
        });
        if !is_allowed.await? {
            break;
        }
        Timer::after(SYS_TIME_MAX / 10).await;
    }
    Ok((version, dropped))
}

/// Subscribes, disconnects, publishes one record with QoS 0 and one with QoS 1, and checks which of them the
/// broker queued. Returns `None` if even the second is missing: the broker does not allow the topic.
async fn keeps_qos_0(
    session: &DeclaredSettings<SessionConfig>,
    name: &str,
) -> Result<Option<bool>, ClientError> {
    let dialer = BrokerDialer::new(session);
    let topic = format!("$fogfun/doctor/{}", std::process::id());
    let resume = connect(session, name).resuming(SESSION_TIME_MAX);
    let (mut away, _) = dialer.connect(resume.clone()).await?;
    let filter =
        Filter { filter: topic.clone(), qos: Qos::AtLeastOnce, retain_handling: RetainHandling::Never };
    away.send(&[Packet::Subscribe { id: 1, filters: vec![filter] }]).await?;
    away.wait_for(|packet| matches!(packet, Packet::SubAck { .. }).then_some(())).await?;
    away.disconnect().await;

    let (mut device, _) = dialer.connect(connect(session, "doctor-device").clean()).await?;
    let record = |qos| Packet::Publish(Publish::new(topic.clone(), "", qos));
    device.send(&[Qos::AtMostOnce, Qos::AtLeastOnce].map(record)).await?;
    device.wait_for(|packet| matches!(packet, Packet::PubAck { .. }).then_some(())).await?;
    device.disconnect().await;

    let (mut back, _) = dialer.connect(resume).await?;
    back.send(&[Packet::PingReq]).await?;
    let mut is_kept = false;
    let verdict = |packet| match packet {
        Packet::Publish(publish) => {
            is_kept |= publish.qos == Qos::AtMostOnce;
            (publish.qos != Qos::AtMostOnce).then_some(Some(is_kept))
        }
        Packet::PingResp => Some(None),
        _ => None,
    };
    back.wait_for(verdict).await
}

#[cfg(test)]
mod tests {
    use fogfun_mqtt::config::Protocol;

    use super::*;
    use crate::connections::mqtt_client::tests::{MockBroker, RESUMED, run};

    #[test]
    fn a_session_that_is_found_is_left_alone() {
        let mock = MockBroker::new(Protocol::V5);
        let module = mock.module(&["me"]);
        let examined = std::thread::spawn(move || probe(&module.at_brokers[0]));
        // The mock answers one login, so a second one, with a clean start, would fail the examination.
        let connect = run(mock.answer(RESUMED)).1;
        assert!(!connect.clean_start && connect.session_expiry_seconds > 0);
        assert!(examined.join().unwrap().unwrap().ack.session_present);
    }
}
