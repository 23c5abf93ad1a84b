//! What the HTTP ingresses of a module make of requests.

use bytes::Bytes;
use fogfun_core::connector::format::PayloadReader;
use fogfun_core::function::testing::Nothing;
use fogfun_core::limits::MESSAGE_ID_BYTES_MAX;
use fogfun_core::value::TypedValue;
use fogfun_core::value::payload::Payload;
use fogfun_http::config::{HttpConfig, HttpRole};
use fogfun_http::server::request::*;
use hyper::{HeaderMap, Method, StatusCode, Uri};

use crate::{Application, Module, Specification};

const YAML: &str = "\
kind: fogfun.http.v1/ingress
spec: {id: test/records, port: 1, path: /in, targets: [test/fridge, 'all/*'], origins: ['http://panel.example'], payloadBytesMax: 10, waitMax: 20s, methods: [all/bill/pay]}
---
kind: io.statefun.playground.v1/ingress
spec: {port: 2}
---
kind: fogfun.http.v1/ingress
spec: {id: test/plain, port: 3, allowGet: true, idempotencyKeys: 0, waitMax: 0}
---
kind: fogfun.http.v1/ingress
spec: {id: test/listed, port: 4, targets: [all/item]}
";

fn application() -> Application {
    let module = Module::new()
        .function("test/fridge", || Nothing)
        .function("test/oven", || Nothing)
        .namespace("all", |_| Box::new(Nothing));
    let specification = Specification::parse("module.yaml", YAML, &|_| None);
    let linked = specification.and_then(|specification| Application::link(module, specification));
    linked.unwrap_or_else(|errors| panic!("{errors}"))
}

fn head(lines: &[(&str, &str)]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in lines {
        let name = hyper::header::HeaderName::from_bytes(name.as_bytes()).unwrap();
        headers.append(name, hyper::header::HeaderValue::from_bytes(value.as_bytes()).unwrap());
    }
    headers
}

/// Asks the n-th port.
fn ask(port: usize, method: &str, uri: &str, lines: &[(&str, &str)]) -> Result<RequestHead, ErrorResponse> {
    let application = application();
    let HttpRole::Ingress(ingress) = &application.connectors_of_kind::<HttpConfig>()[port].1.role else {
        panic!("an ingress")
    };
    let method = Method::from_bytes(method.as_bytes()).unwrap();
    read(ingress, &application, &method, &uri.parse().unwrap(), &head(lines))
}

fn post(uri: &str, lines: &[(&str, &str)]) -> Result<RequestHead, ErrorResponse> {
    let lines = [&[("content-length", "1")], lines].concat();
    ask(0, "POST", uri, &lines)
}

fn typed(lines: &[(&str, &str)]) -> Result<BodyType, u16> {
    post("/in/test/fridge/1", lines).map(|asked| asked.body).map_err(|refusal| refusal.status.as_u16())
}

fn fields(query: &str) -> BodyType {
    BodyType::Form { query: query.to_owned(), typename: JSON.to_owned() }
}

const TEXT: (&str, &str) = ("content-type", "text/plain");

#[test]
fn a_path_names_only_a_method_that_the_ingress_lists() {
    let head = post("/in/all/bill/a/b/pay?method=refund", &[TEXT, ("method", "refund")]).unwrap();
    assert_eq!((head.target.id(), head.headers.unwrap().text("method")), ("a/b", Some("pay")));
    for uri in ["/in/all/bill/a/refund", "/in/all/bill/pay", "/in/all/bill/a%2Fpay"] {
        assert_eq!(post(uri, &[TEXT]).unwrap_err().status, StatusCode::NOT_FOUND, "{uri}");
    }
}

#[test]
fn a_path_is_an_address() {
    for (uri, function_type, id) in [
        ("/in/test/fridge/1", "test/fridge", "1"),
        ("/in/test/fridge/", "test/fridge", ""),
        ("/in/all/x/a/b//c/", "all/x", "a/b//c/"),
        ("/in/all/x/a%2Fb%3f+%C3%A4", "all/x", "a/b?+ä"),
        ("/in/all/%78/1", "all/x", "1"),
        ("http://board:8090/in/test/fridge/1", "test/fridge", "1"),
    ] {
        let target = post(uri, &[TEXT]).unwrap().target;
        assert_eq!((target.function_type().as_str(), target.id()), (function_type, id), "{uri}");
    }
}

