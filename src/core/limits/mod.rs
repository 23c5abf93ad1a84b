//! The bounds that several modules share, each with its unit and reason. Most others are next to their code.
//!
//! A bound that differs between boards is a field of `BoardProfile`, or of [`SizeLimits`]. The constants here
//! hold on every board. Their relations are assertions at compile time, so a bad edit does not build.

mod sizes;
mod tiny;
mod worker;

pub use sizes::{EFFECTS_BYTES_DEFAULT, MEMORY_SETTING, SizeLimits, TooLarge, VALUE_BYTES_DEFAULT};
pub use tiny::{Limit, choose_tiny};
pub use worker::{CHANNELS_PERCENT, WorkerLimits, channel_bytes_max};

/// Key groups of a data directory (hash of the id modulo this). Fixed when the directory is created.
pub const KEY_GROUPS: u16 = 128;

/// Longest id of an address, in bytes of UTF-8. Chosen so that every key fits LMDB's 511 bytes.
pub const ID_BYTES_MAX: usize = 160;
/// Longest function type `namespace/name`, in bytes of UTF-8.
pub const FUNCTION_TYPE_BYTES_MAX: usize = 120;
/// Longest name of a persisted state, in bytes of UTF-8.
pub const STATE_NAME_BYTES_MAX: usize = 64;
/// Longest key of a [`PersistedTable`](crate::PersistedTable) entry, in bytes of its encoding.
pub const TABLE_KEY_BYTES_MAX: usize = 128;
/// Longest cancellation token, in bytes of UTF-8.
pub const TOKEN_BYTES_MAX: usize = 128;
/// LMDB's bound on a key (`mdb_env_get_maxkeysize`), in bytes.
pub const BASE_KEY_BYTES_MAX: usize = 511;

/// Longest payload of an MQTT record, in bytes. It fits the largest packet of a session on every board.
pub const MQTT_PAYLOAD_BYTES_MAX: usize = VALUE_BYTES_DEFAULT;

/// Bytes that an MQTT ingress reserves for each PUBLISH of its Receive Maximum, if `packetBytesMax` is not
/// less (chosen: far above a usual record). Larger records use the reserve up sooner, and further records
/// then wait in the broker.
pub const PUBLISH_RESERVE_BYTES: u32 = 16 * 1024;

/// The most workers that one node may have.
pub const WORKERS_MAX: usize = 64;

// The longest storage key must fit LMDB's limit: group, kind, three length bytes, id, function type, state
// name and table key.
const _: () = assert!(
    2 + 1 + 3 + ID_BYTES_MAX + FUNCTION_TYPE_BYTES_MAX + STATE_NAME_BYTES_MAX + TABLE_KEY_BYTES_MAX
        <= BASE_KEY_BYTES_MAX
);
// A storage key encodes each of these lengths in one byte.
const _: () = assert!(ID_BYTES_MAX <= 255 && FUNCTION_TYPE_BYTES_MAX <= 255 && STATE_NAME_BYTES_MAX <= 255);
const _: () = assert!(WORKERS_MAX <= KEY_GROUPS as usize);

/// Bytes of the LMDB base whose checksums the store verifies after each step of a log compaction (fold). 64
/// pages take about 50 ms on a slow SD card, and cover a base of 100 MB in 400 steps. A larger value
/// finds damage sooner but delays commits.
pub const AUDIT_BYTES: usize = 256 * 1024;
/// Bytes of keys and values after which a log compaction (fold) commits its LMDB transaction. LMDB copies
/// them to the heap, rounded up to pages. A smaller bound costs more syncs, two per transaction.
pub const FOLD_TRANSACTION_BYTES: usize = 1024 * 1024;

/// Longest topic name or filter, in bytes of UTF-8: MQTT counts them with 16 bits.
pub const TOPIC_BYTES_MAX: usize = 65_535;
/// Slashes in a topic name or filter: Mosquitto 2.0 disconnects a client that sends more.
pub const TOPIC_SLASHES_MAX: usize = 200;
/// Longest message id that an ingress remembers, in bytes; a longer one makes its record a dead letter.
pub const MESSAGE_ID_BYTES_MAX: usize = 128;
/// Longest scope within which message ids are unique (a topic or a captured topic level), in bytes. The scope
/// is part of an LMDB key.
pub const SCOPE_BYTES_MAX: usize = 256;
/// The most message ids that a module can ask an ingress to remember per scope, such as a topic. Each id adds
/// 8 bytes to what is written for every slow record of that scope.
pub const MESSAGE_IDS_REMEMBERED_MAX: u16 = 1_024;
/// How long message ids, idempotency keys and Home Assistant announcements are stored after the last record
/// that used them, in milliseconds. Chosen: 30 days, about four times the default session expiry.
pub const REMEMBERED_MS: u64 = 30 * 24 * 60 * 60 * 1000;
/// Largest `module.yaml`, board file or secret, in bytes. The node refuses a larger one without reading on.
pub const MODULE_BYTES_MAX: usize = 1 << 20;
/// Deepest nesting of a `module.yaml`; the deepest field that means something is six levels down.
pub const MODULE_DEPTH_MAX: usize = 32;
/// YAML nodes of a `module.yaml`, counting each use of an alias. Each takes about 100 bytes during the load.
pub const MODULE_NODES_MAX: usize = 100_000;
/// Bytes of text in a `module.yaml` after variables are replaced, counting each use of an alias.
pub const MODULE_TEXT_BYTES_MAX: usize = 4 * MODULE_BYTES_MAX;
/// Errors that one load of a configuration file reports; further ones are only counted.
pub const LOAD_ERRORS_MAX: usize = 50;
/// Topics of one MQTT ingress: every pair of them is checked for overlap at the start.
pub const INGRESS_TOPICS_MAX: usize = 2_048;
/// Topics of one Kafka ingress.
pub const KAFKA_TOPICS_MAX: usize = 256;

