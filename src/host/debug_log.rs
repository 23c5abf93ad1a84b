//! The lines of `FOGFUN_LOG=debug` that explain a delay. docs/reference/commands.md lists them.
//!
//! Many causes can recur with each record. So each kind of line has a [`ThrottledLine`], which writes it once
//! in ten seconds, and again whenever its cause takes twice as long. No line has a payload, an id or a URL.

use std::fmt;
use std::sync::{Mutex, PoisonError};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::IntakeLimit;
use fogfun_core::connector::io::SocketRequest;
use fogfun_core::value::TypeName;
use fogfun_engine::coordinator::{CommitTimeline, CutWait};
use fogfun_process::clock;
use fogfun_store::{StoreCommand, StoreEvent};
use fogfun_worker::io::{MemoryLevel, QUICK_CALL, WorkerIndex, WorkerNote};

/// The time between two lines of one kind. Chosen: most devices report more often.
const INTERVAL: Duration = Duration::from_secs(10);

/// Whether the log's level is `debug` or `trace`.
#[inline]
pub(crate) fn is_on() -> bool {
    log::max_level() >= log::Level::Debug
}

/// Says where the time of a slow epoch has gone.
pub(crate) fn on_commit(timeline: &CommitTimeline) {
    static LINE: ThrottledLine = ThrottledLine::new();
    let CommitTimeline { epoch, for_previous, for_cut, cut_wait, for_store, for_sync } = *timeline;
    let before_cut = match cut_wait {
        CutWait::Pause => "for `epoch_pause_ms`",
        CutWait::Deferred => "for `epoch_late_ms`",
        CutWait::BusyWorkers => "for running functions",
        CutWait::RemoteCalls => "for the replies of remote functions",
    };

    let waits = [
        (for_previous, "for the previous commit"),
        (for_cut, before_cut),
        (for_store, "for a compaction or another write"),
        (for_sync, "until it was durable"),
    ];
    let waits = waits.iter().filter(|(wait, _)| wait.as_millis() > 0);
    let waits: Vec<_> = waits.map(|(wait, cause)| format!("{} ms {cause}", wait.as_millis())).collect();

    let took = timeline.total();
    let waits = waits.join(", ");
    LINE.write_if_slow(took, format_args!("commit: epoch {epoch} took {} ms: {waits}", took.as_millis()));
}

/// Reports a worker that has run its functions for a long time without handling an input.
pub(crate) fn on_turn(WorkerIndex(worker): WorkerIndex, took: Duration) {
    static LINE: ThrottledLine = ThrottledLine::new();
    let ms = took.as_millis();
    LINE.write_if_slow(took, format_args!("functions: worker {worker} was busy for {ms} ms without a break"));
}

pub(crate) fn on_worker_note(WorkerIndex(worker): WorkerIndex, note: &WorkerNote) {
    static SLOW_CALL: ThrottledLine = ThrottledLine::new();
    static FOLD_WANTED: ThrottledLine = ThrottledLine::new();
    static CLOSED: ThrottledLine = ThrottledLine::new();
    static OPENED: ThrottledLine = ThrottledLine::new();

    match note {
        WorkerNote::SlowCall { function_type, messages, took, waiting_ids } => SLOW_CALL.write(
            *took,
            format_args!(
                "functions: a call to {function_type} took {} ms (messages in it: {messages}, ids that wait \
                 for their turn: {waiting_ids})",
                took.as_millis()
            ),
        ),
        WorkerNote::FoldWanted(memory) => FOLD_WANTED.write(
            Duration::MIN,
            format_args!("memory: worker {worker} asks for a compaction at {}", memory_text(*memory)),
        ),
        WorkerNote::IntakeClosed { why, memory } => CLOSED.write(
            Duration::MIN,
            format_args!(
                "input: worker {worker} stops accepting records, because {}. It uses {}",
                closure_text(why),
                memory_text(*memory)
            ),
        ),
        WorkerNote::IntakeOpened { closed_for } => OPENED.write(
            *closed_for,
            format_args!("input: worker {worker} accepts records again after {} ms", closed_for.as_millis()),
        ),
    }
}

fn closure_text(why: &IntakeLimit) -> &'static str {
    match why {
        IntakeLimit::Log => "the log is full",
        IntakeLimit::DeadLetters => "it has no room for dead letters",
        IntakeLimit::Backlog => "its stored backlog of results is full",
        IntakeLimit::Records => "its memory is full of results",
        IntakeLimit::Messages => "its memory is full of waiting messages",
        IntakeLimit::Timers => "its memory is full of timers",
        IntakeLimit::States | IntakeLimit::Unknown(_) => "its memory is full of states",
    }
}

