//! Maintains a session's subscriptions: unsubscribes from filters that are no longer configured, and
//! subscribes to all others on each connection.
//!
//! A broker may keep a session but forget its subscriptions. Mosquitto 2.0.11 forgets shared ones at each
//! restart, and new ones if it crashes before its next save. CONNACK does not report this, so the session
//! trusts a subscription only after a SUBACK on the current connection.
//!
//! **Retained records** arrive in response to a SUBSCRIBE, with the RETAIN flag. They are applied for a new
//! subscription, but not for a repeated one. Under MQTT 5 the session asks the broker not to resend them
//! (retain handling 2). A 3.1.1 broker always resends them, after everything that it had queued for the
//! session. So under 3.1.1 a subscription is stored as *unanswered*
//! ([`ConfirmedSubscription::is_unanswered`]) until all retained records for its first SUBSCRIBE have
//! arrived:
//!
//! | subscription at CONNACK | a record with RETAIN is applied |
//! |---|---|
//! | answered | only if certainly new: it changed while the broker had forgotten the subscription |
//! | new or unanswered | unless the session has accepted it before |
//!
//! A record published while the subscription existed arrives without RETAIN, so such a change is never
//! mistaken for a repeat.
//!
//! A held filter that serves a new entry of the ingress counts as a new subscription, and under MQTT 5 has
//! retain handling 0. The [`EntryHistory`] keeps its retained records from the entries that have had them.
//!
//! **Filters that overlap** each get a SUBSCRIBE with their [identifier](crate::routes). The filters that the
//! broker already has are subscribed to first, so that a record that arrives without a subscription
//! identifier has no second copy.
//!
//! **An egress** subscribes only to Home Assistant's birth message, and works without it. So it reports a
//! refusal as an event, not as an error, and rarely asks again: some brokers refuse by disconnecting.

use std::collections::BTreeSet;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::AlarmKind;

use super::inbound::InboundHandshakes;
use super::reason::describe_reason;
use super::stored_values::{ConfirmedSubscription, SessionValue};
use super::wire::OutputBuffer;
use crate::codec::{ConnAck, Filter, Packet, Publish, RetainHandling};
use crate::config::{Protocol, Qos, RetainedPolicy, Role, SessionConfig, TopicPattern};
use crate::entry_history::{EntryHistory, StoredEntry};
use crate::home_assistant::birth_topics;
use crate::routes::{self, WidestFilter};

#[derive(Debug)]
pub(super) struct Subscriptions {
    wanted: Vec<WantedSubscription>,
    held: Vec<ConfirmedSubscription>,
    history: EntryHistory,
    /// See [`SessionValue::entries_since`].
    entries_since: u64,
    protocol: Protocol,
    /// Whether the session is an egress, which works without its subscriptions.
    are_optional: bool,
    /// The highest QoS that CONNACK allows.
    qos_max: Qos,
    /// Whether CONNACK allows subscription identifiers.
    has_identifiers: bool,
    qos_2: Qos2Answer,
    /// The outstanding request. There is at most one, because requests share a packet id.
    request: Option<PendingSubscription>,
    /// Whether the broker has exactly the wanted subscriptions. It saves comparing them after each input.
    is_settled: bool,
    /// Filters that the broker refused, each with the time of its retry.
    refused: Vec<(String, Instant)>,
    /// Set while a 3.1.1 broker may still be sending retained records for a SUBSCRIBE.
    answering: Option<RetainedWait>,
}

/// What the session does with a record that has RETAIN.
pub(super) enum RetainedVerdict {
    /// All entries have had the record.
    Repeat,
    /// The record goes to the entries that match it, except these.
    Accept { had_by: Vec<u64> },
}

/// How the broker answers a SUBSCRIBE with QoS 2. Learned again after each start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Qos2Answer {
    Expected,
    /// The broker seems to ignore a SUBSCRIBE with QoS 2, so the session asks for QoS 1.
    Missing,
    /// The SUBACK for QoS 2 arrived after the session had stopped waiting for it.
    Late,
}

#[derive(Debug)]
struct WantedSubscription {
    filter: Filter,
    pattern: TopicPattern,
    identifier: Option<u32>,
    /// Whether the broker has confirmed the subscription on this connection.
    is_confirmed: bool,
    /// Whether the broker had already sent this filter's retained records when this connection began, so that
    /// the next SUBSCRIBE only repeats an earlier one.
    is_repeated: bool,
    /// See [`ConfirmedSubscription::is_followed`].
    is_followed: bool,
}

