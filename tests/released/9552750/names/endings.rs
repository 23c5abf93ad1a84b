//! The last method of an ended object, and a refusal that commits.

use fogfun::objects::Harness;
use fogfun::objects::prelude::*;

#[derive(Default, State)]
struct Cart {
    cents: u32,
}

#[function("a/cart")]
impl Cart {
    const BILL: Output<u32> = Output::new("bill/{id}");

    #[on("cart/{id}/add")]
    fn add(&mut self, cents: u32) {
        self.cents += cents;
    }

    #[on("cart/{id}/end")]
    fn end(&self, cx: &mut Cx<Self>) {
        cx.forget();
    }

    #[on_request]
    fn empty(&mut self) -> Result<u32> {
        match std::mem::take(&mut self.cents) {
            0 => refuse(404, "the cart is empty"),
            cents => Ok(cents),
        }
    }

    #[on_forget]
    fn finish(&self, cx: &mut Cx<Self>) {
        cx.publish(Self::BILL, self.cents);
    }
}

#[test]
fn an_ended_object_runs_its_last_method() -> Result {
    let mut harness = Harness::new(App::new("a").with::<Cart>())?;
    harness.publish("cart/7/add", "990")?;
    assert_eq!(harness.publish("cart/7/end", "now")?.published, [("bill/7", "990")]);
    Ok(())
}
