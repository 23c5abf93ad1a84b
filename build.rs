//! Compresses the Python module for embedding, and passes the build's stamp on.

use std::fmt::Write as _;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use flate2::{Compression, GzBuilder};

const PYTHON: &str = "src/python/fogfun";

fn main() -> io::Result<()> {
    export_version_suffix();
    let out = PathBuf::from(std::env::var_os("OUT_DIR").unwrap_or_default());
    compress(python_module()?.as_bytes(), &out.join("python_module.gz"))
}

/// Joins the files that a service needs, for `fogfun install`: each name and text, ended by a zero byte.
///
/// Those are `__init__.py`, and each private module that a joined file names.
fn python_module() -> io::Result<String> {
    let (mut joined, mut left) = (String::new(), sorted_paths(PYTHON)?);
    let stem = |path: &Path| path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let is_named = |stem: &str, text: &str| {
        let mut words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        stem == "__init__" || stem.starts_with('_') && words.any(|word| word == stem)
    };
    while let Some(next) = left.iter().position(|path| path.is_file() && is_named(&stem(path), &joined)) {
        let path = left.remove(next);
        // Watching the directory would recompile the crate whenever Python writes its cache.
        println!("cargo::rerun-if-changed={}", path.display());
        let _always = write!(joined, "{}.py\0{}\0", stem(&path), fs::read_to_string(&path)?);
    }
    Ok(joined)
}

fn sorted_paths(directory: &str) -> io::Result<Vec<PathBuf>> {
    let mut paths =
        fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// `cross/build` sets `FOGFUN_BUILD`. Asking git here would recompile the crate after every commit.
fn export_version_suffix() {
    println!("cargo::rerun-if-env-changed=FOGFUN_BUILD");
    let suffix = std::env::var("FOGFUN_BUILD").map(|build| format!("+{build}")).unwrap_or_default();
    println!("cargo::rustc-env=FOGFUN_VERSION_SUFFIX={suffix}");
}

/// Leaves out the modification time, so that builds are reproducible.
fn compress(bytes: &[u8], to: &Path) -> io::Result<()> {
    let mut encoder = GzBuilder::new().mtime(0).write(fs::File::create(to)?, Compression::best());
    encoder.write_all(bytes)?;
    encoder.finish().map(drop)
}
