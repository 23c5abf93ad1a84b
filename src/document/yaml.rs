//! Parses YAML documents into trees that record the position of every key and value.
//!
//! - Trees are built from parser events without recursion, and are bounded by [`MODULE_DEPTH_MAX`],
//!   [`MODULE_NODES_MAX`] and [`MODULE_TEXT_BYTES_MAX`].
//! - Scalars stay text until a caller converts them. Unquoted `null`, `~` and an empty value are null.
//! - Aliases are copied, and count towards the bounds. A mapping's own keys override merged ones (`<<`).
//! - Duplicate keys, non-string keys and unsupported tags are errors. Indenting with a tab has its own
//!   message.
//! - A syntax error stops parsing, because the rest is unreliable. All other errors are collected.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use fogfun_core::limits::{MODULE_BYTES_MAX, MODULE_DEPTH_MAX, MODULE_NODES_MAX, MODULE_TEXT_BYTES_MAX};
use fogfun_core::value::text::{NotUtf8, SAVE_AS_UTF_8, check_no_nul};
use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, Tag};

use super::environment::{leading_variable, substitute};
use super::error::{ErrorCollector, Span, without_url_password};
use super::lookalikes;

#[derive(Debug, Clone, PartialEq)]
pub struct Yaml {
    pub place: Span,
    pub value: Value,
}

/// The content of a node. Scalars are untyped; the caller interprets them.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    /// Nothing, `~` or `null`.
    Null,
    /// Any other scalar, variables replaced.
    Text(String),
    Sequence(Vec<Yaml>),
    Mapping(Vec<MappingEntry>),
    /// A value that already has an error. Callers report no further errors for it.
    Broken,
}

#[derive(Debug, Clone, PartialEq)]
pub struct MappingEntry {
    pub key: String,
    pub key_place: Span,
    pub value: Yaml,
}

impl Yaml {
    /// The entries of a mapping; none for another value.
    pub fn entries(&self) -> &[MappingEntry] {
        if let Value::Mapping(entries) = &self.value { entries } else { &[] }
    }

    pub fn find(&self, key: &str) -> Option<&Self> {
        self.entries().iter().find(|entry| entry.key == key).map(|entry| &entry.value)
    }

    pub fn find_mut(&mut self, key: &str) -> Option<&mut Self> {
        let Value::Mapping(entries) = &mut self.value else { return None };
        entries.iter_mut().find(|entry| entry.key == key).map(|entry| &mut entry.value)
    }

    /// Removes a key from a mapping, and returns its entry.
    pub fn remove(&mut self, key: &str) -> Option<MappingEntry> {
        let Value::Mapping(entries) = &mut self.value else { return None };
        let index = entries.iter().position(|entry| entry.key == key)?;
        Some(entries.remove(index))
    }

    /// The entries of a document's `spec`, if that is a mapping.
    pub fn spec_mut(&mut self) -> Option<&mut Vec<MappingEntry>> {
        let Value::Mapping(parts) = &mut self.value else { return None };
        let spec = parts.iter_mut().find(|part| part.key == "spec")?;
        if let Value::Mapping(entries) = &mut spec.value.value { Some(entries) } else { None }
    }

    /// The items of the list under a key of a mapping; none if there is no such list.
    pub fn items_of(&self, key: &str) -> &[Self] {
        match self.find(key).map(|node| &node.value) {
            Some(Value::Sequence(items)) => items,
            _ => &[],
        }
    }

    pub fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The position for errors about the whole node. For a mapping, that is its first key.
    pub fn begin(&self) -> Span {
        self.entries().first().map_or(self.place, |entry| entry.key_place)
    }
}

impl Value {
    /// Describes the value for an error message.
    pub fn describe(&self) -> String {
        match self {
            Self::Null => "nothing".into(),
            Self::Text(text) => {
                let text = without_url_password(text);
                let mut shown: String = text.chars().take(40).collect();
                if shown.len() < text.len() {
                    shown.push('…');
                }
                format!("`{}`", shown.escape_debug().to_string().replace("\\\"", "\"").replace("\\'", "'"))
            }
            Self::Sequence(_) => "a list".into(),
            Self::Mapping(_) => "a mapping".into(),
            Self::Broken => "something wrong".into(),
        }
    }
}

