//! Answers `why`: reads the journal backwards, collects the matching calls, and follows them to their causes.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fogfun_advice::declared_fields::DeclaredFields;
use fogfun_advice::rows::expiry_line;
use fogfun_core::admin::objects::Declarations;
use fogfun_core::admin::{CallQuery, IdCalls, Rename};
use fogfun_core::journal::{
    EntryOutline, JournalEntry, JournalEvent, JournalGap, RecordedCall, RecordedOutcome,
};
use fogfun_core::value::Address;
use fogfun_disk::files::read_generated;

use super::block::{Block, BlockHeader, COMMIT_MS_MAX};
use super::causes::{CauseSearch, mark_cut_chain};
use super::changes::changes_state;
use super::charts::ChartBuilder;
use super::expiries::ExpirySearch;
use super::files::JournalFile;
use super::gaps::GapCollector;
use super::shown_call::CallFormatter;
use super::text_search::TextSearch;
use super::timeline::{ContinuousSection, IN_MEMORY, QueriedTimeRanges, SectionIndex};
use super::tracebacks::TracebackSearch;

/// The most calls in one reply to `why`. With [`VALUE_BYTES_MAX`], this bounds the time that the node's main
/// loop needs to encode the reply.
const CALLS_MAX: u32 = 1_000;
const VALUE_BYTES_MAX: usize = 1024 * 1024;

pub(super) struct Search {
    /// The type that was asked for, and its former names. Empty for all types.
    function_types: Vec<String>,
    id: Option<String>,
    query: CallQuery,
    text: Option<TextSearch>,
    declared_fields: DeclaredFields,
    /// The Unix time back to which the search has read the journal.
    reached_ms: Arc<AtomicU64>,
    now_unix_ms: u64,
    found: IdCalls,
    shown: CallFormatter,
    charts: Option<ChartBuilder>,
    gaps: GapCollector,
    /// The expired states. Only a search for a single address collects them.
    expiries: Option<ExpirySearch>,
    /// The time, on the node's monotonic clock, of the call at which the reply's list has ended.
    left_out_ms: Option<u64>,
    causes: CauseSearch,
    tracebacks: TracebackSearch,
    /// The block after the current one. Each worker hands over a whole epoch at once, so it may have a cause.
    later_block: Option<Block>,
    /// The header and the wanted times of the block that was read last. The search reads backwards, so that
    /// block is later than the current one.
    later: Option<(BlockHeader, QueriedTimeRanges)>,
    /// Whether the search, which reads backwards, has reached the period that was asked for.
    has_reached_span: bool,
}

impl Search {
    pub(super) fn new(
        function_type: Option<String>,
        id: Option<String>,
        query: CallQuery,
        found: IdCalls,
        now_unix_ms: u64,
    ) -> Self {
        let until_ms = query.until_unix_ms.unwrap_or(u64::MAX).min(now_unix_ms);
        // A query for a single call is a poll for new calls. It does not look for expired states, because
        // that would require reading back to the id's previous call.
        let is_poll = query.calls_max == Some(1) && query.last_change_of.is_none();
        let until_runtime_ms = found
            .now_ms
            .saturating_sub(now_unix_ms - until_ms)
            .min(query.until_runtime_ms.unwrap_or(u64::MAX));
        let has_charts = query.has_series && id.is_some();
        Self {
            charts: has_charts.then(|| ChartBuilder::new(until_runtime_ms)),
            shown: CallFormatter { is_whole: query.is_whole, bytes: 0 },
            expiries: (function_type.is_some() && id.is_some() && !is_poll)
                .then(|| ExpirySearch::new(found.now_ms)),
            function_types: Vec::from_iter(function_type),
            id,
            text: None,
            query,
            declared_fields: DeclaredFields::default(),
            reached_ms: Arc::default(),
            now_unix_ms,
            found,
            gaps: GapCollector::default(),
            left_out_ms: None,
            causes: CauseSearch::default(),
            tracebacks: TracebackSearch::default(),
            later_block: None,
            later: None,
            has_reached_span: false,
        }
    }

    /// Also finds the calls that the function has had under a former name.
    pub(super) fn with_renames(mut self, renames: &[Rename]) -> Self {
        for rename in renames {
            if rename.name.is_none() && self.function_types.first() == Some(&rename.to) {
                self.function_types.push(rename.function_type.clone());
            }
        }
        self
    }

