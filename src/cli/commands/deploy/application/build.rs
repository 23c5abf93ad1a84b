//! Finds or builds the binary of a Rust application for each processor architecture of its boards.
//!
//! If the user has built a binary that is newer than its sources, it is used unchanged. Otherwise cargo
//! decides what to compile, because only cargo knows all the sources.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::SystemTime;

use super::cross;
use super::release::{ARCHITECTURES, Architecture, BuiltBinary};
use crate::cli::application::cargo;
use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::console::Console;
use crate::cli::commands::deploy::tree::entries;
use crate::loading::module_file::has_application;

/// The content of `CACHEDIR.TAG`, which marks a directory as a cache. See <https://bford.info/cachedir/>.
const CACHE_SIGNATURE: &str = "Signature: 8a477f597d28d172789f06886806bc55\n";

/// Finds or builds the application's binary for each architecture among `boards`. The list is empty if the
/// application has no Cargo package.
pub(crate) fn programs(console: &Console, boards: &[BoardFacts]) -> Result<Vec<BuiltBinary>, String> {
    let mut programs = Vec::new();
    let Some(name) = cargo::binary_name(Path::new("")) else { return Ok(programs) };
    if name == "fogfun" && Path::new("cross/release").exists() && !has_application(Path::new("")) {
        let advice = "Deploy from an application's folder, such as examples/fridge/boards.";
        return Err(format!("This folder has FogFun's own sources. {advice}"));
    }
    for architecture in &ARCHITECTURES {
        if boards.iter().any(|board| board.has_architecture(architecture.debian)) {
            let path = match built_by_user(&name, architecture) {
                Some(path) => {
                    console.say(&format!("use {} for {}", path.display(), architecture.debian));
                    path
                }
                None => build(console, &name, architecture)?,
            };
            programs.push(BuiltBinary { path, architecture: architecture.debian, build: None });
        }
    }
    Ok(programs)
}

fn built_by_user(name: &str, architecture: &Architecture) -> Option<PathBuf> {
    let target = target_directory();
    let mut binaries = Vec::new();
    for triple in architecture.triples {
        for folder in [target.join(triple), target.join("cross").join(triple)] {
            let profiles = entries(&folder).into_iter().filter(|profile| !profile.ends_with("debug"));
            binaries.extend(profiles.map(|profile| profile.join(name)));
        }
    }
    let newest = binaries.into_iter().max_by_key(|binary| changed(binary))?;
    let list = fs::read_to_string(newest.with_added_extension("d")).unwrap_or_default();
    let is_current = sources(&list).iter().all(|source| changed(source) <= changed(&newest));
    (newest.is_file() && is_current).then_some(newest)
}

/// Returns the package's source files, plus those in `list`, cargo's `.d` file for the binary, which also
/// covers path dependencies. If a container wrote that file, its paths may not exist on this computer.
fn sources(list: &str) -> Vec<PathBuf> {
    let mut sources = ["src", "Cargo.toml", "Cargo.lock"].map(PathBuf::from).to_vec();
    let (_binary, paths) = list.split_once(": ").unwrap_or_default();
    // A backslash marks a blank within a path.
    let paths = paths.replace("\\ ", "\0");
    sources.extend(paths.split_whitespace().map(|path| PathBuf::from(path.replace('\0', " "))));
    sources
}

/// Returns when a file, or any file in a directory, was last changed.
fn changed(path: &Path) -> Option<SystemTime> {
    let found = path.symlink_metadata().ok()?;
    if found.is_dir() {
        entries(path).iter().filter_map(|entry| changed(entry)).max()
    } else {
        found.modified().ok()
    }
}

