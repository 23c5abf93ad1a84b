//! The ride function searches cell by cell until a driver accepts, and publishes its progress.
//!
//! ```text
//! Request ─→ Searching ─ found ─→ Offered ─ accepted ─→ Riding ─ dropped off ─→ Ended
//!             ▲  │ none: the next cell; none anywhere: again, later
//!             └──┴──────── declined ─┘
//! ```

use std::time::Duration;

use fogfun::{Address, Context, ErrorContext, FunctionError, Handlers, PersistedValue, json_value};
use serde::{Deserialize, Serialize};

use crate::words::{
    Answer, Arrived, DRIVER, Find, Found, News, Offer, PASSENGER, Place, Request, SearchAgain, publish,
    sender,
};

/// The pause before a new search, when no cell had a free driver.
const SEARCH_PAUSE: Duration = Duration::from_millis(100);

const KNOWN: PersistedValue<Known> = PersistedValue::new("known");

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Known {
    passenger: String,
    from: Place,
    to: Place,
    step: Step,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Step {
    /// Asking the cell with this rank by distance, or waiting for [`SearchAgain`] after the last.
    Searching {
        cell: usize,
    },
    Offered,
    Riding,
    Ended,
}

json_value!(Known, "rides/ride-known");

pub(crate) fn handlers() -> Handlers {
    Handlers::new().on(on_request).on(on_found).on(on_search_again).on(on_answer)
}

fn on_request(context: &mut Context<'_>, request: Request) -> Result<(), FunctionError> {
    let passenger = sender(context)?.id().to_owned();
    publish(context, News::Requested)?;
    let Request { from, to } = request;
    search(context, Known { passenger, from, to, step: Step::Searching { cell: 0 } }, 0)
}

fn on_found(context: &mut Context<'_>, found: Found) -> Result<(), FunctionError> {
    let ride = known(context)?;
    let Step::Searching { cell } = ride.step else {
        return Err("a cell answers what it was not asked".into());
    };
    let Some(driver) = &found.driver else {
        return search(context, ride, cell + 1);
    };

    context.send(Address::new(DRIVER, driver)?, Offer { from: ride.from, to: ride.to })?;
    step(context, ride, Step::Offered)
}

fn on_search_again(context: &mut Context<'_>, _: SearchAgain) -> Result<(), FunctionError> {
    let ride = known(context)?;
    search(context, ride, 0)
}

fn on_answer(context: &mut Context<'_>, answer: Answer) -> Result<(), FunctionError> {
    let ride = known(context)?;
    match (answer, &ride.step) {
        (Answer::Accepted, Step::Offered) => {
            let driver = sender(context)?.id().to_owned();
            publish(context, News::Driver(driver))?;
            step(context, ride, Step::Riding)
        }
        (Answer::Declined, Step::Offered) => search(context, ride, 0),
        (Answer::DroppedOff, Step::Riding) => {
            publish(context, News::Ended)?;
            context.send(Address::new(PASSENGER, &ride.passenger)?, Arrived)?;
            step(context, ride, Step::Ended)
        }
        _ => Err(FunctionError::new(format!("{answer:?} in {:?}", ride.step))),
    }
}

fn known(context: &mut Context<'_>) -> Result<Known, FunctionError> {
    KNOWN.get(context)?.context("no such ride")
}

/// Asks the cell with this rank by distance. After the last cell it schedules a new search.
fn search(context: &mut Context<'_>, ride: Known, cell: usize) -> Result<(), FunctionError> {
    match ride.from.nearest_first().get(cell) {
        Some(place) => context.send(place.cell()?, Find)?,
        None => context.send_after(SEARCH_PAUSE, context.self_address().clone(), SearchAgain)?,
    }
    step(context, ride, Step::Searching { cell })
}

fn step(context: &mut Context<'_>, ride: Known, step: Step) -> Result<(), FunctionError> {
    KNOWN.set(context, Known { step, ..ride })
}
