//! The node's metrics. `port` serves them for Prometheus, together with the probes. `mqtt` publishes them to
//! a broker, and `listener` to the node's built-in MQTT broker.

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use fogfun_advice::metrics::HostSensors;
use fogfun_core::admin::{AdminAnswer, AdminRequest, Status};
use fogfun_module::Application;
use fogfun_mqtt::listener::ListenerConfig;
use fogfun_process::inbox::Inbox;
use fogfun_process::unblock;
use smol::LocalExecutor;

use super::admin;
use crate::event::ShellEvent;
use crate::sensors;

mod listener;
mod mqtt;
mod port;
mod topics;

pub use mqtt::{InvalidNodeName, node_name};
pub use port::MetricsPort;
pub use topics::root;

/// Starts to publish the metrics over MQTT, if the module asks for that.
pub fn publish(
    application: &Application,
    data: &Path,
    seed: u64,
    executor: &Rc<LocalExecutor<'static>>,
    inbox: &Arc<Inbox<ShellEvent>>,
) -> Result<(), String> {
    let Some(config) = &application.metrics else { return Ok(()) };
    match application.connectors_of_kind::<ListenerConfig>().pop() {
        Some((index, _)) if config.broker.is_listener() => listener::publish(config, index, executor, inbox),
        _ => mqtt::publish(config, data, &application.at_brokers, seed, executor, inbox),
    }
}

/// The node's status and the board's sensors; `None` if the node is about to end.
async fn measured(inbox: &Inbox<ShellEvent>) -> Option<(Box<Status>, HostSensors)> {
    let AdminAnswer::Status(status) = admin::request(inbox, AdminRequest::Status).await? else { return None };
    Some((status, unblock(sensors::read).await))
}
