//! The node of `fogfun dev --dry-run`, which receives real records and sends nothing.
//!
//! | the module has | the dry run has |
//! |---|---|
//! | an MQTT ingress | a stand-in, which gets records from a clean session and from the keyboard |
//! | an MQTT or Kafka egress, an output to a function | a stand-in, which prints its records |
//! | a Kafka ingress | a consumer without a group, which begins at the end of its topics |
//! | an HTTP ingress | a free port on the loopback interface, since the service may use the module's port |
//! | an HTTP egress | the egress, whose server prints each request instead of performing it |
//! | a listener, metrics, a gateway to Flink | nothing |
//!
//! Apart from MQTT, each connector chooses its own [`DryRunSubstitute`], which replaces it in a dry run.
//!
//! Invariant: no part that could publish a record, store a session or report an offset is opened.

mod stand_in;
mod subscriber;

use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;

use fogfun_core::connector::io::{ConnectorIndex, DriverMessage};
use fogfun_core::connector::{ConnectorConfig, DryRunSubstitute};
use fogfun_core::value::TypeName;
use fogfun_module::Application;
use fogfun_process::logger::printable;
use fogfun_process::{SpawnError, spawn_thread};

use self::stand_in::{PrintedLine, StandInConfig};
pub use self::stand_in::{shown_topic, typed_record};
use self::subscriber::Subscriber;
use crate::connections::driver::{ConnectorDriver, DriverContext};
use crate::connections::mqtt_client::as_client_of;

/// Changes `application` for a dry run, so that it receives real records but prints its results instead of
/// sending them.
pub fn prepare(application: &mut Application) -> Result<(), NoFreePort> {
    let listener = application.listener.clone();
    application.make_dry(
        |connector| {
            Arc::new(StandInConfig::Mqtt(match &listener {
                Some(listener) if connector.broker.is_listener() => as_client_of(listener, connector),
                _ => connector.clone(),
            }))
        },
        replace_other,
    )
}

fn replace_other(config: &Arc<dyn ConnectorConfig>) -> Result<Arc<dyn ConnectorConfig>, NoFreePort> {
    let free_port = config.http_port().map(|_| free_port(config.name())).transpose()?;
    Ok(match config.stand_in(free_port) {
        DryRunSubstitute::Same => Arc::clone(config),
        DryRunSubstitute::Other(other) => other,
        DryRunSubstitute::Printer => Arc::new(StandInConfig::Printer(Arc::clone(config))),
    })
}

fn free_port(name: &TypeName) -> Result<SocketAddr, NoFreePort> {
    let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|socket| socket.local_addr());
    let listen = free.map_err(|source| NoFreePort { name: name.to_string(), source })?;
    print(&format!("In this dry run, `{name}` listens at http://{listen}"));
    Ok(listen)
}

pub fn start(node: &DriverContext<'_>) -> Box<dyn ConnectorDriver> {
    let mut subscribers = Vec::new();
    for (index, config) in node.application.connectors_of_kind::<StandInConfig>() {
        if let StandInConfig::Mqtt(connector) = &*config
            && !connector.is_egress()
        {
            subscribers.push(Subscriber::new(index, connector.clone(), Arc::clone(node.inbox)));
        }
    }
    Box::new(DryRunDriver { subscribers })
}

/// The driver of a dry run. It runs the MQTT clients that receive real records, and prints what the egresses
/// would send.
struct DryRunDriver {
    subscribers: Vec<Subscriber>,
}

impl ConnectorDriver for DryRunDriver {
    fn start(&mut self) -> Result<(), String> {
        for subscriber in self.subscribers.drain(..) {
            spawn_thread("subscriber", move || subscriber.run())
                .map_err(|error| SpawnError(error).to_string())?;
        }
        Ok(())
    }

    fn handle_driver_message(&mut self, _: ConnectorIndex, message: &DriverMessage) {
        if let Some(PrintedLine(line)) = message.get() {
            print(line);
        }
    }
}

fn print(line: &str) {
    let _terminal_closed = writeln!(std::io::stdout(), "{}", printable(line, &[]));
}

/// The error when a dry run cannot find a free port for an HTTP ingress or egress.
#[derive(Debug, thiserror::Error)]
#[error("cannot find a free port for `{name}`: {source}")]
pub struct NoFreePort {
    name: String,
    source: std::io::Error,
}

#[cfg(test)]
mod tests {
    use fogfun_kafka::config::{KafkaConfig, LATEST, Role, StartPosition};
    use fogfun_module::{Module, Specification};

    use super::*;

    #[test]
    fn a_dry_run_has_no_kafka_group_and_no_producer() {
        let text = "kind: io.statefun.endpoints.v2/http
spec: {functions: a/*, program: sh}
---
kind: io.statefun.kafka.v1/ingress
spec:
  id: a/in
  address: '127.0.0.1:1'
  consumerGroupId: home
  startupPosition: {type: earliest}
  topics: [{topic: in, valueType: a/b, targets: [a/f]}]
---
kind: io.statefun.kafka.v1/egress
spec: {id: a/out, address: '127.0.0.1:1'}";
        let specification = Specification::parse("", text, &|_| None).unwrap();
        let mut application = Application::link(Module::new(), specification).unwrap();
        prepare(&mut application).unwrap();
        let [(_, only)] = &application.connectors_of_kind::<KafkaConfig>()[..] else {
            panic!("there is a producer")
        };
        let Role::Ingress(ingress) = &only.role else { panic!("there is no consumer") };
        assert_eq!(ingress.group, None);
        assert_eq!(ingress.start, StartPosition::Time(LATEST));
    }
}
