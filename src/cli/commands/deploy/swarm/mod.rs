//! The back end for a Docker Swarm, whose stack runs a node on each board.
//!
//! `survey.sh` and `steps.sh` are this back end's scripts on a board. Each board builds the application's
//! image itself.

mod actions;
pub(crate) mod admission;
mod bundle;
pub(crate) mod checks;
pub(crate) mod machines;
pub(crate) mod options;
pub(crate) mod stack;

use std::io;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use self::options::NodeOptions;
use super::application::Application;
use super::application::bundle::Bundle;
use super::application::release::{Architecture, ReleaseFiles};
use super::application::values::StoredSettings;
use super::back::FetchedVersion;
use super::board::facts::BoardFacts;
use super::board::mounts::PAGE_USERS;
use super::board::ssh::{Ssh, SshError};
use super::checks::PreflightChecks;
use super::rollout::plan::{PlanExtensionPoint, PlanInputs, RolloutStep};
use super::settings::DeploySettings;
use super::{Backend, BackendProperties};
use crate::cli::Failure;
use crate::cli::application::env_file::{VARIABLES_FILE, Variables};
use crate::cli::arguments::Deploy;

pub(super) struct SwarmBackend;

impl Backend for SwarmBackend {
    fn properties(&self) -> &'static BackendProperties {
        &BackendProperties {
            script: concat!(
                include_str!("survey.sh"),
                include_str!("steps.sh"),
                include_str!("admission.sh")
            ),
            offers_broker: true,
            page_users: Some(PAGE_USERS),
            // The lists of users are Docker secrets, which cannot change while a container runs.
            reloads_users: false,
            is_contained: true,
            has_place_per_board: false,
            // Building the image is slow and stops no node, so all boards build at the same time.
            stages_side_by_side: true,
            // `docker stack deploy` starts the new containers before the boards mark the version as current.
            may_start_staged: true,
        }
    }

    fn mistake(&self, settings: &DeploySettings, _: &Deploy) -> Option<&'static str> {
        (![3, 5].contains(&settings.boards.len())).then_some("name three or five boards for a Swarm")
    }

    /// The first survey has the secret files too, because the bundle lists them.
    fn complete_survey(&self, _: &Ssh, _: &mut BoardFacts) -> Result<(), SshError> {
        Ok(())
    }

    fn refusal(&self, _: &[BoardFacts]) -> Option<String> {
        None
    }

    fn check_variables(&self, variables: &Variables) -> Result<(), String> {
        match variables.iter().find(|(_, value)| value.contains('\n')) {
            Some((name, _)) => Err(format!(
                "{VARIABLES_FILE}: Docker does not accept multi-line values. Put the value of {name} into a \
                 file, such as one whose name ends in .key."
            )),
            None => Ok(()),
        }
    }

    fn encode_variable(&self, name: &str, value: &str) -> String {
        format!("{name}={value}\n")
    }

    fn decode_variables(&self, text: &str) -> Result<Variables, String> {
        let assignments = text.lines().filter_map(|line| line.split_once('='));
        Ok(assignments.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// The nodes find their peers by the Swarm's DNS, and their image has the SDK.
    fn complete(
        &self,
        application: &mut Application,
        _: &DeploySettings,
        _: &StoredSettings,
        _: &[BoardFacts],
    ) {
        let options = NodeOptions::from_variables(&application.variables);
        application.warnings.extend(options.warning());
        // A version that comes from a board has this port already.
        if let Some(port) = options.metrics_port
            && !application.ports.contains(&port)
        {
            application.ports.push(port);
        }
    }

    fn unpack(
        &self,
        packed: &FetchedVersion,
        application: &mut Application,
        settings: &DeploySettings,
        before: &StoredSettings,
        boards: &[BoardFacts],
    ) -> io::Result<()> {
        bundle::unpack(packed, application, settings, before, boards)
    }

    fn build_of(&self, file: &Path, architecture: &Architecture, _: &Application) -> Option<String> {
        build_of_image(file, architecture)
    }

    fn check(&self, checks: &mut PreflightChecks<'_>) {
        checks::check(checks);
    }

    fn pack(
        &self,
        bundle: &mut Bundle,
        settings: &DeploySettings,
        application: &Application,
        files: &ReleaseFiles,
        boards: &[BoardFacts],
    ) -> Result<(), Failure> {
        bundle::pack(bundle, settings, application, files, boards)
    }

    fn steps(&self, phase: PlanExtensionPoint, plan: &PlanInputs<'_>) -> Vec<RolloutStep> {
        actions::steps(phase, plan)
    }

    fn warning_of_place(&self, place: &str, board: &BoardFacts) -> Option<String> {
        checks::warning_of_share(place, board)
    }
}

fn build_of_image(path: &Path, architecture: &Architecture) -> Option<String> {
    path.file_name()?.to_str()?.strip_prefix("fogfun-python-")?.strip_suffix(".oci.tar")?;
    let member = |name: &str| -> Option<Value> {
        serde_json::from_slice(
            &Command::new("tar").arg("-xOf").arg(path).args(["--", name]).output().ok()?.stdout,
        )
        .ok()
    };
    let manifest = member("manifest.json")?;
    let mut images = manifest.as_array()?.iter().filter_map(|image| member(image["Config"].as_str()?));
    let image = images.find(|image| image["architecture"] == architecture.docker)?;
    Some(
        image["config"]["Labels"]["org.opencontainers.image.version"].as_str()?.split_once('+')?.1.to_owned(),
    )
}
