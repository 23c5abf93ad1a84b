//! The connection to one broker: it agrees on versions, logs in, and then carries one request at a time.

use std::sync::Arc;

use bytes::{Buf, BytesMut};
use embassy_time::{Duration, Instant};
use fogfun_core::backoff::Backoff;
use fogfun_core::connector::io::{ConnectTarget, ConnectionNumber, SocketRequest};
use fogfun_core::value::credentials::Secret;
use ring::digest::{SHA256, digest};

use super::config::{BrokerAddress, KafkaConfig};
use super::sasl::SaslExchange;
use super::wire::{DecodedResponse, PartitionRequestKind, Request, Response, code, describe};

pub(super) struct BrokerChannel {
    pub(super) address: BrokerAddress,
    /// Why the last connection to this broker failed. Cleared when a new connection is ready.
    pub(super) failure: Option<String>,
    /// How many connections to this broker have failed since its last answer.
    pub(super) failures: u32,
    /// The broker reads no request before this time, because the client is over a quota.
    pub(super) throttled_until: Option<Instant>,
    state: ChannelState,
}

enum ChannelState {
    Closed,
    /// Closed after a failure, until this time.
    Waiting(Instant),
    Open(Box<Connection>),
}

#[derive(Default)]
struct Connection {
    number: ConnectionNumber,
    versions: Vec<(i16, i16, i16)>,
    sasl: Option<SaslExchange>,
    is_ready: bool,
    /// When to replace the connection. The broker closes it at the first request after its login has expired.
    renew_at: Option<Instant>,
    /// The correlation id of the last request, which counts the requests.
    correlation: i32,
    asked: Option<RequestInFlight>,
    received: BytesMut,
}

struct RequestInFlight {
    request: Request,
    version: i16,
    /// When the request was sent, or when bytes of its answer last arrived.
    silent_since: Instant,
    deadline: Instant,
}

/// The settings and socket state that all broker connections of one connector share.
pub(super) struct ChannelContext {
    pub(super) config: Arc<KafkaConfig>,
    pub(super) password: Option<Secret>,
    pub(super) answer_bytes_max: usize,
    pub(super) seed: u64,
    pub(super) connections: u64,
    pub(super) requests: Vec<SocketRequest>,
}

/// A request, the error code of its answer, and the answer if one has arrived.
pub(super) type RequestOutcome = (Request, i16, Option<Response>);

impl BrokerChannel {
    pub(super) fn new(address: BrokerAddress) -> Self {
        Self { address, failure: None, failures: 0, throttled_until: None, state: ChannelState::Closed }
    }

    /// Whether a request may be sent now: the channel is idle, and the broker is not throttling it.
    pub(super) fn is_free(&self) -> bool {
        self.is_idle() && self.throttled_until.is_none()
    }

