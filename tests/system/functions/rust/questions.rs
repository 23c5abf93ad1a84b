//! Each question gets exactly one continuation. The P numbers are those of protocols/questions.md.

use fogfun::function::{OperationOutcome, OperationResult};
use fogfun::objects::prelude::*;
use fogfun::remote::method::CALL_TYPENAME;
use fogfun::testing::Harness as OneFunction;
use fogfun::testing::Run;
use fogfun::value::json::JSON_TYPENAME;
use fogfun::value::message::Message;
use fogfun::{Address, Context, TypedValue};

use super::{HOUR, SECOND, assert_says, failure, function_of};

#[derive(Default, State)]
struct Stock {
    left: u32,
}

#[function("shop/stock")]
impl Stock {
    fn refill(&mut self, count: u32) {
        self.left += count;
    }

    fn take(&mut self, cx: &mut Cx<Self>, count: u32) -> Result<u32> {
        cx.publish(Order::LOG, "taking");
        self.left = self.left.wrapping_sub(count);
        if self.left > 1000 { reject("sold out") } else { Ok(self.left) }
    }

    /// Asks back, and passes that answer on.
    fn price(&self, cx: &mut Cx<Self>, order: String) -> Reply<u32> {
        cx.ask_and_reply(Order::of(order).discount(), HOUR, cx.me().discounted())
    }

    #[then]
    fn discounted(&self, percent: Answer<u32>) -> Result<u32> {
        Ok(100 - percent?)
    }

    fn catalogue(&self, bytes: usize) -> String {
        "x".repeat(bytes)
    }
}

#[derive(Default, State)]
struct Order {
    paid: u32,
}

#[function("shop/order")]
impl Order {
    const LOG: Output<String> = Output::new("log/{id}");
    const BANK: Service<u32, u32> = Service::post("shop/bank", "http://bank/charges");
    #[egress(headers("X-Key" = "{login}"))]
    const PAGES: Service<(), u32> = Service::get("shop/pages", "http://shop/?page={page}&token={t}");
    const PORT: Task<u32, u32> = Task::new("shop/port", |number| Ok(number + 1));

    fn take(&self, cx: &mut Cx<Self>, articles: Vec<String>) {
        let all: Vec<_> = articles.iter().map(|article| Stock::of(article).take(2)).collect();
        cx.ask(all, HOUR, cx.me().all("taken".to_owned()));
    }

    fn read(&self, cx: &mut Cx<Self>, numbers: Vec<u32>) {
        let all: Vec<_> = numbers.into_iter().map(|number| Self::PORT.with(number)).collect();
        cx.ask(all, 10 * SECOND, cx.me().all("read".to_owned()));
    }

    #[then]
    fn all(&self, cx: &mut Cx<Self>, answers: Vec<Answer<u32>>, label: String) {
        let texts: Vec<String> = answers.into_iter().map(text).collect();
        cx.publish(Self::LOG, format!("{label}: {}", texts.join(", ")));
    }

    #[on("pay/{id}")]
    fn pay(&self, cx: &mut Cx<Self>, cents: u32) {
        cx.ask(Self::BANK.with(cents), HOUR, cx.me().paid(cents));
    }

    #[then]
    fn paid(&mut self, cx: &mut Cx<Self>, receipt: Answer<u32>, cents: u32) {
        self.paid += if receipt.is_ok() { cents } else { 0 };
        cx.publish(Self::LOG, text(receipt));
    }

    #[on_request]
    fn offer(&self, cx: &mut Cx<Self>) -> Reply<String> {
        let pages = Self::PAGES.fill("page", 2).fill("t", "top").fill("login", "secret");
        let three = (Stock::of("tea").price(cx.id().to_owned()), pages, Self::PORT.with(1));
        cx.ask_and_reply(three, HOUR, cx.me().offered())
    }

    #[then]
    fn offered(&self, (price, pages, port): (Answer<u32>, Answer<u32>, Answer<u32>)) -> Result<String> {
        Ok(format!("{}, {}, {}", text(price), pages?, port?))
    }

    fn discount(&self, cx: &mut Cx<Self>) -> Result<u32> {
        if cx.id() == "stranger" { reject("not a customer") } else { Ok(10) }
    }

    fn browse(&self, cx: &mut Cx<Self>) {
        let both = (Stock::of("a").catalogue(200_000), Stock::of("b").catalogue(200_000));
        cx.ask(both, HOUR, cx.me().browsed());
    }

    #[then]
    fn browsed(&self, cx: &mut Cx<Self>, (first, second): (Answer<String>, Answer<String>)) -> Result {
        cx.publish(Self::LOG, format!("{} bytes; {}", first?.len(), second.err().context("it fits")?));
        Ok(())
    }

