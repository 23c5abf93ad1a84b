//! Objects use ordinary crates without a workaround.

use anyhow::Context as ErrorContext;
use fogfun::objects::prelude::*;

use super::{assert_says, failure, harness};

fn level_of(text: &str) -> anyhow::Result<u8> {
    text.parse().context("the level is not a number")
}

#[derive(Default, State)]
struct Tank {
    level: u8,
}

#[function("home/tank")]
impl Tank {
    #[on("level/{id}")]
    fn measured(&mut self, text: String) -> Result {
        self.level = level_of(&text)?;
        Ok(())
    }

    #[on_request]
    fn drain(&mut self) -> anyhow::Result<u8> {
        if self.level == 0 {
            reject::<()>("it is empty").context("cannot drain the tank")?;
        }
        Ok(std::mem::take(&mut self.level))
    }
}

#[test]
fn an_error_of_anyhow_keeps_its_contexts() {
    let error = failure(harness::<Tank>().publish("level/a", "full"));
    assert_says(&error, "the level is not a number: invalid digit found in string");
}

#[test]
fn a_rejection_stays_one_within_an_error_of_anyhow() -> Result {
    let mut harness = harness::<Tank>();
    let refusal = harness.request("/home/tank/a/drain", "").unwrap_err();
    assert_eq!(refusal.to_string(), "the request is refused: cannot drain the tank: it is empty");
    assert!(harness.send(Tank::of("a").drain()).unwrap_err().is_terminal());

    harness.publish("level/a", "7")?;
    assert_eq!(harness.request("/home/tank/a/drain", "")?.reply.as_deref(), Some("7"));
    Ok(())
}
