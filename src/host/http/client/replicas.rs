//! Finds, probes and calls the [replicas](fogfun_http::replicas): servers that run a module's programs.

use std::cell::Cell;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::remote::call::{
    AttemptFailure, AttemptFailureKind, CallAttempt, CallKind, CallOutcome, EndpointIndex,
};
use fogfun_core::remote::config::TransportSettings;
use fogfun_core::remote::url::{ServerAddress, Url};
use fogfun_http::replicas::{ReplicaSettings, wire};
use fogfun_module::Specification;
use fogfun_supervisor::{ProbeResult, ReplicaUrls};
use hyper::StatusCode;

use super::{ConnectionSettings, HttpClient, exchange};
use crate::connections::dial;
use crate::connections::timeout::timeout;

pub(super) struct ReplicaClientSettings {
    settings: Arc<ReplicaSettings>,
    route: ConnectionSettings,
}

impl ReplicaClientSettings {
    /// Returns the HTTP settings for calls to `fogfun replica` servers, or `None` if the module's programs do
    /// not run on such servers.
    pub(super) fn from_module(module: &Specification) -> Option<Self> {
        let settings = module.replicas.clone()?;
        let first = module.endpoints.iter().position(|endpoint| endpoint.is_program())?;
        // Set no limits here: the workers limit the number of calls, and the programs' supervisor limits
        // their duration.
        let transport = TransportSettings {
            read: None,
            write: None,
            pool_size: u16::MAX,
            pool_ttl: IDLE_TIME_MAX,
            ..module.endpoints[first].transport.clone()
        };
        Some(Self { settings, route: ConnectionSettings::new(EndpointIndex(first), transport) })
    }
}

impl HttpClient {
    pub(crate) async fn call_replica(
        &self,
        peer: &ReplicaUrls,
        call: &CallAttempt,
    ) -> Result<CallOutcome, AttemptFailure> {
        self.ask_replica(peer, Some(call), self.reply_bytes_max(call).max(TEXT_BYTES_MAX)).await
    }

    pub(crate) async fn probe_replica(&self, peer: &ReplicaUrls) -> ProbeResult {
        match timeout(PROBE_TIME_MAX, self.ask_replica(peer, None, TEXT_BYTES_MAX)).await {
            Some(Ok(CallOutcome::Answered { .. })) => ProbeResult::Passed,
            Some(Ok(CallOutcome::Failed { text, .. })) => ProbeResult::Refused(text),
            Some(Err(failure)) => ProbeResult::Unanswered(failure.text),
            None => ProbeResult::Unanswered(format!("no answer within {PROBE_TIME_MAX:?}")),
        }
    }

    /// Sends a function call to a `fogfun replica` server, or a health probe if there is no call.
    async fn ask_replica(
        &self,
        peer: &ReplicaUrls,
        call: Option<&CallAttempt>,
        bytes_max: usize,
    ) -> Result<CallOutcome, AttemptFailure> {
        let Some(ReplicaClientSettings { settings, route }) = &self.shared.replicas else {
            unreachable!("only a module with replicas has peers")
        };
        let is_unrepeatable = call.is_some_and(|call| call.kind == CallKind::Unrepeatable);
        let was_sent = Cell::new(false);
        let request = || {
            // The client repeats a request whose reused connection has broken, but the call may have run.
            if was_sent.replace(true) && is_unrepeatable {
                return Err(AttemptFailure::new(AttemptFailureKind::Broken, "the connection was closed"));
            }
            wire::request(&settings.credentials, &peer.named, call)
        };
        let response = exchange::fetch(&self.shared, route, &peer.url, &request, bytes_max).await?;

        // A proxy also sends these statuses after it has passed the call on. They would count as an
        // unreachable replica, and the supervisor would then repeat the call.
        let status = response.status();
        if is_unrepeatable && status.is_server_error() && status != StatusCode::SERVICE_UNAVAILABLE {
            return Err(AttemptFailure::new(AttemptFailureKind::Broken, format!("a proxy answers {status}")));
        }
        Ok(wire::read_response(&response))
    }
}

/// Resolves the URL's host, and returns one URL per IP address. Returns the URL unchanged with TLS, where the
/// certificate must match the name, or if the name does not resolve, which the health probe then reports.
pub(crate) async fn by_address(named: &Url) -> Vec<Url> {
    let (ServerAddress::Tcp { host, port }, false) = (&named.server, named.tls) else {
        return vec![named.clone()];
    };
    let mut addresses: Vec<IpAddr> =
        dial::resolve(host, *port).await.unwrap_or_default().iter().map(|address| address.ip()).collect();
    // Prefer IPv4, so that a machine with both kinds of addresses does not count as two replicas.
    if addresses.iter().any(IpAddr::is_ipv4) {
        addresses.retain(IpAddr::is_ipv4);
    }
    if addresses.is_empty() {
        return vec![named.clone()];
    }
    addresses.sort_unstable();
    let with = |ip: &IpAddr| Url {
        server: ServerAddress::Tcp { host: ip.to_string(), port: *port },
        ..named.clone()
    };
    addresses.iter().take(ADDRESSES_MAX).map(with).collect()
}

const PROBE_TIME_MAX: Duration = Duration::from_secs(1);
/// How long an idle connection to a `fogfun replica` server is kept. It is shorter than that server's own
/// idle timeout.
const IDLE_TIME_MAX: Duration = Duration::from_secs(7);
/// The most bytes of an error response from a `fogfun replica` server, or from a proxy in front of it.
const TEXT_BYTES_MAX: usize = 16 * 1024;
/// The most `fogfun replica` servers that are used behind one host name. Chosen: more than a node has calls
/// in flight on a small board.
const ADDRESSES_MAX: usize = 64;
