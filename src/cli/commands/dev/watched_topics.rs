//! The topics that `dev` watches at one broker, and whether a record there goes in or comes out.

use fogfun_mqtt::config::{PatternLevel, Role, Subscription, TopicPattern};

#[derive(Default)]
pub(super) struct WatchedTopics {
    pub(super) subscriptions: Vec<Subscription>,
    /// The topics of the egresses, with their placeholders.
    published: Vec<String>,
}

impl WatchedTopics {
    pub(super) fn add(&mut self, role: &Role) {
        match role {
            Role::Ingress { subscriptions } => self.subscriptions.extend_from_slice(subscriptions),
            Role::Egress(egress) => self.published.extend(egress.shown_topic().map(str::to_owned)),
        }
    }

    /// Returns filters that match at least the watched topics.
    pub(super) fn filters(&self) -> Vec<String> {
        let mut filters: Vec<String> = Vec::new();
        let mut add = |new: String| {
            // Filters that another one covers are dropped, because a broker may deliver a record once for
            // each filter that matches.
            if !filters.iter().any(|known| covers(known, &new)) {
                filters.retain(|known| !covers(&new, known));
                filters.push(new);
            }
        };
        for Subscription { pattern, .. } in &self.subscriptions {
            add(pattern.unshared_filter().to_owned());
        }
        for text in &self.published {
            // A placeholder's value may contain slashes, so `#` replaces everything from its topic level on.
            add(match text.split_once('{') {
                Some((before, _)) => format!("{}#", before.trim_end_matches(|letter| letter != '/')),
                None => text.clone(),
            });
        }
        filters
    }

    /// Returns `in` or `out` for a topic. If it matches both an ingress and an egress, the pattern with more
    /// fixed levels wins.
    pub(super) fn label(&self, topic: &str) -> Option<&'static str> {
        let mut of_ingress = None;
        let mut of_egress = None;
        for Subscription { pattern, .. } in &self.subscriptions {
            let fixed =
                pattern.levels.iter().filter(|level| matches!(level, PatternLevel::Literal(_))).count();
            of_ingress = of_ingress.max(pattern.captures(topic).map(|_| fixed));
        }
        for text in &self.published {
            let fixed = text.split('/').filter(|level| !level.contains('{')).count();
            of_egress = of_egress.max(can_yield(text, topic).then_some(fixed));
        }
        if of_egress < of_ingress { Some("in") } else { of_egress.map(|_| "out") }
    }
}

fn covers(wide: &str, narrow: &str) -> bool {
    match (TopicPattern::parse(wide), TopicPattern::parse(narrow)) {
        (Ok(wide), Ok(narrow)) => wide.contains(&narrow),
        _ => false,
    }
}

fn can_yield(template: &str, topic: &str) -> bool {
    let Some((literal, placeholder)) = template.split_once('{') else { return template == topic };
    let Some((_, rest)) = placeholder.split_once('}') else { return false };
    let Some(topic) = topic.strip_prefix(literal) else { return false };
    (0..=topic.len()).any(|at| topic.get(at..).is_some_and(|topic| can_yield(rest, topic)))
}

#[cfg(test)]
mod tests {
    use fogfun_core::connector::ConnectorConfig;
    use fogfun_module::Specification;

    use super::*;

    #[test]
    fn an_output_with_a_second_placeholder_is_watched_and_shown() {
        let yaml = "kind: fogfun.mqtt.v1/egress\n\
            spec: {id: a/b, address: 'mqtt://b', source: output, sourceTopic: 'lamp/{id}/{channel}/set'}";
        let module = Specification::parse("module.yaml", yaml, &|_| None).unwrap();
        let egress = module.mqtt().next().unwrap();
        let mut watched = WatchedTopics::default();
        watched.add(&egress.role);

        assert_eq!(watched.filters(), ["lamp/#"]);
        assert_eq!(watched.label("lamp/hall/2/set"), Some("out"));
        assert_eq!(watched.label("lamp/hall/2"), None);
        assert_eq!(egress.detail().as_deref(), Some("lamp/{id}/{channel}/set"));
    }
}