#[derive(Debug)]
struct PendingSubscription {
    of: SubscriptionRequest,
    since: Instant,
    /// Whether a PINGREQ was sent after the request timed out.
    is_probed: bool,
}

#[derive(Debug)]
enum SubscriptionRequest {
    Subscribe(Vec<Filter>),
    Unsubscribe(Vec<String>),
}

#[derive(Debug, Clone, Copy)]
struct RetainedWait {
    /// The time of the last SUBSCRIBE, or of CONNACK.
    since: Instant,
    /// The time of the next PINGREQ that checks whether all retained records have arrived.
    probe_at: Instant,
}

impl Subscriptions {
    pub(super) fn new(config: &SessionConfig, stored: SessionValue, inbound: &InboundHandshakes) -> Self {
        let wanted = match &config.role {
            Role::Egress(egress) => {
                let patterns = birth_topics(egress).into_iter().flat_map(|topic| TopicPattern::parse(&topic));
                patterns
                    .map(|pattern| {
                        WantedSubscription::new(pattern, Qos::AtLeastOnce, RetainedPolicy::Ignored)
                    })
                    .collect()
            }
            Role::Ingress { subscriptions } => {
                let wanted = |it: WidestFilter<'_>| WantedSubscription {
                    identifier: it.identifier,
                    ..WantedSubscription::new(it.pattern.clone(), it.qos, it.retained)
                };
                routes::filters(subscriptions).into_iter().map(wanted).collect()
            }
        };

        let held: Vec<_> = stored.held.iter().map(|held| held.filter.as_str()).collect();
        let history = EntryHistory::recover(config.subscriptions(), &stored.entries, &held);
        let entries_since =
            if history.has_new_entry() { inbound.next_number() } else { stored.entries_since.unwrap_or(0) };

