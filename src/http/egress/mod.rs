//! The HTTP egress: each result becomes a request, which is retried until the server accepts or refuses it.
//!
//! ```text
//! value ─▶ record in the outbox ─ commit ─▶ lane of its sender ─ Request ─▶ shell ─▶ server
//!                  ▲                               │
//!                  └─ deleted by the next frame ───┴─ RequestReport ◀────── shell ◀─┘
//! ```
//! | part | decides |
//! |---|---|
//! | `connector` | what is stored, and when a record is finished |
//! | `recovery`, `shutdown` | what a start reads, and when a stopping node starts its last request |
//! | `tally` | how much memory each sender takes, by which the worker holds one back |
//! | `lanes`, `places`, `pace` | which sender has its turn, and how long failures make it wait |
//! | `batches`, `influx`, `point_times` | the lines of `format: influx`, their times, and their requests |
//! | `search` | which point of a failed batch is bad |
//! | `stamp` | what makes a key unique, and when a result was sent |
//! | `questions`, `reply` | which answer a function gets for a record that is a question |
//! | `answer_times` | which question has waited too long to be answered in time |
//! | `silence` | whether a server that answers no question hangs, or holds long polls |
//! | `request`, `template`, `form` | the URL, the headers and the body of a request, and its redirects |
//! | `outcome`, `meaning`, `mask` | what an answer means, and which of its words may be shown |
//! | `function` | what a function of the application gets, if the egress has one in place of a URL |
//! | `asked_function`, `question_call`, `lane_settings` | how the same connector asks a function |
//!
//! Invariants:
//! - A request carries only committed records, and a sender has at most one request in flight.
//! - The `Idempotency-Key` and the body of a request depend only on the stored record.
//! - A record is deleted only when the server has accepted it, in the commit that stores its dead letter or
//!   its answer, or by `messages drop`.
//! - The connector never sees a secret from a file, and the host masks secrets in the texts that it reports.
//!
//! docs/internals/protocols/http-egress.md has the crash schedules.

mod answer_times;
mod asked_function;
mod batches;
mod config;
mod connector;
mod form;
mod function;
mod influx;
mod lane_settings;
mod lanes;
mod mask;
mod meaning;
mod outcome;
mod pace;
mod places;
mod point_times;
mod question_call;
mod questions;
mod record;
mod recovery;
mod reply;
mod request;
mod search;
mod shutdown;
mod silence;
mod stamp;
mod tally;
mod template;

use std::net::SocketAddr;
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::admin::sentences::connection_cause;
use fogfun_core::connector::expiry;
use fogfun_core::connector::probe::{ProbeGrade, ProbeVerdict};
use fogfun_core::connector::{
    Connector, ConnectorConfig, ConnectorRole, ConnectorStart, DryRunSubstitute, OutboxPolicy, OutgoingValue,
    SendError,
};
use fogfun_core::value::TypeName;
use fogfun_core::value::credentials::{Secret, TlsFiles};
use serde_json::json;

pub use self::asked_function::AskedFunctionConfig;
pub use self::config::{BodyFormat, EgressConfig, InvalidSecret};
pub use self::function::{DeliveryCall, DeliveryOutcome, FunctionEgressConfig};
use self::lane_settings::LaneSettings;
pub use self::mask::{SecretMask, secrets_in};
pub use self::meaning::{JsonFieldCondition, ResponseRules, StatusCodeSet};
pub use self::outcome::{FailureCause, RequestOutcome, RequestReport};
pub use self::places::{InFlightLimit, REQUESTS_MAX};
pub use self::question_call::{QuestionCall, QuestionCallEnd};
use self::record::QueuedRecord;
pub use self::reply::{REPLY_BYTES_MAX, Reply};
pub use self::request::{AbortRequest, FilledRequest, OWN_HEADERS, OutgoingRequest, RequestBuildError};
pub use self::template::{DotSegment, FillError, Template, TemplateError, UrlTemplate};

impl ConnectorConfig for EgressConfig {
    fn name(&self) -> &TypeName {
        &self.name
    }

    fn role(&self) -> ConnectorRole {
        ConnectorRole::Egress
    }

