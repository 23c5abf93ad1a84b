//! The MQTT client for everything but records: metrics, `doctor`, `dev`, probes, and ending former sessions.
//!
//! A `BrokerClient` is one connection after its CONNACK. Unlike a [session](fogfun_mqtt::client::session) it
//! stores nothing, acknowledges nothing by itself, and leaves reconnecting to its caller.
//!
//! Invariants:
//! - Every login reads the password file again, so a corrected password needs no restart.
//! - Every wait has a timeout: the dialer's timeout for an answer, and otherwise the keep alive.
//! - Memory is bounded: a packet above the maximum size is skipped.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use fogfun_module::DeclaredSettings;
use fogfun_mqtt::client::reason::{describe_connack, describe_reason};
use fogfun_mqtt::codec::{self, CodecError, ConnAck, Connect, Packet, Will};
use fogfun_mqtt::config::{BrokerConfig, Protocol, SessionConfig};
use fogfun_mqtt::listener::ListenerConfig;

use super::dial::ConnectError;
use super::network::{open, read_password};
use super::stream::Stream;
use super::timeout::timeout;
use super::tls::TlsError;

/// The largest packet that is read, unless CONNECT announces another maximum.
const PACKET_BYTES_MAX: u32 = 64 * 1024;
const READ_BYTES: usize = 4 * 1024;
/// The keep alive that the client uses if neither CONNECT nor CONNACK asks for one.
const KEEP_ALIVE: Duration = Duration::from_secs(60);
/// How long a broker may take to answer while an operator or another board waits.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// The lowest reason code that means failure.
pub const REFUSED: u8 = 0x80;

/// Why a connection failed, or ended.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the broker closed the connection")]
    Closed,
    #[error("the broker does not answer")]
    Silent,
    /// CONNACK refuses the login.
    #[error("{}", describe_connack(*.0, .1.reason))]
    Refused(Protocol, ConnAck),
    /// The broker sent a DISCONNECT or a negative acknowledgement with this reason code.
    #[error("{}", describe_reason(*.0))]
    Reason(u8),
    #[error("expected CONNACK, got {0}")]
    Unexpected(&'static str),
    #[error(transparent)]
    Codec(#[from] CodecError),
}

impl ClientError {
    /// Returns the address that accepted no connection, if that is the error.
    pub fn unreachable_address(&self) -> Option<SocketAddr> {
        let Self::Io(error) = self else { return None };
        error.get_ref()?.downcast_ref::<ConnectError>().map(|error| error.address)
    }

    /// Returns whether the TLS handshake failed.
    pub fn is_tls(&self) -> bool {
        let Self::Io(error) = self else { return false };
        matches!(error.get_ref().and_then(|inner| inner.downcast_ref()), Some(TlsError::Handshake(_)))
    }
}

/// Returns `session` with the address at which a client on this machine reaches `listener`.
pub fn as_client_of(
    listener: &ListenerConfig,
    session: &DeclaredSettings<SessionConfig>,
) -> DeclaredSettings<SessionConfig> {
    let address = listener.address.filter(|address| !address.is_unspecified());
    let mut session = session.clone();
    let broker = &mut Arc::make_mut(&mut session.config).broker;
    broker.host = address.unwrap_or(Ipv4Addr::LOCALHOST.into()).to_string();
    broker.port = listener.port;
    broker.tls = None;
    session
}

/// How to reach a broker.
#[derive(Clone, Copy)]
pub struct BrokerDialer<'a> {
    pub(crate) broker: &'a BrokerConfig,
    pub(crate) password_file: Option<&'a Path>,
    pub(crate) answer_time_max: Duration,
}

impl<'a> BrokerDialer<'a> {
    pub fn new(session: &'a DeclaredSettings<SessionConfig>) -> Self {
        Self {
            broker: &session.broker,
            password_file: session.password_file(),
            answer_time_max: ANSWER_TIME_MAX,
        }
    }

    pub async fn connect(self, connect: Connect) -> Result<(BrokerClient, ConnAck), ClientError> {
        self.connect_with_will(connect, None).await
    }

    /// Opens a connection, and waits until the broker has accepted the login.
    pub(crate) async fn connect_with_will(
        self,
        connect: Connect,
        will: Option<Will<'_>>,
    ) -> Result<(BrokerClient, ConnAck), ClientError> {
        let stream = open(self.broker).await?;
        let connect =
            connect.with_password(read_password(self.password_file.map(Path::to_owned)).await.as_ref());
        let mut bytes = BytesMut::new();
        codec::write_connect(&connect, will, &mut bytes);

        let mut client = BrokerClient {
            stream,
            protocol: connect.protocol,
            packet_bytes_max: connect.packet_bytes_max.unwrap_or(PACKET_BYTES_MAX),
            answer_time_max: self.answer_time_max,
            keep_alive: KEEP_ALIVE,
            // Delay the first PINGREQ beyond the timeout for CONNACK, so that none is sent before it.
            ping_due: Instant::now() + self.answer_time_max + KEEP_ALIVE,
            is_pinged: false,
            outgoing: VecDeque::new(),
            received: BytesMut::new(),
            skipping: 0,
        };

        client.write(bytes).await?;
        let ack = match client.wait_for(Some).await? {
            Packet::ConnAck(ack) if ack.reason == 0 => ack,
            Packet::ConnAck(ack) => return Err(ClientError::Refused(connect.protocol, ack)),
            other => return Err(ClientError::Unexpected(other.name())),
        };

        if let seconds @ 1.. = ack.keep_alive_seconds.unwrap_or(connect.keep_alive_seconds) {
            client.keep_alive = Duration::from_secs(seconds.into());
        }
        client.stream.follow_keep_alive(client.keep_alive);
        client.ping_due = Instant::now() + client.keep_alive / 2;
        Ok((client, ack))
    }

