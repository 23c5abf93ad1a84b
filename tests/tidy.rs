//! Checks the sources against docs/internals/ARCHITECTURE.md and the style rules that compiler and clippy
//! cannot check.
//!
//! Tests (from a `#[cfg(test)]` on, and files under `tests`) and comments are not part of the architecture.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests say failure by a panic")]

#[path = "tidy/commands.rs"]
mod commands;
#[path = "tidy/wording.rs"]
mod wording;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The width of code in rustfmt.toml. rustfmt does not wrap comments.
const COMMENT_COLUMNS_MAX: usize = 110;

/// Editors show one doc comment at a time, so none may begin with these words.
const CONTINUATIONS: [&str; 4] = ["Of them", "Likewise", "The same", "…"];

const HIDDEN_ACTORS: [&str; 3] = ["whoever", "somebody", "nobody"];

/// Where the operating system may be named: the shell, the command line, and what starts them.
const SHELL: [&str; 7] = ["host", "process", "disk", "journal", "cli", "loading", "main"];

/// What only the shell may name, and what a machine has instead.
const OF_THE_SHELL: [(&str, &str); 17] = [
    ("smol::", "an input or an output"),
    ("TcpStream", "bytes in an input, `Transmit` out"),
    ("TcpListener", "bytes in an input, `Transmit` out"),
    ("ToSocketAddrs", "a host name in an output"),
    ("std::fs", "the store's `Disk`, or text handed in"),
    ("std::thread", "one machine per thread, made by the shell"),
    ("std::env", "a function handed in"),
    ("rustix::", "an input or an output"),
    ("libc::", "an input or an output"),
    ("heed::", "the store's `Base`"),
    ("rustls::", "bytes in an input, `Transmit` out"),
    ("SystemTime", "the runtime time handed in"),
    ("std::time::Instant", "`embassy_time::Instant` handed in as `now`"),
    ("Instant::now", "`now`, handed in"),
    ("async fn", "`handle_input`, `poll_output`, `poll_timeout`"),
    ("async {", "`handle_input`, `poll_output`, `poll_timeout`"),
    ("async move", "`handle_input`, `poll_output`, `poll_timeout`"),
];

/// The longest chain of re-exports that is followed.
const RE_EXPORTS_MAX: usize = 4;

/// What no source may say, and what to do instead.
const BANNED: [(&str, &str); 8] = [
    ("cfg!(test)", "a `Limit`, which is tiny in the tests of the crates above too"),
    ("FIXME", "fix it, or `TODO(#n)`"),
    ("XXX", "say it in a sentence"),
    ("static mut", "a field"),
    ("thread_local!", "a field"),
    ("\t", "four blanks"),
    (" \n", "no blanks at a line's end"),
    ("SKIPPED", "`skipped` of tests/support, so that it is among the last words of `tests/run-slow`"),
];

/// Cargo enforces the layers, but would accept a new dependency of the worker on a protocol.
#[test]
fn the_worker_depends_on_the_core_alone() {
    let manifest = read(&root().join("src/worker/Cargo.toml"));
    let of_product = manifest.lines().take_while(|line| *line != "[dev-dependencies]");
    let ours: Vec<&str> = of_product.filter(|line| line.starts_with("fogfun-")).collect();
    assert_eq!(ours, ["fogfun-core.workspace = true"]);
}

/// Without this line, a crate's tests would stay green although they no longer reach any limit.
#[test]
fn every_crate_tests_with_the_tiny_limits() {
    // The macros run in the compiler, and have neither tests nor limits.
    let has_limits = |path: &Path| path.ends_with("lib.rs") && !path.ends_with("macros/lib.rs");
    for (path, code) in sources().filter(|(path, _)| has_limits(path)) {
        assert!(code.contains("tiny_limits_in_tests!();"), "{}", path.display());
    }
}

#[test]
fn the_embedded_board_files_are_those_of_the_folder_boards() {
    for original in files_under(&root().join("boards"), "toml") {
        let copy = root().join("src/module/boards").join(original.file_name().unwrap());
        assert!(!copy.is_symlink() && read(&copy) == read(&original), "copy {} again", original.display());
    }
}

