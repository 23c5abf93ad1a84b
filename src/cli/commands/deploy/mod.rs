//! The command `deploy`: installs the application of this folder on one board, a cluster or a Swarm.
//!
//! ```text
//! settings ─► survey ─► build ─► source ─► checks ─► bundle ─► plan ─► rollout ─► observation ─► report
//!               ▲                                                         │
//!               └──────────────── board: ssh, calls and scripts ◄─────────┘
//! ```
//! `update` calls these parts in order, of which `checks` and `plan` are pure. The command stores no
//! progress: each run surveys the boards, and plans what is left. So the same command finishes a run that was
//! interrupted. `fleet` makes one such run for each site. `versions` decides what a board keeps.
//!
//! This file has the interface [`Backend`], with all that differs between systemd services and a Docker
//! Swarm. The back ends are in `service/` and `swarm/`, each with the scripts for its steps on a board.

mod address;
mod application;
mod back;
pub(crate) mod board;
mod checks;
pub(crate) mod commands;
mod console;
mod fleet;
mod newer_states;
pub(crate) mod on;
mod passwd;
mod restore;
mod rollout;
mod service;
mod settings;
mod shares;
mod side_by_side;
mod source;
mod survey;
mod swarm;
#[cfg(test)]
mod tests;
mod tree;
mod update;
mod versions;
mod watch;

use std::io;
use std::path::Path;

use self::application::Application;
use self::application::bundle::Bundle;
use self::application::release::{Architecture, ReleaseFiles};
use self::application::values::StoredSettings;
use self::back::FetchedVersion;
use self::board::facts::BoardFacts;
use self::board::ssh::{Ssh, SshError};
use self::checks::PreflightChecks;
use self::rollout::plan::{PlanExtensionPoint, PlanInputs, RolloutStep};
use self::rollout::{HaltReason, Rollout};
use self::service::ServiceBackend;
use self::settings::DeploySettings;
use self::swarm::SwarmBackend;
use crate::cli::Failure;
use crate::cli::application::env_file::Variables;
use crate::cli::arguments::Deploy;

/// The user's choice of a back end.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum BackendChoice {
    #[default]
    Service,
    Swarm,
}

impl BackendChoice {
    pub(crate) fn backend(self) -> &'static dyn Backend {
        match self {
            Self::Service => &ServiceBackend,
            Self::Swarm => &SwarmBackend,
        }
    }

    pub(crate) fn properties(self) -> &'static BackendProperties {
        self.backend().properties()
    }
}

/// What differs between systemd services and a Swarm. The methods are in the order of their use by `deploy`.
pub(crate) trait Backend {
    fn properties(&self) -> &'static BackendProperties;

    /// Returns why the arguments do not suit this back end.
    fn mistake(&self, settings: &DeploySettings, arguments: &Deploy) -> Option<&'static str>;

    /// Asks a board for further facts that could not be requested before its first survey was read.
    fn complete_survey(&self, ssh: &Ssh, board: &mut BoardFacts) -> Result<(), SshError>;

    /// Returns a problem that is reported alone, because it would make the advice of all other checks wrong.
    fn refusal(&self, boards: &[BoardFacts]) -> Option<String>;

    /// Fails for a value that [`Self::encode_variable`] cannot write.
    fn check_variables(&self, variables: &Variables) -> Result<(), String>;

    /// Returns a line of the bundle's file `variables`.
    fn encode_variable(&self, name: &str, value: &str) -> String;

    fn decode_variables(&self, text: &str) -> Result<Variables, String>;

    /// Adds the settings that depend on the boards, such as the peers. `before` has the values with which the
    /// boards ran so far.
    fn complete(
        &self,
        application: &mut Application,
        settings: &DeploySettings,
        before: &StoredSettings,
        boards: &[BoardFacts],
    );

    /// Undoes [`Self::pack`], for a version that comes from a board.
    fn unpack(
        &self,
        packed: &FetchedVersion,
        application: &mut Application,
        settings: &DeploySettings,
        before: &StoredSettings,
        boards: &[BoardFacts],
    ) -> io::Result<()>;

    /// Returns the build (time and commit) of the FogFun package or image `file`, or `None` if this back end
    /// does not need that file for `architecture`.
    fn build_of(&self, file: &Path, architecture: &Architecture, application: &Application)
    -> Option<String>;

    fn check(&self, checks: &mut PreflightChecks<'_>);

    /// Adds this back end's files to a bundle that has the application, and sets the bundle's version.
    fn pack(
        &self,
        bundle: &mut Bundle,
        settings: &DeploySettings,
        application: &Application,
        files: &ReleaseFiles,
        boards: &[BoardFacts],
    ) -> Result<(), Failure>;

    /// Returns the steps that this back end adds to the plan in that phase.
    fn steps(&self, phase: PlanExtensionPoint, plan: &PlanInputs<'_>) -> Vec<RolloutStep>;

    /// Returns a warning if the snapshot directory `place` may cause trouble on this board.
    fn warning_of_place(&self, place: &str, board: &BoardFacts) -> Option<String>;
}

/// An action that only one back end has.
pub(crate) trait BackendAction: Sync {
    /// Returns the words that announce the action to the user.
    fn describe(&self) -> &'static str;

    /// Whether the action starts nodes with the new version.
    fn starts_version(&self) -> bool;

    /// Whether the boards must return to the old version if the action fails.
    fn needs_rollback(&self) -> bool;

    fn run(&self, rollout: &Rollout<'_>, board: &BoardFacts) -> Result<(), HaltReason>;
}

/// The constants in which the systemd and Swarm back ends differ.
pub(crate) struct BackendProperties {
    /// The Bash functions that this back end adds to the shared scripts in `board/`.
    pub(crate) script: &'static str,
    /// Whether an application without a broker gets a Mosquitto.
    pub(crate) offers_broker: bool,
    /// The name of the file in the application's folder that lists the live page's users, if this back end
    /// deploys such a file.
    pub(crate) page_users: Option<&'static str>,
    /// Whether a running node reads a changed list of users. Otherwise it must restart.
    pub(crate) reloads_users: bool,
    /// Whether the node runs in a container, which cannot see the board's variables and files.
    pub(crate) is_contained: bool,
    /// Whether the operator may give each board its own snapshot directory.
    pub(crate) has_place_per_board: bool,
    /// Whether all boards stage a new version in parallel.
    pub(crate) stages_side_by_side: bool,
    /// Whether a node may start with the staged version before its board's `Switch` step.
    pub(crate) may_start_staged: bool,
}