fn target_directory() -> PathBuf {
    PathBuf::from(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

fn build(console: &Console, name: &str, architecture: &Architecture) -> Result<PathBuf, String> {
    let triple = architecture.triples[0];
    let builder = InstalledTools::detect(architecture).builder(architecture)?;
    let program = builder.program();
    mark_as_cache(&target_directory())?;
    // Each builder has its own target directory, and so has the image that `deploy` names. A container may be
    // unable to run build scripts from elsewhere, and cargo would not link again for another C library.
    let mut directory = target_directory().join("deploy").join(program);
    let mut command = Command::new(program);
    if builder == BuildTool::Cross
        && let Some((variable, image)) =
            cross::image_variable(triple, Path::new(""), &|name| std::env::var(name).ok())
    {
        command.env(variable, image);
        directory.set_file_name(format!("cross-{}", cross::VERSION));
    }
    command.args(["build", "--release", "--bin", name, "--target", triple]);
    command.arg("--target-dir").arg(&directory);
    let linker = format!("CARGO_TARGET_{}_LINKER", triple.to_uppercase().replace('-', "_"));
    if builder == BuildTool::Cargo && std::env::var_os(&linker).is_none() {
        command.env(linker, architecture.compiler);
    }
    console.say(&format!("build {name} for {} with {program}", architecture.debian));
    let status = command.stdin(Stdio::null()).status().map_err(|error| format!("{program}: {error}"))?;
    if !status.success() {
        return Err(format!("`{program} build` failed for {triple}. Its messages are above."));
    }
    Ok(directory.join(triple).join("release").join(name))
}

/// Writes `CACHEDIR.TAG`, which keeps the directory out of the bundle. Cargo writes that file only into
/// directories that it creates itself.
fn mark_as_cache(directory: &Path) -> Result<(), String> {
    fs::create_dir_all(directory)
        .and_then(|()| fs::write(directory.join("CACHEDIR.TAG"), CACHE_SIGNATURE))
        .map_err(|error| format!("{}: {error}", directory.display()))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BuildTool {
    /// Compiles in a container, and links with the container's C library.
    Cross,
    /// Compiles on this computer, and links with a C compiler and a C library for the board's architecture.
    Cargo,
}

impl BuildTool {
    fn program(self) -> &'static str {
        match self {
            Self::Cross => "cross",
            Self::Cargo => "cargo",
        }
    }
}

/// The build tools that this computer has installed for one target architecture.
struct InstalledTools {
    programs: Vec<&'static str>,
    has_standard_library: bool,
}

impl InstalledTools {
    fn detect(architecture: &Architecture) -> Self {
        let mut programs = vec!["cargo", "cross", "docker", "podman", architecture.compiler];
        let search_path = std::env::var_os("PATH").unwrap_or_default();
        programs.retain(|name| std::env::split_paths(&search_path).any(|it| it.join(name).is_file()));

        let mut rustc = Command::new("rustc");
        rustc.args(["--print", "target-libdir", "--target", architecture.triples[0]]);
        let printed = rustc.output().map(|output| output.stdout).unwrap_or_default();
        let has_standard_library = Path::new(String::from_utf8_lossy(&printed).trim()).is_dir();
        Self { programs, has_standard_library }
    }

    /// Chooses a builder. If none can work, the error has the command that installs the missing tools.
    fn builder(&self, architecture: &Architecture) -> Result<BuildTool, String> {
        let has = |program| self.programs.contains(&program);
        if !has("cargo") {
            return Err("The application is in Rust, and cargo is missing. See https://rustup.rs.".to_owned());
        }
        // Without Docker or Podman, `cross` would silently use the compiler of this computer.
        if has("cross") && (has("docker") || has("podman")) {
            return Ok(BuildTool::Cross);
        }
        let mut commands = Vec::new();
        if !has(architecture.compiler) {
            commands.push(format!("sudo apt install crossbuild-essential-{}", architecture.debian));
        }
        if !self.has_standard_library {
            commands.push(format!("rustup target add {}", architecture.triples[0]));
        }
        if commands.is_empty() {
            return Ok(BuildTool::Cargo);
        }
        Err(format!(
            "This computer cannot build the application for {}. Install Docker and `cross`:\n    \
             cargo install --locked cross@{}\n\
             Or install a cross compiler:\n    {}",
            architecture.debian,
            cross::VERSION,
            commands.join(" && ")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GCC: &str = "aarch64-linux-gnu-gcc";

    fn builder(programs: &[&'static str], has_standard_library: bool) -> Result<BuildTool, String> {
        InstalledTools { programs: programs.to_vec(), has_standard_library }.builder(&ARCHITECTURES[0])
    }

    #[test]
    fn the_sources_of_a_binary_include_its_path_dependencies() {
        let sources = sources("/a/target/home: /a/src/main.rs /my\\ clone/src/lib.rs\n");
        assert_eq!(
            sources[1..],
            ["Cargo.toml", "Cargo.lock", "/a/src/main.rs", "/my clone/src/lib.rs"].map(Path::new)
        );
    }

    #[test]
    fn cross_comes_first_if_it_has_an_engine() {
        assert_eq!(builder(&["cargo", "cross", "docker", GCC], true), Ok(BuildTool::Cross));
        assert_eq!(builder(&["cargo", "cross", "podman"], false), Ok(BuildTool::Cross));
        assert_eq!(builder(&["cargo", "cross", GCC], true), Ok(BuildTool::Cargo));
    }

    #[test]
    fn one_command_installs_just_what_is_missing() {
        let command = |programs, has_standard_library| {
            let problem = builder(programs, has_standard_library).unwrap_err();
            problem.lines().last().unwrap().trim().to_owned()
        };
        let apt = "sudo apt install crossbuild-essential-arm64";
        let rustup = "rustup target add aarch64-unknown-linux-gnu";
        assert_eq!(command(&["cargo"], true), apt);
        assert_eq!(command(&["cargo", GCC], false), rustup);
        assert_eq!(command(&["cargo", "docker"], false), format!("{apt} && {rustup}"));
        assert!(command(&["cross", "docker"], false).contains("cargo is missing"));
    }
}
