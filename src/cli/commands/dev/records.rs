//! Records in the terminal of `dev`: typed lines are published or fire a schedule, and records at the
//! listener and the brokers are printed. In a dry run, typed records go straight to the node, which prints
//! all records itself.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Instant;

use fogfun_core::admin::{AdminReply, AdminRequest, StateFilter};
use fogfun_core::value::TypeName;
use fogfun_host::connections::mqtt_client::as_client_of;
use fogfun_host::dry_run::{shown_topic, typed_record};
use fogfun_http::config::HttpConfig;
use fogfun_module::{DeclaredSettings, Specification};
use fogfun_mqtt::codec::Publish;
use fogfun_mqtt::config::{BrokerConfig, SessionConfig, Subscription};
use fogfun_mqtt::listener::ListenerConfig;
use fogfun_mqtt::topic::check_topic_name;
use fogfun_process::{SpawnError, spawn_thread};
use fogfun_schedule::SchedulesConfig;
use smol::channel::Sender;

use super::broker::TemporaryBroker;
use super::console::MqttConsole;
use super::examples;
use super::hints::KafkaHints;
use super::mode::DevMode;
use super::watched_topics::WatchedTopics;
use crate::cli::application::load::is_this_machine;
use crate::cli::node::ask;
use crate::cli::{Failure, print, print_error};

/// Typed records that may wait for one broker. Beyond that, standard input is not read.
const WAITING_MAX: usize = 64;
const NO_LOGIN: &str = "the listener requires a login; give an ingress `user` and `passwordFile`";

#[derive(Default)]
pub(super) struct RecordConsoles {
    /// In a dry run, the ingresses to which typed records are passed directly, without a broker.
    dry_ingresses: Vec<DeclaredSettings<SessionConfig>>,
    connections: Vec<ClientHandle>,
    brokers: Vec<TemporaryBroker>,
    /// The port of the module's listener. `dev` must not start a temporary broker on it.
    listener_port: Option<u16>,
    clocks: Vec<Arc<SchedulesConfig>>,
    /// The HTTP connectors for which a `curl` command may be suggested.
    http_connectors: Vec<Arc<HttpConfig>>,
    kafka: KafkaHints,
    is_prompt_due: bool,
}

/// A client at the listener, or at one of the module's brokers. Dropping this value ends the client.
struct ClientHandle {
    /// The name of the broker, if it has one.
    name: Option<String>,
    subscriptions: Vec<Subscription>,
    records: Sender<(String, String)>,
}

#[derive(Clone, Copy, PartialEq)]
enum BrokerKind {
    Listener,
    /// A broker that `dev` has started.
    Temporary,
    /// A broker that `dev` did not start. It may carry unrelated traffic, so only the module's topics are
    /// shown.
    Broker,
}

impl RecordConsoles {
    /// Returns the address of a broker in `specification` that real devices may use: one that `dev` neither
    /// has started nor would start. Call it while the node is stopped, so that its own listener does not
    /// count.
    pub(super) fn real_broker(&self, specification: &Specification) -> Option<String> {
        let mut brokers: Vec<BrokerConfig> =
            specification.at_brokers.iter().map(|it| it.broker.clone()).collect();
        brokers.extend(specification.metrics.iter().map(|metrics| metrics.broker.clone()));
        brokers.retain(|broker| !broker.is_listener());
        if let Some(elsewhere) = brokers.iter().find(|broker| !can_provide(broker)) {
            return Some(elsewhere.place());
        }
        brokers.extend(listener_as_broker(specification));
        let running = brokers.iter().find(|broker| !self.is_temporary(broker) && is_running(broker));
        let connectors = specification.connectors();
        let other = connectors.iter().find(|config| !config.has_session() && !config.brokers().is_empty());
        running.map(BrokerConfig::place).or_else(|| other.map(|config| config.place()))
    }

