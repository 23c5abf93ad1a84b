//! Objects, with each attribute, each kind of input and each kind of question.

use fogfun::objects::prelude::*;
use fogfun::objects::{Ask, Effects, FilledOutput, Request, Sent, Then};
use fogfun::testing::Run;
use fogfun::{Context, FunctionError, Module, TypeName};

mod in_the_module {
    use fogfun::objects::{
        Answer, App, Call, Cx, Harness, Object, Output, Reply, Result, Service, State, Task, function, reject,
    };
}

mod in_the_prelude {
    use fogfun::objects::prelude::{ErrorContext, PersistedAppendingBuffer, PersistedTable};
}

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);
const MODULE_YAML: &str = r#"
kind: fogfun.http.v1/egress
spec: {id: a/archive, url: "http://archive/", format: json}
---
kind: fogfun.http.v1/egress
spec: {id: a/oracle, url: "http://oracle/", format: json, answers: true}
"#;

/// Has each attribute of a field and each kind of input.
#[derive(Default, State)]
struct Room {
    #[stored("count")]
    readings: u32,
    #[publish("room/{id}/target", settable, qos = 1)]
    #[home_assistant(unit = "°C", discovery(min = 5, max = 30))]
    target: Option<u32>,
}

#[function("a/room")]
impl Room {
    const HOURS: Windows = Windows::tumbling("hours", HOUR).with_silence(HOUR);
    #[egress(qos = 1)]
    #[home_assistant]
    const SAID: Output<String> = Output::new("said/{id}").retain();
    const RAW: Output<Vec<u8>> = Output::new("raw/{id}/{sensor}/{channel}");

    #[on("room/{id}/celsius", qos = 1)]
    fn reading(&mut self, cx: &mut Cx<Self>, celsius: f64) -> Result {
        self.readings += 1;
        Ok(Self::HOURS.add(cx, celsius)?)
    }

    #[on("frame/{id}/{sensor}")]
    fn frame(&self, cx: &mut Cx<Self>, sensor: String) {
        let output: FilledOutput<Vec<u8>> = Self::RAW.fill("sensor", sensor);
        cx.publish(output.fill("channel", 2), cx.payload());
    }

    #[on_window(Self::HOURS)]
    fn hour(&self, cx: &mut Cx<Self>, hour: Window) {
        self.say(cx, format!("mean {}", hour.value.mean()));
    }

    #[on_schedule(at = "07:30")]
    fn morning(&self, cx: &mut Cx<Self>, tick: Tick) {
        self.say(cx, format!("{} at {}", cx.id(), tick.time.time()));
    }

    #[on_schedule(at = "sunset")]
    fn dusk(&self) {}

    #[on_schedule(cron = "0 0 1 * *")]
    fn month(&self) {}

    #[on_message]
    fn other(&self, _value: String) {}

    #[on_request]
    fn half(&self, number: u32) -> Result<u32> {
        if number % 2 == 1 { reject("odd") } else { Ok(number / 2) }
    }

    fn plan(&self, cx: &mut Cx<Self>) {
        cx.send(cx.me().say("now".into()));
        cx.after(MINUTE, cx.me().say("after".into()));
        cx.at(cx.now().timestamp() + 2 * MINUTE, cx.me().say("at".into()).key(1));
        cx.after(MINUTE, cx.me().say("never".into()).key("other"));
        cx.cancel(cx.me().say(String::new()).key("other"));
    }

    #[stored("tell")]
    fn say(&self, cx: &mut Cx<Self>, text: String) {
        cx.publish(Self::SAID, text);
    }

    fn leave(&self, cx: &mut Cx<Self>) {
        cx.forget();
    }
}

/// Asks each kind of question.
#[derive(Default, State)]
struct Poller;

#[function("a/poller", id = "main")]
impl Poller {
    #[egress(give_up_after = "10 min", timeout = MINUTE, headers("X-Key" = "k"))]
    const HOOK: Output<u32> = Output::post("a/hook", "http://hook/");
    const ARCHIVE: Output<Vec<u32>> = Output::egress("a/archive");
    const ORACLE: Service<Vec<u32>, u32> = Service::egress("a/oracle");
    const PRICE: Service<(), u32> = Service::get("a/price", "http://price/");
    const WEATHER: Service<(), u32> = Service::get("a/weather", "http://weather/{city}?day={day}");
    const LENGTH: Task<String, usize> = Task::new("a/length", |text| Ok(text.len()));
    const PROBE: Task<(), u32> = Task::new("a/probe", |()| Ok(1));

    #[on_schedule(every = HOUR)]
    fn poll(&self, cx: &mut Cx<Self>) {
        ask_briefly(cx, (Self::PRICE, Self::PROBE), cx.me().polled());
    }

    #[then]
    fn polled(&self, cx: &mut Cx<Self>, (price, probe): (Answer<u32>, Answer<u32>)) -> Result {
        cx.publish(Self::HOOK, price?);
        cx.publish(FilledOutput::from(Self::ARCHIVE), [probe?]);
        Ok(())
    }

    #[on_request]
    fn three(&self, cx: &mut Cx<Self>) -> Reply<String> {
        let weather: Request<u32> = Self::WEATHER.fill("city", "oslo");
        let questions = (weather.fill("day", 1), Self::ORACLE.with(vec![7]), Self::LENGTH.with("tea".into()));
        cx.ask_and_reply(questions, MINUTE, cx.me().three_answered())
    }