    /// Whether the channel is logged in, and has no request in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.connection().is_some_and(|connection| connection.is_ready && connection.asked.is_none())
    }

    /// Whether [`open`](Self::open) would connect.
    pub(super) fn is_closed(&self) -> bool {
        matches!(self.state, ChannelState::Closed)
    }

    /// Whether the connected broker knows a version of the request that this client knows too.
    pub(super) fn offers(&self, request: &Request) -> bool {
        let api = request.api();
        let mut versions = self.connection().into_iter().flat_map(|connection| &connection.versions);
        versions.any(|&(key, oldest, newest)| key == api.key && oldest <= api.newest && api.oldest <= newest)
    }

    pub(super) fn number(&self) -> Option<ConnectionNumber> {
        self.connection().map(|connection| connection.number)
    }

    pub(super) fn asked(&self) -> Option<&Request> {
        self.connection()?.asked.as_ref().map(|asked| &asked.request)
    }

    pub(super) fn silent_since(&self) -> Option<Instant> {
        self.connection()?.asked.as_ref().map(|asked| asked.silent_since)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.connection().map_or(0, |connection| connection.received.len())
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let of_state = match &self.state {
            ChannelState::Closed => None,
            ChannelState::Waiting(until) => Some(*until),
            ChannelState::Open(connection) => {
                connection.asked.as_ref().map(|asked| asked.deadline).or(connection.renew_at)
            }
        };
        of_state.into_iter().chain(self.throttled_until).min()
    }

    /// Handles the timeout that is due. If this or any other method returns an error, the caller must close
    /// the connection.
    pub(super) fn handle_timeout(
        &mut self,
        now: Instant,
        sockets: &mut ChannelContext,
    ) -> Result<(), String> {
        if self.throttled_until.take_if(|until| *until <= now).is_some() {
            return Ok(());
        }
        if self.asked().is_some() {
            return Err(self.explain("the broker does not answer"));
        }
        self.close(sockets);
        Ok(())
    }

    pub(super) fn open(&mut self, sockets: &mut ChannelContext) {
        if !self.is_closed() {
            return;
        }
        sockets.connections += 1;
        let number = ConnectionNumber(sockets.connections);
        let cluster = &sockets.config.cluster;
        let BrokerAddress { host, port } = self.address.clone();
        let password_file = cluster.login.as_ref().and_then(|login| login.password_file.clone());
        let peer = Box::new(ConnectTarget {
            host,
            port,
            tls: cluster.tls.clone(),
            web_socket_path: None,
            alpn: None,
            keep_alive: None,
            password_file,
        });
        sockets.requests.push(SocketRequest::Open { connection: number, peer });
        self.state = ChannelState::Open(Box::new(Connection { number, ..Connection::default() }));
    }

    /// Closes the connection. Returns the request that was in flight.
    pub(super) fn close(&mut self, sockets: &mut ChannelContext) -> Option<Request> {
        let ChannelState::Open(connection) = std::mem::replace(&mut self.state, ChannelState::Closed) else {
            return None;
        };
        sockets.requests.push(SocketRequest::Close { connection: connection.number });
        connection.asked.map(|asked| asked.request)
    }

    /// Like [`close`](Self::close), and keeps the channel closed for a while.
    pub(super) fn fail(
        &mut self,
        now: Instant,
        cause: String,
        sockets: &mut ChannelContext,
    ) -> Option<Request> {
        let request = self.close(sockets);
        self.failures = self.failures.saturating_add(1);
        self.failure = Some(cause);
        let pause = RECONNECT.nth(self.failures).as_micros();
        let pause = fastrand::Rng::with_seed(sockets.seed ^ sockets.connections).u64(pause / 2..=pause);
        self.state = ChannelState::Waiting(now + Duration::from_micros(pause));
        request
    }

    /// Appends a likely cause, such as missing TLS or login, to the error with which a new connection closed.
    pub(super) fn explain(&self, cause: &str) -> String {
        let Some(connection) = self.connection() else { return cause.to_owned() };
        match (self.asked(), connection.correlation) {
            (Some(Request::ApiVersions), _) => format!("{cause}; is it Kafka's port, and does it need TLS?"),
            (Some(Request::Metadata { .. }), 2) => format!("{cause}; does it need a login (SASL)?"),
            _ => cause.to_owned(),
        }
    }

    /// Sends a request. Even after an error it counts as in flight, so that closing the connection returns it
    /// to the caller.
    pub(super) fn ask(
        &mut self,
        now: Instant,
        request: Request,
        sockets: &mut ChannelContext,
    ) -> Result<(), String> {
        let ChannelState::Open(connection) = &mut self.state else {
            unreachable!("only an open channel is asked")
        };

        let api = request.api();
        let known = connection.versions.iter().find(|(key, ..)| *key == api.key);
        let (oldest, newest) = match known {
            Some(&(_, oldest, newest)) => (oldest, newest),
            // The first request asks for the broker's versions, in version 0.
            None if connection.correlation == 0 => (0, 0),
            // The broker does not support this request, so use an empty range of versions, which fails below.
            None => (0, -1),
        };
        let is_controller = known.is_none() && matches!(request, Request::Metadata { .. });
        let version = newest.min(api.newest);

        connection.correlation = connection.correlation.wrapping_add(1);
        let bytes = (version >= oldest.max(api.oldest))
            .then(|| request.encode(version, connection.correlation, &sockets.config.cluster.client_id))
            .flatten();

        let upload_ms = bytes.as_ref().map_or(0, |bytes| bytes.len() as u64 / UPLOAD_BYTES_PER_MS);
        let timeout = if connection.is_ready { ANSWER_TIME_MAX } else { HANDSHAKE_TIME_MAX };
        connection.asked = Some(RequestInFlight {
            request,
            version,
            silent_since: now,
            deadline: now + timeout + Duration::from_millis(upload_ms),
        });

        let bytes = bytes.ok_or_else(|| {
            if is_controller {
                "this is a controller's port; use a broker's port".to_owned()
            } else {
                format!("the broker and FogFun have no version of {} in common", api.name)
            }
        })?;
        sockets.requests.push(SocketRequest::Transmit { connection: connection.number, bytes });
        Ok(())
    }

    /// Handles received bytes. Returns the outcome of the caller's request once its answer is complete.
    pub(super) fn receive(
        &mut self,
        now: Instant,
        bytes: &[u8],
        sockets: &mut ChannelContext,
    ) -> Result<Option<RequestOutcome>, String> {
        let ChannelState::Open(connection) = &mut self.state else { return Ok(None) };
        let asked = connection.asked.as_mut().ok_or(NOT_KAFKA)?;
        asked.silent_since = now;
        asked.deadline = asked.deadline.max(now + HANDSHAKE_TIME_MAX);
        connection.received.extend_from_slice(bytes);

        let mut head = &connection.received[..];
        if head.starts_with(TLS_ALERT) && !connection.is_ready {
            return Err("the port needs TLS: set `security.protocol` or `caFile`".to_owned());
        }
        let (Ok(length), Ok(correlation)) = (head.try_get_u32(), head.try_get_i32()) else { return Ok(None) };
        let length = length as usize;
        if correlation != connection.correlation {
            return Err(NOT_KAFKA.to_owned());
        }

        if length > sockets.answer_bytes_max {
            if !matches!(asked.request, Request::Partitions(PartitionRequestKind::Fetch { .. }, _)) {
                return Err(format!(
                    "the broker's answer is {length} bytes long, more than the node has memory for"
                ));
            }
            return Ok(self.close(sockets).map(|request| (request, code::MESSAGE_TOO_LARGE, None)));
        }

        if connection.received.len() - 4 < length {
            connection.received.reserve(4 + length - connection.received.len());
            return Ok(None);
        }

        let frame = std::mem::take(&mut connection.received).freeze().slice(4..);
        let decoded = (frame.len() == length).then(|| asked.request.decode(asked.version, frame));
        let DecodedResponse { error, throttle_ms, response } = decoded.flatten().ok_or(NOT_KAFKA)?;
        let asked = connection.asked.take();

        if connection.is_ready {
            self.failures = 0;
            if throttle_ms > 0 {
                let throttle = Duration::from_millis(throttle_ms.into());
                self.throttled_until = Some(now + throttle.min(THROTTLE_TIME_MAX));
            }
            if connection.renew_at.is_some_and(|at| at <= now) {
                self.close(sockets);
            }
            return Ok(asked.map(|asked| (asked.request, error, Some(response))));
        }

        match connection.continue_handshake(now, error, response, sockets)? {
            Some(request) => self.ask(now, request, sockets)?,
            None => {
                connection.is_ready = true;
                self.failure = None;
            }
        }
        Ok(None)
    }

    fn connection(&self) -> Option<&Connection> {
        match &self.state {
            ChannelState::Open(connection) => Some(connection),
            _ => None,
        }
    }
}

