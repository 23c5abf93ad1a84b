//! Counts, retries and drops dead letters, in batches between which the worker does its other work.
//!
//! The requests of one [command](DeadLetterFilter::command) continue where the last one has stopped, so a
//! command reads each letter once. It affects only the letters that existed at its first request, so it does
//! not retry a letter that has failed again.

use std::collections::VecDeque;

use embassy_time::Instant;
use fogfun_core::admin::{AdminReply, DeadLetterFilter, DeadLetterKind};
use fogfun_core::limits::Limit;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::key::{Key, address_of};

use crate::channels::credit_of;
use crate::dropped_continuations::release_for_letter;
use crate::io::AddressedEnvelope;
use crate::task_error::TaskError;
use crate::{CONNECTOR_TYPE, InvocationMonitor, Worker};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LetterAction {
    Count,
    Retry,
    Drop,
}

/// The progress of the latest commands. One that is forgotten begins again with the letters that are left.
#[derive(Default, Debug)]
pub(crate) struct LetterCommands(VecDeque<(u64, CommandProgress)>);

#[derive(Debug)]
struct CommandProgress {
    /// The last arrival number of each key group when the command began.
    arrivals: Vec<u64>,
    /// The key after which the command continues; `None` once it has read all letters.
    after: Option<Vec<u8>>,
}

#[derive(Default)]
struct BatchOutcome {
    count: u64,
    /// Why the first letter that cannot be retried was left.
    refusal: Option<String>,
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    pub(super) fn run_letter_command(
        &mut self,
        now: Instant,
        action: LetterAction,
        letters: &DeadLetterFilter,
    ) -> Result<AdminReply, TaskError> {
        if action == LetterAction::Retry
            && letters.reason.as_deref() == Some(DeadLetterKind::ReusedQuiet.as_str())
        {
            return Err(TaskError::refused(
                "these records are probably repeats, which would count twice. To retry one that is not, pass \
                 only its key from `fogfun dlq list --reason reused-quiet`",
            ));
        }

        let resumed = letters.command.and_then(|command| self.letter_commands.take(command));
        let mut progress = resumed.unwrap_or_else(|| CommandProgress::new(self.storage.arrivals()));
        let was_running = progress.after.is_some();
        let BatchOutcome { count, refusal } = self.run_letter_batch(now, action, letters, &mut progress)?;
        let has_more = progress.after.is_some();
        if was_running && !has_more && action != LetterAction::Count {
            self.dead_letters.forget_lost(now, &mut self.storage, &mut self.epochs);
        }

        match (letters.command, refusal) {
            (Some(command), refusal) => {
                self.letter_commands.keep(command, progress);
                Ok(AdminReply::LetterBatch { count, has_more, refusal })
            }
            (None, Some(text)) if count == 0 => Err(TaskError::Refused(text)),
            (None, _) => Ok(AdminReply::Done { count }),
        }
    }

    /// Works in key order, which is the order of failure within an address. Changes at least one letter if it
    /// finds one, and stops when memory or the epoch is full.
    fn run_letter_batch(
        &mut self,
        now: Instant,
        action: LetterAction,
        letters: &DeadLetterFilter,
        progress: &mut CommandProgress,
    ) -> Result<BatchOutcome, TaskError> {
        // A stopped node is opened for each request, so it would forget where to continue.
        let is_paged = letters.command.is_some() && !self.lifecycle.is_offline();
        let pages_max = if is_paged { PAGES_MAX } else { usize::MAX };

        let mut outcome = BatchOutcome::default();
        for _ in 0..pages_max {
            let Some(after) = &progress.after else { break };
            let page = self.letters().find(letters, after, PAGE_LETTERS.get())?;
            for key in page.keys {
                if !progress.includes(&key) {
                    continue;
                }
                if !self.has_room_for(action, letters) && outcome.count > 0 {
                    return Ok(outcome);
                }
                match action {
                    LetterAction::Count => outcome.count += 1,
                    LetterAction::Retry => self.retry_letter(now, &key, &mut outcome)?,
                    LetterAction::Drop => self.drop_letter(now, &key, &mut outcome)?,
                }
                progress.after = Some(key);
            }
            progress.after = page.next;
        }
        Ok(outcome)
    }