        Self {
            wanted,
            held: stored.held,
            history,
            entries_since,
            protocol: config.broker.protocol,
            are_optional: config.is_egress(),
            qos_max: Qos::ExactlyOnce,
            has_identifiers: false,
            qos_2: Qos2Answer::Expected,
            request: None,
            is_settled: false,
            refused: Vec::new(),
            answering: None,
        }
    }

    /// Writes the confirmed subscriptions and the ingress's entries into the value that the session stores.
    pub(super) fn store(&self, value: &mut SessionValue) {
        value.held.clone_from(&self.held);
        value.entries = self.entries().to_vec();
        value.entries_since = (self.entries_since > 0).then_some(self.entries_since);
    }

    pub(super) fn entries(&self) -> &[StoredEntry] {
        self.history.entries()
    }

    /// Marks all subscriptions as unconfirmed for a new connection, and notes what its broker supports.
    pub(super) fn connected(&mut self, now: Instant, ack: &ConnAck, wire: &mut OutputBuffer) {
        if let Some(PendingSubscription { of: SubscriptionRequest::Subscribe(filters), .. }) =
            self.request.take()
            && self.are_optional
        {
            let filters = filters.into_iter().map(|filter| filter.filter);
            filters.for_each(|filter| self.do_without(now, filter, "the connection closed", wire));
        }
        self.is_settled = false;
        self.qos_max = ack.qos_max;
        self.has_identifiers = ack.subscription_ids_available;
        if !self.has_identifiers {
            self.report_overlap(wire);
        }
        for wanted in &mut self.wanted {
            let held = self.held.iter().find(|held| held.filter == wanted.filter.filter);
            wanted.is_confirmed = false;
            wanted.is_repeated =
                held.is_some_and(|held| !held.is_unanswered && !self.history.is_due(&held.filter));
            wanted.is_followed = held.is_none_or(|held| held.is_followed);
        }
        self.expect_retained(now);
    }

    fn report_overlap(&self, wire: &mut OutputBuffer) {
        if let Some(wanted) = self.wanted.iter().find(|wanted| wanted.identifier.is_some()) {
            let text = format!(
                "{}: the broker does not support subscription identifiers, so a record that also matches \
                 another filter may count twice; add a topic filter that covers both",
                wanted.filter.filter
            );
            wire.error(AlarmKind::QosGrantedLower, text);
        }
    }

    fn expect_retained(&mut self, now: Instant) {
        let is_expected = self.filters_retained() && self.wanted.iter().any(WantedSubscription::is_plain);
        self.answering = is_expected.then_some(RetainedWait { since: now, probe_at: now + RETAINED_PROBE });
    }

    /// Returns whether the session must tell repeated retained records from new ones. An egress ignores both.
    fn filters_retained(&self) -> bool {
        self.protocol == Protocol::V311 && !self.are_optional
    }

    /// Starts over with a new broker session. With `session_present`, the broker has kept the subscriptions.
    pub(super) fn start_over(&mut self, config: &SessionConfig, session_present: bool) {
        if !session_present {
            self.held.clear();
            self.history.start_over(config.subscriptions());
        }
        self.entries_since = 0;
        self.held.iter_mut().for_each(|held| held.is_followed = false);
        for wanted in &mut self.wanted {
            wanted.is_repeated &= session_present;
            wanted.is_followed = !session_present;
        }
    }

    /// Sends the next UNSUBSCRIBE or SUBSCRIBE, unless a request is outstanding.
    pub(super) fn pump(&mut self, now: Instant, wire: &mut OutputBuffer) {
        if self.is_settled || self.request.is_some() {
            return;
        }
        self.refused.retain(|(_, until)| now < *until);
        let is_refused = |filter: &String| self.refused.iter().any(|(refused, _)| refused == filter);
        let wanted: BTreeSet<&String> = self.wanted.iter().map(|wanted| &wanted.filter.filter).collect();
        let unwanted: Vec<String> = self
            .held
            .iter()
            .map(|held| &held.filter)
            .filter(|held| !wanted.contains(held))
            .filter(|held| !is_refused(held))
            .take(self.filters_per_packet())
            .cloned()
            .collect();
        let of = if unwanted.is_empty() {
            let missing = self.wanted.iter().filter(|wanted| !wanted.is_confirmed);
            let missing = missing.filter(|wanted| !is_refused(&wanted.filter.filter));
            let Some(filters) = self.subscribe(missing, wire) else {
                self.is_settled = self.refused.is_empty();
                return;
            };
            self.expect_retained(now);
            SubscriptionRequest::Subscribe(filters)
        } else {
            wire.send(&Packet::Unsubscribe { id: REQUEST_PACKET_ID, filters: unwanted.clone() });
            SubscriptionRequest::Unsubscribe(unwanted)
        };
        self.request = Some(PendingSubscription { of, since: now, is_probed: false });
    }

    /// Each answer rewrites the stored list of all subscriptions, so a long list takes larger packets.
    fn filters_per_packet(&self) -> usize {
        FILTERS_PER_PACKET.max(self.wanted.len().max(self.held.len()) / PACKETS_MAX)
    }

    /// Sends a SUBSCRIBE for the next batch of the `missing` filters, and returns the filters that it
    /// contains.
    fn subscribe<'a>(
        &self,
        missing: impl Iterator<Item = &'a WantedSubscription>,
        wire: &mut OutputBuffer,
    ) -> Option<Vec<Filter>> {
        let id = REQUEST_PACKET_ID;
        let (identified, plain): (Vec<_>, Vec<_>) =
            missing.partition(|wanted| self.has_identifiers && wanted.identifier.is_some());
        if !plain.is_empty() {
            let filters: Vec<_> =
                plain.iter().take(self.filters_per_packet()).map(|it| self.filter_of(it)).collect();
            wire.send(&Packet::Subscribe { id, filters: filters.clone() });
            return Some(filters);
        }
        let next = identified.iter().find(|it| self.is_held(&it.filter.filter)).or(identified.first())?;
        let filters = vec![self.filter_of(next)];
        wire.send(&Packet::SubscribeIdentified {
            id,
            filters: filters.clone(),
            identifier: next.identifier?,
        });
        Some(filters)
    }

    /// Returns the filter with the QoS and retain handling to request on this connection.
    fn filter_of(&self, wanted: &WantedSubscription) -> Filter {
        let Filter { filter, qos, retain_handling } = wanted.filter.clone();
        let retain_handling = if wanted.is_repeated {
            RetainHandling::Never
        } else if self.is_held(&filter) && self.history.is_due(&filter) {
            RetainHandling::Always
        } else {
            retain_handling
        };
        Filter { filter, qos: qos.min(self.requested_qos_max()), retain_handling }
    }

    fn is_held(&self, filter: &str) -> bool {
        self.held.iter().any(|held| held.filter == filter)
    }

    fn requested_qos_max(&self) -> Qos {
        if self.qos_2 == Qos2Answer::Missing { self.qos_max.min(Qos::AtLeastOnce) } else { self.qos_max }
    }

    /// Returns whether the broker may not support QoS 2: it has neither announced it in CONNACK nor ever
    /// granted it. Otherwise a missing SUBACK only shows that the broker is slow, for example because its
    /// disk is full.
    fn may_lack_qos_2(&self) -> bool {
        let is_granted = self.held.iter().any(|held| held.granted == Qos::ExactlyOnce as u8);
        self.protocol == Protocol::V311 && self.qos_2 != Qos2Answer::Late && !is_granted
    }

    /// Handles SUBACK. Returns whether the confirmed subscriptions or the entries have changed, and so must
    /// be stored.
    pub(super) fn on_suback(&mut self, now: Instant, reasons: &[u8], wire: &mut OutputBuffer) -> bool {
        if self.qos_2 == Qos2Answer::Missing && reasons.contains(&(Qos::ExactlyOnce as u8)) {
            // This is the late answer to the abandoned QoS 2 request. The request after it lowered the
            // subscriptions to QoS 1, so subscribe again.
            self.qos_2 = Qos2Answer::Late;
            self.is_settled = false;
            self.wanted.iter_mut().for_each(|wanted| wanted.is_confirmed = false);
            return false;
        }

        let Some(SubscriptionRequest::Subscribe(filters)) =
            self.take_request(|of| matches!(of, SubscriptionRequest::Subscribe(_)))
        else {
            let text = "ignored a SUBACK for a SUBSCRIBE that the node did not send";
            wire.event(AlarmKind::UnknownSuback, text);
            return false;
        };

        let before = self.held.clone();
        let mut have_entries_changed = false;
        let qos_max = self.requested_qos_max();
        let filters_retained = self.filters_retained();
        for (filter, reason) in
            filters.into_iter().zip(reasons.iter().copied().chain(std::iter::repeat(0x80)))
        {
            let Some(wanted) = self.wanted.iter_mut().find(|wanted| wanted.filter.filter == filter.filter)
            else {
                continue;
            };
            if reason >= 0x80 {
                self.held.retain(|held| held.filter != filter.filter);
                wanted.is_repeated = false;
                self.on_refused(now, filter.filter, reason, wire);
                continue;
            }

            wanted.is_confirmed = filter.qos >= wanted.filter.qos.min(qos_max);
            let asked = wanted.filter.qos as u8;
            if reason < asked && wanted.is_confirmed && !self.are_optional {
                let text = format!(
                    "{}: the broker granted QoS {reason} instead of {asked}, so records may be lost or count \
                     twice; check its maximum QoS",
                    filter.filter
                );
                wire.error(AlarmKind::QosGrantedLower, text);
            }

            have_entries_changed |= self.history.on_requested(&filter.filter);
            let is_unanswered = filters_retained && wanted.is_plain() && !wanted.is_repeated;
            let is_followed = filters_retained && wanted.is_followed;
            let new = ConfirmedSubscription {
                filter: filter.filter,
                asked,
                granted: reason,
                is_unanswered,
                is_followed,
            };
            match self.held.iter_mut().find(|held| held.filter == new.filter) {
                Some(held) => *held = new,
                None => self.held.push(new),
            }
        }

        have_entries_changed || before != self.held
    }

    fn on_refused(&mut self, now: Instant, filter: String, reason: u8, wire: &mut OutputBuffer) {
        if self.are_optional {
            return self.do_without(now, filter, &describe_reason(reason), wire);
        }
        wire.error(AlarmKind::SubscriptionRefused, format!("{filter}: {}", describe_reason(reason)));
        self.refused.push((filter, now + REFUSED_PAUSE));
    }

    fn do_without(&mut self, now: Instant, filter: String, cause: &str, wire: &mut OutputBuffer) {
        let text = format!(
            "cannot subscribe to {filter} ({cause}), so entities that are deleted in Home Assistant may not \
             reappear; give the node read access to that topic"
        );
        wire.event(AlarmKind::HomeAssistantUnheard, text);
        self.refused.push((filter, now + OPTIONAL_PAUSE));
    }

    /// Handles UNSUBACK. Returns whether the list of confirmed subscriptions has changed, and so must be
    /// stored.
    pub(super) fn on_unsuback(&mut self, wire: &mut OutputBuffer) -> bool {
        let Some(SubscriptionRequest::Unsubscribe(gone)) =
            self.take_request(|of| matches!(of, SubscriptionRequest::Unsubscribe(_)))
        else {
            wire.event(
                AlarmKind::UnknownUnsuback,
                "ignored an UNSUBACK for an UNSUBSCRIBE that the node did not send",
            );
            return false;
        };
        self.held.retain(|held| !gone.contains(&held.filter));
        true
    }

    fn take_request(
        &mut self,
        is_answered: impl Fn(&SubscriptionRequest) -> bool,
    ) -> Option<SubscriptionRequest> {
        self.request.take_if(|request| is_answered(&request.of)).map(|request| request.of)
    }

    /// Decides which entries get a record with RETAIN.
    pub(super) fn judge_retained(
        &self,
        topic: &str,
        publish: &Publish,
        inbound: &InboundHandshakes,
    ) -> RetainedVerdict {
        let takes = |wanted: &&WantedSubscription| wanted.is_plain() && wanted.pattern.filter_matches(topic);
        let was_accepted = || inbound.has_accepted_since(self.entries_since, publish);
        let (is_repeat, had_by) = match self.wanted.iter().find(takes) {
            // Retain handling 0 is sent twice if the connection breaks before its SUBACK. Overlapping filters
            // bring equal copies that are not repeats.
            Some(_) if self.protocol == Protocol::V5 => {
                let may_be_repeat = !self.history.is_empty() && publish.subscription_ids.is_empty();
                (may_be_repeat && was_accepted(), self.history.had_by(topic))
            }
            Some(wanted) if self.answering.is_some() && wanted.is_repeated => {
                let is_certainly_new = wanted.is_followed && inbound.remembers(publish) == Some(false);
                (!is_certainly_new, Vec::new())
            }
            Some(_) if self.answering.is_some() => (was_accepted(), self.history.had_by(topic)),
            _ => (false, Vec::new()),
        };
        if is_repeat { RetainedVerdict::Repeat } else { RetainedVerdict::Accept { had_by } }
    }

    /// Returns when to send a PINGREQ that shows whether the broker ignores a request, or has sent all
    /// retained records. `is_quiet` means that no record is in flight.
    pub(super) fn probe_at(&self, is_quiet: bool) -> Option<Instant> {
        if let Some(request) = &self.request {
            return (!request.is_probed).then(|| request.since + ANSWER_MAX);
        }
        let answering = self.answering?;
        let is_unanswered = is_quiet && self.held.iter().any(|held| held.is_unanswered);
        is_unanswered.then_some(answering.probe_at)
    }

    pub(super) fn on_ping_sent(&mut self, now: Instant) {
        if let Some(request) = &mut self.request {
            request.is_probed = now >= request.since + ANSWER_MAX;
        }
    }

    /// Handles PINGRESP, which proves that the broker has read everything before the PINGREQ. `is_quiet`
    /// means that no record was in flight since then. Returns whether the confirmed subscriptions must be
    /// stored again.
    pub(super) fn on_pong(&mut self, now: Instant, is_quiet: bool, wire: &mut OutputBuffer) -> bool {
        if let Some(request) = self.request.take_if(|request| request.is_probed) {
            self.on_unanswered(now, request.of, wire);
        }
        let (None, Some(answering)) = (&self.request, &mut self.answering) else { return false };
        answering.probe_at = now + RETAINED_PROBE;
        let lasted = now - answering.since;
        if is_quiet && lasted >= RETAINED_MIN {
            self.answering = None;
        }
        let is_news = self.held.iter().any(|held| held.is_unanswered);
        if !is_news || !is_quiet && lasted < RETAINED_MAX {
            return false;
        }
        self.held.iter_mut().for_each(|held| held.is_unanswered = false);
        true
    }

    /// Handles a SUBSCRIBE or UNSUBSCRIBE that the broker has read but not answered.
    fn on_unanswered(&mut self, now: Instant, asked: SubscriptionRequest, wire: &mut OutputBuffer) {
        let filters = match asked {
            SubscriptionRequest::Subscribe(filters) if self.are_optional => {
                let filters = filters.into_iter().map(|filter| filter.filter);
                return filters.for_each(|filter| self.do_without(now, filter, "no answer", wire));
            }
            SubscriptionRequest::Subscribe(filters)
                if self.may_lack_qos_2() && filters.iter().any(|filter| filter.qos == Qos::ExactlyOnce) =>
            {
                self.qos_2 = Qos2Answer::Missing;
                let text = "the broker does not answer SUBSCRIBE with QoS 2; the node asks for QoS 1 instead";
                wire.error(AlarmKind::SubscribeUnanswered, text);
                return;
            }
            SubscriptionRequest::Subscribe(filters) => {
                filters.into_iter().map(|filter| filter.filter).collect()
            }
            SubscriptionRequest::Unsubscribe(filters) => filters,
        };
        let text = format!("the broker does not answer SUBSCRIBE or UNSUBSCRIBE for {}", filters.join(", "));
        wire.error(AlarmKind::SubscribeUnanswered, text);
        self.refused.extend(filters.into_iter().map(|filter| (filter, now + REFUSED_PAUSE)));
    }

    /// Returns whether the broker has neither confirmed nor refused a filter that the session needs.
    pub(super) fn are_pending(&self) -> bool {
        let is_refused =
            |wanted: &WantedSubscription| self.refused().any(|filter| filter == wanted.filter.filter);
        !self.are_optional && self.wanted.iter().any(|wanted| !wanted.is_confirmed && !is_refused(wanted))
    }

    /// Returns the filters that the session needs, and whose last request the broker refused.
    pub(super) fn refused(&self) -> impl Iterator<Item = &str> {
        let needed = if self.are_optional { &[] } else { &self.refused[..] };
        needed.iter().map(|(filter, _)| filter.as_str())
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let retry = self.refused.iter().map(|(_, until)| *until).min();
        if self.request.is_none() { retry } else { None }
    }
}

