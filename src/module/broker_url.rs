//! The URL of a broker: `mqtt://host`, `mqtts://host:port`, `mqtt://[::1]:1883`, `mqtt://[fe80::1%eth0]`,
//! `wss://host/path`.

use std::net::Ipv6Addr;

use fogfun_core::remote::url::{UrlError, host_and_port};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BrokerUrl {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) tls: bool,
    /// The path and query of a URL with `ws://` or `wss://`.
    pub(crate) web_socket_path: Option<String>,
}

impl BrokerUrl {
    /// Parses a URL. The error is (message, help).
    pub(crate) fn parse(text: &str) -> Result<Self, (String, String)> {
        let Some((scheme, rest)) = text.split_once("://") else {
            let example = if text.contains(['/', ' ']) { "localhost" } else { text };
            return wrong(
                &format!("`{text}` is not a broker URL"),
                &format!("for example `mqtt://{example}`"),
            );
        };

        let unknown = |help: &str| wrong(&format!("unknown scheme `{scheme}://`"), help);
        let (tls, default_port) = match scheme {
            "mqtt" => (false, 1883),
            "mqtts" => (true, 8883),
            "ws" => (false, 80),
            "wss" => (true, 443),
            "tcp" => return unknown(&format!("did you mean `mqtt://{rest}`?")),
            "ssl" | "tls" => return unknown(&format!("did you mean `mqtts://{rest}`?")),
            _ => return unknown("use `mqtt://`, `mqtts://`, `ws://` or `wss://`"),
        };
        if let Some((second, _)) = rest.split_once("://")
            && second.bytes().all(|byte| byte.is_ascii_alphabetic())
        {
            return two_schemes(scheme, second);
        }

        let (rest, web_socket_path) = if scheme.starts_with("ws") { split_path(rest)? } else { (rest, None) };
        if rest.contains('@') {
            return Err(explain(rest, &UrlError::Credentials));
        }
        let authority = rest.strip_suffix('/').unwrap_or(rest);
        if authority.contains(['/', '?', '#']) {
            return wrong("a broker URL must end after the host and port", "remove the rest");
        }

        let path = web_socket_path.as_deref().unwrap_or_default();
        let (host, port) =
            host_and_port(authority).map_err(|error| explain(authority, &error.before_path(path)))?;
        if authority.starts_with('[') {
            check_ipv6(authority, &host)?;
        }
        Ok(Self { host, port: port.unwrap_or(default_port), tls, web_socket_path })
    }
}

/// The usual cause is a whole URL in the variable of the default address, `mqtt://${BROKER:-localhost}`.
fn two_schemes<T>(first: &str, second: &str) -> Result<T, (String, String)> {
    let remedy = if first == second {
        format!("leave out `{second}://` in the variable")
    } else {
        "write the whole URL as `address` in a document of kind `fogfun.mqtt.v1/broker`".to_owned()
    };
    wrong(
        &format!("the broker URL has two schemes: `{first}://{second}://`"),
        &format!("remove one; if a variable such as `BROKER` adds the second, {remedy}"),
    )
}

