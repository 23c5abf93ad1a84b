//! The settings of an HTTP egress, from `module.yaml`.

use std::path::PathBuf;
use std::time::Duration;

use fogfun_core::connector::format::PayloadFormat;
use fogfun_core::value::TypeName;
use fogfun_core::value::credentials::{Secret, TlsFiles};
use hyper::Method;
use hyper::header::HeaderName;

use super::meaning::ResponseRules;
use super::places::InFlightLimit;
use super::template::{Template, UrlTemplate};

/// The settings of one `fogfun.http.v1/egress`. `Debug` shows no path, query or header value.
#[derive(Clone, Debug)]
pub struct EgressConfig {
    pub name: TypeName,
    pub url: UrlTemplate,
    pub method: Method,
    pub format: BodyFormat,
    pub headers: Vec<(HeaderName, Template)>,
    /// The names of the headers as the module writes them.
    pub header_names: Vec<String>,
    pub meaning: ResponseRules,
    /// Whether functions may send questions to this egress, and get the server's responses as answers.
    pub answers: bool,
    /// The age at which a waiting result becomes a dead letter.
    pub give_up_after: Option<Duration>,
    /// The least time between the starts of two requests; zero without `rate`.
    pub spacing: Duration,
    /// The longest time from the start of a request to the status of its answer, if the module sets one.
    pub timeout: Option<Duration>,
    pub places: InFlightLimit,
    pub tls: TlsFiles,
    /// The files that the placeholders `{file:…}` refer to. The host's I/O code reads them, not the
    /// connector.
    pub secret_files: Vec<PathBuf>,
    /// The parts of the URL and the headers that may be secret, apart from those in files.
    pub secrets: Vec<Secret>,
}

impl EgressConfig {
    /// Whether the URL or a header depends on the sender or the value.
    pub fn varies_by_record(&self) -> bool {
        self.templates().any(Template::varies_by_record)
    }

    /// The `timeout` for a result. Without that key, a question may use all the time that it has left.
    pub fn result_timeout(&self) -> Duration {
        self.timeout.unwrap_or(RESULT_TIMEOUT)
    }

    /// Checks that a secret file's content is one short line. The error's text is worded to follow the file's
    /// name.
    pub fn check_secret(text: &str) -> Result<(), InvalidSecret> {
        if text.len() > SECRET_BYTES_MAX || text.contains(char::is_control) {
            return Err(InvalidSecret);
        }
        Ok(())
    }

    pub fn templates(&self) -> impl Iterator<Item = &Template> {
        std::iter::once(self.url.path()).chain(self.headers.iter().map(|(_, value)| value))
    }
}

/// How a value becomes the body of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyFormat {
    /// One value in each request.
    Single(PayloadFormat),
    /// One JSON object in each request, as the fields of a form.
    Form,
    /// Many values in each request, as the lines of InfluxDB's line protocol.
    Influx,
}

impl BodyFormat {
    /// Each format with its name in `module.yaml`. Stored records use the same names.
    pub const ALL: [(&str, Self); 6] = [
        ("raw", Self::Single(PayloadFormat::Raw)),
        ("text", Self::Single(PayloadFormat::Text)),
        ("json", Self::Single(PayloadFormat::Json)),
        ("number", Self::Single(PayloadFormat::Number)),
        ("form", Self::Form),
        ("influx", Self::Influx),
    ];

    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(_, format)| *format == self).map_or("", |(name, _)| name)
    }

    pub(super) fn content_type(self) -> &'static str {
        match self {
            Self::Single(PayloadFormat::Raw) => "application/octet-stream",
            Self::Single(PayloadFormat::Json) => "application/json",
            Self::Form => "application/x-www-form-urlencoded",
            Self::Single(PayloadFormat::Text | PayloadFormat::Number) | Self::Influx => {
                "text/plain; charset=utf-8"
            }
        }
    }
}

const RESULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest secret in a file, in bytes. It leaves room in a header for a word such as `Bearer`.
const SECRET_BYTES_MAX: usize = 4_000;
const _: () = assert!(SECRET_BYTES_MAX < fogfun_core::limits::HEADER_BYTES_MAX);

/// A secret file does not fit into a URL or a header.
#[derive(Debug, thiserror::Error)]
#[error("is not one line of at most 4,000 bytes: remove empty lines and tabs")]
pub struct InvalidSecret;
