//! Reads typed values from a YAML mapping, and reports every mistake.
//!
//! The caller requests every key that it knows and then calls [`MappingReader::finish`], which reports the
//! others as unknown. An invalid value is reported and returned as `None`. The caller continues with a
//! default, so that one load finds as many errors as possible.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use fogfun_core::value::TypeName;

use super::error::{ErrorCollector, Span};
use super::suggest;
use super::yaml::{MappingEntry, Value, Yaml, quotes};

/// A mapping that is being read.
pub struct MappingReader<'n> {
    entries: &'n [MappingEntry],
    place: Span,
    what: &'static str,
    known: Vec<&'static str>,
    missing: Vec<(&'static str, &'static str)>,
}

/// How many unknown keys of one mapping are described. Each costs a search of the file and of the known keys.
const UNKNOWN_KEYS_MAX: usize = 10;

/// Returns the help for a key that is often written in the wrong place, or `None` for any other key.
pub type MisplacedKeyHint = fn(key: &str) -> Option<&'static str>;

impl<'n> MappingReader<'n> {
    /// The fields of `node`; `what` names the mapping in errors.
    pub fn new(node: &'n Yaml, what: &'static str, errors: &mut ErrorCollector) -> Option<Self> {
        let Value::Mapping(entries) = &node.value else {
            return expected(node.place, "a mapping", &node.value, errors);
        };
        Some(Self { entries, place: node.begin(), what, known: Vec::new(), missing: Vec::new() })
    }

    pub fn place(&self) -> Span {
        self.place
    }

    /// Returns the value of `key`, unless it is missing or null.
    pub fn optional(&mut self, key: &'static str) -> Option<&'n Yaml> {
        if !self.known.contains(&key) {
            self.known.push(key);
        }
        let entry = self.entries.iter().find(|entry| entry.key == key)?;
        (entry.value.value != Value::Null).then_some(&entry.value)
    }

    /// Reads an optional whole number.
    pub fn number<T: FromStr + PartialOrd + std::fmt::Display>(
        &mut self,
        key: &'static str,
        least: T,
        most: T,
        errors: &mut ErrorCollector,
    ) -> Option<T> {
        number(self.optional(key)?, least, most, errors)
    }

    /// Reads an optional duration.
    pub fn duration(
        &mut self,
        key: &'static str,
        least: Duration,
        most: Duration,
        errors: &mut ErrorCollector,
    ) -> Option<Duration> {
        duration(self.optional(key)?, least, most, errors)
    }

    /// Reads an optional word, and returns its meaning.
    pub fn one_of<T: Copy>(
        &mut self,
        key: &'static str,
        words: &[(&str, T)],
        errors: &mut ErrorCollector,
    ) -> Option<T> {
        word(self.optional(key)?, Some(key), words, errors)
    }

    /// Returns the value of `key`. If it is missing, [`finish`](Self::finish) reports that with `example`.
    pub fn required(&mut self, key: &'static str, example: &'static str) -> Option<&'n Yaml> {
        let found = self.optional(key);
        if found.is_none() {
            self.missing.push((key, example));
        }
        found
    }

