//! For which layouts of a Cargo project the commands call cargo, and which crates `dev` watches.
//!
//! A script stands in for cargo. Each layout also says what the release 0d7a165 does with it.

use super::{PROMPT, User};

/// What the commands do with a project.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Outcome {
    /// Whether `check`, `run` and `replay` pass on to cargo.
    passes_on: bool,
    /// Whether those commands refuse to run if cargo is missing.
    needs_cargo: bool,
    /// Whether `dev` and `deploy` build the project for this computer, to ask for its objects.
    asks: bool,
}

const STOCK: Outcome = Outcome { passes_on: false, needs_cargo: false, asks: false };
const PASSES_ON: Outcome = Outcome { passes_on: true, ..STOCK };
const ASKS: Outcome = Outcome { asks: true, ..PASSES_ON };
const NEEDS_CARGO: Outcome = Outcome { needs_cargo: true, ..ASKS };

/// A path and a text. A later file of a layout replaces an earlier one.
type File = (&'static str, &'static str);

struct Layout {
    name: &'static str,
    files: Vec<File>,
    released: Outcome,
    now: Outcome,
}

const OBJECT: &str = "#[function(\"app/meter\")] impl Meter {}";
const MAIN: File = ("src/main.rs", "fn main() {}");
const OWN_OBJECTS: File = ("src/main.rs", OBJECT);
const DIRECT: File = ("Cargo.toml", "package.name = 'app'\ndependencies.fogfun = '0.1'");
const WITH_LIBRARY: File =
    ("Cargo.toml", "package.name = 'app'\n[dependencies]\nfogfun = '0.1'\nlogic.path = '../logic'");
const LIBRARY: File = ("../logic/Cargo.toml", "package.name = 'logic'\ndependencies.fogfun = '0.1'");
const LIBRARY_OBJECTS: File = ("../logic/src/lib.rs", OBJECT);

const LISTENER: File =
    ("module.yaml", "kind: fogfun.mqtt.v1/listener\nspec: {port: PORT} # no mqtt.v1/ingress");
