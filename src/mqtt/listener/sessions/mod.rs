//! The sessions of the listener's clients.
//!
//! | files | have |
//! |---|---|
//! | [`table`], [`session`] | all sessions, and one of them |
//! | [`connection`], [`waiting_publishes`] | a session's connection, and the records that wait in it |
//! | [`unreleased_ids`], [`interrupted_records`] | what recognises a repeated record with QoS 2 |
//! | [`filters`] | a session's subscriptions |
//! | [`queue`], [`unnumbered_records`], [`delivery`], [`lateness`] | the records for a session's client |
//! | [`catch_up`], [`inherited_wills`] | the clients that are expected back after a restart |
//! | [`cleanup`] | the keys of sessions that have ended |
//!
//! A session does not know where its client's records go. It returns them to the listener's `Server`, which
//! routes them.

pub(super) mod catch_up;
pub(super) mod cleanup;
pub(super) mod connection;
pub(super) mod delivery;
pub(super) mod filters;
pub(super) mod inherited_wills;
mod interrupted_records;
mod lateness;
pub(super) mod queue;
pub(super) mod session;
pub(super) mod table;
mod unnumbered_records;
mod unreleased_ids;
pub(super) mod waiting_publishes;