    /// Reads the fields that the application in the data directory `data` declares, if the query needs them.
    pub(super) fn with_declared_fields(mut self, data: &Path) -> Self {
        if self.query.text.is_some() || self.query.last_change_of.is_some() || self.charts.is_some() {
            let json = read_generated(&data.join(Declarations::FILE_NAME)).unwrap_or_default();
            self.declared_fields = DeclaredFields::new(&Declarations::parse(&json));
        }
        self
    }

    /// Keeps in `reached_ms` the Unix time back to which the search has read the journal.
    pub(super) fn with_progress(self, reached_ms: &Arc<AtomicU64>) -> Self {
        Self { reached_ms: Arc::clone(reached_ms), ..self }
    }

    /// Searches the blocks in memory and then the files, newest first. `in_memory` is empty unless the board
    /// is recording calls, and its first blocks may have been written to a file meanwhile.
    pub(super) fn run(
        mut self,
        mut in_memory: Vec<Block>,
        files: &[JournalFile],
        timeline: &mut SectionIndex,
        is_abandoned: &dyn Fn() -> bool,
    ) -> IdCalls {
        self.text = self.query.text.as_deref().map(|text| TextSearch::new(text, &self.declared_fields));

        let is_active = !in_memory.is_empty();
        if let Some(stored) = files.last().and_then(|file| file.blocks().pop()) {
            in_memory
                .retain(|block| block.head.run != stored.head.run || block.head.number > stored.head.number);
        }

        let has_span = self.query.since_unix_ms.is_some() || self.query.until_unix_ms.is_some();
        if has_span {
            for block in &mut in_memory {
                block.head = block.measured(block.entries());
            }
            timeline.update(files, &in_memory);
            timeline.select(self.query.since_unix_ms, self.query.until_unix_ms, self.now_unix_ms);
        }

        if !is_active {
            // The board is not recording. A placeholder header for the present makes the time since the last
            // block show as a gap, unless the node stopped cleanly.
            self.later = Some((
                BlockHeader { from_unix_ms: self.now_unix_ms, ..BlockHeader::default() },
                QueriedTimeRanges::NONE,
            ));
        }

        let sections = |file| has_span.then(|| timeline.sections_in(file));
        self.read_file(&in_memory, sections(IN_MEMORY));
        let mut unread_file = None;
        for file in files.iter().rev() {
            if is_abandoned() || !(self.wants_calls() || self.looks_back()) {
                break;
            }
            match sections(file.number) {
                Some(sections) if !self.looks_back() && sections.iter().all(|it| it.overlap().is_none()) => {
                    sections.iter().rev().for_each(|it| self.pass(it.first, it.last, &it.wanted));
                    unread_file = Some(file);
                }
                sections => {
                    if let Some(later) = unread_file.take() {
                        self.later_block = later.blocks().into_iter().next();
                    }
                    self.read_file(&file.blocks(), sections);
                }
            }
        }

        if self.found.calls.is_empty() && !is_abandoned() {
            timeline.update(files, &in_memory);
            self.found.active = timeline.periods();
        }

        let oldest =
            files.iter().find_map(JournalFile::first_head).or(in_memory.first().map(|block| block.head));
        self.finish(oldest.map(|head| head.from_unix_ms))
    }

    fn finish(self, since_unix_ms: Option<u64>) -> IdCalls {
        let Self {
            mut found, mut shown, charts, id, query, gaps, expiries, left_out_ms, now_unix_ms, ..
        } = self;
        found.since_unix_ms = since_unix_ms;
        found.since_ms =
            since_unix_ms.map(|since| found.now_ms.saturating_sub(now_unix_ms.saturating_sub(since)));
        if let Some(charts) = charts {
            charts.finish(self.declared_fields.of_type(present_type(&self.function_types)), &mut found);
        }
        found.gaps = gaps.found;
        found.calls.iter_mut().for_each(mark_cut_chain);
        let span = query.since_unix_ms.unwrap_or(0)..=query.until_unix_ms.unwrap_or(u64::MAX);
        for expiry in expiries.map(|it| it.found).unwrap_or_default() {
            let expiry = shown.expiry(expiry);
            let field = self.declared_fields.find(present_type(&self.function_types), &expiry.name);
            let has_text = |text: &TextSearch| {
                [None, field].into_iter().any(|field| text.is_in(&expiry_line(&expiry, field).text()))
            };
            if span.contains(&expiry.unix_ms)
                && left_out_ms.is_none_or(|left_out_ms| expiry.at_ms > left_out_ms)
                && query.until_runtime_ms.is_none_or(|until_ms| expiry.at_ms <= until_ms)
                && self.text.as_ref().is_none_or(has_text)
                && query.last_change_of.as_ref().is_none_or(|name| *name == expiry.name)
            {
                found.expired.push(expiry);
            }
        }
        if id.is_some() {
            found.last_at_ms = found.last_at_ms.or(found.calls.first().map(|call| call.at_ms));
        }
        found
    }

