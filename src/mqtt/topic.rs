//! MQTT topic filters with named levels: which topics they match, and what they capture.
//!
//! `fridge/{id}/temperature` subscribes to `fridge/+/temperature` and captures the second level as `id`.
//!
//! - A level has at most one capture, which may have text around it. Names are unique within a pattern.
//! - `{name...}` subscribes to `#`, and captures the remaining levels with their slashes.
//! - A wildcard in the first level does not match a topic that begins with `$` (MQTT 4.7.2).
//! - `a/#` also matches `a`.
//! - The prefix `$share/group/` makes a shared subscription; the rest is the pattern.
//! - Matching and the overlap check are linear in the number of levels. Matching does not allocate.

use fogfun_core::limits::{TOPIC_BYTES_MAX, TOPIC_SLASHES_MAX};
use fogfun_core::value::Address;
use smol_str::{SmolStr, SmolStrBuilder};

use super::config::{CallerAddressPart, PatternLevel, TemplatePart, TopicPattern, TopicTemplate};

impl TopicPattern {
    /// Returns a topic that matches, for advice on how to send a first record.
    pub fn example(&self) -> String {
        let levels = self.levels.iter().map(|level| match level {
            PatternLevel::Literal(text) => text.clone(),
            PatternLevel::Infix { prefix, suffix, .. } => format!("{prefix}kitchen{suffix}"),
            PatternLevel::Capture(_) | PatternLevel::Any | PatternLevel::Rest(_) => "kitchen".to_owned(),
        });
        levels.collect::<Vec<_>>().join("/")
    }

    pub fn parse(text: &str) -> Result<Self, TopicError> {
        let (share, pattern) = split_share(text)?;
        if pattern.is_empty() {
            return Err(TopicError::Empty);
        }
        let mut levels: Vec<PatternLevel> = Vec::new();
        for part in pattern.split('/') {
            if matches!(levels.last(), Some(PatternLevel::Rest(_))) {
                return Err(TopicError::RestNotLast);
            }
            let level = parse_level(part)?;
            if let Some(name) = level.capture_name()
                && levels.iter().any(|earlier| earlier.capture_name() == Some(name))
            {
                return Err(TopicError::CaptureTwice { name: name.to_owned() });
            }
            levels.push(level);
        }
        let parts = levels.iter().map(|level| match level {
            PatternLevel::Literal(literal) => literal.as_str(),
            PatternLevel::Capture(_) | PatternLevel::Infix { .. } | PatternLevel::Any => "+",
            PatternLevel::Rest(_) => "#",
        });
        let filter = format!("{share}{}", parts.collect::<Vec<_>>().join("/"));
        check_text(&filter)?;
        Ok(Self { text: text.to_owned(), filter, levels })
    }

    /// Returns whether the filter begins with `$share/`. The broker then distributes the records among the
    /// group's clients, with no order between them.
    pub fn is_shared(&self) -> bool {
        self.filter.starts_with(SHARE)
    }

    /// Returns the filter without `$share/group/`, for a client that only monitors the topic. As a member of
    /// the shared subscription's group, that client would take records away from the other members.
    pub fn unshared_filter(&self) -> &str {
        if self.is_shared() { self.filter.splitn(3, '/').last().unwrap_or_default() } else { &self.filter }
    }

    pub fn capture_names(&self) -> impl Iterator<Item = &str> {
        self.levels.iter().filter_map(PatternLevel::capture_name)
    }

