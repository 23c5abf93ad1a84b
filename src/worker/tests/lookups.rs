//! An object asks another, or a web service, for each record of a backlog. The C numbers are those of
//! protocols/questions.md.

use std::sync::Arc;

use fogfun_core::Context;
use fogfun_core::compute::helper::{FunctionSource, HelperFunctions, PrefetchedState};
use fogfun_core::connector::io::DriverMessage;
use fogfun_core::function::effects::Effects;
use fogfun_core::function::testing::MemoryState;
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::Envelope;
use fogfun_core::support::DataFeatures;
use fogfun_core::value::message::Message;
use fogfun_http::egress::{self, OutgoingRequest, RequestOutcome, RequestReport};
use fogfun_module::Module;
use fogfun_mqtt::fake_broker::BrokerSettings;
use fogfun_objects::prelude::*;
use hyper::Response;

use super::bench::{Bench, address, limits, with_effects};
use super::draw::rounds;
use super::journal::replay_application;
use super::linked::{Linked, application, numbers, problems};
use crate::io::{ShellRequest, WorkerInput};

const TIMEOUT: Duration = Duration::from_secs(60);
/// A state has room for fewer than 90 tickets that carry an argument of this size.
const LARGE_BYTES: usize = 2_200;

#[derive(Default, State)]
struct Article {}

#[function("test/article")]
impl Article {
    fn target(&self, number: usize) -> usize {
        number
    }

    #[on("stall/{id}")]
    fn stall(&self, text: String) -> Result {
        Err(text.into())
    }

    fn refuse(&self) -> Result<usize> {
        reject("unknown")
    }

    fn relay(&self, cx: &mut Cx<Self>, number: usize) -> Reply<usize> {
        cx.ask_and_reply(Article::of("other").target(number), TIMEOUT, cx.me().relayed())
    }

    #[then]
    fn relayed(&self, target: Answer<usize>) -> Result<usize> {
        Ok(target?)
    }

    /// Unlike `relay`, this stores each continuation.
    fn gather(&self, cx: &mut Cx<Self>, number: usize, count: usize) -> Reply<usize> {
        let questions: Vec<_> = (0..count).map(|_| Article::of("other").target(number)).collect();
        cx.ask_and_reply(questions, TIMEOUT, cx.me().gathered())
    }

    #[then]
    fn gathered(&self, mut targets: Vec<Answer<usize>>) -> Result<usize> {
        Ok(targets.remove(0)?)
    }
}

#[derive(Default, State)]
struct Catalogue {}

#[function("test/catalogue")]
impl Catalogue {
    const TARGETS: Service<usize, usize> = Service::post("test/targets", "https://targets.example");

    fn fetch(&self, cx: &mut Cx<Self>, number: usize) -> Reply<usize> {
        cx.ask_and_reply(Self::TARGETS.with(number), TIMEOUT, cx.me().fetched())
    }

    #[then]
    fn fetched(&self, target: Answer<usize>) -> Result<usize> {
        Ok(target?)
    }
}

#[derive(Default, State)]
struct Scale {}

#[function("test/scale")]
impl Scale {
    const OUT: Output<String> = Output::new("out/{id}");
    const LIMITS: Service<usize, usize> = Service::post("test/limits", "https://limits.example");

    #[on("in/{id}")]
    fn weighed(&self, cx: &mut Cx<Self>, record: String) -> Result {
        let (verb, number) = record.split_once(' ').unwrap();
        let number = number.parse()?;
        let then = cx.me().judge(number);
        let large = cx.me().judge_large(number, "x".repeat(LARGE_BYTES));
        match verb {
            "ask" => cx.ask(Article::of("tea").target(number), TIMEOUT, then),
            "relay" => cx.ask(Article::of("tea").relay(number), TIMEOUT, then),
            "gather" => cx.ask(Article::of("tea").gather(number, 1), TIMEOUT, large),
            "flood" => cx.ask(Article::of("tea").gather(number, 1_001), TIMEOUT, then),
            "fetch" => cx.ask(Catalogue::of("tea").fetch(number), TIMEOUT, large),
            "post" => cx.ask(Self::LIMITS.with(number), TIMEOUT, then),
            "crowd" => {
                let questions: Vec<_> = (0..number).map(|it| Article::of("other").target(it)).collect();
                cx.ask(questions, TIMEOUT, cx.me().counted());
            }
            "refuse" => cx.ask(Article::of("tea").refuse(), TIMEOUT, then),
            "miss" => cx.ask(Call::<usize>::to("test/article", "tea", "missing"), TIMEOUT, then),
            "forward" => cx.send(Scale::of(format!("behind-{}", cx.id())).weighed(format!("ask {number}"))),
            _ => cx.forget(),
        }
        Ok(())
    }

