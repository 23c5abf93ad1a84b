//! A function of the application that objects ask, such as one that looks up a row in a database.
//!
//! Such a function is a web service inside the application. So the connector of a URL serves it, with the
//! same stored records, lanes, retries and deadlines. Only the attempt differs: the shell gets a
//! [`QuestionCall`](super::QuestionCall) in place of a request.
//!
//! No timeout can stop a function, and a call may outlive the leader that began it. So the code around the
//! function, and not the connector, keeps a new call from running beside those that were given up.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use embassy_time::Instant;
use fogfun_core::connector::format::PayloadFormat;
use fogfun_core::connector::{
    Connector, ConnectorConfig, ConnectorRole, ConnectorStart, DryRunSubstitute, OutboxPolicy, OutgoingValue,
    SendError,
};
use fogfun_core::value::TypeName;
use serde_json::json;

use super::config::BodyFormat;
use super::connector::Egress;
use super::lane_settings::{LanePeer, LaneSettings};
use super::places::InFlightLimit;
use super::question_call::ONLY_QUESTIONS;
use super::record::QueuedRecord;

/// The settings of a `fogfun.http.v1/egress` that has `function` and `answers`.
#[derive(Clone, Debug)]
pub struct AskedFunctionConfig {
    pub name: TypeName,
    /// The name of an operation in Rust, or a function type of the Python program.
    pub function: TypeName,
    /// The most calls that run together.
    pub requests_max: usize,
    /// The least time between the starts of two calls; zero without `rate`.
    pub spacing: Duration,
}

impl ConnectorConfig for AskedFunctionConfig {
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
            orders_by_sender: true,
            has_expiring_backlog: false,
            outbox_owner: None,
            order_key: None,
            skips_message_ids: false,
            answers_questions: true,
            takes_requests: false,
            rate_interval: self.spacing,
        })
    }

    fn open(self: Arc<Self>, now: Instant, start: ConnectorStart<'_>) -> Box<dyn Connector> {
        let settings = LaneSettings {
            name: self.name.clone(),
            peer: LanePeer::Function,
            format: FORMAT,
            answers: true,
            give_up_after: None,
            spacing: self.spacing,
            places: InFlightLimit::Strict(self.requests_max),
        };
        Box::new(Egress::new(now, settings, start))
    }

    fn follows_clock(&self) -> bool {
        true
    }

    fn describe(&self) -> Vec<(&'static str, serde_json::Value)> {
        vec![("askedFunctions", json!(self.name.as_str()))]
    }

    /// A dry run keeps this egress, so that questions get answers. The host then calls no function.
    fn stand_in(&self, _: Option<SocketAddr>) -> DryRunSubstitute {
        DryRunSubstitute::Same
    }

    fn show(&self, value: &OutgoingValue<'_>) -> Result<(String, Vec<u8>), String> {
        match QueuedRecord::new(FORMAT, value.envelope, value.message_id, |_| None) {
            Ok(record) if record.is_json_question() => Ok((self.name.to_string(), record.body.to_vec())),
            Ok(_) => Err(ONLY_QUESTIONS.to_owned()),
            Err(SendError::Unfit(reason)) => Err(reason),
            Err(SendError::NoRoom { .. }) => unreachable!("only a point without a time gets `NoRoom`"),
        }
    }
}

const FORMAT: BodyFormat = BodyFormat::Single(PayloadFormat::Json);