    /// Returns the captures of a topic name from left to right, or `None` if the pattern does not match.
    pub fn captures<'p, 't>(&'p self, topic: &'t str) -> Option<impl Iterator<Item = (&'p str, &'t str)>> {
        let mut parts = TopicLevels(Some(topic));
        let captured = move |level: &'p PatternLevel| {
            let part = if matches!(level, PatternLevel::Rest(_)) { parts.0 } else { parts.next() };
            Some((level.capture_name()?, level.captured(part.unwrap_or_default())?))
        };
        self.matches(topic).then(|| self.levels.iter().filter_map(captured))
    }

    pub fn matches(&self, topic: &str) -> bool {
        self.compare(topic) == TopicMatch::Pattern
    }

    /// Returns whether the MQTT filter matches this topic, so that a broker delivers it. The pattern may
    /// still reject it, if a level lacks the prefix or suffix around a capture.
    pub fn filter_matches(&self, topic: &str) -> bool {
        self.compare(topic) != TopicMatch::Nothing
    }

    /// Returns whether a subscription to this filter brings all records of the other one.
    pub fn contains(&self, other: &Self) -> bool {
        if self.is_shared() || other.is_shared() {
            return self.filter == other.filter;
        }
        if other.filter.starts_with('$') && !self.filter.starts_with('$') {
            return false;
        }
        let mut theirs = TopicLevels(Some(&other.filter));
        for ours in TopicLevels(Some(&self.filter)) {
            match (ours, theirs.next()) {
                ("#", _) => return true,
                (_, None | Some("#")) => return false,
                (_, Some(level)) if ours != "+" && ours != level => return false,
                _ => {}
            }
        }
        theirs.next().is_none()
    }

    /// Returns whether some topic matches both filters. A broker may deliver its records twice to one
    /// session.
    pub fn overlaps(&self, other: &Self) -> bool {
        let mut ours = self.levels.iter();
        let mut theirs = other.levels.iter();
        let mut first = true;
        loop {
            match (ours.next(), theirs.next()) {
                (None, None) => return true,
                // `#` also matches its parent level.
                (None, Some(level)) | (Some(level), None) => return matches!(level, PatternLevel::Rest(_)),
                (Some(PatternLevel::Literal(ours)), Some(PatternLevel::Literal(theirs)))
                    if ours == theirs => {}
                (Some(PatternLevel::Literal(_)), Some(PatternLevel::Literal(_))) => return false,
                // A wildcard in the first level does not match a name that begins with `$`.
                (Some(PatternLevel::Literal(name)), _) | (_, Some(PatternLevel::Literal(name)))
                    if first && name.starts_with('$') =>
                {
                    return false;
                }
                (Some(PatternLevel::Rest(_)), _) | (_, Some(PatternLevel::Rest(_))) => return true,
                _ => {}
            }
            first = false;
        }
    }

    fn compare(&self, topic: &str) -> TopicMatch {
        let mut found = TopicMatch::Pattern;
        let mut parts = TopicLevels(Some(topic));
        for (index, level) in self.levels.iter().enumerate() {
            let part = parts.next();
            let hidden = index == 0 && part.is_some_and(|part| part.starts_with('$'));
            match (level, part) {
                (PatternLevel::Rest(_), _) if !hidden => return found,
                (PatternLevel::Literal(literal), Some(part)) if literal == part => {}
                (PatternLevel::Capture(_) | PatternLevel::Any, Some(_)) if !hidden => {}
                (PatternLevel::Infix { .. }, Some(part)) if !hidden => {
                    if level.captured(part).is_none() {
                        found = TopicMatch::FilterOnly;
                    }
                }
                _ => return TopicMatch::Nothing,
            }
        }
        if parts.next().is_none() { found } else { TopicMatch::Nothing }
    }
}

/// Whether a topic name matches the whole pattern, only its MQTT filter, or neither.
#[derive(PartialEq)]
enum TopicMatch {
    Nothing,
    FilterOnly,
    Pattern,
}

impl PatternLevel {
    /// Removes the text around the capture from a level of a topic name.
    fn captured<'t>(&self, part: &'t str) -> Option<&'t str> {
        let Self::Infix { prefix, suffix, .. } = self else { return Some(part) };
        part.strip_prefix(prefix.as_str())?.strip_suffix(suffix.as_str()).filter(|rest| !rest.is_empty())
    }

    fn capture_name(&self) -> Option<&str> {
        match self {
            Self::Capture(name) | Self::Infix { name, .. } | Self::Rest(Some(name)) => Some(name),
            Self::Literal(_) | Self::Any | Self::Rest(None) => None,
        }
    }
}

impl TopicTemplate {
    pub fn parse(text: &str) -> Result<Self, TopicError> {
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((before, placeholder)) = rest.find(['{', '}']).and_then(|at| rest.split_at_checked(at))
        {
            let behind = placeholder.strip_prefix('{').ok_or(TopicError::Unclosed)?;
            let (name, after) = behind.split_once('}').ok_or(TopicError::Unclosed)?;
            let of_caller = CallerAddressPart::ALL.into_iter().find(|of_caller| of_caller.name() == name);
            let of_caller =
                of_caller.ok_or_else(|| TopicError::UnknownPlaceholder { name: name.to_owned() })?;
            parts.extend([TemplatePart::Literal(before.to_owned()), TemplatePart::Caller(of_caller)]);
            rest = after;
        }
        parts.push(TemplatePart::Literal(rest.to_owned()));
        parts.retain(|part| *part != TemplatePart::Literal(String::new()));
        let template = Self { text: text.to_owned(), parts };
        template.filled(|_| Some("x"))?;
        Ok(template)
    }

