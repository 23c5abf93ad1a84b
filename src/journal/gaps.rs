//! Collects the gaps in the call journal and the jumps of the wall clock that a search finds, newest first.

use std::collections::HashSet;

use fogfun_core::admin::GapEntry;
use fogfun_core::journal::JournalGap;
use fogfun_core::value::Address;

/// The most gaps that are listed. Beyond this, the last listed gap is extended to cover all older ones.
const GAPS_MAX: usize = 100;
/// The journal omits the calls of addresses that are too busy. Such gaps are shown as one if their ends
/// differ by at most this: those that end with the same 15-minute segment differ only by rounding.
const SAME_END_MS_MAX: u64 = 1_000;

#[derive(Default)]
pub(super) struct GapCollector {
    pub(super) found: Vec<GapEntry>,
    /// The addresses that the last gap covers, if their calls were omitted because they were too frequent.
    busy: HashSet<Address>,
}

impl GapCollector {
    /// Adds a gap. `newer_calls` is the number of calls that the search has found so far.
    pub(super) fn add(&mut self, from_unix_ms: u64, gap: &JournalGap, newer_calls: usize) {
        let Some(busy) = &gap.busy else {
            // A gap is repeated after each rare call within it.
            let cause = gap.cause.text();
            let repeat =
                self.found.pop_if(|last| last.cause == cause && last.from_unix_ms <= gap.until_unix_ms);
            let until_unix_ms = repeat.map_or(0, |repeat| repeat.until_unix_ms).max(gap.until_unix_ms);
            return self.push(entry(from_unix_ms, until_unix_ms, cause, newer_calls));
        };
        if busy.is_too_large.is_some() {
            let cause = format!("{} had a function call that is too large for the journal", busy.address);
            return self.push_or_extend(entry(from_unix_ms, gap.until_unix_ms, &cause, newer_calls));
        }
        let is_same = |last: &mut GapEntry| last.until_unix_ms.abs_diff(gap.until_unix_ms) <= SAME_END_MS_MAX;
        let is_continued = !self.busy.is_empty() && self.found.pop_if(is_same).is_some();
        let mut addresses = if is_continued { std::mem::take(&mut self.busy) } else { HashSet::new() };
        let address = &busy.address;
        addresses.insert(address.clone());
        let cause = match addresses.len() - 1 {
            0 => format!("the function {address} was so busy that the journal left its calls out"),
            others => format!(
                "{address} and {others} more functions were so busy that the journal left their calls out"
            ),
        };
        self.push(entry(from_unix_ms, gap.until_unix_ms, &cause, newer_calls));
        if self.found.len() < GAPS_MAX {
            self.busy = addresses;
        }
    }

    pub(super) fn add_step(&mut self, from_unix_ms: u64, to_unix_ms: u64, newer_calls: usize) {
        self.push(GapEntry {
            is_clock_step: true,
            ..entry(from_unix_ms, to_unix_ms, "the clock was set", newer_calls)
        });
    }

    /// Adds a gap, or merges it into the last one if both have the same cause and no found call lies between.
    fn push_or_extend(&mut self, gap: GapEntry) {
        match self.found.last_mut() {
            Some(last) if last.cause == gap.cause && last.newer_calls == gap.newer_calls => {
                last.from_unix_ms = gap.from_unix_ms;
            }
            _ => self.push(gap),
        }
    }

    fn push(&mut self, mut gap: GapEntry) {
        self.busy.clear();
        if self.found.len() == GAPS_MAX
            && let Some(last) = self.found.pop()
        {
            gap.until_unix_ms = last.until_unix_ms;
            gap.is_clock_step = false;
            "there are many gaps in this period".clone_into(&mut gap.cause);
        }
        self.found.push(gap);
    }
}

fn entry(from_unix_ms: u64, until_unix_ms: u64, cause: &str, newer_calls: usize) -> GapEntry {
    let newer_calls = newer_calls as u64;
    GapEntry { from_unix_ms, until_unix_ms, cause: cause.to_owned(), newer_calls, is_clock_step: false }
}