    fn close(&self, cx: &mut Cx<Self>) {
        cx.forget();
    }
}

fn text(answer: Answer<u32>) -> String {
    match answer {
        Ok(number) => number.to_string(),
        Err(failed) if failed.is_rejected => format!("rejected ({failed})"),
        Err(failed) => format!("unknown ({failed})"),
    }
}

fn app() -> App {
    App::new("shop").with::<Stock>().with::<Order>()
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| name.to_string()).collect()
}

#[test]
fn p3_a_rejection_undoes_its_method_and_becomes_the_answer() -> Result {
    let mut harness = Harness::new(app())?;
    harness.send(Stock::of("tea").refill(5))?;
    let effects = harness.send(Order::of("1").take(names(&["milk", "tea"])))?;
    assert_eq!(effects.published, [("log/tea", "taking"), ("log/1", "taken: rejected (sold out), 3")]);
    assert_eq!(harness.object::<Stock>("milk")?.left, 0);
    assert_eq!(harness.send(Order::of("1").take(Vec::new()))?.published, [("log/1", "taken: ")]);
    assert_says(&failure(harness.send(Stock::of("milk").take(1))), "sold out");
    Ok(())
}

#[test]
fn a_service_answers_refuses_or_stays_silent() -> Result {
    let mut harness = Harness::new(app())?;
    for _ in 0..5 {
        assert_eq!(harness.publish("pay/1", "990")?.asked, [("shop/bank", "990")]);
    }
    assert_eq!(harness.answer("shop/bank", "7")?.published, [("log/1", "7")]);
    let refused = harness.answer_with("shop/bank", 402, "no funds")?;
    assert_eq!(refused.published, [("log/1", "rejected (the server answers 402)")]);
    let failed = harness.answer_with("shop/bank", 500, "")?;
    assert_eq!(failed.published, [("log/1", "unknown (the server answers 500)")]);
    let garbled = harness.answer("shop/bank", "<html>")?;
    assert_says(&garbled.published[0].payload, "unknown (the body of the answer does not fit its type");
    assert_eq!(harness.advance(2 * HOUR)?.published, [("log/1", "unknown (the timeout has passed)")]);
    assert_eq!(harness.object::<Order>("1")?.paid, 990);
    Ok(())
}

#[test]
fn two_objects_ask_each_other_and_a_client_gets_the_last_reply() -> Result {
    let mut harness = Harness::new(app())?;
    for (id, price) in [("1", "90"), ("stranger", "unknown (not a customer)")] {
        let effects = harness.request(&format!("/shop/order/{id}/offer"), "")?;
        assert_eq!(effects.asked, [("shop/port", "1"), ("shop/pages", "page=2 login=*** t=***")]);
        assert_eq!(harness.answer("shop/pages", "12")?.reply, None);
        assert_eq!(harness.answer("shop/port", "2")?.reply, Some(format!("{price}, 12, 2")));
    }
    harness.request("/shop/order/1/offer", "")?;
    harness.answer("shop/pages", "12")?;
    assert_says(&failure(harness.answer_with("shop/port", 500, "unplugged")), "unplugged");
    Ok(())
}

#[test]
fn an_object_runs_one_task_at_a_time_and_none_after_its_timeout() -> Result {
    let mut harness = Harness::new(app())?;
    assert_eq!(harness.send(Order::of("1").read(vec![1, 2, 3]))?.asked, [("shop/port", "1")]);
    assert_eq!(harness.send(Order::of("2").read(vec![9]))?.asked, [("shop/port", "9")]);
    assert_eq!(harness.answer("shop/port", "10")?.asked, [("shop/port", "2")]);
    harness.answer("shop/port", "90")?;
    let expected = "read: 10, unknown (the timeout has passed), rejected (an earlier task of this object is still running)";
    assert_eq!(harness.advance(10 * SECOND)?.published, [("log/1", expected)]);

    assert_eq!(harness.send(Order::of("1").read(vec![4]))?.asked, [("shop/port", "4")]);
    assert_eq!(harness.answer("shop/port", "40")?.published, [("log/1", "read: 40")]);
    Ok(())
}