    /// Replaces the clients by one for the listener and one for each broker. Starts missing local brokers.
    pub(super) fn connect(&mut self, specification: &Specification, mode: DevMode) -> Result<(), String> {
        let has_plain_port = specification.listener.as_ref().is_some_and(|it| it.has_plain_port());
        if !has_plain_port && !specification.at_listener.is_empty() {
            return Err("`dev` needs the listener's plain port: remove `port: off`".to_owned());
        }

        self.connections.clear();
        self.is_prompt_due = true;
        self.clocks = specification.connectors_of_kind().into_iter().map(|(_, config)| config).collect();
        self.http_connectors =
            specification.connectors_of_kind().into_iter().map(|(_, config)| config).collect();
        self.kafka = KafkaHints::new(specification, mode);
        if mode == DevMode::DryRun {
            self.prepare_dry_run(specification);
            return Ok(());
        }

        if let Some(taken) = listener_as_broker(specification)
            && mode == DevMode::Live
            && !self.is_temporary(&taken)
            && is_running(&taken)
        {
            let place = taken.place();
            return Err(format!(
                "`dev` cannot open its listener, because another program listens at {place}. If that is your \
                 service, give --dry-run, or stop the service while `dev` runs. To connect to it as a \
                 client, write `address: mqtt://{place}` and remove the listener. Or give the listener \
                 another `port`."
            ));
        }

        self.listener_port = specification.listener.as_ref().map(|listener| listener.port);
        self.brokers.retain(|broker| Some(broker.port) != self.listener_port);
        if let Some(listener) = &specification.listener {
            self.connect_to_listener(listener, &specification.at_listener.iter().collect::<Vec<_>>())?;
        }

        let mut rest: Vec<_> = specification.at_brokers.iter().collect();
        while let Some(&first) = rest.first() {
            let sessions: Vec<_>;
            (sessions, rest) =
                rest.into_iter().partition(|session| place_and_name(session) == place_and_name(first));
            let place = if self.provide(&first.broker)? { BrokerKind::Temporary } else { BrokerKind::Broker };
            self.connect_to(first.clone(), &sessions, place)?;
        }

        if let Some(metrics) = specification.metrics.as_ref().filter(|metrics| !metrics.broker.is_listener())
        {
            self.provide(&metrics.broker)?;
        }
        Ok(())
    }

    fn prepare_dry_run(&mut self, specification: &Specification) {
        // No `curl` command is suggested, because its request would reach the production node.
        self.http_connectors.clear();
        self.dry_ingresses = specification.mqtt().filter(|session| !session.is_egress()).cloned().collect();
    }

    pub(super) fn is_temporary(&self, broker: &BrokerConfig) -> bool {
        can_provide(broker) && self.brokers.iter().any(|own| own.port == broker.port)
    }

    /// Prints how to send a record, once after each start. `declarations` are those of the running code.
    pub(super) fn prompt_if_due(&mut self, declarations: &str) {
        if !std::mem::take(&mut self.is_prompt_due) {
            return;
        }

        print("\nSave a file to reload it. Press Ctrl-C to stop.");
        if let Some((_, first)) = self.subscriptions().next() {
            let example = examples::record(first, declarations);
            print(&format!("To send a record, type a topic and a payload, for example:\n    {example}"));
        }
        let webhook = self.http_connectors.iter().find_map(|http| examples::webhook(http, declarations));
        if let Some(command) = &webhook {
            print(&format!(
                "To send a record over HTTP, run in another terminal, for example:\n    {command}"
            ));
        }
        if let Some(command) = &self.kafka.kcat {
            print(&format!(
                "To send a record to Kafka, run in another terminal, for example:\n    {command}"
            ));
        }
        if self.subscriptions().next().is_some() || webhook.is_some() || self.kafka.kcat.is_some() {
            print("Replace the example's payload with one that your function expects.");
        }
        if self.kafka.has_records {
            print("Kafka's records are not shown here. `fogfun why` shows what a function got and sent.");
        }
        if let Some(name) = self.schedule_names().first() {
            print(&format!("To fire a schedule now, type its name, for example:\n    {name}"));
        }
    }

    /// Publishes the lines that are typed until `end`. Returns early at the end of input.
    pub(super) fn publish_until(&mut self, end: Instant, lines: &mpsc::Receiver<String>, data: &Path) {
        while !self.connections.iter().any(|connection| connection.records.is_full())
            && let Some(left) = end.checked_duration_since(Instant::now())
            && let Ok(line) = lines.recv_timeout(left)
        {
            if !line.trim().is_empty()
                && let Err(error) = self.send(line.trim(), data)
            {
                print_error(&format!("Not sent: {error}."));
            }
        }
    }

    fn send(&self, line: &str, data: &Path) -> Result<(), String> {
        let names = self.schedule_names();
        if names.contains(&line) {
            return self.fire(line, data).map_err(|Failure(_, text)| text);
        }
        self.publish(line, data).map_err(|error| match names[..] {
            [] => error,
            _ => format!("{error}; the schedules are {names:?}"),
        })
    }

