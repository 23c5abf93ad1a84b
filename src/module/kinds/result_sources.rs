//! The keys `source` and `sourceTopic`, with which the wiring of objects tells outputs from fields.

use fogfun_core::connector::shared_session::EgressSourceKind;
use fogfun_mqtt::config::SessionConfig;

use crate::error::ErrorCollector;
use crate::fields::{self, MappingReader};
use crate::settings::DeclaredSettings;

/// Checks the two keys in the document of an egress, and returns the `sourceTopic`.
pub(super) fn read(fields: &mut MappingReader<'_>, errors: &mut ErrorCollector) -> Option<String> {
    fields.one_of(SOURCE, &WORDS, errors);
    fields::text(fields.optional(SOURCE_TOPIC)?, errors).map(str::to_owned)
}

/// An egress of objects, and the queue in which its results wait.
pub(super) struct EgressQueueAssignment {
    pub(super) index: usize,
    pub(super) source: EgressSourceKind,
}

/// Returns the egresses that have a source, among the sessions that `is_wanted` accepts. A field counts as an
/// output if either's topic covers the other's, so that the later value stays retained.
pub(super) fn sources_of(
    sessions: &[DeclaredSettings<SessionConfig>],
    is_wanted: impl Fn(&DeclaredSettings<SessionConfig>) -> bool,
) -> Vec<EgressQueueAssignment> {
    let mut egresses = Vec::new();
    let mut output_topics = Vec::new();
    for (index, session) in sessions.iter().enumerate().filter(|(_, session)| is_wanted(session)) {
        let Some(source) = source_of(session) else { continue };
        egresses.push(EgressQueueAssignment { index, source });
        if source == EgressSourceKind::Output {
            output_topics.extend(levels_of(session));
        }
    }

    for field in egresses.iter_mut().filter(|egress| egress.source == EgressSourceKind::Field) {
        let Some(topic) = levels_of(&sessions[field.index]) else { continue };
        if output_topics.iter().any(|other| covers(&topic, other) || covers(other, &topic)) {
            field.source = EgressSourceKind::Output;
        }
    }
    egresses
}

pub(super) fn source_of(egress: &DeclaredSettings<SessionConfig>) -> Option<EgressSourceKind> {
    let text = egress.explicit(SOURCE)?.text()?;
    WORDS.iter().find(|(word, _)| *word == text).map(|(_, source)| *source)
}

/// One level of a topic with placeholders.
enum TopicLevel<'a> {
    Literal(&'a str),
    /// The texts before the level's first placeholder and after its last.
    Between(&'a str, &'a str),
}

fn levels_of(egress: &DeclaredSettings<SessionConfig>) -> Option<Vec<TopicLevel<'_>>> {
    let topic = egress.explicit(SOURCE_TOPIC).or(egress.explicit("topic"))?.text()?;
    let level = |text| match (str::split_once(text, '{'), text.rsplit_once('}')) {
        (Some((prefix, _)), Some((_, suffix))) => TopicLevel::Between(prefix, suffix),
        _ => TopicLevel::Literal(text),
    };
    Some(topic.split('/').map(level).collect())
}

/// Whether `wide` can be every topic that `narrow` can be.
fn covers(wide: &[TopicLevel<'_>], narrow: &[TopicLevel<'_>]) -> bool {
    let covers_level = |levels: (&TopicLevel<'_>, &TopicLevel<'_>)| match levels {
        (TopicLevel::Literal(one), TopicLevel::Literal(other)) => one == other,
        (TopicLevel::Literal(_), TopicLevel::Between(..)) => false,
        (TopicLevel::Between(prefix, suffix), TopicLevel::Literal(text)) => {
            text.starts_with(prefix) && text.ends_with(suffix)
        }
        (TopicLevel::Between(prefix, suffix), TopicLevel::Between(start, end)) => {
            start.starts_with(prefix) && end.ends_with(suffix)
        }
    };
    wide.len() == narrow.len() && wide.iter().zip(narrow).all(covers_level)
}

const SOURCE: &str = "source";
/// The topic of an output that fills its own placeholders. Its egress has no `topic`.
const SOURCE_TOPIC: &str = "sourceTopic";
const WORDS: [(&str, EgressSourceKind); 2] =
    [("output", EgressSourceKind::Output), ("field", EgressSourceKind::Field)];