/// Reads all non-empty documents. Without `environment`, variables are not substituted.
pub fn read(
    text: &str,
    environment: Option<&dyn Fn(&str) -> Option<String>>,
    errors: &mut ErrorCollector,
) -> Vec<Yaml> {
    if text.len() > MODULE_BYTES_MAX {
        let message = format!("the file is {} bytes long; the limit is {MODULE_BYTES_MAX}", text.len());
        errors.add(Span::NOWHERE, message, None);
        return Vec::new();
    }
    // The parser would take a NUL, as UTF-16 without a byte order mark has them, for the end of the file.
    if let Err(NotUtf8 { line }) = check_no_nul(text) {
        not_utf_8(Span { line, ..Span::NOWHERE }, errors);
        return Vec::new();
    }

    let mut builder = TreeBuilder {
        environment,
        errors,
        documents: Vec::new(),
        open: Vec::new(),
        anchors: BTreeMap::new(),
        read: SubtreeSize::default(),
        anchored: SubtreeSize::default(),
    };
    let mut parser = Parser::new_from_str(text);
    while let Some(event) = parser.next_event() {
        match event {
            Ok((event, span)) => {
                if builder.take(event, place_of(span)).is_err() {
                    return Vec::new();
                }
            }
            Err(error) => {
                syntax_error(text, &error, builder.errors);
                return Vec::new();
            }
        }
    }
    builder.documents
}

/// Parsing must stop. The reason is in the report.
struct ParseAborted;

struct TreeBuilder<'a> {
    environment: Option<&'a dyn Fn(&str) -> Option<String>>,
    errors: &'a mut ErrorCollector,
    documents: Vec<Yaml>,
    open: Vec<OpenCollection>,
    /// Anchored values and how large they are.
    anchors: BTreeMap<usize, Rc<(Yaml, SubtreeSize)>>,
    /// The size read so far, with aliases expanded.
    read: SubtreeSize,
    /// The size of the copies kept in `anchors`.
    anchored: SubtreeSize,
}

/// The size of a value, including its descendants.
#[derive(Clone, Copy, Default)]
struct SubtreeSize {
    nodes: usize,
    /// The bytes of all texts in it.
    bytes: usize,
}

impl SubtreeSize {
    fn from_text(text: &Value) -> Self {
        Self { nodes: 1, bytes: if let Value::Text(text) = text { text.len() } else { 0 } }
    }

    fn and(self, other: Self) -> Self {
        Self { nodes: self.nodes + other.nodes, bytes: self.bytes + other.bytes }
    }
}

/// A collection that is still being parsed.
struct OpenCollection {
    place: Span,
    anchor: usize,
    /// The size read before this collection began.
    read_before: SubtreeSize,
    collection: CollectionKind,
}

enum CollectionKind {
    Sequence(Vec<Yaml>),
    Mapping(OpenMapping),
}

#[derive(Default)]
struct OpenMapping {
    entries: Vec<MappingEntry>,
    /// The line of each key in `entries`, so that finding a duplicate needs no search.
    lines: BTreeMap<String, usize>,
    merges: Vec<Yaml>,
    /// The key whose value comes next. It has no text if it is invalid.
    key: Option<(Option<String>, Span)>,
}

