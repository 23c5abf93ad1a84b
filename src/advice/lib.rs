//! What an operator learns from a node's status: a diagnosis, the metrics and the health probes.
//!
//! [`health`] turns the status into one answer: is all well, and if not, what should the operator do?
//! Everything here is a function of the status alone, so a command can judge a node of another version.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

pub mod copies;
pub mod declared_fields;
pub mod health;
pub mod health_check;
pub mod methods;
pub mod metrics;
pub mod probes;
pub mod processes;
pub mod referral;
pub mod rows;
pub mod session_problems;
pub mod sites;
pub mod table;
pub mod value;

#[cfg(test)]
mod explanations;
