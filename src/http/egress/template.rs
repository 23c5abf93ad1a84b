//! A URL or a header value with placeholders.
//!
//! Invariant: what fills a placeholder stays text. In a URL it is percent-encoded and cannot be a segment
//! `.` or `..`, and in a header it cannot end the line. Scheme, host and port have no placeholders.
//! A parameter without a value leaves out its header, or its part of the query.

use std::fmt;

use fogfun_core::limits::HEADER_BYTES_MAX;
use fogfun_core::remote::url::{ServerAddress, Url, UrlError};
use fogfun_core::value::Address;
use fogfun_core::value::credentials::Secret;
use fogfun_core::value::percent::{encode_component, encode_path};
use fogfun_core::value::request::Parameter;
use hyper::header::HeaderValue;

/// A URL with placeholders in its path and query.
#[derive(Clone, Debug)]
pub struct UrlTemplate {
    /// The server, with the path `/`.
    root: Url,
    path: Template,
}

/// Text with placeholders. `Debug` does not show it, because it may contain a secret.
#[derive(Clone)]
pub struct Template(Vec<TemplatePart>);

#[derive(Clone, PartialEq)]
enum TemplatePart {
    Text(String),
    CallerId,
    CallerType,
    CallerNamespace,
    Value,
    IdempotencyKey,
    /// The content of the secret file with this index.
    File(usize),
    /// The record's parameter with this name.
    Named(String),
}

/// What the placeholders stand for in one request.
pub(super) struct PlaceholderValues<'a> {
    pub(super) caller: Option<&'a Address>,
    pub(super) value: &'a [u8],
    pub(super) key: &'a str,
    pub(super) files: &'a [Secret],
    pub(super) parameters: &'a [Parameter],
}

impl<'a> PlaceholderValues<'a> {
    fn parameter(&self, name: &str) -> Result<&'a Parameter, FillError> {
        let found = self.parameters.iter().find(|parameter| parameter.name == name);
        found.ok_or_else(|| FillError::NoParameter(name.to_owned()))
    }
}

impl UrlTemplate {
    /// Parses a URL. `add_file` returns the index for the path of a secret file. The error quotes no secret.
    pub fn parse(text: &str, add_file: &mut dyn FnMut(&str) -> usize) -> Result<Self, TemplateError> {
        let authority = text.find("://").map_or(0, |at| at + "://".len());
        let end = text[authority..].find(['/', '?']).map_or(text.len(), |at| authority + at);
        let (origin, path) = text.split_at(end);
        if text.starts_with("{file:") {
            return Err(TemplateError::FileAsHost);
        }
        if origin.contains('{') {
            return Err(TemplateError::PlaceholderInHost);
        }
        if !["http://", "https://"].iter().any(|scheme| origin.to_ascii_lowercase().starts_with(scheme)) {
            return Err(TemplateError::Scheme);
        }
        let root = Url::parse(origin)?;
        let slash = if path.starts_with('/') { "" } else { "/" };
        let path = Template::parse(&format!("{slash}{path}"), add_file)?;
        let literal = path.literals().collect::<Vec<_>>().join("x");
        Url::parse(&format!("{origin}{literal}"))?;
        check_segments(&literal)?;
        Ok(Self { root, path })
    }

    /// The scheme, host and port. They are all that `status`, the log and the page show of the URL.
    pub fn origin(&self) -> String {
        self.root.to_string().trim_end_matches('/').to_owned()
    }

    pub fn server(&self) -> &ServerAddress {
        &self.root.server
    }

    pub fn is_tls(&self) -> bool {
        self.root.tls
    }

    pub fn path(&self) -> &Template {
        &self.path
    }