impl TreeBuilder<'_> {
    fn take(&mut self, event: Event<'_>, place: Span) -> Result<(), ParseAborted> {
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                let is_key = self.awaits_key();
                let quoted = style != ScalarStyle::Plain || self.check_tag(tag.as_deref(), place);
                let value = self.scalar(&text, quoted, is_key, place);
                let size = SubtreeSize::from_text(&value);
                self.count(size, place)?;
                self.add(Yaml { place, value }, anchor, size)?;
            }
            Event::SequenceStart(anchor, tag) => {
                self.check_tag(tag.as_deref(), place);
                self.begin(CollectionKind::Sequence(Vec::new()), anchor, place)?;
            }
            Event::MappingStart(anchor, tag) => {
                self.check_tag(tag.as_deref(), place);
                self.begin(CollectionKind::Mapping(OpenMapping::default()), anchor, place)?;
            }
            Event::SequenceEnd | Event::MappingEnd => self.end()?,
            Event::Alias(anchor) => {
                let Some(anchored) = self.anchors.get(&anchor).cloned() else {
                    self.errors.add(place, "this alias refers to a value that contains it", None);
                    return Err(ParseAborted);
                };
                let (node, size) = &*anchored;
                self.count(*size, place)?;
                let node = Yaml { place: node.place, value: node.value.clone() };
                self.add(node, 0, *size)?;
            }
            Event::DocumentEnd => {
                self.anchors.clear();
                self.anchored = SubtreeSize::default();
            }
            _ => {}
        }
        Ok(())
    }

    fn count(&mut self, size: SubtreeSize, place: Span) -> Result<(), ParseAborted> {
        self.read = self.read.and(size);
        self.check_size(place)
    }

    fn check_size(&mut self, place: Span) -> Result<(), ParseAborted> {
        let held = self.read.and(self.anchored);
        let too_much = if held.nodes > MODULE_NODES_MAX {
            format!("{MODULE_NODES_MAX} values")
        } else if held.bytes > MODULE_TEXT_BYTES_MAX {
            format!("{MODULE_TEXT_BYTES_MAX} bytes of text")
        } else {
            return Ok(());
        };
        let message = format!("the file has more than {too_much}, with its aliases expanded");
        self.errors.add(place, message, None);
        Err(ParseAborted)
    }

    fn begin(&mut self, collection: CollectionKind, anchor: usize, place: Span) -> Result<(), ParseAborted> {
        if self.open.len() >= MODULE_DEPTH_MAX {
            too_deep(place, self.errors);
            return Err(ParseAborted);
        }
        let read_before = self.read;
        self.count(SubtreeSize { nodes: 1, bytes: 0 }, place)?;
        self.open.push(OpenCollection { place, anchor, read_before, collection });
        Ok(())
    }

    fn end(&mut self) -> Result<(), ParseAborted> {
        let Some(open) = self.open.pop() else { return Ok(()) };
        let value = match open.collection {
            CollectionKind::Sequence(items) => Value::Sequence(items),
            CollectionKind::Mapping(mapping) => Value::Mapping(self.merged(mapping)),
        };
        let node = Yaml { place: open.place, value };
        let size = SubtreeSize {
            nodes: self.read.nodes - open.read_before.nodes,
            bytes: self.read.bytes - open.read_before.bytes,
        };
        self.add(node, open.anchor, size)
    }

    /// Adds a finished value to its parent, or to the documents.
    fn add(&mut self, node: Yaml, anchor: usize, size: SubtreeSize) -> Result<(), ParseAborted> {
        if anchor > 0 {
            self.anchored = self.anchored.and(size);
            self.check_size(node.place)?;
            self.anchors.insert(anchor, Rc::new((node.clone(), size)));
        }
        let is_in_document = self.open.len() == 1;
        match self.open.last_mut().map(|open| &mut open.collection) {
            None if node.value == Value::Null => {}
            None => self.documents.push(node),
            Some(CollectionKind::Sequence(items)) => items.push(node),
            Some(CollectionKind::Mapping(OpenMapping { entries, lines, merges, key })) => match key.take() {
                None => *key = Some(key_of(node, self.errors)),
                Some((None, _)) => {}
                Some((Some(name), _)) if name == MERGE_KEY => merges.push(node),
                Some((Some(name), key_place)) => {
                    if let Some(first) = lines.get(&name) {
                        let message = format!("`{name}` appears twice");
                        let mut help = format!("the first is in line {first}");
                        if is_in_document {
                            help.push_str("; a line with only `---` must separate two documents");
                        }
                        self.errors.add(key_place, message, help);
                        return Ok(());
                    }
                    lines.insert(name.clone(), key_place.line);
                    entries.push(MappingEntry { key: name, key_place, value: node });
                }
            },
        }
        Ok(())
    }

    fn merged(&mut self, mapping: OpenMapping) -> Vec<MappingEntry> {
        let OpenMapping { mut entries, lines, merges, .. } = mapping;
        let mut keys: BTreeSet<String> = lines.into_keys().collect();

        for merge in merges {
            let sources = match merge.value {
                Value::Sequence(items) => items,
                _ => vec![merge],
            };
            for source in sources {
                match source.value {
                    Value::Mapping(others) => {
                        for other in others {
                            if keys.insert(other.key.clone()) {
                                entries.push(other);
                            }
                        }
                    }
                    Value::Broken => {}
                    other => {
                        let message = format!("`<<` merges mappings, not {}", other.describe());
                        self.errors.add(source.place, message, None);
                    }
                }
            }
        }
        entries
    }

    fn awaits_key(&self) -> bool {
        matches!(
            self.open.last(),
            Some(OpenCollection { collection: CollectionKind::Mapping(OpenMapping { key: None, .. }), .. })
        )
    }

    fn scalar(&mut self, text: &str, quoted: bool, is_key: bool, place: Span) -> Value {
        if !quoted && matches!(text, "" | "~" | "null" | "Null" | "NULL") {
            return Value::Null;
        }
        if text.contains(char::REPLACEMENT_CHARACTER) {
            not_utf_8(place, self.errors);
            return Value::Broken;
        }

        let pasted =
            if quoted { lookalikes::explain_value(text) } else { lookalikes::explain_plain_value(text) };
        if let Some((message, help)) = pasted {
            self.errors.warn(place, message, help);
        }
        let environment = match self.environment {
            Some(environment) if !is_key => environment,
            _ => return Value::Text(text.to_owned()),
        };
        if let Some(variable) = leading_variable(text) {
            self.errors.leading_variables.push((place, variable));
        }
        match substitute(text, environment) {
            Ok(text) => Value::Text(text),
            Err((message, help)) => {
                self.errors.add(place, message, help);
                Value::Broken
            }
        }
    }

    /// Returns whether the tag is `!!str`. Other core schema tags are ignored, and custom tags are reported.
    fn check_tag(&mut self, tag: Option<&Tag>, place: Span) -> bool {
        let Some(tag) = tag else { return false };
        if !tag.is_yaml_core_schema() {
            let message = format!("the tag `{tag}` is not supported");
            self.errors.add(place, message, "leave it out".to_owned());
        }
        tag.is_yaml_core_schema() && tag.suffix == "str"
    }
}

