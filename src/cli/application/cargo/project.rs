//! Reads what a Cargo project's manifests and sources show without cargo, which may not be installed.
//!
//! A project consists of a package and the crates that it depends on by `path`, directly or not. For a
//! workspace without a package of its own, the members take the place of those crates. FogFun's own sources
//! are no part of a project, and neither are crates from git or a registry.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;

pub(super) const MANIFEST: &str = "Cargo.toml";
const FOGFUN: &str = "fogfun";
/// The spellings of the attribute that makes a struct an object.
const FUNCTION_ATTRIBUTES: [&str; 2] = ["#[function(", "objects::function("];

pub(in crate::cli) struct Project {
    /// The crate in the project's folder, and then the others. Empty if that folder has no manifest.
    crates: Vec<ApplicationCrate>,
}

#[derive(Default)]
struct ApplicationCrate {
    directory: PathBuf,
    manifest: Manifest,
    /// The folder of the workspace's manifest.
    workspace: Option<PathBuf>,
    depends_on_fogfun: bool,
    /// The folders of its path dependencies, or of its members if it is only a workspace.
    parts: Vec<PathBuf>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Manifest {
    package: Option<Package>,
    workspace: Option<Workspace>,
    bin: Vec<Target>,
    lib: Option<Target>,
    dependencies: Dependencies,
    /// The dependencies that apply only to some platforms.
    target: BTreeMap<String, Platform>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Package {
    name: String,
    default_run: Option<String>,
    workspace: Option<PathBuf>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Workspace {
    members: Vec<PathBuf>,
    dependencies: Dependencies,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Target {
    name: String,
    path: Option<PathBuf>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Platform {
    dependencies: Dependencies,
}

/// Each value is a version, or a table with keys such as `path`, `package` and `workspace`.
type Dependencies = BTreeMap<String, toml::Value>;

impl Project {
    pub(in crate::cli) fn read(directory: &Path) -> Self {
        let mut crates = Vec::new();
        let mut seen = BTreeSet::new();
        let mut unread = vec![directory.to_owned()];
        while let Some(directory) = unread.pop() {
            let is_new = directory.join(MANIFEST).canonicalize().is_ok_and(|real| seen.insert(real));
            if is_new {
                let found = ApplicationCrate::read(directory);
                unread.extend_from_slice(&found.parts);
                crates.push(found);
            }
        }
        Self { crates }
    }

    /// Whether the project's manifest has a package, and not only a workspace.
    pub(super) fn is_package(&self) -> bool {
        self.crates.first().is_some_and(|own| own.manifest.package.is_some())
    }

    pub(super) fn has_binary(&self) -> bool {
        let Some(own) = self.crates.first() else { return false };
        let is_implied = ["src/main.rs", "src/bin"].iter().any(|path| own.directory.join(path).exists());
        self.is_package() && (is_implied || !own.manifest.bin.is_empty())
    }

    pub(super) fn uses_fogfun(&self) -> bool {
        self.crates.iter().any(|it| it.depends_on_fogfun)
    }

    pub(super) fn has_library_with_fogfun(&self) -> bool {
        self.libraries().next().is_some()
    }

    /// Whether the sources define objects, or name FogFun's module of objects.
    pub(super) fn names_objects(&self) -> bool {
        self.crates.first().is_some_and(|own| own.has_code(&["objects::"]))
            || self.libraries().any(|library| library.has_code(&["fogfun::objects"]))
            || self.defines_objects()
    }

    pub(super) fn defines_objects(&self) -> bool {
        self.crates.first().into_iter().chain(self.libraries()).any(|it| it.has_code(&FUNCTION_ATTRIBUTES))
    }

    /// The folders of the other crates, and the manifests of the workspaces.
    pub(in crate::cli) fn other_sources(&self) -> Vec<PathBuf> {
        let folders = self.crates.iter().skip(1).map(|it| it.directory.clone());
        let workspaces = self.crates.iter().filter(|it| it.manifest.workspace.is_none());
        folders.chain(workspaces.filter_map(|it| Some(it.workspace.as_ref()?.join(MANIFEST)))).collect()
    }

    /// The other crates that depend on FogFun. Only these can define objects.
    fn libraries(&self) -> impl Iterator<Item = &ApplicationCrate> {
        self.crates.iter().skip(1).filter(|it| it.depends_on_fogfun)
    }
}

impl ApplicationCrate {
    fn read(directory: PathBuf) -> Self {
        let Some(manifest) = Manifest::read(&directory) else {
            // A mistake in the manifest must not hide the crate's objects. Cargo will report it.
            return Self { directory, depends_on_fogfun: true, ..Self::default() };
        };
        let (workspace, shared) = find_workspace(&directory, &manifest).unzip();
        let mut depends_on_fogfun = false;
        let mut parts = Vec::new();
        let of_platforms = manifest.target.values().flat_map(|platform| &platform.dependencies);
        for (name, own) in manifest.dependencies.iter().chain(of_platforms) {
            let inherited = shared.as_ref().and_then(|shared| shared.dependencies.get(name));
            let (base, dependency) = match (&workspace, inherited) {
                (Some(workspace), Some(inherited)) if own.get("workspace").is_some() => {
                    (workspace, inherited)
                }
                _ => (&directory, own),
            };
            let text = |key: &str| dependency.get(key).and_then(toml::Value::as_str);
            if name == FOGFUN || text("package") == Some(FOGFUN) {
                depends_on_fogfun = true;
            } else if let Some(path) = text("path") {
                parts.push(base.join(path));
            }
        }
        if let (None, Some(own)) = (&manifest.package, &manifest.workspace) {
            parts.extend(own.members.iter().flat_map(|member| members(&directory.join(member))));
        }
        Self { directory, manifest, workspace, depends_on_fogfun, parts }
    }

    fn has_code(&self, texts: &[&str]) -> bool {
        let targets = self.manifest.bin.iter().chain(&self.manifest.lib);
        let mut folders = BTreeSet::from([Path::new("src")]);
        folders.extend(targets.filter_map(|target| target.path.as_deref()?.parent()));
        // Both the crate's folder and a target's may be empty paths, which name no folder.
        folders.iter().any(|folder| has_code(&self.directory.join(folder).join("."), texts))
    }
}

impl Manifest {
    fn read(directory: &Path) -> Option<Self> {
        toml::from_str(&fs::read_to_string(directory.join(MANIFEST)).ok()?).ok()
    }
}

/// Returns the binary that `cargo run` starts in `directory`, if that has a Cargo package.
pub(in crate::cli) fn binary_name(directory: &Path) -> Option<String> {
    let manifest = Manifest::read(directory)?;
    let package = manifest.package?;
    Some(match (package.default_run, &manifest.bin[..]) {
        (Some(name), _) => name,
        (None, [only]) => only.name.clone(),
        (None, _) => package.name,
    })
}

/// Returns the folder of the workspace to which the package in `directory` belongs, or else `directory`.
pub(in crate::cli) fn workspace_root(directory: &Path) -> PathBuf {
    let workspace = Manifest::read(directory).and_then(|manifest| find_workspace(directory, &manifest));
    workspace.map_or_else(|| directory.to_owned(), |(root, _)| root)
}

/// Finds the workspace that the package names, or else the nearest one at or above its folder.
fn find_workspace(directory: &Path, manifest: &Manifest) -> Option<(PathBuf, Workspace)> {
    let named = manifest.package.as_ref().and_then(|package| package.workspace.as_deref());
    let start = directory.join(named.unwrap_or(Path::new("."))).canonicalize().ok()?;
    start.ancestors().find_map(|folder| Some((folder.to_owned(), Manifest::read(folder)?.workspace?)))
}

/// Expands an entry of `members`. A last part with a `*` stands for all folders beside it.
fn members(pattern: &Path) -> Vec<PathBuf> {
    let is_pattern = pattern.file_name().is_some_and(|name| name.to_string_lossy().contains('*'));
    if !is_pattern {
        return vec![pattern.to_owned()];
    }
    let entries = fs::read_dir(pattern.with_file_name(".")).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

/// Whether a Rust file at or below `path` contains one of these texts.
fn has_code(path: &Path, texts: &[&str]) -> bool {
    if let Ok(entries) = fs::read_dir(path) {
        let is_built = path.join("CACHEDIR.TAG").exists();
        return !is_built && entries.flatten().any(|entry| has_code(&entry.path(), texts));
    }
    path.extension().is_some_and(|extension| extension == "rs")
        && fs::read_to_string(path).is_ok_and(|code| texts.iter().any(|text| code.contains(text)))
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
