//! Which records reach their functions.

use fogfun_core::admin::{AdminRequest, DeadLetterFilter};
use fogfun_core::connector::OfferOutcome;
use fogfun_core::{Downstream, FunctionError, IngressRecord, Router};
use fogfun_http::connector::{CommitNotice, PostedRecord};
use fogfun_mqtt::client::session::ReceivedPublish;
use fogfun_mqtt::config::Qos;

use super::bench::*;
use crate::io::ShellRequest;

fn listening() -> (Bench, Ear) {
    let ear = Ear::default();
    let inner = ear.clone();
    let module = module(move |context, text| {
        inner.hear(context, text);
        Ok(())
    });
    (Bench::new(1, limits(), module), ear)
}

/// Routes a record of the ingress. Every record has the same time stamp.
fn receive(bench: &mut Bench, topic: &str, qos: Qos, payload: &'static str) {
    let publish = ReceivedPublish {
        topic: topic.into(),
        payload: payload.into(),
        qos,
        retain: false,
        is_queued: false,
        user_properties: vec![("time".into(), "02:30".into())],
        response_topic: None,
        correlation_data: None,
        subscription_ids: Vec::new(),
        had_by: Vec::new(),
    };
    bench.receive(&publish);
    bench.settle();
}

#[test]
fn an_empty_number_or_json_is_counted_and_makes_no_dead_letter() {
    let (mut bench, ear) = listening();
    for topic in ["number/a", "json/b", "in/c"] {
        receive(&mut bench, topic, Qos::ExactlyOnce, "");
    }
    assert_eq!(ear.take(), ["c "], "an empty text is a value");
    assert_eq!((bench.counter(0, "records-empty"), bench.events_of("dead-letter").len()), (2, 0));
    receive(&mut bench, "number/a", Qos::ExactlyOnce, " ");
    assert_eq!((bench.counter(0, "records-empty"), bench.events_of("dead-letter").len()), (2, 1));
}

#[test]
fn a_record_with_qos_0_is_never_taken_for_a_repeat() {
    let (mut bench, ear) = listening();
    for (qos, payload) in
        [(Qos::AtLeastOnce, "1"), (Qos::AtLeastOnce, "1"), (Qos::AtMostOnce, "3"), (Qos::AtMostOnce, "4")]
    {
        receive(&mut bench, "stamped/a", qos, payload);
    }
    assert_eq!(ear.take(), ["a 1", "a 3", "a 4"]);
    assert_eq!(bench.counter(0, "records-repeated"), 1);
}

#[test]
fn each_topic_that_matches_gets_a_record_once() {
    let (mut bench, ear) = listening();
    for topic in ["flat/hall_motion", "flat/hall_motion", "flat/bath_window"] {
        receive(&mut bench, topic, Qos::AtLeastOnce, "1");
    }
    assert_eq!(ear.take(), ["hall 1", "motion 1"]);
    assert_eq!((bench.counter(0, "records-unmatched"), bench.events_of("dead-letter").len()), (1, 0));
}

#[test]
fn a_retry_goes_only_to_the_topic_that_has_failed() {
    let (mut bench, ear) = listening();
    receive(&mut bench, "flat/hall_level", Qos::AtMostOnce, "high");
    for _ in 0..2 {
        bench.ask_all(AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
        bench.settle();
    }
    assert_eq!(ear.take(), ["level high"]);
    assert_eq!(bench.events_of("dead-letter").len(), 3);
}

/// Fails until its flag is set, and then sends a copy of each record to the id `copy`.
struct Copier(Ear);

impl Router for Copier {
    fn route(
        &mut self,
        record: &IngressRecord,
        downstream: &mut Downstream<'_>,
    ) -> Result<(), FunctionError> {
        if !self.0.is_told() {
            return Err("not yet".into());
        }
        downstream.forward(address("test/a", "copy"), record.value.clone())
    }
}

/// Returns the bench, what its functions hear, and the flag of the ingress's router.
fn copying(ingress: &'static str) -> (Bench, Ear, Ear) {
    let ear = Ear::default();
    let flag = Ear::default();
    let inner = ear.clone();
    let of_router = flag.clone();
    let module = module(move |context, text| {
        inner.hear(context, text);
        Ok(())
    });
    (Bench::new(1, limits(), module.router(ingress, move || Copier(of_router.clone()))), ear, flag)
}

#[test]
fn the_retry_of_a_record_whose_router_failed_is_no_repeat() {
    let (mut bench, ear, flag) = copying("test/in");
    receive(&mut bench, "stamped/a", Qos::AtLeastOnce, "1");
    assert_eq!((ear.take().len(), bench.events_of("dead-letter").len()), (0, 1));
    flag.tell();
    bench.ask_all(AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
    receive(&mut bench, "stamped/a", Qos::AtLeastOnce, "1");
    assert_eq!(ear.take(), ["a 1", "copy 1"]);
}

#[test]
fn a_posted_record_passes_the_routers_and_is_refused_whole_if_one_fails() {
    let (mut bench, ear, flag) = copying("test/posts");
    let mut post = || {
        let target = address("test/a", "a");
        let idempotency = Some((b"key".to_vec(), 4));
        bench.take(PostedRecord { target, value: "1".into(), headers: None, idempotency, reply_to: None });
        bench.live();
        let [ShellRequest::DriverMessage { message, .. }] = &bench.heard_over_http()[..] else {
            panic!("no answer")
        };
        let Some(CommitNotice::Taken { taken, .. }) = message.get() else { panic!("{message:?}") };
        taken.clone()
    };
    assert_eq!(post(), OfferOutcome::Refused("a router failed: not yet".to_owned()));
    flag.tell();
    assert_eq!([post(), post()], [OfferOutcome::Accepted, OfferOutcome::Repeated]);
    assert_eq!(ear.take(), ["a 1", "copy 1"]);
}
