//! Lends this computer's protobuf and StateFun SDK to boards that lack them, so that these need no network.
//!
//! Both work without their compiled parts, on any architecture.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use fogfun_host::programs::interpreter::virtual_environment;

use super::tree::files_in;

const PACKAGES: [&str; 2] = ["google/protobuf", "statefun"];
const PRINT_PATHS: &str =
    "import google.protobuf as a, statefun as b; print(a.__path__[0]); print(b.__path__[0])";

/// The directory of each of the [`PACKAGES`].
pub(super) struct Sdk([PathBuf; 2]);

impl Sdk {
    pub(super) fn find() -> Option<Self> {
        let python = virtual_environment().unwrap_or_default().join("python3");
        // The application's folder must not be on Python's path.
        let output = Command::new(python).args(["-B", "-c", PRINT_PATHS]).current_dir("/").output().ok()?;
        let paths: Vec<PathBuf> = String::from_utf8(output.stdout).ok()?.lines().map(PathBuf::from).collect();
        paths.try_into().ok().map(Self)
    }

    /// Copies the sources, in the layout of a virtual environment.
    pub(super) fn copy_to(&self, environment: &Path) -> io::Result<()> {
        for (name, directory) in PACKAGES.iter().zip(&self.0) {
            let package = environment.join("lib/python3/site-packages").join(name);
            for source in files_in(directory).iter().filter(|path| path.extension() == Some("py".as_ref())) {
                let copy = package.join(source.strip_prefix(directory).unwrap_or(source));
                fs::create_dir_all(copy.parent().unwrap_or(&package))?;
                fs::copy(source, copy)?;
            }
        }
        Ok(())
    }
}
