//! The access check, which refuses cross-site requests and DNS rebinding.
//!
//! - Any site can make its visitor's browser send a request here. Browsers name that site in `origin` and
//!   `sec-fetch-site`.
//! - A site can point its own name at this board (DNS rebinding), which makes its page same-origin. So `host`
//!   must name this board.
//! - A request that changes something needs a token that only the node's own page can read.

use std::net::IpAddr;

use fogfun_core::value::credentials::is_same;
use fogfun_http::server::request::ErrorResponse;
use hyper::header::{HOST, HeaderMap, ORIGIN};
use hyper::{StatusCode, Uri};

/// The header that must carry the page's CSRF token in every request that changes something.
const TOKEN_HEADER: &str = "fogfun-token";
/// Domains that may follow the board's name in the `host` header. None of them can be registered on the
/// internet.
const DOMAINS_AT_HOME: [&str; 7] =
    ["local", "lan", "home", "home.arpa", "internal", "localdomain", "intranet"];

pub fn check(
    board: &str,
    token: &str,
    uri: &Uri,
    headers: &HeaderMap,
    is_change: bool,
) -> Result<(), ErrorResponse> {
    let forbidden = |text: String| Err(ErrorResponse::new(StatusCode::FORBIDDEN, text));

    let mut hosts = headers.get_all(HOST).iter();
    let host = match (hosts.next().map(|host| host.to_str()), hosts.next()) {
        (Some(Ok(host)), None) => host,
        _ => return forbidden("the request needs exactly one `host` header".to_owned()),
    };
    if !is_ours(host, board) {
        return forbidden(format!(
            "the page does not answer under the name `{host}`: use the board's IP address, `localhost` or \
             `{board}.local`"
        ));
    }

    let is_of_page = |origin: &str| {
        let of_host = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
        of_host.is_some_and(|origin| origin.eq_ignore_ascii_case(host))
    };
    let is_own = headers.get_all(ORIGIN).iter().all(|origin| origin.to_str().is_ok_and(is_of_page));
    // A link on another site may open the page, but not call the API.
    let is_page = !uri.path().starts_with("/v1/");
    let site = headers.get("sec-fetch-site").map_or("none".as_bytes(), |site| site.as_bytes());
    if !is_own || !is_page && !matches!(site, b"none" | b"same-origin") {
        return forbidden("requests from other websites are not allowed".to_owned());
    }

    let has_token =
        headers.get(TOKEN_HEADER).is_some_and(|given| is_same(given.as_bytes(), token.as_bytes()));
    if is_change && !has_token {
        return forbidden(format!(
            "a request that changes data needs the header `{TOKEN_HEADER}`: get it from `/v1/me` after each \
             start of the node"
        ));
    }
    Ok(())
}

/// `host` is a name or an IP address, with an optional port. An IP address cannot be rebound.
fn is_ours(host: &str, board: &str) -> bool {
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    };
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let own = board.to_ascii_lowercase();
    let is_at_home = |domain: &str| domain.is_empty() || DOMAINS_AT_HOME.contains(&domain);
    let behind = |own: &str| {
        name.strip_prefix(own).and_then(|rest| rest.strip_prefix('.').or(rest.is_empty().then_some("")))
    };
    name.parse::<IpAddr>().is_ok()
        || name == "localhost"
        || !own.is_empty()
            && (name == own || behind(own.split('.').next().unwrap_or_default()).is_some_and(is_at_home))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(uri: &str, headers: &[(&'static str, &str)], is_change: bool) -> u16 {
        let headers =
            headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        match check("cellar-pi", "secret", &uri.parse().unwrap(), &headers, is_change) {
            Ok(()) => 200,
            Err(refusal) => refusal.status.as_u16(),
        }
    }

    #[test]
    fn only_names_that_are_ours_are_answered() {
        for host in [
            "localhost:8094",
            "127.0.0.1",
            "[::1]:8094",
            "192.168.0.7:80",
            "cellar-pi",
            "Cellar-Pi.local:8094",
            "cellar-pi.home.arpa",
        ] {
            assert_eq!(status("/v1/now", &[("host", host)], false), 200, "{host}");
        }
        for host in [
            "evil.example",
            "cellar-pi.evil.example",
            "cellar-pizza",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "",
        ] {
            assert_eq!(status("/v1/now", &[("host", host)], false), 403, "{host}");
        }
        assert_eq!(status("/v1/now", &[], false), 403);
    }

    #[test]
    fn only_our_own_page_is_heard() {
        let host = ("host", "localhost:8094");
        let of = |origin| [host, ("origin", origin)];
        assert_eq!(status("/v1/now", &of("http://localhost:8094"), false), 200);
        for origin in
            ["http://localhost:3000", "https://evil.example", "null", "http://localhost:8094.evil.example"]
        {
            assert_eq!(status("/v1/now", &of(origin), false), 403, "{origin}");
        }
        assert_eq!(status("/v1/now", &[host, ("sec-fetch-site", "same-site")], false), 403);
        assert_eq!(status("/v1/now", &[host, ("sec-fetch-site", "cross-site")], false), 403);
        assert_eq!(status("/", &[host, ("sec-fetch-site", "cross-site")], false), 200, "a link leads here");
    }

    #[test]
    fn a_change_needs_the_token() {
        let host = ("host", "localhost");
        assert_eq!(status("/v1/state/a/b/c/d", &[host], true), 403);
        assert_eq!(status("/v1/state/a/b/c/d", &[host, ("fogfun-token", "secrex")], true), 403);
        assert_eq!(status("/v1/state/a/b/c/d", &[host, ("fogfun-token", "secret")], true), 200);
    }
}