    #[then]
    fn judge(&self, cx: &mut Cx<Self>, target: Answer<usize>, number: usize) {
        let result = match target {
            Ok(target) if target == number => number.to_string(),
            Ok(target) => format!("{number}:{target}"),
            Err(failed) if failed.is_rejected => format!("{number}:rejected"),
            Err(_) => format!("{number}:unknown"),
        };
        cx.publish(Self::OUT, result);
    }

    #[then]
    fn counted(&self, cx: &mut Cx<Self>, targets: Vec<Answer<usize>>) {
        cx.publish(Self::OUT, format!("{} targets", targets.iter().flatten().count()));
    }

    #[then]
    fn judge_large(&self, cx: &mut Cx<Self>, target: Answer<usize>, number: usize, padding: String) {
        assert_eq!(padding.len(), LARGE_BYTES);
        self.judge(cx, target, number);
    }
}

fn bench() -> Bench {
    let module = Module::from(App::new("test").with::<Article>().with::<Catalogue>().with::<Scale>());
    let yaml = module.with_wiring("kind: fogfun.mqtt.v1/broker\nspec: {address: 'mqtt://broker'}\n");
    let limits = WorkerLimits { memory_bytes: 64 << 20, sizes: with_effects(1 << 20), ..limits() };
    Bench::with_application(1, limits, application(&yaml, module))
}

fn node_with_backlog(bench: Bench, verb: &str, records: usize) -> Linked {
    let mut node = Linked::at(BrokerSettings::default(), bench);
    for number in 0..records {
        node.bench.send(&address("test/scale", "x"), format!("{verb} {number}"));
    }
    node
}

/// Returns the results of the scale, and checks that its questions have left nothing behind.
fn finish(node: &mut Linked) -> Vec<String> {
    node.live();
    node.bench.fold();
    let is_left =
        |key: &Key<'_>| matches!(key, Key::State { .. } | Key::Delayed { .. } | Key::DeadLetter { .. });
    assert_eq!(node.bench.stored(is_left), 0);
    node.heard_on("out/x")
}

#[test]
fn c1_each_record_is_continued_once_and_in_order_through_crashes() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut node = node_with_backlog(bench(), "ask", 1_200);
    node.delay_steps = random.usize(..4);
    for _ in 0..12 {
        node.bench.run(0, random.usize(..700));
        node.bench.commit();
        if random.bool() {
            node.bench.fold();
        }
        node.bench.run(0, random.usize(..20));
        node.restart(1);
    }
    node.restart(2);
    assert_eq!(finish(&mut node), numbers(0..1_200));
}

#[test]
fn a_helper_process_carries_continuations_too() {
    let mut node = node_with_backlog(bench().with_helpers(), "ask", 1_010);
    assert_eq!(finish(&mut node), numbers(0..1_010));
}

#[test]
fn c2_a_timeout_continues_once_and_status_reports_the_late_answers_for_a_while() {
    for mut bench in [bench(), bench().with_helpers()] {
        // The article waits for the retry of a message until the questions have timed out.
        bench.limits.attempts_max = 2;
        bench.limits.backoff_min = 4 * TIMEOUT;
        bench.limits.backoff_max = 4 * TIMEOUT;
        bench.restart(1);
        bench.send(&address("test/article", "tea"), "stall");

        let mut node = node_with_backlog(bench, "ask", 110);
        node.live();
        pass_minutes(&mut node, 7);
        let expected: Vec<_> = (0..110).map(|number| format!("{number}:unknown")).collect();
        assert_eq!(node.heard_on("out/x"), expected);

        let late = "questions-failing 110 answers from test/article came too late";
        assert!(problems(&mut node).concat().contains(late), "{:?}", problems(&mut node));
        pass_minutes(&mut node, 10);
        assert!(!problems(&mut node).concat().contains(late));
    }
}

fn pass_minutes(node: &mut Linked, minutes: u32) {
    for _ in 0..12 * minutes {
        node.bench.pass_time(Duration::from_secs(5));
        node.live();
    }
}

#[test]
fn c3_a_rejection_by_the_method_or_the_node_reaches_its_continuation() {
    for verb in ["refuse", "miss"] {
        let expected: Vec<_> = (0..110).map(|number| format!("{number}:rejected")).collect();
        assert_eq!(finish(&mut node_with_backlog(bench(), verb, 110)), expected);
    }
}

