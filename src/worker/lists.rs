//! Answers the questions for [lists of objects](fogfun_core::list), by a scan that visits one worker after
//! another.
//!
//! ```text
//! mailbox of `fogfun/all` ─▶ the asker's worker ─▶ the next worker ─▶ … ─▶ the asker's worker ─▶ answer
//! ```
//! A worker reads its states in slices, and lets records go first. The scan itself is not stored.
//!
//! Invariants:
//! - A question stays in its mailbox until the epoch that has its answer. So a crash starts its scan again.
//! - Each worker has at most one scan of its own under way, which bounds the memory of the kept rows.
//! - A scan travels behind the barriers of the channels, so no answer is committed before what it shows.

use std::collections::VecDeque;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::questions::{QuestionEnd, TOKEN_PREFIX};
use fogfun_core::function::FunctionError;
use fogfun_core::list::{LIST_TYPE, ListScan, Selection};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::question::Question;
use fogfun_core::value::{Address, TypeName};

use super::admin::StateSearch;
use super::instances::{Instance, InstanceIndex, SchedulingState};
use super::io::{ChannelItem, ScanProgress, TravellingScan, WorkerIndex};
use super::task_error::TaskError;
use super::{InvocationMonitor, Worker};

#[derive(Default)]
pub(super) struct Lists {
    /// The addresses of `fogfun/all` whose first question waits for its turn.
    waiting: VecDeque<InstanceIndex>,
    served: Option<ServedQuestion>,
    /// The scans that read this worker's states next. Each worker has begun at most one of them.
    scans: VecDeque<TravellingScan>,
    /// When the next step is due, if there may be one.
    due: Option<Instant>,
    /// Whether the next slice has already waited for records.
    has_given_way: bool,
}

/// The question whose scan is under way.
struct ServedQuestion {
    index: InstanceIndex,
    /// Tells the question from a later one, if the operator drops it meanwhile.
    arrival: Option<u64>,
    asker: Address,
    question: Question,
}

impl Lists {
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }
}

