//! One `deploy` to the boards of one application: checks them, plans the steps, runs them, and reports.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_core::admin::wording::shell_quoted;

use super::address;
use super::application::VersionSource;
use super::application::build;
use super::application::bundle::Bundle;
use super::application::release::{self, BuiltBinary, ReleaseFiles};
use super::back::{self, FetchedVersion};
use super::board::calls::ScriptCall;
use super::board::facts::active;
use super::board::password::SudoPasswords;
use super::board::ssh::{self, Ssh};
use super::checks;
use super::console::Console;
use super::newer_states;
use super::restore::{self, SnapshotLocation};
use super::rollout::devices;
use super::rollout::observation;
use super::rollout::plan::{self, PlanInputs, RolloutAction, RolloutGoal, RolloutStep};
use super::rollout::report;
use super::rollout::{HaltReason, Rollout};
use super::settings::DeploySettings;
use super::settings::site::Site;
use super::shares::{SnapshotDirectories, abandoned_place};
use super::source::ApplicationSource;
use super::survey::BoardSurvey;
use super::watch::Baseline;
use crate::cli::arguments::Deploy;
use crate::cli::{Exit, Failure};

/// After a build that takes longer, the boards are queried again, because their roles may have
/// changed.
const SURVEY_AGE_MAX: Duration = Duration::from_secs(10);

const UNREAD_QUEUE: &str = "No board is active, so the messages that the old broker has queued would be \
                            lost. Start the nodes, or deploy without --listener and --address first.";

/// The result of a `deploy` that did not fail. The [`Exit`] is the exit code of the boards' `status`.
pub(super) enum DeployOutcome {
    Updated(Exit),
    Unchanged(Exit),
    /// A dry run found that the boards would be changed.
    Planned,
    /// A board is out of reach, so nothing was changed.
    NoAnswer(String),
}

pub(super) fn run(
    site: &Site,
    arguments: &Deploy,
    console: Console,
    passwords: Arc<SudoPasswords>,
) -> Result<DeployOutcome, Failure> {
    let written = DeploySettings::read(site)?;
    let settings = written.clone().with(arguments, ssh::is_named).map_err(Failure::usage)?;
    let ssh = Ssh::new(Some(settings.mode), console, passwords)?;
    if let (true, Some(login)) = (arguments.print_stack, settings.present().next()) {
        ssh.console.say(&ssh.ask(login, &ScriptCall::PrintStack)?);
        return Ok(DeployOutcome::Unchanged(Exit::Done));
    }
    let mut survey = BoardSurvey::take(&ssh, &settings)?;
    let surveyed = Instant::now();
    let programs = if arguments.back {
        Vec::new()
    } else {
        build::programs(&ssh.console, &survey.boards).map_err(|problem| refusal(&[problem]))?
    };
    if surveyed.elapsed() > SURVEY_AGE_MAX {
        survey = BoardSurvey::take(&ssh, &settings)?;
    }
    survey.problems.extend(advice_for_dead_boards(&settings, &survey));
    survey.problems.extend(advice_for_misspelt_site(site, arguments, &survey));
    match run_after(&survey, programs, arguments, &ssh, settings, written) {
        Err(Failure(_, why)) if !survey.dead.is_empty() => Ok(DeployOutcome::NoAnswer(why)),
        outcome => outcome,
    }
}

/// Whether the latest update of a site finished with a working version, and can still be rolled back.
pub(super) fn is_well(
    site: &Site,
    arguments: &Deploy,
    console: Console,
    passwords: Arc<SudoPasswords>,
) -> Result<bool, Failure> {
    let survey = survey_of(site, arguments, console, passwords)?;
    Ok(survey.is_well() && back::choose(&survey.boards).is_ok())
}