#[test]
fn c4_an_ended_object_gets_the_answers_to_its_carried_questions() {
    let mut node = node_with_backlog(bench(), "ask", 110);
    node.bench.send(&address("test/scale", "x"), "forget 0");
    for number in 200..310 {
        node.bench.send(&address("test/scale", "x"), format!("ask {number}"));
    }
    assert_eq!(finish(&mut node), [numbers(0..110), numbers(200..310)].concat());
}

#[test]
fn c5_an_asked_method_can_reply_later() {
    assert_eq!(finish(&mut node_with_backlog(bench(), "relay", 250)), numbers(0..250));
}

/// Who invokes a function.
#[derive(Clone, Copy, PartialEq)]
enum Runtime {
    Node,
    /// `fogfun serve`, for Flink or another caller of a URL.
    Url,
}

/// Invokes one object with each message, and returns the effects of the last.
fn invoke_all(runtime: Runtime, messages: &[Message]) -> Effects {
    let application = &*bench().application;
    let mut served = HelperFunctions::default();
    let mut whole = PrefetchedState::whole(0);
    let mut state = MemoryState::default();

    for Message { target, caller, argument, headers } in messages {
        if runtime == Runtime::Url {
            let envelope = Envelope::new(caller.clone(), argument.clone(), headers.clone());
            served.run(application, target, &envelope, &mut whole, &|| 0).unwrap();
            continue;
        }
        served.effects.clear();
        let context = Context::new(
            target,
            caller.as_ref(),
            headers.as_deref(),
            0,
            &mut served.effects,
            &mut state,
            application,
        );
        let mut function = application.make_function(target.function_type()).unwrap();
        function.invoke(&mut context.on_node(DataFeatures::ALL), argument).unwrap();
        state.apply(&served.effects.mutations);
    }
    served.effects
}

/// Returns the effects of the last record of a backlog, when the scale is crowded with questions.
fn last_of_backlog(runtime: Runtime, verb: &str) -> Effects {
    let record = |number| Message {
        target: address("test/scale", "x"),
        caller: None,
        argument: format!("{verb} {number}").into(),
        headers: None,
    };
    invoke_all(runtime, &Vec::from_iter((0..110).map(record)))
}

fn stores(effects: &Effects, text: &str) -> bool {
    format!("{:?}", effects.mutations).contains(text)
}

#[test]
fn c6_only_a_node_carries_the_continuations_of_questions_to_objects_and_services() {
    for verb in ["ask", "post"] {
        assert!(stores(&last_of_backlog(Runtime::Node, verb), "carried"), "{verb}");
        assert!(!stores(&last_of_backlog(Runtime::Url, verb), "carried"), "{verb}");
    }
}

#[test]
fn c8_only_a_node_stores_short_tickets() {
    const CARRIED_CONTINUATION: &str = ".eyJ0aGVu";
    let question = last_of_backlog(Runtime::Node, "gather").messages;
    assert!(!stores(&invoke_all(Runtime::Node, &question), CARRIED_CONTINUATION));
    assert!(stores(&invoke_all(Runtime::Url, &question), CARRIED_CONTINUATION));
}

/// Returns a node on which the article has stored a question for each record.
fn node_with_waiting_article(records: usize) -> Linked {
    let mut bench = bench();
    bench.limits.attempts_max = 2;
    bench.limits.backoff_min = TIMEOUT / 2;
    bench.limits.backoff_max = TIMEOUT / 2;
    bench.restart(1);
    bench.send(&address("test/article", "other"), "stall");

    let mut node = node_with_backlog(bench, "gather", records);
    node.live();
    assert_eq!(node.heard_on("out/x"), numbers(0..0));
    node
}

#[test]
fn c8_an_object_that_replies_later_does_not_store_the_continuations_of_its_askers() {
    for workers in [1, 3] {
        let mut node = node_with_waiting_article(150);
        node.bench.fold();
        node.restart(workers);
        pass_minutes(&mut node, 1);
        assert_eq!(node.heard_on("out/x"), numbers(0..150));
    }
}

#[test]
fn c8_a_replay_restores_short_tickets_too() {
    // One call crowds the scale's state, because the journal would leave out a long backlog.
    let mut node = node_with_backlog(bench(), "ask", 0);
    for record in ["crowd 100", "gather 1", "relay 2"] {
        node.bench.send(&address("test/scale", "x"), record);
    }
    assert_eq!(finish(&mut node).len(), 3);

    let application = Arc::clone(&node.bench.application);
    let limits = node.bench.limits.clone();
    let report = replay_application(0, &mut node.bench, application, limits).unwrap();
    assert_eq!((report.inputs, report.same_results), (3, 3));
}

