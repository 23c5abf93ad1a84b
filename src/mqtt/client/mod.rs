//! The MQTT client: sessions at a broker, which receive and publish records. FogFun keeps their state itself,
//! not in a client library.
//!
//! [`session`] is the state machine, without socket or clock. The packet id of an outgoing record is computed
//! from its entry number, so no mapping is stored. docs/internals/protocols/mqtt-session.md describes the
//! protocol.

mod connect;
mod content;
mod finished_records;
pub mod former_session;
mod inbound;
pub mod io;
mod location;
pub mod metrics;
mod outbound;
mod progress;
pub mod reason;
pub mod reconnect;
mod report;
pub mod session;
mod stored_values;
mod subscriptions;
mod window;
mod wire;
