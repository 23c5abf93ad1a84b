use serde::{Deserialize, Serialize};

use crate::function::testing::Harness;
use crate::function::{
    Context, FunctionError, Handlers, PersistedAppendingBuffer, PersistedTable, PersistedValue, Tick,
};
use crate::json_value;
use crate::value::json::JSON_TYPENAME;
use crate::value::{Address, Json, JsonType, TypeName, TypedValue};

const OUT: TypeName = TypeName::from_static("test/out");

#[derive(Debug, Serialize, Deserialize)]
struct Finished {
    kwh: f64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Paid {
    cents: i64,
}

#[derive(Debug, Serialize, Deserialize)]
struct PaidInEuros {
    euros: i64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Timeout;

impl From<PaidInEuros> for Paid {
    fn from(earlier: PaidInEuros) -> Self {
        Self { cents: 100 * earlier.euros }
    }
}

json_value!(Finished, "test/finished");
json_value!(PaidInEuros, "test/paid");
json_value!(Paid, "test/paid-2", from PaidInEuros);
json_value!(Timeout, "test/timeout");

impl JsonType for Finished {
    const TYPENAME: &'static str = "test/finished";
}

fn address() -> Address {
    Address::new(TypeName::from_static("test/customer"), "ann").unwrap()
}

/// A handler that sends out what it was given.
fn echo<T: std::fmt::Debug>(context: &mut Context<'_>, value: T) -> Result<(), FunctionError> {
    context.egress(&OUT, format!("{value:?}"))
}

fn customer() -> Handlers {
    Handlers::new().on(echo::<Finished>).on(echo::<Paid>).on(echo::<Timeout>).on(echo::<f64>)
}

fn plain(json: &str) -> TypedValue {
    TypedValue::new(JSON_TYPENAME, json.as_bytes())
}

fn echoed(handlers: Handlers, message: impl Into<TypedValue>) -> String {
    let mut harness = Harness::new(handlers);
    harness.invoke(&address(), message).unwrap().egress[0].value.get().unwrap()
}

/// Returns the reason of the dead letter that the message becomes at once.
fn rejected(handlers: Handlers, message: impl Into<TypedValue>) -> String {
    let error = Harness::new(handlers).invoke(&address(), message).unwrap_err();
    assert!(error.is_terminal(), "{error}");
    error.to_string()
}

#[test]
fn a_message_goes_to_the_handler_for_its_type() {
    assert_eq!(echoed(customer(), Finished { kwh: 1.5 }), "Finished { kwh: 1.5 }");
    assert_eq!(echoed(customer(), Timeout), "Timeout");
    assert_eq!(echoed(customer(), 2.5), "2.5");
}

#[test]
fn a_message_in_an_earlier_form_is_converted() {
    assert_eq!(echoed(customer(), PaidInEuros { euros: 2 }), "Paid { cents: 200 }");
}

#[test]
fn a_message_that_no_handler_takes_is_rejected_with_the_types_that_are_taken() {
    assert_eq!(
        rejected(customer(), true),
        "no handler takes the type `io.statefun.types/bool`; the function takes `test/finished`, \
         `test/paid-2`, `test/timeout`, `io.statefun.types/double`"
    );
}

#[test]
fn a_malformed_message_is_rejected() {
    let reason = rejected(customer(), TypedValue::new("test/finished", &b"{}"[..]));
    assert!(reason.contains("missing field `kwh`"), "{reason}");
}

#[test]
fn plain_json_goes_to_the_only_json_type_that_is_no_unit_struct() {
    let meter = || Handlers::new().on(echo::<Timeout>).on(echo::<Finished>).on(echo::<f64>);
    assert_eq!(echoed(meter(), plain(r#"{"kwh":5,"other":1}"#)), "Finished { kwh: 5.0 }");
    assert!(rejected(meter(), plain(r#"{"kWh":1}"#)).contains("missing field `kwh`"));

    let wrapped = Handlers::new().on(echo::<Json<Finished>>);
    assert_eq!(echoed(wrapped, plain(r#"{"kwh":1}"#)), "Json(Finished { kwh: 1.0 })");
}

#[test]
fn plain_json_is_never_told_apart_by_its_fields() {
    let reason = rejected(customer(), plain(r#"{"cents":5}"#));
    assert!(reason.contains("`test/finished`, `test/paid-2`") && reason.contains("`valueType`"), "{reason}");

    let with_fallback = customer().fallback(|context, _| context.egress(&OUT, "other"));
    assert_eq!(echoed(with_fallback, plain(r#"{"cents":5}"#)), "other");
}

#[test]
fn a_devices_null_fires_no_timer() {
    let only_a_timer = Handlers::new().on(echo::<f64>).on(echo::<Timeout>);
    assert!(rejected(only_a_timer, plain("null")).starts_with("no handler takes"));
}

#[test]
fn a_handler_for_any_json_gets_all_plain_json_but_no_tick() {
    let handlers = customer().on(echo::<serde_json::Value>);
    assert_eq!(echoed(handlers.clone(), plain("[]")), "Array []");
    let error = Harness::new(handlers).tick(&address(), "midnight").unwrap_err();
    assert!(error.to_string().contains("`midnight`; add `on_tick`"), "{error}");
}

#[test]
fn the_fallback_gets_what_no_handler_takes() {
    let handlers = Handlers::new().on(echo::<Finished>).fallback(|context, _| context.egress(&OUT, "other"));
    assert_eq!(echoed(handlers.clone(), true), "other");
    assert_eq!(echoed(handlers.clone(), plain("{}")), "other");
    assert_eq!(echoed(handlers, plain(r#"{"kwh":1}"#)), "Finished { kwh: 1.0 }");
}

#[test]
fn a_tick_has_the_time_of_the_harness() {
    let mut harness = Harness::new(customer().on_tick(|context, tick: Tick| {
        context.egress(&OUT, format!("{} {} {}", tick.schedule, tick.time.datetime(), tick.time.offset()))
    }));
    let time: jiff::Timestamp = "2027-01-31T23:00:00Z".parse().unwrap();
    harness.set_now(&time.to_zoned_datetime(jiff::tz::TimeZone::fixed(jiff::tz::offset(1))));
    let effects = harness.tick(&address(), "month").unwrap();
    assert_eq!(effects.egress[0].value.get::<String>().unwrap(), "month 2027-02-01T00:00:00 +01");
}

#[test]
fn a_type_with_two_handlers_fails() {
    let error = Harness::new(customer().on(echo::<f64>)).invoke(&address(), 1.0).unwrap_err();
    assert!(error.to_string().contains("two handlers for the type `io.statefun.types/double`"), "{error}");
}

#[test]
fn a_state_in_an_earlier_form_is_converted() {
    const EARLIER: PersistedTable<String, PaidInEuros> = PersistedTable::new("paid");
    const CURRENT: PersistedTable<String, Paid> = PersistedTable::new("paid");
    let mut harness = Harness::of(|context: &mut Context<'_>, euros: i64| {
        EARLIER.set(context, "may", PaidInEuros { euros })?;
        let entries = CURRENT.entries(context)?;
        echo(context, entries)
    });
    let effects = harness.invoke(&address(), 3_i64).unwrap();
    assert_eq!(effects.egress[0].value.get::<String>().unwrap(), r#"[("may", Paid { cents: 300 })]"#);
    assert_eq!(harness.table::<String, Paid>(&address(), "paid").unwrap()[0].1.cents, 300);
}

#[test]
fn a_state_that_could_not_be_read_back_fails_at_the_write() {
    type Write = fn(&mut Context<'_>, f64) -> Result<(), FunctionError>;
    let writes: [Write; 4] = [
        |context, kwh| PersistedValue::new("state").set(context, Finished { kwh }),
        |context, kwh| PersistedValue::new("state").set(context, Json(Finished { kwh })),
        |context, kwh| PersistedTable::<u8, _>::new("state").set(context, &1, Finished { kwh }),
        |context, kwh| PersistedAppendingBuffer::new("state").append(context, Finished { kwh }),
    ];
    for write in writes {
        let mut harness = Harness::of(write);
        harness.invoke(&address(), 1.0).unwrap();
        let error = harness.invoke(&address(), f64::NAN).unwrap_err().to_string();
        assert!(
            error.starts_with("state `state` could not be read back") && error.contains("NaN"),
            "{error}"
        );
    }
}

#[test]
fn a_state_of_a_changed_struct_names_the_remedy() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Grown {
        minutes: u32,
    }
    json_value!(Grown, "test/finished");

    type Read = fn(&mut Context<'_>, f64) -> Result<(), FunctionError>;
    let reads: [Read; 3] = [
        |context, kwh| {
            PersistedValue::new("state").set(context, Finished { kwh })?;
            PersistedValue::<Grown>::new("state").get(context).map(drop)
        },
        |context, kwh| {
            PersistedTable::<u8, _>::new("state").set(context, &1, Finished { kwh })?;
            PersistedTable::<u8, Grown>::new("state").entries(context).map(drop)
        },
        |context, kwh| {
            PersistedAppendingBuffer::new("state").append(context, Finished { kwh })?;
            PersistedAppendingBuffer::<Grown>::new("state").view(context).map(drop)
        },
    ];
    for read in reads {
        let error = Harness::of(read).invoke(&address(), 1.0).unwrap_err().to_string();
        assert!(error.starts_with("state `state`: malformed value"), "{error}");
        assert!(error.contains("`default` or `alias`") && error.contains("earlier form"), "{error}");
    }
}

#[test]
fn a_null_that_can_be_read_back_is_stored() {
    let mut harness = Harness::of(|context: &mut Context<'_>, json: serde_json::Value| {
        PersistedValue::new("last").set(context, json)
    });
    harness.invoke(&address(), plain("[null]")).unwrap();
    assert_eq!(harness.value(&address(), "last").unwrap(), Some(serde_json::json!([null])));
}

#[test]
fn a_value_and_a_table_cannot_have_one_name() {
    const VALUE: PersistedValue<i64> = PersistedValue::new("shared");
    const TABLE: PersistedTable<String, i64> = PersistedTable::new("shared");
    let handlers = Handlers::new()
        .on(|context, number: i64| VALUE.set(context, number))
        .on(|context, _: bool| TABLE.clear(context));
    let mut harness = Harness::new(handlers);
    harness.invoke(&address(), 7_i64).unwrap();
    let error = harness.invoke(&address(), true).unwrap_err().to_string();
    assert!(error.starts_with("a PersistedValue and a PersistedTable are both named `shared`"), "{error}");
    assert_eq!(harness.value::<i64>(&address(), "shared").unwrap(), Some(7));
}
