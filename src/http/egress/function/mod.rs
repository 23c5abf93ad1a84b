//! An output to a function of the application, such as one that writes to a database.
//!
//! ```text
//! value ─▶ record in the outbox ─ commit ─▶ queue ─ DeliveryCall ─▶ shell ─▶ function
//!                  ▲                          │
//!                  └─ deleted by next frame ──┴─ DeliveryOutcome ◀─ shell ◀─┘
//! ```
//! It stores the same records as an egress to a URL, and computes the same keys. But all senders share one
//! queue, and a call carries a batch. `queue` decides what each call gets, `pace` how long readings gather
//! for it, and `connector` what is stored.
//!
//! Invariants:
//! - A call carries only committed records, and always the oldest ones.
//! - At most one call runs. The connector never abandons it, because no timeout can stop a function.
//! - A record is deleted only when a call with it has returned, in the commit that stores its dead letter, or
//!   by `messages drop`.
//! - A dead letter keeps its key unless the function has refused it, because the function may have stored it.
//!
//! The connector does not know the function's language, or the process that runs it.
//! docs/internals/protocols/http-egress.md has the crash schedules.

mod config;
mod connector;
mod kept_key;
mod pace;
mod queue;

use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::connector::{
    Connector, ConnectorConfig, ConnectorRole, ConnectorStart, OutboxPolicy, OutgoingValue, SendError,
};
use fogfun_core::value::TypeName;

pub use self::config::FunctionEgressConfig;
pub use self::queue::{DeliveryCall, DeliveryOutcome};

impl ConnectorConfig for FunctionEgressConfig {
    fn name(&self) -> &TypeName {
        &self.name
    }

    fn role(&self) -> ConnectorRole {
        ConnectorRole::Egress
    }

    fn place(&self) -> String {
        "a function of the application".to_owned()
    }

    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>> {
        Some(OutboxPolicy {
            orders_by_sender: false,
            has_expiring_backlog: false,
            outbox_owner: None,
            order_key: None,
            skips_message_ids: false,
            answers_questions: false,
            takes_requests: false,
            rate_interval: self.spacing,
        })
    }

    fn open(self: Arc<Self>, now: Instant, start: ConnectorStart<'_>) -> Box<dyn Connector> {
        Box::new(connector::FunctionEgress::new(now, self, &start))
    }

    fn takes_readings(&self, _: &[Arc<dyn ConnectorConfig>]) -> bool {
        self.has_readings()
    }

    fn has_expiry(&self) -> bool {
        self.give_up_after.is_some()
    }

    fn show(&self, value: &OutgoingValue<'_>) -> Result<(String, Vec<u8>), String> {
        match connector::record_of(value.envelope, value.message_id) {
            Ok(record) => Ok((self.name.to_string(), record.body.to_vec())),
            Err(SendError::Unfit(reason)) => Err(reason),
            Err(SendError::NoRoom { .. }) => unreachable!("only a point without a time gets `NoRoom`"),
        }
    }
}