    fn schedule_names(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for clock in &self.clocks {
            names.extend(clock.schedules.iter().map(|schedule| schedule.name.as_str()));
        }
        names.dedup();
        names
    }

    fn fire(&self, name: &str, data: &Path) -> Result<(), Failure> {
        print(&format!("tick {name}"));
        for clock in &self.clocks {
            let mut is_named = false;
            for schedule in clock.schedules.iter().filter(|schedule| schedule.name == name) {
                is_named = true;
                if schedule.id.is_none() {
                    for target in &schedule.targets {
                        if !has_state(target, data)? {
                            print(&format!("No id of {target} has state, so `ids: all` sends no tick."));
                        }
                    }
                }
            }
            if is_named {
                ask::reply(
                    data,
                    &AdminRequest::Trigger { ingress: clock.name.to_string(), name: name.to_owned() },
                )?;
            }
        }
        Ok(())
    }

    fn publish(&self, line: &str, data: &Path) -> Result<(), String> {
        let (broker, line) = self.split_broker(line);
        let quoted = line.strip_prefix('"').and_then(|rest| rest.split_once('"'));
        let (topic, payload) =
            quoted.or_else(|| line.split_once(' ')).ok_or("type a topic, a space and a payload")?;
        check_topic_name(topic).map_err(|error| error.to_string())?;
        if self.pass_to_dry_run(broker, topic, payload.trim(), data).map_err(|Failure(_, text)| text)? {
            return Ok(());
        }
        let subscribes = |connection: &&ClientHandle| {
            broker.is_none_or(|name| connection.name.as_deref() == Some(name))
                && takes(&connection.subscriptions, topic)
        };
        let Some(connection) = self.connections.iter().find(subscribes) else {
            if self.kafka.topics.iter().any(|known| known == topic) {
                return Err(format!(
                    "`{topic}` is a Kafka topic; write to it with a Kafka client, such as kcat"
                ));
            }
            let topics = self.subscriptions().map(|(broker, known)| shown_topic(broker, &known.pattern.text));
            let topics: Vec<_> = topics.collect();
            return Err(format!("no ingress subscribes to `{topic}`; the module has {topics:?}"));
        };
        connection
            .records
            .try_send((topic.to_owned(), payload.trim().to_owned()))
            .map_err(|error| if error.is_closed() { NO_LOGIN.to_owned() } else { error.to_string() })
    }

