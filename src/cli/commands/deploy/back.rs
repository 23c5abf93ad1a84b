//! The option `--back`: fetches the previous version from a board, and unpacks it into a folder.
//!
//! That folder is deployed like any other, so all boards get it, and keep their peers, broker and snapshots.
//! FogFun itself is not rolled back, because an older FogFun may not read newer data. The binary of a Rust
//! application stays on its boards, which reuse it only if it contains the same FogFun as the running one.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use fogfun_core::admin::wording::{count, shell_quoted};
use fogfun_core::admin::{Rename, Status};
use fogfun_module::Specification;

use super::application::values::StoredSettings;
use super::application::{Application, VersionSource, listener};
use super::board::calls::ScriptCall;
use super::board::facts::{BoardFacts, newest};
use super::board::ssh::Ssh;
use super::settings::DeploySettings;
use super::settings::membership::DeployedSiteInfo;
use super::versions::{BinaryComparison, RollbackCandidate, VersionSlot};
use crate::cli::Failure;
use crate::cli::application::temporary::TemporaryDirectory;

const NONE: &str = "The boards have no previous version that worked. They keep only one, and none after \
                    --back.\n\
                    To run an older application, check it out and run `fogfun deploy`.";
const OTHER_BINARY: &str = "The previous version's binary contains a different or unknown FogFun, which may \
                            not read the current data.\n\
                            Build your old code with the current FogFun, and run `fogfun deploy`.";

/// A version of the application that was fetched from a board, and unpacked into a temporary directory.
pub(crate) struct FetchedVersion {
    directory: TemporaryDirectory,
    origin: VersionSource,
    kept_version: Option<String>,
    slot: VersionSlot,
}

impl FetchedVersion {
    pub(super) fn previous(ssh: &Ssh, boards: &[BoardFacts]) -> Result<Self, Failure> {
        let (board, kept) = choose(boards)?;
        let mut previous = Self::fetch(ssh, board, kept.slot, VersionSource::Previous)?;
        previous.kept_version = previous.path("app/Cargo.toml").exists().then_some(kept.version);
        let running = newest(boards).and_then(|board| board.deployed.module.as_deref());
        match refusal_of_renames(&previous.text("app/module.yaml"), running.unwrap_or_default()) {
            Some(refusal) => Err(refusal.into()),
            None => Ok(previous),
        }
    }

    /// Fetches the version that all boards of a Swarm run.
    pub(super) fn running(ssh: &Ssh, boards: &[BoardFacts]) -> Result<Self, Failure> {
        let found = newest(boards).and_then(|board| Some((board, board.version.clone()?)));
        match found {
            Some((board, version)) if boards.iter().all(|other| other.version == board.version) => {
                Self::fetch(ssh, board, VersionSlot::Current, VersionSource::Running { version })
            }
            _ => Err("Not all boards run the same version. Run `fogfun deploy` first.".into()),
        }
    }

    fn fetch(
        ssh: &Ssh,
        board: &BoardFacts,
        slot: VersionSlot,
        origin: VersionSource,
    ) -> Result<Self, Failure> {
        let packed = Self { directory: TemporaryDirectory::guarded()?, origin, kept_version: None, slot };
        let archive = packed.path("archive.tar.gz");
        fs::write(&archive, ssh.fetch(&board.login, &ScriptCall::Pack(slot))?)?;
        let mut tar = Command::new("tar");
        tar.args(["-xz", "--no-same-owner", "-f"]).arg(&archive).arg("-C").arg(&packed.directory.path);
        if !tar.status().is_ok_and(|status| status.success()) {
            return Err(format!("tar cannot read the version that {} sent", board.login).into());
        }
        // A deployed folder has links to `venv` in place of its Python virtual environments. An empty
        // environment is created there, so that the links are not broken.
        fs::create_dir_all(packed.path("venv"))?;
        fs::write(packed.path("venv/pyvenv.cfg"), "")?;
        Ok(packed)
    }

    /// Returns this version's application, with the `remembered` snapshot directory, peers, and addresses of
    /// Mosquitto and the listener, which are not rolled back.
    pub(super) fn application(
        &self,
        settings: &DeploySettings,
        remembered: &StoredSettings,
        boards: &[BoardFacts],
    ) -> Result<Application, Failure> {
        let has_mosquitto = self.path("logins").exists();
        let old =
            StoredSettings::from_variables(&self.text("variables"), settings.mode, has_mosquitto, boards)?;
        let of_boards = newest(boards).and_then(|board| board.names.first());
        let name =
            if settings.name.is_empty() { of_boards.unwrap_or(&settings.name) } else { &settings.name };
        let module = self.text("app/module.yaml");
        let mut application = Application {
            name: name.clone(),
            folder: self.path("app"),
            origin: self.origin.clone(),
            kept_version: self.kept_version.clone(),
            variables: old.variables,
            membership: DeployedSiteInfo::parse(&(self.text("deployed") + &self.text("app/.deployed"))),
            snapshots: if settings.unsets_snapshots() { None } else { remembered.snapshots.clone() },
            has_listener: listener::is_rewritten(&module),
            shared_address: remembered.shared_address,
            ..Application::default()
        };
        // The boards keep the address of their Mosquitto. If they have none, the address from this version is
        // used.
        let mut before = remembered.clone();
        before.broker = before.broker.or(old.broker);
        let backend = settings.mode.backend();
        backend.unpack(self, &mut application, settings, &before, boards)?;
        backend.complete(&mut application, settings, remembered, boards);
        application.note_removed_broker(remembered);
        application.share_variables(&module, settings.mode, boards);
        application.listener = listener::read(&module, &|name| application.variable(name, boards));
        Ok(application)
    }

