//! The timers of a class can be cancelled and replaced after its rename.

use super::declared::start_module;
use super::*;

const CALL: &str = "fogfun.types/call";

/// Sets and cancels timers as a Python class does. Each text is a verb, a target type and a key.
fn class(ear: &Ear, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let own = context.self_address().clone();
    if message.typename == CALL {
        let call: serde_json::Value = serde_json::from_slice(message.bytes()).unwrap();
        ear.hear(context, &format!("{} {}", call["args"][0].as_str().unwrap(), call["args"][1]));
        return Ok(());
    }
    let text = message.get::<String>()?;
    let [verb, target, key, number] = text.split(' ').collect::<Vec<_>>()[..] else { panic!("{text}") };
    let target = fogfun_core::value::Address::new(target.parse().unwrap(), own.id()).unwrap();
    let token = if target == own {
        format!("{}.ring:{key}", own.function_type())
    } else {
        format!("{}>{}(\"{}\").ring:{key}", own.function_type(), target.function_type(), own.id())
    };
    if verb == "cancel" {
        return context.cancel(&token);
    }
    let call = format!(r#"{{"method": "ring", "args": ["{key}", {number}]}}"#);
    context.send_after_with_token(
        Duration::from_secs(60),
        target,
        TypedValue::new(CALL, call.into_bytes()),
        &token,
    )
}

fn classes(ear: &Ear, types: &[&'static str]) -> Module {
    let mut module = Module::new();
    for function_type in types.iter().copied().chain(["test/a"]) {
        let ear = ear.clone();
        module = module.function(function_type, move || {
            let ear = ear.clone();
            move |context: &mut Context<'_>, message: &TypedValue| class(&ear, context, message)
        });
    }
    module
}

fn rung(bench: &mut Bench, ear: &Ear) -> Vec<String> {
    bench.pass_time(Duration::from_secs(61));
    bench.live();
    let mut rung = ear.take();
    rung.sort();
    rung
}

#[test]
fn a_renamed_class_cancels_and_replaces_its_timers_wherever_the_node_crashes() {
    for steps in 0.. {
        let ear = Ear::default();
        let mut bench = Bench::new(2, limits(), classes(&ear, &["test/old", "test/new"]));
        for text in ["set test/old cancelled 1", "set test/old replaced 1", "set test/a outgoing 1"] {
            tell(&mut bench, "test/old", "0", text);
        }
        tell(&mut bench, "test/old", "0", "set test/old early 1");
        tell(&mut bench, "test/new", "0", "set test/new early 2");
        bench.fold();
        bench.restart(2);
        tell(&mut bench, "test/old", "0", "set test/old kept 1");
        tell(&mut bench, "test/a", "0", "set test/old incoming 1");
        begin(&mut bench, &old_to_new(false));
        (0..steps).for_each(|_| step(&mut bench));
        let has_ended = !is_running(&mut bench);
        crash(&mut bench, steps);
        run(&mut bench, &old_to_new(false));
        for text in ["cancel test/new cancelled 0", "set test/new replaced 2", "cancel test/a outgoing 0"] {
            tell(&mut bench, "test/new", "0", text);
        }
        tell(&mut bench, "test/a", "0", "cancel test/new incoming 0");
        assert_eq!(rung(&mut bench, &ear), ["0 early 2", "0 kept 1", "0 replaced 2"], "after {steps} steps");
        if has_ended {
            break;
        }
    }
}

#[test]
fn a_message_that_waits_before_a_fired_timer_cancels_it_after_the_rename() {
    let ear = Ear::default();
    let mut bench = Bench::new(2, limits(), classes(&ear, &["test/old"]));
    tell(&mut bench, "test/old", "0", "set test/old cancelled 1");
    tell(&mut bench, "test/old", "0", "set test/old kept 1");
    bench.is_shared = true;
    start_module(&mut bench, classes(&ear, &["test/new"]), &["function: test/new, formerly: test/old"]);
    tell(&mut bench, "test/new", "0", "cancel test/new cancelled 0");
    assert!(rung(&mut bench, &ear).is_empty(), "the function waits for its rename");
    bench.is_shared = false;
    bench.restart(2);
    assert_eq!(declared::heard(&mut bench, &ear), ["0 kept 1"]);
}