    fn has_room_for(&mut self, action: LetterAction, letters: &DeadLetterFilter) -> bool {
        // A long command is faster than the folds, and must not fill the memory until the intake closes.
        let may_write = |worker: &Self| worker.has_room_to_list() && !worker.epochs.is_full();
        match action {
            LetterAction::Count => true,
            LetterAction::Retry => may_write(self) && self.admit_stored_message(),
            LetterAction::Drop => letters.command.is_none() || may_write(self),
        }
    }

    fn retry_letter(
        &mut self,
        now: Instant,
        key: &[u8],
        outcome: &mut BatchOutcome,
    ) -> Result<(), TaskError> {
        // The dead letter may be gone: an earlier retry in this batch may have failed at once, and its new
        // dead letter may have displaced this one.
        let Some(dead) = self.letters().read(key)? else { return Ok(()) };
        let Some(Key::DeadLetter { id, function_type, .. }) = Key::decode(key) else { return Ok(()) };
        let Some(target) = address_of(function_type, id) else { return Ok(()) };
        let is_record = *target.function_type() == CONNECTOR_TYPE;
        if is_record && let Err(text) = self.check_retry(&target, &dead.letter) {
            outcome.refusal.get_or_insert(text);
            return Ok(());
        }

        self.connectors.forget_refusals(key);
        // Delete the dead letter before retrying it, so that there is room to store it again if the retry
        // fails.
        self.dead_letters.remove(now, key, &dead, &mut self.storage, &mut self.epochs);
        if is_record {
            self.retry_connector_letter(now, &target, dead.letter);
        } else {
            let message = AddressedEnvelope { target, envelope: dead.letter };
            self.epochs.add_dirty(credit_of(&message) as usize);
            let group = message.target.key_group();
            self.deliver(now, group, message);
        }
        outcome.count += 1;
        Ok(())
    }

    fn drop_letter(&mut self, now: Instant, key: &[u8], outcome: &mut BatchOutcome) -> Result<(), TaskError> {
        if let Some(dead) = self.letters().read(key)? {
            self.connectors.forget_refusals(key);
            self.dead_letters.remove(now, key, &dead, &mut self.storage, &mut self.epochs);
            if let Some(release) = release_for_letter(key, &dead) {
                self.release_owner(now, release);
            }
            outcome.count += 1;
        }
        Ok(())
    }
}

impl LetterCommands {
    fn take(&mut self, command: u64) -> Option<CommandProgress> {
        let position = self.0.iter().position(|(known, _)| *known == command)?;
        self.0.remove(position).map(|(_, progress)| progress)
    }

    fn keep(&mut self, command: u64, progress: CommandProgress) {
        self.0.push_front((command, progress));
        self.0.truncate(COMMANDS_MAX);
    }
}

impl CommandProgress {
    fn new(arrivals: &[u64]) -> Self {
        Self { arrivals: arrivals.to_vec(), after: Some(Vec::new()) }
    }

    /// Whether the letter with this key is older than the command.
    fn includes(&self, key: &[u8]) -> bool {
        let Some(key @ Key::DeadLetter { number, .. }) = Key::decode(key) else { return false };
        number <= self.arrivals[key.group().index()]
    }
}

/// Dead letters that are read with one seek. A batch that is cut short has read at most this many in vain.
const PAGE_LETTERS: Limit<usize> = Limit { real: 250, tiny: 3 };
/// The pages that one request reads. With 5,000 letters, it delays the worker's other work about as much as
/// a full epoch does.
const PAGES_MAX: usize = 20;
/// The commands whose progress a worker remembers, with about 1 KiB each. Few operators work at once.
const COMMANDS_MAX: usize = 8;
