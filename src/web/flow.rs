//! The flow diagram: where messages come in, which functions handle them, and where they go out.

use std::collections::BTreeMap;

use fogfun_core::admin::Status;
use fogfun_core::admin::flow_keys::{EGRESS_PREFIX, FUNCTION_PREFIX, INGRESS_PREFIX};
use fogfun_core::admin::wording::count;
use fogfun_core::admin::wording::shell_quoted;
use fogfun_core::connector::ConnectorConfig as _;
use fogfun_core::connector::id::{IdPart, IdSource};
use fogfun_core::remote::config::ServedTypes;
use fogfun_core::state::key::Direction;
use fogfun_module::Application;
use fogfun_mqtt::config::{PayloadFormat, Protocol, Role, SessionConfig, Subscription};
use serde_json::{Value, json};

/// A box in the diagram: an ingress, function or egress of module.yaml.
#[derive(Clone, Debug)]
pub struct FlowBox {
    key: String,
    name: String,
    detail: Option<String>,
    topics: Option<MqttTopics>,
}

impl FlowBox {
    fn from_function_type(name: &str) -> Self {
        Self { key: format!("{FUNCTION_PREFIX}{name}"), name: name.to_owned(), detail: None, topics: None }
    }
}

/// The topics with which the page labels an MQTT ingress or egress.
#[derive(Clone, Debug)]
enum MqttTopics {
    /// The topics of an ingress, by the key of the function that they go to.
    Subscribed(BTreeMap<String, Vec<String>>),
    Published(String),
}

/// Returns the boxes of the flow diagram: ingresses, functions, then egresses. Functions that are bound only
/// by their namespace are not included; they are added once they are called.
pub fn places(application: &Application) -> Vec<FlowBox> {
    let mut places = boxes(application, Direction::In);
    places.extend(application.function_types().map(|name| FlowBox::from_function_type(name.as_str())));
    places.extend(boxes(application, Direction::Out));
    places
}

/// Returns the boxes for the ingresses or the egresses. Those with common message counters, such as all HTTP
/// ports, share one box.
fn boxes(application: &Application, direction: Direction) -> Vec<FlowBox> {
    let prefix = if direction == Direction::In { INGRESS_PREFIX } else { EGRESS_PREFIX };
    let mut boxes = Vec::<FlowBox>::new();
    for (_, config) in application.named(direction) {
        let flow = config.flow_name();
        let own = config.detail().map(|detail| detail.replace("{caller.id}", "{id}"));
        let key = format!("{prefix}{flow}");
        if let Some(FlowBox { detail: Some(detail), .. }) = boxes.iter_mut().find(|other| other.key == key) {
            detail.extend(own.map(|own| format!(", {own}")));
        } else {
            let name = if flow == config.name().as_str() { flow.to_owned() } else { flow.to_uppercase() };
            let mut sessions = application.mqtt().filter(|session| session.flow_name() == flow);
            let topics = sessions.find_map(|session| match (&session.role, direction) {
                (Role::Ingress { subscriptions }, Direction::In) => Some(subscribed_topics(subscriptions)),
                (Role::Egress(_), Direction::Out) => own.clone().map(MqttTopics::Published),
                _ => None,
            });
            boxes.push(FlowBox { key, name, detail: own, topics });
        }
    }
    boxes
}

fn subscribed_topics(subscriptions: &[Subscription]) -> MqttTopics {
    let mut by_function = BTreeMap::<String, Vec<String>>::new();
    for subscription in subscriptions {
        for target in &subscription.targets {
            let topics = by_function.entry(format!("{FUNCTION_PREFIX}{target}")).or_default();
            // Several methods of a class may subscribe to one topic.
            if !topics.contains(&subscription.pattern.text) {
                topics.push(subscription.pattern.text.clone());
            }
        }
    }
    MqttTopics::Subscribed(by_function)
}

