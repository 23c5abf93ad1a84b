//! Promise: objects in Rust do what classes in Python do, and store the same.

mod asked_functions;
mod crates;
mod daily_timer;
mod deliveries;
mod edits;
mod histories;
mod inputs;
mod nodes;
mod questions;
mod refusals;
mod repeats;
mod storage;
mod suspected_renames;
mod tables;
mod twins;

use fogfun::compute::helper::FunctionSource as _;
use fogfun::module::{Application, Specification};
use fogfun::objects::prelude::*;
use fogfun::{Module, StatefulFunction};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

fn harness<F: Object>() -> Harness {
    Harness::new(App::new("home").with::<F>()).unwrap()
}

/// The function of an object, for a test that delivers its messages by hand.
fn function_of<F: Object>() -> Box<dyn StatefulFunction> {
    let module = Module::from(App::new("home").with::<F>());
    let specification = Specification::parse("module.yaml", &module.with_wiring(""), &|_| None).unwrap();
    Application::link(module, specification).unwrap().make_function(&F::NAME).unwrap()
}

/// Returns the text of the error, for which a node would make a dead letter.
#[track_caller]
fn failure<T>(result: Result<T>) -> String {
    result.err().expect("it should fail").to_string()
}

#[track_caller]
fn assert_says(text: &str, words: &str) {
    assert!(text.contains(words), "`{words}` is not in: {text}");
}
