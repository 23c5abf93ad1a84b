//! Limits that the broker has not announced, inferred from its behaviour. They are forgotten at a restart.
//!
//! MQTT 5 announces Receive Maximum and Maximum QoS in CONNACK, but some brokers omit one. MQTT 3.1.1 can
//! announce neither.
//!
//! | the broker | inferred limit |
//! |---|---|
//! | sends DISCONNECT 0x93, *receive maximum exceeded* (EMQX before 5.6, beyond 100) | a smaller window |
//! | sends DISCONNECT 0x9B, *QoS not supported* | QoS 1 |
//! | answers a QoS 2 PUBLISH with PUBACK (RabbitMQ) | QoS 1 |
//! | over 3.1.1, disconnects at every QoS 2 PUBLISH and never answered one (AWS IoT, Azure IoT Hub) | QoS 1 |
//! | ignores a QoS 2 PUBLISH of a shared session whose egresses no longer ask for QoS 2 (AWS IoT) | QoS 1 |

use super::BrokerLimits;
use crate::codec::RECEIVE_MAXIMUM_V311;
use crate::config::{Protocol, Qos};

#[derive(Debug)]
pub(super) struct LearnedLimits {
    window: u64,
    qos_max: Qos,
    /// Whether the lowered QoS is a guess that no PUBACK has confirmed yet.
    is_guess: bool,
    /// Whether the broker has ever answered a QoS 2 PUBLISH with PUBREC.
    takes_exactly_once: bool,
}

impl Default for LearnedLimits {
    fn default() -> Self {
        Self { window: u64::MAX, qos_max: Qos::ExactlyOnce, is_guess: false, takes_exactly_once: false }
    }
}

impl LearnedLimits {
    /// Returns the announced limits, lowered to the inferred ones.
    pub(super) fn limit(&self, peer: &BrokerLimits) -> BrokerLimits {
        BrokerLimits {
            window: peer.window.min(self.window),
            qos_max: peer.qos_max.min(self.qos_max),
            ..*peer
        }
    }

    /// Handles the reason code of a DISCONNECT. Returns whether it revealed a new limit.
    pub(super) fn on_disconnect(&mut self, reason: u8) -> bool {
        match reason {
            RECEIVE_MAXIMUM_EXCEEDED if self.window > 1 => {
                self.window = (self.window / 2).min(u64::from(RECEIVE_MAXIMUM_V311));
                true
            }
            QOS_NOT_SUPPORTED if self.qos_max == Qos::ExactlyOnce => {
                self.qos_max = Qos::AtLeastOnce;
                true
            }
            _ => false,
        }
    }

    /// Notes that the broker answered a PUBLISH of this QoS with PUBACK.
    pub(super) fn on_puback(&mut self, qos: Qos) {
        self.is_guess = false;
        if qos == Qos::ExactlyOnce {
            self.qos_max = Qos::AtLeastOnce;
        }
    }

    pub(super) fn on_pubrec(&mut self) {
        self.takes_exactly_once = true;
    }

    /// Returns whether the broker may be ignoring a PUBLISH of this QoS because it does not support QoS 2.
    pub(super) fn may_lack(&self, qos: Option<Qos>) -> bool {
        qos == Some(Qos::ExactlyOnce) && !self.takes_exactly_once
    }

    pub(super) fn give_up_exactly_once(&mut self) {
        self.qos_max = Qos::AtLeastOnce;
    }

    /// Called when the broker disconnects every time one record is sent with `qos`. Returns whether the QoS
    /// may be the cause; the record is then retried with QoS 1. If that fails too, the record is the cause
    /// and QoS 2 is restored.
    pub(super) fn try_lower_qos(&mut self, protocol: Protocol, qos: Option<Qos>) -> bool {
        if std::mem::take(&mut self.is_guess) {
            self.qos_max = Qos::ExactlyOnce;
            return false;
        }
        self.is_guess =
            protocol == Protocol::V311 && !self.takes_exactly_once && qos == Some(Qos::ExactlyOnce);
        if self.is_guess {
            self.qos_max = Qos::AtLeastOnce;
        }
        self.is_guess
    }
}

/// MQTT 5 reason codes.
const RECEIVE_MAXIMUM_EXCEEDED: u8 = 0x93;
const QOS_NOT_SUPPORTED: u8 = 0x9B;
