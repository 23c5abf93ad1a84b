//! Translates a Stateful Functions module from Kafka or Kinesis to MQTT, for the user to review.
//!
//! - Supported documents are copied unchanged, with their comments.
//! - A Kafka topic becomes the MQTT topic `<topic>/{id}`. Its last level replaces the record's key as the
//!   target id. Egresses publish to these topics in the same way.
//! - Comments mark what the user must fill in and what was omitted. The translation of a valid module loads
//!   without edits.

use std::sync::Arc;

use fogfun_core::state::key::Direction;

use super::error::{ErrorCollector, LoadErrors, SourceFile, Span};
use super::yaml::{self, Value, Yaml};

mod legacy;
mod yaml_text;

use legacy::LegacyVersion;
use yaml_text::{lines, scalar};

/// Translates a `module.yaml`. Variables in it stay as they are written.
pub fn translate(file_name: &str, text: &str) -> Result<String, LoadErrors> {
    let mut errors = ErrorCollector::new(Arc::new(SourceFile::new(file_name, text)));
    let read = yaml::read(text, None, &mut errors);
    if let [only] = read.as_slice()
        && is_old_form(only)
    {
        let version = legacy::version(only, &mut errors);
        let modern = version.map(|version| legacy::documents(only, version, &mut errors));
        let mut omitted = YamlWriter::default();
        for warning in errors.take_warnings() {
            omitted.comment(0, &format!("Omitted from line {}: {}.", warning.place.line, warning.message));
        }
        return errors.finish(omitted.text + &documents(&modern.unwrap_or_default(), false));
    }

    if read.is_empty() {
        let help = "there is nothing to translate".to_owned();
        errors.add_if_first(Span::NOWHERE, "the file is empty", help);
    }

    let mut written = Vec::new();
    let mut comments = String::new();
    let mut nodes = read.iter().peekable();
    for chunk in chunks(text) {
        let Some(node) = nodes.next_if(|node| (chunk.first..=chunk.last).contains(&node.place.line)) else {
            comments.push_str(&chunk.text);
            continue;
        };
        let comments = std::mem::take(&mut comments);
        let own = match unsupported(node) {
            Some(kind) => ours(kind, node.find("spec"), &read),
            None => chunk.text,
        };
        written.push(format!("{comments}{own}"));
    }
    errors.finish(written.join("---\n"))
}

/// Returns whether this is the legacy form, in which one document holds the whole module.
pub(super) fn is_old_form(document: &Yaml) -> bool {
    document.find("version").is_some() && document.find("kind").is_none()
}

/// Converts a legacy 3.0 module into documents. Reports any other version, and returns no documents for it.
pub(super) fn modern(document: &Yaml, errors: &mut ErrorCollector) -> Vec<Yaml> {
    match legacy::version(document, errors) {
        None => Vec::new(),
        Some(LegacyVersion::V3) => legacy::documents(document, LegacyVersion::V3, errors),
        Some(LegacyVersion::V2) => {
            let place = document.find("version").map_or(document.place, |node| node.place);
            let mut unheard = ErrorCollector::new(Arc::default());
            let modern = legacy::documents(document, LegacyVersion::V2, &mut unheard);
            let help = format!(
                "move the functions to an SDK of Stateful Functions 3.x, which declares their states, and write:\n{}",
                documents(&modern, true).trim_end()
            );
            let message =
                "this is a module of Stateful Functions 2.x, whose functions speak another protocol";
            errors.add(place, message, help);
            Vec::new()
        }
    }
}

/// For Kinesis's kinds, returns the error message and a replacement as help.
pub(super) fn refusal(kind: &str, spec: Option<&Yaml>) -> Option<(String, String)> {
    let (system, direction) = MessagingSystem::from_kind(kind).filter(|(system, _)| !system.is_kafka)?;
    let help = format!(
        "use this instead; `fogfun check --translate` prints the whole file:\n{}",
        ours((system, direction), spec, &[]).trim_end()
    );
    let remedy = match direction {
        Direction::In => "receive records over MQTT with `fogfun.mqtt.v1/ingress`",
        Direction::Out => "publish records over MQTT with `fogfun.mqtt.v1/egress`",
    };
    Some((format!("`{kind}`: {} is not supported; {remedy}", system.name), help))
}

/// Translates the documents and joins them into one file.
fn documents(modern: &[Yaml], keeps_kafka: bool) -> String {
    let written = modern.iter().map(|node| match unsupported(node) {
        Some(kind) if !keeps_kafka || !kind.0.is_kafka => ours(kind, node.find("spec"), modern),
        _ => lines(node).join("\n") + "\n",
    });
    written.collect::<Vec<_>>().join("---\n")
}

/// The part of a file between two `---`.
struct YamlDocument {
    /// The line of the opening `---`, counted from 1. `last` is the line before the next `---`.
    first: usize,
    last: usize,
    text: String,
}

