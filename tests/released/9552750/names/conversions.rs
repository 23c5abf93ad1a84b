//! The errors and payloads that an object's method accepts.

use fogfun::objects::prelude::*;

#[derive(Default, State)]
struct Tank {
    level: u8,
}

#[function("a/tank")]
impl Tank {
    const RAW: Output<Vec<u8>> = Output::new("raw/{id}");
    const OPEN: Output<bool> = Output::new("open/{id}");
    #[cfg(any())]
    const ABSENT: Output<bool> = Output::new("absent/{id}");

    #[on("level/{id}")]
    fn measured(&mut self, cx: &mut Cx<Self>, text: String) -> Result {
        self.level = level_of(&text)?;
        cx.publish(Self::RAW, vec![self.level]);
        Ok(())
    }

    #[on("valve/{id}")]
    fn switched(&mut self, cx: &mut Cx<Self>, valve: Valve) {
        cx.publish(Self::OPEN, valve.state);
    }

    #[on_request]
    fn drain(&mut self) -> anyhow::Result<u8> {
        if self.level == 0 {
            reject::<()>("it is empty")?;
        }
        Ok(std::mem::take(&mut self.level))
    }
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Valve {
    state: bool,
}

fn level_of(text: &str) -> anyhow::Result<u8> {
    Ok(text.parse()?)
}

#[test]
fn a_method_accepts_the_errors_of_anyhow() -> Result {
    let mut harness = Harness::new(App::new("a").with::<Tank>())?;
    assert!(harness.publish("level/x", "full").is_err());
    assert!(harness.send(Tank::of("x").drain()).unwrap_err().is_terminal());
    Ok(())
}

#[test]
fn a_test_reads_a_result_as_bytes_or_as_its_type() -> Result {
    let mut harness = Harness::new(App::new("a").with::<Tank>())?;
    assert_eq!(harness.publish("level/x", "255")?.published[0].bytes, [255]);
    assert!(harness.publish("valve/x", r#"{"state": "ON"}"#)?.published[0].value::<bool>()?);
    Ok(())
}
