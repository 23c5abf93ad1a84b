//! The back end for systemd services, on one board or on several that form a cluster.
//!
//! `survey.sh` and `steps.sh` are this back end's scripts on a board. There, `fogfun install` switches
//! between versions.

mod bundle;
mod checks;
pub(crate) mod peers;

use std::io;
use std::path::Path;

use super::application::Application;
use super::application::bundle::Bundle;
use super::application::outline::ModuleSummary;
use super::application::release::{Architecture, ReleaseFiles};
use super::application::sdk::{PROTOBUF, SdkPackages};
use super::application::values::StoredSettings;
use super::back::FetchedVersion;
use super::board::calls::ScriptCall;
use super::board::facts::BoardFacts;
use super::board::ssh::{Ssh, SshError};
use super::checks::PreflightChecks;
use super::rollout::plan::{PlanExtensionPoint, PlanInputs, RolloutStep};
use super::settings::DeploySettings;
use super::{Backend, BackendChoice, BackendProperties};
use crate::cli::Failure;
use crate::cli::application::env_file::{self, Variables};
use crate::cli::arguments::Deploy;

pub(super) struct ServiceBackend;

impl Backend for ServiceBackend {
    fn properties(&self) -> &'static BackendProperties {
        &BackendProperties {
            script: concat!(include_str!("survey.sh"), include_str!("steps.sh")),
            offers_broker: false,
            page_users: None,
            reloads_users: true,
            is_contained: false,
            has_place_per_board: true,
            stages_side_by_side: false,
            may_start_staged: false,
        }
    }

    fn mistake(&self, settings: &DeploySettings, arguments: &Deploy) -> Option<&'static str> {
        if ![1, 3, 5, 7].contains(&settings.boards.len()) {
            Some("name one board, or 3, 5 or 7: a cluster needs a majority when one fails")
        } else if settings.has_replicas {
            Some("--replicas needs --swarm. To use all cores of the active board, set `processes`")
        } else if arguments.print_stack {
            Some("there is no Docker stack to print, because this folder was not deployed with --swarm")
        } else {
            None
        }
    }

    /// Fetches the secret files of the running version. That takes a second call, because the module says
    /// which files are secret.
    fn complete_survey(&self, ssh: &Ssh, board: &mut BoardFacts) -> Result<(), SshError> {
        let outline = ModuleSummary::running(BackendChoice::Service, board);
        let names: Vec<String> =
            board.deployed.folder.iter().filter(|it| outline.is_secret(it)).cloned().collect();
        if !names.is_empty() {
            board.note(&ssh.ask(&board.login, &ScriptCall::Files { names: &names })?);
        }
        Ok(())
    }

    fn refusal(&self, boards: &[BoardFacts]) -> Option<String> {
        let board = boards.iter().find(|board| board.has_other_mode)?;
        Some(format!("{} runs FogFun in a Swarm. Add --swarm.", board.login))
    }

    fn check_variables(&self, _: &Variables) -> Result<(), String> {
        Ok(())
    }

    fn encode_variable(&self, name: &str, value: &str) -> String {
        format!("{name}=\"{}\"\n", value.replace('\\', r"\\").replace('"', "\\\""))
    }

    fn decode_variables(&self, text: &str) -> Result<Variables, String> {
        env_file::parse(text).map_err(|(line, mistake)| format!("{line}: {mistake}"))
    }

    fn complete(
        &self,
        application: &mut Application,
        settings: &DeploySettings,
        before: &StoredSettings,
        boards: &[BoardFacts],
    ) {
        application.peers = peers::peers(settings, before.peers.as_deref(), boards);
        if application.system_packages.contains(&PROTOBUF) {
            application.sdk = SdkPackages::find(boards);
        }
    }

    /// A service's bundle has the application's folder unchanged.
    fn unpack(
        &self,
        _: &FetchedVersion,
        _: &mut Application,
        _: &DeploySettings,
        _: &StoredSettings,
        _: &[BoardFacts],
    ) -> io::Result<()> {
        Ok(())
    }

    fn build_of(
        &self,
        file: &Path,
        architecture: &Architecture,
        application: &Application,
    ) -> Option<String> {
        // A Rust application needs no Debian package: its binary contains FogFun, and installs the service.
        if application.package.is_some() {
            return None;
        }
        let name = file.file_name()?.to_str()?.strip_prefix("fogfun_")?;
        let version = name.strip_suffix(&format!("_{}.deb", architecture.debian))?;
        Some(version.split_once('+')?.1.to_owned())
    }

    fn check(&self, checks: &mut PreflightChecks<'_>) {
        checks::check(checks);
    }

    fn pack(
        &self,
        bundle: &mut Bundle,
        settings: &DeploySettings,
        application: &Application,
        _: &ReleaseFiles,
        boards: &[BoardFacts],
    ) -> Result<(), Failure> {
        Ok(bundle::pack(bundle, settings, application, boards)?)
    }

    fn steps(&self, _: PlanExtensionPoint, _: &PlanInputs<'_>) -> Vec<RolloutStep> {
        Vec::new()
    }

    /// A service starts even if its snapshot directory is missing.
    fn warning_of_place(&self, _: &str, _: &BoardFacts) -> Option<String> {
        None
    }
}