    /// Returns what this version's classes have declared, which is empty if the board has no record of it.
    /// Returns `None` if an interrupted `--back` has staged the version, because that run has compared them.
    pub(super) fn declarations(&self) -> Option<String> {
        (self.slot != VersionSlot::New).then(|| self.text("declarations"))
    }

    /// Returns the text of a file of this version, or an empty string if it is missing.
    pub(super) fn text(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path(name)).unwrap_or_default()).into_owned()
    }

    pub(super) fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.directory.path.join(name)
    }
}

/// Returns the version to go back to, and a board that has it. An interrupted `--back` continues to the same
/// version. After an update that failed to start, the result is the running version, if that works.
pub(super) fn choose(boards: &[BoardFacts]) -> Result<(&BoardFacts, RollbackCandidate), String> {
    if let Some(new) = boards.iter().find(|board| !board.has_application()) {
        return Err(format!("{} has no application yet. Run `fogfun deploy`, or add --without.", new.login));
    }

    let is_running =
        |kept: &RollbackCandidate| boards.iter().all(|board| board.version.as_ref() == Some(&kept.version));
    let mut all = Vec::new();
    for board in boards {
        all.extend(board.deployed.versions.candidates().into_iter().map(|kept| (board, kept)));
    }

    let works = boards.iter().all(|board| board.deployed.unproven.is_none());
    let candidates = all.iter().filter(|(_, kept)| match kept.slot {
        VersionSlot::New => true,
        VersionSlot::Previous => works || !is_running(kept),
        VersionSlot::Back | VersionSlot::Current => !is_running(kept),
    });
    let chosen = candidates.max_by_key(|(_, kept)| (kept.slot == VersionSlot::New, kept.serial, kept.slot));
    let (board, kept) = chosen.ok_or(NONE)?;

    let has_binary =
        |binary| all.iter().any(|(_, other)| other.version == kept.version && other.binary == binary);
    if has_binary(BinaryComparison::Other) {
        return Err(OTHER_BINARY.to_owned());
    }
    let lacks_program = |board: &&BoardFacts| {
        let keeps_it =
            all.iter().any(|(owner, other)| owner.login == board.login && other.version == kept.version);
        !keeps_it && board.version.as_ref() != Some(&kept.version)
    };
    if has_binary(BinaryComparison::Compatible)
        && let Some(board) = boards.iter().find(lacks_program)
    {
        return Err(format!(
            "{} no longer has the binary of the previous version. Check out your old code, and run `fogfun \
             deploy`.",
            board.login
        ));
    }

    Ok((board, kept.clone()))
}

/// Refuses to go back across a rename, because the node does not run the old functions once their states have
/// new names.
pub(super) fn refusal_of_renames(previous: &str, running: &str) -> Option<String> {
    let known = renames_in(previous);
    let rename = renames_in(running).into_iter().find(|rename| !known.contains(rename))?;
    let former = rename.name.as_ref().unwrap_or(&rename.function_type);
    Some(format!(
        "The running version renamed `{former}` to `{}`, so the previous one would not find its states.\n\
         Check out your old code, declare the same rename there with the two names swapped, and run `fogfun \
         deploy`.",
        rename.to
    ))
}

/// Returns the renames that a module declares. It parses each YAML document alone and skips failures, because
/// other documents may need variables, or the ingresses and egresses of `app.py`.
fn renames_in(module: &str) -> Vec<Rename> {
    let parse = |document: &str| Specification::parse("module.yaml", document, &|_| None).ok();
    let declared = module.split("\n---").filter_map(parse).flat_map(|document| document.renames);
    declared.map(|rename| Rename::clone(&rename)).collect()
}

/// Names the dead letters of each function, with the command that sends them again.
pub(super) fn dead_letters(status: &Status, login: &str) -> Vec<String> {
    let mut letters = BTreeMap::<&str, u64>::new();
    for group in status.dead_letters().filter(|group| group.kind.is_empty() && group.letters > 0) {
        *letters.entry(&group.of).or_default() += group.letters;
    }
    let advice = |(function_type, letters): (&str, u64)| {
        let selection = format!("--type {}", shell_quoted(function_type));
        let on = format!("--on {}", shell_quoted(login));
        format!(
            "`{function_type}` has {}. To see them, and to send them again:\n    \
             fogfun dlq list {selection} {on}\n    fogfun dlq retry {selection} --yes {on}",
            count(letters, "dead letter")
        )
    };
    letters.into_iter().map(advice).collect()
}
