//! What an operator sees of a node: admin socket, alarms, metrics and live page.

pub mod admin;
pub mod alarms;
pub mod metrics;
pub mod page;
pub(super) mod ready;
