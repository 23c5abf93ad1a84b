//! Asks the boards over SSH about their system and deployment, and for the secret files of the version that
//! they run.

use super::BackendChoice;
use super::application::outline::ModuleSummary;
use super::board::calls::ScriptCall;
use super::board::facts::{BoardFacts, active, newest};
use super::board::ssh::{self, Ssh, SshError};
use super::settings::DeploySettings;
use crate::cli::Failure;

#[derive(Default)]
pub(crate) struct BoardSurvey {
    /// The boards that have answered.
    pub(crate) boards: Vec<BoardFacts>,
    /// The SSH logins of the boards that could not be reached.
    pub(crate) dead: Vec<String>,
    /// The error of each board that could not be surveyed, including the unreachable ones.
    pub(crate) problems: Vec<String>,
    /// The module of the newest version on the boards.
    pub(crate) running: ModuleSummary,
}

impl BoardSurvey {
    pub(crate) fn take(ssh: &Ssh, settings: &DeploySettings) -> Result<Self, Failure> {
        let hosts: Vec<String> = settings.present().map(|login| ssh::host_of(login)).collect();
        let mut survey = Self::default();
        for (login, host) in settings.present().zip(&hosts) {
            ssh.console.say(&format!("{login}: check"));
            match facts_of(ssh, login, settings.mode, &hosts) {
                Ok(mut board) => {
                    board.host.clone_from(host);
                    survey.boards.push(board);
                }
                Err(error @ SshError::Interrupted) => return Err(error.into_failure()),
                Err(error) => {
                    if matches!(error, SshError::NoConnection { .. }) {
                        survey.dead.push(login.clone());
                    }
                    survey.problems.push(error.to_string());
                }
            }
        }
        if let Some(board) = newest(&survey.boards) {
            survey.running = ModuleSummary::running(settings.mode, board);
        }
        survey.review();
        Ok(survey)
    }

    /// Marks the running version as not known to work, if it passed the check after its deployment but later
    /// calls show that it is broken.
    fn review(&mut self) {
        let Some(active) = active(&self.boards) else { return };
        let Some(status) = &active.node.status else { return };
        let Some(baseline) = active.deployed.passed.review(status) else { return };
        let version = active.version.clone();
        for board in self.boards.iter_mut().filter(|board| board.version == version) {
            board.deployed.unproven.get_or_insert_with(|| baseline.clone());
        }
    }

    /// Whether all boards answer, and their latest update finished with a working version.
    pub(crate) fn is_well(&self) -> bool {
        self.problems.is_empty() && active(&self.boards).is_some() && self.is_settled()
    }

    /// Whether the boards that answer finished their latest update with a working version.
    pub(crate) fn is_settled(&self) -> bool {
        self.boards.iter().all(|board| !board.is_unfinished && board.deployed.unproven.is_none())
    }

    /// Returns the paths of the lists of users that the running version reads.
    pub(crate) fn names_of_user_lists(&self, mode: BackendChoice) -> Vec<String> {
        let mut names: Vec<String> = self.running.users_file.iter().cloned().collect();
        let is_on_boards =
            |name: &&str| newest(&self.boards).is_some_and(|board| board.deployed.files.contains_key(*name));
        names.extend(mode.properties().page_users.filter(is_on_boards).map(str::to_owned));
        names
    }
}

fn facts_of(ssh: &Ssh, login: &str, mode: BackendChoice, hosts: &[String]) -> Result<BoardFacts, SshError> {
    let mut board = BoardFacts::parse(login, &ssh.ask(login, &ScriptCall::Survey { hosts })?);
    mode.backend().complete_survey(ssh, &mut board)?;
    Ok(board)
}