impl TravellingScan {
    fn is_between_slices(&self) -> bool {
        matches!(&self.progress, ScanProgress::Reading { after, .. } if !after.is_empty())
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Lets the first question of an address of `fogfun/all` wait for its turn.
    #[cold]
    pub(super) fn queue_list(&mut self, now: Instant, index: InstanceIndex) {
        // A short list then shares the commit of the call that has asked.
        if self.lists.served.is_none() && self.lists.waiting.is_empty() {
            self.quick_calls.insert(index);
        }

        self.instances.set_status(index, SchedulingState::Held);
        self.lists.waiting.push_back(index);
        self.lists.due = Some(now);
        self.park(index);
    }

    /// Takes a scan from the worker before this one. It has been everywhere once it is back at its origin.
    pub(super) fn receive_scan(&mut self, now: Instant, scan: TravellingScan) {
        if scan.origin == self.config.index {
            self.end_list(now, scan.progress);
        } else {
            self.lists.scans.push_back(scan);
        }
        self.lists.due = Some(now);
    }

    /// Begins the next list if none is under way, and reads one slice.
    pub(super) fn step_lists(&mut self, now: Instant) {
        if self.must_pause() || self.lifecycle.is_stopping() {
            self.lists.due = Some(now + PAUSE);
            return;
        }

        // A record takes several turns of the event loop until its commit, and each turn may have a slice.
        let is_long = self.lists.scans.front().is_some_and(TravellingScan::is_between_slices);
        if is_long && !self.lists.has_given_way && self.epochs.is_commit_awaited() {
            self.lists.has_given_way = true;
            self.lists.due = Some(now + GIVE_WAY);
            return;
        }
        self.lists.has_given_way = false;

        if self.lists.served.is_none()
            && let Some(index) = self.lists.waiting.pop_front()
        {
            self.begin_list(now, index);
        }
        if let Some(scan) = self.lists.scans.pop_front() {
            self.advance_scan(now, scan);
        }

        let Lists { waiting, served, scans, due, .. } = &mut self.lists;
        let has_work = !scans.is_empty() || served.is_none() && !waiting.is_empty();
        *due = has_work.then_some(now);
    }

    fn begin_list(&mut self, now: Instant, index: InstanceIndex) {
        let was_quick = self.quick_calls.remove(&index);
        let envelope = match self.first_question(index) {
            Ok(Some(envelope)) => envelope,
            Ok(None) => return self.instances.queue_next(index),
            Err(error) => return self.fail(now, index, &error.into()),
        };

        let question = Question::from_value(&envelope.value);
        let selection = question.as_ref().and_then(Selection::from_question);
        let (Some(asker), Some(question), Some(selection)) = (envelope.caller, question, selection) else {
            return self.fail(now, index, &FunctionError::terminal("it is not a question for a list"));
        };
        if self.has_timed_out(&asker, &question) {
            self.connectors.note_unanswered(now, LIST_TYPE.as_str(), TIMED_OUT);
            return self.consume_question(now, index);
        }

        if was_quick {
            self.quick_calls.insert(index);
        }
        self.instances.set_status(index, SchedulingState::Calling);
        let arrival = self.instances.at(index).mailbox.first_arrival();
        self.lists.served = Some(ServedQuestion { index, arrival, asker, question });

        let zone = self.config.application.zone_rules();
        match ListScan::new(self.with_present_names(selection), zone) {
            Ok(scan) => {
                let progress = ScanProgress::Reading { scan: Box::new(scan), after: Vec::new() };
                self.lists.scans.push_back(TravellingScan { origin: self.config.index, progress });
            }
            Err(error) => self.end_list(now, ScanProgress::Failed(error.to_string())),
        }
    }

    fn first_question(&mut self, index: InstanceIndex) -> Result<Option<Envelope>, BaseError> {
        let Instance { address, mailbox, .. } = self.instances.at(index);
        mailbox.first(address, self.storage.base(), self.account.page_bytes())?;
        Ok(mailbox.in_memory().next().map(|waiting| waiting.envelope.clone()))
    }

    /// A question has a timer until its timeout, and that timer is on this worker.
    fn has_timed_out(&mut self, asker: &Address, question: &Question) -> bool {
        let (ticket, _) = question.ticket.rsplit_once('.').unwrap_or_default();
        let timer = self.timers.recall(self.storage.base(), asker.id(), &format!("{TOKEN_PREFIX}{ticket}"));
        matches!(timer, Ok(None))
    }

    /// The code that has asked may be older than the module's renames.
    fn with_present_names(&self, mut selection: Selection) -> Selection {
        for rename in self.config.renames.iter().filter(|rename| rename.name.is_none()) {
            if rename.function_type == selection.function_type {
                selection.function_type.clone_from(&rename.to);
            }
        }
        for rename in self.config.renames.iter().filter(|it| it.function_type == selection.function_type) {
            for field in selection.fields.values_mut().filter(|it| rename.name.as_ref() == Some(&it.state)) {
                field.state.clone_from(&rename.to);
            }
        }
        selection
    }

    /// Reads one slice, and passes the scan on if it has nothing more to read here.
    fn advance_scan(&mut self, now: Instant, mut travelling: TravellingScan) {
        if let ScanProgress::Reading { scan, after } = &mut travelling.progress {
            match self.read_slice(now, scan, after) {
                Ok(SliceEnd::Before(next)) => {
                    *after = next;
                    // No commit waits for a long list.
                    if let Some(served) = &self.lists.served {
                        self.quick_calls.remove(&served.index);
                    }
                    return self.lists.scans.push_back(travelling);
                }
                Ok(SliceEnd::AllRead) => after.clear(),
                Ok(SliceEnd::Renaming) => travelling.progress = ScanProgress::Renaming,
                Err(error) => travelling.progress = ScanProgress::Failed(error.to_string()),
            }
        }

        let next = WorkerIndex((self.config.index.0 + 1) % self.config.placement.worker_count());
        if next == self.config.index {
            self.end_list(now, travelling.progress);
        } else {
            self.channels.pass(next, ChannelItem::Scan(Box::new(travelling)));
        }
    }

    fn read_slice(&self, now: Instant, scan: &mut ListScan, after: &[u8]) -> Result<SliceEnd, TaskError> {
        let function_type = TypeName::parse(scan.function_type()).map_err(TaskError::refused)?;
        if self.instances.is_suspected(&function_type) {
            return Err(TaskError::Refused(format!(
                "{function_type} is held, because its state seems renamed: `fogfun status` says what to do"
            )));
        }
        if self.instances.is_paused_for_migration(&function_type) {
            return Ok(SliceEnd::Renaming);
        }

        let search = StateSearch::new(now, &self.storage, &self.instances);
        let next = search.visit_slice(&function_type, after, &mut |id, states| {
            scan.add(id, states).map_err(TaskError::refused)
        })?;

        // A search leaves out a damaged key group, and may be the first to notice the damage.
        if self.storage.groups(&[]).any(|group| self.storage.is_damaged(group)) {
            return Err(TaskError::refused(
                "stored data is damaged, so objects may be missing: run `fogfun doctor`",
            ));
        }
        Ok(next.map_or(SliceEnd::AllRead, SliceEnd::Before))
    }

    fn end_list(&mut self, now: Instant, progress: ScanProgress) {
        let Some(ServedQuestion { index, arrival, asker, question }) = self.lists.served.take() else {
            unreachable!("only the end of its scan ends a served question")
        };
        self.quick_calls.remove(&index);

        let found = match progress {
            ScanProgress::Reading { scan, .. } => scan.finish().map_err(|error| error.to_string()),
            ScanProgress::Failed(reason) => Err(reason),
            ScanProgress::Renaming => return self.retry_after(now, index, PAUSE),
        };
        // The question may have been spilled, or dropped by the operator.
        if self.first_question(index).is_err() || self.instances.at(index).mailbox.first_arrival() != arrival
        {
            return self.instances.queue_next(index);
        }

        let Instance { address, group, .. } = self.instances.at(index);
        let group = *group;
        let addresses = [address.clone(), asker];
        self.consume_question(now, index);

        let answer = question.answer().with_result(found);
        let reason = answer.failure.as_deref();
        let end = if reason.is_some() { QuestionEnd::Unanswered } else { QuestionEnd::Ordinary };
        self.send_answer(now, group, addresses, &answer, end, reason);
    }

    fn consume_question(&mut self, now: Instant, index: InstanceIndex) {
        self.consume_first(now, index);
        let instance = self.instances.at(index);
        instance.mailbox.forget_first();
        if let Some(function) = instance.function {
            self.functions.counts(function).r#in += 1;
        }
        self.instances.queue_next(index);
    }
}

enum SliceEnd {
    /// The next slice begins after this key.
    Before(Vec<u8>),
    AllRead,
    Renaming,
}

/// How long a list waits before it looks again whether a rename, or a pause of the worker, has ended.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a slice waits for a commit. Chosen: a record's way through the node, with a fast disk.
const GIVE_WAY: Duration = Duration::from_millis(2);
const TIMED_OUT: &str =
    "a list timed out before its turn: ask for fewer lists, or give them a longer timeout";