    /// Splits the broker's name from a line such as `hub: a/b 1`. A line without a name may go to any broker.
    fn split_broker<'a>(&self, line: &'a str) -> (Option<&'a str>, &'a str) {
        match line.split_once(": ") {
            Some((name, rest)) if self.subscriptions().any(|(broker, _)| broker == Some(name)) => {
                (Some(name), rest.trim_start())
            }
            _ => (None, line),
        }
    }

    /// Passes a typed record directly to each ingress of the dry run that subscribes to `topic`. Returns
    /// whether there was one.
    fn pass_to_dry_run(
        &self,
        broker: Option<&str>,
        topic: &str,
        payload: &str,
        data: &Path,
    ) -> Result<bool, Failure> {
        let mut is_taken = false;
        for ingress in &self.dry_ingresses {
            if broker.is_none_or(|name| ingress.broker_name() == Some(name))
                && takes(ingress.subscriptions(), topic)
            {
                let name = typed_record(topic, payload);
                ask::reply(data, &AdminRequest::Trigger { ingress: ingress.name.to_string(), name })?;
                is_taken = true;
            }
        }
        Ok(is_taken)
    }

    /// Each topic of an ingress, with the name of its broker.
    fn subscriptions(&self) -> impl Iterator<Item = (Option<&str>, &Subscription)> {
        let live = self.connections.iter().map(|it| (it.name.as_deref(), &it.subscriptions[..]));
        let dry = self.dry_ingresses.iter().map(|it| (it.broker_name(), &it.subscriptions()[..]));
        live.chain(dry).flat_map(|(broker, topics)| topics.iter().map(move |topic| (broker, topic)))
    }

    fn connect_to_listener(
        &mut self,
        listener: &ListenerConfig,
        sessions: &[&DeclaredSettings<SessionConfig>],
    ) -> Result<(), String> {
        let with_login = sessions.iter().find(|session| session.user.is_some());
        let Some(login) = with_login.or(sessions.first()) else { return Ok(()) };
        if listener.users_file.is_some() && !listener.is_login_optional && with_login.is_none() {
            print_error(&format!("Records are not shown: {NO_LOGIN}."));
            let mut watched = WatchedTopics::default();
            sessions.iter().for_each(|session| watched.add(&session.role));
            let (records, _closed) = smol::channel::bounded(WAITING_MAX);
            self.connections.push(ClientHandle { name: None, subscriptions: watched.subscriptions, records });
            return Ok(());
        }
        self.connect_to(as_client_of(listener, login), sessions, BrokerKind::Listener)
    }

    /// Starts a client that prints the records on the topics of `sessions`. It connects with the broker
    /// address and the login of `session`.
    fn connect_to(
        &mut self,
        session: DeclaredSettings<SessionConfig>,
        sessions: &[&DeclaredSettings<SessionConfig>],
        place: BrokerKind,
    ) -> Result<(), String> {
        let mut watched = WatchedTopics::default();
        sessions.iter().for_each(|session| watched.add(&session.role));
        let shows_all = place != BrokerKind::Broker;
        let filters = if shows_all { vec!["#".to_owned()] } else { watched.filters() };
        if filters.is_empty() {
            return Ok(());
        }
        let subscriptions = watched.subscriptions.clone();
        let name = session.broker_name().map(str::to_owned);
        let shown_name = name.clone();
        let on_record = Box::new(move |record: &Publish| {
            let topic = String::from_utf8_lossy(&record.topic);
            // A temporary broker has no `$` topics. So the node publishes its metrics under `fogfun/`, where
            // they would fill the screen.
            let is_shown = shows_all && !topic.starts_with("fogfun/");
            let Some(label) = watched.label(&topic).or(is_shown.then_some("mqtt")) else { return };
            let topic = shown_topic(shown_name.as_deref(), &topic);
            print(&format!(
                "{label:<4} {topic} {}",
                String::from_utf8_lossy(&record.payload).replace('\n', " ")
            ));
        });
        let (sender, records) = smol::channel::bounded(WAITING_MAX);
        let console =
            MqttConsole { session, is_at_node: place == BrokerKind::Listener, filters, records, on_record };
        self.connections.push(ClientHandle { name, subscriptions, records: sender });
        spawn_thread("console", move || console.run())
            .map(drop)
            .map_err(|error| SpawnError(error).to_string())
    }

    /// Starts a temporary broker if `broker` is local and absent. Returns whether `broker` is temporary.
    fn provide(&mut self, broker: &BrokerConfig) -> Result<bool, String> {
        let BrokerConfig { host, port, .. } = broker;
        if !can_provide(broker) || self.listener_port == Some(*port) {
            return Ok(false);
        }
        if !is_running(broker) {
            let address = host.parse().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
            let place = broker.place();
            let started = TemporaryBroker::start(SocketAddr::new(address, *port));
            self.brokers.push(started.map_err(|error| format!("cannot start a broker at {place}: {error}"))?);
            print(&format!(
                "No broker runs at {place}, so FogFun started its own.\n\
                 It is for development only, and forgets everything when you stop."
            ));
        }
        Ok(self.is_temporary(broker))
    }
}

fn place_and_name(session: &DeclaredSettings<SessionConfig>) -> (String, Option<&str>) {
    (session.broker.place(), session.broker_name())
}

fn takes(subscriptions: &[Subscription], topic: &str) -> bool {
    subscriptions.iter().any(|subscription| subscription.pattern.captures(topic).is_some())
}

fn can_provide(broker: &BrokerConfig) -> bool {
    broker.tls.is_none() && is_this_machine(&broker.host)
}

/// The module's built-in MQTT broker (the listener), as a client on this machine reaches it.
fn listener_as_broker(specification: &Specification) -> Option<BrokerConfig> {
    let client = as_client_of(specification.listener.as_ref()?, specification.at_listener.first()?);
    Some(client.broker.clone())
}

fn is_running(broker: &BrokerConfig) -> bool {
    TcpStream::connect((broker.host.as_str(), broker.port)).is_ok()
}

fn has_state(function_type: &TypeName, data: &Path) -> Result<bool, Failure> {
    let states = StateFilter { function_type: Some(function_type.to_string()), ..StateFilter::default() };
    let reply = ask::reply(data, &AdminRequest::StateList { states, after: None, entries_max: 1 })?;
    Ok(!matches!(reply, AdminReply::State { entries, next: None } if entries.is_empty()))
}