    /// Accepts these keys without validating their values.
    pub fn skip(&mut self, keys: &[&'static str]) {
        self.known.extend(keys);
    }

    /// Returns whether the mapping has keys that have not been requested so far.
    pub fn has_others(&self) -> bool {
        self.others().next().is_some()
    }

    /// Returns the position of the key, as opposed to its value.
    pub fn key_place(&self, key: &str) -> Option<Span> {
        self.entries.iter().find(|entry| entry.key == key).map(|entry| entry.key_place)
    }

    /// Reports missing and unknown keys. A misspelt required key is reported only as unknown.
    pub fn finish(self, errors: &mut ErrorCollector) {
        self.reject_others(|_| None, errors);
    }

    /// Like [`finish`](Self::finish), but only warns of unknown keys, because StateFun ignores them.
    pub fn finish_leniently(self, hint: MisplacedKeyHint, errors: &mut ErrorCollector) {
        if !self.missing.is_empty() {
            // An unknown key may be the missing key, misspelt. Report it as an error, because warnings are
            // not shown if there are errors.
            self.reject_others(hint, errors);
            return;
        }
        for MappingEntry { key, key_place, .. } in self.others().take(UNKNOWN_KEYS_MAX) {
            let message =
                format!("unknown key `{key}` in {} is ignored, as in Stateful Functions", self.what);
            errors.warn(*key_place, message, self.help(key, hint));
        }
        if let Some(next) = self.others().nth(UNKNOWN_KEYS_MAX) {
            let message = format!("this and all further unknown keys in {} are ignored too", self.what);
            errors.warn(next.key_place, message, None);
        }
    }

    fn reject_others(&self, hint: MisplacedKeyHint, errors: &mut ErrorCollector) {
        let mut misspelt = Vec::new();
        for MappingEntry { key, key_place, .. } in self.others().take(UNKNOWN_KEYS_MAX) {
            let unused = self.known.iter().copied().filter(|known| self.key_place(known).is_none());
            misspelt.extend(suggest::nearest(key, unused));
            errors.add(*key_place, format!("unknown key `{key}` in {}", self.what), self.help(key, hint));
        }
        errors.omit(self.others().skip(UNKNOWN_KEYS_MAX).count());
        self.report_missing(&misspelt, errors);
    }

    /// The entries whose keys have not been requested so far.
    fn others(&self) -> impl Iterator<Item = &MappingEntry> {
        self.entries.iter().filter(|entry| !self.known.contains(&entry.key.as_str()))
    }

    fn help(&self, key: &str, hint: MisplacedKeyHint) -> String {
        match hint(key) {
            Some(help) => help.to_owned(),
            None => suggest::help(key, self.known.iter().copied()),
        }
    }

    fn report_missing(&self, misspelt: &[&str], errors: &mut ErrorCollector) {
        for (key, example) in &self.missing {
            if let Some(place) = self.key_place(key) {
                errors.add(place, format!("`{key}` has no value"), format!("for example `{key}: {example}`"));
            } else if !misspelt.contains(key) {
                let message = format!("{} is missing `{key}`", self.what);
                errors.add(self.place, message, format!("for example `{key}: {example}`"));
            }
        }
    }
}

pub fn items<'n>(node: &'n Yaml, errors: &mut ErrorCollector) -> Option<&'n [Yaml]> {
    match &node.value {
        Value::Sequence(items) => Some(items),
        other => expected(node.place, "a list", other, errors),
    }
}

/// Reads a non-empty string.
pub fn text<'n>(node: &'n Yaml, errors: &mut ErrorCollector) -> Option<&'n str> {
    match &node.value {
        Value::Text(text) if text.is_empty() => {
            errors.reject(node.place, "this value must not be empty", None)
        }
        Value::Text(text) if text.contains('\0') => {
            errors.reject(node.place, "this value must not contain a NUL character", None)
        }
        Value::Text(text) => Some(text),
        other => {
            // YAML reads an unquoted `{name}` as a mapping.
            if let [MappingEntry { key, value: Yaml { value: Value::Null, .. }, .. }] = node.entries() {
                let message = format!("expected a string, found {}", other.describe());
                return errors.reject(node.place, message, quotes(&format!("{{{key}}}")));
            }
            expected(node.place, "a string", other, errors)
        }
    }
}

/// A path, relative to the directory of the file that names it.
pub fn path(node: &Yaml, errors: &mut ErrorCollector) -> Option<PathBuf> {
    text(node, errors).map(|text| errors.beside(text))
}

/// A name with its namespace: `example/fridge`.
pub fn type_name(node: &Yaml, errors: &mut ErrorCollector) -> Option<TypeName> {
    let text = text(node, errors)?;
    let help = || "for example `example/fridge`".to_owned();
    TypeName::parse(text).map_err(|error| errors.add(node.place, error.to_string(), help())).ok()
}

pub fn boolean(node: &Yaml, errors: &mut ErrorCollector) -> Option<bool> {
    one_of(node, &[("true", true), ("false", false)], errors)
}

pub fn one_of<T: Copy>(node: &Yaml, words: &[(&str, T)], errors: &mut ErrorCollector) -> Option<T> {
    word(node, None, words, errors)
}

