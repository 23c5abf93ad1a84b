use fogfun_core::compute::helper::FunctionSource;
use fogfun_core::function::FunctionError;
use fogfun_core::function::router::Downstream;
use fogfun_core::function::testing::Nothing;
use fogfun_core::value::message::IngressRecord;

use super::*;

struct Nowhere;

impl Router for Nowhere {
    fn route(&mut self, _: &IngressRecord, _: &mut Downstream<'_>) -> Result<(), FunctionError> {
        Ok(())
    }
}

const YAML: &str = "\
kind: fogfun.mqtt.v1/egress
spec: {id: example/out, address: mqtt://b}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: example/in
  address: mqtt://b
  topics:
    - {topic: 'fridge/{id}', format: number, targets: [example/fridge]}
    - {topic: 'oven/{id}', format: number}
";

fn specification(yaml: &str) -> Specification {
    Specification::parse("module.yaml", yaml, &|_| None).unwrap_or_else(|errors| panic!("{errors}"))
}

fn link(module: Module, yaml: &str) -> Result<Application, String> {
    Application::link(module, specification(yaml)).map_err(|errors| errors.to_string())
}

fn fitting() -> Module {
    Module::new()
        .function("example/fridge", || Nothing)
        .router("example/in", || Nowhere)
        .router("example/in", || Nowhere)
}

#[test]
fn what_fits_can_be_made() {
    let module = fitting().namespace("other", |name| {
        assert_eq!(name.as_str(), "other/any");
        Box::new(Nothing)
    });
    let application = link(module, YAML).unwrap();
    assert!(application.binds("example/fridge") && application.binds("other/any"));
    assert!(!application.binds("example/oven") && !application.binds("nonsense"));
    assert!(application.make_function(&TypeName::from_static("other/any")).is_some());
    assert!(application.make_function(&TypeName::from_static("example/oven")).is_none());
    assert_eq!(application.make_routers(&TypeName::from_static("example/in")).len(), 2);
    assert_eq!(application.make_routers(&TypeName::from_static("example/out")).len(), 0);
    assert_eq!(application.egress(&TypeName::from_static("example/out")), Some(0));
    assert_eq!(application.egress(&TypeName::from_static("example/in")), None);
    assert_eq!(application.function_types().count(), 1);
}

#[test]
fn a_misspelt_name_gets_a_suggestion() {
    let application = link(fitting(), YAML).unwrap();
    let nearest = application.nearest_function(&TypeName::from_static("example/frigde"));
    assert_eq!(nearest, Some(TypeName::from_static("example/fridge")));
    let nearest = application.nearest_egress(&TypeName::from_static("example/outt"));
    assert_eq!(nearest, Some(TypeName::from_static("example/out")));
    assert_eq!(application.nearest_function(&TypeName::from_static("other/oven")), None);
}

#[test]
fn an_exact_binding_wins_over_its_namespace() {
    let module = fitting().namespace("example", |name| {
        assert_eq!(name.as_str(), "example/oven", "the exact binding makes the fridge");
        Box::new(Nothing)
    });
    let application = link(module, YAML).unwrap();
    assert!(application.make_function(&TypeName::from_static("example/fridge")).is_some());
    assert!(application.make_function(&TypeName::from_static("example/oven")).is_some());
}

#[test]
fn what_does_not_fit_is_reported() {
    assert_eq!(
        link(Module::new().function("example/frigde", || Nothing), YAML).unwrap_err(),
        "module.yaml:9:54: unknown function `example/fridge`
  9 |     - {topic: 'fridge/{id}', format: number, targets: [example/fridge]}
    |                                                        ^^^^^^^^^^^^^^
  help: did you mean `example/frigde`?

module.yaml:10:15: records of `oven/{id}` go nowhere: it has no `targets`, and the application binds no router of `example/in`
 10 |     - {topic: 'oven/{id}', format: number}
    |               ^^^^^^^^^^^"
            .replace(":9:54:", ":9:56:")
    );
    for (module, error) in [
        (
            fitting().function("fridge", || Nothing),
            "the application binds a function `fridge` is not of the form `namespace/name`",
        ),
        (
            fitting().function("example/fridge", || Nothing),
            "the application binds the function `example/fridge` twice",
        ),
        (
            fitting().function("fogfun/x", || Nothing),
            "the application binds `fogfun/x`: the namespace `fogfun` is reserved for FogFun",
        ),
        (
            fitting().namespace("fogfun", |_| Box::new(Nothing)),
            "the application binds `fogfun`: the namespace `fogfun` is reserved for FogFun",
        ),
        (
            fitting().namespace("a/b", |_| Box::new(Nothing)),
            "the application binds the invalid namespace `a/b`\n  help: a namespace is the part before the slash",
        ),
        (
            fitting().namespace("a", |_| Box::new(Nothing)).namespace("a", |_| Box::new(Nothing)),
            "the application binds the namespace `a` twice",
        ),
        (
            fitting().router("example/inn", || Nowhere),
            "the application binds a router of `example/inn`, which is not an ingress\n  help: did you mean `example/in`?",
        ),
        (
            fitting().router("in", || Nowhere),
            "the application binds a router of `in` is not of the form `namespace/name`",
        ),
    ] {
        assert_eq!(link(module, YAML).unwrap_err(), format!("module.yaml: {error}"));
    }
    assert_eq!(
        link(Module::new(), "kind: fogfun.mqtt.v1/egress\nspec: {id: a/b, address: mqtt://b}").unwrap_err(),
        "module.yaml: the module has no ingress, so it cannot receive records\n  help: add a document of kind `fogfun.mqtt.v1/ingress`, `fogfun.http.v1/ingress` or `io.statefun.kafka.v1/ingress`"
    );
}

const REMOTE: &str = "\
kind: io.statefun.endpoints.v2/http
spec: {functions: example/oven, urlPathTemplate: http://a}
---
kind: io.statefun.endpoints.v2/http
spec: {functions: remote/*, urlPathTemplate: 'http://a/{function.name}'}
---
kind: fogfun.http.v1/ingress
spec: {id: example/in, port: 8090}
";

#[test]
fn functions_behind_endpoints_are_bound_like_others() {
    let module =
        Module::new().function("remote/fridge", || Nothing).namespace("example", |_| Box::new(Nothing));
    let application = link(module, REMOTE).unwrap();
    let binding = |name| application.binding(&TypeName::from_static(name));
    assert_eq!(binding("example/oven"), Some(FunctionBinding::Remote(EndpointIndex(0))));
    assert_eq!(binding("example/fridge"), Some(FunctionBinding::Embedded));
    assert_eq!(binding("remote/fridge"), Some(FunctionBinding::Embedded));
    assert_eq!(binding("remote/any"), Some(FunctionBinding::Remote(EndpointIndex(1))));
    assert_eq!(binding("other/any"), None);
    assert!(application.binds_function(&TypeName::from_static("remote/any")));
    assert!(application.make_function(&TypeName::from_static("remote/any")).is_none());
    assert!(application.make_function(&TypeName::from_static("remote/fridge")).is_some());
    assert_eq!(application.function_types().count(), 2);
    assert!(link(Module::new(), REMOTE).is_ok());
}

#[test]
fn endpoints_that_do_not_fit_are_reported() {
    let targets = |targets: &str| REMOTE.replace("port: 8090", &format!("port: 8090, targets: [{targets}]"));
    for (module, yaml, error) in [
        (
            Module::new().function("example/oven", || Nothing),
            REMOTE.to_owned(),
            "module.yaml:2:19: the function `example/oven` has an endpoint, and the application binds it as well",
        ),
        (
            Module::new().namespace("remote", |_| Box::new(Nothing)),
            REMOTE.to_owned(),
            "module.yaml:5:19: the namespace `remote` has an endpoint, and the application binds it as well",
        ),
        (Module::new(), targets("example/ovne"), "module.yaml:8:46: unknown function `example/ovne`"),
        (Module::new(), targets("exampel/*"), "module.yaml:8:46: unknown namespace `exampel`"),
        (
            Module::new(),
            targets("'remote/a b'"),
            "module.yaml:8:46: the name of `remote/a b` is not valid in its endpoint's URL",
        ),
        (
            Module::new(),
            "kind: fogfun.http.v1/ingress\nspec: {id: example/in, port: 8090}".to_owned(),
            "module.yaml:2:30: records of `example/in` go nowhere: the module has no functions",
        ),
        (
            Module::new(),
            "kind: io.statefun.endpoints.v2/http\nspec: {functions: a/*, urlPathTemplate: http://a}"
                .to_owned(),
            "module.yaml: the module has no ingress, so it cannot receive records",
        ),
    ] {
        let errors = link(module, &yaml).unwrap_err();
        assert_eq!(errors.lines().next(), Some(error), "{errors}");
    }
    let help = link(Module::new(), &targets("example/ovne")).unwrap_err();
    assert!(help.ends_with("help: did you mean `example/oven`?"), "{help}");
    assert!(link(Module::new(), &targets("example/*, example/oven, remote/any")).is_ok());
}

#[test]
fn a_module_shows_its_names_and_carries_its_file() {
    let module = fitting().specification_embedded(YAML);
    assert_eq!(module.built_in().specification, Some(YAML));
    assert_eq!(
        format!("{module:?}"),
        "Module { functions: [\"example/fridge\"], namespaces: [], routers: [\"example/in\", \"example/in\"], .. }"
    );
}

#[test]
fn a_misspelt_target_gets_help_if_only_namespaces_are_bound() {
    let python =
        "kind: io.statefun.endpoints.v2/http\nspec: {functions: home/*, program: python3 f.py}\n---\n";
    for (endpoint, target, help) in [
        (python, "hoem/average", "did you mean `home/average`?"),
        (python, "garden/average", "there is only `home/*`"),
        ("", "home/average", NO_FUNCTIONS),
        ("", "home/*", NO_FUNCTIONS),
    ] {
        let ingress =
            format!("kind: fogfun.http.v1/ingress\nspec: {{id: a/in, port: 1, targets: [{target}]}}");
        let errors = link(Module::new(), &format!("{endpoint}{ingress}")).unwrap_err();
        assert!(errors.ends_with(&format!("help: {help}")), "{errors}");
    }
}

#[test]
fn a_topic_that_no_handler_takes_and_a_doubled_handler_are_warned_of() {
    let warnings = |handlers: Handlers, format: &str| -> Vec<String> {
        let module = Module::new().bind(TypeName::from_static("example/fridge"), handlers);
        let yaml = YAML.replace("format: number,", &format!("format: {format},"));
        let application = Application::link(module.router("example/in", || Nowhere), specification(&yaml));
        application.unwrap().warnings.iter().map(ToString::to_string).collect()
    };
    let of_long = || Handlers::new().on(|_, _: i64| Ok(()));
    assert_eq!(warnings(of_long(), "number, valueType: io.statefun.types/long"), [""; 0]);
    assert_eq!(warnings(of_long().fallback(|_, _| Ok(())), "number"), [""; 0]);
    assert_eq!(warnings(Handlers::new().on(|_, _: serde_json::Value| Ok(())), "json"), [""; 0]);
    assert!(
        warnings(of_long(), "number")[0].contains("no handler takes the type `io.statefun.types/double`")
    );
    let doubled = warnings(of_long().on(|_, _: i64| Ok(())), "number, valueType: io.statefun.types/long");
    assert!(doubled[0].contains("two handlers for the type `io.statefun.types/long`"), "{doubled:?}");
}
