//! The keys `source` and `sourceTopic`, with which the wiring of objects tells outputs from fields.

use fogfun_core::connector::shared_session::ResultSource;
use fogfun_mqtt::config::SessionConfig;

use crate::error::Report;
use crate::fields::{self, Fields};
use crate::settings::Declared;

/// Checks the two keys in the document of an egress.
pub(super) fn check(fields: &mut Fields<'_>, report: &mut Report) {
    fields.one_of(SOURCE, &WORDS, report);
    if let Some(node) = fields.optional(SOURCE_TOPIC) {
        fields::text(node, report);
    }
}

/// Returns a module's text as an older version has it, whose wiring lacks the two keys. The boards of a
/// cluster compare this text.
pub fn without_sources(text: &str) -> String {
    let key_of = |line| Some(str::strip_prefix(line, "  ")?.split_once(':')?.0);
    text.split_inclusive('\n').filter(|line| !matches!(key_of(*line), Some(SOURCE | SOURCE_TOPIC))).collect()
}

/// Returns the index and the source of each egress that has one, among the sessions that `is_wanted` accepts.
/// A field whose topic can be that of an output counts as an output, so that the later value stays retained.
pub(super) fn sources_of(
    sessions: &[Declared<SessionConfig>],
    is_wanted: impl Fn(&Declared<SessionConfig>) -> bool,
) -> Vec<(usize, ResultSource)> {
    let wanted = sessions.iter().enumerate().filter(|(_, session)| is_wanted(session));
    let mut sources: Vec<_> = wanted.filter_map(|(index, it)| Some((index, source_of(it)?))).collect();
    let outputs = sources.iter().filter(|(_, source)| *source == ResultSource::Output);
    let of_outputs: Vec<_> = outputs.filter_map(|(index, _)| levels_of(&sessions[*index])).collect();
    for (index, source) in &mut sources {
        if let Some(own) = levels_of(&sessions[*index])
            && of_outputs.iter().any(|other| may_be_equal(&own, other))
        {
            *source = ResultSource::Output;
        }
    }
    sources
}

pub(super) fn source_of(egress: &Declared<SessionConfig>) -> Option<ResultSource> {
    let text = egress.explicit(SOURCE)?.text()?;
    WORDS.iter().find(|(word, _)| *word == text).map(|(_, source)| *source)
}

/// One level of a topic with placeholders.
enum Level<'a> {
    Literal(&'a str),
    /// The texts before the level's first placeholder and after its last.
    Between(&'a str, &'a str),
}

fn levels_of(egress: &Declared<SessionConfig>) -> Option<Vec<Level<'_>>> {
    let topic = egress.explicit(SOURCE_TOPIC).or(egress.explicit("topic"))?.text()?;
    let level = |text| match (str::split_once(text, '{'), text.rsplit_once('}')) {
        (Some((prefix, _)), Some((_, suffix))) => Level::Between(prefix, suffix),
        _ => Level::Literal(text),
    };
    Some(topic.split('/').map(level).collect())
}

fn may_be_equal(one: &[Level<'_>], other: &[Level<'_>]) -> bool {
    let overlap = |levels: (&Level<'_>, &Level<'_>)| match levels {
        (Level::Literal(one), Level::Literal(other)) => one == other,
        (Level::Literal(text), Level::Between(prefix, suffix))
        | (Level::Between(prefix, suffix), Level::Literal(text)) => {
            text.starts_with(prefix) && text.ends_with(suffix)
        }
        (Level::Between(prefix, suffix), Level::Between(other_prefix, other_suffix)) => {
            (prefix.starts_with(other_prefix) || other_prefix.starts_with(prefix))
                && (suffix.ends_with(other_suffix) || other_suffix.ends_with(suffix))
        }
    };
    one.len() == other.len() && one.iter().zip(other).all(overlap)
}

const SOURCE: &str = "source";
/// The topic of an output that fills its own placeholders. Its egress has no `topic`.
const SOURCE_TOPIC: &str = "sourceTopic";
const WORDS: [(&str, ResultSource); 2] = [("output", ResultSource::Output), ("field", ResultSource::Field)];