    /// Returns the topic for a record that `caller` sends. An id that contains a slash fills several levels.
    pub fn fill(&self, caller: Option<&Address>) -> Result<SmolStr, TopicError> {
        self.filled(|of_caller| {
            let caller = caller?;
            Some(match of_caller {
                CallerAddressPart::Id => caller.id(),
                CallerAddressPart::Type => caller.function_type().name(),
                CallerAddressPart::Namespace => caller.function_type().namespace(),
            })
        })
    }

    /// Returns whether a subscription to `pattern` may bring a topic of this template. It assumes that each
    /// placeholder fills one level.
    pub fn may_match(&self, pattern: &TopicPattern) -> bool {
        let levels = self.text.split('/').map(|level| if level.contains('{') { "+" } else { level });
        TopicPattern::parse(&levels.collect::<Vec<_>>().join("/")).is_ok_and(|own| own.overlaps(pattern))
    }

    /// Returns the template's placeholders from left to right.
    pub fn placeholders(&self) -> impl Iterator<Item = CallerAddressPart> {
        self.parts.iter().filter_map(|part| match part {
            TemplatePart::Caller(of_caller) => Some(*of_caller),
            TemplatePart::Literal(_) => None,
        })
    }

    fn filled<'a>(
        &'a self,
        value: impl Fn(CallerAddressPart) -> Option<&'a str>,
    ) -> Result<SmolStr, TopicError> {
        let mut topic = SmolStrBuilder::new();
        for part in &self.parts {
            topic.push_str(match part {
                TemplatePart::Literal(text) => text,
                TemplatePart::Caller(of_caller) => value(*of_caller).ok_or(TopicError::NoCaller)?,
            });
        }
        let topic = topic.finish();
        check_result_topic(&topic)?;
        Ok(topic)
    }
}

impl CallerAddressPart {
    const ALL: [Self; 3] = [Self::Id, Self::Type, Self::Namespace];

    /// The placeholder's name, without braces.
    pub fn name(self) -> &'static str {
        match self {
            Self::Id => "caller.id",
            Self::Type => "caller.type",
            Self::Namespace => "caller.namespace",
        }
    }
}

/// Iterates over the levels of a topic name. Faster than `split('/')`, which handles arbitrary characters.
struct TopicLevels<'t>(Option<&'t str>);

impl<'t> Iterator for TopicLevels<'t> {
    type Item = &'t str;

    fn next(&mut self) -> Option<&'t str> {
        let rest = self.0.take()?;
        let Some(at) = rest.bytes().position(|byte| byte == b'/') else {
            return Some(rest);
        };
        self.0 = rest.get(at + 1..);
        rest.get(..at)
    }
}

/// Checks that an egress may publish to this topic.
pub(crate) fn check_result_topic(topic: &str) -> Result<(), TopicError> {
    if is_url(topic) {
        return Err(TopicError::Url);
    }
    check_topic_name(topic)
}

/// Whether a topic is the URL of a web service. Such a URL is often a secret, and every subscriber of `#`
/// would learn it, so no egress publishes to it and no message quotes it.
pub fn is_url(topic: &str) -> bool {
    let begins_with =
        |scheme: &str| topic.get(..scheme.len()).is_some_and(|start| start.eq_ignore_ascii_case(scheme));
    begins_with("http://") || begins_with("https://")
}

/// Checks that records can be published to this topic.
pub fn check_topic_name(topic: &str) -> Result<(), TopicError> {
    // Fast path for short ASCII topics.
    let is_plain = |byte| matches!(byte, b' '..=b'~') && !matches!(byte, b'+' | b'#');
    if (1..TOPIC_SLASHES_MAX).contains(&topic.len()) && topic.bytes().all(is_plain) {
        return Ok(());
    }
    if topic.is_empty() {
        return Err(TopicError::Empty);
    }
    if topic.bytes().any(|byte| byte == b'+' || byte == b'#') {
        return Err(TopicError::WildcardInName);
    }
    check_text(topic)
}

/// Returns the first control character or Unicode non-character in `text`. MQTT allows a broker to close the
/// connection for these (1.5.4), and Mosquitto does so for both topics and properties.
pub fn refused_character(text: &str) -> Option<char> {
    // Fast path for printable ASCII.
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return None;
    }
    let is_refused = |character: &char| {
        let code = u32::from(*character);
        character.is_control() || matches!(code, 0xFDD0..=0xFDEF) || code & 0xFFFE == 0xFFFE
    };
    text.chars().find(is_refused)
}

