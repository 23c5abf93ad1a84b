//! Measures the symptoms by which `status` judges a node: how late a queue is, and what share is refused.
//!
//! The owner of a queue, an entrance or an exit keeps one of these watches. They take only counts and times,
//! so they cover every cause. docs/reference/alarms.md has the rules as users see them.

mod arrivals;
mod outcomes;
mod trend;

pub use arrivals::Arrivals;
pub use outcomes::Outcomes;
pub use trend::Trend;
