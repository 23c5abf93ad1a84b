//! A board's resource limits: memory, storage, time and retries. Each board has one TOML file.
//!
//! `boards/` has the built-in profiles, with the source of each number. A custom file lists only what
//! differs from `boards/generic.toml`. Its table `[about]` is documentation and is ignored.

use std::sync::Arc;
use std::time::Duration;

use fogfun_core::limits::{
    BASE_SHARE_DIVISOR, DEAD_LETTER_BYTES_MAX, DEAD_LETTERS_MAX, EFFECTS_BYTES_DEFAULT,
    MQTT_PAYLOAD_BYTES_MAX, PUBLISH_RESERVE_BYTES, SizeLimits, WORKERS_MAX, WorkerLimits, channel_bytes_max,
};
use fogfun_store::CompressionMode;
use toml::de::{DeTable, DeValue};

use super::error::{ErrorCollector, LoadErrors, SourceFile, Span};
use super::suggest;

/// Generates the struct, its defaults and the parser's field table from one list, so that they cannot
/// diverge.
macro_rules! board {
    ($($(#[doc = $doc:literal])+ $name:ident: $type:ty = $default:literal, $least:literal ..= $most:literal;)+) => {
        /// The resource limits of a board. [`BoardProfile::parse`] checks the relations between them.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct BoardProfile {
            $(
                $(#[doc = $doc])+
                #[doc = concat!("\nDefault ", stringify!($default), ", from ", stringify!($least), " to ", stringify!($most), ".")]
                pub $name: $type,
            )+
        }

        impl Default for BoardProfile {
            fn default() -> Self {
                Self { $($name: $default,)+ }
            }
        }

        const FIELDS: &[NumericSetting] = &[$(
            NumericSetting {
                name: stringify!($name),
                least: $least,
                most: $most,
                set: |board, value| board.$name = value.try_into().unwrap_or($default),
            },
        )+];

        // Every value in the range must fit the field's type.
        $(const _: () = assert!(is_ordered([$least, $default, $most, <$type>::MAX as u64]));)+
    };
}

struct NumericSetting {
    name: &'static str,
    least: u64,
    most: u64,
    set: fn(&mut BoardProfile, u64),
}

board! {
    /// Threads that own key groups. Each takes a share of the memory, and more than one helps only CPU-heavy
    /// functions. Too small: functions wait for each other. Too large: more context switches, smaller shares.
    workers: u16 = 1, 1 ..= 64;
    /// The minimum time between two commits, in milliseconds. Too small: more syncs, more wear of an SD card.
    /// Too large: every record waits that much longer to be acknowledged and published. Above 0, the log also
    /// compresses large frames.
    epoch_pause_ms: u64 = 0, 0 ..= 10_000;
    /// Milliseconds by which a busy node may delay the commit of QoS 0 records that cause no result. It
    /// applies only if `epoch_pause_ms` is above 0. Too small: more wear of an SD card. Too large: a crash
    /// loses more of these records.
    epoch_late_ms: u64 = 2_000, 0 ..= 5_000;
    /// Microseconds after which an epoch (the work of one commit) is ended even if the node is not idle. Too
    /// small: a chain of messages is split across epochs. Too large: a busy node commits late.
    epoch_age_us: u64 = 1_000, 100 ..= 1_000_000;
    /// Bytes of changes at which a worker ends its epoch to commit them. Each worker reserves three times
    /// this. Too small: many commits under load. Too large: less memory for everything else.
    epoch_bytes: u64 = 4_194_304, 1_048_576 ..= 67_108_864;
    /// The workers' total memory budget, in bytes: mailboxes, states, values not yet compacted from the log,
    /// log buffers, channels, MQTT messages in flight. From 128 MiB for each worker, it also raises the
    /// limits on the sizes of values, replies and effects. Too small: workers spill early, then close the
    /// ingress. Too large: the kernel kills the process.
    memory_bytes: u64 = 67_108_864, 16_777_216 ..= 17_179_869_184;
    /// The size in bytes at which the log is folded (compacted) into the LMDB base. At twice this size the
    /// node stops accepting records. Too small: the same keys are folded repeatedly. Too large: a restart
    /// reads the whole log, and its content is in memory twice: in the workers, and outside `memory_bytes`
    /// for the next fold.
    log_bytes_max: u64 = 33_554_432, 4_194_304 ..= 1_073_741_824;
    /// The size of a log segment, in bytes. Too small: many files and directory syncs. Too large: space is
    /// freed late.
    segment_bytes: u64 = 4_194_304, 1_048_576 ..= 134_217_728;
    /// The size of the LMDB base's memory map in bytes, which limits the stored state. Too small: compactions
    /// of the log fail, and eventually the node stops accepting records. Too large: costs only address space,
    /// but a full disk is noticed late. On a 32-bit system, 3 GiB and more count as 1 GiB.
    base_bytes: u64 = 17_179_869_184, 16_777_216 ..= 1_099_511_627_776;
    /// The size of the journal for `why` and `replay`, in bytes. One day may take half of it. With 0, only
    /// the latest calls are kept, in memory. Too small: it holds less than a week. Too large: more wear of an
    /// SD card.
    journal_bytes: u64 = 67_108_864, 0 ..= 1_073_741_824;
    /// Keys per LMDB transaction of a fold (a compaction of the log). Every page that a transaction touches
    /// is on the heap. Too small: more syncs per fold. Too large: scattered keys cost 4 KiB of memory each.
    fold_keys: u32 = 2_000, 100 ..= 100_000;
    /// The default Receive Maximum of an MQTT session: QoS 1 and 2 PUBLISHes that the broker may have in
    /// flight. It is lowered until the memory reserved for them, at most 16 KiB each, fits into half of a
    /// worker's memory budget. Too small: the broker waits for commits. Too large: more memory is reserved.
    receive_maximum: u16 = 1_000, 1 ..= 65_535;
    /// The default size limit of an MQTT packet, in bytes. Too small: larger packets become dead letters
    /// without payload. Too large: a session may exceed its reserved memory by one such packet.
    packet_bytes_max: u32 = 327_680, 256 ..= 327_680;
    /// Milliseconds that one call of an embedded function may take before the process is aborted. Too small:
    /// a slow disk or a busy board looks like an endless loop. Too large: an endless loop blocks its worker
    /// that long.
    invocation_max_ms: u64 = 5_000, 100 ..= 600_000;
    /// Messages in a worker's mailboxes, in memory and on disk, at which it closes its ingress. Too small:
    /// every burst closes it, and the broker drops what it cannot queue. Too large: the disk fills.
    waiting_messages_max: u32 = 1_000_000, 1_000 ..= 100_000_000;
    /// Bytes in flight on one channel between two workers. Lowered if all channels to a worker would exceed
    /// 12 % of its memory budget. Too small: senders wait for flow-control credit. Too large: the barriers
    /// that end an epoch arrive late.
    channel_bytes: u32 = 262_144, 16_384 ..= 16_777_216;
    /// Attempts of a failing invocation before its message becomes a dead letter. Too small: a transient
    /// fault causes dead letters. Too large: the address is blocked for long.
    attempts_max: u32 = 5, 1 ..= 100;
    /// Milliseconds before the second attempt, doubled for each further one. Too small: the attempts run out
    /// during a transient fault. Too large: the address is blocked for long.
    retry_first_ms: u64 = 100, 1 ..= 60_000;
    /// The maximum time between two attempts of a failing invocation, in milliseconds.
    retry_max_ms: u64 = 10_000, 1 ..= 3_600_000;
}

impl BoardProfile {
    /// Returns a built-in profile, one of [`BOARD_NAMES`].
    pub fn named(name: &str) -> Result<Self, LoadErrors> {
        match BOARDS.iter().find(|(known, _)| *known == name) {
            Some((known, text)) => Self::parse(&format!("boards/{known}.toml"), text),
            None => {
                let near = suggest::help(name, BOARD_NAMES.into_iter().chain([AUTO_BOARD]));
                let help = format!("{near}; or give the path of a file that ends in `.toml`");
                Err(LoadErrors::of_file(name, format!("there is no board `{name}`"), Some(help)))
            }
        }
    }

    /// Parses a board file. Omitted keys have their defaults.
    pub fn parse(file: &str, text: &str) -> Result<Self, LoadErrors> {
        let source = Arc::new(SourceFile::new(file, text));
        let mut errors = ErrorCollector::new(Arc::clone(&source));
        if text.len() > BOARD_BYTES_MAX {
            let message = format!("the file is {} bytes long; the limit is {BOARD_BYTES_MAX}", text.len());
            errors.add(Span::NOWHERE, message, None);
            return errors.finish(Self::default());
        }

        let (table, syntax_errors) = DeTable::parse_recoverable(text);
        for error in &syntax_errors {
            let place = error.span().map_or(Span::NOWHERE, |span| source.place(span));
            errors.add(place, format!("this is not TOML: {}", error.message()), None);
        }

        let mut board = Self::default();
        let mut places = Vec::new();
        if syntax_errors.is_empty() {
            for (key, value) in table.get_ref() {
                let key_place = source.place(key.span());
                if *key.get_ref() == ABOUT {
                    continue;
                }
                let name: &str = key.get_ref();
                let Some(field) = FIELDS.iter().find(|field| field.name == name) else {
                    let help = suggest::help(name, FIELDS.iter().map(|field| field.name));
                    errors.add(key_place, format!("unknown key `{name}` in a board profile"), help);
                    continue;
                };

                places.push((field.name, key_place));
                match whole_number(value.get_ref())
                    .filter(|number| (field.least..=field.most).contains(number))
                {
                    Some(number) => (field.set)(&mut board, number),
                    None => {
                        let message =
                            format!("`{name}` must be a whole number from {} to {}", field.least, field.most);
                        errors.add(source.place(value.span()), message, None);
                    }
                }
            }
        }

        board.check(&places, &mut errors);
        errors.finish(board)
    }

    /// Overrides the number of workers, and checks the limits again.
    pub fn with_workers(self, workers: u16) -> Result<Self, LoadErrors> {
        if workers == 0 || usize::from(workers) > WORKERS_MAX {
            let message = format!("{workers} is not between 1 and {WORKERS_MAX}");
            return Err(LoadErrors::of_file("--workers", message, None));
        }
        let board = Self { workers, ..self };
        let mut errors = ErrorCollector::new(Arc::new(SourceFile::new("--workers", "")));
        board.check(&[], &mut errors);
        errors.finish(board)
    }

    pub fn epoch_age(&self) -> Duration {
        Duration::from_micros(self.epoch_age_us)
    }

    /// How long the commit of QoS 0 records may be delayed: `epoch_late_ms`, or 0 if `epoch_pause_ms` is 0.
    pub fn late_cut_ms(&self) -> u64 {
        if self.epoch_pause_ms == 0 { 0 } else { self.epoch_late_ms }
    }

    /// The log's compression: LZ4 if the board pauses between commits, which it does to reduce the wear of
    /// its storage.
    pub fn log_compression(&self) -> CompressionMode {
        if self.epoch_pause_ms == 0 { CompressionMode::None } else { CompressionMode::Lz4 }
    }

    pub fn invocation_max(&self) -> Duration {
        Duration::from_millis(self.invocation_max_ms)
    }

    /// Returns the limits of each worker. `apart_bytes` is first taken from the workers' memory, for a
    /// connector that manages its own, such as the built-in MQTT server.
    pub fn worker_limits(&self, apart_bytes: usize) -> WorkerLimits {
        let bytes = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let memory_bytes =
            bytes(self.worker_account_bytes()).saturating_sub(apart_bytes / usize::from(self.workers));
        WorkerLimits {
            memory_bytes,
            epoch_bytes: bytes(self.worker_epoch_bytes()),
            sizes: self.sizes().within(memory_bytes),
            calls_bytes: bytes(self.calls_bytes() / u64::from(self.workers)),
            usual_reply_bytes: SizeLimits::DEFAULT.body_bytes,
            channel_bytes: self.channel_bytes.min(channel_bytes_max(memory_bytes, self.workers.into())),
            messages_max: u64::from(self.waiting_messages_max),
            dead_letters_max: DEAD_LETTERS_MAX,
            dead_letter_bytes_max: DEAD_LETTER_BYTES_MAX,
            dead_letter_share_bytes: self.mapped_base_bytes() / BASE_SHARE_DIVISOR / u64::from(self.workers),
            // Waiting results get only a quarter of the LMDB base, because its pages may be half empty and
            // states need room too.
            backlog_bytes_max: self.mapped_base_bytes() / 4,
            attempts_max: self.attempts_max,
            backoff_min: Duration::from_millis(self.retry_first_ms),
            backoff_max: Duration::from_millis(self.retry_max_ms),
        }
    }

    /// The size limits for values, replies and effects that this board's memory allows. In a cluster, a
    /// smaller board may lower them.
    #[doc(hidden)]
    pub fn sizes(&self) -> SizeLimits {
        SizeLimits::from_memory(self.worker_memory_bytes())
    }

    /// The memory that all calls of remote functions share, in bytes.
    pub(crate) fn calls_bytes(&self) -> u64 {
        self.memory_bytes / 4
    }

    /// A worker's share of `memory_bytes`.
    pub fn worker_memory_bytes(&self) -> u64 {
        addressable(self.memory_bytes, usize::BITS) / u64::from(self.workers)
    }

    /// `base_bytes`, lowered to what this process can map.
    pub fn mapped_base_bytes(&self) -> u64 {
        addressable(self.base_bytes, usize::BITS)
    }

    /// The part of a worker's memory that is available for waiting messages and caches. The rest is reserved
    /// for three log frames: the growing one, the one being written, and its copy in the log's buffer. An
    /// epoch's last call may exceed `epoch_bytes`, so a higher limit on effects makes each frame larger.
    pub fn worker_account_bytes(&self) -> u64 {
        let raised_bytes = (self.sizes().effects_bytes - EFFECTS_BYTES_DEFAULT) as u64;
        self.worker_memory_bytes().saturating_sub(FRAMES_AT_ONCE * (self.epoch_bytes + raised_bytes))
    }

    /// `epoch_bytes`, lowered so that one commit of all workers takes at most about an eighth of the log.
    /// Commits alternate with the steps of a compaction, so larger ones would fill the log before any of it
    /// is freed.
    pub(crate) fn worker_epoch_bytes(&self) -> u64 {
        self.epoch_bytes.min(self.log_bytes_max / 8 / u64::from(self.workers))
    }

    /// Returns [`receive_maximum`](Self::receive_maximum), lowered to what fits into half of a worker's
    /// memory budget.
    pub fn session_receive_maximum(&self) -> u16 {
        let reserve = self.packet_bytes_max.clamp(1, PUBLISH_RESERVE_BYTES);
        let fitting = self.worker_account_bytes() / 2 / u64::from(reserve);
        self.receive_maximum.min(u16::try_from(fitting).unwrap_or(u16::MAX)).max(1)
    }

    /// Checks the relations between limits. An error points to the last involved key in the file.
    fn check(&self, places: &[(&str, Span)], errors: &mut ErrorCollector) {
        let relations: [(bool, &[&str], &str, &str); 4] = [
            (
                self.segment_bytes.saturating_mul(2) <= self.log_bytes_max,
                &["segment_bytes", "log_bytes_max"],
                "the log must have room for at least two segments",
                "`log_bytes_max` ≥ 2 × `segment_bytes`",
            ),
            (
                self.memory_bytes >= self.log_bytes_max,
                &["log_bytes_max", "memory_bytes"],
                "the log must fit into memory",
                "`log_bytes_max` ≤ `memory_bytes`",
            ),
            (
                self.epoch_bytes.saturating_mul(FRAMES_AT_ONCE + 1) <= self.worker_memory_bytes(),
                &["workers", "memory_bytes", "epoch_bytes"],
                "a worker's share of the memory is too small for its epochs (uncommitted changes)",
                "4 × `epoch_bytes` ≤ `memory_bytes` / `workers`",
            ),
            (
                self.retry_first_ms <= self.retry_max_ms,
                &["retry_first_ms", "retry_max_ms"],
                "the first retry delay exceeds the maximum delay",
                "`retry_first_ms` ≤ `retry_max_ms`",
            ),
        ];

        for (holds, names, message, help) in relations {
            if !holds {
                let named = places.iter().filter(|(name, _)| names.contains(name));
                let place = named.map(|(_, place)| *place).max().unwrap_or(Span::NOWHERE);
                errors.add(place, message, help.to_owned());
            }
        }
    }
}

/// Returns `bytes`, or a size that works if a process with words of `word_bits` cannot address that many.
fn addressable(bytes: u64, word_bits: u32) -> u64 {
    if word_bits <= 32 && bytes >= ADDRESS_SPACE_32_BYTES { SPARE_32_BYTES } else { bytes }
}

const fn is_ordered(numbers: [u64; 4]) -> bool {
    numbers[0] <= numbers[1] && numbers[1] <= numbers[2] && numbers[2] <= numbers[3]
}

fn whole_number(value: &DeValue<'_>) -> Option<u64> {
    let integer = value.as_integer()?;
    u64::from_str_radix(integer.as_str(), integer.radix()).ok()
}

/// The `--board` value that selects the profile `generic`, with a pause between commits that suits the
/// [hardware](super::Hardware).
pub const AUTO_BOARD: &str = "auto";

/// The names of the built-in profiles.
pub const BOARD_NAMES: [&str; 5] = ["generic", "rpi3bplus", "rpi4", "rpi5", "server"];

/// These files are copies of those in `/boards`: a published crate has only its own folder, and a clone made
/// on Windows has no links. `tests/tidy.rs` compares them.
const BOARDS: [(&str, &str); 5] = [
    (BOARD_NAMES[0], include_str!("boards/generic.toml")),
    (BOARD_NAMES[1], include_str!("boards/rpi3bplus.toml")),
    (BOARD_NAMES[2], include_str!("boards/rpi4.toml")),
    (BOARD_NAMES[3], include_str!("boards/rpi5.toml")),
    (BOARD_NAMES[4], include_str!("boards/server.toml")),
];

/// The whole address space of a process on a 32-bit kernel, at best.
const ADDRESS_SPACE_32_BYTES: u64 = 3 << 30;
/// The address space that a 32-bit process can spare in one piece.
const SPARE_32_BYTES: u64 = 1 << 30;
/// The number of log frames that a worker has in memory at a time.
const FRAMES_AT_ONCE: u64 = 3;
/// The documentation table of a board file.
const ABOUT: &str = "about";
/// Largest board file, in bytes.
const BOARD_BYTES_MAX: usize = 65_536;

// The ranges of `packet_bytes_max` and `workers` above must match these limits.
const _: () = assert!(MQTT_PAYLOAD_BYTES_MAX + 65_536 == 327_680 && WORKERS_MAX == 64);

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn every_board_that_comes_with_us_is_sound() {
        for name in BOARD_NAMES {
            let board = BoardProfile::named(name).unwrap_or_else(|errors| panic!("{errors}"));
            let is_small = board.memory_bytes <= BoardProfile::default().memory_bytes * 4;
            assert_eq!(is_small, name != "server", "{name}");
        }
        assert_eq!(BoardProfile::named("generic").unwrap(), BoardProfile::default());
        let text = BOARDS[0].1;
        for field in FIELDS {
            assert!(text.contains(&format!("\n{} = ", field.name)), "generic.toml names {}", field.name);
        }
    }

    #[test]
    fn only_more_memory_for_each_worker_raises_the_limits_on_sizes() {
        let server = BoardProfile::named("server").unwrap();
        assert_eq!(BoardProfile::default().worker_limits(0).sizes, SizeLimits::DEFAULT);
        assert_eq!(server.worker_limits(0).sizes, SizeLimits::HIGHEST);
        assert_eq!(server.with_workers(4).unwrap().sizes().value_bytes, 2 << 20);
    }

    #[test]
    fn every_board_has_a_base_of_one_gibibyte_on_a_32_bit_system() {
        for name in BOARD_NAMES {
            let bytes = BoardProfile::named(name).unwrap().base_bytes;
            assert_eq!([addressable(bytes, 32), addressable(bytes, 64)], [1 << 30, bytes], "{name}");
        }
        assert_eq!([1 << 24, 3 << 29].map(|bytes| addressable(bytes, 32)), [1 << 24, 3 << 29]);
    }

    #[test]
    fn what_is_wrong_in_a_board_file_is_reported() {
        for (text, error) in [
            (
                "worker = 1\n",
                "b.toml:1:1: unknown key `worker` in a board profile\n  1 | worker = 1\n    | ^^^^^^\n  help: did you mean `workers`?",
            ),
            (
                "# x\nworkers = 65\nattempts_max = \"5\"\n",
                "b.toml:2:11: `workers` must be a whole number from 1 to 64\n  2 | workers = 65\n    |           ^^\n\n\
                 b.toml:3:16: `attempts_max` must be a whole number from 1 to 100\n  3 | attempts_max = \"5\"\n    |                ^^^",
            ),
            (
                "segment_bytes = 0x8000000\n",
                "b.toml:1:1: the log must have room for at least two segments\n  1 | segment_bytes = 0x8000000\n    | ^^^^^^^^^^^^^\n  help: `log_bytes_max` ≥ 2 × `segment_bytes`",
            ),
            (
                "log_bytes_max = 134_217_728\n",
                "b.toml:1:1: the log must fit into memory\n  1 | log_bytes_max = 134_217_728\n    | ^^^^^^^^^^^^^\n  help: `log_bytes_max` ≤ `memory_bytes`",
            ),
            (
                "workers = 4\nreceive_maximum = 100\nepoch_bytes = 8_388_608\n",
                "b.toml:3:1: a worker's share of the memory is too small for its epochs (uncommitted changes)\n  3 | epoch_bytes = 8_388_608\n    | ^^^^^^^^^^^\n  help: 4 × `epoch_bytes` ≤ `memory_bytes` / `workers`",
            ),
            (
                "retry_max_ms = 50\n",
                "b.toml:1:1: the first retry delay exceeds the maximum delay\n  1 | retry_max_ms = 50\n    | ^^^^^^^^^^^^\n  help: `retry_first_ms` ≤ `retry_max_ms`",
            ),
        ] {
            assert_eq!(BoardProfile::parse("b.toml", text).unwrap_err().to_string(), error, "{text}");
        }
        let syntax = BoardProfile::parse("b.toml", "workers = 1\nattempts_max = = 2\n").unwrap_err();
        assert!(
            syntax.to_string().starts_with("b.toml:2:16: this is not TOML: extra `=`, expected nothing\n"),
            "{syntax}"
        );
        let unknown = BoardProfile::named("rpi3").unwrap_err();
        assert_eq!(
            unknown.to_string(),
            "rpi3: there is no board `rpi3`\n  help: did you mean `rpi4`?; or give the path of a file that ends in `.toml`"
        );
        assert!(BoardProfile::parse("b", &" ".repeat(BOARD_BYTES_MAX + 1)).is_err());
    }

    #[test]
    fn what_a_file_leaves_out_has_its_default() {
        let board =
            BoardProfile::parse("b.toml", "epoch_pause_ms = 40\n[about]\ncores = 4\nanything = \"x\"\n")
                .unwrap();
        assert_eq!(board, BoardProfile { epoch_pause_ms: 40, ..BoardProfile::default() });
    }

    #[test]
    fn only_a_board_with_a_pause_cuts_late_and_a_file_can_turn_that_off() {
        let late_ms = |text| BoardProfile::parse("b.toml", text).unwrap().late_cut_ms();
        assert_eq!(late_ms(""), 0);
        assert_eq!(late_ms("epoch_pause_ms = 40"), 2_000);
        assert_eq!(late_ms("epoch_pause_ms = 40\nepoch_late_ms = 0"), 0);
    }

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn no_text_makes_it_panic(text in "[a-z_=0-9\\[\\]\"\n. é-]{0,60}") {
            let _ = BoardProfile::parse("b.toml", &text).map_err(|errors| errors.to_string());
        }
    }
}