const HANDLERS: File = (
    "module.yaml",
    "kind: fogfun.mqtt.v1/ingress
spec:
  id: app/in
  address: mqtt://${BROKER}
  topics: [{topic: 'in/{id}', format: number, targets: [app/room]}]",
);
const ENDPOINT: File = (
    "module.yaml",
    "kind: fogfun.mqtt.v1/listener
spec: {port: PORT}
---
kind: io.statefun.endpoints.v2/http
spec: {functions: app/*, urlPathTemplate: 'http://127.0.0.1:PORT/'}",
);

fn layout(name: &'static str, files: &[File], released: Outcome, now: Outcome) -> Layout {
    Layout { name, files: [&[MAIN], files].concat(), released, now }
}

fn one_package_layouts() -> Vec<Layout> {
    let other = ("Cargo.toml", "package.name = 'app'");
    let renamed = ("Cargo.toml", "package.name = 'app'\ndependencies.fog.package = 'fogfun'");
    let of_unix = ("Cargo.toml", "package.name = 'app'\ntarget.'cfg(unix)'.dependencies.fogfun = '0.1'");
    let moved =
        ("Cargo.toml", "package.name = 'app'\nbin = [{path = 'main.rs'}]\ndependencies.fogfun = '0.1'");
    let only_asks = Outcome { asks: true, ..STOCK };
    let mut library = layout("a package without a binary", &[DIRECT, LISTENER], STOCK, STOCK);
    library.files.retain(|file| *file != MAIN);
    vec![
        layout("objects without a module", &[DIRECT, OWN_OBJECTS], NEEDS_CARGO, NEEDS_CARGO),
        layout("objects", &[DIRECT, OWN_OBJECTS, LISTENER], NEEDS_CARGO, NEEDS_CARGO),
        layout("handlers", &[DIRECT, HANDLERS], PASSES_ON, PASSES_ON),
        layout("functions in another program", &[DIRECT, ENDPOINT], STOCK, STOCK),
        layout("a package that does not use FogFun", &[other, LISTENER], STOCK, STOCK),
        layout("objects from git or a registry", &[DIRECT, LISTENER], STOCK, ASKS),
        layout("FogFun under another name", &[renamed, OWN_OBJECTS, LISTENER], only_asks, NEEDS_CARGO),
        layout("FogFun for one platform", &[of_unix, OWN_OBJECTS, LISTENER], only_asks, NEEDS_CARGO),
        layout("a broken manifest", &[("Cargo.toml", "["), OWN_OBJECTS, LISTENER], only_asks, NEEDS_CARGO),
        layout("sources outside of src", &[moved, ("main.rs", OBJECT), ENDPOINT], STOCK, NEEDS_CARGO),
        library,
    ]
}

fn several_crates_layouts() -> Vec<Layout> {
    let with_objects = |name, files: &[File]| {
        layout(
            name,
            &[&[WITH_LIBRARY, LIBRARY, LIBRARY_OBJECTS, ENDPOINT], files].concat(),
            STOCK,
            NEEDS_CARGO,
        )
    };
    let indirect = ("Cargo.toml", "package.name = 'app'\ndependencies.middle.path = '../middle'");
    let middle = ("../middle/Cargo.toml", "package.name = 'middle'\ndependencies.logic.path = '../logic'");
    let member = ("Cargo.toml", "package.name = 'app'\ndependencies.logic.workspace = true");
    let workspace = ("../Cargo.toml", "workspace.dependencies.logic.path = 'logic'");
    let root = ("Cargo.toml", "workspace.members = ['crates/*']");
    let of_root = ("crates/node/Cargo.toml", LIBRARY.1);
    let plain = (LIBRARY.0, "package.name = 'logic'\ndependencies.app.path = '../app'");
    let clone = ("Cargo.toml", "package.name = 'app'\ndependencies.fogfun.path = '../logic'");
    vec![
        with_objects("objects in a library", &[LISTENER]),
        with_objects("objects in a library, and another program", &[]),
        with_objects("objects in the library of a library", &[indirect, middle]),
        with_objects("objects in a library of the workspace", &[member, workspace]),
        with_objects("objects in a member", &[root, of_root, ("crates/node/src/main.rs", OBJECT)]),
        layout("a member without objects", &[root, of_root, ENDPOINT], STOCK, STOCK),
        layout("handlers in a library", &[WITH_LIBRARY, LIBRARY, HANDLERS], PASSES_ON, PASSES_ON),
        layout("a library, and another program", &[WITH_LIBRARY, LIBRARY, ENDPOINT], STOCK, PASSES_ON),
        layout("a library without FogFun", &[WITH_LIBRARY, plain, LIBRARY_OBJECTS, ENDPOINT], STOCK, STOCK),
        layout("a clone of FogFun", &[clone, LIBRARY, LIBRARY_OBJECTS, ENDPOINT], STOCK, STOCK),
    ]
}

fn user_with(files: &[File], cargo: &str) -> User {
    let mut user = User::new();
    user.save("script", &format!("#!/bin/sh\n{cargo}\n"));
    user.run("install script bin/cargo && mkdir app").unwrap();
    user.directory.push("app");
    for (path, text) in files {
        std::fs::create_dir_all(user.directory.join(path).parent().unwrap()).unwrap();
        user.save(path, &text.replace("PORT", &user.port.to_string()));
    }
    user
}

fn outcome_of(layout: &Layout) -> Outcome {
    let user = user_with(&layout.files, "echo \"cargo got $*\" >&2; exit 101");
    let said = |script| user.run(script).unwrap_or_else(|text| text);
    let passes_on = said("fogfun check").contains("cargo got run");
    // `dev` ends at the latest when its build fails.
    let asks = said("fogfun dev --page 0").contains("-- describe-objects");
    let needs_cargo = said("rm ../bin/cargo; PATH=../bin fogfun check").contains("has objects in Rust");
    Outcome { passes_on, needs_cargo, asks }
}

fn layouts() -> impl Iterator<Item = Layout> {
    one_package_layouts().into_iter().chain(several_crates_layouts())
}

#[test]
fn cargo_is_called_for_each_project_that_may_have_objects() {
    let outcomes = layouts().map(|layout| (layout.name, outcome_of(&layout), layout.now));
    let wrong: Vec<_> = outcomes.filter(|(_, found, expected)| found != expected).collect();
    assert!(wrong.is_empty(), "found, and expected: {wrong:#?}");
}

/// Only a project whose module binds no function is built on a guess, and that build may fail.
#[test]
fn a_project_without_objects_needs_no_more_than_in_the_release() {
    for Layout { name, files, released, now } in layouts() {
        let has_objects = files.iter().any(|(_, text)| *text == OBJECT);
        assert!(has_objects || !now.needs_cargo, "{name}");
        assert!(has_objects || now.asks == released.asks || files.contains(&LISTENER), "{name}");
    }
    let user = user_with(&[DIRECT, MAIN, LISTENER], "[ $1 = build ] && echo went on; exit 101");
    let said = user.run("fogfun dev --page 0").unwrap_err();
    assert!(said.contains("objects, if any, are unknown") && said.contains("went on"), "{said}");
    let said = user.run("rm ../bin/cargo; PATH=../bin fogfun check").unwrap();
    assert!(said.contains("ignores the project's Rust code"), "{said}");
}

#[test]
fn dev_watches_the_crates_outside_of_its_folder_and_those_that_are_added() {
    let cargo = "[ $1 = build ] || { shift 5; exec ../bin/fogfun \"$@\"; }";
    let workspace = ("../Cargo.toml", "[workspace]");
    // The node is the plain binary, which would pass on to cargo again if the library used FogFun.
    let library = (LIBRARY.0, "package.name = 'logic'");
    let mut user = user_with(&[DIRECT, MAIN, ENDPOINT, library, workspace], cargo);
    user.start();
    user.expect(PROMPT);
    for (path, text) in [WITH_LIBRARY, ("../logic/lib.rs", ""), ("../Cargo.toml", "[workspace]\n")] {
        user.save(path, text);
        user.expect(&format!("{} changed: reloading", path.trim_start_matches("..")));
        user.expect("ready");
    }
}