impl WantedSubscription {
    fn new(pattern: TopicPattern, qos: Qos, retained: RetainedPolicy) -> Self {
        let retain_handling = match retained {
            RetainedPolicy::Taken => RetainHandling::WhenNew,
            RetainedPolicy::Ignored => RetainHandling::Never,
        };
        let filter = Filter { filter: pattern.filter.clone(), qos, retain_handling };
        Self { filter, pattern, identifier: None, is_confirmed: false, is_repeated: false, is_followed: true }
    }

    /// Returns whether the subscription is not shared. Brokers send no retained records for shared ones.
    fn is_plain(&self) -> bool {
        !self.pattern.is_shared()
    }
}

/// The packet id of SUBSCRIBE and UNSUBSCRIBE. No outgoing record uses it.
pub(super) const REQUEST_PACKET_ID: u16 = 65_535;
/// The delay before retrying a refused subscription (chosen: the operator must reconfigure the broker first).
const REFUSED_PAUSE: Duration = Duration::from_secs(60);
/// The delay before an egress retries a failed subscription to Home Assistant's status topic (chosen: long,
/// because some brokers refuse by disconnecting).
const OPTIONAL_PAUSE: Duration = Duration::from_secs(24 * 60 * 60);
/// The most filters in one SUBSCRIBE or UNSUBSCRIBE, which is the limit of AWS IoT Core.
const FILTERS_PER_PACKET: usize = 8;
/// The most packets for all filters. A broker with that limit on a packet does not take so many
/// subscriptions.
const PACKETS_MAX: usize = 32;
/// If a SUBSCRIBE or UNSUBSCRIBE is unanswered for this long, the session sends PINGREQ. If the PINGRESP
/// arrives first, the request counts as ignored (chosen: brokers answer within milliseconds, but some out of
/// order).
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// The delay from SUBSCRIBE to the PINGREQ that checks whether all retained records have arrived (chosen:
/// brokers send them at once).
const RETAINED_PROBE: Duration = Duration::from_millis(100);
/// For this long after SUBSCRIBE, a record with RETAIN always counts as a response to it (chosen: some
/// brokers look up retained records in the background).
const RETAINED_MIN: Duration = Duration::from_secs(10);
/// Under continuous traffic, all retained records are assumed to have arrived after this time.
const RETAINED_MAX: Duration = Duration::from_secs(60);