    fn wants_calls(&self) -> bool {
        !self.found.has_more || self.charts.is_some() && self.query.since_unix_ms.is_some()
    }

    /// Whether the search must read entries older than the wanted calls, to find causes, tracebacks or
    /// earlier states.
    fn looks_back(&self) -> bool {
        self.causes.is_open() || self.tracebacks.is_open() || self.looks_for_states()
    }

    fn looks_for_states(&self) -> bool {
        self.looks_for_expiries() || self.charts.as_ref().is_some_and(ChartBuilder::lacks_first_values)
    }

    fn looks_for_expiries(&self) -> bool {
        self.has_reached_span && self.expiries.as_ref().is_some_and(|expiries| !expiries.is_complete())
    }

    /// Searches the blocks of one file, newest first. `sections` says which times are wanted; `None` means
    /// all.
    fn read_file(&mut self, blocks: &[Block], sections: Option<&[ContinuousSection]>) {
        for (position, block) in blocks.iter().enumerate().rev() {
            if !(self.wants_calls() || self.looks_back()) {
                return;
            }
            let section = sections.unwrap_or_default().iter().find(|it| it.blocks.contains(&position));
            self.read(block, section.map_or(&QueriedTimeRanges::ALL, |section| &section.wanted));
        }
    }

    /// Moves the backward search past the blocks from `first` to `last`. Notes any gap or clock jump between
    /// `last` and the block after it.
    fn pass(&mut self, first: BlockHeader, last: BlockHeader, wanted: &QueriedTimeRanges) {
        let Some((later, wanted_later)) = self.later.replace((first, wanted.clone())) else { return };
        let is_in_span = wanted.contains(last.until_unix_ms) || wanted_later.contains(later.from_unix_ms);
        if is_in_span && !self.found.has_more && last.step_before(&later).is_some() {
            self.gaps.add_step(last.until_unix_ms, later.from_unix_ms, self.found.calls.len());
        }
        if let Some(JournalEntry { unix_ms, event: JournalEvent::Gap(gap), .. }) = last.gap_before(&later) {
            self.take_gap(unix_ms, &gap, if is_in_span { &QueriedTimeRanges::ALL } else { wanted });
        }
    }

    fn read(&mut self, block: &Block, wanted: &QueriedTimeRanges) {
        self.reached_ms.store(block.head.until_unix_ms, Ordering::Relaxed);
        self.pass(block.head, block.head, wanted);
        let is_in_span = self.wants_calls() && wanted.overlaps(&block.times());
        self.has_reached_span |= is_in_span;
        let may_match = (is_in_span || self.looks_for_states())
            && self.id.as_ref().is_none_or(|id| block.may_have(id))
            && self.asks_for_type(|name| block.may_have(name));
        let later_block = self.later_block.replace(block.clone());
        if !may_match && !self.causes.needs(block) && !self.tracebacks.needs(block) {
            return;
        }

        let body = block.unpacked();
        let Some(outlines) = body.as_deref().and_then(sorted_outlines) else {
            self.take(&block.lost(), &[], wanted);
            return;
        };

        let listed = self.take_needed(block, &outlines, wanted);
        if listed.iter().any(Option::is_some) || self.causes.needs(block) || self.tracebacks.needs(block) {
            let entries: Vec<_> = outlines.iter().map(|(_, encoded)| block.decode_entry(encoded)).collect();
            self.follow(&entries, &listed, later_block);
        }
        if let Some((newest, _)) = outlines.last().filter(|(newest, _)| newest.runtime_us > 0) {
            self.causes.pass(newest.runtime_us / 1000);
            self.tracebacks.pass(newest.runtime_us / 1000);
        }
    }

