//! The parsed URL of an endpoint: `http`, `https`, `http+unix` or `https+unix`.

use std::fmt;
use std::path::PathBuf;

use http::uri::Authority;

use super::program::ProgramProcess;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Url {
    pub tls: bool,
    pub server: ServerAddress,
    /// The path and query for the request line. At least `/`.
    pub path: String,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ServerAddress {
    Tcp {
        /// Host name or address (IPv6 without brackets).
        host: String,
        /// 80 or 443 unless the URL says otherwise.
        port: u16,
    },
    /// A UNIX socket (`http+unix`, `https+unix`). Its path ends with the URL's first element that ends in
    /// `.sock`.
    Unix { path: PathBuf },
    /// The socket of a process that the node starts. The node's I/O layer chooses its path.
    Program(ProgramProcess),
}

impl Url {
    /// Parses a URL. The error is a message for the operator.
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        let (scheme, rest) = text.split_once("://").ok_or(UrlError::NoScheme)?;
        let (tls, is_unix) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (false, false),
            "https" => (true, false),
            "http+unix" => (false, true),
            "https+unix" => (true, true),
            _ => return Err(UrlError::Scheme(scheme.to_owned())),
        };
        if let Some(odd) = rest.chars().find(|c| !c.is_ascii_graphic() || "<>\"\\^`{|}".contains(*c)) {
            return Err(UrlError::Character(odd));
        }
        if rest.contains('#') {
            return Err(UrlError::Fragment);
        }
        if is_unix { Self::parse_unix(tls, rest) } else { Self::parse_tcp(tls, rest) }
    }

    pub fn from_process(process: ProgramProcess) -> Self {
        Self { tls: false, server: ServerAddress::Program(process), path: "/".to_owned() }
    }

    fn parse_unix(tls: bool, rest: &str) -> Result<Self, UrlError> {
        let path = format!("/{}", rest.trim_start_matches('/'));
        let end = path
            .match_indices(".sock")
            .map(|(at, found)| at + found.len())
            .find(|&end| path[end..].is_empty() || path[end..].starts_with(['/', '?']))
            .ok_or(UrlError::NoSocket)?;
        let (socket, path) = path.split_at(end);
        Ok(Self { tls, server: ServerAddress::Unix { path: socket.into() }, path: absolute(path) })
    }

    fn parse_tcp(tls: bool, rest: &str) -> Result<Self, UrlError> {
        let end = rest.find(['/', '?']).unwrap_or(rest.len());
        let (authority, path) = rest.split_at(end);
        let (host, port) = host_and_port(authority).map_err(|error| error.before_path(path))?;
        let server = ServerAddress::Tcp { host, port: port.unwrap_or(own_port(tls)) };
        Ok(Self { tls, server, path: absolute(path) })
    }

    /// Returns the `host` header. It omits the scheme's default port, and is `localhost` for a UNIX socket.
    pub fn host_header(&self) -> String {
        match &self.server {
            ServerAddress::Unix { .. } | ServerAddress::Program(_) => "localhost".to_owned(),
            ServerAddress::Tcp { host, port } => {
                let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
                if *port == own_port(self.tls) { host } else { format!("{host}:{port}") }
            }
        }
    }
}

/// Shows the URL without its query, which may have a key such as Azure's `?code=`.
impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls { "https" } else { "http" };
        let path = without_query(&self.path);
        match &self.server {
            ServerAddress::Tcp { .. } => write!(f, "{scheme}://{}{path}", self.host_header()),
            ServerAddress::Unix { path: socket } => write!(f, "{scheme}+unix://{}{path}", socket.display()),
            ServerAddress::Program(process) => write!(f, "`{process}`"),
        }
    }
}

/// Parses the part of a URL between `//` and its path. An IPv6 address loses its brackets.
pub fn host_and_port(text: &str) -> Result<(String, Option<u16>), UrlError> {
    if text.contains('@') {
        return Err(UrlError::Credentials);
    }
    let authority = Authority::try_from(text);
    let host = match authority.as_ref().map(Authority::host) {
        Ok(host) if !["", "[]"].contains(&host) => host,
        Err(_) if !text.is_empty() => return Err(UrlError::Host(text.to_owned())),
        _ => return Err(UrlError::NoHost),
    };

    // The library accepts `;` and `,`, but in a host they are typing errors.
    if !host.starts_with('[') && !is_host_name(host) {
        return Err(UrlError::Host(host.to_owned()));
    }

    // The library takes an invalid port for a missing one.
    let port = match &text[host.len()..] {
        "" => None,
        rest => Some(parse_port(rest.strip_prefix(':').ok_or(UrlError::AfterBracket)?)?),
    };
    Ok((host.trim_matches(['[', ']']).to_owned(), port))
}

