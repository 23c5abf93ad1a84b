//! The driver function handles one offer or ride at a time, and registers with its cell while it is free.
//!
//! ```text
//!        ┌─ decline, or no answer in time ─┐
//! Free ──┴─ offer ─→ Offered ──────────────┘─ accept ─→ Riding ─ drop off ─→ Free
//! ```
//! **Invariant.** A busy driver declines: a cell may name a driver that has just moved and got another offer.

use std::sync::LazyLock;
use std::time::Duration;

use fogfun::{Address, Context, FunctionError, Handlers, PersistedValue, json_value};
use serde::{Deserialize, Serialize};

use crate::words::{Answer, DriverSays, News, Offer, OfferOver, Place, Presence, RIDE, publish, sender};

/// How long an offer stands. On Flink an answer takes seconds, so `OFFER_MS` can give it more time.
static OFFER: LazyLock<Duration> = LazyLock::new(|| {
    Duration::from_millis(std::env::var("OFFER_MS").ok().and_then(|ms| ms.parse().ok()).unwrap_or(500))
});
/// The cancellation token of the offer's timeout. Tokens are scoped to the id.
const TOKEN: &str = "offer";

const KNOWN: PersistedValue<Known> = PersistedValue::new("known");

/// The state of a driver, from its first position report on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Known {
    place: Place,
    duty: Duty,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Duty {
    /// Listed in its cell, unless the cell has just named it to a ride.
    Free,
    /// The app was asked; [`OfferOver`] waits.
    Offered {
        ride: String,
    },
    Riding {
        ride: String,
    },
}

json_value!(Known, "rides/driver-known");

pub(crate) fn handlers() -> Handlers {
    Handlers::new().on(on_app).on(on_offer).on(on_offer_over)
}

fn on_app(context: &mut Context<'_>, says: DriverSays) -> Result<(), FunctionError> {
    let Some(known) = KNOWN.get(context)? else {
        return match says {
            DriverSays::At { place } => free(context, place),
            _ => Err("a driver whose place is not known".into()),
        };
    };

    match (says, known.duty) {
        (DriverSays::At { place }, Duty::Free) => {
            context.send(known.place.cell()?, Presence::Leave)?;
            free(context, place)
        }
        (DriverSays::At { place }, duty) => KNOWN.set(context, Known { place, duty }),
        (DriverSays::Accept { ride }, Duty::Offered { ride: offered }) if ride == offered => {
            context.cancel(TOKEN)?;
            context.send(Address::new(RIDE, &ride)?, Answer::Accepted)?;
            publish(context, News::Took(ride.clone()))?;
            KNOWN.set(context, Known { place: known.place, duty: Duty::Riding { ride } })
        }
        (DriverSays::Decline { ride }, Duty::Offered { ride: offered }) if ride == offered => {
            context.cancel(TOKEN)?;
            decline(context, known.place, &ride)
        }
        (DriverSays::DropOff { ride, place }, Duty::Riding { ride: ridden }) if ride == ridden => {
            context.send(Address::new(RIDE, &ride)?, Answer::DroppedOff)?;
            publish(context, News::Finished(ride))?;
            free(context, place)
        }
        // Too late: the offer was over.
        (DriverSays::Accept { .. } | DriverSays::Decline { .. }, _) => Ok(()),
        (DriverSays::DropOff { .. }, _) => Err("a drop off without a ride".into()),
    }
}

fn on_offer(context: &mut Context<'_>, offer: Offer) -> Result<(), FunctionError> {
    let ride = sender(context)?;
    let Some(Known { place, duty: Duty::Free }) = KNOWN.get(context)? else {
        return context.reply(Answer::Declined);
    };

    // It may have entered another cell since it was named.
    context.send(place.cell()?, Presence::Leave)?;

    let ride = ride.id().to_owned();
    let own = context.self_address().clone();
    context.send_after_with_token(*OFFER, own, OfferOver { ride: ride.clone() }, TOKEN)?;
    publish(context, News::Offered { ride: ride.clone(), from: offer.from, to: offer.to })?;
    KNOWN.set(context, Known { place, duty: Duty::Offered { ride } })
}

