//! Shares the memory for calls among the URLs of a worker, as they need it.
//!
//! A URL may use the part of the budget that the others do not use, so a single busy URL gets all of it.
//! Calls are never cancelled, so a stuck URL keeps its memory. The other URLs then use a reserve of half the
//! budget, each up to an equal share of it. When the reserve is used up, each URL can still make one call at
//! a time.
//!
//! Budget and reserve together stay below the memory use at which the worker stops accepting records.

/// Invariant: `used_bytes` is the sum of what the URLs use.
pub(super) struct CallBudget {
    bytes: usize,
    used_bytes: usize,
    urls: Vec<CallsInFlight>,
}

/// The calls of one URL that are in flight.
#[derive(Default)]
struct CallsInFlight {
    calls: usize,
    bytes: usize,
    /// The size of the latest call, which predicts that of the next ones.
    latest_bytes: usize,
}

impl CallBudget {
    pub(super) fn new(bytes: usize) -> Self {
        Self { bytes, used_bytes: 0, urls: Vec::new() }
    }

    /// Adds a URL, whose index is the number of those before it.
    pub(super) fn add_url(&mut self) {
        self.urls.push(CallsInFlight::default());
    }

    /// How many calls a URL may have in flight now, including those already in flight.
    pub(super) fn window(&self, url: usize) -> usize {
        let usage = &self.urls[url];
        let reserve_bytes = self.bytes / 2;
        let of_share = (reserve_bytes / self.urls.len()).saturating_sub(usage.bytes);
        let of_reserve = (self.bytes + reserve_bytes).saturating_sub(self.used_bytes).min(of_share);
        let free_bytes = self.bytes.saturating_sub(self.used_bytes).max(of_reserve);
        usage.calls.saturating_add(free_bytes.div_ceil(usage.latest_bytes.max(1))).max(1)
    }

    pub(super) fn begin(&mut self, url: usize, bytes: usize) {
        let usage = &mut self.urls[url];
        usage.calls += 1;
        usage.bytes += bytes;
        usage.latest_bytes = bytes;
        self.used_bytes += bytes;
    }

    pub(super) fn end(&mut self, url: usize, bytes: usize) {
        let usage = &mut self.urls[url];
        usage.calls -= 1;
        usage.bytes -= bytes;
        self.used_bytes -= bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(urls: usize) -> CallBudget {
        let mut budget = CallBudget::new(3_200);
        (0..urls).for_each(|_| budget.add_url());
        budget
    }

    /// Begins calls of this size until the URL's window is full, and returns how many.
    fn fill(budget: &mut CallBudget, url: usize, bytes: usize) -> usize {
        while budget.urls[url].calls < budget.window(url) {
            budget.begin(url, bytes);
        }
        budget.urls[url].calls
    }

    #[test]
    fn a_url_that_is_busy_alone_has_the_whole_budget() {
        assert_eq!(fill(&mut budget(12), 0, 100), 32);
    }

    #[test]
    fn a_stuck_url_leaves_the_others_their_shares_and_loses_its_excess() {
        let mut budget = budget(4);
        assert_eq!([0, 1, 2].map(|url| fill(&mut budget, url, 100)), [32, 4, 4]);
        (0..32).for_each(|_| budget.end(0, 100));
        assert_eq!(fill(&mut budget, 0, 100), 24);
    }

    #[test]
    fn urls_that_get_stuck_one_after_the_other_exceed_the_reserve_by_one_call_each() {
        let mut budget = budget(0);
        let add_and_fill = |url| {
            budget.add_url();
            fill(&mut budget, url, 100)
        };
        assert_eq!([0, 1, 2, 3, 4].map(add_and_fill), [32, 8, 6, 2, 1]);
    }

    #[test]
    fn large_calls_are_fewer_but_never_none() {
        let mut budget = budget(2);
        assert_eq!([fill(&mut budget, 0, 800), fill(&mut budget, 1, 9_000)], [4, 1]);
    }
}