// The key for remembered message ids must fit LMDB's limit: group, kind, length byte, session name and scope.
const _: () = assert!(2 + 1 + 1 + FUNCTION_TYPE_BYTES_MAX + SCOPE_BYTES_MAX <= BASE_KEY_BYTES_MAX);
/// Longest delay of a delayed message, in milliseconds (100 years). With it no due time can overflow.
pub const DELAY_MS_MAX: u64 = 100 * 365 * 24 * 60 * 60 * 1000;

/// Concurrent async operations of one worker, each on a thread. Further ones wait, and `status` shows them.
pub const OPERATIONS_RUNNING_MAX: Limit<usize> = Limit { real: 16, tiny: 4 };
/// How far the log fills a new segment with zeros ahead of its entries, in bytes. An append into written
/// blocks changes no file metadata, so its sync costs one flush instead of two. A recycled segment needs no
/// zeros.
pub const ZERO_AHEAD_BYTES: u64 = 128 * 1024;
/// The log shrinks its buffer to this many bytes after an append, so that one large epoch does not hold
/// memory.
pub const APPEND_BUFFER_KEPT_BYTES: usize = 1024 * 1024;
/// How many bytes of overwritten values the store may keep in memory among the changes that are not yet in
/// the LMDB base. If the current values take more, their size is the limit. A larger bound costs memory; a
/// smaller one makes appends merge more often.
pub const UNFOLDED_BYTES_KEPT: Limit<usize> = Limit { real: 1024 * 1024, tiny: 8 * 1024 };
/// How often an unreadable page of the log is read again before it counts as damaged.
pub const READ_ATTEMPTS_MAX: u32 = 3;
/// States that a remote function type may declare (chosen: SDK users declare a handful). Each takes about 200
/// bytes per worker and is named in every request. A reply that declares more is the function's error.
pub const STATES_PER_FUNCTION_TYPE_MAX: usize = 1_024;
/// Invocations per request to an endpoint, whatever `module.yaml` says. An SDK holds all their effects at
/// once.
pub const BATCH_INVOCATIONS_MAX: u32 = 10_000;
/// Extra HTTP headers that `module.yaml` may set for an endpoint; sent with each request.
pub const ENDPOINT_HEADERS_MAX: usize = 16;
/// Longest value of an endpoint's header field, in bytes. A token has a few hundred; servers accept 8 KiB in
/// all.
pub const HEADER_BYTES_MAX: usize = 4_096;
/// The most topics of an egress of StateFun's playground kind. Each topic has its own queue.
pub const PLAYGROUND_TOPICS_MAX: usize = 256;
/// Dead letters that one worker indexes in memory per group: a function type, or an ingress and a kind of
/// reason. It is more than an operator reads, and costs about 200 KB. A larger group needs a stored index.
pub const DEAD_LETTERS_MAX: usize = 1_000;
/// The part of the base that dead letters may fill, and by default the queue of one of the listener's
/// sessions: 256 MiB of the default base, which is about 800,000 dead letters. The base's pages may be half
/// empty, and other data needs room too.
pub const BASE_SHARE_DIVISOR: u64 = 64;
/// The floor of a group of dead letters: the stored bytes that one worker keeps of it, whatever the other
/// groups hold. That is about 13,000 letters. A dead letter counts with at most [`VALUE_BYTES_DEFAULT`], so
/// that the floor does not depend on the board.
pub const DEAD_LETTER_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How many of the oldest dead letters of a function type or ingress are never displaced by newer ones. They
/// show how the problem began.
pub const DEAD_LETTERS_FIRST: usize = 10;

// The byte limit must hold the oldest dead letters, the newest one, and one more.
const _: () = assert!((DEAD_LETTERS_FIRST + 2) * VALUE_BYTES_DEFAULT <= DEAD_LETTER_BYTES_MAX);

/// A cluster member that lacks at most this many committed Raft log entries counts as up to date.
pub const ENTRIES_UNDER_WAY: u64 = 100;
