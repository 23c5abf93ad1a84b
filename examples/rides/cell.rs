//! A map cell lists its free drivers. It removes a driver that it offers to a ride, so no driver is offered
//! twice.

use std::collections::VecDeque;

use fogfun::objects::prelude::*;

use crate::ride::Ride;

#[derive(Default, State)]
pub(crate) struct Cell {
    /// The driver who has waited longest comes first.
    pub(crate) drivers: VecDeque<String>,
}

#[function("rides/cell")]
impl Cell {
    pub(crate) fn find(&mut self, cx: &mut Cx<Self>, ride: String) {
        cx.send(Ride::of(ride).found(self.drivers.pop_front()));
    }

    pub(crate) fn enter(&mut self, driver: String) {
        self.leave(driver.clone());
        self.drivers.push_back(driver);
    }

    pub(crate) fn leave(&mut self, driver: String) {
        self.drivers.retain(|free| *free != driver);
    }
}