#[test]
fn what_is_wrong_is_said() {
    let long = format!("/in/test/fridge/{}", "x".repeat(161));
    let cases = [
        ("POST", "/", vec![], 404, "/in/<namespace>/<name>/<id>"),
        ("POST", "/in/test/fridge", vec![], 404, "/in/<namespace>/<name>/<id>"),
        ("POST", "/inn/test/fridge/1", vec![], 404, "/in/<namespace>/<name>/<id>"),
        ("POST", "/in//fridge/1", vec![], 404, "<name>"),
        ("POST", "/in/test%2Fx/fridge/1", vec![], 404, "<name>"),
        ("POST", "/in/test/frigde/1", vec![], 404, "did you mean `test/fridge`?"),
        ("POST", "/in/test/oven/1", vec![], 404, "there are `test/fridge` and `all/*`"),
        ("POST", "/in/al/oven/1", vec![], 404, "did you mean `all/oven`?"),
        ("POST", "/in/fogfun/http/1", vec![], 404, "no function `fogfun/http`"),
        ("POST", "/in/test/fridge/%f", vec![], 400, "percent"),
        ("POST", "/in/test/fridge/%ff", vec![], 400, "UTF-8"),
        ("POST", "/in/test/fridge/1?x=%", vec![("content-length", "1"), TEXT], 400, "%25"),
        ("POST", &long, vec![], 400, "160 bytes"),
        ("GET", "/in/test/fridge/1", vec![], 405, "POST"),
        ("POST", "/in/test/fridge/roofID=1&tempf=41", vec![], 400, "with `?`"),
        ("POST", "/in/test/fridge/1", vec![("content-length", "1")], 415, "text/plain"),
        ("POST", "/in/test/fridge/1", vec![("content-encoding", "gzip")], 415, "compressed"),
    ];
    for (method, uri, lines, status, text) in cases {
        let refusal = ask(0, method, uri, &lines).unwrap_err();
        assert_eq!(refusal.status.as_u16(), status, "{method} {uri}: {refusal:?}");
        assert!(refusal.text.contains(text), "{method} {uri}: {refusal:?}");
    }
}

#[test]
fn a_mistyped_target_is_suggested_although_its_namespace_is_bound_as_a_whole() {
    let refusal = ask(3, "POST", "/all/itm/1", &[]).unwrap_err();
    assert!(refusal.text.ends_with("did you mean `all/item`?"), "{refusal:?}");
}

#[test]
fn the_content_type_is_the_values_type() {
    let bytes = |name: &str| Ok(BodyType::Bytes(name.to_owned()));
    let json = |name: &str| Ok(BodyType::Json(name.to_owned()));
    for (content_type, body) in [
        ("text/plain", Ok(BodyType::Text)),
        ("Text/Plain; charset=\"UTF-8\"", Ok(BodyType::Text)),
        ("text/plain; format=flowed;charset=us-ascii", Ok(BodyType::Text)),
        ("text/plain; charset=latin1", Err(415)),
        ("application/json; charset=utf-8", json("application/json")),
        ("example/Order", bytes("example/Order")),
        ("io.statefun.types/long", bytes("io.statefun.types/long")),
        ("application/vnd.example/Order", bytes("example/Order")),
        ("application/vnd.order+cbor", bytes("application/vnd.order+cbor")),
        ("application/octet-stream", Err(415)),
        ("application/x-www-form-urlencoded", Ok(fields(""))),
        ("json", Err(415)),
        ("a/b/c", Err(415)),
        ("", Err(415)),
    ] {
        assert_eq!(typed(&[("content-type", content_type)]), body, "{content_type}");
    }
}

#[test]
fn a_header_names_the_type_where_the_content_type_says_something_else() {
    let named = |content_type, name| typed(&[("content-type", content_type), ("fogfun-type", name)]);
    assert_eq!(named("application/octet-stream", "a/b"), Ok(BodyType::Bytes("a/b".into())));
    assert_eq!(named("application/x-www-form-urlencoded", "a/b"), Ok(BodyType::Bytes("a/b".into())));
    assert_eq!(named("application/json", "a/b"), Ok(BodyType::Json("a/b".into())));
    assert_eq!(named("text/plain", "a/b"), Ok(BodyType::Bytes("a/b".into())));
    assert_eq!(named("text/plain", STRING), Ok(BodyType::Text));
    assert_eq!(typed(&[("fogfun-type", "a/b")]), Ok(BodyType::Bytes("a/b".into())));
    assert_eq!(named("text/plain", "ab"), Err(400));
    assert_eq!(typed(&[TEXT, TEXT]), Err(400), "twice");
    assert_eq!(typed(&[("content-type", "\u{e4}/b")]), Err(400), "no plain text");
}

