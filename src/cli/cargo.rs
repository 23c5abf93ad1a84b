//! Lets the plain `fogfun` binary delegate to a Rust project's own binary, through `cargo run`.
//!
//! `fogfun` forwards `check`, `run` and `replay` to that binary, and asks it for its stateful objects.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Stdio;

use fogfun_module::BuiltIn;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::Exit;
use super::arguments::Command;
use super::load::module_text;
use crate::loading::module_file::has_application;
use crate::{Module, loading};

/// The hidden command that makes a Rust application print the description of its objects.
pub(super) const OBJECTS_COMMAND: &str = "describe-objects";
/// Marks the start of the objects' description in the output, because the program's `main` may print before
/// it.
pub(super) const DESCRIPTION_MARK: &str = "# objects\n";
const FUNCTION_ATTRIBUTE: &str = "#[function(";

#[derive(Deserialize)]
struct Manifest {
    package: Option<Package>,
    #[serde(default)]
    bin: Vec<Binary>,
    #[serde(default)]
    dependencies: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Package {
    name: String,
    default_run: Option<String>,
}

#[derive(Deserialize)]
struct Binary {
    name: String,
}

/// Replaces this process by `cargo run` with the same arguments, if the command needs the project's Rust
/// code. Otherwise it returns.
///
/// If cargo is missing, it returns too, but with an error if the project has stateful objects: a node without
/// those objects would delete their MQTT sessions.
pub(super) fn pass_on(command: &Command, words: &[&str]) -> Result<(), String> {
    let module = match command {
        Command::Check(check) if !check.translate => &check.module,
        Command::Run(run) => &run.module,
        Command::Replay(replay) => &replay.module,
        _ => return Ok(()),
    };
    let directory = module.as_deref().and_then(Path::parent).unwrap_or(Path::new(""));
    let manifest = directory.join("Cargo.toml");
    if depends_on_fogfun(&manifest)
        && (names_objects(&directory.join("src")) || !links_without_rust(module.as_deref()))
    {
        let mut cargo = std::process::Command::new("cargo");
        cargo.args(["run", "--manifest-path"]).arg(manifest).args(["--quiet", "--"]).args(words);
        let error = cargo.exec();
        if has_code(&directory.join("src"), &[FUNCTION_ATTRIBUTE]) {
            return Err(format!(
                "this project has objects in Rust, and cargo cannot be started: {error}. Add cargo to the \
                 PATH, or run the project's own binary"
            ));
        }
    }
    Ok(())
}

/// Builds the project in `directory` for this computer, and asks it for the stateful objects that it defines.
/// A binary for a board could not run here.
pub(super) fn built_in(directory: &Path) -> Result<BuiltIn, String> {
    let manifest = directory.join("Cargo.toml");
    if !manifest.exists() || has_application(directory) && !names_objects(&directory.join("src")) {
        return Ok(BuiltIn::default());
    }
    let mut cargo = std::process::Command::new("cargo");
    cargo.args(["run", "--manifest-path"]).arg(manifest).args(["--", OBJECTS_COMMAND]);
    let output = cargo.stdin(Stdio::null()).stderr(Stdio::inherit()).output();
    let output =
        output.map_err(|error| format!("cannot run cargo: {error}; install Rust from https://rustup.rs"))?;
    // A usage error is tolerated, because a binary built with an older FogFun lacks `describe-objects`.
    if !output.status.success() && output.status.code() != Some(Exit::Usage as i32) {
        return Err("`cargo run` failed. Its messages are above.".to_owned());
    }
    let printed = String::from_utf8_lossy(&output.stdout);
    let objects = printed.split_once(DESCRIPTION_MARK).map(|(_, objects)| objects.to_owned());
    Ok(BuiltIn { specification: None, objects })
}

/// Guesses from the source text whether a Rust project defines objects. If it does not, it need not be built
/// for this computer just to ask.
fn names_objects(path: &Path) -> bool {
    has_code(path, &["objects::", FUNCTION_ATTRIBUTE])
}

/// Whether a file at or below `path` contains one of these texts.
fn has_code(path: &Path, texts: &[&str]) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has_code(&entry.path(), texts)),
        Err(_) => {
            std::fs::read_to_string(path).is_ok_and(|code| texts.iter().any(|text| code.contains(text)))
        }
    }
}

/// Returns the binary that `cargo run` starts in `directory`, if that has a Cargo package.
pub(super) fn binary_name(directory: &Path) -> Option<String> {
    let manifest = read_manifest(&directory.join("Cargo.toml"))?;
    let package = manifest.package?;
    Some(match (package.default_run, &manifest.bin[..]) {
        (Some(name), _) => name,
        (None, [only]) => only.name.clone(),
        (None, _) => package.name,
    })
}

fn depends_on_fogfun(manifest: &Path) -> bool {
    read_manifest(manifest).is_some_and(|manifest| manifest.dependencies.contains_key("fogfun"))
}

fn read_manifest(path: &Path) -> Option<Manifest> {
    toml::from_str(&std::fs::read_to_string(path).ok()?).ok()
}

/// Whether the module works without any Rust code. The stock binary runs such a module itself, without cargo.
fn links_without_rust(module: Option<&Path>) -> bool {
    let (Ok((name, text)), Ok(board)) =
        (module_text(&BuiltIn::default(), module), loading::board::load("generic"))
    else {
        return false;
    };
    loading::link(Module::new(), &name, &text, &board, None).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_binary_is_the_one_that_cargo_runs() {
        let name = |manifest: &str| {
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join("Cargo.toml"), manifest).unwrap();
            binary_name(directory.path())
        };
        assert_eq!(name("[package]\n  name = 'home'").unwrap(), "home");
        assert_eq!(name("[package]\nname = 'home'\n[[bin]]\nname = 'node'").unwrap(), "node");
        assert_eq!(name("[package]\nname = 'home'\ndefault-run = 'a'\n[[bin]]\nname = 'b'").unwrap(), "a");
        assert_eq!(name("[workspace]"), None);
    }
}
