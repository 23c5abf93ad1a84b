//! Encodes CONNECT, CONNACK, SUBSCRIBE and UNSUBSCRIBE, and decodes CONNACK, through rumqttc's types.

use bytes::BytesMut;
use rumqttc::mqttbytes::{QoS as QosV4, qos as qos_v4, v4};
use rumqttc::v5::mqttbytes::{QoS as QosV5, qos as qos_v5, v5};

use super::{
    CodecError, ConnAck, DECLARED_PROPERTY, Filter, Packet, RECEIVE_MAXIMUM_V311, REPORT_PROPERTY,
    REPORT_TOPIC, RUN_ID_PROPERTY, RetainHandling, Will, malformed,
};
use crate::config::{Protocol, Qos};

/// Parses `frame`, a whole packet whose body begins at `start`. Any packet but CONNACK is an error.
pub(super) fn read(mut frame: BytesMut, start: usize, protocol: Protocol) -> Result<Packet, CodecError> {
    // Read a CONNACK's reason code directly: rumqttc exposes only its name, not its number.
    let reason = frame.get(start + 1).copied().unwrap_or(0);
    match protocol {
        // A broker without MQTT 5 answers with a 3.1.1 CONNACK, which has no properties.
        Protocol::V5 if frame.first() == Some(&CONNACK) && frame.len() == start + 2 => {
            from_v4(v4::Packet::read(&mut frame, usize::MAX).map_err(malformed)?, reason)
        }
        Protocol::V5 => from_v5(v5::Packet::read(&mut frame, None).map_err(malformed)?, reason),
        Protocol::V311 => from_v4(v4::Packet::read(&mut frame, usize::MAX).map_err(malformed)?, reason),
    }
}

/// Appends the packet, or nothing if rumqttc cannot encode it.
pub(super) fn write(packet: &Packet, will: Option<Will<'_>>, protocol: Protocol, out: &mut BytesMut) {
    let start = out.len();
    let is_written = match protocol {
        Protocol::V5 => to_v5(packet, will).is_some_and(|packet| packet.write(out, None).is_ok()),
        Protocol::V311 => to_v4(packet, will).is_some_and(|packet| packet.write(out, usize::MAX).is_ok()),
    };
    if !is_written {
        out.truncate(start);
    }
}

/// The first byte of a CONNACK.
const CONNACK: u8 = 0x20;

fn from_v5(packet: v5::Packet, reason: u8) -> Result<Packet, CodecError> {
    Ok(match packet {
        v5::Packet::ConnAck(ack) => {
            let properties = ack.properties.as_ref();
            Packet::ConnAck(ConnAck {
                session_present: ack.session_present,
                reason,
                receive_maximum: properties.and_then(|found| found.receive_max),
                qos_max: properties.and_then(|found| found.max_qos).map_or(Qos::ExactlyOnce, qos_from),
                retain_available: properties.and_then(|found| found.retain_available) != Some(0),
                subscription_ids_available: properties
                    .and_then(|found| found.subscription_identifiers_available)
                    != Some(0),
                packet_bytes_max: properties.and_then(|found| found.max_packet_size),
                session_expiry_seconds: properties.and_then(|found| found.session_expiry_interval),
                keep_alive_seconds: properties.and_then(|found| found.server_keep_alive),
                wants_reports: properties
                    .is_some_and(|found| found.user_properties.contains(&report_property())),
                is_declared: properties
                    .is_some_and(|found| found.user_properties.contains(&declared_property())),
            })
        }
        _ => return Err(malformed("an unsupported packet type")),
    })
}

fn from_v4(packet: v4::Packet, reason: u8) -> Result<Packet, CodecError> {
    Ok(match packet {
        v4::Packet::ConnAck(ack) => Packet::ConnAck(ConnAck {
            session_present: ack.session_present,
            reason,
            receive_maximum: Some(RECEIVE_MAXIMUM_V311),
            qos_max: Qos::ExactlyOnce,
            retain_available: true,
            subscription_ids_available: false,
            packet_bytes_max: None,
            session_expiry_seconds: None,
            keep_alive_seconds: None,
            wants_reports: false,
            is_declared: false,
        }),
        _ => return Err(malformed("an unsupported packet type")),
    })
}

fn qos_from(number: u8) -> Qos {
    Qos::from_number(number).unwrap_or(Qos::ExactlyOnce)
}