    /// Resumes the broker's session for the client id of `connect`. If there is none, returns `None` and
    /// removes the empty session that the login has created, because a node would later mistake it for its
    /// real session.
    pub(crate) async fn take_over(self, connect: Connect) -> Result<Option<BrokerClient>, ClientError> {
        let (client, ack) = self.connect(connect.clone()).await?;
        if ack.session_present {
            return Ok(Some(client));
        }
        client.disconnect().await;
        self.end_session(connect).await.map(|()| None)
    }

    /// Logs in with a clean start and disconnects, which leaves no session for the client id of `connect`.
    pub async fn end_session(self, connect: Connect) -> Result<(), ClientError> {
        self.connect(connect.clean()).await?.0.disconnect().await;
        Ok(())
    }
}

/// A connection to a broker. Dropping it closes the socket without DISCONNECT, which triggers the will.
pub struct BrokerClient {
    stream: Stream,
    protocol: Protocol,
    packet_bytes_max: u32,
    answer_time_max: Duration,
    keep_alive: Duration,
    ping_due: Instant,
    /// Whether nothing has arrived since the last PINGREQ.
    is_pinged: bool,
    /// Encoded packets that are not written yet. They stay here if a send is cancelled.
    outgoing: VecDeque<Bytes>,
    received: BytesMut,
    /// How many more bytes of an oversized packet must be read and discarded.
    skipping: usize,
}

impl BrokerClient {
    /// Returns once the socket has accepted all of `packets`.
    pub async fn send(&mut self, packets: &[Packet]) -> Result<(), ClientError> {
        let mut bytes = BytesMut::new();
        packets.iter().for_each(|packet| codec::write(packet, self.protocol, &mut bytes));
        self.write(bytes).await
    }

    /// Waits for the next packet, and keeps the connection alive meanwhile. Cancelling loses nothing.
    pub async fn receive(&mut self) -> Result<Packet, ClientError> {
        loop {
            if !self.is_pinged && self.ping_due <= Instant::now() {
                self.is_pinged = true;
                self.ping_due = Instant::now() + self.keep_alive / 2;
                self.send(&[Packet::PingReq]).await?;
            }
            let skipped = self.skipping.min(self.received.len());
            self.received.advance(skipped);
            self.skipping -= skipped;
            match codec::read(&mut self.received, self.protocol, self.packet_bytes_max) {
                Ok(Some(Packet::Disconnect { reason })) => return Err(ClientError::Reason(reason)),
                Ok(Some(packet)) => return Ok(packet),
                Ok(None) => self.read().await?,
                Err(CodecError::TooLarge { bytes, .. }) => self.skipping = bytes,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Like [`receive`](Self::receive), but returns `None` from `deadline` on.
    pub(crate) async fn receive_until(&mut self, deadline: Instant) -> Result<Option<Packet>, ClientError> {
        match deadline.checked_duration_since(Instant::now()) {
            Some(left) => timeout(left, self.receive()).await.transpose(),
            None => Ok(None),
        }
    }

    /// Discards packets until `answer` recognises one.
    pub(crate) async fn wait_for<T>(
        &mut self,
        mut answer: impl FnMut(Packet) -> Option<T>,
    ) -> Result<T, ClientError> {
        let deadline = Instant::now() + self.answer_time_max;
        loop {
            if let Some(answer) = answer(self.receive_until(deadline).await?.ok_or(ClientError::Silent)?) {
                return Ok(answer);
            }
        }
    }

    /// Returns whether the connection ends within `time`, as it does when another client takes the client id
    /// back. Records are not acknowledged, so the broker sends them again.
    pub(crate) async fn wait_for_takeover(mut self, time: Duration) -> bool {
        let deadline = Instant::now() + time;
        loop {
            match self.receive_until(deadline).await {
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(_) => return true,
            }
        }
        self.disconnect().await;
        false
    }

    pub(crate) async fn disconnect(mut self) {
        // A failure means that the connection has ended already.
        let _ended = self.send(&[Packet::Disconnect { reason: 0 }]).await;
        self.stream.finish();
    }

    async fn write(&mut self, bytes: BytesMut) -> Result<(), ClientError> {
        self.outgoing.extend((!bytes.is_empty()).then(|| bytes.freeze()));
        Ok(timeout(self.keep_alive, self.stream.write_all(&mut self.outgoing))
            .await
            .ok_or(ClientError::Silent)??)
    }

    /// Waits until bytes arrive, or the next PINGREQ is due.
    async fn read(&mut self) -> Result<(), ClientError> {
        let mut chunk = [0; READ_BYTES];
        let left = self.ping_due.saturating_duration_since(Instant::now());
        match timeout(left, self.stream.read(&mut chunk)).await.transpose()? {
            Some(0) => return Err(ClientError::Closed),
            Some(count) => self.received.extend_from_slice(chunk.get(..count).unwrap_or_default()),
            None if self.is_pinged => return Err(ClientError::Silent),
            None => {}
        }
        self.is_pinged = false;
        Ok(())
    }
}

#[cfg(test)]
pub mod tests;