/// A topic, pattern or template is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TopicError {
    #[error("a topic must not be empty")]
    Empty,
    #[error("a topic may have at most {TOPIC_BYTES_MAX} bytes, but this one has {bytes}")]
    TooLong { bytes: usize },
    #[error("a topic may have at most {TOPIC_SLASHES_MAX} slashes, but this one has {slashes}")]
    TooDeep { slashes: usize },
    #[error("a topic must not contain the control character or non-character U+{code:04X}")]
    Character { code: u32 },
    #[error("a topic to publish to must not contain a wildcard (`+`, `#`)")]
    WildcardInName,
    #[error("a topic must not be the URL of a web service, because subscribers would learn that URL")]
    Url,
    #[error("`#` or `{{name...}}` must be the last level")]
    RestNotLast,
    /// For example `a+` or `x#`.
    #[error("`{level}`: a wildcard must fill a whole level")]
    WildcardInLevel { level: String },
    /// For example `{a}-{b}`, `{id` or `}`.
    #[error("`{level}`: a level may have one capture of the form `{{name}}`")]
    CaptureInLevel { level: String },
    /// For example `{}` or `{a b}`.
    #[error("`{name}` is not a valid capture name: use a letter, then letters, digits, `_` or `-`")]
    CaptureName { name: String },
    #[error("the capture `{name}` occurs twice")]
    CaptureTwice { name: String },
    #[error("a shared subscription must have the form `$share/group/filter`")]
    Share,
    #[error("there is no placeholder `{{{name}}}`; there are {}", placeholders())]
    UnknownPlaceholder { name: String },
    #[error("a brace is unmatched")]
    Unclosed,
    #[error("the topic has a `caller` placeholder, but no function sent this record")]
    NoCaller,
}

fn split_share(text: &str) -> Result<(&str, &str), TopicError> {
    if text != "$share" && !text.starts_with(SHARE) {
        return Ok(("", text));
    }
    let (group, pattern) =
        text.strip_prefix(SHARE).and_then(|rest| rest.split_once('/')).ok_or(TopicError::Share)?;
    if group.is_empty() || group.contains(['+', '#', '{', '}']) || pattern.is_empty() {
        return Err(TopicError::Share);
    }
    let prefix_bytes = SHARE.len() + group.len() + 1;
    Ok(text.split_at_checked(prefix_bytes).unwrap_or(("", text)))
}

fn parse_level(part: &str) -> Result<PatternLevel, TopicError> {
    match part {
        "+" => Ok(PatternLevel::Any),
        "#" => Ok(PatternLevel::Rest(None)),
        _ if part.contains(['+', '#']) => Err(TopicError::WildcardInLevel { level: part.to_owned() }),
        _ if part.contains(['{', '}']) => parse_capture(part),
        _ => Ok(PatternLevel::Literal(part.to_owned())),
    }
}

fn parse_capture(part: &str) -> Result<PatternLevel, TopicError> {
    let is_name = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_' || letter == '-')
    };
    let malformed = || TopicError::CaptureInLevel { level: part.to_owned() };
    let (prefix, rest) = part.split_once('{').ok_or_else(malformed)?;
    let (name, suffix) = rest.split_once('}').ok_or_else(malformed)?;
    if [prefix, name, suffix].iter().any(|text| text.contains(['{', '}'])) {
        return Err(malformed());
    }
    let is_whole = prefix.is_empty() && suffix.is_empty();
    match name.strip_suffix("...") {
        Some(name) if is_whole && is_name(name) => Ok(PatternLevel::Rest(Some(name.to_owned()))),
        _ if !is_name(name) => Err(TopicError::CaptureName { name: name.to_owned() }),
        _ if is_whole => Ok(PatternLevel::Capture(name.to_owned())),
        _ => Ok(PatternLevel::Infix {
            prefix: prefix.to_owned(),
            name: name.to_owned(),
            suffix: suffix.to_owned(),
        }),
    }
}

fn check_text(topic: &str) -> Result<(), TopicError> {
    if topic.len() > TOPIC_BYTES_MAX {
        return Err(TopicError::TooLong { bytes: topic.len() });
    }
    let slashes = topic.bytes().filter(|byte| *byte == b'/').count();
    if slashes > TOPIC_SLASHES_MAX {
        return Err(TopicError::TooDeep { slashes });
    }
    refused_character(topic).map_or(Ok(()), |found| Err(TopicError::Character { code: found.into() }))
}

fn placeholders() -> String {
    CallerAddressPart::ALL.map(|of_caller| format!("`{{{}}}`", of_caller.name())).join(", ")
}

const SHARE: &str = "$share/";

#[cfg(test)]
mod tests;