/// Returns an example `mosquitto_pub` command for the page; `None` if every ingress needs TLS, WebSocket or a
/// login.
pub fn first_message(application: &Application) -> Option<String> {
    let listener = application.listener.as_ref().filter(|it| it.users_file.is_none() || it.is_login_optional);
    let in_clear = |connector: &SessionConfig| match connector.broker.is_listener() {
        true => listener.is_some_and(|it| it.has_plain_port()),
        false => {
            let broker = &connector.broker;
            broker.tls.is_none() && broker.web_socket_path.is_none() && connector.user.is_none()
        }
    };

    let mut sessions = application.mqtt().filter(|connector| in_clear(connector));
    sessions.find_map(|connector| {
        let Role::Ingress { subscriptions } = &connector.role else { return None };
        let subscription = subscriptions.first()?;
        let payload = match subscription.format {
            PayloadFormat::Number => subscription.example_number(),
            PayloadFormat::Text => "hello",
            PayloadFormat::Json | PayloadFormat::Raw => "{}",
        };
        let topic = subscription.pattern.example();

        let broker = &connector.broker;
        let (host, port) = match listener {
            Some(it) if broker.is_listener() => (
                it.address.filter(|it| !it.is_unspecified()).map_or("localhost".into(), |it| it.to_string()),
                it.port,
            ),
            _ => (broker.host.clone(), broker.port),
        };
        let port = if port == 1883 { String::new() } else { format!(" -p {port}") };
        let version = if broker.protocol == Protocol::V5 { " -V 5" } else { "" };

        let record = format!("-t {} -m {}", shell_quoted(&topic), shell_quoted(payload));
        Some(format!("mosquitto_pub -h {host}{port}{version} -q 1 {record}"))
    })
}

/// Returns the topics of all MQTT ingresses, each with an example, the function types that it goes to, and
/// the form of its ids.
pub fn topics(application: &Application) -> Value {
    let mut topics = Vec::new();
    for session in application.mqtt() {
        let Role::Ingress { subscriptions } = &session.role else { continue };
        for subscription in subscriptions {
            let pattern = &subscription.pattern;
            let types: Vec<_> = subscription.targets.iter().map(|target| target.as_str()).collect();
            let id = id_template(&subscription.id);
            topics.push(
                json!({ "topic": pattern.text, "example": pattern.example(), "types": types, "id": id }),
            );
        }
    }
    json!({ "topics": topics })
}

/// Writes how an id is made of a topic, such as `{floor}-{room}`. `None` if the topic does not decide the id.
fn id_template(source: &IdSource) -> Option<String> {
    let write = |part: &IdPart| match part {
        IdPart::Text(text) => Some(text.clone()),
        IdPart::Capture(name) => Some(format!("{{{name}}}")),
        IdPart::JsonPointer(_) => None,
    };
    match source {
        IdSource::Capture(name) => Some(format!("{{{name}}}")),
        IdSource::Template(parts) => parts.iter().map(write).collect(),
        IdSource::JsonPointer(_) | IdSource::Property(_) | IdSource::None => None,
    }
}

/// Message counts by source and destination.
pub type MessageCounts = BTreeMap<(String, String), u64>;

/// The routes from ingresses to their `targets`, so that the diagram has them before their first message.
pub fn declared_flows(application: &Application) -> MessageCounts {
    let mut flows = MessageCounts::new();
    let mut add = |ingress: &str, target: &str| {
        flows.insert((format!("{INGRESS_PREFIX}{ingress}"), format!("{FUNCTION_PREFIX}{target}")), 0);
    };
    for connector in application.mqtt() {
        let Role::Ingress { subscriptions } = &connector.role else { continue };
        for target in subscriptions.iter().flat_map(|subscription| &subscription.targets) {
            add(connector.flow_name(), target.as_str());
        }
    }
    for (_, config) in application.named(Direction::In) {
        for served in config.targets() {
            if let ServedTypes::Function(target) = served {
                add(config.flow_name(), target.as_str());
            }
        }
    }
    flows
}

pub(crate) fn flows(status: &Status) -> MessageCounts {
    let mut flows = MessageCounts::new();
    for flow in status.workers.iter().flat_map(|worker| &worker.flows) {
        *flows.entry((flow.from.clone(), flow.to.clone())).or_default() += flow.count;
    }
    flows
}

/// How many ids of each function type have state.
#[derive(Clone, Debug, Default)]
pub struct IdCounts {
    pub by_function: BTreeMap<String, u64>,
    /// Whether all states were counted. If not, the numbers are lower bounds.
    pub is_complete: bool,
    /// The function types that are classes, so that their ids are objects.
    pub classes: Vec<String>,
}

