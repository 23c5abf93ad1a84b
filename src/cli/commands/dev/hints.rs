//! What `dev` says about Kafka and about HTTP egresses, whose records it neither sends nor shows.

use fogfun_module::Specification;

use super::mode::DevMode;

#[derive(Default)]
pub(super) struct KafkaHints {
    /// The topics that the module's Kafka ingresses and egresses name.
    pub(super) topics: Vec<String>,
    /// Whether records pass through Kafka, where `dev` does not see them.
    pub(super) has_records: bool,
    /// A command that sends a record to the first Kafka ingress.
    pub(super) kcat: Option<String>,
}

impl KafkaHints {
    #[cfg(not(feature = "kafka"))]
    pub(super) fn new(_: &Specification, _: DevMode) -> Self {
        Self::default()
    }

    #[cfg(feature = "kafka")]
    pub(super) fn new(module: &Specification, mode: DevMode) -> Self {
        let all = module.connectors_of_kind::<fogfun_kafka::config::KafkaConfig>();
        let first = all.iter().find_map(|(_, kafka)| Some((kafka, kafka.topics_read().first()?)));
        if mode == DevMode::DryRun {
            // In a dry run the egresses print their records. No `kcat` command is suggested, because its
            // record would reach the production node too.
            return Self { has_records: first.is_some(), ..Self::default() };
        }
        let kcat = first.map(|(kafka, topic)| {
            let payload = super::examples::payload(&topic.name, topic.format);
            format!("echo 'kitchen:{payload}' | kcat -P -K: -b {} -t {}", kafka.cluster.place(), topic.name)
        });
        let topics = all.iter().flat_map(|(_, kafka)| kafka.topics()).map(str::to_owned).collect();
        Self { topics, has_records: !all.is_empty(), kcat }
    }
}

/// The warnings about egresses that send HTTP requests or call a function, also under `dev`.
#[cfg(feature = "http")]
pub(super) fn real_effects(module: &Specification) -> Vec<String> {
    let mut warnings = Vec::new();
    for (_, egress) in module.connectors_of_kind::<fogfun_http::egress::EgressConfig>() {
        warnings
            .push(format!("`{}` sends real HTTP requests. Give --dry-run to only print them.", egress.name));
    }
    for (_, egress) in module.connectors_of_kind::<fogfun_http::egress::FunctionEgressConfig>() {
        warnings
            .push(format!("`{}` calls its function. Give --dry-run to only print the values.", egress.name));
    }
    for (_, egress) in module.connectors_of_kind::<fogfun_http::egress::AskedFunctionConfig>() {
        let name = &egress.name;
        warnings.push(format!("`{name}` calls its function. Give --dry-run to only print the questions."));
    }
    warnings
}

#[cfg(not(feature = "http"))]
pub(super) fn real_effects(_: &Specification) -> Vec<String> {
    Vec::new()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kafka_ingress_gets_a_record_with_a_key_in_its_format() {
        let yaml = "kind: io.statefun.kafka.v1/ingress\n\
                    spec: {id: a/in, address: 'k:1', topics: [{topic: t, format: json, targets: [a/f]}]}\n---\n\
                    kind: io.statefun.kafka.v1/egress\nspec: {id: a/out, address: 'k:1', topic: out}";
        let module = Specification::parse("m", yaml, &|_| None).unwrap();
        let command = KafkaHints::new(&module, DevMode::Live).kcat.unwrap();
        assert_eq!(command, r#"echo 'kitchen:{"your_field": 1}' | kcat -P -K: -b k:1 -t t"#);
    }
}
