//! One application, and the tests that run it on a [stand-in](job) for Flink.
//!
//! `examples/flink/run` has the tests with the real one.

use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::objects::FORGET_TOKEN;
use fogfun_core::fake::endpoint::{CLOSES, Endpoint};
use fogfun_core::function::{
    Answer, Context, Expiration, FunctionError, OperationResult, PersistedAppendingBuffer, PersistedTable,
    PersistedValue, StatefulFunction,
};
use fogfun_core::value::{Address, TypeName, TypedValue, Value};
use fogfun_module::{Application, Module, Specification};

mod files;
mod job;
mod moves;
mod parcels;
mod partial;
mod removal;
mod serve;

const KAFKA: &str = "
kind: io.statefun.kafka.v1/ingress
spec:
  id: test/in
  address: kafka:9092
  startupPosition: {type: earliest}
  topics:
    - {topic: in, format: text, targets: [test/counter]}
    - {topic: far, format: text, targets: [far/counter]}
---
kind: io.statefun.kafka.v1/egress
spec: {id: test/out, address: 'kafka:9092', topic: out, format: text}
---
kind: io.statefun.endpoints.v2/http
spec: {functions: far/*, urlPathTemplate: 'http://far:8000/'}
";
const FLINK: &str = "---
kind: fogfun.flink.v1/cluster
spec: {name: home, address: 'kafka:9092', functions: 'http://functions:8000'}
";

const COUNTER: TypeName = TypeName::from_static("test/counter");
const FAR: TypeName = TypeName::from_static("far/counter");
const ECHO: TypeName = TypeName::from_static("test/echo");
const OUT: TypeName = TypeName::from_static("test/out");
const OPERATION: TypeName = TypeName::from_static("test/operation");
const COUNT: PersistedValue<i64> = PersistedValue::new("count");

fn functions() -> Module {
    Module::new().function("test/counter", || counter).function("test/echo", || echo)
}

fn link(module: Module, yaml: &str) -> Arc<Application> {
    let specification = Specification::parse("module.yaml", yaml, &|_| None).unwrap();
    Arc::new(Application::link(module, specification).unwrap())
}

/// The application with a node, whose module has these documents too.
fn application(more: &str) -> Arc<Application> {
    let operation = |request: &TypedValue| Ok(request.clone());
    link(functions().operation("test/operation", operation), &format!("{KAFKA}{FLINK}{more}"))
}

/// Takes commands: a word and a number.
fn counter(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    const ALL: PersistedAppendingBuffer<i64> = PersistedAppendingBuffer::new("all");
    const LAST: PersistedTable<i64, i64> = PersistedTable::new("last");
    const BRIEF: PersistedValue<i64> =
        PersistedValue::with_expiration("brief", Expiration::AfterWrite(Duration::from_secs(100)));
    const BALLAST: PersistedAppendingBuffer<String> = PersistedAppendingBuffer::new("ballast");

    if let Some(answer) = Answer::<String>::of(message) {
        let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
        return context.egress(&OUT, format!("{count} {}", answer.result.as_deref().unwrap_or("failed")));
    }
    let text: String = match message.get::<OperationResult>() {
        Ok(result) => result.request.get()?,
        Err(_) => message.get()?,
    };
    let (word, number) = text.split_once(' ').ok_or("this is no command")?;
    let number: i64 = number.parse().map_err(|_| "this is no number")?;
    let own = context.self_address().clone();
    let now_ms = context.now_ms().cast_signed();
    let beside = |suffix: &str| Address::new(ECHO, &format!("{}{suffix}", own.id()));
    let delay = Duration::from_millis(number.cast_unsigned());
    match word {
        "count" => {
            let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
            ALL.append(context, number)?;
            LAST.set(context, &(number % 3), number)?;
            let all = ALL.view(context)?.into_iter().sum::<i64>();
            let last = LAST.values(context)?.len();
            context.egress(&OUT, format!("{count} {number} {all} {last}"))?;
            context.send(beside("-echo")?, number.to_string())?;
            context.send_after(
                delay * 700 / (1 + u32::try_from(number / 9).unwrap()),
                beside("-late")?,
                number.to_string(),
            )?;
            context.register_operation(&OPERATION, format!("operated {number}"))
        }
        "ask" => context.ask(&TypeName::from_static("test/bank"), number, "", Duration::from_hours(1)),
        "hurry" => context.ask(&TypeName::from_static("test/bank"), number, "", delay),
        "operated" => context.send(beside("-operated")?, number.to_string()),
        "busy" if now_ms < number => context.register_operation(&OPERATION, text),
        "watch" => context.send_after_with_token(delay, own, "time 0".to_owned(), "watch"),
        "remind" => context.send_after_with_token(delay, own, "time 0".to_owned(), &text),
        "delegate" => context.send_after_with_token(delay, beside("")?, text, "watch"),
        "forget" => context.cancel(FORGET_TOKEN),
        "unwatch" => context.cancel("watch"),
        "time" | "busy" => context.egress(&OUT, now_ms.to_string()),
        "date" => context.egress(&OUT, context.now().datetime().to_string()),
        "note" => BRIEF.set(context, number),
        "recall" => {
            let brief = BRIEF.get(context)?;
            context.egress(&OUT, format!("{brief:?}"))
        }
        "grow" => BALLAST.append(context, "x".repeat(usize::try_from(number).unwrap())),
        "reply" => context.reply(number),
        "fail" if now_ms < number => COUNT.set(context, -1).and(Err("it is too early".into())),
        "fail" => context.egress(&OUT, "fixed".to_owned()),
        _ => panic!("there is no such command"),
    }
}

fn echo(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let text: String = message.get()?;
    match &*text {
        "fail" => return Err("this message fails".into()),
        "close" => return Err(CLOSES.into()),
        _ => {}
    }
    let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
    context.egress(&OUT, format!("{count} {text}"))
}

/// A process with the functions `far/*`, which declare `count` and these states.
fn far(more: &[(&'static str, &'static str)]) -> Endpoint {
    fn function(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        match message.get::<String>()?.as_str() {
            "old" => PersistedValue::<i64>::new("old").set(context, 1),
            command
                if ["watch ", "remind ", "delegate ", "forget ", "time "]
                    .iter()
                    .any(|it| command.starts_with(it)) =>
            {
                counter(context, message)
            }
            _ => echo(context, message),
        }
    }
    let make = |_: &TypeName| Some(Box::new(function) as Box<dyn StatefulFunction>);
    Endpoint::new(make, [&[("count", i64::TYPENAME)], more].concat())
}