#[test]
fn c8_the_harness_restores_short_tickets_too() -> Result {
    let mut harness = Harness::new(App::new("test").with::<Catalogue>().with::<Scale>())?;
    for number in numbers(0..150) {
        harness.publish("in/x", format!("fetch {number}"))?;
    }
    for number in numbers(0..150) {
        assert_eq!(harness.answer("test/targets", &number)?.published, [("out/x", number.as_str())]);
    }
    Ok(())
}

/// Answers up to `count` requests as a web service that returns each body.
fn echo(node: &mut Linked, count: usize) {
    for _ in 0..count {
        let mut requests = node.bench.heard_over_http();
        if requests.is_empty() {
            node.live();
            requests = node.bench.heard_over_http();
        }

        for request in requests {
            let ShellRequest::DriverMessage { connector, message } = request else { continue };
            let Some(OutgoingRequest { number, body, .. }) = message.get() else { continue };
            let reply = Some(egress::Reply::from_response(&Response::new(body.clone())));
            let report =
                RequestReport { number: *number, outcome: RequestOutcome::Taken, reply, see_other: None };
            let home = node.bench.application.connectors()[connector.0].home_id().to_owned();
            let worker = node.bench.owner(&address("test/scale", &home));
            node.bench
                .tell(worker, WorkerInput::DriverMessage { connector, message: DriverMessage::new(report) });
        }
    }
}

fn crash(node: &mut Linked, workers: usize) {
    node.bench.heard_over_http();
    node.restart(workers);
}

#[test]
fn c10_each_record_of_a_backlog_gets_the_answer_of_a_service_once_through_crashes() {
    for mut draw in rounds(1) {
        let mut node = node_with_backlog(bench(), "post", 1_200);
        node.delay_steps = draw.delay_steps();
        node.live();
        for _ in 0..4 {
            echo(&mut node, draw.number("answers before the crash", 0..=250));
            if draw.one_of("fold", &[false, true]) {
                node.bench.fold();
            }
            crash(&mut node, draw.workers());
        }

        echo(&mut node, 1_200);
        assert_eq!(finish(&mut node), numbers(0..1_200));
    }
}

#[test]
fn c10_an_asked_object_passes_more_than_a_thousand_questions_on_to_a_service() {
    let mut node = node_with_backlog(bench(), "fetch", 1_110);
    node.live();
    echo(&mut node, 1_110);
    assert_eq!(finish(&mut node), numbers(0..1_110));
}

#[test]
fn c10_the_egress_ends_a_carried_question_before_its_timer_does() {
    let mut node = node_with_backlog(bench(), "post", 110);
    node.live();
    node.wait(TIMEOUT);

    // Only the egress knows that it has not sent these. The first one has a request, and ends with that.
    let expected: Vec<_> = (1..110).map(|number| format!("{number}:rejected")).collect();
    assert_eq!(node.heard_on("out/x"), expected);
}

#[test]
fn c10_the_harness_answers_carried_questions_to_a_service_too() -> Result {
    let mut harness = Harness::new(App::new("test").with::<Scale>())?;
    for number in numbers(0..1_010) {
        harness.publish("in/x", format!("post {number}"))?;
    }
    for number in numbers(0..1_010) {
        assert_eq!(harness.answer("test/limits", &number)?.published, [("out/x", number.as_str())]);
    }
    Ok(())
}

#[test]
fn status_reports_an_asked_object_that_has_reached_the_limit_on_its_questions() {
    let mut node = node_with_backlog(bench(), "flood", 1);
    assert_eq!(finish(&mut node), ["0:rejected"]);
    let failed = "questions-failing A question to test/article failed: this id would wait for 1001 answers";
    assert!(problems(&mut node).concat().contains(failed), "{:?}", problems(&mut node));
}

#[test]
fn objects_that_forward_and_ask_have_the_same_results_in_a_backlog_as_live() {
    for seed in 0..2 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut live = node_with_backlog(bench(), "ask", 0);
        let mut late = node_with_backlog(bench(), "ask", 0);
        late.restart(random.usize(1..4));
        late.delay_steps = random.usize(..4);
        for number in 0..300 {
            let scale = address("test/scale", random.choice(["x", "x", "y"]).unwrap());
            let record = format!("{} {number}", random.choice(["ask", "ask", "refuse", "forward"]).unwrap());
            late.bench.send(&scale, record.as_str());
            live.bench.send(&scale, record);
            live.live();
        }

        finish(&mut late);
        assert_eq!(late.heard.len(), 300);
        for topic in ["out/x", "out/y", "out/behind-x", "out/behind-y"] {
            assert_eq!(late.heard_on(topic), live.heard_on(topic), "seed {seed}");
        }
    }
}
