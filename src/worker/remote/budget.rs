//! Shares the memory for calls among the URLs of a worker, as they need it.
//!
//! Each URL may always use an even share of the budget, and make at least one call. Beyond its share it takes
//! what the others leave. So a URL that is busy alone has the whole budget, and one that is stuck leaves every
//! other its share. A call is never taken back, so the budget is exceeded while a stuck URL holds more than
//! its share. The memory account bounds that excess.

/// Invariant: `used_bytes` is the sum of what the URLs use.
pub(super) struct CallBudget {
    bytes: usize,
    used_bytes: usize,
    urls: Vec<Usage>,
}

/// The calls of one URL that are in flight.
#[derive(Default)]
struct Usage {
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
        self.urls.push(Usage::default());
    }

    /// How many calls a URL may have in flight now, including those that it has.
    pub(super) fn window(&self, url: usize) -> usize {
        let usage = &self.urls[url];
        let of_share = (self.bytes / self.urls.len()).saturating_sub(usage.bytes);
        let free_bytes = of_share.max(self.bytes.saturating_sub(self.used_bytes));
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
        assert_eq!([0, 1, 2].map(|url| fill(&mut budget, url, 100)), [32, 8, 8]);
        (0..32).for_each(|_| budget.end(0, 100));
        assert_eq!(fill(&mut budget, 0, 100), 16);
    }

    #[test]
    fn large_calls_are_fewer_but_never_none() {
        let mut budget = budget(2);
        assert_eq!([fill(&mut budget, 0, 800), fill(&mut budget, 1, 9_000)], [4, 1]);
    }
}
