//! An application that misbehaves on request; the tests look at how a node copes.
//!
//! `trouble/count` counts and answers as `counting/count` does, but for texts that are the name of a trouble:
//! `fail`, `panic`, `abort`, `loop`, `slow`, `fail-then-abort`. Started with `TROUBLE_CURED=1` it takes those
//! for texts like others. `later` is passed on to `trouble/later` after a while; only a node started with
//! `TROUBLE_LATER=1` has it. What begins with `keep` is kept as state and answered like `1`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fogfun::Module;
use fogfun::function::{Context, FunctionError, PersistedValue, StatefulFunction};
use fogfun::value::TypedValue;
use fogfun::value::{Address, TypeName};

fn main() -> std::process::ExitCode {
    let count = || Count { count: PersistedValue::new("count"), kept: PersistedValue::new("kept") };
    let mut module = Module::new().function("trouble/count", count);
    if is_set("TROUBLE_LATER") {
        module = module.function("trouble/later", count);
    }
    fogfun::run(module)
}

/// Long enough for a test to start the node without the function.
const LATER: Duration = Duration::from_secs(3);

/// Longer than the election timeout, and shorter than the time limit of an invocation.
const SLOW: Duration = Duration::from_secs(3);

fn is_set(name: &str) -> bool {
    std::env::var(name).is_ok_and(|value| value == "1")
}

struct Count {
    count: PersistedValue<i64>,
    kept: PersistedValue<String>,
}

impl StatefulFunction for Count {
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        let mut text: String = message.get()?;
        if !is_set("TROUBLE_CURED") {
            misbehave(&text)?;
        }
        let later = TypeName::parse("trouble/later")?;
        if text == "later" && *context.self_address().function_type() != later {
            let id = context.self_address().id().to_owned();
            context.send_after(LATER, Address::new(later, &id)?, text)?;
            return Ok(());
        }
        if text.starts_with("keep") {
            self.kept.set(context, std::mem::replace(&mut text, "1".to_owned()))?;
        }
        let count = self.count.get(context)?.unwrap_or(0) + 1;
        self.count.set(context, count)?;
        context.egress(&TypeName::parse("counting/out")?, format!("{count} {text}"))?;
        Ok(())
    }
}

fn misbehave(text: &str) -> Result<(), FunctionError> {
    static HAS_FAILED: AtomicBool = AtomicBool::new(false);
    match text {
        "fail" => return Err(FunctionError::new("the fridge is open")),
        "panic" => panic!("the fridge is on fire"),
        "abort" => std::process::abort(),
        "loop" => loop {
            std::hint::spin_loop();
        },
        "slow" => std::thread::sleep(SLOW),
        "fail-then-abort" if HAS_FAILED.swap(true, Ordering::Relaxed) => std::process::abort(),
        "fail-then-abort" => return Err(FunctionError::new("a first try")),
        _ => {}
    }
    Ok(())
}
