//! Finds the files that were built for the boards: FogFun's Debian packages or Docker image.

use std::path::{Path, PathBuf};

use super::Application;
use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::settings::DeploySettings;
use crate::cli::commands::deploy::tree::entries;

pub(crate) struct Architecture {
    pub(crate) debian: &'static str,
    pub(crate) docker: &'static str,
    /// The Rust target triples of this architecture. `deploy` builds for the first.
    pub(crate) triples: [&'static str; 2],
    /// The C compiler for the Rust target that `deploy` builds for.
    pub(crate) compiler: &'static str,
}

pub(crate) const ARCHITECTURES: [Architecture; 3] = [
    Architecture {
        debian: "arm64",
        docker: "arm64",
        triples: ["aarch64-unknown-linux-gnu", "aarch64-unknown-linux-musl"],
        compiler: "aarch64-linux-gnu-gcc",
    },
    Architecture {
        debian: "armhf",
        docker: "arm",
        triples: ["armv7-unknown-linux-gnueabihf", "armv7-unknown-linux-musleabihf"],
        compiler: "arm-linux-gnueabihf-gcc",
    },
    Architecture {
        debian: "amd64",
        docker: "amd64",
        triples: ["x86_64-unknown-linux-gnu", "x86_64-unknown-linux-musl"],
        compiler: "x86_64-linux-gnu-gcc",
    },
];

#[derive(Default)]
pub(crate) struct ReleaseFiles {
    pub(crate) fogfun: Vec<BuiltBinary>,
    /// The binaries of an application in Rust.
    pub(crate) programs: Vec<BuiltBinary>,
    /// The git clone of FogFun that contains the running executable, if there is one.
    pub(crate) clone: Option<PathBuf>,
}

pub(crate) struct BuiltBinary {
    pub(crate) path: PathBuf,
    pub(crate) architecture: &'static str,
    /// The time and commit of the build, in the format of [`BoardFacts::build`].
    pub(crate) build: Option<String>,
}

impl ReleaseFiles {
    /// Returns the newest FogFun for a board, if the board has none or an older one.
    pub(crate) fn upgrade_for(&self, board: &BoardFacts) -> Option<&BuiltBinary> {
        let fitting = self.fogfun.iter().filter(|file| board.has_architecture(file.architecture));
        let newest = fitting.max_by_key(|file| &file.build)?;
        let is_needed = newest.build > board.build || newest.build == board.build && !board.has("fogfun");
        is_needed.then_some(newest)
    }

    /// Whether a board has FogFun's package or image, or is about to get it.
    pub(crate) fn is_release_used(&self, boards: &[BoardFacts]) -> bool {
        boards.iter().any(|board| board.has("fogfun") || self.upgrade_for(board).is_some())
    }

    pub(crate) fn program_for(&self, board: &BoardFacts) -> Option<&BuiltBinary> {
        self.programs.iter().find(|file| board.has_architecture(file.architecture))
    }
}

pub(crate) fn find(
    settings: &DeploySettings,
    application: &Application,
    programs: Vec<BuiltBinary>,
) -> ReleaseFiles {
    let own = std::env::current_exe().unwrap_or_default();
    let clone = own.ancestors().find(|folder| folder.join("cross/release").exists()).map(Path::to_owned);
    let folders = match (settings.release(), &clone) {
        (Some(release), _) => vec![PathBuf::from(release)],
        (None, Some(clone)) => vec![clone.join("target/dist"), clone.join("target/debian")],
        (None, None) => Vec::new(),
    };
    let mut files = ReleaseFiles { fogfun: Vec::new(), programs, clone };
    for architecture in &ARCHITECTURES {
        let built = |path, build| BuiltBinary { path, architecture: architecture.debian, build };
        for path in folders.iter().flat_map(|folder| entries(folder)) {
            let build = settings.mode.backend().build_of(&path, architecture, application);
            files.fogfun.extend(build.map(|build| built(path, Some(build))));
        }
    }
    files
}