impl Connection {
    /// Handles a response during the handshake. Returns the next request, or `None` if the connection is
    /// ready.
    fn continue_handshake(
        &mut self,
        now: Instant,
        error: i16,
        response: Response,
        sockets: &ChannelContext,
    ) -> Result<Option<Request>, String> {
        let password = sockets.password.as_ref().map_or("", |password| &password.0);
        match (response, &sockets.config.cluster.login, &mut self.sasl) {
            (Response::Versions(versions), login, _) if error == 0 => {
                self.versions = versions;
                Ok(login.as_ref().map(|login| Request::SaslHandshake(login.mechanism.name())))
            }
            (Response::Mechanisms(_), Some(login), sasl) if error == 0 => {
                // Derive a unique SCRAM nonce from the seed, which is random at each start. Hashing keeps the
                // broker from learning the seed and predicting later nonces.
                let unique = format!("{} {} {}", sockets.seed, self.number.0, sockets.config.name);
                let nonce = hex::encode(digest(&SHA256, unique.as_bytes()).as_ref());
                let (begun, message) = SaslExchange::begin(login.mechanism, &login.user, password, nonce);
                *sasl = Some(begun);
                Ok(Some(Request::SaslAuthenticate(message)))
            }
            (Response::Mechanisms(offered), Some(login), _) => {
                let offered = if offered.is_empty() { "no login".to_owned() } else { offered.join(", ") };
                Err(format!("the port offers {offered}, but the login is set to {}", login.mechanism.name()))
            }
            (Response::Login(message, lifetime_ms), _, Some(sasl)) if error == 0 => {
                let lifetime_ms = u32::try_from(lifetime_ms).ok().filter(|ms| *ms > 0);
                self.renew_at = lifetime_ms.map(|ms| now + Duration::from_millis(ms.into()) * 3 / 4);
                Ok(sasl.answer(&message, password)?.map(Request::SaslAuthenticate))
            }
            (Response::Login(refusal, _), ..) => {
                let refusal = String::from_utf8_lossy(&refusal[..refusal.len().min(200)]);
                Err(format!("the broker refuses the login: {}", refusal.escape_debug()))
            }
            _ => Err(describe(error)),
        }
    }
}

