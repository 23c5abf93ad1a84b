//! Fits the limits of each HTTP endpoint of remote functions to the board's memory.
//!
//! The calls to all endpoints share a quarter of the memory, which the workers divide as the URLs need it. So
//! one endpoint may have a body as large as that quarter, or one connection for each reply of the usual size
//! that fits into it. Defaults are lowered silently, and explicit settings with a warning.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::limits::SizeLimits;
use fogfun_core::remote::config::EndpointConfig;
use fogfun_core::value::credentials::Secret;

use super::board::BoardProfile;
use super::error::{ErrorCollector, Span};
use super::settings::{DeclaredSettings, FileUse};

/// An explicitly configured number and its position.
#[derive(Clone, Copy)]
struct ConfiguredNumber {
    number: u64,
    place: Span,
}

/// Fits an endpoint into the memory for calls, and fills in the board's retry defaults.
pub(super) fn fit(
    endpoint: &mut DeclaredSettings<EndpointConfig>,
    board: &BoardProfile,
    errors: &mut ErrorCollector,
) {
    let asked = |path| {
        let node = endpoint.explicit(path)?;
        Some(ConfiguredNumber { number: node.text()?.parse().ok()?, place: node.place })
    };
    let asked_payload = asked("transport/payload_max_bytes");
    let asked_pool = asked("transport/pool_size");
    let asked_batch = asked("batch/bytes");
    let is_set = |path| endpoint.explicit(path).is_some();
    let has_attempts = is_set("retry/attempts");
    let has_first = is_set("retry/backoff");
    let has_last = is_set("retry/backoffMax");

    let config = Arc::make_mut(&mut endpoint.config);
    let calls_bytes = board.calls_bytes();
    let (payload, pool) = affordable(asked_payload, asked_pool, calls_bytes);
    config.transport.payload_bytes_max = usize::try_from(payload).unwrap_or(usize::MAX);
    config.transport.pool_size = u16::try_from(pool).unwrap_or(u16::MAX);
    config.sets_payload = asked_payload.is_some();
    let help =
        format!("all calls to endpoints share {calls_bytes} bytes, a quarter of the board's `memory_bytes`");
    warn_if_less("payload_max_bytes", asked_payload, payload, &help, errors);
    warn_if_less("pool_size", asked_pool, pool, &help, errors);

    // A batch of messages may use half of a request's body. The other half is for the function's states.
    let body = config.body_bytes_max(&board.sizes()) as u64;
    let batch = asked_batch.map_or(body / 2, |asked| asked.number.min(body / 2));
    config.batch.bytes_max = usize::try_from(batch).unwrap_or(usize::MAX);
    let help = format!("a batch may use half of `payload_max_bytes`, which is {body} on this board");
    warn_if_less("bytes", asked_batch, batch, &help, errors);

    let retry = &mut config.retry;
    if !has_attempts {
        retry.attempts_max = board.attempts_max;
    }
    let first = Duration::from_millis(board.retry_first_ms);
    let last = Duration::from_millis(board.retry_max_ms);
    match (has_first, has_last) {
        (true, true) => {}
        (true, false) => retry.backoff_max = last.max(retry.backoff_first),
        (false, true) => retry.backoff_first = first.min(retry.backoff_max),
        (false, false) => {
            retry.backoff_first = first;
            retry.backoff_max = last;
        }
    }
}

/// Returns the body size in bytes and the number of connections that fit into `calls_bytes`.
fn affordable(
    payload: Option<ConfiguredNumber>,
    pool: Option<ConfiguredNumber>,
    calls_bytes: u64,
) -> (u64, u64) {
    let pool = pool.map_or(POOL_SIZE, |asked| asked.number.max(1));
    let payload = match payload {
        Some(asked) => asked.number.clamp(1, calls_bytes),
        // With fewer connections, each gets a larger body limit.
        None => (calls_bytes / pool).clamp(USUAL_REPLY_BYTES, PAYLOAD_BYTES_MAX),
    };
    let fitting = calls_bytes / payload.min(USUAL_REPLY_BYTES);
    (payload, pool.min(fitting).min(u16::MAX.into()))
}

/// Reads an endpoint's secrets, and checks that its TLS files are readable.
pub(super) fn read_files(
    endpoint: &mut DeclaredSettings<EndpointConfig>,
    read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
    errors: &mut ErrorCollector,
) {
    let transport = &mut Arc::make_mut(&mut endpoint.config).transport;
    for file in &endpoint.files {
        let Some(bytes) = file.read(read, errors) else { continue };
        match file.used_as {
            FileUse::KeyPassword => transport.tls.key_password = file.secret(bytes, errors).map(Secret),
            FileUse::Header(index) => {
                let Some(value) = file.secret(bytes, errors) else { continue };
                if let Err(what) = check_header_value(&value) {
                    errors.add(file.place, format!("`{}` {what}", file.path.display()), None);
                } else if let Some((_, secret)) = transport.headers.get_mut(index) {
                    *secret = Secret(value);
                }
            }
            _ => file.check_pem(&bytes, errors),
        }
    }
}

/// The secrets of an endpoint that are in files.
pub trait EndpointSecrets {
    fn has_secrets(&self) -> bool;

    /// Rereads the secret files. Returns the updated settings, or `None` if a file is unusable.
    fn read_again(&self, read: &dyn Fn(&Path) -> io::Result<Vec<u8>>) -> Option<Arc<EndpointConfig>>;
}

impl EndpointSecrets for DeclaredSettings<EndpointConfig> {
    fn has_secrets(&self) -> bool {
        self.files.iter().any(|file| matches!(file.used_as, FileUse::KeyPassword | FileUse::Header(_)))
    }

    fn read_again(&self, read: &dyn Fn(&Path) -> io::Result<Vec<u8>>) -> Option<Arc<EndpointConfig>> {
        let mut again = self.clone();
        let mut errors = ErrorCollector::new(Arc::default());
        read_files(&mut again, read, &mut errors);
        errors.finish(again.config).ok()
    }
}

/// Validates a header value. The error is a sentence without its subject.
pub(super) fn check_header_value(value: &str) -> Result<(), &'static str> {
    if value.len() > fogfun_core::limits::HEADER_BYTES_MAX {
        return Err("exceeds the limit of 4,096 bytes for a header value");
    }
    let is_visible = |byte: u8| matches!(byte, b' '..=b'~' | b'\t');
    if value.is_empty() || value.trim() != value || !value.bytes().all(is_visible) {
        return Err("is not a valid header value: use visible ASCII without surrounding spaces");
    }
    Ok(())
}

fn warn_if_less(
    name: &str,
    asked: Option<ConfiguredNumber>,
    used: u64,
    help: &str,
    errors: &mut ErrorCollector,
) {
    if let Some(asked) = asked.filter(|asked| used < asked.number) {
        let message = format!("`{name}` {} is too large for this board's memory; using {used}", asked.number);
        errors.warn(asked.place, message, help.to_owned());
    }
}

/// StateFun's default for the largest body, in bytes.
const PAYLOAD_BYTES_MAX: u64 = 33_554_432;
/// StateFun's default pool size.
const POOL_SIZE: u64 = 1_024;
/// The memory that is set aside for the reply to each call of a remote function, in bytes.
const USUAL_REPLY_BYTES: u64 = SizeLimits::DEFAULT.body_bytes as u64;

const _: () = assert!(fogfun_core::limits::HEADER_BYTES_MAX == 4_096);
