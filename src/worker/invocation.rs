//! Runs an embedded function on one message, and reports how it ended. The caller applies the effects.

use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

use embassy_time::Instant;
use fogfun_core::admin::Counter;
use fogfun_core::function::effects::Effects;
use fogfun_core::function::{CallClock, Context, FunctionError, InvocationNote, StatefulFunction};
use fogfun_core::remote::extension::{SkipReason, UndecodedAnswer};
use fogfun_core::state::value::Envelope;
use fogfun_core::support::DataFeatures;
use fogfun_core::value::Address;
use fogfun_core::value::message::QUEUED;
use fogfun_core::value::question::ANSWER_TYPENAME;

use super::connectors::Connectors;
use super::journal_buffer::JournalBuffer;
use super::offload::OffloadedCalls;
use super::outputs::OutputQueue;
use super::states::StateView;
use super::{CRASHES_MAX, FunctionIndex, InvocationMonitor, Suspect, WorkerConfig};

/// One message on its way into an embedded function.
pub(super) struct Invocation<'a> {
    now: Instant,
    address: &'a Address,
    address_hash: u64,
    envelope: &'a Envelope,
    message_hash: u64,
    function: FunctionIndex,
    is_timed: bool,
    features: DataFeatures,
}

pub(super) enum FunctionExit {
    Returned(Option<InvocationNote>),
    Failed(FunctionError),
    Panicked(Box<dyn Any + Send>),
}

pub(super) struct InvocationTiming {
    took_us: Option<u64>,
    /// The wall clock's reading, if the function asked for it or a replay supplied it.
    unix_us: Option<u64>,
}

impl<'a> Invocation<'a> {
    #[inline]
    pub(super) fn new(
        now: Instant,
        address: &'a Address,
        address_hash: u64,
        envelope: &'a Envelope,
        function: FunctionIndex,
        is_timed: bool,
        features: DataFeatures,
    ) -> Self {
        let message_hash = envelope_hash(envelope);
        Self { now, address, address_hash, envelope, message_hash, function, is_timed, features }
    }

    /// Whether this message has crashed the process too often.
    #[inline]
    pub(super) fn is_poisoned(&self, suspects: &[Suspect]) -> bool {
        let is_this = |suspect: &&Suspect| {
            suspect.address_hash == self.address_hash && suspect.message_hash == self.message_hash
        };
        let crashes: u64 = suspects.iter().filter(is_this).map(|suspect| suspect.ends).sum();
        crashes >= CRASHES_MAX
    }

    /// Clears `effects`, and runs the function. Reads the wall clock only if the function asks for it.
    #[inline]
    pub(super) fn run(
        &self,
        function: &mut dyn StatefulFunction,
        mut view: StateView<'_>,
        effects: &mut Effects,
        config: &WorkerConfig,
        monitor: &mut impl InvocationMonitor,
        replayed_unix_us: Option<u64>,
    ) -> (FunctionExit, Option<InvocationTiming>) {
        let Self { now, address, envelope, .. } = *self;
        let application = &*config.application;
        effects.clear();

        let begun_us = if self.is_timed { monitor.clock_us() } else { None };
        monitor.name_function(self.function.0, address.function_type().as_str());
        monitor.begin(self.address_hash, self.message_hash);

        let unix_us = Cell::new(replayed_unix_us);
        let unix_ms = || {
            let reading = unix_us.get().unwrap_or_else(|| monitor.wall_ms_of_call(now) * 1000);
            unix_us.set(Some(reading));
            reading / 1000
        };
        let clock = CallClock { unix_ms: &unix_ms, zone: application.zone_rules() };
        let caller = envelope.caller.as_ref();
        let headers = envelope.headers.as_deref();
        let context =
            Context::new(address, caller, headers, now.as_millis(), effects, &mut view, application);
        let context = context.with_clock(clock).with_sizes(config.limits.sizes);
        let mut context = context.on_node(self.features);

        let result = catch_unwind(AssertUnwindSafe(|| function.invoke(&mut context, &envelope.value)));
        let completion = match result {
            Ok(Ok(())) => FunctionExit::Returned(context.take_remark()),
            Ok(Err(error)) => FunctionExit::Failed(error),
            Err(panic) => FunctionExit::Panicked(panic),
        };
        monitor.end();

        let timing = begun_us.map(|begun_us| InvocationTiming {
            took_us: monitor.clock_us().map(|ended_us| ended_us.saturating_sub(begun_us)),
            unix_us: unix_us.get(),
        });
        (completion, timing)
    }

    /// Passes a successful function's remark to the journal and the status.
    pub(super) fn report(
        &self,
        remark: InvocationNote,
        journal: &mut JournalBuffer,
        connectors: &mut Connectors,
        outputs: &mut OutputQueue,
    ) {
        match remark {
            InvocationNote::Unread { asked, reason } => {
                journal.next_call().unread =
                    vec![UndecodedAnswer { position: 0, asked, reason, is_own: false }];
            }
            InvocationNote::Unanswered { asked, reason } => {
                connectors.note_unanswered(self.now, &asked, &reason)
            }
            InvocationNote::Skipped(reason) => {
                let is_answer = self.envelope.value.typename == ANSWER_TYPENAME;
                outputs.count(if is_answer { Counter::AnswersLate } else { Counter::RecordsSkipped });
                if journal.is_recording(self.now) {
                    journal.next_call().skips =
                        vec![Some(SkipReason { reason: reason.into(), ..SkipReason::default() })];
                }
            }
        }
    }
}

impl InvocationTiming {
    #[inline]
    pub(super) fn record(
        self,
        function: FunctionIndex,
        journal: &mut JournalBuffer,
        offload: &mut OffloadedCalls,
    ) {
        journal.next_call().took_us = self.took_us;
        journal.next_call().unix_us = self.unix_us;
        offload.observe(function, self.took_us.unwrap_or(0));
    }
}

/// Hashes all of a function's input except its address. The hash is stable across restarts and boards,
/// because boards tell each other which messages may have crashed them.
pub(super) fn envelope_hash(envelope: &Envelope) -> u64 {
    use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};
    let Envelope { caller, value: argument, headers, .. } = envelope;
    let mut hash = xxh3_64(argument.bytes());
    let mut add = |bytes: &[u8]| hash = xxh3_64_with_seed(bytes, hash);
    add(argument.typename.as_bytes());
    if let Some(caller) = caller {
        add(caller.function_type().as_str().as_bytes());
        add(caller.id().as_bytes());
    }
    // A record that crashes the process is redelivered with the `QUEUED` header, and must have the same hash.
    let all = headers.iter().flat_map(|headers| headers.iter());
    for (name, value) in all.filter(|(name, _)| *name != QUEUED) {
        add(name.as_bytes());
        add(value);
    }
    hash
}
