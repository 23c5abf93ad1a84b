//! Questions and answers of handlers, and windows with an offset.

use std::time::Duration;

use fogfun::jiff::Timestamp;
use fogfun::jiff::tz::TimeZone;
use fogfun::testing::Harness;
use fogfun::{
    Address, Answer, Context, Failed, FunctionError, Handlers, TypeName, TypedValue, Window, Windows,
};

const ORDER: TypeName = TypeName::from_static("a/order");
const BANK: TypeName = TypeName::from_static("a/bank");
const OUT: TypeName = TypeName::from_static("a/out");
const HOUR: Duration = Duration::from_secs(3600);
const SHIFTS: Windows =
    Windows::tumbling("shifts", Duration::from_secs(8 * 3600)).with_offset(Duration::from_secs(6 * 3600));

fn on_order(context: &mut Context<'_>, cents: i64) -> Result<(), FunctionError> {
    context.ask(&BANK, cents, "first", Duration::from_secs(5))
}

fn on_charged(context: &mut Context<'_>, answer: Answer<u32>) -> Result<(), FunctionError> {
    let Answer { ticket, status, result, .. } = answer.clone();
    let _: (&String, Option<u16>) = (&ticket, status);
    assert_eq!(result, answer.result);
    let text = match result {
        Ok(receipt) => format!("receipt {receipt}"),
        Err(failed) => {
            let _: &dyn std::error::Error = &failed;
            let Failed { reason, is_rejected, body, .. } = failed;
            let _: String = reason;
            format!("{is_rejected} {:?}", String::from_utf8(body).unwrap())
        }
    };
    context.egress(&OUT, format!("{ticket} {status:?} {text}"))
}

#[test]
fn questions_and_answers() {
    let _: fn(&TypedValue) -> Option<Answer<String>> = Answer::of;
    let mut harness = Harness::of(Handlers::new().on(on_order).on_answer(&BANK, on_charged));
    let order = Address::new(ORDER, "ada").unwrap();
    assert_eq!(harness.invoke(&order, 990_i64).unwrap().egress.len(), 1);
    for (response, expected) in [
        (Some((201, "7")), "first Some(201) receipt 7"),
        (Some((402, "no")), r#"first Some(402) true "no""#),
        (None, r#"first None false """#),
    ] {
        let effects = harness.answer(&order, &BANK, "first", response).unwrap();
        assert_eq!(effects.egress[0].value.get::<String>().unwrap(), expected);
    }
}

fn on_part(context: &mut Context<'_>, grams: f64) -> Result<(), FunctionError> {
    SHIFTS.add(context, grams)?;
    Ok(())
}

fn on_shift(context: &mut Context<'_>, shift: Window) -> Result<(), FunctionError> {
    context.egress(&OUT, i64::from(shift.start.hour()))
}

#[test]
fn windows_with_an_offset() {
    let mut harness = Harness::of(Handlers::new().on(on_part).on_window(&SHIFTS, on_shift));
    let now: Timestamp = "2027-01-15T08:50:00Z".parse().unwrap();
    harness.set_now(&now.to_zoned_datetime(TimeZone::UTC));
    harness.invoke(&Address::new(ORDER, "ada").unwrap(), 1.0).unwrap();
    let effects = harness.advance_timers(8 * HOUR).unwrap();
    assert_eq!(effects.egress[0].value.get::<i64>().unwrap(), 6);
}
