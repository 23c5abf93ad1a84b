//! What the reader of `fogfun.http.v1/egress` refuses, and that it shows no secret.

use crate::Specification;

fn load(spec: &str) -> Result<Specification, String> {
    let yaml = format!("kind: fogfun.http.v1/egress\nspec:\n  id: a/out\n  {}", spec.replace("; ", "\n  "));
    let read = |path: &std::path::Path| match path.to_str() {
        Some("token") => Ok(b"topsecret\n".to_vec()),
        Some("lines") => Ok(b"topsecret\nmore\n".to_vec()),
        _ => Err(std::io::ErrorKind::NotFound.into()),
    };
    let module = Specification::parse("module.yaml", &yaml, &|_| Some("topsecret".to_owned()));
    module.and_then(|module| module.with_files(&read)).map_err(|errors| errors.to_string())
}

#[test]
fn each_mistake_is_named_without_quoting_a_secret() {
    for (spec, words) in [
        ("format: text", "is missing `url`"),
        ("url: http://h/", "is missing `format`"),
        ("format: text; url: h/${S}", "must begin with `http://`"),
        ("format: text; url: http://{caller.id}/${S}", "not in the host"),
        ("format: text; url: http://me:${S}@h/", "must not contain user or password"),
        ("format: text; url: http://h/${S}/{id}", "unknown placeholder"),
        ("format: text; url: http://h/${S} b", "is not allowed in a URL"),
        ("format: text; url: http://h/; caFile: ca.pem", "did you mean `https://`?"),
        ("format: text; url: http://h/; method: post", "expected `POST` or `PUT`"),
        ("format: text; url: http://h/; headers: ${S}", "expected a mapping"),
        ("format: text; url: http://h/; headers: {Authorization: topsecret, Host: h}", "is set by FogFun"),
        ("format: text; url: http://h/; headers: {a: b, A: c}", "appears twice"),
        ("format: text; url: http://h/; headers: {a b: c}", "not a valid header name"),
        ("format: text; url: http://h/; headers: {a: \"${S}\\n\"}", "must be one line"),
        ("format: text; url: http://h/{file:absent}", "cannot read `absent`"),
        ("format: text; url: http://h/{file:lines}", "`lines` is not one line"),
        ("format: text; url: http://h/; headers: {Idempotency-Key: k}", "the same `Idempotency-Key`"),
        ("format: text; url: http://h/; delivered: []", "expected a status"),
        ("format: text; url: http://h/; refused: [600]", "expected a status"),
        ("format: text; url: http://h/; delivered: {equals: 1}", "is missing `field`"),
        ("format: text; url: http://h/; delivered: 2xx; refused: 202", "is both"),
        ("format: text; url: http://h/; rate: 0/s", "requests per time"),
        ("format: text; url: http://h/; rate: 1/5", "requests per time"),
        ("format: influx; url: http://h/; answers: true", "it cannot answer a single one"),
        ("format: text; url: http://h/; giveUpAfter: 60", "expected a duration"),
        ("format: text; url: http://h/; giveUpAfter: 5", "a number without a unit means milliseconds"),
        ("format: influx; url: http://h/{caller.id}", "its only placeholder"),
        ("format: influx; url: http://h/write?db=d&precision=s", "remove `precision`"),
        ("format: influx; url: http://h/; method: GET", "a GET has no body"),
    ] {
        let errors = load(spec).unwrap_err();
        assert!(errors.contains(words) && !errors.contains("topsecret"), "{spec}\n{errors}");
    }
}

#[test]
fn the_settings_show_only_the_origin_of_their_url() {
    let module =
        load("format: influx; url: https://h:8/${S}?p={file:token}; headers: {Key: '${S}'}").unwrap();
    let config = &module.connectors()[0];
    assert_eq!(config.place(), "https://h:8");
    assert!(!format!("{config:?}").contains("topsecret"), "{config:?}");
}
