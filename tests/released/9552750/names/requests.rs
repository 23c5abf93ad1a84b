//! HTTP requests with named placeholders.

use std::time::Duration;

use fogfun::testing::Harness;
use fogfun::{Address, Answer, Context, FunctionError, Handlers, HttpRequest, TypeName, TypedValue};

const SHOP: TypeName = TypeName::from_static("a/shop");
const ORDERS: TypeName = TypeName::from_static("a/orders");
const LOG: TypeName = TypeName::from_static("a/log");

fn on_token(context: &mut Context<'_>, token: String) -> Result<(), FunctionError> {
    let request =
        HttpRequest::default().with("page", 2).with("after", None::<&str>).with_secret("token", token);
    context.ask(&ORDERS, request, "page 2", Duration::from_secs(60))
}

fn on_orders(context: &mut Context<'_>, answer: Answer<Vec<Option<i64>>>) -> Result<(), FunctionError> {
    let cents: i64 = answer.result.map_err(|failed| failed.reason)?.into_iter().flatten().sum();
    let request = HttpRequest::new(cents).map_err(|error| error.to_string())?;
    context.egress(&LOG, request.with("level", "info"))
}

#[test]
fn requests_with_named_placeholders() {
    let mut harness = Harness::of(Handlers::new().on(on_token).on_answer(&ORDERS, on_orders));
    let shop = Address::new(SHOP, "north").unwrap();
    assert_eq!(harness.invoke(&shop, "topsecret".to_owned()).unwrap().egress.len(), 1);
    let effects = harness.answer(&shop, &ORDERS, "page 2", Some((200, "[5, nan, 7]"))).unwrap();
    let expected = HttpRequest::new(12_i64).unwrap().with("level", "info");
    assert_eq!(effects.egress[0].value, TypedValue::from(expected));
}