    #[then]
    fn three_answered(&self, answers: (Answer<u32>, Answer<u32>, Answer<usize>)) -> Result<String> {
        let status: Option<u16> = answers.1.err().and_then(|failed: Failed| failed.status);
        Ok(format!("{} {status:?} {}", answers.0?, answers.2?))
    }

    #[on_request]
    fn halves(&self, cx: &mut Cx<Self>, numbers: Vec<u32>) -> Reply<String> {
        if numbers.is_empty() {
            return Reply::now("none");
        }
        let calls: Vec<Call<u32>> = numbers.into_iter().map(|number| Room::of("x").half(number)).collect();
        cx.ask_and_reply(calls, MINUTE, cx.me().halved())
    }

    #[then]
    fn halved(&self, halves: Vec<Answer<u32>>) -> String {
        let halves = halves.into_iter().map(|half| half.map_err(|failed| failed.is_rejected));
        format!("{:?}", Vec::from_iter(halves))
    }
}

#[derive(Default, State)]
struct Invoice;

#[function("a/invoice")]
impl Invoice {
    const BANK: Service<u32, String> = Service::post("a/bank", "http://bank/charges");
    const REPORT: Output<String> = Output::new("report/{id}");

    #[on("due/{id}")]
    fn due(&self, cx: &mut Cx<Self>, cents: u32) {
        cx.ask(Self::BANK.with(cents), HOUR, cx.me().charged());
    }

    #[then]
    fn charged(&self, cx: &mut Cx<Self>, receipt: Answer<String>) -> Result<(), FunctionError> {
        cx.publish(Self::REPORT, receipt?);
        Ok(())
    }
}

fn ask_briefly<F: Object, Q: Ask>(cx: &mut Cx<F>, question: Q, then: Then<F, Q::Answer, ()>) {
    cx.ask(question, MINUTE, then);
}

fn name_and_proxy<F: Object + State>() -> (TypeName, F::Ref) {
    (F::NAME, F::of(String::from("x")))
}

fn context_of<'a, 'c, F>(cx: &'a mut Cx<'_, 'c, F>) -> &'a mut Context<'c> {
    cx
}

fn implemented_traits() {
    fn is_plain_data<T: Clone + Eq + std::fmt::Debug + Send + Sync>() {}
    fn is_stored<T: serde::Serialize + serde::de::DeserializeOwned>() {}
    is_plain_data::<(Effects, Sent)>();
    is_stored::<(fogfun::jiff::Timestamp, fogfun::jiff::civil::Date)>();
}

fn rooms() -> App {
    App::new("a").zone("Europe/Berlin").position(52.5, 13.4).port(8091).with::<Room>()
}

#[test]
fn inputs_reach_their_methods() -> Result {
    let mut harness = Harness::new(rooms())?.starting_at("2027-03-01T06:00:00+01:00")?;
    assert_eq!(harness.publish("room/x/celsius", "19.5")?, Effects::default());
    assert_eq!(harness.object::<Room>("x")?.readings, 1);
    assert_eq!(harness.advance(2 * HOUR)?.published, [("said/x", "mean 19.5"), ("said/x", "x at 07:30:00")]);
    assert_eq!(harness.publish("frame/x/door", b"raw")?.published, [("raw/x/door/2", "raw")]);
    assert_eq!(harness.request("/a/room/x/half", r#"{"number": 8}"#)?.reply.as_deref(), Some("4"));
    Ok(())
}

#[test]
fn a_field_is_set_and_forgotten() -> Result {
    let mut harness = Harness::new(rooms())?;
    assert_eq!(harness.publish("room/x/target/set", "21")?.published, [("room/x/target", "21")]);
    harness.send(Room::of("x").leave())?;
    assert_eq!(harness.object::<Room>("x")?.target, None);
    Ok(())
}

#[test]
fn messages_and_timers_arrive() -> Result {
    let mut harness = Harness::new(rooms())?;
    assert_eq!(harness.send(Room::of("x").plan())?.published, [("said/x", "now")]);
    assert_eq!(harness.advance(HOUR)?.published, [("said/x", "after"), ("said/x", "at")]);
    let mut effects = harness.send(Call::<()>::to("a/room", "y", "tell").with("by name"))?;
    let Sent { to, payload, .. } = effects.published.remove(0);
    assert_eq!([to, payload], ["said/y", "by name"]);
    Ok(())
}

#[test]
fn questions_get_their_answers() -> Result {
    let mut harness = Harness::with_module(rooms().with::<Poller>(), MODULE_YAML)?;
    assert_eq!(harness.advance(HOUR)?.asked.len(), 2);
    harness.answer("a/price", "3")?;
    assert_eq!(harness.answer("a/probe", "4")?.published, [("a/hook", "3"), ("a/archive", "[4]")]);

    assert_eq!(harness.request("/a/poller/main/three", "")?.asked.len(), 3);
    harness.answer("a/weather", "12")?;
    harness.answer_with("a/oracle", 402, "")?;
    assert_eq!(harness.answer("a/length", "3")?.reply.as_deref(), Some("12 Some(402) 3"));

    let effects = harness.request("/a/poller/main/halves", r#"{"numbers": [4, 5]}"#)?;
    assert_eq!(effects.reply.as_deref(), Some("[Ok(2), Err(true)]"));
    Ok(())
}

#[test]
fn a_run_plays_a_web_service() {
    Run::new(Module::from(App::new("a").with::<Invoice>()), "")
        .unwrap()
        .answer("http://bank/", |_url: &str, body: &str| (200, format!("paid {body}")))
        .publish("due/x", "5")
        .wait(HOUR)
        .expect("report/x", ["paid 5"])
        .seeds(0..1)
        .unwrap();
}
