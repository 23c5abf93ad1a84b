//! Results and questions that fill named placeholders.

use super::*;

const NAMED: &str =
    "url: 'http://web/?page={page}', headers: {Authorization: 'Bearer {token}'}, format: text, answers: true";

fn rig() -> Rig {
    Rig::asking(1, limits(), NAMED)
}

#[test]
fn parameters_fill_the_request_after_a_restart_too() {
    let mut rig = rig();
    rig.commit(&[("a", "token"), ("b", "plain token")]);
    rig.bench.restart(1);
    let requests = rig.requests();
    assert_eq!(requests.len(), 2);
    for request in requests {
        assert!(!format!("{request:?}").contains("topsecret"));
        let filled = request.fill(&config(NAMED), &[]).unwrap().request().unwrap();
        assert_eq!(filled.uri(), "/?page=2");
        assert_eq!(filled.headers()["authorization"], "Bearer topsecret");
    }
}

#[test]
fn a_parameter_without_a_placeholder_is_refused() {
    let request = rig().commit(&[("a", "token")]).remove(0);
    let error = request.fill(&config("url: 'http://web/{page}', format: text"), &[]).err().unwrap();
    assert_eq!(error.to_string(), "neither the URL nor a header has the placeholder `{token}`");
}

#[test]
fn a_refused_login_ends_a_record_that_has_brought_its_own_secret() {
    for code in [401, 403] {
        let mut rig = rig();
        let response = Response::builder().status(code).body(Bytes::new()).unwrap();
        let outcome =
            RequestOutcome::from_response(&response, &config(NAMED).meaning, &SecretMask::new([].iter()), 0);
        for request in rig.commit(&[("a", "token"), ("b", "plain token")]) {
            rig.end(&request, outcome.clone());
        }
        assert!(rig.heard("a")[0].starts_with(&format!("token rejected: the server answers {code}")));
        assert_eq!(rig.dead_letters().len(), 1);
        assert!(!rig.alarms().concat().contains("questions-failing"));
    }
}

#[test]
fn only_a_header_for_a_login_makes_a_record_bring_its_own() {
    let has_own_login = |header: &str| {
        config(&format!("url: 'http://web/', format: text, headers: {{{header}}}")).meaning.has_own_login
    };
    for header in ["Authorization: 'Bearer {a}'", "X-Api-Key: '{a}'", "Cookie: '{a}'", "X-Shop: '{apiToken}'"]
    {
        assert!(has_own_login(header), "{header}");
    }
    for header in ["Title: '{title}'", "X-Author: '{a}'", "Idempotency-Key: '{key}'", "X-Api-Key: fixed"] {
        assert!(!has_own_login(header), "{header}");
    }
}

#[test]
fn a_plain_parameter_is_a_secret_if_it_fills_one_in_the_query() {
    let request = rig().commit(&[("a", "token")]).remove(0);
    let secrets = |url: &str| request.secrets(&config(&format!("url: '{url}', format: text"))).count();
    assert_eq!(secrets("http://web/?page={page}&t={token}"), 1);
    assert_eq!(secrets("http://web/?t={token}&access_token={page}"), 2);
}

#[test]
fn a_question_follows_a_redirect_that_keeps_its_query() {
    let request = rig().commit(&[("a", "1")]).remove(0);
    let follows = |query: &str, added: &str| {
        let config = config(&format!("url: 'http://web/a?{query}', format: text, method: GET"));
        let response = Response::builder().status(302).header("location", format!("/v2/a?{query}{added}"));
        request.fill(&config, &[]).unwrap().follow(&response.body(Bytes::new()).unwrap(), &config)
    };
    for query in ["zone=Europe%2FBerlin", "folder=/photos", "auth=7"] {
        assert!(follows(query, "") && !follows(query, "&next=/a"), "{query}");
    }
}

#[test]
fn an_egress_of_another_kind_publishes_no_request() {
    let mut rig = rig();
    rig.commit(&[("a", "broker token")]);
    assert!(rig.dead_letters()[0].contains("only an HTTP egress"));
}
