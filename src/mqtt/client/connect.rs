//! Builds the CONNECT of every MQTT client of FogFun.

use std::time::Duration;

use fogfun_core::value::credentials::Secret;

use crate::codec::Connect;
use crate::config::{Protocol, SessionConfig};

impl Connect {
    /// Builds a CONNECT with Clean Start and no login. The broker discards its session at the disconnect.
    pub fn new(protocol: Protocol, client_id: String) -> Self {
        Self {
            protocol,
            client_id,
            clean_start: true,
            keep_alive_seconds: 60,
            session_expiry_seconds: 0,
            receive_maximum: u16::MAX,
            // Mosquitto silently drops a packet above the client's maximum but never frees its in-flight
            // slot, so after Receive Maximum such packets nothing arrives any more. A client that resumes a
            // session must therefore announce no maximum, and skip oversized packets itself.
            packet_bytes_max: None,
            topic_alias_maximum: 0,
            login: None,
            run_id: None,
        }
    }

    /// Builds a CONNECT that resumes the session of `client_id`, with the settings and the login of an
    /// ingress or egress.
    pub fn from_session(config: &SessionConfig, client_id: String) -> Self {
        Self { receive_maximum: config.receive_maximum, ..Self::new(config.broker.protocol, client_id) }
            .with_login(config.user.as_deref(), config.password.as_ref())
            .with_keep_alive(config.keep_alive)
            .resuming(config.session_expiry)
    }

    pub fn with_login(self, user: Option<&str>, password: Option<&Secret>) -> Self {
        Self { login: user.map(|user| (user.to_owned(), String::new())), ..self }.with_password(password)
    }

    /// Replaces the password, if there is a newer one. A password without a user is not sent.
    pub fn with_password(mut self, newer: Option<&Secret>) -> Self {
        if let (Some((_, password)), Some(newer)) = (&mut self.login, newer) {
            password.clone_from(&newer.0);
        }
        self
    }

    pub fn with_keep_alive(self, keep_alive: Duration) -> Self {
        Self { keep_alive_seconds: u16::try_from(keep_alive.as_secs()).unwrap_or(u16::MAX), ..self }
    }

    /// Asks the broker to resume the existing session, and to keep it for `expiry` after the disconnect.
    pub fn resuming(self, expiry: Duration) -> Self {
        let session_expiry_seconds = u32::try_from(expiry.as_secs()).unwrap_or(u32::MAX);
        Self { clean_start: false, session_expiry_seconds, ..self }
    }

    /// Asks the broker to discard the existing session, and to keep none after the disconnect.
    pub fn clean(self) -> Self {
        Self { clean_start: true, session_expiry_seconds: 0, ..self }
    }
}