const NOT_KAFKA: &str = "the server on this port does not speak Kafka's protocol";
const TLS_ALERT: &[u8] = &[0x15, 0x03];
const RECONNECT: Backoff = Backoff::millis(100, 10_000);
/// How long a broker may take to begin an answer. Java's clients wait as long.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a broker may take for a step of the handshake, or pause within an answer.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);
/// The cap on the throttle time that a broker can request (chosen: a full request at a quota of 150 bytes a
/// second).
const THROTTLE_TIME_MAX: Duration = Duration::from_secs(3_600);
/// The slowest uplink over which a request still arrives in time: 32 kbit/s.
const UPLOAD_BYTES_PER_MS: u64 = 4;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{SaslCredentials, SaslMechanism};

    /// A channel whose login holds for four seconds.
    fn logged_in() -> (BrokerChannel, ChannelContext) {
        let login = SaslCredentials {
            mechanism: SaslMechanism::Plain,
            user: "u".to_owned(),
            password: None,
            password_file: Some("p".into()),
        };
        let mut config = KafkaConfig::sample_egress();
        config.cluster.login = Some(login);
        let config = Arc::new(config);
        let mut channel = BrokerChannel::new(config.cluster.bootstrap[0].clone());
        let mut sockets = ChannelContext {
            config,
            password: None,
            answer_bytes_max: 99,
            seed: 0,
            connections: 0,
            requests: Vec::new(),
        };
        channel.open(&mut sockets);
        channel.ask(Instant::MIN, Request::ApiVersions, &mut sockets).unwrap();
        // The versions of SaslHandshake, InitProducerId and SaslAuthenticate; no mechanisms; the lifetime.
        let versions = [0, 0, 3, 17, 1, 1, 22, 0, 1, 36, 1, 1];
        for words in [&versions[..], &[0; 3], &[0, 0, 0, 0, 0, 0, 0, 4_000]] {
            answer(&mut channel, 0, words, &mut sockets);
        }
        (channel, sockets)
    }

    fn answer(
        channel: &mut BrokerChannel,
        at_secs: u64,
        words: &[u16],
        sockets: &mut ChannelContext,
    ) -> Option<RequestOutcome> {
        let head =
            [0, 4 + 2 * words.len() as u64, 0, channel.connection().unwrap().correlation.try_into().unwrap()];
        let all = head.iter().map(|word| u16::try_from(*word).unwrap()).chain(words.iter().copied());
        let bytes: Vec<u8> = all.flat_map(u16::to_be_bytes).collect();
        channel.receive(Instant::from_secs(at_secs), &bytes, sockets).unwrap()
    }

    #[test]
    fn a_throttled_channel_takes_no_request_until_the_time_has_passed() {
        let (mut channel, mut sockets) = logged_in();
        channel.ask(Instant::MIN, Request::InitProducerId, &mut sockets).unwrap();
        assert!(answer(&mut channel, 0, &[0, 2_000, 0, 0, 0, 0, 0, 0], &mut sockets).is_some());
        let until = Instant::from_secs(2);
        assert_eq!((channel.is_free(), channel.poll_timeout()), (false, Some(until)));
        assert!(channel.handle_timeout(until, &mut sockets).is_ok() && channel.is_free());
    }

    #[test]
    fn a_connection_is_replaced_before_its_login_expires() {
        let (mut idle, mut sockets) = logged_in();
        assert_eq!((idle.is_idle(), idle.poll_timeout()), (true, Some(Instant::from_secs(3))));
        assert!(idle.handle_timeout(Instant::from_secs(3), &mut sockets).is_ok() && idle.is_closed());

        let (mut busy, mut sockets) = logged_in();
        for at_secs in [2, 3] {
            busy.ask(Instant::from_secs(2), Request::InitProducerId, &mut sockets).unwrap();
            assert!(answer(&mut busy, at_secs, &[0; 8], &mut sockets).is_some());
        }
        assert!(busy.is_closed() && busy.failure.is_none());
    }
}