impl IdCounts {
    fn label(&self, function_type: &str) -> Option<String> {
        let ids = match self.by_function.get(function_type)? {
            1 => "1 id".to_owned(),
            count => format!("{count} ids"),
        };
        Some(if self.is_complete { ids } else { format!("at least {ids}") })
    }
}

/// Returns the flow diagram as JSON. `now` has the current message counts, and `before` those of a minute
/// ago.
pub(crate) fn flow(
    places: &[FlowBox],
    ids: &IdCounts,
    status: &Status,
    now: &MessageCounts,
    before: Option<&MessageCounts>,
) -> Value {
    let mut places = places.to_vec();
    // Functions that are known only from their calls are inserted after the module's, before the egresses.
    let behind =
        places.iter().rposition(|place| !place.key.starts_with(EGRESS_PREFIX)).map_or(0, |last| last + 1);
    for (from, to) in now.keys() {
        for key in [from, to] {
            if let Some(name) = key.strip_prefix(FUNCTION_PREFIX)
                && places.iter().all(|place| place.key != *key)
            {
                places.insert(behind, FlowBox::from_function_type(name));
            }
        }
    }
    let places = places.iter().map(|place| {
        let (detail, trouble) = match place.key.strip_prefix(FUNCTION_PREFIX) {
            Some(function_type) => (ids.label(function_type), function_problem(status, function_type)),
            None => (with_lag(status, place), session_problem(status, &place.name)),
        };
        let mut shown = json!({ "key": place.key, "name": place.name, "detail": detail, "trouble": trouble });
        match &place.topics {
            Some(MqttTopics::Subscribed(by_function)) => shown["topics"] = json!(by_function),
            Some(MqttTopics::Published(topic)) => shown["topic"] = json!(topic),
            None => {}
        }
        shown
    });
    let wires = now.iter().map(|((from, to), total)| {
        let earlier = before.and_then(|before| before.get(&(from.clone(), to.clone()))).copied();
        json!({ "from": from, "to": to, "a_minute": total.saturating_sub(earlier.unwrap_or(0)), "total": total })
    });
    json!({ "places": places.collect::<Vec<_>>(), "wires": wires.collect::<Vec<_>>() })
}

/// Returns a function's problem, as a label.
fn function_problem(status: &Status, function_type: &str) -> Option<String> {
    let mut functions = status.functions().filter(|function| function.function_type == function_type);
    let fails = functions.any(|function| function.ids_failing > 0);
    if fails { Some("fails".to_owned()) } else { dead_letters(status, function_type) }
}

fn with_lag(status: &Status, place: &FlowBox) -> Option<String> {
    let connector = status.connectors().find(|connector| connector.name == place.name);
    let lag = connector.and_then(|connector| connector.lag);
    let detail = place.detail.as_ref()?;
    if let Some(flink) = connector.and_then(|connector| connector.flink.as_ref()) {
        return Some(format!("{detail}, {}", flink.words()));
    }
    Some(lag.filter(|lag| *lag > 0).map_or_else(|| detail.clone(), |lag| format!("{detail}, {lag} behind")))
}

fn session_problem(status: &Status, name: &str) -> Option<String> {
    match status.connectors().find(|connector| connector.name == name && !connector.is_connected()) {
        Some(connector) => {
            Some(if connector.peer.is_some() { "unreachable" } else { "broker offline" }.to_owned())
        }
        None => dead_letters(status, name).or_else(|| {
            let connector = status.connectors().find(|connector| connector.name == name)?;
            let words = if connector.calls_function {
                "calls fail"
            } else if connector.is_on_demand {
                "requests fail"
            } else {
                "a topic has a problem"
            };
            (!connector.problems.is_empty()).then(|| words.to_owned())
        }),
    }
}

fn dead_letters(status: &Status, of: &str) -> Option<String> {
    let groups = status.dead_letters().filter(|group| group.of == of && !group.is_quiet());
    let letters: u64 = groups.map(|group| group.letters).sum();
    (letters > 0).then(|| count(letters, "dead letter"))
}

