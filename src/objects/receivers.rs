//! Binds the functions of an application's outputs and services as operations, which the node runs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use fogfun_module::Module;

use crate::asked_functions::{Answerer, RunningCalls};
use crate::deliveries::Deliverer;

/// The function of an `Output::to` or a `Service::to`.
#[derive(Clone)]
pub enum Receiver {
    Results(Deliverer),
    Questions(Answerer),
}

/// Keeps what limits the calls of each function by its address, because two constants may share a function.
#[derive(Default)]
pub(crate) struct ReceiverBinder {
    locks: BTreeMap<usize, Arc<Mutex<()>>>,
    running: BTreeMap<usize, Arc<RunningCalls>>,
}

impl ReceiverBinder {
    /// `place` is the file and the line of the constant.
    pub(crate) fn bind(
        &mut self,
        module: Module,
        name: &'static str,
        place: &'static str,
        receiver: Receiver,
    ) -> Module {
        match receiver {
            Receiver::Results(deliverer) => {
                let lock = Arc::clone(self.locks.entry(deliverer.address).or_default());
                module.operation(name, deliverer.into_operation(name, place, lock))
            }
            Receiver::Questions(answerer) => {
                let running = Arc::clone(self.running.entry(answerer.address).or_default());
                module.operation(name, answerer.into_operation(name, place, running))
            }
        }
    }
}
