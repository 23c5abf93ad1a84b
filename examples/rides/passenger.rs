//! A passenger starts and numbers rides, one at a time.

use fogfun::objects::prelude::*;

use crate::ride::Ride;
use crate::words::{News, Route};

#[derive(Default, State)]
pub(crate) struct Passenger {
    /// Rides asked for so far.
    rides: u32,
    is_under_way: bool,
}

#[function("rides/passenger")]
impl Passenger {
    #[egress(format = "json")]
    const NEWS: Output<News> = Output::new("news/passenger/{id}");

    #[on("passengers", id = "{/passenger}")]
    fn asked(&mut self, cx: &mut Cx<Self>, route: Route) -> Result {
        if self.is_under_way {
            return reject("a passenger who rides asks for another ride");
        }

        self.is_under_way = true;
        self.rides += 1;
        let ride = Ride::of(format!("{}-{}", cx.id(), self.rides));
        cx.send(ride.request(cx.id().to_owned(), route));
        Ok(())
    }

    pub(crate) fn arrived(&mut self, cx: &mut Cx<Self>) {
        self.is_under_way = false;
        cx.publish(Self::NEWS, News::Arrived(self.rides));
    }
}