fn is_host_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    text.split_terminator('.').all(|label| !label.is_empty() && label.bytes().all(is_allowed))
}

fn parse_port(text: &str) -> Result<u16, UrlError> {
    match text.parse() {
        Ok(port @ 1..) if !text.starts_with('+') => Ok(port),
        _ => Err(UrlError::Port(text.to_owned())),
    }
}

/// Returns a URL or a path up to its `?`.
pub fn without_query(text: &str) -> &str {
    text.split_once('?').map_or(text, |(before, _)| before)
}

fn own_port(tls: bool) -> u16 {
    if tls { 443 } else { 80 }
}

fn absolute(path: &str) -> String {
    if path.starts_with('/') { path.to_owned() } else { format!("/{path}") }
}

/// Why a text is not a valid URL.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    #[error("a URL must begin with a scheme such as `http://`")]
    NoScheme,
    #[error("`{0}` is not http, https, http+unix or https+unix")]
    Scheme(String),
    #[error("{0:?} is not allowed in a URL")]
    Character(char),
    #[error("a fragment (`#…`) is not allowed")]
    Fragment,
    #[error("no element of the path ends in `.sock`")]
    NoSocket,
    #[error("a URL must not contain user or password; send a header instead")]
    Credentials,
    #[error("only a port may follow `]`")]
    AfterBracket,
    #[error("the host is missing")]
    NoHost,
    #[error("`{0}` is not a valid host")]
    Host(String),
    #[error("`{0}` is not a valid port")]
    Port(String),
}

impl UrlError {
    /// Returns the error for a host and port that `path` follows. A password with a `/` ends them early, and
    /// must not be quoted as a port.
    pub fn before_path(self, path: &str) -> Self {
        if path.contains('@') && matches!(self, Self::Port(_) | Self::Host(_)) {
            Self::Credentials
        } else {
            self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tcp(tls: bool, host: &str, port: u16, path: &str) -> Url {
        Url { tls, server: ServerAddress::Tcp { host: host.into(), port }, path: path.into() }
    }

    #[test]
    fn urls_are_taken_apart() {
        let unix = |tls, socket: &str, path: &str| Url {
            tls,
            server: ServerAddress::Unix { path: socket.into() },
            path: path.into(),
        };
        for (text, expected) in [
            ("http://functions:8000/statefun", tcp(false, "functions", 8000, "/statefun")),
            ("HTTPS://example.org", tcp(true, "example.org", 443, "/")),
            ("http://my_pi-2.local./@a", tcp(false, "my_pi-2.local.", 80, "/@a")),
            ("http://[::1]:8000?a=b", tcp(false, "::1", 8000, "/?a=b")),
            ("http+unix:///run/greeter.sock/statefun", unix(false, "/run/greeter.sock", "/statefun")),
            ("https+unix://run/a.sock", unix(true, "/run/a.sock", "/")),
        ] {
            assert_eq!(Url::parse(text).unwrap(), expected, "{text}");
            let shown = Url { path: without_query(&expected.path).to_owned(), ..expected.clone() };
            assert_eq!(Url::parse(&expected.to_string()).unwrap(), shown, "{text} again");
        }
    }

    #[test]
    fn a_url_is_shown_without_its_query() {
        for text in ["https://a.example/api/f", "http+unix:///run/a.sock/f"] {
            assert_eq!(Url::parse(&format!("{text}?code=secret")).unwrap().to_string(), text);
        }
    }

    #[test]
    fn an_invalid_url_is_rejected() {
        for text in [
            "functions:8000",
            "ftp://x/",
            "http://",
            "http://:80/",
            "http://x:0/",
            "http://x:y/",
            "http://a@x/",
            "http://x/#y",
            "http://x/a b",
            "http://x/{name}",
            "http+unix:///run/greeter/statefun",
            "http://[::1]8/",
            "http://[::1/",
            "http://x:+80/",
            "http://a%20b/",
            "http://localhost;8001/",
            "http://192,168.1.5/",
            "http://a..local/",
        ] {
            assert!(Url::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_password_with_a_slash_is_not_quoted() {
        assert_eq!(Url::parse("http://user:s3/cret@localhost/x"), Err(UrlError::Credentials));
    }
}
