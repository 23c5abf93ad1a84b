//! Chooses the image in which `cross` compiles.
//!
//! A program needs a C library at least as new as that of this image. Each version of `cross` has default
//! images of its own, and those of its git branch are too new for Debian 12. So `deploy` names those of one
//! release, unless the user has chosen an image.

use std::fs;
use std::path::{Path, PathBuf};

use toml::{Table, Value};

use crate::cli::application::cargo;

/// The release of `cross` whose images are used. They have glibc 2.23.
pub(super) const VERSION: &str = "0.2.5";

/// Returns the environment variable and its value that select the image for the package in `folder`. Returns
/// `None` if the project or the `environment` names an image or a Dockerfile.
pub(super) fn image_variable(
    triple: &str,
    folder: &Path,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Option<(String, String)> {
    let prefix = format!("CROSS_TARGET_{}", triple.to_uppercase().replace('-', "_"));
    let variable = format!("{prefix}_IMAGE");
    let choosing = [&variable, &format!("{prefix}_DOCKERFILE"), "CROSS_BUILD_DOCKERFILE"];
    if choosing.iter().any(|name| environment(name).is_some()) {
        return None;
    }
    let own_file = environment("CROSS_CONFIG").map(PathBuf::from);
    if configurations(folder, own_file).iter().any(|configuration| names_image(configuration, triple)) {
        return None;
    }
    Some((variable, format!("ghcr.io/cross-rs/{triple}:{VERSION}")))
}

/// Reads the tables from which `cross` takes its settings. It reports a mistake in them itself.
fn configurations(folder: &Path, own_file: Option<PathBuf>) -> Vec<Value> {
    let root = cargo::workspace_root(folder);
    let mut tables = Vec::new();
    tables.extend(read(&own_file.unwrap_or_else(|| root.join("Cross.toml"))));
    for manifest in [&root, folder].iter().filter_map(|folder| read(&folder.join("Cargo.toml"))) {
        for section in ["workspace", "package"] {
            tables.extend(find(&manifest, &[section, "metadata", "cross"]).cloned());
        }
    }
    tables
}

fn names_image(configuration: &Value, triple: &str) -> bool {
    let has = |keys: &[&str]| find(configuration, keys).is_some();
    has(&["target", triple, "image"])
        || has(&["target", triple, "dockerfile"])
        || has(&["build", "dockerfile"])
}

fn read(file: &Path) -> Option<Value> {
    let table: Table = toml::from_str(&fs::read_to_string(file).ok()?).ok()?;
    Some(table.into())
}

fn find<'v>(table: &'v Value, keys: &[&str]) -> Option<&'v Value> {
    keys.iter().try_fold(table, |table, key| table.get(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRIPLE: &str = "aarch64-unknown-linux-gnu";
    const VARIABLE: &str = "CROSS_TARGET_AARCH64_UNKNOWN_LINUX_GNU_IMAGE";

    /// Asks for the package `home` of a workspace, in which `file` has `text` too. The environment has only
    /// the variable `set`, whose value is that file's path.
    fn chosen(file: &str, text: &str, set: &str) -> Option<(String, String)> {
        let root = tempfile::tempdir().unwrap();
        let home = root.path().join("home");
        fs::create_dir(&home).unwrap();
        fs::write(root.path().join("Cargo.toml"), "[workspace]\n").unwrap();
        fs::write(home.join("Cargo.toml"), "[package]\nname = 'home'\n").unwrap();
        let file = root.path().join(file);
        let before = fs::read_to_string(&file).unwrap_or_default();
        fs::write(&file, before + &text.replace("TRIPLE", TRIPLE)).unwrap();
        image_variable(TRIPLE, &home, &|name| (name == set).then(|| file.display().to_string()))
    }

    #[test]
    fn other_settings_do_not_count_as_the_choice_of_an_image() {
        let image = "ghcr.io/cross-rs/aarch64-unknown-linux-gnu:0.2.5";
        for text in ["", "target.other.image = 'a'", "target.TRIPLE.pre-build = ['a']"] {
            assert_eq!(
                chosen("Cross.toml", text, ""),
                Some((VARIABLE.to_owned(), image.to_owned())),
                "{text}"
            );
        }
    }

    #[test]
    fn the_image_of_the_project_or_the_environment_stays() {
        for (file, text, set) in [
            ("Cross.toml", "target.TRIPLE.image = 'a'", ""),
            ("Cross.toml", "build.dockerfile = 'a'", ""),
            ("Cargo.toml", "metadata.cross.target.TRIPLE.image.name = 'a'", ""),
            ("home/Cargo.toml", "metadata.cross.target.TRIPLE.dockerfile.file = 'a'", ""),
            ("other.toml", "target.TRIPLE.image = 'a'", "CROSS_CONFIG"),
            ("other", "", VARIABLE),
            ("other", "", "CROSS_BUILD_DOCKERFILE"),
        ] {
            assert_eq!(chosen(file, text, set), None, "{file} {text} {set}");
        }
    }
}
