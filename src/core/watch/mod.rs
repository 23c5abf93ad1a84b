//! Measures the symptoms by which `fogfun status` judges a node: how long items wait in a queue, and what
//! share of items is refused.
//!
//! Each queue, ingress and egress has one of these monitors. They use only counts and times, so they detect a
//! problem whatever its cause. docs/reference/alarms.md describes the rules for users.

mod arrivals;
mod outcomes;
mod peak;
mod trend;

pub use arrivals::ArrivalTimes;
pub use outcomes::RecentOutcomes;
pub use trend::QueueTrend;
