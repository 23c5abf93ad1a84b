//! The files for Flink.

use fogfun_core::wiring::Wiring;
use fogfun_flink::files::{MODULE, ServeSettings, files, offset_in};

use super::*;

fn written(application: &Application) -> Vec<(&'static str, String)> {
    written_for(application, "http://functions:8000/")
}

fn written_for(application: &Application, url: &str) -> Vec<(&'static str, String)> {
    let read = |_: &std::path::Path| Ok("a \"secret\"\n".to_owned());
    let serving =
        ServeSettings { url, program: "/bin/fogfun".as_ref(), module: Some("/it's/module.yaml".as_ref()) };
    files(&application.deployment().unwrap(), &serving, -7, &read).unwrap()
}

#[test]
fn m2_flink_reads_only_committed_parcels_and_writes_in_transactions() {
    let [(MODULE, module), (_, settings), _, (_, topics), _] = &written(&application(""))[..] else {
        panic!()
    };
    for line in [
        "functions: \"far/*\"\n  urlPathTemplate: \"http://functions:8000/fogfun-job.home/namespaces-",
        "autoOffsetResetPosition: earliest",
        "functions: \"fogfun/*\"",
        "- isolation.level: read_committed",
        "startupPosition: {type: earliest}",
        "{topic: \"home.in\", valueType: fogfun.types/parcel, targets: [fogfun/door]}",
        "deliverySemantic: {type: exactly-once",
    ] {
        assert!(module.contains(line), "{line} is not in {module}");
    }
    assert_eq!(offset_in(module), Some(-7));
    assert!(settings.contains("\nexecution.checkpointing.interval: 1s\n"));
    assert!(topics.contains("'home.in home.out'") && topics.contains("'kafka:9092'"));
}

#[test]
fn the_start_script_opens_serve_to_other_machines_only_if_its_url_needs_that() {
    for (url, listen) in [
        ("http://127.0.0.1:9", "127.0.0.1:9"),
        ("http://[::1]:9", "[::1]:9"),
        ("http://localhost:9", "9"),
        ("http://functions:9", "0.0.0.0:9"),
    ] {
        let (_, script) = written_for(&application(""), url).pop().unwrap();
        let expected = format!("program=/bin/fogfun\nmodule=\"/it's/module.yaml\"\nlisten='{listen}'\n");
        assert!(script.contains(&expected), "{script}");
    }
}

#[test]
fn each_attempt_gets_a_new_name_that_is_valid() {
    use fogfun_flink::{is_name, next_name};
    assert_eq!(["home", "home-2", "my-home-9"].map(next_name), ["home-2", "home-3", "my-home-10"]);
    let longest = "a".repeat(64);
    assert!(is_name(&next_name(&longest)) && next_name(&longest) != longest);
}

#[test]
fn serve_answers_a_job_under_the_name_in_its_url() {
    use fogfun_flink::parcel::{Hello, Parcel};
    for (path, topic) in
        [("/fogfun-job.home-2/x/0", "home-2.out"), ("/fogfun-job.A/x/0", "home.out"), ("/0", "home.out")]
    {
        let mut job = job::Job::new(application(""));
        job.path = path.to_owned();
        job.own_topic = topic.to_owned();
        job.read("hello", &Parcel::Hello(Hello { number: 1, sent_ms: 2, claims: false }).encode());
        job.run();
        assert_eq!(job.commit()[0].0, topic);
    }
}

#[test]
fn flink_logs_in_as_the_node_does() {
    let flink = FLINK.replace("name: home,", "name: home, user: fog, passwordFile: secret,");
    let module = &written(&link(functions(), &format!("{KAFKA}{flink}")))[0].1;
    assert!(module.contains(r#"username=\"fog\" password=\"a \\\"secret\\\"\";""#), "{module}");
}

#[test]
fn without_a_node_the_module_has_the_applications_topics() {
    let all = written(&link(functions(), KAFKA));
    assert!(all[0].1.contains("{topic: \"far\", valueType: fogfun.topics/far, targets: [\"far/counter\"]}"));
    assert!(all[3].1.contains("'in far out test-in.dead-letters'"));
}

#[test]
fn the_document_is_checked() {
    for (yaml, expected) in [
        (FLINK.replace("home", "Home"), "lower-case letters"),
        (FLINK.replace("http://functions:8000", "functions"), "http://"),
        (format!("{FLINK}{FLINK}"), "declared twice"),
        (
            format!(
                "{FLINK}---\nkind: io.statefun.kafka.v1/egress\nspec: {{id: fogfun/flink, address: 'k:1'}}"
            ),
            "fogfun",
        ),
    ] {
        let errors = Specification::parse("module.yaml", &format!("{KAFKA}{yaml}"), &|_| None).unwrap_err();
        assert!(errors.to_string().contains(expected), "{errors}");
    }
    assert_eq!(application("").egress(&fogfun_core::connector::flink_move::GATEWAY), None);
}