/// Whether a board of the site has not finished its latest update, or runs a version that does not work.
pub(super) fn has_failed(
    site: &Site,
    arguments: &Deploy,
    console: Console,
    passwords: Arc<SudoPasswords>,
) -> Result<bool, Failure> {
    match survey_of(site, arguments, console, passwords) {
        Ok(survey) => Ok(!survey.is_settled()),
        Err(interrupted @ Failure(Exit::Interrupted, _)) => Err(interrupted),
        // A failed survey does not count here. The deployment to this site reports the error later.
        Err(_) => Ok(false),
    }
}

fn survey_of(
    site: &Site,
    arguments: &Deploy,
    console: Console,
    passwords: Arc<SudoPasswords>,
) -> Result<BoardSurvey, Failure> {
    let settings = DeploySettings::read(site)?.with(arguments, ssh::is_named).map_err(Failure::usage)?;
    BoardSurvey::take(&Ssh::new(Some(settings.mode), console, passwords)?, &settings)
}

/// Runs the update after the survey. `written` are the settings that the last run saved.
fn run_after(
    survey: &BoardSurvey,
    programs: Vec<BuiltBinary>,
    arguments: &Deploy,
    ssh: &Ssh,
    mut settings: DeploySettings,
    written: DeploySettings,
) -> Result<DeployOutcome, Failure> {
    let source = load(arguments, ssh, &settings, survey)?;
    settings.name.clone_from(&source.application.name);
    let update = CheckedUpdate::prepare(ssh, &settings, survey, &source, programs)?;
    update.announce(&written);

    // After an update that failed to start, `--back` only cleans up, which does not count as a change.
    let has_steps = if arguments.back {
        update.steps.iter().any(RolloutStep::starts_version)
    } else {
        !update.steps.is_empty()
    };
    let needs_consent = match source.packed.as_ref().and_then(FetchedVersion::declarations) {
        Some(earlier) if has_steps => newer_states::announce(ssh, &earlier, &survey.boards)?,
        _ => false,
    };
    if arguments.dry_run {
        update.print_steps();
        return Ok(if has_steps { DeployOutcome::Planned } else { DeployOutcome::Unchanged(Exit::Done) });
    }
    if needs_consent && !arguments.yes {
        newer_states::confirm(&ssh.console)?;
    }

    settings.write()?;
    update.bundle.save_password_of_devices(&settings.site)?;

    let mut baseline = observation::baseline(ssh, &survey.boards, &update.steps)?;
    if source.remembered.has_listener != source.application.has_listener {
        // No call comes until the user has pointed the devices to the new broker.
        baseline.is_busy = false;
    }
    let rollout = update.rollout(&baseline);
    match rollout.run(&update.steps) {
        Ok(()) => {
            let exit = report::conclude(&rollout, &update.steps)?;
            Ok(if has_steps { DeployOutcome::Updated(exit) } else { DeployOutcome::Unchanged(exit) })
        }
        Err(HaltReason::Paused(why)) => Err(why.into()),
        Err(HaltReason::Failed(why)) => {
            // The boards were rolled back to their old snapshot directory and broker. The new ones may have
            // caused the failure, so they are not saved in `deploy.conf`.
            let DeploySettings { snapshots, has_listener, shared_address, .. } = written;
            DeploySettings { snapshots, has_listener, shared_address, ..settings.clone() }.write()?;
            Err(why.into())
        }
    }
}

fn advice_for_dead_boards(settings: &DeploySettings, survey: &BoardSurvey) -> Option<String> {
    let has_cluster = survey.boards.iter().any(|board| board.boards == Some(settings.boards.len()));
    let missing = settings.absent.iter().chain(&survey.dead);
    let options: Vec<String> = missing.map(|login| format!("--without {}", shell_quoted(login))).collect();
    let helps = has_cluster && !survey.dead.is_empty() && options.len() <= settings.boards.len() / 2;
    helps.then(|| format!("To update only the boards that answer, add {}", options.join(" ")))
}

