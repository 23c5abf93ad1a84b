//! MQTT, as a client of a broker and as a server.
//!
//! | module | has |
//! |---|---|
//! | [`client`] | the sessions at a broker |
//! | [`listener`] | the node's own MQTT server |
//! | [`codec`] | the packets |
//! | [`web_socket`] | the handshake and the frames of WebSocket, for both sides |
//! | [`connector`] | an ingress or egress, which joins its worker to a session or to the listener |
//! | [`config`], [`topic`] | the settings from `module.yaml`, and their topic patterns |
//! | [`routes`], `entry_history` | which entries of an ingress get a record, and which a retained one |
//! | [`near_miss`] | whether a topic is a misspelling of a topic pattern |
//! | [`publish`] | the records that leave an egress and reach an ingress |
//! | [`mod@format`], [`record`], [`home_assistant`] | the conversions between values and PUBLISH packets |

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

pub mod client;
pub mod codec;
pub mod config;
pub mod connector;
mod entry_history;
#[cfg(any(test, feature = "testing"))]
pub mod fake_broker;
pub mod format;
pub mod home_assistant;
mod level_tree;
pub mod listener;
pub mod near_miss;
pub mod publish;
pub mod record;
pub mod routes;
mod small_map;
pub mod topic;
pub mod web_socket;

#[cfg(test)]
#[path = "../../tests/support/effort.rs"]
mod effort;
#[cfg(test)]
#[path = "../../tests/support/properties.rs"]
mod properties;
