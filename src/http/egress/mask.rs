//! Keeps secrets out of the texts that quote a server's answer.
//!
//! A server may echo the URL or a header, with its punctuation escaped in any way. So the mask hides each
//! secret as a whole, and also each of its longer runs of letters and digits.
//!
//! Those runs have four or more characters. The secrets are the content of each `{file:…}`, a record's
//! `secrets`, and the values of all headers except `Content-Type` and `Accept`. In the path and the query
//! they are whatever came from a variable, each part of 16 or more characters, and the values of parameters
//! with names such as `p`, `password`, `token` and `key`, also if a record fills those.

use std::borrow::Cow;

use fogfun_core::value::credentials::Secret;
use fogfun_core::value::percent::percent_encoded;

use super::template::{Template, names_secret};

/// The texts that an egress never shows.
#[derive(Clone)]
pub struct SecretMask(Vec<String>);

impl SecretMask {
    pub fn new<'a>(secrets: impl Iterator<Item = &'a Secret>) -> Self {
        let mut hidden = Vec::new();
        for Secret(secret) in secrets {
            let encoded = percent_encoded(secret);
            let runs = secret.split(|letter: char| !letter.is_ascii_alphanumeric());
            let all = runs.chain([secret.as_str(), &encoded]);
            hidden.extend(all.filter(|text| is_worth_hiding(text)).map(str::to_owned));
        }
        Self(hidden)
    }

    /// Returns a mask that also hides the secrets of one record.
    pub fn with<'a>(&self, secrets: impl Iterator<Item = &'a Secret>) -> Cow<'_, Self> {
        let Self(mut hidden) = Self::new(secrets);
        if hidden.is_empty() {
            return Cow::Borrowed(self);
        }
        hidden.extend_from_slice(&self.0);
        Cow::Owned(Self(hidden))
    }

    /// Returns the beginning of `text` on one line, with `***` in place of each secret.
    pub fn quote(&self, text: &str) -> String {
        let mut is_hidden = vec![false; text.len()];
        for (at, found) in self.0.iter().flat_map(|secret| text.match_indices(secret.as_str())) {
            is_hidden[at..at + found.len()].fill(true);
        }
        let mut masked = String::new();
        for (at, letter) in text.char_indices() {
            match (is_hidden[at], at > 0 && is_hidden[at - 1]) {
                (true, true) => {}
                (true, false) => masked.push_str("***"),
                (false, _) => masked.push(if letter.is_control() { ' ' } else { letter }),
            }
        }
        let mut line = masked.split_whitespace().collect::<Vec<_>>().join(" ");
        if line.len() > QUOTE_BYTES_MAX {
            line.truncate(line.floor_char_boundary(QUOTE_BYTES_MAX));
            line.push('…');
        }
        line
    }
}

/// Finds what may be secret in the literal text of a URL's path and of header values. `variables` has the
/// values of the environment variables that `module.yaml` uses.
pub fn secrets_in<'a>(
    path: &'a Template,
    headers: impl Iterator<Item = &'a Template>,
    variables: &'a [String],
) -> Vec<Secret> {
    let mut secrets: Vec<&str> = headers.flat_map(Template::literals).map(str::trim).collect();
    for literal in path.literals() {
        secrets.extend(literal.split(['/', '?', '&', '=']).filter(|word| word.len() >= RANDOM_BYTES_MIN));
        let parameters = literal.split(['?', '&']).filter_map(|parameter| parameter.split_once('='));
        secrets.extend(parameters.filter(|(name, _)| names_secret(name)).map(|(_, value)| value));
        secrets.extend(variables.iter().map(|value| without_origin(value)).filter(|it| literal.contains(it)));
    }
    secrets.into_iter().map(|secret| Secret(secret.to_owned())).collect()
}

fn is_worth_hiding(text: &str) -> bool {
    text.len() >= HIDDEN_BYTES_MIN && !["Basic", "Bearer", "Token"].contains(&text)
}

/// Strips the scheme and host, which are not secret, from an environment variable's value if that is a URL.
fn without_origin(value: &str) -> &str {
    match value.split_once("://") {
        Some((_, rest)) => rest.find(['/', '?']).map_or("", |at| &rest[at..]),
        None => value,
    }
}

/// Hiding a shorter text would garble ordinary words, and such a text protects nothing.
const HIDDEN_BYTES_MIN: usize = 4;
/// A path segment or query parameter of at least this length is masked, because it may be a token. Chosen:
/// longer than most words.
const RANDOM_BYTES_MIN: usize = 16;
/// The longest quote, in bytes. Chosen: InfluxDB's error message for a type conflict fits.
const QUOTE_BYTES_MAX: usize = 300;

#[cfg(test)]
mod tests {
    use super::*;

    fn mask(path: &str, header: &str, variables: &[&str]) -> SecretMask {
        let [path, header] = [path, header].map(|text| Template::parse(text, &mut |_| 0).unwrap());
        let variables: Vec<_> = variables.iter().map(|&value| value.to_owned()).collect();
        SecretMask::new(secrets_in(&path, [&header].into_iter(), &variables).iter())
    }

    #[test]
    fn an_echoed_secret_is_hidden_however_it_is_escaped() {
        let mask = mask("/", "Bearer abcd/efgh+ijkl", &[]);
        assert_eq!(mask.quote("bad Bearer abcd/efgh+ijkl!"), "bad ***!");
        assert_eq!(mask.quote(r"abcd\/efgh%2bijkl"), r"***\/***%2b***");
    }

    #[test]
    fn a_url_keeps_its_ordinary_words() {
        let path = "/write/hook1/0123456789abcdef?db=home&p=geheim";
        let quoted = mask(path, "", &["hook1", "http://host:1"]).quote(path);
        assert_eq!(quoted, "/write/***/***?db=home&p=***");
    }

    #[test]
    fn a_url_from_a_variable_is_secret_behind_its_host() {
        assert_eq!(
            mask("/T123/B456", "", &["https://host/T123/B456"]).quote("host: no T123"),
            "host: no ***"
        );
    }

    #[test]
    fn a_quote_is_one_short_line_and_cuts_no_secret_in_two() {
        let text = format!("a\n\x1b b{}topsecret", "ü".repeat(146));
        let quoted = mask("/", "topsecret", &[]).quote(&text);
        assert!(quoted.starts_with("a bü") && quoted.ends_with("ü***"), "{quoted}");
        assert!(mask("/", "", &[]).quote(&text.repeat(2)).ends_with('…'));
    }
}
