//! Checks `storedAs` and `ignoreOffsetsOf` against the other documents.

use fogfun_core::connector::ConnectorConfig;
use fogfun_document::error::ErrorCollector;
use fogfun_document::settings::DeclaredSettings;

use crate::config::KafkaConfig;

/// Checks that connectors share a storage id only if they are Kafka ingresses that read different topics.
pub(super) fn check(module: &[DeclaredSettings<dyn ConnectorConfig>], errors: &mut ErrorCollector) {
    let all: Vec<_> = module.iter().filter_map(DeclaredSettings::downcast::<KafkaConfig>).collect();
    let reads = |kafka: &KafkaConfig, topic: &str| kafka.topics_read().iter().any(|it| it.name == topic);

    for kafka in &all {
        let id = kafka.home_id();
        let topics = kafka.topics_read();
        let may_share = |other: &KafkaConfig| {
            !other.topics_read().is_empty() && topics.iter().all(|topic| !reads(other, &topic.name))
        };

        for other in module.iter().filter(|it| it.home_id() == id && id != kafka.name.as_str()) {
            let name = other.name();
            if *name != kafka.name && !all.iter().any(|it| it.name == *name && may_share(it)) {
                let message = format!("`{name}` stores its data under `{id}` too");
                let help = "only Kafka ingresses with different topics can share a `storedAs` id".to_owned();
                errors.add(kafka.place(&["storedAs"]), message, help);
            }
        }

        for topic in topics {
            for user in
                all.iter().filter(|it| topic.ignored.contains(it.stored_id()) && reads(it, &topic.name))
            {
                let message = format!(
                    "`ignoreOffsetsOf: [{}]` has no effect: `{}` uses those offsets of `{}` as its own",
                    user.stored_id(),
                    user.name,
                    topic.name
                );
                errors.warn(kafka.place(&["topics"]), message, "remove that id from the list".to_owned());
            }
        }
    }
}
