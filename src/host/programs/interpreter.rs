//! Helps programs find their SDK: selects the Python that FogFun was installed with, and explains failed
//! imports.

use std::env;
use std::ffi::OsString;
use std::path::PathBuf;

use fogfun_core::admin::Platform;
use fogfun_process::platform::platform;

/// Returns the `bin` directory of the virtual or conda environment that contains this binary, if any.
///
/// pip and pipx install the binary there, beside the only Python that is sure to have the module `fogfun`.
/// pipx puts just a symbolic link on `PATH`, which [`env::current_exe`] resolves.
pub fn virtual_environment() -> Option<PathBuf> {
    let binary = env::current_exe().ok()?;
    let bin = binary.parent()?;
    ["pyvenv.cfg", "conda-meta"].iter().any(|mark| bin.with_file_name(mark).exists()).then(|| bin.to_owned())
}

/// Returns `PATH` with the [`virtual_environment`] in front, if there is one.
pub fn search_path() -> Option<OsString> {
    let mut path = virtual_environment()?.into_os_string();
    path.push(":");
    path.push(env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into()));
    Some(path)
}

/// Returns the remedy, as the end of a sentence, if a line of a program's output reports a missing package.
pub fn advice(line: &str) -> Option<&'static str> {
    let missing = line.rsplit_once("No module named ").map(|(_, name)| name.trim_matches('\''));
    if matches!(missing, Some("fogfun" | "statefun")) {
        return Some(
            "; install the Python module, then start FogFun again: \
             `python3 -m venv .venv && . .venv/bin/activate && pip install --force-reinstall PATH`, \
             where PATH is FogFun's wheel, or a clone of its repository",
        );
    }
    if line.starts_with("ModuleNotFoundError: ") && platform() == Platform::Pod {
        return Some(
            "; correct the import, add the file to kustomization.yaml, or build an image with the package",
        );
    }
    if line.starts_with("ModuleNotFoundError: ") {
        return Some("; correct the import, or `pip install` its package and add it to requirements.txt");
    }
    if line.ends_with("Cannot find module 'apache-flink-statefun'") {
        return Some("; the StateFun SDK is missing: run `npm install` in the program's directory");
    }
    let is_missing = line.contains(": Cannot find module '") || line.contains(": Cannot find package '");
    is_missing.then_some("; correct the name, or run `npm install PACKAGE` in the program's directory")
}