fn key_of(node: Yaml, errors: &mut ErrorCollector) -> (Option<String>, Span) {
    let place = node.place;
    match node.value {
        Value::Text(text) => (Some(text), place),
        Value::Broken => (None, place),
        other => {
            errors.add(place, format!("a key must be a string, not {}", other.describe()), None);
            (None, place)
        }
    }
}

fn not_utf_8(place: Span, errors: &mut ErrorCollector) {
    errors.add(place, "this line is not UTF-8", SAVE_AS_UTF_8.to_owned());
}

fn too_deep(place: Span, errors: &mut ErrorCollector) {
    errors.add(place, format!("nested more than {MODULE_DEPTH_MAX} levels deep"), None);
}

fn syntax_error(text: &str, error: &ScanError, errors: &mut ErrorCollector) {
    let marker = error.marker();
    let place = Span { line: marker.line(), column: marker.col() + 1, length: 1 };
    // Report the YAML scanner's own nesting limit as our depth error. The scanner reads brackets ahead of the
    // parser's events, so it can reach its higher limit first.
    if error.info().contains("recursion limit") {
        return too_deep(place, errors);
    }
    let indented_by_tab = |line: &str| line.trim_start_matches(' ').starts_with('\t');
    let tab = text
        .lines()
        .enumerate()
        .take(place.line + 1)
        .skip(place.line.saturating_sub(2))
        .find(|(_, line)| indented_by_tab(line));
    match tab {
        Some((index, line)) => {
            let place = Span {
                line: index + 1,
                column: line.chars().take_while(|character| *character == ' ').count() + 1,
                length: 1,
            };
            errors.add(place, "a tab indents this line", "YAML indents with spaces only".to_owned());
        }
        None => {
            let lines = text.lines().take(place.line).skip(place.line.saturating_sub(2));
            let help = lines.filter_map(needs_quotes).last();
            errors.add(place, format!("this is not YAML: {}", error.info()), help);
        }
    }
}

/// Returns help if an unquoted value in the line begins with a YAML indicator character.
fn needs_quotes(line: &str) -> Option<String> {
    let values = line.match_indices([':', '-']).map(|(at, _)| &line[at + 1..]);
    values.filter_map(|value| value.strip_prefix(' ')).find_map(|value| {
        let value = value.trim_start();
        let first = value.chars().next().filter(|first| "{%@`*&!".contains(*first))?;
        let rest = value.split_once('}').map_or("", |(_, rest)| rest);
        let is_mapping =
            first == '{' && !rest.starts_with(|next: char| !next.is_whitespace() && !",]}".contains(next));
        // A value that begins with `*` is probably a cron expression, so a space or a plain comma does not
        // end it.
        let ends: &[&str] = if first == '*' { &[", ", "}", " #"] } else { &[" ", ","] };
        let word = &value[..ends.iter().filter_map(|end| value.find(end)).min().unwrap_or(value.len())];
        let word = word.trim_end();
        (!is_mapping).then(|| quotes(word))
    })
}

/// Returns help that shows how to quote `text`.
pub fn quotes(text: &str) -> String {
    let first: String = text.chars().take(1).collect();
    format!("a string that begins with `{first}` needs quotes: `'{text}'`")
}

fn place_of(span: saphyr_parser::Span) -> Span {
    let start = span.start;
    let end = span.end;
    Span {
        line: start.line(),
        column: start.col() + 1,
        length: if start.line() == end.line() {
            end.col().saturating_sub(start.col())
        } else {
            // Mark to the end of the line. The report clamps the length.
            usize::MAX
        },
    }
}

const MERGE_KEY: &str = "<<";