#[test]
fn python_has_the_nodes_minimum_for_give_up_after() {
    let line = format!("_AGE_MS_MIN = {}", fogfun_core::connector::expiry::AGE_MIN.as_millis());
    let path = root().join("src/python/fogfun/_classes/outputs.py");
    assert!(read(&path).lines().any(|it| it == line), "write `{line}` in {}", path.display());
}

#[test]
fn every_block_of_property_tests_is_seeded() {
    for path in files_under(&root().join("src"), "rs") {
        let text = read(&path);
        let seeded = text.matches("crate::properties::seeded()").count();
        assert_eq!(
            text.matches("proptest!").count(),
            seeded,
            "{} needs `properties::seeded`",
            path.display()
        );
    }
}

/// Modules in a dependency cycle cannot be read, tested or replaced alone. Siblings are compared including
/// their submodules. A module and its own children may depend on each other.
#[test]
fn siblings_name_each_other_in_no_circle() {
    let modules: BTreeMap<Module, Uses> =
        sources().map(|(path, code)| (place_of(&path), Uses::from_code(&code))).collect();
    let found = circles_in(&modules);
    assert!(found.is_empty(), "in circles: {found:#?}");
}

#[test]
fn the_fridges_package_has_the_tested_versions_of_all_crates() {
    let locked = |folder: &str| -> BTreeSet<String> {
        let text = std::fs::read_to_string(root().join(folder).join("Cargo.lock")).unwrap();
        let lock: toml::Table = toml::from_str(&text).unwrap();
        let packages = lock["package"].as_array().unwrap().iter();
        packages.map(|it| ["name", "version"].map(|key| it[key].as_str().unwrap()).join(" ")).collect()
    };
    let own = Vec::from_iter(&locked("examples/fridge/boards") - &locked(""));
    assert_eq!(
        own,
        ["fridge 0.1.0"],
        "copy Cargo.lock to examples/fridge/boards, and run `cargo fetch` there"
    );
}