/// Reads one of `words`. An error in an application's wiring shows no line of YAML, so it names the `key`.
fn word<T: Copy>(
    node: &Yaml,
    key: Option<&str>,
    words: &[(&str, T)],
    errors: &mut ErrorCollector,
) -> Option<T> {
    if let Some((_, meaning)) = words.iter().find(|(word, _)| node.text() == Some(*word)) {
        return Some(*meaning);
    }
    let all: Vec<String> = words.iter().map(|(word, _)| format!("`{word}`")).collect();
    let all = match key {
        Some(key) if errors.is_wiring(node.place) => format!("{} for `{key}`", all.join(" or ")),
        _ => all.join(" or "),
    };
    let Value::Text(text) = &node.value else {
        return expected(node.place, &all, &node.value, errors);
    };
    let near = suggest::nearest(text, words.iter().map(|(word, _)| *word));
    let message = format!("expected {all}, found {}", node.value.describe());
    errors.reject(node.place, message, near.map(|near| format!("did you mean `{near}`?")))
}

/// A whole number from `least` to `most`.
pub fn number<T>(node: &Yaml, least: T, most: T, errors: &mut ErrorCollector) -> Option<T>
where
    T: FromStr + PartialOrd + std::fmt::Display,
{
    if let Value::Text(text) = &node.value
        && text.bytes().all(|byte| byte.is_ascii_digit())
        && let Ok(number) = text.parse::<T>()
        && least <= number
        && number <= most
    {
        return Some(number);
    }
    expected(node.place, &format!("a whole number from {least} to {most}"), &node.value, errors)
}

/// A duration as StateFun writes it, from `least` to `most`.
pub fn duration(
    node: &Yaml,
    least: Duration,
    most: Duration,
    errors: &mut ErrorCollector,
) -> Option<Duration> {
    let text = text(node, errors)?;
    let Some(duration) = parse_duration(text) else {
        let message = format!("expected a duration, found {}", node.value.describe());
        let help =
            "a whole number and a unit: `100 ms`, `30 s`, `5 min`, `12 h`, `7 d`; without unit, milliseconds";
        return errors.reject(node.place, message, help.to_owned());
    };
    if duration < least || duration > most {
        let message =
            format!("expected a duration from {least:?} to {most:?}, found {}", node.value.describe());
        let lacks_unit = !duration.is_zero() && text.trim().bytes().all(|byte| byte.is_ascii_digit());
        let help = "a number without a unit means milliseconds; add a unit such as `s`, `min` or `h`";
        return errors.reject(node.place, message, lacks_unit.then(|| help.to_owned()));
    }
    Some(duration)
}

/// Reports a value of the wrong kind, unless it has been reported as broken. Returns `None` for that value.
pub fn expected<T>(place: Span, wanted: &str, found: &Value, errors: &mut ErrorCollector) -> Option<T> {
    if *found != Value::Broken {
        errors.add(place, format!("expected {wanted}, found {}", found.describe()), None);
    }
    None
}

/// Parses digits and an optional unit, ignoring case and surrounding spaces. The default unit is
/// milliseconds.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.trim();
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at_checked(digits)?;
    let number: u64 = number.parse().ok()?;
    let unit = unit.trim().to_lowercase();
    let unit = unit.strip_suffix('s').filter(|rest| rest.len() > 1 && *rest != "m").unwrap_or(&unit);
    match unit {
        "d" | "day" => number.checked_mul(86_400).map(Duration::from_secs),
        "h" | "hour" => number.checked_mul(3_600).map(Duration::from_secs),
        "m" | "min" | "minute" => number.checked_mul(60).map(Duration::from_secs),
        "s" | "sec" | "second" => Some(Duration::from_secs(number)),
        "" | "ms" | "milli" | "millisecond" => Some(Duration::from_millis(number)),
        "µs" | "µ" | "micro" | "microsecond" => Some(Duration::from_micros(number)),
        "ns" | "nano" | "nanosecond" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_statefuns() {
        for (text, milliseconds) in [
            ("100", 100),
            ("100ms", 100),
            (" 2 min ", 120_000),
            ("2m", 120_000),
            ("2 Minutes", 120_000),
            ("1 s", 1_000),
            ("3 secs", 3_000),
            ("3 seconds", 3_000),
            ("1h", 3_600_000),
            ("2 hours", 7_200_000),
            ("7d", 604_800_000),
            ("7 days", 604_800_000),
            ("5000 µs", 5),
            ("5000 micros", 5),
            ("7000000ns", 7),
            ("4 millis", 4),
        ] {
            assert_eq!(parse_duration(text), Some(Duration::from_millis(milliseconds)), "{text}");
        }
        for text in ["", "s", "1.5 s", "-1 s", "1 week", "1 s s", "99999999999999999999", "1 ss"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
        assert_eq!(parse_duration(&format!("{} d", u64::MAX)), None);
    }
}