fn memory_text(MemoryLevel { used_bytes, limit_bytes }: MemoryLevel) -> String {
    format!("{used_bytes} of {limit_bytes} bytes")
}

/// Reports what the connector `name` decides about its connection to a broker.
pub(crate) fn on_socket_request(name: &TypeName, request: &SocketRequest) {
    match request {
        SocketRequest::Connect { .. } | SocketRequest::Open { .. } => log::debug!("session: {name} connects"),
        SocketRequest::Close { .. } => log::debug!("session: {name} closes its connection"),
        SocketRequest::Reached { is_reached: true } => log::debug!("session: {name} is established"),
        SocketRequest::Reached { .. }
        | SocketRequest::Subscribed
        | SocketRequest::Transmit { .. }
        | SocketRequest::Read { .. } => {}
    }
}

/// Times the commands of the store's thread, which shows the disk's speed without any wait in a queue.
#[derive(Default)]
pub(crate) struct StoreTimer {
    /// When the running fold began, and how long its steps have taken so far.
    fold: Option<(Instant, Duration)>,
}

impl StoreTimer {
    pub(crate) fn time(
        &mut self,
        command: StoreCommand,
        run: impl FnOnce(StoreCommand) -> StoreEvent,
    ) -> StoreEvent {
        static SYNC: ThrottledLine = ThrottledLine::new();
        if !is_on() {
            return run(command);
        }

        let began = clock::now();
        let event = run(command);
        let took = clock::now() - began;

        match event {
            StoreEvent::Appended { .. } => {
                let ms = took.as_millis();
                SYNC.write_if_slow(took, format_args!("disk: a write and sync of the log took {ms} ms"));
            }
            StoreEvent::Folded { complete, .. } => self.on_fold_step(began, took, complete),
            StoreEvent::NotFolded { .. } => self.fold = None,
            StoreEvent::Failed { .. } => {}
        }
        event
    }

    fn on_fold_step(&mut self, began: Instant, took: Duration, is_last: bool) {
        static LINE: ThrottledLine = ThrottledLine::new();
        let (fold_began, earlier) = self.fold.take().unwrap_or((began, Duration::MIN));
        let busy = earlier + took;
        if !is_last {
            self.fold = Some((fold_began, busy));
            return;
        }

        let total = began + took - fold_began;
        LINE.write(
            total,
            format_args!(
                "compaction: the log went into the database in {} ms, of which its steps took {} ms",
                total.as_millis(),
                busy.as_millis()
            ),
        );
    }
}

/// One kind of line. Its lock is taken only at the level `debug`.
struct ThrottledLine(Mutex<Throttle>);

impl ThrottledLine {
    const fn new() -> Self {
        Self(Mutex::new(Throttle { last: None, skipped: 0 }))
    }

    fn write_if_slow(&self, took: Duration, text: fmt::Arguments<'_>) {
        if took >= QUICK_CALL {
            self.write(took, text);
        }
    }

    fn write(&self, took: Duration, text: fmt::Arguments<'_>) {
        let skipped = self.0.lock().unwrap_or_else(PoisonError::into_inner).admit(clock::now(), took);
        match skipped {
            None => {}
            Some(0) => log::debug!("{text}"),
            Some(skipped) => log::debug!("{text} [{skipped} more since the last such line]"),
        }
    }
}

#[derive(Default)]
struct Throttle {
    /// When the last line was written, and how long its cause took.
    last: Option<(Instant, Duration)>,
    skipped: u64,
}

impl Throttle {
    /// If a line is to be written, returns how many were left out before it.
    fn admit(&mut self, now: Instant, took: Duration) -> Option<u64> {
        if self.last.is_some_and(|(at, last_took)| now < at + INTERVAL && took <= last_took * 2) {
            self.skipped += 1;
            return None;
        }

        self.last = Some((now, took));
        Some(std::mem::take(&mut self.skipped))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_that_recurs_is_written_once_in_an_interval_unless_it_doubles() {
        let mut throttle = Throttle::default();
        let mut admit = |second, ms| throttle.admit(Instant::from_secs(second), Duration::from_millis(ms));

        assert_eq!([admit(0, 50), admit(1, 100), admit(2, 20)], [Some(0), None, None]);
        assert_eq!([admit(3, 101), admit(12, 101), admit(13, 10)], [Some(2), None, Some(1)]);
    }
}