fn to_v5(packet: &Packet, will: Option<Will<'_>>) -> Option<v5::Packet> {
    Some(match packet {
        Packet::Connect(connect) => {
            let mut properties = v5::ConnectProperties::new();
            properties.session_expiry_interval = Some(connect.session_expiry_seconds);
            properties.receive_maximum = Some(connect.receive_maximum);
            properties.max_packet_size = connect.packet_bytes_max;
            properties.topic_alias_max = Some(connect.topic_alias_maximum);
            if let Some(run_id) = &connect.run_id {
                properties.user_properties.push((RUN_ID_PROPERTY.to_owned(), run_id.clone()));
            }
            let packet = v5::Connect {
                keep_alive: connect.keep_alive_seconds,
                client_id: connect.client_id.clone(),
                clean_start: connect.clean_start,
                properties: Some(properties),
            };
            let login = connect.login.clone().map(|(username, password)| v5::Login { username, password });
            let will =
                will.map(|will| v5::LastWill::new(will.topic, will.payload, QosV5::AtMostOnce, true, None));
            v5::Packet::Connect(packet, will, login)
        }
        Packet::ConnAck(ack) => v5::Packet::ConnAck(connack_to_v5(ack)),
        Packet::Subscribe { id, filters } => v5::Packet::Subscribe(v5::Subscribe {
            pkid: *id,
            filters: filters.iter().map(filter_to_v5).collect::<Option<_>>()?,
            properties: None,
        }),
        Packet::SubscribeIdentified { id, filters, identifier } => v5::Packet::Subscribe(v5::Subscribe {
            pkid: *id,
            filters: filters.iter().map(filter_to_v5).collect::<Option<_>>()?,
            properties: Some(v5::SubscribeProperties {
                id: Some(*identifier as usize),
                user_properties: Vec::new(),
            }),
        }),
        Packet::Unsubscribe { id, filters } => {
            v5::Packet::Unsubscribe(v5::Unsubscribe { pkid: *id, filters: filters.clone(), properties: None })
        }
        _ => return None,
    })
}

fn report_property() -> (String, String) {
    (REPORT_PROPERTY.to_owned(), REPORT_TOPIC.to_owned())
}

fn declared_property() -> (String, String) {
    DECLARED_PROPERTY.map(str::to_owned).into()
}

fn connack_to_v5(ack: &ConnAck) -> v5::ConnAck {
    use v5::ConnectReturnCode as Code;
    v5::ConnAck {
        session_present: ack.session_present,
        code: match ack.reason {
            0 => Code::Success,
            0x85 => Code::ClientIdentifierNotValid,
            0x86 => Code::BadUserNamePassword,
            0x87 => Code::NotAuthorized,
            0x89 => Code::ServerBusy,
            _ => Code::UnspecifiedError,
        },
        properties: Some(v5::ConnAckProperties {
            session_expiry_interval: ack.session_expiry_seconds,
            receive_max: ack.receive_maximum,
            max_qos: (ack.qos_max != Qos::ExactlyOnce).then_some(ack.qos_max as u8),
            retain_available: (!ack.retain_available).then_some(0),
            max_packet_size: ack.packet_bytes_max,
            assigned_client_identifier: None,
            topic_alias_max: None,
            reason_string: None,
            user_properties: [
                ack.is_declared.then(declared_property),
                ack.wants_reports.then(report_property),
            ]
            .into_iter()
            .flatten()
            .collect(),
            wildcard_subscription_available: None,
            subscription_identifiers_available: (!ack.subscription_ids_available).then_some(0),
            shared_subscription_available: None,
            server_keep_alive: ack.keep_alive_seconds,
            response_information: None,
            server_reference: None,
            authentication_method: None,
            authentication_data: None,
        }),
    }
}

fn filter_to_v5(filter: &Filter) -> Option<v5::Filter> {
    let mut packet = v5::Filter::new(filter.filter.clone(), qos_v5(filter.qos as u8)?);
    packet.retain_forward_rule = match filter.retain_handling {
        RetainHandling::Always => v5::RetainForwardRule::OnEverySubscribe,
        RetainHandling::WhenNew => v5::RetainForwardRule::OnNewSubscribe,
        RetainHandling::Never => v5::RetainForwardRule::Never,
    };
    Some(packet)
}

fn to_v4(packet: &Packet, will: Option<Will<'_>>) -> Option<v4::Packet> {
    use v4::ConnectReturnCode as Code;
    Some(match packet {
        Packet::Connect(connect) => v4::Packet::Connect(v4::Connect {
            protocol: rumqttc::Protocol::V4,
            keep_alive: connect.keep_alive_seconds,
            client_id: connect.client_id.clone(),
            clean_session: connect.clean_start,
            last_will: will.map(|will| v4::LastWill::new(will.topic, will.payload, QosV4::AtMostOnce, true)),
            login: connect.login.clone().map(|(username, password)| v4::Login { username, password }),
        }),
        Packet::ConnAck(ack) => v4::Packet::ConnAck(v4::ConnAck {
            session_present: ack.session_present,
            code: match ack.reason {
                0 => Code::Success,
                4 => Code::BadUserNamePassword,
                5 => Code::NotAuthorized,
                _ => Code::ServiceUnavailable,
            },
        }),
        Packet::Subscribe { id, filters } => v4::Packet::Subscribe(v4::Subscribe {
            pkid: *id,
            filters: filters.iter().map(filter_to_v4).collect::<Option<_>>()?,
        }),
        Packet::Unsubscribe { id, filters } => {
            v4::Packet::Unsubscribe(v4::Unsubscribe { pkid: *id, topics: filters.clone() })
        }
        _ => return None,
    })
}

fn filter_to_v4(filter: &Filter) -> Option<v4::SubscribeFilter> {
    Some(v4::SubscribeFilter::new(filter.filter.clone(), qos_v4(filter.qos as u8).ok()?))
}