    fn place(&self) -> String {
        self.url.origin()
    }

    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>> {
        Some(OutboxPolicy {
            orders_by_sender: self.format != BodyFormat::Influx,
            has_expiring_backlog: false,
            outbox_owner: None,
            order_key: None,
            skips_message_ids: false,
            answers_questions: self.answers,
            takes_requests: true,
            rate_interval: self.spacing,
        })
    }

    fn open(self: Arc<Self>, now: Instant, start: ConnectorStart<'_>) -> Box<dyn Connector> {
        Box::new(connector::Egress::new(now, LaneSettings::from_config(&self), start))
    }

    fn takes_readings(&self, _: &[Arc<dyn ConnectorConfig>]) -> bool {
        LaneSettings::from_config(self).has_readings()
    }

    fn has_expiry(&self) -> bool {
        self.give_up_after.is_some()
    }

    fn follows_clock(&self) -> bool {
        self.format == BodyFormat::Influx || self.has_expiry() || self.answers
    }

    fn tls_files(&self) -> Option<&TlsFiles> {
        (self.tls.ca.is_some() || self.tls.client.is_some()).then_some(&self.tls)
    }

    fn check_secret(&self, secret: &str) -> Result<(), String> {
        Self::check_secret(secret).map_err(|error| error.to_string())
    }

    fn sockets_max(&self) -> usize {
        self.places.connections_max()
    }

    /// Describes only the shapes of the path and the headers, because their texts may contain secrets.
    fn describe(&self) -> Vec<(&'static str, serde_json::Value)> {
        let headers: Vec<_> =
            self.headers.iter().map(|(name, value)| json!([name.as_str(), value.shape()])).collect();
        let entry = json!({
            "id": self.name.as_str(),
            "format": self.format.name(),
            "method": self.method.as_str(),
            "path": self.url.path().shape(),
            "headers": headers,
            "answers": self.answers,
        });
        vec![("httpEgresses", entry)]
    }

    /// A dry run keeps this egress unchanged, because the host then prints each request instead of sending
    /// it.
    fn stand_in(&self, _: Option<SocketAddr>) -> DryRunSubstitute {
        DryRunSubstitute::Same
    }

    /// Returns the egress's name and the request body. Does not read secret files, because a machine that
    /// only runs tests does not have them.
    fn show(&self, value: &OutgoingValue<'_>) -> Result<(String, Vec<u8>), String> {
        let request = match QueuedRecord::new(self.format, value.envelope, value.message_id, |_| Some(0)) {
            Ok(record) => record.request(0),
            Err(SendError::Unfit(reason)) => return Err(reason),
            Err(SendError::NoRoom { .. }) => unreachable!("only a point without a time gets `NoRoom`"),
        };
        let files = vec![Secret("secret".to_owned()); self.secret_files.len()];
        request.fill(self, &files).map_err(|error| error.to_string())?;
        Ok((self.name.to_string(), request.body.to_vec()))
    }
}

impl EgressConfig {
    /// Turns the outcome of `fogfun doctor`'s test request to the server into a verdict.
    pub fn verdict(&self, probed: &RequestOutcome) -> ProbeVerdict {
        let place = self.place();
        let (text, grade) = match probed {
            RequestOutcome::Taken if self.format == BodyFormat::Influx => {
                ("accepted an empty test batch".to_owned(), ProbeGrade::Ok)
            }
            RequestOutcome::Taken => ("connected; path and login were not tested".to_owned(), ProbeGrade::Ok),
            RequestOutcome::Failed(failure) if failure.cause.is_refusal() => {
                let advice = "correct the egress's `url`, unless the server rejects only the empty test";
                (format!("for an empty test batch, {}", failure.text), ProbeGrade::Warn { advice })
            }
            RequestOutcome::Failed(failure) => {
                let advice =
                    "check the egress's `url` and login, and that the server is running. Results wait for it";
                let cause = match failure.cause {
                    FailureCause::Unreachable => connection_cause(&failure.text, &place),
                    _ => &failure.text,
                };
                (cause.to_owned(), ProbeGrade::Fail { advice })
            }
        };
        ProbeVerdict { check: format!("http {}", self.name), text: format!("{place}: {text}"), grade }
    }
}
