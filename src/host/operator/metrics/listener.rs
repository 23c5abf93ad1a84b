//! Passes metrics to the node's built-in MQTT broker (the listener), in memory, from a task on thread 0.
//!
//! The listener retains the metrics below `$fogfun/<node>/`, where no client may publish. It writes none of
//! them to disk, so they cost no sync. The status is `online` for as long as there is a listener to ask.

use std::rc::Rc;
use std::sync::Arc;

use fogfun_advice::metrics;
use fogfun_core::connector::io::ConnectorIndex;
use fogfun_mqtt::client::metrics::{PublishedMetrics, prefix, status_topic};
use fogfun_mqtt::config::{MetricsConfig, MetricsRoot};
use fogfun_mqtt::listener::io::ListenerInput;
use fogfun_process::inbox::Inbox;
use smol::{LocalExecutor, Timer};

use super::mqtt::{left_out, node_name};
use crate::connections::listener::input_event;
use crate::event::ShellEvent;

/// Publishes until the executor is dropped. Fails if the node's name is not a valid topic level.
pub(super) fn publish(
    config: &MetricsConfig,
    listener: ConnectorIndex,
    executor: &Rc<LocalExecutor<'static>>,
    inbox: &Arc<Inbox<ShellEvent>>,
) -> Result<(), String> {
    let node = node_name(config).map_err(|error| error.to_string())?;
    let prefix = prefix(MetricsRoot::Dollar, &node);
    let interval = config.interval;
    log::info!("metrics at the listener under {prefix}");
    let online = (status_topic(MetricsRoot::Dollar, &node), "online".to_owned());
    inbox.push(input_event(listener, ListenerInput::Metrics(vec![online])));
    let inbox = Arc::clone(inbox);
    let task = async move {
        let mut published = PublishedMetrics::default();
        while let Some((status, board)) = super::measured(&inbox).await {
            let values = metrics::values(&status, &board);
            if let Some(event) = left_out(values.len()) {
                inbox.push(event);
            }
            // Send nothing until the built-in broker is serving, because it would queue all metrics until
            // then.
            if status.listener().is_some_and(|listener| listener.is_serving) {
                let changes = published.update(values).into_iter();
                let records = changes.map(|(name, payload)| (format!("{prefix}{name}"), payload));
                inbox.push(input_event(listener, ListenerInput::Metrics(records.collect())));
            }
            Timer::after(interval).await;
        }
    };
    executor.spawn(task).detach();
    Ok(())
}