#[test]
fn a_query_string_is_the_value_alone_or_with_a_form() {
    let body = |lines: &[(&str, &str)]| ask(0, "POST", "/in/test/fridge/1?a=b", lines).unwrap().body;
    assert_eq!(body(&[]), fields("a=b"));
    assert_eq!(body(&[("content-length", "0"), TEXT]), fields("a=b"));
    assert_eq!(body(&[("content-length", "3"), ("content-type", FORM)]), fields("a=b"));
    let named = body(&[("fogfun-type", "a/b")]).value(Bytes::new(), PayloadReader::Function);
    assert_eq!(named, Ok(TypedValue::new("a/b", &br#"{"a":"b"}"#[..])));
    assert_eq!(ask(1, "PUT", "/test/oven/1?a=b", &[]).unwrap_err().status, 400, "the playground");
}

#[test]
fn a_query_string_beside_another_body_becomes_properties() {
    let json = [("content-type", JSON)];
    let by_proxy = [json[0], ("fogfun-property-user", "ada")];
    let headers = post("/in/test/fridge/lora?user=bob&User=eve", &by_proxy).unwrap().headers.unwrap();
    assert_eq!(headers.iter().collect::<Vec<_>>(), [("property.user", &b"ada"[..])]);

    let asked = post("/in/test/fridge/lora?event=up&note=a+b", &json).unwrap();
    assert_eq!((asked.target.id(), asked.body), ("lora", BodyType::Json(JSON.into())));
    let expected: [(&str, &[u8]); 2] = [("property.event", b"up"), ("property.note", b"a b")];
    assert_eq!(asked.headers.unwrap().iter().collect::<Vec<_>>(), expected);
    assert_eq!(post("/in/test/fridge/1?a=b", &[("content-type", FORM)]).unwrap().headers, None);
    let with_fields = |count| post(&format!("/in/test/fridge/1?{}", "a=1&".repeat(count)), &json);
    assert!(with_fields(QUERY_PROPERTIES_MAX).is_ok());
    assert_eq!(with_fields(QUERY_PROPERTIES_MAX + 1).unwrap_err().status, 400);
}

#[test]
fn a_post_without_a_body_is_an_empty_value_of_its_type() {
    for length in [&[][..], &[("content-length", "0")]] {
        let body = |lines: &[(&str, &str)]| {
            ask(0, "POST", "/in/test/fridge/1", &[length, lines].concat()).unwrap().body
        };
        assert_eq!(body(&[]), fields(""));
        assert_eq!(body(&[("content-type", JSON)]), fields(""));
        assert_eq!(body(&[TEXT]), BodyType::Text);
        assert_eq!(body(&[("fogfun-type", "a/b")]), BodyType::Bytes("a/b".into()));
    }
}

#[test]
fn fields_that_follow_the_id_without_a_question_mark_are_not_part_of_it() {
    let many = format!("{}humidity=83", "tempf=41.2&".repeat(20));
    let asked = ask(2, "GET", &format!("/test/oven/roof&{many}"), &[]).unwrap();
    assert_eq!((asked.target.id(), asked.body), ("roof", fields(&many)));
    for (written, id) in [("R&D", "R&D"), ("YQ==", "YQ=="), ("a%26b=c", "a&b=c"), ("a&b=c?d", "a&b=c")] {
        assert_eq!(ask(2, "GET", &format!("/test/oven/{written}"), &[]).unwrap().target.id(), id);
    }
    assert_eq!(post("/in/test/fridge/a&b=c", &[TEXT]).unwrap().target.id(), "a&b=c", "it has a body");
}

#[test]
fn a_post_cannot_show_a_proxy_another_method_than_it_calls() {
    for slash in ["/", "%2F", "%2f"] {
        let uri = format!("/in/all/bill/7/pay&cents=3&x={slash}show");
        assert_eq!(ask(0, "POST", &uri, &[]).unwrap_err().status, 400, "{uri}");
        assert!(ask(0, "POST", &uri.replacen('&', "?", 1), &[]).is_ok(), "{uri}");
    }

    assert_eq!(ask(0, "POST", "/in/all/bill/7/pay&cents=3", &[]).unwrap().body, fields("cents=3"));
    assert_eq!(ask(2, "GET", "/test/oven/roof&unit=m/s", &[]).unwrap().body, fields("unit=m/s"));
}

#[test]
fn only_one_header_can_name_the_user() {
    let json = ("content-type", JSON);
    let headers = post("/in/test/fridge/1?user=office", &[json]).unwrap().headers.unwrap();
    assert_eq!(headers.iter().collect::<Vec<_>>(), [("property.query.user", &b"office"[..])]);

    let twice = [json, ("fogfun-property-user", "ada"), ("fogfun-property-user", "bob")];
    assert_eq!(post("/in/test/fridge/1", &twice).unwrap_err().status, 400);

    let named = |user| post("/in/test/fridge/1", &[json, ("fogfun-property-user", user)]).unwrap().headers;
    assert_eq!(named("").unwrap().user(), None);
    let mut headers = named("Jürgen").unwrap();
    assert_eq!(headers.user(), Some("Jürgen"));
    headers.push("topic", b"fridge/1".as_slice());
    assert_eq!(headers.user(), None);
}

#[test]
fn a_get_is_a_record_only_where_it_is_allowed_and_never_from_a_browser() {
    let get = |uri, agent| ask(2, "GET", uri, &[("user-agent", agent)]).map(|asked| asked.body);
    assert_eq!(get("/test/oven/1?temp=9.5", "Shelly/1"), Ok(fields("temp=9.5")));
    assert_eq!(get("/test/oven/1", "curl/8"), Ok(fields("")));
    assert_eq!(get("/test/oven/1", "Mozilla/5.0 (X11; Linux)").unwrap_err().status, 403);
    assert_eq!(ask(2, "HEAD", "/test/oven/1", &[]).unwrap_err().status, 405);
    let refusal = ask(0, "GET", "/in/test/fridge/1?temp=9.5", &[]).unwrap_err();
    assert!(refusal.status == 405 && refusal.text.contains("`allowGet: true`"), "{refusal:?}");
}

#[test]
fn a_key_makes_a_request_idempotent() {
    let key = |key: &str| post("/in/test/fridge/1", &[TEXT, ("idempotency-key", key)]);
    assert_eq!(key("k 1").unwrap().idempotency, Some((b"k 1".to_vec(), 32)));
    assert!(key(&"k".repeat(MESSAGE_ID_BYTES_MAX)).is_ok());
    for wrong in ["", &"k".repeat(MESSAGE_ID_BYTES_MAX + 1)] {
        assert_eq!(key(wrong).unwrap_err().status, StatusCode::BAD_REQUEST);
    }
    let twice = [TEXT, ("idempotency-key", "a"), ("idempotency-key", "b")];
    assert_eq!(post("/in/test/fridge/1", &twice).unwrap_err().status, StatusCode::BAD_REQUEST);
    let forgetful = [("content-length", "0"), TEXT, ("idempotency-key", "a")];
    let refusal = ask(2, "POST", "/test/oven/1", &forgetful).unwrap_err();
    assert!(refusal.text.contains("`idempotencyKeys` is 0"), "{refusal:?}");
}

#[test]
fn a_preferred_wait_is_capped_by_the_ingress() {
    let wait = |lines: &[&str]| {
        let lines: Vec<_> = lines.iter().map(|line| ("prefer", *line)).chain([TEXT]).collect();
        post("/in/test/fridge/1", &lines).unwrap().wait.map(|wait| wait.as_secs())
    };
    assert_eq!(wait(&["wait=5"]), Some(5));
    assert_eq!(wait(&["respond-async, Wait=\"7\"; foo"]), Some(7));
    assert_eq!(wait(&["respond-async", "wait = 8"]), Some(8));
    assert_eq!(wait(&["wait=100"]), Some(20), "`waitMax`");
    for none in ["wait=0", "wait=-1", "wait=soon", "wait", "waiting=5"] {
        assert_eq!(wait(&[none]), None, "{none}");
    }
    let lines = [("content-length", "0"), TEXT, ("prefer", "wait=5")];
    assert_eq!(ask(2, "POST", "/test/oven/1", &lines).unwrap().wait, None, "`waitMax: 0`");
}

#[test]
fn few_headers_reach_the_function_and_none_that_is_secret() {
    let lines = [
        TEXT,
        ("authorization", "Bearer x"),
        ("cookie", "x"),
        ("X-Request-Id", "7"),
        ("traceparent", "00-x"),
        ("fogfun-property-Colour", "blue"),
        ("fogfun-property-Colour", "red"),
        ("fogfun-property-", "x"),
    ];
    let headers = post("/in/test/fridge/1", &lines).unwrap().headers.unwrap();
    let mut found: Vec<(&str, &[u8])> = headers.iter().collect();
    found.sort_unstable();
    let expected: [(&str, &[u8]); 4] = [
        ("header.traceparent", b"00-x"),
        ("header.x-request-id", b"7"),
        ("property.colour", b"blue"),
        ("property.colour", b"red"),
    ];
    assert_eq!(found, expected);
    assert_eq!(post("/in/test/fridge/1", &[TEXT]).unwrap().headers, None);
}

#[test]
fn a_playground_takes_any_method_and_strings() {
    for method in ["PUT", "POST", "GET"] {
        let asked = ask(1, method, "/test/oven/a", &[("prefer", "wait=5")]).unwrap();
        assert_eq!((asked.body, asked.wait), (BodyType::Text, None));
    }
    let typed = |content_type| ask(1, "PUT", "/test/oven/a", &[("content-type", content_type)]).unwrap().body;
    assert_eq!(typed("application/vnd.example/GreetRequest"), BodyType::Bytes("example/GreetRequest".into()));
    assert_eq!(typed("application/vnd.x; charset=utf-8"), BodyType::Bytes("x".into()));
    assert_eq!(typed("application/json"), BodyType::Text);
    assert_eq!(typed("application/vnd."), BodyType::Text);
    assert_eq!(ask(1, "PUT", "/test/oven", &[]).unwrap_err().status.as_u16(), 500);
    assert_eq!(ask(1, "PUT", "/test/ofen/a", &[]).unwrap_err().status.as_u16(), 404);
}

#[test]
fn bodies_are_values_of_their_type() {
    let value = |body: BodyType, bytes: &'static [u8]| {
        body.value(Bytes::from_static(bytes), PayloadReader::Function)
            .map_err(|refusal| refusal.status.as_u16())
    };
    assert_eq!(value(BodyType::Text, b"hi"), Ok("hi".into()));
    assert_eq!(value(BodyType::Text, b"\xff"), Err(400));
    let json = || BodyType::Json("a/b".into());
    assert_eq!(value(json(), b" {\"x\": 1}"), Ok(TypedValue::new("a/b", &b" {\"x\": 1}"[..])));
    for wrong in [&b""[..], b"{", b"{} x", b"\xff"] {
        assert_eq!(value(json(), wrong), Err(400), "{wrong:?}");
    }
    assert_eq!(value(BodyType::Bytes("a/b".into()), b"\xff"), Ok(TypedValue::new("a/b", &[0xff][..])));
    assert_eq!(value(BodyType::Bytes("a/b".into()), b"").unwrap().value, Some(Payload::EMPTY));
}

proptest::proptest! {
    #![proptest_config(crate::properties::seeded())]

    #[test]
    fn no_head_makes_it_panic(path in "/in/[ -~]{0,30}", content_type in "[ -~]{0,30}", prefer in "[ -~]{0,30}") {
        if let Ok(uri) = path.parse::<Uri>() {
            let application = application();
            for (_, config) in &application.connectors_of_kind::<HttpConfig>() {
                let HttpRole::Ingress(ingress) = &config.role else { continue };
                let headers = head(&[("content-type", &content_type), ("prefer", &prefer), ("content-length", "1")]);
                let _ = read(ingress, &application, &Method::POST, &uri, &headers);
            }
        }
    }

    #[test]
    fn any_id_can_be_written(id in "\\PC{0,40}") {
        let encoded: String = id.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let asked = post(&format!("/in/test/fridge/{encoded}"), &[TEXT]).unwrap();
        proptest::prop_assert_eq!(asked.target.id(), id);
    }
}

#[test]
fn a_page_in_a_browser_sends_nothing_unless_the_module_names_its_site() {
    let port_of_dialect = [(0, "/in/test/fridge/1"), (1, "/test/fridge/1")];
    for (port, uri) in port_of_dialect {
        let status = |lines: &[(&str, &str)]| {
            let lines = [&[("content-length", "1"), TEXT], lines].concat();
            ask(port, "POST", uri, &lines).map_or_else(|refusal| refusal.status.as_u16(), |_| 202)
        };
        for foreign in
            ["http://evil.example", "http://localhost:1", "null", "http://panel.example.evil.example", ""]
        {
            // With DNS rebinding the origin equals the host, and must be refused too.
            let host = foreign.trim_start_matches("http://");
            assert_eq!(status(&[("host", host), ("origin", foreign)]), 403, "{foreign}");
        }
        assert_eq!(status(&[("sec-fetch-site", "cross-site")]), 403, "a link or a picture");
        assert_eq!(status(&[("sec-fetch-site", "none")]), 202, "typed by a person");
        assert_eq!(status(&[("host", "board.local:8090")]), 202, "no browser");
        let allowed = status(&[("origin", "http://panel.example"), ("sec-fetch-site", "same-origin")]);
        assert_eq!(allowed, if port == 0 { 202 } else { 403 });
        assert_eq!(status(&[("origin", "http://panel.example"), ("origin", "http://evil.example")]), 403);
    }
}
