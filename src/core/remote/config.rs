//! The settings of an endpoint: its functions, URL, transport and failure policy.

use std::sync::Arc;
use std::time::Duration;

use super::program::{ProcessIndex, Program, ProgramProcess};
use super::url::{ServerAddress, Url, UrlError};
use crate::limits::{MEMORY_SETTING, SizeLimits};
use crate::value::credentials::{Secret, TlsFiles};
use crate::value::key_group::KeyGroup;
use crate::value::{Address, TypeName};

/// An endpoint, which serves function types at one shared URL or at one URL each.
#[derive(Clone, Debug, PartialEq)]
pub struct EndpointConfig {
    pub functions: ServedTypes,
    pub url: UrlTemplate,
    pub batch: BatchLimits,
    pub transport: TransportSettings,
    /// Whether the module sets `payload_max_bytes` for this endpoint. If not, the limit is taken from the
    /// [`SizeLimits`].
    pub sets_payload: bool,
    pub retry: RetryPolicy,
    pub on_failure: OnFailure,
}

impl EndpointConfig {
    pub fn is_program(&self) -> bool {
        self.program().is_some()
    }

    pub fn program(&self) -> Option<&Arc<Program>> {
        match &self.url {
            UrlTemplate::Program(program) => Some(program),
            UrlTemplate::Text(_) => None,
        }
    }

    /// The limit of a reply, and of all states of an id, in bytes.
    pub fn body_bytes_max(&self, sizes: &SizeLimits) -> usize {
        let own = self.transport.payload_bytes_max;
        if self.sets_payload { own } else { own.max(sizes.body_bytes) }
    }

    /// The sentence that says how to raise [`body_bytes_max`](Self::body_bytes_max).
    pub fn body_remedy(&self, sizes: &SizeLimits) -> String {
        if self.sets_payload || sizes.body_bytes >= SizeLimits::HIGHEST.body_bytes {
            return "Raise the endpoint's `payload_max_bytes`, up to a quarter of `memory_bytes`".to_owned();
        }
        format!("Raise {MEMORY_SETTING}, or set the endpoint's `payload_max_bytes`")
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServedTypes {
    Function(TypeName),
    /// The endpoint serves every function type of this namespace that has no separate endpoint or binding.
    Namespace(String),
}

/// Where an endpoint's functions are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UrlTemplate {
    /// A URL in which `{function.name}` may stand for the name of the function.
    Text(String),
    /// A program that the node starts.
    Program(Arc<Program>),
}

impl UrlTemplate {
    /// Parses a template, and checks that it yields a valid URL.
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        Url::parse(&text.replace(PLACEHOLDER, "name"))?;
        Ok(Self::Text(text.to_owned()))
    }

    /// The server of all the URLs; `None` for a program, or if the server depends on the function's name.
    pub fn server(&self) -> Option<ServerAddress> {
        let Self::Text(text) = self else { return None };
        let server = |name| Url::parse(&text.replace(PLACEHOLDER, name)).ok().map(|url| url.server);
        server("a").filter(|one| Some(one) == server("b").as_ref())
    }

    /// The number of processes among which the ids are divided. A URL counts as one.
    pub fn processes(&self) -> usize {
        match self {
            Self::Text(_) => 1,
            Self::Program(program) => program.processes,
        }
    }

    /// Returns the URL for this type, or `None` if its name has characters that are invalid in a URL. For a
    /// program, it returns the URL of the first process.
    pub fn url(&self, function_type: &TypeName) -> Option<Arc<Url>> {
        self.url_at(ProcessIndex(0), function_type)
    }

    /// Like [`url`](Self::url), for the process that serves this address.
    pub fn url_for(&self, address: &Address) -> Option<Arc<Url>> {
        let process = ProcessIndex::from_key_group(KeyGroup::from_id(address.id()), self.processes());
        self.url_at(process, address.function_type())
    }

    /// Like [`url`](Self::url), for the process with this index.
    pub fn url_at(&self, index: ProcessIndex, function_type: &TypeName) -> Option<Arc<Url>> {
        match self {
            Self::Text(text) => {
                Url::parse(&text.replace(PLACEHOLDER, function_type.name())).ok().map(Arc::new)
            }
            Self::Program(program) => {
                Some(Arc::new(Url::from_process(ProgramProcess { program: Arc::clone(program), index })))
            }
        }
    }
}

/// The size limits of one request. An SDK runs the whole batch, which succeeds or fails as a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchLimits {
    /// The most messages per request. A small limit costs more round trips. With a large one, a failing
    /// message delays many others.
    pub invocations_max: u32,
    /// The most argument bytes. A batch always has at least one invocation.
    pub bytes_max: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub struct TransportSettings {
    /// The timeout for a whole attempt.
    pub call: Duration,
    /// The timeout for connecting, which counts towards `call`.
    pub connect: Duration,
    /// The longest silence while waiting for or reading a response. With `None`, only `call` applies.
    pub read: Option<Duration>,
    /// The longest time that writing a request may block. With `None`, only `call` applies.
    pub write: Option<Duration>,
    /// The node's limit of connections to one URL, and thus of requests in flight.
    pub pool_size: u16,
    /// How long an idle connection is kept; zero closes it after its request.
    pub pool_ttl: Duration,
    /// The largest response body in bytes, before and after decompression, unless a call has its own.
    pub payload_bytes_max: usize,
    /// The most redirects to follow. StateFun's `okhttp` transport follows them; `async` does not.
    pub redirects_max: u8,
    /// Authorities, certificate and key for `https`.
    pub tls: TlsFiles,
    /// Extra headers for every request.
    pub headers: Vec<(String, Secret)>,
}

impl TransportSettings {
    /// The longest time that a function may work on one request.
    pub fn work_time_max(&self) -> Duration {
        self.read.map_or(self.call, |read| read.min(self.call))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// How often a failing message is attempted before it becomes a dead letter.
    pub attempts_max: u32,
    /// The wait before the second attempt. It doubles each time, and jitter shortens it by up to half.
    pub backoff_first: Duration,
    pub backoff_max: Duration,
    /// HTTP statuses that mean that the endpoint is down, not that the message is bad. Messages then wait for
    /// the endpoint without a time limit.
    pub down_statuses: Vec<u16>,
}

/// What happens to a message that has failed all its attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum OnFailure {
    /// The message becomes a dead letter, and its address continues with the next one.
    #[default]
    DeadLetter,
    /// The address is blocked, and retries the message indefinitely.
    Block,
}

/// The default `down_statuses`: request timeout, too many requests, bad gateway, unavailable, gateway
/// timeout.
pub const DOWN_STATUSES: [u16; 5] = [408, 429, 502, 503, 504];

/// The placeholder for the function's name in an endpoint's URL. StateFun has no other placeholder.
pub const PLACEHOLDER: &str = "{function.name}";
