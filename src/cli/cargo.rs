//! Lets the stock binary pass `check`, `run` and `replay` on to the program of a project in Rust, and ask
//! that program for its objects.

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

/// The hidden command with which a program describes its objects.
pub(super) const OBJECTS_COMMAND: &str = "describe-objects";
/// Begins that description, because the program's `main` may print before it.
pub(super) const DESCRIPTION_MARK: &str = "# objects\n";

#[derive(Deserialize)]
struct Manifest {
    dependencies: BTreeMap<String, IgnoredAny>,
}

/// Replaces this process by `cargo run`. Returns if the command needs no Rust, or cargo is missing.
pub(super) fn pass_on(command: &Command, words: &[&str]) {
    let module = match command {
        Command::Check(check) if !check.translate => &check.module,
        Command::Run(run) => &run.module,
        Command::Replay(replay) => &replay.module,
        _ => return,
    };
    let directory = module.as_deref().and_then(Path::parent).unwrap_or(Path::new(""));
    let manifest = directory.join("Cargo.toml");
    if depends_on_fogfun(&manifest)
        && (names_objects(&directory.join("src")) || !links_without_rust(module.as_deref()))
    {
        let mut cargo = std::process::Command::new("cargo");
        cargo.args(["run", "--manifest-path"]).arg(manifest).args(["--quiet", "--"]).args(words);
        let _is_missing = cargo.exec();
    }
}

/// Builds the project in `directory` for this computer, and asks it for its objects. A binary for a board
/// could not run here.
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
    // A program with an older FogFun does not know the command.
    if !output.status.success() && output.status.code() != Some(Exit::Usage as i32) {
        return Err("`cargo run` failed. Its messages are above.".to_owned());
    }
    let printed = String::from_utf8_lossy(&output.stdout);
    let objects = printed.split_once(DESCRIPTION_MARK).map(|(_, objects)| objects.to_owned());
    Ok(BuiltIn { specification: None, objects })
}

/// Guesses from the sources, so that a program without objects needs no build for this computer.
fn names_objects(path: &Path) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| names_objects(&entry.path())),
        Err(_) => std::fs::read_to_string(path)
            .is_ok_and(|code| code.contains("objects::") || code.contains("#[function(")),
    }
}

fn depends_on_fogfun(manifest: &Path) -> bool {
    let text = std::fs::read_to_string(manifest).unwrap_or_default();
    toml::from_str(&text).is_ok_and(|manifest: Manifest| manifest.dependencies.contains_key("fogfun"))
}

/// The stock binary has always run such a module itself.
fn links_without_rust(module: Option<&Path>) -> bool {
    let (Ok((name, text)), Ok(board)) =
        (module_text(&BuiltIn::default(), module), loading::board::load("generic"))
    else {
        return false;
    };
    loading::link(Module::new(), &name, &text, &board, None).is_ok()
}
