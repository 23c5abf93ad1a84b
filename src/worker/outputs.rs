//! What a worker has to tell its shell, and the counters of its events.
//!
//! Invariant: a *promised* request is emitted only when the epoch whose data it reveals is committed. Admin
//! answers, replies and the driver messages of connectors are promised. Only the shell can ask for an answer
//! earlier, and it then marks that answer as uncommitted.

use std::collections::{BTreeMap, VecDeque};

use fogfun_core::admin::{AlarmKind, Counter, EventText};
use fogfun_core::state::epoch::Epoch;

use super::io::{ShellRequest, WorkerNote, WorkerOutput};

#[derive(Default)]
pub(super) struct OutputQueue {
    ready: VecDeque<WorkerOutput>,
    /// Requests in epoch order, each with the epoch that it waits for.
    promised: VecDeque<(Epoch, ShellRequest)>,
    counters: BTreeMap<&'static str, u64>,
}

impl OutputQueue {
    pub(super) fn push(&mut self, output: WorkerOutput) {
        self.ready.push_back(output);
    }

    pub(super) fn pop(&mut self) -> Option<WorkerOutput> {
        self.ready.pop_front()
    }

    pub(super) fn request(&mut self, request: ShellRequest) {
        self.push(WorkerOutput::ShellRequest(request));
    }

    pub(super) fn note(&mut self, note: WorkerNote) {
        self.request(ShellRequest::Note(note));
    }

    /// Emits a request to the shell once the epoch `awaited` is committed, or at once if `awaited` is `None`.
    pub(super) fn promise(&mut self, awaited: Option<Epoch>, request: ShellRequest) {
        match awaited {
            Some(epoch) => self.promised.push_back((epoch, request)),
            None => self.request(request),
        }
    }

    pub(super) fn committed(&mut self, epoch: Epoch) {
        while let Some((_, request)) = self.promised.pop_front_if(|(awaited, _)| *awaited <= epoch) {
            self.request(request);
        }
    }

    /// Emits the answer to an admin request now, if it still waits for its epoch's commit.
    pub(super) fn release_answer(&mut self, wanted: u64) {
        let is_it =
            |it: &ShellRequest| matches!(it, ShellRequest::Admin { request, .. } if *request == wanted);
        if let Some(position) = self.promised.iter().position(|(_, request)| is_it(request))
            && let Some((_, answer)) = self.promised.remove(position)
        {
            self.request(answer);
        }
    }

    /// Whether an admin answer is waiting, which requires ending the epoch at once. Other requests wait for
    /// its regular end.
    pub(super) fn needs_cut(&self) -> bool {
        self.promised.iter().any(|(_, request)| matches!(request, ShellRequest::Admin { .. }))
    }

    pub(super) fn count(&mut self, counter: Counter) {
        *self.counters.entry(counter.as_str()).or_default() += 1;
    }

    pub(super) fn event(&mut self, kind: AlarmKind, text: impl Into<EventText>) {
        *self.counters.entry(kind.as_str()).or_default() += 1;
        self.request(ShellRequest::Event { kind, text: text.into() });
    }

    pub(super) fn counters(&self) -> impl Iterator<Item = (String, u64)> {
        self.counters.iter().map(|(&kind, &count)| (kind.to_owned(), count))
    }
}
