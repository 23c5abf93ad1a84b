//! Draws what a fixture would otherwise fix: counts, numbers of workers, and crash points.
//!
//! A mistake often shows only at the edge of a page, with a second worker, or after one particular crash.

use std::ops::RangeInclusive;

use crate::effort::{quick_or_thorough, seed};

/// What may be stored or lost between two calls. `own_timers::follow` carries one out.
pub(super) const SCHEDULES: [&str; 7] = [
    "",
    "crash",
    "commit",
    "commit crash",
    "commit half-fold crash",
    "commit fold crash",
    "commit fold spill",
];

/// The choices of one round. It prints each, so that the output of a failed test ends with its case.
pub(super) struct Draw(fastrand::Rng);

/// Returns this many rounds, or fifty times as many in a thorough run.
pub(super) fn rounds(quick: usize) -> impl Iterator<Item = Draw> {
    let mut random = fastrand::Rng::with_seed(seed(1));
    (0..quick_or_thorough(quick, 50 * quick)).map(move |round| {
        println!("round {round}");
        Draw(random.fork())
    })
}

impl Draw {
    pub(super) fn number(&mut self, name: &str, range: RangeInclusive<usize>) -> usize {
        let number = self.0.usize(range);
        println!("  {name}: {number}");
        number
    }

    pub(super) fn one_of<T: Copy + std::fmt::Debug>(&mut self, name: &str, choices: &[T]) -> T {
        let choice = choices[self.0.usize(..choices.len())];
        println!("  {name}: {choice:?}");
        choice
    }

    /// Draws a count that is just 1, or lies at the edge of one or two pages.
    pub(super) fn around(&mut self, name: &str, page: usize) -> usize {
        self.one_of(name, &[1, page - 1, page, page + 1, page + page / 2, 2 * page, 2 * page + 1])
    }

    /// Draws how many steps the broker's packets need to reach the node of a `Linked`.
    pub(super) fn delay_steps(&mut self) -> usize {
        self.one_of("steps of delay", &[0, 1, 3, 8])
    }

    pub(super) fn workers(&mut self) -> usize {
        self.number("workers", 1..=3)
    }
}
