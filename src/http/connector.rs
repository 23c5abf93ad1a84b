//! An HTTP port as a [`Connector`]. The HTTP server parses requests, and passes their records to it.
//!
//! The connector runs on every worker, and a record goes to the worker that owns its target, which also
//! stores the target's idempotency keys and their replies. As in StateFun's playground, fetchable records are
//! not durable.

use std::net::SocketAddr;
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::admin::{ConnectorStatus, flow_keys};
use fogfun_core::connector::id::DeduplicationKey;
use fogfun_core::connector::io::DriverMessage;
use fogfun_core::connector::replies::{REPLY_TYPE, keyed_client, reply_key};
use fogfun_core::connector::{
    Connector, ConnectorConfig, ConnectorPlacement, ConnectorRole, ConnectorStart, DecodedRecord,
    DryRunSubstitute, OfferOutcome, OutboxPolicy, OutgoingValue, SendError, WorkerApi,
};
use fogfun_core::remote::config::ServedTypes;
use fogfun_core::support::DataFeature;
use fogfun_core::value::canonical_json::canonical_json;
use fogfun_core::value::message::{Headers, METHOD};
use fogfun_core::value::{Address, TypeName, TypedValue};
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64, xxh3_64_with_seed};

use super::config::{AllowedTargets, HttpConfig, HttpIngress, HttpRole};

/// The HTTP server's request to a worker to accept a client's record. [`CommitNotice::Taken`] answers it
/// once.
#[derive(Debug)]
pub struct AcceptRequest {
    pub request: u64,
    pub record: PostedRecord,
}

#[derive(Debug, Clone, PartialEq)]
pub struct PostedRecord {
    pub target: Address,
    pub value: TypedValue,
    pub headers: Option<Arc<Headers>>,
    /// The idempotency key, and how many such keys the target remembers.
    pub idempotency: Option<(Vec<u8>, u16)>,
    /// The address for the function's reply.
    pub reply_to: Option<Address>,
}

impl PostedRecord {
    /// Returns the reply address of a request with an idempotency key. Only a repeat by the same user has it
    /// too, since the hash includes the properties.
    pub fn keyed_client(&self) -> Option<Address> {
        let (key, _) = self.idempotency.as_ref()?;
        self.client_for(key, &canonical_json(self.value.bytes()))
    }

    /// Returns the reply address that 0.1.7 gives a waiting request, if that is not its
    /// [`keyed_client`](Self::keyed_client).
    pub fn former_client(&self) -> Option<Address> {
        let (key, _) = self.idempotency.as_ref()?;
        let present = self.reply_to.as_ref()?;
        self.client_for(key, self.value.bytes()).filter(|former| former != present)
    }

    fn client_for(&self, key: &[u8], body: &[u8]) -> Option<Address> {
        let headers = self.headers.iter().flat_map(|headers| headers.iter());
        let headers = headers.filter(|(name, _)| *name == METHOD || name.starts_with("property."));
        let target = &self.target;
        let parts = [target.function_type().as_str().as_bytes(), target.id().as_bytes(), key, body];

        let mut hash = Xxh3Default::new();
        for part in parts.into_iter().chain(headers.flat_map(|(name, value)| [name.as_bytes(), value])) {
            hash.update(&(part.len() as u64).to_le_bytes());
            hash.update(part);
        }
        Address::new(REPLY_TYPE, &keyed_client(hash.digest128(), target.key_group())).ok()
    }
}

/// A message from the worker to the HTTP server, which is sent only after the commit.
#[derive(Debug)]
pub enum CommitNotice {
    Taken {
        request: u64,
        taken: OfferOutcome,
    },
    /// A record for the playground's egress, which the server queues until a client fetches it.
    Fetchable(TypedValue),
}

impl ConnectorConfig for HttpConfig {
    fn name(&self) -> &TypeName {
        &self.name
    }

    fn role(&self) -> ConnectorRole {
        if matches!(self.role, HttpRole::Ingress(_)) { ConnectorRole::Ingress } else { ConnectorRole::Egress }
    }

