//! Copies this computer's StateFun SDK and protobuf to the boards, so that the boards need no network.
//!
//! Both work without their compiled parts, on any architecture. A board copies the SDK only if it has none.
//! Protobuf is left out if every board has its own, because that one may be compiled and is then faster.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use fogfun_host::programs::interpreter::virtual_environment;

use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::tree::files_in;

/// The Debian package of protobuf. Debian has no package of the SDK.
pub(crate) const PROTOBUF: &str = "python3-protobuf";

const PRINT_PATHS: &str =
    "import statefun, google.protobuf as protobuf; print(statefun.__path__[0]); print(protobuf.__path__[0])";

/// Each package to copy: its path below `site-packages`, and its directory on this computer.
pub(crate) struct SdkPackages(Vec<(&'static str, PathBuf)>);

impl SdkPackages {
    pub(crate) fn find(boards: &[BoardFacts]) -> Option<Self> {
        let python = virtual_environment().unwrap_or_default().join("python3");
        // The application's folder must not be on Python's path.
        let output = Command::new(python).args(["-B", "-c", PRINT_PATHS]).current_dir("/").output().ok()?;
        let paths = String::from_utf8(output.stdout).ok()?;
        let (statefun, protobuf) = paths.trim_end().split_once('\n')?;
        let mut packages = vec![("statefun", PathBuf::from(statefun))];
        if boards.iter().any(|board| !board.has(PROTOBUF)) {
            packages.push(("google/protobuf", PathBuf::from(protobuf)));
        }
        Some(Self(packages))
    }

    /// Copies the sources, in the layout of a virtual environment.
    pub(crate) fn copy_to(&self, environment: &Path) -> io::Result<()> {
        for (name, directory) in &self.0 {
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
