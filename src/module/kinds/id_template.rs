//! A target id that combines several captures of a topic: `id: "{room}/{sensor}"`.

use crate::module::error::{Report, help_or};
use crate::module::yaml::Yaml;
use crate::mqtt::config::{IdPart, IdSource, TopicPattern};

/// Parses literal text and capture names in braces, and reports mistakes.
pub(super) fn read(node: &Yaml, text: &str, pattern: Option<&TopicPattern>, report: &mut Report) -> IdSource {
    let Some(pattern) = pattern else { return IdSource::None };
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some((before, behind)) = rest.split_once('{') {
        let Some((name, behind)) = behind.split_once('}') else {
            report.add(node.place, format!("`{text}` has a brace that is not closed"), None);
            return IdSource::None;
        };
        if !pattern.capture_names().any(|capture| capture == name) {
            report_unknown_capture(node, name, pattern, report);
            return IdSource::None;
        }
        parts.extend([IdPart::Text(before.to_owned()), IdPart::Capture(name.to_owned())]);
        rest = behind;
    }
    parts.push(IdPart::Text(rest.to_owned()));
    parts.retain(|part| *part != IdPart::Text(String::new()));
    IdSource::Captures(parts)
}

pub(super) fn report_unknown_capture(node: &Yaml, name: &str, pattern: &TopicPattern, report: &mut Report) {
    let message = format!("the topic `{}` has no capture `{name}`", pattern.text);
    let names: Vec<&str> = pattern.capture_names().collect();
    let remedy = format!("write `{{{name}}}` as one level of the topic");
    report.add(node.place, message, help_or(name, &names, &remedy));
}
