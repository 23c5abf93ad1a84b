//! The lines in which `check` lists an application's classes with their topics.

use fogfun_core::admin::objects::Declarations;
use fogfun_core::value::TypeName;
use fogfun_host::dry_run::shown_topic;
use fogfun_module::Specification;

/// Returns a line for each class in `declarations`, which is JSON.
pub(crate) fn class_lines(module: &Specification, declarations: &str) -> Vec<String> {
    let declarations = Declarations::parse(declarations);
    let width = declarations.objects.keys().map(|name| name.chars().count()).max().unwrap_or(0);

    let mut lines = Vec::new();
    for (function_type, class) in &declarations.objects {
        let read = topics_read(module, function_type);
        let read = if read.is_empty() { "no topic".to_owned() } else { read.join(", ") };
        let mut line = format!("  {function_type:<width$}  reads {read}");

        let published: Vec<&str> = class.fields.iter().filter_map(|field| field.topic.as_deref()).collect();
        if !published.is_empty() {
            line = format!("{line}; publishes its fields on {}", published.join(", "));
        }
        lines.push(line);
    }
    lines
}

fn topics_read(module: &Specification, function_type: &str) -> Vec<String> {
    let is_among = |targets: &[TypeName]| targets.iter().any(|target| target.as_str() == function_type);

    // Several methods of a class may read the same topic.
    let mut topics = Vec::new();
    let mut add = |topic: String| {
        if !topics.contains(&topic) {
            topics.push(topic);
        }
    };

    for ingress in module.mqtt() {
        for topic in ingress.subscriptions().iter().filter(|topic| is_among(&topic.targets)) {
            add(shown_topic(ingress.broker_name(), &topic.pattern.text));
        }
    }
    #[cfg(feature = "kafka")]
    for (_, ingress) in module.connectors_of_kind::<fogfun_kafka::config::KafkaConfig>() {
        for topic in ingress.topics_read().iter().filter(|topic| is_among(&topic.targets)) {
            add(format!("{} (Kafka)", topic.name));
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_class_is_listed_with_its_own_topics() {
        let yaml = "kind: fogfun.mqtt.v1/ingress\nspec: {id: a/in, address: 'mqtt://b', topics: [\
                    {topic: 'air/{id}', format: json, targets: [a/room, a/fan], method: air},\
                    {topic: 'air/{id}', format: json, targets: [a/room], method: mould},\
                    {topic: 'door/{id}', format: text, targets: [a/room], method: door}]}";
        let module = Specification::parse("m", yaml, &|_| None).unwrap();
        let declarations = r#"{"objects": {
            "a/fan": {"fields": [{"topic": "fan/{id}/power"}, {}]}, "a/ledger": {}, "a/room": {}
        }}"#;
        let expected = [
            "  a/fan     reads air/{id}; publishes its fields on fan/{id}/power",
            "  a/ledger  reads no topic",
            "  a/room    reads air/{id}, door/{id}",
        ];
        assert_eq!(class_lines(&module, declarations), expected);
    }
}
