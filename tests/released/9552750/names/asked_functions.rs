//! Functions with an answer, and the deliveries of the harness.

use std::time::Duration;

use fogfun::objects::prelude::*;
use fogfun::objects::{Delivery, Harness};

fn find_owner(tag: Delivery<String>) -> Result<Option<String>> {
    Ok((tag.value == "04A2").then(|| "Ada".to_owned()))
}

#[derive(Default, State)]
struct Charger {
    owner: Option<String>,
}

#[function("park/charger")]
impl Charger {
    #[egress(requests_max = 2, rate = "20/s")]
    const LOOKUP: Service<String, Option<String>> = Service::to("park/lookup", find_owner);

    #[on("charger/{id}/tag")]
    fn plugged(&self, cx: &mut Cx<Self>, tag: String) {
        cx.ask(Self::LOOKUP.with(tag), Duration::from_secs(3600), cx.me().found());
    }

    #[then]
    fn found(&mut self, owner: Answer<Option<String>>) {
        self.owner = owner.ok().flatten();
    }
}

#[test]
fn a_test_calls_the_function_with_the_delivery_of_its_question() -> Result {
    let mut harness = Harness::new(App::new("park").with::<Charger>())?;
    let effects = harness.publish("charger/north/tag", "04A2")?;
    let owner = find_owner(effects.asked[0].delivery::<String>()?)?;

    harness.answer("park/lookup", &serde_json::to_string(&owner)?)?;
    assert_eq!(harness.object::<Charger>("north")?.owner.as_deref(), Some("Ada"));
    Ok(())
}
