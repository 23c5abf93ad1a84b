//! The order function reserves credit, allows a cancellation for a while, then charges the card exactly once.
//!
//! ```text
//! Place ─→ Reserving ─ yes ─→ Waiting ─ delay over ─→ Charging ─ success ─→ paid
//!             │ no               │ Withdraw              │ ▲ failure: retry later; unknown: retry now;
//!             └→ refused         └→ cancelled            └─┘ always with the same key
//! ```
//! There is one logical function per order, `payment/order` with the order's number as its id. Exactly one
//! outcome is published for each.
//!
//! - Placing an order twice has no further effect.
//! - A charge is never abandoned, because money may have moved although the answer was lost. The function
//!   retries with backoff and one idempotency key, which the processor charges once.
//! - A late message, such as a cancellation after the charge began, changes nothing.

use std::time::Duration;

use fogfun::function::{OperationOutcome, OperationResult};
use fogfun::{Address, Context, ErrorContext, FunctionError, Handlers, PersistedValue, TypeName, json_value};
use serde::{Deserialize, Serialize};

use crate::card::{CARD, Release, Reserve, Reserved};
use crate::processor::{CHARGE, Charge};

/// How long a customer may cancel; short for the sake of the demonstration.
const SECOND_THOUGHTS: Duration = Duration::from_secs(1);
/// The first backoff. It doubles up to [`PAUSE_MAX`].
const PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

pub(crate) const ORDER: TypeName = TypeName::from_static("payment/order");
const OUTCOMES: TypeName = TypeName::from_static("payment/outcomes");
/// The cancellation token of the delayed charge. Tokens are scoped to the id.
const TOKEN: &str = "charge";

const PROGRESS: PersistedValue<Progress> = PersistedValue::new("progress");

/// From the shop: `{"order":"17","card":"4711","cents":1999}`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Place {
    card: String,
    cents: i64,
}

/// From the shop: `{"order":"17"}`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Withdraw {}

/// The timer that starts a charge: after [`SECOND_THOUGHTS`], and before each retry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct ChargeNow;

/// The state of a placed order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Progress {
    card: String,
    cents: i64,
    step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Step {
    /// The card has been asked for credit.
    Reserving,
    /// The customer withdrew before the card replied.
    Withdrawing,
    /// [`ChargeNow`] waits.
    Waiting,
    /// An attempt is running or scheduled. The fields count earlier attempts by outcome.
    Charging { failed: u32, unknown: u32 },
    /// The outcome is published.
    Ended,
}

json_value!(Place, "payment/place");
json_value!(Withdraw, "payment/withdraw");
json_value!(ChargeNow, "payment/charge-now");
json_value!(Progress, "payment/progress");

pub(crate) fn order() -> Handlers {
    Handlers::new().on(on_place).on(on_reserved).on(on_withdraw).on(on_charge_now).on(on_result)
}

fn on_place(context: &mut Context<'_>, place: Place) -> Result<(), FunctionError> {
    if PROGRESS.get(context)?.is_some() {
        return Ok(());
    }
    let Place { card, cents } = place;
    context.send(Address::new(CARD, &card)?, Reserve { cents })?;
    PROGRESS.set(context, Progress { card, cents, step: Step::Reserving })
}

fn on_reserved(context: &mut Context<'_>, reserved: Reserved) -> Result<(), FunctionError> {
    let order = placed(context)?;
    match (order.step, reserved) {
        (Step::Reserving, Reserved::Yes) => {
            let own = context.self_address().clone();
            context.send_after_with_token(SECOND_THOUGHTS, own, ChargeNow, TOKEN)?;
            step(context, order, Step::Waiting)
        }
        (Step::Withdrawing, Reserved::Yes) => {
            context.send(Address::new(CARD, &order.card)?, Release { cents: order.cents })?;
            end(context, order, "cancelled".to_owned())
        }
        (Step::Reserving | Step::Withdrawing, Reserved::No) => end(context, order, "refused".to_owned()),
        _ => Err("the card answers what it was not asked".into()),
    }
}

fn on_withdraw(context: &mut Context<'_>, _: Withdraw) -> Result<(), FunctionError> {
    let order = placed(context)?;
    match order.step {
        Step::Reserving => step(context, order, Step::Withdrawing),
        Step::Waiting => {
            context.cancel(TOKEN)?;
            context.send(Address::new(CARD, &order.card)?, Release { cents: order.cents })?;
            end(context, order, "cancelled".to_owned())
        }
        Step::Withdrawing | Step::Charging { .. } | Step::Ended => Ok(()),
    }
}

fn on_charge_now(context: &mut Context<'_>, _: ChargeNow) -> Result<(), FunctionError> {
    let order = placed(context)?;
    match order.step {
        Step::Waiting => {
            charge(context, &order)?;
            step(context, order, Step::Charging { failed: 0, unknown: 0 })
        }
        Step::Charging { .. } => charge(context, &order),
        // On Flink, the timer may already have been due when the order was cancelled.
        Step::Reserving | Step::Withdrawing | Step::Ended => Ok(()),
    }
}