    pub(super) fn fill(&self, filling: &PlaceholderValues<'_>) -> Result<Url, FillError> {
        let mut path = String::new();
        for part in &self.path.0 {
            let is_in_query = path.contains('?');
            match (part, part.fill(filling)?) {
                (TemplatePart::Text(text), _) => path.push_str(text),
                // An empty segment would name another resource.
                (TemplatePart::Named(name), None | Some([])) if !is_in_query => {
                    return Err(FillError::EmptySegment(name.clone()));
                }
                (_, None) => path.push(LEFT_OUT),
                // The secret of a webhook may be several segments of the path.
                (TemplatePart::File(_), Some(bytes)) if !is_in_query => path.extend(encode_path(bytes)),
                (_, Some(bytes)) => path.extend(encode_component(bytes)),
            }
        }
        let path = without_left_out(path);
        if path.len() > PATH_BYTES_MAX {
            return Err(FillError::UrlTooLong(path.len()));
        }
        check_segments(&path)?;
        Ok(Url { tls: self.root.tls, server: self.root.server.clone(), path })
    }
}

impl Template {
    /// Parses a header value. Braces are literal unless they enclose something like a placeholder's name.
    pub fn parse(text: &str, add_file: &mut dyn FnMut(&str) -> usize) -> Result<Self, TemplateError> {
        let mut parts = Vec::new();
        let mut literal = String::new();
        let mut rest = text;
        while let Some((before, behind)) = rest.split_once('{') {
            literal.push_str(before);
            let Some((name, after)) = behind.split_once('}').filter(|(name, _)| is_placeholder(name)) else {
                literal.push('{');
                rest = behind;
                continue;
            };
            parts.push(TemplatePart::Text(std::mem::take(&mut literal)));
            parts.push(TemplatePart::named(name, add_file)?);
            rest = after;
        }
        parts.push(TemplatePart::Text(literal + rest));
        Ok(Self(parts))
    }

    /// The texts before, between and behind the placeholders.
    pub fn literals(&self) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter_map(|part| if let TemplatePart::Text(text) = part { Some(text.as_str()) } else { None })
    }

    pub fn varies_by_record(&self) -> bool {
        let varies = [
            TemplatePart::CallerId,
            TemplatePart::CallerType,
            TemplatePart::CallerNamespace,
            TemplatePart::Value,
        ];
        self.0.iter().any(|part| varies.contains(part)) || self.names().next().is_some()
    }

    /// The names of the placeholders that a record's parameters fill.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter_map(|part| if let TemplatePart::Named(name) = part { Some(name.as_str()) } else { None })
    }

    /// Whether a named placeholder is treated as a secret, because its name or the name of its query
    /// parameter suggests one.
    pub(super) fn takes_secret(&self, placeholder: &str) -> bool {
        let fills_secret = |parts: &[TemplatePart]| match parts {
            [TemplatePart::Text(before), TemplatePart::Named(name)] if name == placeholder => {
                let parameter = before.rsplit(['?', '&']).next().and_then(|last| last.split_once('='));
                names_secret(name) || parameter.is_some_and(|(parameter, _)| names_secret(parameter))
            }
            _ => false,
        };
        self.0.windows(2).any(fills_secret)
    }

    /// The template with `x` in place of all that may be secret. It keeps what decides whether a record can
    /// fill it: the record's placeholders, and the `/`, `?` and `.` around them.
    pub fn shape(&self) -> String {
        let shape = |part: &TemplatePart| match part {
            TemplatePart::Text(text) => text.replace(|letter| !"/?.".contains(letter), "x"),
            TemplatePart::CallerId => "{caller.id}".to_owned(),
            TemplatePart::CallerType => "{caller.type}".to_owned(),
            TemplatePart::CallerNamespace => "{caller.namespace}".to_owned(),
            TemplatePart::Value => "{value}".to_owned(),
            TemplatePart::Named(name) => format!("{{{name}}}"),
            TemplatePart::IdempotencyKey | TemplatePart::File(_) => "x".to_owned(),
        };
        self.0.iter().map(shape).collect()
    }

    pub fn has_key(&self) -> bool {
        self.0.contains(&TemplatePart::IdempotencyKey)
    }

    /// Returns the value of a header, unless it is left out. The error is a sentence without its subject.
    pub(super) fn fill_header(
        &self,
        filling: &PlaceholderValues<'_>,
    ) -> Result<Option<HeaderValue>, FillError> {
        for name in self.names() {
            if !filling.parameter(name)?.is_secret {
                return Err(FillError::NoSecret(name.to_owned()));
            }
        }
        let mut bytes = Vec::new();
        for part in &self.0 {
            let Some(filled) = part.fill(filling)? else { return Ok(None) };
            bytes.extend_from_slice(filled);
        }
        if bytes.len() > HEADER_BYTES_MAX {
            return Err(FillError::HeaderTooLong(bytes.len()));
        }
        let mut value = HeaderValue::from_bytes(&bytes).map_err(|_| FillError::ControlCharacter)?;
        value.set_sensitive(true);
        Ok(Some(value))
    }
}