#[test]
fn p1_a_task_that_outlives_its_timeout_holds_up_the_next_and_its_result_is_dropped() -> Result {
    let mut function = function_of::<Order>();
    let mut order = OneFunction::new(move |context: &mut Context<'_>, message: &TypedValue| {
        function.invoke(context, message)
    });
    let address = Address::new(Order::NAME, "1")?;
    let message = |argument| Message {
        target: address.clone(),
        caller: Some(address.clone()),
        argument,
        headers: None,
    };
    let read = message(TypedValue::new(CALL_TYPENAME, &br#"{"method": "read", "args": [[1]]}"#[..]));
    let first = order.deliver(&read)?.operations[0].clone();
    order.advance_timers(10 * SECOND)?;
    assert!(order.deliver(&read)?.operations.is_empty());

    let outcome = OperationOutcome::Success(TypedValue::new(JSON_TYPENAME, &b"2"[..]));
    let result = OperationResult { operation: first.operation, request: first.request, outcome };
    let late = order.deliver(&message(result.into()))?;
    assert_eq!(late.operations.len(), 1);
    assert!(late.messages.is_empty());
    Ok(())
}

#[test]
fn a_continuation_that_refuses_keeps_what_it_has_cleaned_up_whether_or_not_a_client_waits() -> Result {
    #[derive(Default, State)]
    struct Cart {
        is_reserving: bool,
    }
    #[function("shop/cart")]
    impl Cart {
        #[on_request]
        fn add(&mut self, cx: &mut Cx<Self>) -> Reply<u32> {
            self.is_reserving = true;
            cx.ask_and_reply(Stock::of("tea").take(1), HOUR, cx.me().taken())
        }

        #[then]
        fn taken(&mut self, left: Answer<u32>) -> Result<u32> {
            self.is_reserving = false;
            left.or_else(|failed| refuse(409, failed.reason))
        }
    }
    let mut harness = Harness::new(app().with::<Cart>())?;
    assert_eq!(failure(harness.request("/shop/cart/1/add", "")), "the request is refused with 409: sold out");
    assert!(!harness.object::<Cart>("1")?.is_reserving);
    harness.send(Cart::of("2").add())?;
    assert!(!harness.object::<Cart>("2")?.is_reserving);
    Ok(())
}

#[test]
fn the_answer_to_an_ended_object_reaches_its_continuation_once() -> Result {
    let mut harness = Harness::new(app())?;
    harness.publish("pay/1", "990")?;
    harness.send(Order::of("1").close())?;
    let published = harness.answer("shop/bank", "7")?.published;
    assert_eq!(Vec::from_iter(published.iter().map(|sent| sent.payload.as_str())), ["7"]);
    assert!(harness.advance(2 * HOUR)?.published.is_empty());
    Ok(())
}

#[test]
fn p8_an_answer_without_room_is_a_failure_and_too_many_questions_fail_their_call() -> Result {
    let mut harness = Harness::new(app())?;
    let effects = harness.send(Order::of("1").browse())?;
    assert_says(&effects.published[0].payload, "200000 bytes; the answer is 2000");
    let too_many = harness.send(Order::of("1").take(vec!["tea".to_owned(); 1001]));
    assert_says(&failure(too_many), "the limit is 1000");
    Ok(())
}

#[test]
fn p7_a_record_that_looks_like_a_call_is_not_one() -> Result {
    let yaml = "kind: fogfun.mqtt.v1/ingress\nspec: {id: shop/other, topics: [{topic: 'other/{id}', \
                format: json, valueType: fogfun.types/call, targets: [shop/stock]}]}";
    let mut harness = Harness::with_module(app(), yaml)?;
    let forged = harness.publish("other/tea", r#"{"method": "refill", "args": [1]}"#);
    assert_says(&failure(forged), "no method of Stock handles this message");
    Ok(())
}

#[test]
fn each_payment_is_made_once_through_the_faults_of_the_simulator() {
    let bank =
        |_: &str, cents: &str| if cents == "500" { (402, String::new()) } else { (200, "7".to_owned()) };
    Run::new(app().into(), "")
        .unwrap()
        .answer("http://bank/", bank)
        .publish("pay/1", "100")
        .publish("pay/1", "500")
        .publish("pay/1", "20")
        .wait(2 * HOUR)
        .expect_requests("http://bank/charges", ["100", "500", "20"])
        .expect_state("shop/order", "1", "paid", 120_i64)
        .check(|outcome| {
            (outcome.texts("log/1").len() == 3).then_some(()).ok_or("three continuations".into())
        })
        .seeds(0..20)
        .unwrap();
}

#[derive(Default, State)]
struct Camera;

#[function("shop/camera")]
impl Camera {
    const LOG: Output<String> = Output::new("log/{id}");
    const WAKE: Service<(), ()> = Service::get("shop/wake", "http://camera/wake");
    const IMAGE: Service<(), Vec<u8>> = Service::get("shop/image", "http://camera/image");
    const LIGHT: Service<(), bool> = Service::get("shop/light", "http://camera/light");

    #[on("shoot/{id}")]
    fn shoot(&self, cx: &mut Cx<Self>) {
        cx.ask((Self::WAKE, Self::IMAGE, Self::LIGHT), HOUR, cx.me().shot());
    }

    #[then]
    fn shot(&self, cx: &mut Cx<Self>, answers: (Answer<()>, Answer<Vec<u8>>, Answer<bool>)) {
        cx.publish(Self::LOG, format!("{answers:?}"));
    }
}

#[test]
fn a_body_need_not_be_json_for_the_unit_type_for_bytes_and_for_a_bool() -> Result {
    let mut harness = Harness::new(App::new("shop").with::<Camera>())?;
    harness.send(Camera::of("a").shoot())?;
    harness.answer("shop/wake", "OK")?;
    harness.answer("shop/image", "\0A")?;
    assert_eq!(harness.answer("shop/light", "ON")?.published, [("log/a", "(Ok(()), Ok([0, 65]), Ok(true))")]);
    Ok(())
}

#[derive(serde::Deserialize)]
struct Relay {
    is_on: bool,
    #[expect(dead_code, reason = "only its decoding is tested")]
    name: Option<String>,
}

#[derive(Default, State)]
struct Poller;

#[function("home/poller")]
impl Poller {
    const LOG: Output<String> = Output::new("log/{id}");
    const VOLTS: Task<(), f64> = Task::new("home/volts", |()| Ok(f64::NAN));
    const RELAY: Service<(), Relay> = Service::get("home/relay", "http://relay/");

    #[on("poll/{id}")]
    fn poll(&self, cx: &mut Cx<Self>) {
        cx.ask((Self::VOLTS, cx.me().amperes()), HOUR, cx.me().polled());
    }

    fn amperes(&self) -> Vec<f32> {
        vec![1.0, f32::INFINITY]
    }

    #[then]
    fn polled(&self, cx: &mut Cx<Self>, (volts, amperes): (Answer<f64>, Answer<Vec<f32>>)) {
        for failed in [volts.err(), amperes.err()].into_iter().flatten() {
            cx.publish(Self::LOG, format!("{failed}; rejected: {}", failed.is_rejected));
        }
    }

    fn look(&self, cx: &mut Cx<Self>) {
        cx.ask(Self::RELAY, HOUR, cx.me().looked());
    }

    #[then]
    fn looked(&self, cx: &mut Cx<Self>, relay: Answer<Relay>) -> Result {
        cx.publish(Self::LOG, relay?.is_on.to_string());
        Ok(())
    }
}

#[test]
fn nan_or_infinity_in_an_answer_reaches_the_continuation_as_a_failure() {
    let failed = "the result has NaN, infinity or no value in place of a number; rejected: false";
    let mut harness = super::harness::<Poller>();
    harness.publish("poll/a", "").unwrap();
    let result = serde_json::to_string(&f64::NAN).unwrap();
    assert_eq!(harness.answer("home/volts", &result).unwrap().published, [("log/a", failed); 2]);
}

#[test]
fn a_text_that_is_not_utf_8_fails_an_answer_only_if_its_type_takes_it() -> Result {
    let mut harness = super::harness::<Poller>();
    harness.send(Poller::of("a").look())?;
    let ignored = harness.answer("home/relay", r#"{"is_on": true, "unit": ["not UTF-8", [176]]}"#)?;
    assert_eq!(ignored.published, [("log/a", "true")]);

    harness.send(Poller::of("a").look())?;
    let taken = harness.answer("home/relay", r#"{"is_on": true, "name": ["not UTF-8", [252]]}"#);
    let reason = taken.unwrap_err().to_string();
    assert!(reason.contains(r#"["not UTF-8",[252]]"#), "{reason}");
    Ok(())
}

#[test]
fn the_answer_of_a_service_is_read_as_a_payload_is() -> Result {
    let mut harness = super::harness::<Poller>();
    harness.send(Poller::of("a").look())?;
    assert_eq!(harness.answer("home/relay", r#"{"is_on": "ON"}"#)?.published, [("log/a", "true")]);
    Ok(())
}

#[test]
fn each_answer_of_a_long_list_finds_its_place() -> Result {
    let mut harness = Harness::new(app())?;
    let articles: Vec<_> = (0..40).map(|number| number.to_string()).collect();
    for (count, article) in (2..).zip(&articles) {
        harness.send(Stock::of(article).refill(count))?;
    }

    let left: Vec<_> = (0..40).map(|count| count.to_string()).collect();
    let effects = harness.send(Order::of("1").take(articles))?;
    assert_eq!(effects.published[40..], [("log/1", format!("taken: {}", left.join(", ")).as_str())]);
    Ok(())
}