/// Splits a file at its document markers. YAML allows none at the start of a line within a scalar.
fn chunks(text: &str) -> Vec<YamlDocument> {
    let mut chunks = vec![YamlDocument { first: 1, last: 0, text: String::new() }];
    for (index, line) in text.lines().enumerate() {
        let marked = |marker: &str| {
            line.strip_prefix(marker).filter(|rest| rest.is_empty() || rest.starts_with([' ', '\t']))
        };
        let mut line = line;
        if let Some(rest) = marked("---") {
            chunks.push(YamlDocument { first: index + 1, last: index, text: String::new() });
            line = rest.trim_start();
        } else if marked("...").is_some() || line.starts_with('%') {
            line = "";
        }
        if let Some(chunk) = chunks.last_mut() {
            chunk.last = index + 1;
            if !(line.is_empty() && chunk.text.is_empty()) {
                chunk.text.push_str(line);
                chunk.text.push('\n');
            }
        }
    }
    chunks
}

fn unsupported(document: &Yaml) -> Option<(&'static MessagingSystem, Direction)> {
    document.find("kind").and_then(Yaml::text).and_then(MessagingSystem::from_kind)
}

/// Returns the egress ids. StateFun lets an ingress reuse one, but FogFun's sessions need unique names.
fn egress_ids(documents: &[Yaml]) -> Vec<&str> {
    let is_egress = |document: &&Yaml| {
        document.find("kind").and_then(Yaml::text).is_some_and(|kind| kind.ends_with("/egress"))
    };
    (documents.iter().filter(is_egress))
        .filter_map(|document| document.find("spec")?.find("id")?.text())
        .collect()
}

/// Returns the topics that the module's Kafka ingresses read. Its functions may write to them too.
fn kafka_topics(documents: &[Yaml]) -> Vec<&str> {
    let ingresses =
        documents.iter().filter(|document| matches!(unsupported(document), Some((_, Direction::In))));
    let topics =
        ingresses.filter_map(|document| document.find("spec")).flat_map(|spec| spec.items_of("topics"));
    distinct(topics.filter_map(|topic| topic.find("topic")))
}

fn ours((system, direction): (&MessagingSystem, Direction), spec: Option<&Yaml>, module: &[Yaml]) -> String {
    let nothing = Yaml { place: Span::NOWHERE, value: Value::Null };
    let spec = spec.unwrap_or(&nothing);
    let mut yaml = YamlWriter::default();
    match direction {
        Direction::In => ingress(system, spec, &egress_ids(module), &mut yaml),
        Direction::Out => egress(system, spec, &kafka_topics(module), &mut yaml),
    }
    yaml.text
}

fn ingress(
    &MessagingSystem { list, stream, .. }: &MessagingSystem,
    spec: &Yaml,
    egresses: &[&str],
    yaml: &mut YamlWriter,
) {
    yaml.line(0, "kind: fogfun.mqtt.v1/ingress");
    yaml.line(0, "spec:");
    let id = spec.find("id").and_then(Yaml::text).unwrap_or("example/in");
    if egresses.contains(&id) {
        yaml.comment(2, &format!("Renamed, because an egress has the id `{id}`."));
        yaml.field(2, "id", &format!("{id}-in"));
    } else {
        yaml.field(2, "id", id);
    }
    session(spec, &["id", list], yaml);
    yaml.line(2, "topics:");
    yaml.comment(4, "Devices publish to this topic. Its last level replaces the record's key as the id.");
    let topics = last_of_each(spec.items_of(list), stream);
    if topics.is_empty() {
        yaml.comment(4, "Fill in: the original had no topic.");
    }
    let nothing = Yaml { place: Span::NOWHERE, value: Value::Null };
    for topic in if topics.is_empty() { vec![&nothing] } else { topics } {
        let name = topic.find(stream).and_then(Yaml::text).unwrap_or("example");
        yaml.field(4, "- topic", &format!("{name}/{{id}}"));
        yaml.comment(6, "Raw bytes. For devices that send text, numbers or JSON, set `format`.");
        match topic.find("valueType").and_then(Yaml::text) {
            Some(value_type) => yaml.field(6, "valueType", value_type),
            None => {
                yaml.comment(6, "Fill in: the type that the functions see.");
                yaml.field(6, "valueType", "example/value");
            }
        }
        let targets = topic.items_of("targets");
        if targets.is_empty() {
            yaml.comment(6, "Fill in: the functions that get each record.");
        } else {
            yaml.line(6, "targets:");
            for target in distinct(targets) {
                yaml.line(8, &format!("- {}", scalar(target)));
            }
        }
    }
}

