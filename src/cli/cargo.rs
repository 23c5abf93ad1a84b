//! Lets the stock binary pass `check`, `run` and `replay` on to the program of a project in Rust.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::path::Path;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::arguments::Command;
use super::load::module_text;
use crate::{Module, loading};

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
    if depends_on_fogfun(&manifest) && !links_without_rust(module.as_deref()) {
        let mut cargo = std::process::Command::new("cargo");
        cargo.args(["run", "--manifest-path"]).arg(manifest).args(["--quiet", "--"]).args(words);
        let _is_missing = cargo.exec();
    }
}

fn depends_on_fogfun(manifest: &Path) -> bool {
    let text = std::fs::read_to_string(manifest).unwrap_or_default();
    toml::from_str(&text).is_ok_and(|manifest: Manifest| manifest.dependencies.contains_key("fogfun"))
}

/// The stock binary has always run such a module itself.
fn links_without_rust(module: Option<&Path>) -> bool {
    let (Ok((name, text)), Ok(board)) = (module_text(None, module), loading::board::load("generic")) else {
        return false;
    };
    loading::link(Module::new(), &name, &text, &board, None).is_ok()
}
