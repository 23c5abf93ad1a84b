//! Redirects: resolves a `location` header, and decides whether the client follows it.

use fogfun_core::remote::call::{AttemptFailure, AttemptFailureKind};
use fogfun_core::remote::url::{ServerAddress, Url, UrlError};
use hyper::Response;
use hyper::header::LOCATION;

/// The target of a redirect from `url`, if the response is one. 301, 302, 307 and 308 keep method and body.
pub fn redirect<B>(url: &Url, response: &Response<B>) -> Option<Result<Url, AttemptFailure>> {
    let is_redirect = matches!(response.status().as_u16(), 301 | 302 | 307 | 308);
    if is_redirect { location(url, response) } else { None }
}

/// Resolves the `location` of a response to a request for `url`.
pub fn location<B>(url: &Url, response: &Response<B>) -> Option<Result<Url, AttemptFailure>> {
    let location = response.headers().get(LOCATION)?;
    let location = String::from_utf8_lossy(location.as_bytes());
    let malformed = |text| {
        AttemptFailure::new(AttemptFailureKind::BadResponse, format!("redirected to `{location}`: {text}"))
    };
    Some(target(url, &location).map_err(malformed))
}

/// Resolves `location` against `base`.
fn target(base: &Url, location: &str) -> Result<Url, RedirectRefusal> {
    let location = location.split('#').next().unwrap_or_default();
    let url = if let Some(rest) = location.strip_prefix("//") {
        let scheme = if base.tls { "https" } else { "http" };
        Url::parse(&format!("{scheme}://{rest}"))?
    } else if location.split(['/', '?']).next().is_some_and(|first| first.contains(':')) {
        Url::parse(location)?
    } else {
        // Validate the resolved path like that of any URL.
        let path = relative(&base.path, location);
        let checked = Url::parse(&format!("http://host{path}"))?;
        Url { path: checked.path, ..base.clone() }
    };
    if matches!(url.server, ServerAddress::Unix { .. } | ServerAddress::Program(_))
        && url.server != base.server
    {
        return Err(RedirectRefusal::UnixSocket);
    }
    if base.tls && !url.tls {
        return Err(RedirectRefusal::WithoutTls);
    }
    Ok(url)
}

fn relative(base: &str, location: &str) -> String {
    let path = base.split('?').next().unwrap_or_default();
    let directory = path.rfind('/').map_or("/", |end| path.get(..=end).unwrap_or_default());
    match location.chars().next() {
        None => base.to_owned(),
        Some('/') => location.to_owned(),
        Some('?') => format!("{path}{location}"),
        Some(_) => below(directory, location),
    }
}

/// Joins a directory, which ends with a slash, and a relative path that may begin with `./` or `../`.
fn below(directory: &str, mut location: &str) -> String {
    let mut directory = directory.strip_suffix('/').unwrap_or(directory);
    while let Some((step @ ("." | ".."), rest)) = location.split_once('/') {
        if step == ".." {
            directory = directory.rsplit_once('/').map_or("", |(parent, _)| parent);
        }
        location = rest;
    }
    format!("{directory}/{location}")
}

/// Why the client does not follow a redirect.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum RedirectRefusal {
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error("a server may not redirect to a UNIX socket")]
    UnixSocket,
    #[error("a redirect from https to http is not followed")]
    WithoutTls,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_are_resolved_against_where_they_came_from() {
        for (base, location, expected) in [
            ("http://a:1/b/c?d", "/e", "http://a:1/e"),
            ("http://a:1/b/c?d", "e?f#g", "http://a:1/b/e?f"),
            ("http://a:1/b/c/d", "./../e", "http://a:1/b/e"),
            ("http://a:1/b/c", "../../e", "http://a:1/e"),
            ("http://a:1/b/c?d", "?f", "http://a:1/b/c?f"),
            ("http://a:1/b/c?d", "", "http://a:1/b/c?d"),
            ("http://a:1/b", "//c/d", "http://c/d"),
            ("http://a:1/b", "https://c:2/d", "https://c:2/d"),
            ("http+unix:///a.sock/b", "/c", "http+unix:///a.sock/c"),
        ] {
            let base = Url::parse(base).unwrap();
            assert_eq!(target(&base, location), Ok(Url::parse(expected).unwrap()), "{location}");
        }
    }

    #[test]
    fn unsafe_redirects_are_refused() {
        for (base, location) in [
            ("https://a/", "http://a/"),
            ("http://a/", "http+unix:///a.sock/"),
            ("http+unix:///a.sock/", "http+unix:///b.sock/"),
            ("http://a/", "file:///etc/passwd"),
            ("http://a/", "/a b"),
        ] {
            assert!(target(&Url::parse(base).unwrap(), location).is_err(), "{location}");
        }
    }
}