fn advice_for_misspelt_site(site: &Site, arguments: &Deploy, survey: &BoardSurvey) -> Option<String> {
    let names = Site::names();
    let may_be_site = site.name.is_none() && survey.dead.iter().any(|login| arguments.boards.contains(login));
    (may_be_site && !names.is_empty())
        .then(|| format!("If you meant a site, this folder's sites are: {}.", names.join(", ")))
}

fn load(
    arguments: &Deploy,
    ssh: &Ssh,
    settings: &DeploySettings,
    survey: &BoardSurvey,
) -> Result<ApplicationSource, Failure> {
    if let Some(problem) = settings.mode.backend().refusal(&survey.boards) {
        return Err(refusal(&[problem]));
    }
    let has_home = !DeploySettings::read(&Site::default())?.boards.is_empty();
    if let Some(problem) = checks::check_site(settings, has_home, &survey.boards) {
        return Err(refusal(&[problem]));
    }
    let source = if !arguments.back {
        ApplicationSource::from_folder(settings, survey)
    } else if survey.problems.is_empty() {
        FetchedVersion::previous(ssh, &survey.boards)
            .and_then(|packed| ApplicationSource::from_boards(packed, settings, survey))
    } else {
        return Err(refusal(&survey.problems));
    };
    source.map_err(|Failure(_, problem)| refusal(&[&survey.problems[..], &[problem]].concat()))
}

pub(super) fn refusal(problems: &[String]) -> Failure {
    format!("\n{}\n\nNothing was changed.", problems.join("\n\n")).into()
}

/// A version that passed all checks, and the steps that install it.
pub(super) struct CheckedUpdate<'u> {
    ssh: &'u Ssh,
    settings: &'u DeploySettings,
    survey: &'u BoardSurvey,
    source: &'u ApplicationSource,
    files: ReleaseFiles,
    snapshot: Option<SnapshotLocation>,
    bundle: Bundle,
    goal: RolloutGoal,
    steps: Vec<RolloutStep>,
    shares: SnapshotDirectories<'u>,
}

impl<'u> CheckedUpdate<'u> {
    /// Plans the update without changing a board. Fails with all problems that prevent it.
    pub(super) fn prepare(
        ssh: &'u Ssh,
        settings: &'u DeploySettings,
        survey: &'u BoardSurvey,
        source: &'u ApplicationSource,
        programs: Vec<BuiltBinary>,
    ) -> Result<Self, Failure> {
        let application = &source.application;
        let boards = &survey.boards;
        let is_of_folder = application.origin == VersionSource::Folder;
        let files = if is_of_folder {
            release::find(settings, application, programs)
        } else {
            ReleaseFiles::default()
        };

        // The snapshot comes first, so that the user never removes state for a restore that must fail.
        let snapshot = restore::find(ssh, settings, application, survey).map_err(|it| refusal(&[it.1]))?;

        let findings = checks::run(settings, application, &files, boards);
        let mut problems = [survey.problems.clone(), findings.problems].concat();
        problems.extend(checks::check_logins(settings, &survey.running, &application.outline));
        if let Some(shared) = application.shared_address
            && problems.is_empty()
        {
            problems.extend(address::checks::find_owner(ssh, settings, shared, boards)?);
        }
        if !problems.is_empty() {
            // A warning may show the real cause, such as the wrong folder.
            return Err(refusal(&[application.warnings.clone(), problems].concat()));
        }

        let bundle = Bundle::pack(settings, application, &source.kept, &files, boards)?;
        let goal =
            RolloutGoal::new(bundle.version.clone(), bundle.stack.clone(), settings, application, boards);
        if !goal.brokers_to_read.is_empty() && active(boards).is_none() && snapshot.is_none() {
            return Err(refusal(&[UNREAD_QUEUE.to_owned()]));
        }
        let steps = plan::steps(settings, &goal, &files, boards);

        let places = boards.iter().filter_map(|board| Some((board, goal.snapshots_of(board)?)));
        let shares = SnapshotDirectories::survey(ssh, places.collect())?;
        let steps = plan::with_shares(steps, &PlanInputs::new(settings, &goal, boards), &shares);

        let update = Self { ssh, settings, survey, source, files, snapshot, bundle, goal, steps, shares };
        update.check_shares().map_err(|it| refusal(&[it.1]))?;
        update.check_abandoned_shares().map_err(|it| refusal(&[it.1]))?;
        if !findings.removals.is_empty() {
            return Err(refusal(&findings.removals));
        }
        Ok(update)
    }

