//! Checks that each result arrives once and in order, within the broker's window, with these exceptions:
//!
//! | a result may | only if |
//! |---|---|
//! | be a dead letter, and then never arrive | it has waited for its `giveUpAfter` |
//! | be a dead letter, and arrive too | its acknowledgement took that long, and the letter says so |
//! | arrive again, with the same message id | the broker has lost its session; once for each loss |
//! | be missing | the broker has lost its session, and the log has `release-unproven` for it |

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AdminReply, AdminRequest, AdminValue, DeadLetterEntry, DeadLetterFilter};
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_mqtt::codec::Publish;
use fogfun_mqtt::config::Qos;
use fogfun_mqtt::record::MqttRecord;

use crate::counting::without_repeats;
use crate::simulation::Simulation;
use crate::workload::books::SUBSCRIBER;
use crate::workload::books::unproven_releases::lost_counts;

/// The results of the published records.
pub(super) struct ExpectedOutputs {
    /// The results of all outputs, in the order of their calls.
    pub(super) commands: Vec<SentResult>,
    pub(super) values: Vec<SentResult>,
    /// The only egress with `giveUpAfter`, and that age.
    pub(super) expiry: Option<(TypeName, Duration)>,
    /// Whether the node's clocks show the simulation's time, so that a dead letter's age is known.
    pub(super) has_true_time: bool,
}

pub(super) struct SentResult {
    pub(super) egress: TypeName,
    topic: String,
    payload: String,
    /// When the record that causes this result was published.
    caused_at: Instant,
    /// How often the broker has lost the egress's session after `caused_at`.
    pub(super) sessions_lost: usize,
}

impl ExpectedOutputs {
    pub(super) fn check(&self, simulation: &mut Simulation) -> Result<(), String> {
        if simulation.has_exceeded_window() {
            return Err("a session has exceeded the broker's window".to_owned());
        }

        let received = simulation.client(SUBSCRIBER).received().to_vec();
        let mut unexpired = Vec::from_iter(&self.commands);
        let mut commands = unexpired.clone();
        for letter in dead_letters(simulation)? {
            let Some(index) = unexpired.iter().position(|result| self.has_expired(result, &letter)) else {
                return Err(format!("a dead letter is early, repeated or not due to expiry: {letter:?}"));
            };
            let result = unexpired.remove(index);
            let has_arrived = received.iter().any(|publish| result.is_in(publish));
            if !(has_arrived && letter.reason.ends_with("It may have arrived")) {
                commands.retain(|other| !std::ptr::eq(*other, result));
            }
        }

        simulation.counts.results_expired = self.commands.len() - unexpired.len();
        simulation.counts.results_repeated = received.len() - without_repeats(&received).len();

        let mut unproven = lost_counts(simulation, &received);
        let is_value = |publish: &Publish| self.values.iter().any(|value| value.is_in(publish));
        let (of_field, of_outputs): (Vec<_>, Vec<_>) = received.into_iter().partition(is_value);
        check_arrivals(&commands, &of_outputs, &mut unproven)?;
        check_arrivals(&Vec::from_iter(&self.values), &of_field, &mut unproven)
    }

    /// Whether the dead letter is this result, and the node was right to give it up.
    fn has_expired(&self, result: &SentResult, letter: &DeadLetterEntry) -> bool {
        let Some((egress, age)) = &self.expiry else { return false };
        // The letter of a result from the outbox has its record, and one from the backlog has its value.
        let record = MqttRecord::new(result.topic.as_str(), result.payload.as_bytes());
        let forms =
            [TypedValue::from(result.payload.as_str()), record.qos(Qos::ExactlyOnce).retain(false).into()];
        let is_it = |it: &TypedValue| letter.value.bytes == AdminValue::new(&it.typename, it.bytes()).bytes;
        let is_early = self.has_true_time && letter.at_ms < (result.caused_at + *age).as_millis();
        result.egress == *egress && forms.iter().any(is_it) && letter.kind == "expired" && !is_early
    }
}

impl SentResult {
    pub(super) fn new(caused_at: Instant, egress: &TypeName, number: usize) -> Self {
        let topic = format!("out/{egress}");
        Self { egress: egress.clone(), topic, payload: number.to_string(), caused_at, sessions_lost: 0 }
    }

    fn is_in(&self, publish: &Publish) -> bool {
        publish.topic == self.topic && publish.payload == self.payload
    }
}

/// Compares the arrivals of one order group with its results. `unproven` has the logged losses by topic.
fn check_arrivals(
    results: &[&SentResult],
    received: &[Publish],
    unproven: &mut BTreeMap<String, i64>,
) -> Result<(), String> {
    let mut first_arrivals = without_repeats(received).into_iter();
    for result in results {
        let SentResult { topic, payload, sessions_lost, .. } = result;
        let copies = received.iter().filter(|publish| result.is_in(publish)).count();
        if copies > 1 + sessions_lost {
            return Err(format!(
                "{topic}: {payload} arrived {copies} times, in {sessions_lost} lost sessions"
            ));
        }

        if copies == 0 {
            match unproven.get_mut(topic) {
                Some(logged) if *logged > 0 && *sessions_lost > 0 => *logged -= 1,
                _ => return Err(format!("{topic}: {payload} is lost")),
            }
            continue;
        }

        match first_arrivals.next() {
            Some(publish) if result.is_in(&publish) => {}
            other => return Err(format!("{topic}: {payload} was due, but this arrived: {other:?}")),
        }
    }

    match first_arrivals.next() {
        Some(publish) => Err(format!("this arrived after the last result: {publish:?}")),
        None => Ok(()),
    }
}

fn dead_letters(simulation: &mut Simulation) -> Result<Vec<DeadLetterEntry>, String> {
    let letters = DeadLetterFilter::default();
    match simulation.ask(&AdminRequest::DeadLetterList { letters, after: None, entries_max: u32::MAX }) {
        Some(AdminReply::DeadLetters { letters, .. }) => Ok(letters),
        other => Err(format!("the request for dead letters got {other:?}")),
    }
}
