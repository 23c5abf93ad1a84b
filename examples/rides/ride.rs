//! A ride searches cell by cell until a driver accepts, and publishes its progress.
//!
//! ```text
//! request ─→ search ─ found ─→ offer ─ accepted ─→ dropped off
//!             ▲  │ none: the next cell; none anywhere: again, later
//!             └──┴──── declined ─┘
//! ```

use fogfun::objects::prelude::*;

use crate::cell::Cell;
use crate::driver::Driver;
use crate::passenger::Passenger;
use crate::words::{News, Route};

/// The pause before a new search, when no cell had a free driver.
const SEARCH_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default, State)]
pub(crate) struct Ride {
    passenger: String,
    route: Route,
    /// How many cells the current search has asked, the nearest first.
    cells_asked: usize,
}

#[function("rides/ride")]
impl Ride {
    #[egress(format = "json")]
    const NEWS: Output<News> = Output::new("news/ride/{id}");

    pub(crate) fn request(&mut self, cx: &mut Cx<Self>, passenger: String, route: Route) {
        self.passenger = passenger;
        self.route = route;
        cx.publish(Self::NEWS, News::Requested);
        self.search(cx);
    }

    /// Begins with the nearest cell. A driver who declines calls this too.
    pub(crate) fn search(&mut self, cx: &mut Cx<Self>) {
        self.cells_asked = 0;
        self.ask_next_cell(cx);
    }

    pub(crate) fn found(&mut self, cx: &mut Cx<Self>, driver: Option<String>) {
        match driver {
            Some(driver) => cx.send(Driver::of(driver).offer(cx.id().to_owned(), self.route)),
            None => self.ask_next_cell(cx),
        }
    }

    pub(crate) fn accepted(&self, cx: &mut Cx<Self>, driver: String) {
        cx.publish(Self::NEWS, News::Driver(driver));
    }

    pub(crate) fn dropped_off(&mut self, cx: &mut Cx<Self>) {
        cx.publish(Self::NEWS, News::Ended);
        cx.send(Passenger::of(&self.passenger).arrived());
        cx.forget();
    }

    fn ask_next_cell(&mut self, cx: &mut Cx<Self>) {
        match self.route.from.nearest_first().get(self.cells_asked) {
            Some(place) => cx.send(Cell::of(place.id()).find(cx.id().to_owned())),
            None => cx.after(SEARCH_PAUSE, cx.me().search()),
        }
        self.cells_asked += 1;
    }
}