    fn place(&self) -> String {
        format!("port {}", self.listen.port())
    }

    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>> {
        None
    }

    fn open(self: Arc<Self>, _: Instant, _: ConnectorStart<'_>) -> Box<dyn Connector> {
        Box::new(HttpConnector)
    }

    fn placement(&self) -> ConnectorPlacement {
        ConnectorPlacement::EveryWorker
    }

    fn targets(&self) -> Vec<ServedTypes> {
        match &self.role {
            HttpRole::Ingress(HttpIngress { targets: AllowedTargets::Listed(listed), .. }) => listed.clone(),
            _ => Vec::new(),
        }
    }

    fn flow_name(&self) -> &str {
        flow_keys::HTTP_NAME
    }

    fn http_port(&self) -> Option<SocketAddr> {
        Some(self.listen)
    }

    fn sockets_max(&self) -> usize {
        1
    }

    fn stand_in(&self, free_port: Option<SocketAddr>) -> DryRunSubstitute {
        DryRunSubstitute::Other(Arc::new(Self { listen: free_port.unwrap_or(self.listen), ..self.clone() }))
    }
}

struct HttpConnector;

impl Connector for HttpConnector {
    fn handle_driver_message(&mut self, message: &DriverMessage, worker: &mut dyn WorkerApi) {
        let Some(AcceptRequest { request, record }) = message.get() else {
            unreachable!("the server sends only this")
        };
        let PostedRecord { target, value, headers, idempotency, mut reply_to } = record.clone();
        let is_canonical = worker.shared().features().has(DataFeature::CanonicalRequests);

        // A reply that is stored under the former address stays there.
        if let Some(former) = record.former_client() {
            let stored = worker.keys().read(&reply_key(former.id()).to_vec());
            if !is_canonical || matches!(stored, Ok(Some(_))) {
                reply_to = Some(former);
            }
        }

        let repeat_key = idempotency.map(|(id, remembered)| {
            let former_hash = hash_as_sent(&value, headers.as_deref());
            DeduplicationKey {
                scope: [SCOPE_PREFIX, target.function_type().as_str().as_bytes()].concat(),
                id,
                payload_hash: if is_canonical {
                    hash_request(&value, headers.as_deref())
                } else {
                    former_hash
                },
                former_payload_hash: is_canonical.then_some(former_hash),
                arguments_hash: None,
                remembered,
            }
        });
        let targets = std::slice::from_ref(target.function_type());
        let id = Some(target.id().into());
        let taken = worker.offer(DecodedRecord { targets, id, value, headers, repeat_key, reply_to });
        worker.send_after_commit(DriverMessage::new(CommitNotice::Taken { request: *request, taken }));
    }

    fn handle_outgoing(
        &mut self,
        _: Instant,
        value: OutgoingValue<'_>,
        worker: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        worker.send_after_commit(DriverMessage::new(CommitNotice::Fetchable(value.envelope.value.clone())));
        Ok(())
    }

    /// Omits the port from the connectors' status, because the HTTP server reports its counts under `http`.
    fn status(&self, _: ConnectorStatus) -> Option<ConnectorStatus> {
        None
    }
}

/// Hashes what a request means: its body, the method that it calls, and its user. Other headers may differ in
/// each attempt.
fn hash_request(body: &TypedValue, headers: Option<&Headers>) -> u64 {
    let user = headers.and_then(Headers::user).unwrap_or_default();
    let seed = xxh3_64_with_seed(user.as_bytes(), hash_method(headers));
    xxh3_64_with_seed(&canonical_json(body.bytes()), seed)
}

/// Hashes a request as 0.1.7 does: by the bytes of its body and its method.
fn hash_as_sent(body: &TypedValue, headers: Option<&Headers>) -> u64 {
    xxh3_64_with_seed(body.bytes(), hash_method(headers))
}

fn hash_method(headers: Option<&Headers>) -> u64 {
    xxh3_64(headers.and_then(|headers| headers.bytes(METHOD)).unwrap_or_default())
}

/// With the target's function type appended, the namespace of the idempotency keys of HTTP requests.
const SCOPE_PREFIX: &[u8] = b"http\0";