fn on_result(context: &mut Context<'_>, result: OperationResult) -> Result<(), FunctionError> {
    let order = placed(context)?;
    let Step::Charging { failed, unknown } = order.step else {
        return Err("the processor answers what it was not asked".into());
    };

    match result.outcome {
        OperationOutcome::Success(_) => {
            let attempts = failed + unknown + 1;
            let text = format!("paid {} attempts {attempts} unknown {unknown}", order.cents);
            end(context, order, text)
        }
        OperationOutcome::Failure(_) => {
            let pause = PAUSE.saturating_mul(1 << failed.min(10)).min(PAUSE_MAX);
            context.send_after(pause, context.self_address().clone(), ChargeNow)?;
            step(context, order, Step::Charging { failed: failed + 1, unknown })
        }
        // The node died in between: it was charged, or not. The key makes it safe to ask again.
        OperationOutcome::Unknown => {
            charge(context, &order)?;
            step(context, order, Step::Charging { failed, unknown: unknown + 1 })
        }
    }
}

fn placed(context: &mut Context<'_>) -> Result<Progress, FunctionError> {
    PROGRESS.get(context)?.context("no such order")
}

fn charge(context: &mut Context<'_>, order: &Progress) -> Result<(), FunctionError> {
    let idempotency_key = context.self_address().id().to_owned();
    context.register_operation(&CHARGE, Charge { idempotency_key, cents: order.cents })
}

fn end(context: &mut Context<'_>, order: Progress, outcome: String) -> Result<(), FunctionError> {
    context.egress(&OUTCOMES, outcome)?;
    step(context, order, Step::Ended)
}

fn step(context: &mut Context<'_>, order: Progress, step: Step) -> Result<(), FunctionError> {
    PROGRESS.set(context, Progress { step, ..order })
}

#[cfg(test)]
mod tests {
    use fogfun::function::effects::{DelayedEffect, Effects};
    use fogfun::testing::Harness;
    use fogfun::value::TypedValue;

    use super::*;

    struct Shop(Harness<Handlers>);

    impl Shop {
        /// A shop with one order, for which credit was asked.
        fn new() -> Self {
            let mut shop = Self(Harness::new(order()));
            let effects = shop.tell(Place { card: "4711".into(), cents: 5 });
            assert_eq!(effects.messages[0].argument.get::<Reserve>().unwrap(), Reserve { cents: 5 });
            shop
        }

        fn tell(&mut self, argument: impl Into<TypedValue>) -> &Effects {
            let order = Address::new(ORDER, "17").unwrap();
            self.0.invoke(&order, argument).unwrap()
        }

        fn told(&mut self, outcome: OperationOutcome) -> &Effects {
            self.tell(OperationResult { operation: CHARGE, request: TypedValue::default(), outcome })
        }
    }

    fn outcome(effects: &Effects) -> Option<String> {
        effects.egress.first().map(|record| record.value.get().unwrap())
    }

    fn key(effects: &Effects) -> String {
        effects.operations[0].request.get::<Charge>().unwrap().idempotency_key
    }

    #[test]
    fn every_attempt_has_the_same_key() {
        let mut shop = Shop::new();
        shop.tell(Reserved::Yes);
        assert_eq!(key(shop.tell(ChargeNow)), "17");

        let failed = shop.told(OperationOutcome::Failure("busy".into()));
        assert!(matches!(&failed.delayed[..], [DelayedEffect::Send { delay, .. }] if *delay == PAUSE));
        assert!(failed.operations.is_empty());
        assert_eq!(key(shop.tell(ChargeNow)), "17");
        assert_eq!(key(shop.told(OperationOutcome::Unknown)), "17");

        let paid = shop.told(OperationOutcome::Success("receipt".into()));
        assert_eq!(outcome(paid).as_deref(), Some("paid 5 attempts 3 unknown 1"));
    }

    #[test]
    fn an_order_placed_twice_is_one() {
        let mut shop = Shop::new();
        assert!(shop.tell(Place { card: "4711".into(), cents: 5 }).messages.is_empty());
    }

    #[test]
    fn a_cancelled_order_is_not_charged_and_frees_the_credit() {
        let mut shop = Shop::new();
        shop.tell(Reserved::Yes);

        let cancelled = shop.tell(Withdraw {});
        assert_eq!(outcome(cancelled).as_deref(), Some("cancelled"));
        assert!(matches!(&cancelled.delayed[..], [DelayedEffect::Cancel { token }] if token == TOKEN));
        assert_eq!(cancelled.messages[0].argument.get::<Release>().unwrap(), Release { cents: 5 });

        // On Flink, the trigger may already have been due.
        assert!(shop.tell(ChargeNow).operations.is_empty());
    }

    #[test]
    fn a_cancellation_may_overtake_the_cards_reply() {
        let mut shop = Shop::new();
        assert!(shop.tell(Withdraw {}).egress.is_empty());
        let cancelled = shop.tell(Reserved::Yes);
        assert_eq!(outcome(cancelled).as_deref(), Some("cancelled"));
        assert_eq!(cancelled.messages[0].argument.get::<Release>().unwrap(), Release { cents: 5 });
    }

    #[test]
    fn a_late_cancellation_changes_nothing() {
        let mut shop = Shop::new();
        shop.tell(Reserved::Yes);
        shop.tell(ChargeNow);
        assert!(outcome(shop.tell(Withdraw {})).is_none());
    }

    #[test]
    fn without_credit_an_order_is_refused() {
        let refused = outcome(Shop::new().tell(Reserved::No));
        assert_eq!(refused.as_deref(), Some("refused"));
    }
}