    fn check_shares(&self) -> Result<(), Failure> {
        if let Some(problem) = self.shares.refusal_of_hidden(self.settings) {
            return Err(problem.into());
        }

        let has_state = self.survey.boards.iter().any(|board| board.has_state(&self.settings.name));
        let restarts =
            |step: &RolloutStep| step.starts_version() || matches!(step.action, RolloutAction::Upgrade);
        if !has_state && self.snapshot.is_none() {
            restore::require_no_backup(self.ssh, &self.shares)?;
        }
        let problem = if !has_state || self.snapshot.is_some() {
            self.shares.refusal_of_first_start(self.settings)
        } else if self.steps.iter().any(restarts) {
            self.shares.refusal_of_restart(self.settings)
        } else {
            None
        };
        problem.map_or(Ok(()), |problem| Err(problem.into()))
    }

    fn check_abandoned_shares(&self) -> Result<(), Failure> {
        let places = self.survey.boards.iter().filter_map(|board| {
            let place = abandoned_place(board, self.goal.snapshots_of(board), self.settings)?;
            Some((board, place))
        });
        let problem = SnapshotDirectories::survey(self.ssh, places.collect())?.refusal_of_abandoned();
        problem.map_or(Ok(()), |problem| Err(problem.into()))
    }

    /// Runs the steps without watching the result, for a version that is already running.
    pub(super) fn roll_out(&self) -> Result<(), String> {
        let outcome = self.rollout(&Baseline::default()).run(&self.steps);
        outcome.map_err(|(HaltReason::Failed(why) | HaltReason::Paused(why))| why)
    }

    fn rollout<'r>(&'r self, baseline: &'r Baseline) -> Rollout<'r> {
        Rollout {
            ssh: self.ssh,
            settings: self.settings,
            application: &self.source.application,
            boards: &self.survey.boards,
            files: &self.files,
            bundle: &self.bundle,
            goal: &self.goal,
            shares: &self.shares,
            snapshot: self.snapshot.as_ref(),
            baseline,
        }
    }

    fn announce(&self, written: &DeploySettings) {
        let mut texts = report::describe_differences(&self.source.differences(&self.bundle, self.survey));
        texts.extend(report::announcements(self.settings, &self.source.remembered, &self.bundle.values));
        texts.extend(devices::announce(
            self.settings,
            &self.source.remembered,
            &self.source.application,
            &self.goal,
            &self.survey.boards,
        ));
        texts.extend(report::empty_start(written, self.settings, &self.survey.boards));
        if self.source.application.origin == VersionSource::Folder {
            texts.extend(report::unproven(&self.goal, &self.survey.boards));
        }
        if self.snapshot.is_some() {
            texts.extend(
                self.source.application.user_lists.keys().map(|name| report::users_after_restore(name)),
            );
        }
        texts.extend(self.source.application.warnings.iter().cloned());
        if !texts.is_empty() {
            self.ssh.console.say(&format!("\n{}", texts.join("\n")));
        }
    }

    fn print_steps(&self) {
        let boards = &self.survey.boards;
        let console = &self.ssh.console;
        console.say(if self.steps.is_empty() { report::UP_TO_DATE } else { "\nThese steps would follow:" });
        for step in &self.steps {
            for &board in &step.boards {
                console.say(&step.action.describe(&boards[board], &self.files));
            }
        }
        for warning in self.shares.warnings(self.settings) {
            console.warn(&warning);
        }
        console.say("Nothing was changed.");
    }
}
