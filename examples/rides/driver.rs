//! A driver handles one offer or ride at a time, and registers with its cell while it is free.
//!
//! ```text
//!        ┌─ decline, or no answer in time ─┐
//! Free ──┴─ offer ─→ Offered ──────────────┘─ accept ─→ Riding ─ drop off ─→ Free
//! ```
//! **Invariant.** A busy driver declines: a cell may name a driver that has just moved and got another offer.

use std::sync::LazyLock;

use fogfun::objects::prelude::*;
use serde::{Deserialize, Serialize};

use crate::cell::Cell;
use crate::ride::Ride;
use crate::words::{DriverSays, News, Place, Route};

/// How long an offer stands. On Flink an answer takes seconds, so `OFFER_MS` can give it more time.
static OFFER: LazyLock<Duration> = LazyLock::new(|| {
    Duration::from_millis(std::env::var("OFFER_MS").ok().and_then(|ms| ms.parse().ok()).unwrap_or(500))
});

#[derive(Default, State)]
pub(crate) struct Driver {
    place: Place,
    duty: Duty,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
enum Duty {
    /// Listed in its cell, unless the cell has just named it to a ride.
    #[default]
    Free,
    /// The app was asked to take this ride.
    Offered(String),
    Riding(String),
}

#[function("rides/driver")]
impl Driver {
    #[egress(format = "json")]
    const NEWS: Output<News> = Output::new("news/driver/{id}");

    #[on("drivers", id = "{/driver}")]
    fn said(&mut self, cx: &mut Cx<Self>, says: DriverSays) -> Result {
        match (says, &self.duty) {
            (DriverSays::At { place }, Duty::Free) => {
                cx.send(Cell::of(self.place.id()).leave(cx.id().to_owned()));
                self.become_free(cx, place);
            }
            (DriverSays::At { place }, _) => self.place = place,
            (DriverSays::Accept { ride }, Duty::Offered(offered)) if ride == *offered => {
                cx.cancel(cx.me().decline(ride.clone()));
                cx.send(Ride::of(&ride).accepted(cx.id().to_owned()));
                cx.publish(Self::NEWS, News::Took(ride.clone()));
                self.duty = Duty::Riding(ride);
            }
            (DriverSays::Decline { ride }, _) => self.decline(cx, ride),
            (DriverSays::DropOff { ride, place }, Duty::Riding(ridden)) if ride == *ridden => {
                cx.send(Ride::of(&ride).dropped_off());
                cx.publish(Self::NEWS, News::Finished(ride));
                self.become_free(cx, place);
            }
            // Too late: the offer was over.
            (DriverSays::Accept { .. }, _) => {}
            (DriverSays::DropOff { .. }, _) => return reject("a drop off without a ride"),
        }
        Ok(())
    }

    pub(crate) fn offer(&mut self, cx: &mut Cx<Self>, ride: String, route: Route) {
        if self.duty != Duty::Free {
            return cx.send(Ride::of(ride).search());
        }

        // It may have entered another cell since it was named.
        cx.send(Cell::of(self.place.id()).leave(cx.id().to_owned()));
        cx.after(*OFFER, cx.me().decline(ride.clone()));
        cx.publish(Self::NEWS, News::Offered { ride: ride.clone(), from: route.from, to: route.to });
        self.duty = Duty::Offered(ride);
    }

    /// Does nothing if the offer is over already.
    fn decline(&mut self, cx: &mut Cx<Self>, ride: String) {
        if self.duty == Duty::Offered(ride.clone()) {
            cx.cancel(cx.me().decline(ride.clone()));
            cx.send(Ride::of(ride).search());
            self.become_free(cx, self.place);
        }
    }

    fn become_free(&mut self, cx: &mut Cx<Self>, place: Place) {
        self.place = place;
        self.duty = Duty::Free;
        cx.send(Cell::of(place.id()).enter(cx.id().to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: &str = r#"{"column": 1, "row": 2}"#;

    /// Returns what Bob's app hears.
    fn bob_says(harness: &mut Harness, says: &str, ride: &str) -> Result<Vec<String>> {
        let json = format!(r#"{{"driver": "bob", "says": "{says}", "ride": "{ride}", "place": {HERE}}}"#);
        let published = harness.publish("drivers", json)?.published;
        Ok(published
            .into_iter()
            .filter(|news| news.to == "news/driver/bob")
            .map(|news| news.payload)
            .collect())
    }

    /// Bob has an offer for the ride `ann-1`.
    fn with_offer() -> Result<Harness> {
        let mut harness = Harness::new(crate::app())?;
        bob_says(&mut harness, "at", "")?;
        harness.publish("passengers", format!(r#"{{"passenger": "ann", "from": {HERE}, "to": {HERE}}}"#))?;
        assert_eq!(harness.object::<Driver>("bob")?.duty, Duty::Offered("ann-1".to_owned()));
        Ok(harness)
    }

    #[test]
    fn no_driver_has_two_rides() -> Result {
        let mut harness = with_offer()?;
        let offer = |ride: &str| Driver::of("bob").offer(ride.to_owned(), Route::default());
        assert!(harness.send(offer("cid-1"))?.published.is_empty());
        assert_eq!(bob_says(&mut harness, "accept", "ann-1")?, [r#"{"took":"ann-1"}"#]);
        assert!(harness.send(offer("cid-2"))?.published.is_empty());

        assert_eq!(bob_says(&mut harness, "drop-off", "ann-1")?, [r#"{"finished":"ann-1"}"#]);
        assert_eq!(harness.send(offer("cid-3"))?.published.len(), 1);
        Ok(())
    }

    #[test]
    fn an_offer_that_is_over_cannot_be_accepted() -> Result {
        let mut harness = with_offer()?;
        // Cid has then waited longer than Bob, and gets the next offer.
        harness.publish("drivers", format!(r#"{{"driver": "cid", "says": "at", "place": {HERE}}}"#))?;
        harness.advance(*OFFER)?;

        assert!(bob_says(&mut harness, "accept", "ann-1")?.is_empty());
        assert_eq!(harness.object::<Driver>("bob")?.duty, Duty::Free);
        Ok(())
    }

    #[test]
    fn who_is_driving_enters_no_cell() -> Result {
        let mut harness = with_offer()?;
        bob_says(&mut harness, "accept", "ann-1")?;
        bob_says(&mut harness, "at", "")?;
        assert!(harness.object::<Cell>("1-2")?.drivers.is_empty());
        Ok(())
    }
}
