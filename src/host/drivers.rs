//! The list of drivers, each of which owns the sockets of one kind of ingress or egress. A connector that
//! opens its sockets through the worker, as Kafka's do, needs none.

use fogfun_core::connector::probe::ProbeVerdict;
use fogfun_module::Specification;

use crate::connections::driver::{ConnectorDriver, DriverContext};

pub struct DriverFactory {
    pub start: fn(&DriverContext<'_>) -> Box<dyn ConnectorDriver>,
    /// For `doctor`: tests the connections to the servers that this driver's connectors use.
    pub examine: Option<fn(&Specification) -> Vec<ProbeVerdict>>,
}

pub const DRIVERS: &[DriverFactory] = &[
    #[cfg(feature = "http")]
    DriverFactory { start: crate::http::ingress::start, examine: None },
    #[cfg(feature = "http")]
    DriverFactory { start: crate::http::egress::start, examine: Some(crate::http::egress::examine) },
    DriverFactory { start: crate::dry_run::start, examine: None },
];
