//! Lets the plain `fogfun` binary delegate to a Rust project's own binary, through `cargo run`.
//!
//! `fogfun` forwards `check`, `run` and `replay` to that binary. `dev` and `deploy` ask it for its objects.
//! A node without the project's objects would acknowledge their records and lose them. But a board may have
//! no cargo, and a PC may lack a library that only the boards have, so other projects must work without a
//! build. The table of layouts in tests/system/functions/dev/layouts.rs says what happens in each case.

mod project;

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Stdio;

use fogfun_module::{EmbeddedModuleYaml, PythonApp};

pub(in crate::cli) use self::project::Project;
#[cfg(feature = "tools")]
pub(in crate::cli) use self::project::{binary_name, workspace_root};
use super::load::module_text;
use crate::cli::arguments::Command;
use crate::cli::print_error;
use crate::loading::module_file::{ModuleFile, has_application};
use crate::{Module, loading};

/// The hidden command that makes a Rust application print the description of its objects.
pub(crate) const OBJECTS_COMMAND: &str = "describe-objects";
/// Marks the start of the objects' description in the output, because the program's `main` may print before
/// it.
pub(crate) const DESCRIPTION_MARK: &str = "# objects\n";

/// Replaces this process by `cargo run` with the same arguments, if the command may need the project's Rust
/// code. Otherwise it returns.
///
/// If cargo is missing, it returns too, but with an error if the project has stateful objects: a node without
/// those objects would delete their MQTT sessions.
pub(crate) fn pass_on(command: &Command, words: &[&str]) -> Result<(), String> {
    let module = match command {
        Command::Check(check) if !check.translate => &check.module,
        Command::Run(run) => &run.module,
        Command::Replay(replay) => &replay.module,
        _ => return Ok(()),
    };
    let directory = module.as_deref().and_then(Path::parent).unwrap_or(Path::new(""));
    let project = Project::read(directory);
    if !may_need_rust(&project, module.as_deref()) {
        return Ok(());
    }
    let error = cargo_run(directory).args(["--quiet", "--"]).args(words).exec();
    let remedy = "Add cargo to the PATH, or run the project's own binary";
    if project.defines_objects() {
        return Err(format!(
            "this project has objects in Rust, and cargo cannot be started: {error}. {remedy}"
        ));
    }
    print_error(&format!(
        "warning: this command ignores the project's Rust code, because cargo cannot be started: {error}. \
         {remedy}"
    ));
    Ok(())
}

fn may_need_rust(project: &Project, module: Option<&Path>) -> bool {
    if !project.uses_fogfun() {
        return false;
    }
    if project.names_objects() {
        return true;
    }
    if project.has_binary() && (project.has_library_with_fogfun() || binds_no_function(module)) {
        return true;
    }
    project.is_package() && !links_without_rust(module)
}

/// Returns the stateful objects of the project in `directory`. It builds the project for this computer if it
/// may have any, because a binary for a board could not run here.
pub(crate) fn built_in(directory: &Path) -> Result<EmbeddedModuleYaml, String> {
    if !directory.join(project::MANIFEST).exists() {
        return Ok(EmbeddedModuleYaml::default());
    }
    let project = Project::read(directory);
    if !has_application(directory) || project.names_objects() {
        return ask_for_objects(directory);
    }
    let module = directory.join("module.yaml");
    if project.uses_fogfun() && project.has_binary() && binds_no_function(Some(&module)) {
        // The objects may come from a crate whose sources are not here. This is only a guess, so a project
        // that does not build for this computer is no error.
        match ask_for_objects(directory) {
            Ok(built_in) => return Ok(built_in),
            Err(error) => {
                print_error(&format!("warning: the project's objects, if any, are unknown: {error}"))
            }
        }
    }
    Ok(EmbeddedModuleYaml::default())
}

fn ask_for_objects(directory: &Path) -> Result<EmbeddedModuleYaml, String> {
    let mut cargo = cargo_run(directory);
    cargo.args(["--", OBJECTS_COMMAND]);
    let output = cargo.stdin(Stdio::null()).stderr(Stdio::inherit()).output();
    let output =
        output.map_err(|error| format!("cannot run cargo: {error}; install Rust from https://rustup.rs"))?;
    if !output.status.success() {
        return Err("`cargo run` failed. Its messages are above.".to_owned());
    }
    let printed = String::from_utf8_lossy(&output.stdout);
    let objects = printed.split_once(DESCRIPTION_MARK).map(|(_, objects)| objects.to_owned());
    Ok(EmbeddedModuleYaml { specification: None, objects })
}

fn cargo_run(directory: &Path) -> std::process::Command {
    let mut cargo = std::process::Command::new("cargo");
    cargo.args(["run", "--manifest-path"]).arg(directory.join(project::MANIFEST));
    cargo
}

/// Whether the module has no Python application, no endpoint and no ingress, so that only objects could
/// handle its records. It searches the text, because a module for the boards may need their variables.
fn binds_no_function(module: Option<&Path>) -> bool {
    let Ok(file) = ModuleFile::read(&EmbeddedModuleYaml::default(), module) else { return false };
    let mut uncommented = file.text.lines().filter_map(|line| line.split('#').next());
    uncommented.all(|line| PythonApp::is_missing_in(line) && !line.contains(".v1/ingress"))
}

/// Whether the module works without any Rust code. The stock binary runs such a module itself, without cargo.
fn links_without_rust(module: Option<&Path>) -> bool {
    let (Ok((name, text)), Ok(board)) =
        (module_text(&EmbeddedModuleYaml::default(), module), loading::board::load("generic"))
    else {
        return false;
    };
    loading::link(Module::new(), &name, &text, &board, None).is_ok()
}