#[cfg(test)]
mod tests {
    use fogfun_core::function::{Context, FunctionError};
    use fogfun_core::value::TypeName;
    use fogfun_module::{Module, Specification};

    use super::*;

    fn ignore(_: &mut Context<'_>, _: f64) -> Result<(), FunctionError> {
        Ok(())
    }

    #[test]
    fn ingresses_and_schedules_have_arrows_before_their_first_message() {
        let yaml = "
kind: fogfun.mqtt.v1/ingress
spec: {id: a/in, address: listener, topics: [{topic: 'in/{id}', format: number, targets: [a/f]}]}
---
kind: fogfun.schedule.v1/ingress
spec: {id: a/clock, schedules: [{every: 30 s, targets: [a/f], ids: all}]}
";
        let specification = Specification::parse("module.yaml", yaml, &|_| None).unwrap();
        let module = Module::new().bind(TypeName::from_static("a/f"), ignore);
        let application = Application::link(module, specification).unwrap();
        let route = |from: &str| ((from.to_owned(), "fn:a/f".to_owned()), 0);
        assert_eq!(
            declared_flows(&application),
            MessageCounts::from([route("in:a/clock"), route("in:a/in")])
        );
    }

    #[test]
    fn an_ingress_has_the_topics_of_each_function_and_an_egress_its_own() {
        let yaml = "
kind: fogfun.mqtt.v1/ingress
spec:
  id: a/in
  address: listener
  topics:
    - {topic: 'one/{id}', format: number, targets: [a/f]}
    - {topic: 'both/{id}', format: number, targets: [a/f, a/g]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: a/out, address: listener, topic: 'out/{caller.id}', format: number}
";
        let specification = Specification::parse("module.yaml", yaml, &|_| None).unwrap();
        let module = Module::new()
            .bind(TypeName::from_static("a/f"), ignore)
            .bind(TypeName::from_static("a/g"), ignore);
        let places = places(&Application::link(module, specification).unwrap());

        let shown = flow(&places, &IdCounts::default(), &json!({}).into(), &MessageCounts::new(), None);
        let place =
            |key: &str| shown["places"].as_array().unwrap().iter().find(|it| it["key"] == key).unwrap();
        let topics = json!({ "fn:a/f": ["one/{id}", "both/{id}"], "fn:a/g": ["both/{id}"] });
        assert_eq!(place("in:a/in")["topics"], topics);
        assert_eq!(place("in:a/in")["detail"], "one/{id} and 1 more");
        assert_eq!(place("out:a/out")["topic"], "out/{id}");
    }

    #[test]
    fn the_first_message_has_a_fraction_only_if_its_type_accepts_one() {
        for (keys, payload) in [("", "21.5"), ("valueType: io.statefun.types/int,", "21")] {
            let yaml = format!(
                "kind: fogfun.mqtt.v1/ingress\nspec: {{id: a/in, address: 'mqtt://b', \
                 topics: [{{topic: 'in/{{id}}', format: number, {keys} targets: [a/f]}}]}}"
            );
            let specification = Specification::parse("module.yaml", &yaml, &|_| None).unwrap();
            let module = Module::new().bind(TypeName::from_static("a/f"), ignore);
            let command = first_message(&Application::link(module, specification).unwrap()).unwrap();
            assert!(command.ends_with(&format!("-t in/kitchen -m {payload}")), "{command}");
        }
    }

    #[test]
    fn skipped_records_are_not_counted_as_dead_letters() {
        let group = |of, kind, letters| json!({ "of": of, "kind": kind, "letters": letters });
        let groups = [group("a/f", "skipped", 5), group("a/f", "", 1), group("a/g", "skipped", 2)];
        let status = json!({ "workers": [{ "dead_letter_piles": groups }] }).into();
        assert_eq!(function_problem(&status, "a/f").as_deref(), Some("1 dead letter"));
        assert_eq!(function_problem(&status, "a/g"), None);
    }

    #[test]
    fn a_count_that_ended_early_is_a_lower_bound() {
        let counts = IdCounts { by_function: [("a/f".to_owned(), 2_000)].into(), ..IdCounts::default() };
        assert_eq!(counts.label("a/f").as_deref(), Some("at least 2000 ids"));
        assert_eq!(counts.label("a/stateless"), None);
    }
}