fn on_offer_over(context: &mut Context<'_>, over: OfferOver) -> Result<(), FunctionError> {
    match KNOWN.get(context)? {
        Some(Known { place, duty: Duty::Offered { ride } }) if ride == over.ride => {
            decline(context, place, &ride)
        }
        // On Flink, the timeout may already have been due when the driver answered.
        _ => Ok(()),
    }
}

fn decline(context: &mut Context<'_>, place: Place, ride: &str) -> Result<(), FunctionError> {
    context.send(Address::new(RIDE, ride)?, Answer::Declined)?;
    free(context, place)
}

fn free(context: &mut Context<'_>, place: Place) -> Result<(), FunctionError> {
    context.send(place.cell()?, Presence::Enter)?;
    KNOWN.set(context, Known { place, duty: Duty::Free })
}

#[cfg(test)]
mod tests {
    use fogfun::function::effects::Effects;
    use fogfun::testing::Harness;
    use fogfun::value::message::Message;

    use super::*;
    use crate::words::DRIVER;

    const HERE: Place = Place { column: 1, row: 2 };

    struct Bob(Harness<Handlers>);

    impl Bob {
        fn new() -> Self {
            let mut bob = Self(Harness::new(handlers()));
            bob.says(DriverSays::At { place: HERE });
            bob
        }

        fn says(&mut self, says: DriverSays) -> &Effects {
            self.0.invoke(&Address::new(DRIVER, "bob").unwrap(), says).unwrap()
        }

        fn offered(&mut self, ride: &str) -> &Effects {
            let message = Message {
                target: Address::new(DRIVER, "bob").unwrap(),
                caller: Some(Address::new(RIDE, ride).unwrap()),
                argument: Offer { from: HERE, to: HERE }.into(),
                headers: None,
            };
            self.0.deliver(&message).unwrap()
        }

        fn accepts(&mut self, ride: &str) -> &Effects {
            self.says(DriverSays::Accept { ride: ride.to_owned() })
        }
    }

    fn answers(effects: &Effects) -> Vec<Answer> {
        let answers = effects.messages.iter().filter(|message| message.argument.is::<Answer>());
        answers.map(|message| message.argument.get::<Answer>().unwrap()).collect()
    }

    #[test]
    fn no_driver_has_two_rides() {
        let mut bob = Bob::new();
        assert_eq!(bob.offered("ann-1").egress.len(), 1);
        assert_eq!(answers(bob.offered("cid-1")), [Answer::Declined]);
        assert_eq!(answers(bob.accepts("ann-1")), [Answer::Accepted]);
        assert_eq!(answers(bob.offered("cid-2")), [Answer::Declined]);

        let end = bob.says(DriverSays::DropOff { ride: "ann-1".to_owned(), place: HERE });
        assert_eq!(answers(end), [Answer::DroppedOff]);
        assert_eq!(bob.offered("cid-3").egress.len(), 1);
    }

    #[test]
    fn an_offer_that_is_over_cannot_be_accepted() {
        let mut bob = Bob::new();
        bob.offered("ann-1");
        let over = OfferOver { ride: "ann-1".to_owned() };
        let effects = bob.0.invoke(&Address::new(DRIVER, "bob").unwrap(), over).unwrap();
        assert_eq!(answers(effects), [Answer::Declined]);
        assert!(bob.accepts("ann-1").is_empty());
    }

    #[test]
    fn who_is_driving_enters_no_cell() {
        let mut bob = Bob::new();
        bob.offered("ann-1");
        bob.accepts("ann-1");
        let there = Place { column: 0, row: 0 };
        assert!(bob.says(DriverSays::At { place: there }).messages.is_empty());
    }
}
