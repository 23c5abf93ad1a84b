//! The HTTP ports as a [`Server`] of the shell.

use std::sync::Arc;

use super::HttpPorts;
use crate::admin::status::HostStatus;
use crate::connector::io::Parcel;
use crate::host::connections::server::{Server, ServerStart};
use crate::host::event::Event;
use crate::http::connector::Committed;
use crate::value::TypedValue;
use crate::worker::io::SessionIndex;

pub fn start(node: &ServerStart<'_>) -> Box<dyn Server> {
    Box::new(HttpPorts::new(Arc::clone(node.application), node.boot, node.executor, Arc::clone(node.inbox)))
}

impl Server for HttpPorts {
    fn listen(&mut self) -> Result<(), String> {
        self.open_ports()
    }

    fn handle_parcel(&mut self, _: SessionIndex, parcel: &Parcel) {
        match parcel.get() {
            Some(Committed::Taken { request, taken }) => self.taken(*request, taken.clone()),
            Some(Committed::Fetchable(value)) => {
                if let Err(text) = self.fetchable(value) {
                    self.shared.inbox.push(Event::Happened { kind: "fetchable-dropped", text });
                }
            }
            None => {}
        }
    }

    fn handle_reply(&mut self, waiter: &str, value: &TypedValue) {
        self.replied(waiter, value.clone());
    }

    fn handle_stop(&mut self) {
        self.stop();
    }

    fn delays_stop(&self) -> bool {
        self.is_busy()
    }

    fn add_status(&self, status: &mut HostStatus) {
        status.http.served = self.status();
    }
}
