//! What an output to a function needs of its document and of its application.

use fogfun_core::value::TypedValue;

use super::parse;
use crate::{Application, Module, PythonApp, Specification, UserDocumentFacts};

const OUTPUT: &str = "kind: fogfun.http.v1/ingress\nspec: {id: a/in, port: 8090}\n---\n\
                      kind: fogfun.http.v1/egress\nspec: {id: a/books, function: a/write}\n";
const ENDPOINT: &str = "---\nkind: io.statefun.endpoints.v2/http\nspec: {functions: a/*, program: sh}\n";

fn in_python() -> Specification {
    let module = PythonApp::document("app.py");
    parse(&UserDocumentFacts::from_text(&module).join(&module, &format!("{OUTPUT}{ENDPOINT}"))).unwrap()
}

#[test]
fn the_keys_of_an_egress_to_a_url_are_refused() {
    for key in ["url: 'http://h/'", "format: json", "headers: {a: b}", "refused: [400]", "requestsMax: 2"] {
        let error = parse(&OUTPUT.replace("a/write", &format!("a/write, {key}"))).unwrap_err();
        assert!(error.contains("unknown key") && error.contains("in an output to a function"), "{error}");
    }
}

#[test]
fn a_function_with_an_answer_has_no_key_of_results() {
    let asked = |key: &str| parse(&OUTPUT.replace("a/write", &format!("a/write, answers: true, {key}")));
    asked("requestsMax: 2, rate: 5/s").unwrap();
    for key in ["batch: 2", "timeout: 5 s", "giveUpAfter: 1 h", "url: 'http://h/'"] {
        let error = asked(key).unwrap_err();
        assert!(error.contains("unknown key") && error.contains("in a function with an answer"), "{error}");
    }
}

#[test]
fn a_function_with_an_answer_must_be_bound_and_cannot_move_to_flink_in_python() {
    let documents = format!("{}{ENDPOINT}", OUTPUT.replace("a/write", "a/write, answers: true"));
    let error = Application::link(Module::new(), parse(&documents).unwrap()).unwrap_err().to_string();
    assert!(error.contains("no `Output` of the application has the function `a/write`"), "{error}");

    let module = PythonApp::document("app.py");
    let in_python = parse(&UserDocumentFacts::from_text(&module).join(&module, &documents)).unwrap();
    let obstacles = in_python.incompatibilities_in_documents();
    assert!(obstacles.len() == 1 && obstacles[0].ends_with("ask a web service instead"), "{obstacles:?}");
}

#[test]
fn the_function_must_be_an_operation_or_belong_to_the_python_application() {
    let with_endpoint = || parse(&format!("{OUTPUT}{ENDPOINT}")).unwrap();
    let error = Application::link(Module::new(), with_endpoint()).unwrap_err().to_string();
    assert!(error.contains("no `Output` of the application has the function `a/write`"), "{error}");

    let in_rust = Module::new().operation("a/write", |_: &TypedValue| Ok(TypedValue::default()));
    Application::link(in_rust, with_endpoint()).unwrap();
    Application::link(Module::new(), in_python()).unwrap();
}

#[test]
fn a_timeout_beyond_that_of_the_programs_endpoint_is_refused_with_the_remedy() {
    let link = |own: &str| {
        let module = format!("{}{own}", PythonApp::document("app.py"));
        let wiring = format!("{}{ENDPOINT}", OUTPUT.replace("a/write", "a/write, timeout: 300 s"));
        let specification = parse(&UserDocumentFacts::from_text(&module).join(&module, &wiring)).unwrap();
        Application::link(Module::new(), specification).map(drop)
    };
    let remedy = "spec: {functions: a/*, transport: {call: 300 s}}";
    let error = link("").unwrap_err().to_string();
    assert!(error.contains("`call` timeout of 120s") && error.contains(remedy), "{error}");

    link(&format!("\n---\nkind: io.statefun.endpoints.v2/http\n{remedy}\n")).unwrap();
}

#[test]
fn only_a_function_in_python_keeps_the_application_from_moving_to_flink() {
    let obstacles = in_python().incompatibilities_in_documents();
    assert!(
        obstacles.len() == 1 && obstacles[0].contains("`a/books` calls a Python function"),
        "{obstacles:?}"
    );
    assert_eq!(parse(OUTPUT).unwrap().incompatibilities_in_documents(), [""; 0]);
}