impl fmt::Debug for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<template>")
    }
}

impl TemplatePart {
    fn named(name: &str, add_file: &mut dyn FnMut(&str) -> usize) -> Result<Self, TemplateError> {
        match (name, name.strip_prefix(FILE)) {
            (_, Some(path)) => Ok(Self::File(add_file(path))),
            ("caller.id", _) => Ok(Self::CallerId),
            ("caller.type", _) => Ok(Self::CallerType),
            ("caller.namespace", _) => Ok(Self::CallerNamespace),
            ("value", _) => Ok(Self::Value),
            ("idempotencyKey", _) => Ok(Self::IdempotencyKey),
            // Reject `{id}` instead of treating it as a named parameter, because the user probably meant
            // `{caller.id}`.
            ("id", _) => Err(TemplateError::UnknownPlaceholder),
            _ if name.contains('.') => Err(TemplateError::UnknownPlaceholder),
            _ => Ok(Self::Named(name.to_owned())),
        }
    }

    /// Returns `None` for a parameter without a value.
    fn fill<'a>(&'a self, filling: &PlaceholderValues<'a>) -> Result<Option<&'a [u8]>, FillError> {
        let caller = filling.caller.ok_or(FillError::NoCaller);
        Ok(Some(match self {
            Self::Text(text) => text.as_bytes(),
            Self::CallerId => caller?.id().as_bytes(),
            Self::CallerType => caller?.function_type().name().as_bytes(),
            Self::CallerNamespace => caller?.function_type().namespace().as_bytes(),
            Self::Value => filling.value,
            Self::IdempotencyKey => filling.key.as_bytes(),
            Self::File(index) => filling.files[*index].0.as_bytes(),
            Self::Named(name) => match &filling.parameter(name)?.text {
                Some(Secret(text)) => text.as_bytes(),
                None => return Ok(None),
            },
        }))
    }
}

/// Whether a parameter of a query has a name that suggests a secret.
pub(super) fn names_secret(parameter: &str) -> bool {
    let name = parameter.to_ascii_lowercase();
    name == "p"
        || ["appid", "auth", "code", "key", "pass", "pw", "secret", "sig", "token"]
            .iter()
            .any(|it| name.contains(it))
}

fn is_placeholder(name: &str) -> bool {
    let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._".contains(&byte));
    name.starts_with(FILE) || is_word && name.starts_with(|first: char| !first.is_ascii_digit())
}

/// Removes the parts of the query that have the mark [`LEFT_OUT`].
fn without_left_out(path: String) -> String {
    if !path.contains(LEFT_OUT) {
        return path;
    }
    let Some((before, query)) = path.split_once('?') else { return path };
    let kept: Vec<_> = query.split('&').filter(|part| !part.contains(LEFT_OUT)).collect();
    if kept.is_empty() { before.to_owned() } else { format!("{before}?{}", kept.join("&")) }
}