/// Splits a WebSocket URL into authority and path. The path must already be percent-encoded, because it is
/// sent unchanged in an HTTP request.
fn split_path(rest: &str) -> Result<(&str, Option<String>), (String, String)> {
    let (authority, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
    if path.contains(|letter: char| !letter.is_ascii_graphic() || letter == '#') {
        return wrong(
            "the path has a character that a URL must encode",
            "write a space as `%20`, and `#` as `%23`",
        );
    }
    Ok((authority, Some(path.to_owned())))
}

fn explain(authority: &str, error: &UrlError) -> (String, String) {
    let of_host = "write a host name in ASCII or an IP address, and a `:` before the port".to_owned();
    match error {
        UrlError::Credentials => (
            "a broker URL must not contain a user".to_owned(),
            "write `user: …` and `passwordFile: …` beside it, in module.yaml".to_owned(),
        ),
        UrlError::Port(_) => (error.to_string(), "a port is a number from 1 to 65535".to_owned()),
        UrlError::NoHost => ("`` is not a valid host".to_owned(), of_host),
        _ if authority.starts_with('[') || authority.matches(':').count() > 1 => bad_address(authority),
        _ => (error.to_string(), of_host),
    }
}

fn check_ipv6(authority: &str, host: &str) -> Result<(), (String, String)> {
    let (address, interface) = host.split_once('%').map_or((host, None), |(a, b)| (a, Some(b)));
    let address = address.parse::<Ipv6Addr>().map_err(|_| bad_address(authority))?;
    let is_named = interface.is_some_and(|name| {
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
    });
    if is_named != (address.is_unicast_link_local() || interface.is_some()) {
        let help = format!("append it to the address: `mqtt://[{address}%eth0]`");
        return Err((format!("the link-local address `{host}` needs its network interface"), help));
    }
    Ok(())
}

fn bad_address(authority: &str) -> (String, String) {
    (
        format!("`{authority}` is not a valid host and port"),
        "write one `:` before the port, and put an IPv6 address in brackets: `[::1]:1883`".to_owned(),
    )
}

fn wrong<T>(message: &str, help: &str) -> Result<T, (String, String)> {
    Err((message.to_owned(), help.to_owned()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_url_says_host_port_and_whether_tls() {
        for (text, host, port, tls) in [
            ("mqtt://broker", "broker", 1883, false),
            ("mqtts://broker/", "broker", 8883, true),
            ("mqtt://10.0.0.1:18830", "10.0.0.1", 18830, false),
            ("mqtts://[::1]", "::1", 8883, true),
            ("mqtt://[fd00::1]:1", "fd00::1", 1, false),
            ("mqtt://[fe80::1%wlan0]", "fe80::1%wlan0", 1883, false),
        ] {
            let host = host.to_owned();
            assert_eq!(
                BrokerUrl::parse(text),
                Ok(BrokerUrl { host, port, tls, web_socket_path: None }),
                "{text}"
            );
        }
        for (text, port, tls, path) in [
            ("ws://hub", 80, false, "/"),
            ("ws://hub:9001/mqtt", 9001, false, "/mqtt"),
            ("wss://hub/a/b?c=d@e", 443, true, "/a/b?c=d@e"),
            ("wss://hub/a?b=mqtt://c", 443, true, "/a?b=mqtt://c"),
        ] {
            let url = BrokerUrl { host: "hub".to_owned(), port, tls, web_socket_path: Some(path.to_owned()) };
            assert_eq!(BrokerUrl::parse(text), Ok(url), "{text}");
        }
        for (text, message) in [
            ("localhost", "`localhost` is not a broker URL"),
            ("http://a", "unknown scheme `http://`"),
            ("tcp://a", "unknown scheme `tcp://`"),
            ("ssl://a", "unknown scheme `ssl://`"),
            ("ws://a/b c", "the path has a character that a URL must encode"),
            ("ws://u@a/b", "a broker URL must not contain a user"),
            ("mqtt://u:p@a", "a broker URL must not contain a user"),
            ("ws://u:p/w@a/b", "a broker URL must not contain a user"),
            ("mqtt://localhost;1883", "`localhost;1883` is not a valid host"),
            ("mqtt://a/b", "a broker URL must end after the host and port"),
            ("mqtt://a:0", "`0` is not a valid port"),
            ("mqtt://a:+1", "`+1` is not a valid port"),
            ("mqtt://a:65536", "`65536` is not a valid port"),
            ("mqtt://a:", "`` is not a valid port"),
            ("mqtt://", "`` is not a valid host"),
            ("mqtt://a b", "`a b` is not a valid host"),
            ("mqtt://::1", "`::1` is not a valid host and port"),
            ("mqtt://[::1", "`[::1` is not a valid host and port"),
            ("mqtt://[a]", "`[a]` is not a valid host and port"),
            ("mqtt://[::1]x", "`[::1]x` is not a valid host and port"),
            ("mqtt://[fe80::1]", "the link-local address `fe80::1` needs its network interface"),
            ("mqtt://[fe80::1%]", "the link-local address `fe80::1%` needs its network interface"),
        ] {
            assert_eq!(BrokerUrl::parse(text).unwrap_err().0, message, "{text}");
        }
    }

    #[test]
    fn a_second_scheme_is_reported_with_advice_that_keeps_tls() {
        let (message, help) = BrokerUrl::parse("mqtt://mqtt://127.0.0.1:21001").unwrap_err();
        assert_eq!(message, "the broker URL has two schemes: `mqtt://mqtt://`");
        assert!(help.ends_with("leave out `mqtt://` in the variable"), "{help}");
        let (_, help) = BrokerUrl::parse("mqtt://mqtts://hub").unwrap_err();
        assert!(help.contains("write the whole URL as `address`"), "{help}");
    }

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn no_text_makes_it_panic(text in "\\PC{0,30}", rest in "[a:@/\\[\\]0-9]{0,20}") {
            let _ = BrokerUrl::parse(&text);
            let _ = BrokerUrl::parse(&format!("mqtt://{rest}"));
        }
    }
}