#[test]
fn only_the_shell_names_the_operating_system() {
    let mut wrong = Vec::new();
    for (path, code) in sources() {
        if SHELL.contains(&module_of(&path).as_str()) {
            continue;
        }
        // `Module::bind_operation` only wraps the user's future. The shell calls that on a thread of its own.
        let code = code.replace("smol::block_on(operation(", "");
        for (word, instead) in OF_THE_SHELL {
            if code.contains(word) {
                wrong.push(format!("{}: `{word}` belongs to the shell; use {instead}", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// `admin/lenient.rs` reads a struct as the sequence of its names, so an alias would shift all later fields.
#[test]
fn no_field_of_a_reply_has_an_alias() {
    for (path, code) in sources().filter(|(path, _)| path.starts_with("core/admin")) {
        let has_alias = |attribute: &str| attribute.split(']').next().is_some_and(|it| it.contains("alias"));
        assert!(!code.split("#[serde(").skip(1).any(has_alias), "{}", path.display());
    }
}

#[test]
fn files_say_in_their_first_line_what_they_answer() {
    let needs_no_comment = |path: &PathBuf| path.ends_with("tests.rs") || path.ends_with("src/main.rs");
    for path in rust_files().filter(|path| !needs_no_comment(path)) {
        assert!(read(&path).starts_with("//!"), "{} lacks a module comment", path.display());
    }
}

#[test]
fn nothing_banned_is_said() {
    let mut wrong = Vec::new();
    let says_it_all = |path: &PathBuf| path.ends_with("tidy.rs") || path.ends_with("support/skipped.rs");
    for path in rust_files().filter(|path| !says_it_all(path)) {
        let text = read(&path);
        let open_task = text.contains("TODO") && !text.contains("TODO(#");
        if open_task {
            wrong.push(format!("{}: TODO without a number", path.display()));
        }
        for (word, instead) in BANNED {
            if text.contains(word) {
                wrong.push(format!("{}: {word:?}: {instead}", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn comments_are_narrow_and_stand_alone() {
    let mut wrong = Vec::new();
    for path in rust_files().filter(|path| !is_frozen(path)) {
        let mut follows_doc = false;
        for (index, line) in read(&path).lines().enumerate() {
            let doc = line.trim_start().strip_prefix("///").map(str::trim_start);
            let first_line = if follows_doc { "" } else { doc.unwrap_or_default() };
            let is_wide = line.trim_start().starts_with("//") && line.chars().count() > COMMENT_COLUMNS_MAX;
            if is_wide || CONTINUATIONS.iter().any(|words| first_line.starts_with(words)) {
                wrong.push(format!("{}:{}: {line}", path.display(), index + 1));
            }
            follows_doc = doc.is_some();
        }
    }
    assert!(wrong.is_empty(), "too wide, or not readable alone:\n{}", wrong.join("\n"));
}

#[test]
fn sentences_name_their_actor() {
    let mut wrong = Vec::new();
    let in_root = ["README.md", "CONTRIBUTING.md", "SECURITY.md"].map(|name| root().join(name));
    let files = rust_files().chain(files_under(&root().join("docs"), "md")).chain(in_root);
    for path in files.filter(|path| !is_frozen(path) && !path.ends_with("tidy.rs")) {
        for (index, line) in read(&path).to_lowercase().lines().enumerate() {
            if line.split(|letter| !is_word(letter)).any(|word| HIDDEN_ACTORS.contains(&word)) {
                wrong.push(format!("{}:{}: {line}", path.display(), index + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "name the component that acts:\n{}", wrong.join("\n"));
}

/// Whether the file is an unchanged copy from a released version.
fn is_frozen(path: &Path) -> bool {
    path.starts_with(root().join("tests/released"))
}

#[test]
fn links_in_the_documents_lead_somewhere() {
    let mut wrong = Vec::new();
    let documents = ["benches", "boards", "cross", "docs", "examples", "tests"]
        .into_iter()
        .flat_map(|name| files_under(&root().join(name), "md"))
        .chain(["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"].map(|name| root().join(name)));
    for path in documents {
        let text = read(&path);
        let dead = links_in(&text).filter(|link| !link.contains("://") && !leads_somewhere(&path, link));
        wrong.extend(dead.map(|link| format!("{}: {link}", path.display())));
    }
    assert!(wrong.is_empty(), "dead links:\n{}", wrong.join("\n"));
}

/// The manual describes the present. The changelog has the steps for an upgrade, and the formats say which
/// versions have stored what.
#[test]
fn the_manual_names_no_earlier_version() {
    let changelog = read(&root().join("CHANGELOG.md"));
    let headings = changelog.lines().filter_map(|line| line.strip_prefix("## "));
    let earlier: Vec<&str> = headings.flat_map(numbers_in).skip(1).collect();
    assert!(earlier.contains(&"0.1.0"), "the changelog's versions were not found");

    let mut wrong = Vec::new();
    let in_root = ["README.md", "CONTRIBUTING.md", "SECURITY.md", "boards/README.md"];
    let pages = files_under(&root().join("docs"), "md").chain(in_root.map(|name| root().join(name)));
    for path in pages.filter(|path| !path.starts_with(root().join("docs/internals/formats"))) {
        for line in prose_of(&read(&path)) {
            if numbers_in(line).any(|number| earlier.contains(&number)) {
                wrong.push(format!("{}: {line}", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "delete these, or move them to CHANGELOG.md:\n{}", wrong.join("\n"));
}

/// Comments and messages name a page by its path from the root.
#[test]
fn pages_that_the_sources_name_exist() {
    let mut wrong = Vec::new();
    for path in rust_files().filter(|path| !is_frozen(path)) {
        let text = read(&path);
        let words = text.split(|letter| !is_word(letter) && !"/.#-".contains(letter));
        let pages = words.filter(|word| {
            word.starts_with("docs/") && word.contains(".md") || word.starts_with("CONTRIBUTING.md")
        });
        let dead =
            pages.filter(|page| !leads_somewhere(&root().join("README.md"), page.trim_end_matches('.')));
        wrong.extend(dead.map(|page| format!("{}: {page}", path.display())));
    }
    assert!(wrong.is_empty(), "no such page or heading:\n{}", wrong.join("\n"));
}

/// Whether the file that a link on the page `from` names exists, and has a heading with the link's anchor.
fn leads_somewhere(from: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { from.to_owned() } else { from.with_file_name(file) };
    target.exists() && (anchor.is_empty() || anchors_in(&read(&target)).any(|own| own == anchor))
}

/// The anchors of a page's headings. A `#` in a block of code begins no heading.
fn anchors_in(page: &str) -> impl Iterator<Item = String> {
    let headings = prose_of(page).filter(|line| line.starts_with('#'));
    headings.map(|line| anchor_of(line.trim_start_matches('#').trim()))
}

/// The lines of a page that are outside its blocks of code.
fn prose_of(page: &str) -> impl Iterator<Item = &str> {
    page.split("\n```").step_by(2).flat_map(str::lines)
}

/// The anchor that GitHub gives a heading.
fn anchor_of(heading: &str) -> String {
    heading.to_lowercase().replace(|letter| !is_word(letter) && !" -".contains(letter), "").replace(' ', "-")
}

/// A row of the README's figures repeats one row of the benchmarks' section that it links to.
#[test]
fn the_readme_repeats_figures_of_the_benchmarks() {
    let readme = read(&root().join("README.md"));
    let benchmarks = read(&root().join("benches/README.md"));
    let tables = section_of(&readme, "figures").split("\n\n").filter(|block| block.starts_with('|'));
    let rows: Vec<&str> = tables.flat_map(|table| table.lines().skip(2)).collect();
    assert!(rows.len() > 5, "the tables were not found");
    for row in rows {
        let anchor = links_in(row).find_map(|link| link.strip_prefix("benches/README.md#"));
        let source = section_of(&benchmarks, anchor.unwrap_or_else(|| panic!("no source: {row}")));
        let figures: Vec<&str> = row.split('|').skip(2).flat_map(numbers_in).collect();
        let has_all = |line: &str| figures.iter().all(|figure| numbers_in(line).any(|own| own == *figure));
        assert!(!figures.is_empty() && source.lines().any(has_all), "not in benches/README.md: {row}");
    }
}

/// The text under the second-level heading with this anchor.
fn section_of<'a>(page: &'a str, anchor: &str) -> &'a str {
    let has_anchor = |section: &&str| anchor_of(section.lines().next().unwrap()) == anchor;
    page.split("\n## ").find(has_anchor).unwrap_or_else(|| panic!("no #{anchor}"))
}

/// `6,862` and `0.6` in `6,862 records, 0.6 ms.`
fn numbers_in(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|letter: char| !letter.is_ascii_digit() && !",.".contains(letter));
    words.map(|word| word.trim_matches([',', '.'])).filter(|number| !number.is_empty())
}

/// `["host", "shell"]`; none is the crate's root.
type Module = Vec<String>;

/// The paths in a file's code, each a list of words that begins where the compiler would begin.
#[derive(Default)]
struct Uses {
    /// The paths of `use` declarations.
    imported: BTreeSet<Vec<String>>,
    written_out: BTreeSet<Vec<String>>,
}

impl Uses {
    fn from_code(code: &str) -> Self {
        let mut uses = Self::default();
        for begin in ["use ", "crate::", "self::", "super::"] {
            let is_import = begin == "use ";
            let begins = code.match_indices(begin).map(|(at, _)| at);
            for at in begins.filter(|at| !code[..*at].ends_with(|letter| is_word(letter) || letter == ':')) {
                let tree = &code[if is_import { at + begin.len() } else { at }..];
                let paths = if is_import { &mut uses.imported } else { &mut uses.written_out };
                take_apart(tree, &[], paths);
            }
        }
        uses
    }

    fn all(&self) -> impl Iterator<Item = &Vec<String>> {
        self.imported.iter().chain(&self.written_out)
    }
}

/// Puts each path of a tree (`a::{b, c::D}`) behind `before`; what follows the tree is returned.
fn take_apart<'a>(tree: &'a str, before: &[String], paths: &mut BTreeSet<Vec<String>>) -> &'a str {
    let (word, behind) = tree.split_at(tree.find(|letter| !is_word(letter)).unwrap_or(tree.len()));
    let path = [before, &[word.to_owned()]].concat();
    let Some(next) =
        behind.strip_prefix("::").filter(|next| next.starts_with(|next| is_word(next) || next == '{'))
    else {
        paths.insert(path);
        return behind;
    };
    let Some(mut group) = next.strip_prefix('{') else { return take_apart(next, &path, paths) };
    loop {
        group = group.trim_start_matches(|letter: char| letter == ',' || letter.is_whitespace());
        if group.is_empty() || group.starts_with('}') {
            return group.get(1..).unwrap_or_default();
        }
        group = take_apart(group, &path, paths);
        // Behind `as`, or the star.
        group = &group[group.find([',', '}']).unwrap_or(group.len())..];
    }
}

/// The module that defines the item which `from` names by `path`; `from` itself for an external item.
fn leads_to(
    modules: &BTreeMap<Module, Uses>,
    from: &Module,
    path: &[String],
    re_exports_max: usize,
) -> Module {
    let mut at = from.clone();
    for word in path {
        match word.as_str() {
            "crate" => at.truncate(usize::from(at.first().is_some_and(|folder| is_crate(folder)))),
            "self" => {}
            "super" => drop(at.pop()),
            _ => {
                at.push(word.clone());
                if !modules.contains_key(&at) {
                    at.pop();
                    let imported = if at != *from && re_exports_max > 0 { modules.get(&at) } else { None };
                    let import =
                        imported.and_then(|uses| uses.imported.iter().find(|path| path.last() == Some(word)));
                    return import
                        .map_or(at.clone(), |import| leads_to(modules, &at, import, re_exports_max - 1));
                }
            }
        }
    }
    at
}

/// Each module that is in a dependency cycle with siblings, and the members of that cycle.
fn circles_in(modules: &BTreeMap<Module, Uses>) -> BTreeMap<String, BTreeSet<String>> {
    let mut names: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (module, uses) in modules {
        for path in uses.all() {
            let named = leads_to(modules, module, path, RE_EXPORTS_MAX);
            let common = module.iter().zip(&named).take_while(|(own, other)| own == other).count();
            if let (Some(own), Some(sibling)) = (module.get(..=common), named.get(..=common)) {
                names.entry(own.join("/")).or_default().insert(sibling.join("/"));
            }
        }
    }
    let reached_from = |module: &String| {
        let (mut reached, mut next) = (BTreeSet::new(), vec![module]);
        while let Some(module) = next.pop() {
            let named = names.get(module).into_iter().flatten();
            next.extend(named.filter(|named| reached.insert((*named).clone())));
        }
        reached
    };
    let circle_of = |module: &String| -> BTreeSet<String> {
        reached_from(module).into_iter().filter(|other| reached_from(other).contains(module)).collect()
    };
    let circles = names.keys().map(|module| (module.clone(), circle_of(module)));
    circles.filter(|(_, circle)| !circle.is_empty()).collect()
}

/// `mqtt/session/link.rs` is `mqtt::session::link`, `mqtt/mod.rs` is `mqtt`.
fn place_of(path: &Path) -> Module {
    let words = path.with_extension("");
    let words = words.iter().map(|word| word.to_str().unwrap().to_owned());
    words.filter(|word| !["mod", "lib"].contains(&word.as_str())).collect()
}

/// Whether this folder of `src` is a crate of its own.
fn is_crate(folder: &str) -> bool {
    root().join("src").join(folder).join("Cargo.toml").exists()
}

fn is_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// The sources of the library and the binary, without build scripts, tests and comments.
fn sources() -> impl Iterator<Item = (PathBuf, String)> {
    let is_test = |path: &PathBuf| {
        let is_in_tests = path.components().any(|component| component.as_os_str() == "tests");
        is_in_tests || path.ends_with("tests.rs") || path.ends_with("advice/explanations.rs")
    };
    files_under(&root().join("src"), "rs")
        .filter(move |path| !is_test(path) && !path.ends_with("build.rs"))
        .map(|path| {
            let code = code_of(&read(&path));
            (path.strip_prefix(root().join("src")).unwrap().to_owned(), code)
        })
}

fn code_of(text: &str) -> String {
    let code = text.split("#[cfg(test)]").next().unwrap_or_default();
    let lines = code.lines().map(|line| match line.find("//") {
        // Not a comment: an address in a text.
        Some(at) if at > 0 && line.as_bytes()[at - 1] == b':' => line,
        Some(at) => &line[..at],
        None => line,
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// `mqtt/session.rs` and `mqtt/mod.rs` are of `mqtt`, `address.rs` is `address`.
fn module_of(path: &Path) -> String {
    let first = path.iter().next().unwrap().to_str().unwrap();
    first.strip_suffix(".rs").unwrap_or(first).to_owned()
}

fn links_in(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices("](").filter_map(|(at, opening)| text[at + opening.len()..].split(')').next())
}

fn rust_files() -> impl Iterator<Item = PathBuf> {
    ["src", "tests", "benches", "examples"].into_iter().flat_map(|name| files_under(&root().join(name), "rs"))
}

/// All files with this ending, in order; none if there is no such directory. Skips what tools install.
fn files_under(directory: &Path, extension: &str) -> std::vec::IntoIter<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).into_iter().flatten() {
        let path = entry.unwrap().path();
        if ["target", "node_modules", ".venv"].iter().any(|name| path.ends_with(name)) {
            continue;
        }
        if path.is_dir() {
            found.extend(files_under(&path, extension));
        } else if path.extension().is_some_and(|ending| ending == extension) {
            found.push(path);
        }
    }
    found.sort();
    found.into_iter()
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn the_readers_of_this_test_read() {
    let code = code_of(
        "use crate::{address::X, state::key};\nfn f() { crate::node::g() } // crate::cli\n#[cfg(test)]\ncrate::sim",
    );
    let named: BTreeSet<String> = Uses::from_code(&code).all().map(|path| path.join("::")).collect();
    assert_eq!(Vec::from_iter(named), ["crate::address::X", "crate::node::g", "crate::state::key"]);
    assert_eq!(links_in("see [a](b.md#c) and [d](e)").collect::<Vec<_>>(), ["b.md#c", "e"]);
    let page = "# Is it `a.b/c`?\n```sh\n# comment\n```\n## 32-bit, and_more";
    assert_eq!(anchors_in(page).collect::<Vec<_>>(), ["is-it-abc", "32-bit-and_more"]);
}

#[test]
fn a_circle_is_found_through_names_that_are_passed_on() {
    let circles = |sources: [(&str, &str); 4]| {
        let modules = sources.map(|(path, code)| (place_of(Path::new(path)), Uses::from_code(code)));
        circles_in(&modules.into()).into_keys().collect::<Vec<_>>()
    };
    let door = ("a/mod.rs", "pub use b::{self, deep::B as Other, C};\nfn f() { self::d::g() }");
    let (b, deep) = ("a/b.rs", "a/b/deep.rs");
    let none: [&str; 0] = [];
    assert_eq!(
        circles([door, (b, "use super::X;"), (deep, "crate::a::b::y()"), ("a/d.rs", "use super::C;")]),
        none
    );
    assert_eq!(
        circles([
            door,
            (b, "pub use deep::C;"),
            (deep, "fn x() { super::super::d::g() }"),
            ("a/d.rs", "use super::C;")
        ]),
        ["a/b", "a/d"]
    );
}