/// Servers resolve `.` and `..` even if they are percent-encoded, so such an id would name another resource.
/// nginx decodes slashes before that, and servers on Windows treat a backslash as a slash.
fn check_segments(path: &str) -> Result<(), DotSegment> {
    let path = path.split('?').next().unwrap_or_default().replace("%2F", "/").replace("%5C", "/");
    if path.split('/').any(|segment| segment == "." || segment == "..") {
        return Err(DotSegment);
    }
    Ok(())
}

const FILE: &str = "file:";
/// Marks a parameter without a value. No URL has this character otherwise.
const LEFT_OUT: char = '\0';
const UNKNOWN_PLACEHOLDER: &str = "unknown placeholder: the valid ones are `{caller.id}`, `{caller.type}`, \
    `{caller.namespace}`, `{value}`, `{idempotencyKey}`, `{file:PATH}`, and names of your own, such as \
    `{page}`";
/// The longest path and query, in bytes. RFC 9110 asks servers to accept 8,000.
const PATH_BYTES_MAX: usize = 8_000;

/// Why a text is not a valid template.
#[derive(Debug, thiserror::Error)]
pub enum TemplateError {
    #[error("`{{file:…}}` cannot supply the host: keep only the path in the file, or use `${{VARIABLE}}`")]
    FileAsHost,
    #[error("a placeholder is allowed only in the path or the query, and not in the host")]
    PlaceholderInHost,
    #[error("a URL must begin with `http://` or `https://`")]
    Scheme,
    #[error("{UNKNOWN_PLACEHOLDER}")]
    UnknownPlaceholder,
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error(transparent)]
    DotSegment(#[from] DotSegment),
}

/// Why a record does not fit a template.
#[derive(Debug, thiserror::Error)]
pub enum FillError {
    #[error("`{{caller.…}}` needs a sender, but no function sent this record")]
    NoCaller,
    #[error("the record has no value for `{{{0}}}`")]
    NoParameter(String),
    #[error("`{0}` is part of the path, so it cannot be empty")]
    EmptySegment(String),
    #[error("`{0}` fills a header, so pass it as a secret")]
    NoSecret(String),
    #[error("the URL is {0} bytes long; the limit is {PATH_BYTES_MAX}")]
    UrlTooLong(usize),
    #[error("it is {0} bytes long; the limit is {HEADER_BYTES_MAX}")]
    HeaderTooLong(usize),
    #[error("the id or the value has a line break or another control character")]
    ControlCharacter,
    #[error(transparent)]
    DotSegment(#[from] DotSegment),
}

/// A path contains a `.` or `..` segment, so it would refer to a different resource.
#[derive(Debug, thiserror::Error)]
#[error("`.` and `..` cannot be a segment of a URL's path")]
pub struct DotSegment;

#[cfg(test)]
mod tests {
    use fogfun_core::value::{HttpRequest, TypeName};
    use proptest::prelude::*;

    use super::*;