fn egress(system: &MessagingSystem, spec: &Yaml, own_topics: &[&str], yaml: &mut YamlWriter) {
    yaml.line(0, "kind: fogfun.mqtt.v1/egress");
    yaml.line(0, "spec:");
    yaml.field(2, "id", spec.find("id").and_then(Yaml::text).unwrap_or("example/out"));
    session(spec, &["id", "deliverySemantic"], yaml);

    if system.is_kafka {
        yaml.comment(2, "A Kafka record is published to its own topic; its key is not used.");
        if !own_topics.is_empty() {
            yaml.comment(
                2,
                "Except for these topics, which the module reads: the key becomes their last \
                level.",
            );
            yaml.line(2, "keyedTopics:");
            own_topics.iter().for_each(|topic| yaml.line(4, &format!("- {}", scalar(topic))));
        }
    } else {
        let text = "Functions send Kafka records, or values to the `topic` and `format` set here; Kinesis \
                    records are refused.";
        yaml.comment(2, text);
    }

    let semantic = spec.find("deliverySemantic").and_then(|node| node.find("type")).and_then(Yaml::text);
    match semantic {
        Some("at-least-once") => {
            yaml.comment(2, "At least once, as in the original; 2 is exactly once.");
            yaml.field(2, "qos", "1");
        }
        Some("none") => {
            yaml.comment(2, "At most once, as in the original; 2 is exactly once.");
            yaml.field(2, "qos", "0");
        }
        _ => yaml.field(2, "qos", "2"),
    }
}

/// Writes the part that ingress and egress share: the broker's address, and a list of omitted keys.
fn session(spec: &Yaml, translated: &[&str], yaml: &mut YamlWriter) {
    let was = ["address", "awsRegion"].iter().find_map(|key| spec.find(key)).and_then(Yaml::text);
    let was = was.map(|was| format!(" It was `{was}`.")).unwrap_or_default();
    yaml.comment(2, &format!("Fill in, or set BROKER: where the MQTT broker is.{was}"));
    yaml.line(2, "address: mqtt://${BROKER:-localhost}");
    let keys = spec.entries().iter().map(|entry| entry.key.as_str());
    let left_out: Vec<&str> = keys.filter(|key| *key != "address" && !translated.contains(key)).collect();
    if !left_out.is_empty() {
        yaml.comment(2, &format!("Omitted, because MQTT has no equivalent: {}.", left_out.join(", ")));
    }
}

/// Keeps only the last entry for each topic name, because in StateFun a later entry replaces an earlier one.
fn last_of_each<'n>(topics: &'n [Yaml], stream: &str) -> Vec<&'n Yaml> {
    let name = |topic: &'n Yaml| topic.find(stream).and_then(Yaml::text);
    let replaced =
        |index: usize, topic: &'n Yaml| topics.iter().skip(index + 1).any(|later| name(later) == name(topic));
    topics
        .iter()
        .enumerate()
        .filter(|(index, topic)| !replaced(*index, topic))
        .map(|(_, topic)| topic)
        .collect()
}

fn distinct<'n>(nodes: impl IntoIterator<Item = &'n Yaml>) -> Vec<&'n str> {
    let mut names = Vec::new();
    for name in nodes.into_iter().filter_map(Yaml::text) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

#[derive(Default)]
struct YamlWriter {
    text: String,
}

impl YamlWriter {
    fn line(&mut self, indent: usize, line: &str) {
        self.text.push_str(&format!("{:indent$}{line}\n", ""));
    }

    fn field(&mut self, indent: usize, key: &str, value: &str) {
        self.line(indent, &format!("{key}: {}", scalar(value)));
    }

    /// Writes a comment. Control characters become spaces, so that quoted text cannot end it.
    fn comment(&mut self, indent: usize, comment: &str) {
        self.line(indent, &format!("# {}", comment.replace(char::is_control, " ")));
    }
}

/// A messaging system, such as Kafka or Kinesis, whose StateFun ingresses and egresses FogFun translates to
/// MQTT.
struct MessagingSystem {
    name: &'static str,
    is_kafka: bool,
    /// The part of this system's document kinds before `/ingress` or `/egress`.
    namespace: &'static str,
    /// The YAML key under which an ingress lists its Kafka topics or Kinesis streams.
    list: &'static str,
    /// The YAML key for the name of one topic or stream.
    stream: &'static str,
}

impl MessagingSystem {
    fn from_kind(kind: &str) -> Option<(&'static Self, Direction)> {
        let (namespace, name) = kind.split_once('/')?;
        let system = SYSTEMS.iter().find(|system| system.namespace == namespace)?;
        match name {
            "ingress" => Some((system, Direction::In)),
            "egress" => Some((system, Direction::Out)),
            _ => None,
        }
    }
}

const SYSTEMS: [MessagingSystem; 2] = [
    MessagingSystem {
        name: "Kafka",
        is_kafka: true,
        namespace: "io.statefun.kafka.v1",
        list: "topics",
        stream: "topic",
    },
    MessagingSystem {
        name: "Kinesis",
        is_kafka: false,
        namespace: "io.statefun.kinesis.v1",
        list: "streams",
        stream: "stream",
    },
];
