//! An object that tells queued records from live ones.

use fogfun::objects::prelude::*;

#[derive(Default, State)]
struct Barrier {
    #[publish("barrier/{id}/limit", settable, qos = 1)]
    limit: u32,
}

#[function("fleet/barrier")]
impl Barrier {
    #[egress(give_up_after = "10 s")]
    const MOTOR: Output<String> = Output::post("fleet/motor", "http://gate.example/{id}");

    #[on("barrier/{id}/car")]
    fn arrived(&mut self, cx: &mut Cx<Self>) {
        if !cx.is_queued() {
            cx.publish(Self::MOTOR, "open");
        }
    }
}

#[test]
fn a_live_record_is_not_queued() -> Result {
    let mut harness = Harness::new(App::new("fleet").with::<Barrier>())?;
    assert_eq!(harness.publish("barrier/north/car", "1")?.published[0].bytes, b"open");
    Ok(())
}