    fn with_filling<T>(id: &str, value: &str, fill: impl FnOnce(&PlaceholderValues<'_>) -> T) -> T {
        let caller = Address::new(TypeName::from_static("home/door"), id).unwrap();
        let files = [Secret("1:a/b&c".to_owned())];
        let request = HttpRequest::default().with("own", value).with("none", ()).with_secret("token", value);
        let parameters = &request.parameters();
        fill(&PlaceholderValues {
            caller: Some(&caller),
            value: value.as_bytes(),
            key: "k-1",
            files: &files,
            parameters,
        })
    }

    fn url(template: &str, id: &str, value: &str) -> Result<String, String> {
        let template = UrlTemplate::parse(template, &mut |_| 0).map_err(|error| error.to_string())?;
        with_filling(id, value, |filling| template.fill(filling))
            .map(|url| format!("{}{}", template.origin(), url.path))
            .map_err(|error| error.to_string())
    }

    fn header(template: &str, id: &str) -> Result<Vec<u8>, String> {
        let template = Template::parse(template, &mut |_| 0).map_err(|error| error.to_string())?;
        with_filling(id, "", |filling| template.fill_header(filling))
            .map(|value| value.unwrap().as_bytes().to_vec())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn ids_and_values_are_percent_encoded() {
        let filled =
            url("http://h/{caller.namespace}/{caller.type}/{caller.id}?v={value}", "a/..b/ü?", "x&y=#");
        assert_eq!(filled.unwrap(), "http://h/home/door/a%2F..b%2F%C3%BC%3F?v=x%26y%3D%23");
        assert_eq!(url("https://h:8?k={idempotencyKey}", "a", "").unwrap(), "https://h:8/?k=k-1");
    }

    #[test]
    fn a_parameter_without_a_value_leaves_out_its_part_of_the_query_or_its_header() {
        assert_eq!(url("http://h/{own}?a={none}&b={token}", "a", "x&y").unwrap(), "http://h/x%26y?b=x%26y");
        assert_eq!(url("http://h/all?after={none}", "a", "").unwrap(), "http://h/all");
        assert_eq!(header("W/{none}", "a").unwrap_err(), "`none` fills a header, so pass it as a secret");
        let parameters = &HttpRequest::default().with_secret("tag", ()).parameters();
        let filling = PlaceholderValues { caller: None, value: b"", key: "", files: &[], parameters };
        assert_eq!(Template::parse("W/{tag}", &mut |_| 0).unwrap().fill_header(&filling).unwrap(), None);
    }

    #[test]
    fn a_missing_parameter_and_an_empty_segment_are_named() {
        assert_eq!(url("http://h/?p={page2}", "a", "").unwrap_err(), "the record has no value for `{page2}`");
        for template in ["http://h/users/{own}", "http://h/users/{none}"] {
            assert!(url(template, "a", "").unwrap_err().contains("cannot be empty"), "{template}");
        }
    }

    #[test]
    fn a_secret_may_be_several_segments_but_only_one_parameter() {
        let filled = url("http://h/bot{file:a/b}/send?p={file:a/b}", "a", "");
        assert_eq!(filled.unwrap(), "http://h/bot1:a/b%26c/send?p=1%3Aa%2Fb%26c");
    }

    #[test]
    fn an_id_cannot_climb_in_the_path() {
        for id in [".", "..", "../other", "a/../../b", "a/..", r"..\other"] {
            assert!(url("http://h/rooms/{caller.id}/state", id, "").is_err());
            assert!(url("http://h/rooms?id=/{caller.id}", id, "").is_ok());
        }
    }

    #[test]
    fn the_host_has_no_placeholder() {
        for template in ["http://{caller.id}/", "http://h{value}", "http://h:{value}/", "{value}://h/"] {
            assert!(url(template, "a", "1").unwrap_err().contains("not in the host"), "{template}");
        }
    }

    #[test]
    fn an_id_cannot_add_a_header() {
        assert!(header("{caller.id}", "a\r\nHost: other").unwrap_err().contains("line break"));
        assert_eq!(header("At {caller.id}", "Küche").unwrap(), "At Küche".as_bytes());
    }

    #[test]
    fn braces_of_json_are_literal_and_a_misspelt_placeholder_is_an_error() {
        assert_eq!(header(r#"{"id":"{caller.id}"}"#, "a").unwrap(), br#"{"id":"a"}"#);
        assert!(header("{caller.name}", "a").unwrap_err().contains("unknown placeholder"));
    }

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn no_id_or_value_changes_the_shape_of_a_url(id in "\\PC{1,20}", value in any::<String>()) {
            if let Ok(filled) = url("http://h/a/{caller.id}?v={value}{own}", &id, &value) {
                let url = Url::parse(&filled).unwrap();
                prop_assert_eq!(url.host_header(), "h");
                prop_assert_eq!(url.path.replace(|letter| !"/?&=#".contains(letter), ""), "//?=");
            }
        }
    }
}