    /// Decodes and takes those entries that may concern the query. Returns for each entry the position of its
    /// call in the results, if it is listed.
    fn take_needed(
        &mut self,
        block: &Block,
        outlines: &[(EntryOutline<'_>, &[u8])],
        wanted: &QueriedTimeRanges,
    ) -> Vec<Option<usize>> {
        // If a call's time is far from that of its block, the wall clock was set between the call and its
        // commit.
        let BlockHeader { from_unix_ms, until_unix_ms, .. } = block.head;
        let usual = from_unix_ms.saturating_sub(COMMIT_MS_MAX)..=until_unix_ms + COMMIT_MS_MAX;

        let mut listed = vec![None; outlines.len()];
        for ((outline, encoded), position) in outlines.iter().zip(&mut listed).rev() {
            if self.needs(outline, encoded) {
                let is_displaced = !usual.contains(&outline.unix_ms) && wanted.contains(from_unix_ms);
                let wanted = if is_displaced { &QueriedTimeRanges::ALL } else { wanted };
                *position = self.take(&block.decode_entry(encoded), encoded, wanted);
            }
        }
        listed
    }

    fn needs(&self, outline: &EntryOutline<'_>, encoded: &[u8]) -> bool {
        let Some((function_type, id)) = outline.address() else { return true };
        match &self.id {
            _ if outline.is_gap() => true,
            _ if !self.asks_for_type(|name| name == function_type) => false,
            // Charts and expiries need each entry of their id.
            Some(wanted) => wanted == id,
            None => self.wants_calls() && self.text.as_ref().is_none_or(|text| text.may_be_in(encoded)),
        }
    }

    /// Looks among a block's sorted entries for the causes and the tracebacks of the listed calls.
    fn follow(&mut self, entries: &[JournalEntry], listed: &[Option<usize>], later_block: Option<Block>) {
        for (index, (entry, listed)) in entries.iter().zip(listed).enumerate().rev() {
            if let Some((position, call)) = listed.zip(shown_call(entry)) {
                self.found.calls[position].rank = rank(entry, &entries[index + 1..]);
                self.causes.add_listed(entry, call, position);
            }
            if let Some((traceback, positions)) = self.tracebacks.take(entry, *listed) {
                self.add_traceback(traceback, &positions);
            }
        }

        self.add_causes(entries);
        if let Some(later) = later_block.filter(|later| self.causes.needs(later)) {
            // A chain may go back and forth between the two blocks.
            let mut both = [entries, &later.entries()].concat();
            both.sort_by_key(|entry| entry.runtime_us);
            self.add_causes(&both);
        }
    }

    /// Returns the position of the entry's call in the results, if it is listed.
    fn take(&mut self, entry: &JournalEntry, encoded: &[u8], wanted: &QueriedTimeRanges) -> Option<usize> {
        let mut position = None;
        if let JournalEvent::Gap(gap) = &entry.event {
            self.take_gap(entry.unix_ms, gap, wanted);
        } else if let Some(call) = shown_call(entry)
            && self.wants_calls()
            && wanted.contains(entry.unix_ms)
        {
            position = self.add_if_wanted(entry, call, encoded);
        } else if entry.address().is_some_and(|address| self.is_asked(address))
            && let Some(charts) = &mut self.charts
        {
            charts.add_earlier(entry, self.declared_fields.of_type(present_type(&self.function_types)));
        }

        if self.looks_for_expiries()
            && entry.address().is_some_and(|address| self.is_asked(address))
            && let Some(expiries) = &mut self.expiries
        {
            let is_before_span = self.query.since_unix_ms.is_some_and(|since| entry.unix_ms < since);
            expiries.take(entry, self.found.has_more || is_before_span && !wanted.contains(entry.unix_ms));
        }
        position
    }

    fn take_gap(&mut self, from_unix_ms: u64, gap: &JournalGap, wanted: &QueriedTimeRanges) {
        let busy = gap.busy.as_ref().map(|busy| &busy.address);
        if busy.is_some_and(|address| !self.is_asked(address)) {
            return;
        }
        let is_in_span = wanted.overlaps(&(from_unix_ms..=gap.until_unix_ms.max(from_unix_ms)));
        if is_in_span && !self.found.has_more {
            self.gaps.add(from_unix_ms, gap, self.found.calls.len());
        }
        if !is_in_span && !self.has_reached_span {
            return;
        }
        if let Some(expiries) = &mut self.expiries {
            expiries.on_gap();
        }
        if let Some(charts) = &mut self.charts {
            charts.add_gap(
                from_unix_ms,
                gap,
                self.declared_fields.of_type(present_type(&self.function_types)),
            );
        }
    }

    fn is_asked(&self, address: &Address) -> bool {
        self.id.as_ref().is_none_or(|id| id == address.id())
            && self.asks_for_type(|name| name == address.function_type().as_str())
    }

    fn asks_for_type(&self, matches: impl Fn(&str) -> bool) -> bool {
        self.function_types.is_empty() || self.function_types.iter().any(|name| matches(name))
    }

    /// Adds a call to the results if it matches the query and the reply has room. Returns its position in
    /// them.
    fn add_if_wanted(&mut self, entry: &JournalEntry, call: &RecordedCall, encoded: &[u8]) -> Option<usize> {
        let is_early_enough =
            self.query.until_runtime_ms.is_none_or(|until_ms| entry.runtime_ms() <= until_ms);
        if !(is_early_enough && self.is_asked(&call.address)) {
            return None;
        }
        if let Some(charts) = &mut self.charts {
            charts.add(entry, call, self.declared_fields.of_type(present_type(&self.function_types)));
        }
        if self.found.has_more || !self.matches(entry, call, encoded) {
            return None;
        }

        let position = self.found.calls.len();
        let calls_max = self.query.calls_max.unwrap_or(CallQuery::CALLS_BY_DEFAULT).min(CALLS_MAX);
        if position >= calls_max as usize || self.shown.bytes > VALUE_BYTES_MAX {
            self.end_list_at(entry);
            return None;
        }
        self.found.calls.push(self.shown.call(entry, call)?);
        if self.query.last_change_of.is_some() {
            self.end_list_at(entry);
        }
        Some(position)
    }

    fn matches(&self, entry: &JournalEntry, call: &RecordedCall, encoded: &[u8]) -> bool {
        let changes = |name: &String| {
            let declared = self.declared_fields.find(present_type(&self.function_types), name);
            changes_state(call, name, declared.and_then(|declared| declared.default.as_ref()))
        };
        let is_found = |text: &TextSearch| {
            text.is_in_call(entry, call, encoded, &self.declared_fields)
                || self.id.is_none() && text.names(&call.address)
        };
        self.query.last_change_of.as_ref().is_none_or(changes) && self.text.as_ref().is_none_or(is_found)
    }

    /// Lists no call, gap or expiry that is older than `entry`.
    fn end_list_at(&mut self, entry: &JournalEntry) {
        self.found.has_more = true;
        self.left_out_ms = Some(entry.runtime_ms());
    }

    /// Adds those of the sorted entries that have caused a listed call to its causes.
    fn add_causes(&mut self, entries: &[JournalEntry]) {
        // Calls of one microsecond are in no certain order, so a cause may follow its effect.
        let mut has_found = true;
        while std::mem::take(&mut has_found) && self.causes.is_open() {
            for (index, entry) in entries.iter().enumerate().rev() {
                for chain in self.causes.take(entry) {
                    has_found = true;
                    self.add_cause(chain.position, entry, &entries[index + 1..]);
                }
            }
        }
    }

    fn add_traceback(&mut self, traceback: &str, positions: &[usize]) {
        for position in positions {
            if self.shown.bytes <= 2 * VALUE_BYTES_MAX {
                self.shown.bytes += traceback.len();
                self.found.calls[*position].traceback = Some(traceback.to_owned());
            }
        }
    }

    fn add_cause(&mut self, position: usize, entry: &JournalEntry, later: &[JournalEntry]) {
        if self.shown.bytes <= 2 * VALUE_BYTES_MAX
            && let Some(mut cause) = shown_call(entry).and_then(|call| self.shown.message(entry, call))
        {
            cause.rank = rank(entry, later);
            self.found.calls[position].causes.push(cause);
        }
    }
}

/// Returns the outline and the bytes of each entry in the order of their runtime times, or `None` if the body
/// is damaged.
fn sorted_outlines(body: &[u8]) -> Option<Vec<(EntryOutline<'_>, &[u8])>> {
    let mut outlines: Vec<_> = EntryOutline::of_each(body).collect::<Option<_>>()?;
    outlines.sort_by_key(|(outline, _)| outline.runtime_us);
    Some(outlines)
}

/// Returns the entry's call, unless it only notes that a message became a dead letter. The failed attempt
/// before such an entry shows the reason.
fn shown_call(entry: &JournalEntry) -> Option<&RecordedCall> {
    match &entry.event {
        JournalEvent::Call(call) if !matches!(call.outcome, RecordedOutcome::GivenUp(_)) => Some(call),
        _ => None,
    }
}

/// Counts the `later` calls that have the entry's address and millisecond.
fn rank(entry: &JournalEntry, later: &[JournalEntry]) -> u64 {
    let at_same_time = later.iter().take_while(|other| other.runtime_ms() == entry.runtime_ms());
    at_same_time.filter_map(shown_call).filter(|other| Some(&other.address) == entry.address()).count() as u64
}

/// Returns the type that was asked for. Its fields also describe the calls under its former names.
fn present_type(function_types: &[String]) -> &str {
    function_types.first().map_or("", String::as_str)
}
