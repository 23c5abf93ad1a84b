//! Deploys to several sites: one first, then several at a time, and no further one after a failure.
//!
//! Each site is deployed by `update`, on its own thread. A site that already has the version, or does not
//! answer, does not show whether the version works. So the sites are deployed one by one until one has been
//! updated. A site whose last update failed goes first, so that the same version fails there again before it
//! reaches another site. `--back` first checks all its sites, so that it rolls back only those that got a bad
//! update.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use super::board::password::SudoPasswords;
use super::console::Console;
use super::settings::DeploySettings;
use super::settings::site::{SITES, Site};
use super::side_by_side::side_by_side;
use super::update::{self, DeployOutcome};
use crate::cli::arguments::Deploy;
use crate::cli::{Exit, Failure, print};

/// The most sites that are updated at once. Chosen: it limits the concurrent Python imports and uploads on
/// this computer, and the number of sites that get a version before it is seen to fail.
const SITES_AT_ONCE_MAX: usize = 4;

pub(super) fn deploy(arguments: &Deploy) -> Result<Exit, Failure> {
    let mut sites = select(arguments).map_err(Failure::usage)?;
    if let [site] = &sites[..]
        && !arguments.all
    {
        return match update::run(site, arguments, Console::Output, Arc::default())? {
            DeployOutcome::Updated(exit) | DeployOutcome::Unchanged(exit) => Ok(exit),
            DeployOutcome::Planned => Ok(Exit::Done),
            DeployOutcome::NoAnswer(why) => Err(why.into()),
        };
    }

    let passwords = Arc::default();
    if !arguments.back && !arguments.dry_run {
        sites = failed_first(&sites, arguments, &passwords)?;
    }

    let progress = Mutex::new(SiteScheduler::new(sites.len(), arguments));
    let fleet = FleetDeployment { sites: &sites, arguments, passwords, progress };
    if arguments.back {
        let is_well =
            |site: &Site| update::is_well(site, arguments, console_of(site), Arc::clone(&fleet.passwords));
        let are_well = sites.iter().map(is_well).collect::<Result<Vec<_>, _>>()?;
        fleet.progress().spare(&are_well);
    }

    while !fleet.progress().has_updated() && fleet.take_one() {}
    thread::scope(|scope| {
        for _ in 1..SITES_AT_ONCE_MAX {
            let _others_do_its_work = thread::Builder::new().spawn_scoped(scope, || fleet.take_all());
        }
        fleet.take_all();
    });

    Ok(fleet.sum_up())
}

fn failed_first(
    sites: &[Site],
    arguments: &Deploy,
    passwords: &Arc<SudoPasswords>,
) -> Result<Vec<Site>, Failure> {
    let has_failed =
        |site: &Site| update::has_failed(site, arguments, console_of(site), Arc::clone(passwords));
    let mut failed = Vec::new();
    let mut others = Vec::new();
    for chunk in sites.chunks(SITES_AT_ONCE_MAX) {
        for (site, has_failed) in chunk.iter().zip(side_by_side(chunk, has_failed)) {
            if has_failed? { failed.push(site.clone()) } else { others.push(site.clone()) }
        }
    }
    Ok([failed, others].concat())
}

/// Returns the sites that the command line selects, or else the default site, which stands for the boards in
/// the top-level `deploy.conf`.
fn select(arguments: &Deploy) -> Result<Vec<Site>, String> {
    let all = Site::all();
    let mut named = Vec::new();
    for site in arguments.boards.iter().filter_map(|word| Site::named(word)) {
        if !named.contains(&site) {
            named.push(site);
        }
    }

    if let Some(other) = arguments.boards.iter().find(|word| !named.is_empty() && Site::named(word).is_none())
    {
        return Err(format!("there is no folder {SITES}/{other}. Name either sites or boards"));
    }
    if arguments.all && !arguments.boards.is_empty() {
        return Err("give either names or --all".to_owned());
    }
    if arguments.all && all.is_empty() {
        return Err(format!(
            "--all: there is no site. Write boards=USER@BOARD into {SITES}/NAME/deploy.conf"
        ));
    }

    let selected = if arguments.all { all.clone() } else { named };
    let takes_several = arguments.all || selected.len() > 1;
    if takes_several && let Some(mistake) = conflict(arguments) {
        return Err(mistake.to_owned());
    }
    if !selected.is_empty() {
        for site in &selected {
            require_own_boards(site, &DeploySettings::read(site)?.boards, &all)?;
        }
        return Ok(selected);
    }

    let folder = Site::default();
    let boards = if arguments.boards.is_empty() {
        DeploySettings::read(&folder)?.boards
    } else {
        arguments.boards.clone()
    };
    if boards.is_empty() && !all.is_empty() {
        return Err(format!("name the sites, or add --all. The sites are {}", Site::names().join(", ")));
    }
    require_own_boards(&folder, &boards, &all)?;
    Ok(vec![folder])
}

/// Returns why the options do not suit several sites.
fn conflict(arguments: &Deploy) -> Option<&'static str> {
    let is_for_one = arguments.swarm
        || arguments.replicas
        || arguments.print_stack
        || arguments.snapshots.is_some()
        || arguments.restore.is_some()
        || !arguments.without.is_empty();
    if is_for_one {
        Some(
            "--swarm, --replicas, --snapshots, --restore, --without and --print-stack work for only one site \
             at a time",
        )
    } else if arguments.address.is_some() {
        Some("--address works for only one site at a time: name each site with its own address")
    } else if arguments.all && arguments.back {
        Some(
            "--back needs the names of the sites instead of --all, because the last update may not have \
             reached all of them",
        )
    } else {
        None
    }
}

/// Fails if one of `boards` belongs to another site, because this site's files would overwrite that site's.
fn require_own_boards(site: &Site, boards: &[String], all: &[Site]) -> Result<(), String> {
    let host = |login: &'_ str| login.rsplit('@').next().map(str::to_owned);
    for other in all.iter().filter(|other| *other != site) {
        let theirs = DeploySettings::read(other)?.boards;
        if let Some(login) = boards.iter().find(|login| theirs.iter().any(|it| host(it) == host(login))) {
            let folder = other.path("");
            return Err(format!(
                "{login} is a board of {}, so deploy to it with `{}`",
                folder.display(),
                other.command()
            ));
        }
    }
    Ok(())
}

fn console_of(site: &Site) -> Console {
    Console::Site(site.name.clone().unwrap_or_default())
}

struct FleetDeployment<'f> {
    sites: &'f [Site],
    arguments: &'f Deploy,
    passwords: Arc<SudoPasswords>,
    progress: Mutex<SiteScheduler>,
}

impl FleetDeployment<'_> {
    fn take_all(&self) {
        while self.take_one() {}
    }

    /// Deploys to the next site. Returns `false` if there is none to start.
    fn take_one(&self) -> bool {
        let Some(at) = self.progress().start_next() else { return false };
        let site = &self.sites[at];
        let console = console_of(site);
        let outcome = update::run(site, self.arguments, console.clone(), Arc::clone(&self.passwords));
        if let Err(Failure(_, why)) | Ok(DeployOutcome::NoAnswer(why)) = &outcome {
            console.warn(why);
        }
        self.progress().states[at] = SiteProgress::Ended(outcome.map_err(|Failure(exit, _)| exit));
        true
    }

    fn sum_up(&self) -> Exit {
        let progress = self.progress();
        let names: Vec<&str> = self.sites.iter().filter_map(|site| site.name.as_deref()).collect();
        let width = names.iter().map(|name| name.chars().count()).max().unwrap_or(0);
        print("");
        for (name, state) in names.iter().zip(&progress.states) {
            print(&format!("{name:<width$}  {}", state.describe(self.arguments)));
        }
        progress.exit()
    }

    fn progress(&self) -> MutexGuard<'_, SiteScheduler> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Decides which site starts next. It is pure.
struct SiteScheduler {
    states: Vec<SiteProgress>,
    /// Whether a failure at one site keeps further sites from starting. False for a dry run, which changes
    /// nothing and so can list the problems of all sites.
    stops_at_failure: bool,
}

enum SiteProgress {
    Waiting,
    /// `--back` skips the site, because its version works while that of another site does not.
    Spared,
    Started,
    Ended(Result<DeployOutcome, Exit>),
}

impl SiteScheduler {
    fn new(sites: usize, arguments: &Deploy) -> Self {
        Self {
            states: (0..sites).map(|_| SiteProgress::Waiting).collect(),
            stops_at_failure: !arguments.dry_run,
        }
    }

    /// Excludes the healthy sites from `--back`. If all are healthy, all are rolled back, because the user
    /// has presumably found a bug that causes no failed calls.
    fn spare(&mut self, are_well: &[bool]) {
        for (state, &is_well) in self.states.iter_mut().zip(are_well) {
            if is_well && are_well.contains(&false) {
                *state = SiteProgress::Spared;
            }
        }
    }

    fn start_next(&mut self) -> Option<usize> {
        if self.stops_at_failure && self.failure().is_some() {
            return None;
        }
        let next = self.states.iter().position(|state| matches!(state, SiteProgress::Waiting))?;
        self.states[next] = SiteProgress::Started;
        Some(next)
    }

    fn has_updated(&self) -> bool {
        self.states.iter().any(|state| matches!(state, SiteProgress::Ended(Ok(DeployOutcome::Updated(_)))))
    }

    fn failure(&self) -> Option<Exit> {
        self.states.iter().find_map(|state| match state {
            SiteProgress::Ended(Err(exit)) => Some(*exit),
            _ => None,
        })
    }

    fn exit(&self) -> Exit {
        use DeployOutcome::{Planned, Unchanged, Updated};
        let is_well = |state: &SiteProgress| {
            matches!(
                state,
                SiteProgress::Spared
                    | SiteProgress::Ended(Ok(Planned | Updated(Exit::Done) | Unchanged(Exit::Done)))
            )
        };
        self.failure().unwrap_or(if self.states.iter().all(is_well) { Exit::Done } else { Exit::Degraded })
    }
}

impl SiteProgress {
    fn describe(&self, arguments: &Deploy) -> &'static str {
        let outcome = match self {
            Self::Ended(outcome) => outcome,
            Self::Spared => {
                return "left alone, because no function call failed there. To roll it back, name only this \
                        site with --back";
            }
            Self::Waiting | Self::Started => return "not started, because another site failed",
        };
        match outcome {
            Ok(DeployOutcome::Updated(Exit::Done)) if arguments.back => "went back",
            Ok(DeployOutcome::Updated(_)) if arguments.back => "went back, but its status shows a problem",
            Ok(DeployOutcome::Unchanged(Exit::Done)) if arguments.back => {
                "runs its last working version already"
            }
            Ok(DeployOutcome::Planned) if arguments.back => "would go back",
            Ok(DeployOutcome::Updated(Exit::Done)) => "updated",
            Ok(DeployOutcome::Updated(_)) => "updated, but its status shows a problem",
            Ok(DeployOutcome::Unchanged(Exit::Done)) => "has this version already",
            Ok(DeployOutcome::Unchanged(_)) => "has this version already, but its status shows a problem",
            Ok(DeployOutcome::Planned) => "would be updated",
            Ok(DeployOutcome::NoAnswer(_)) => "skipped, because it does not answer",
            Err(Exit::Degraded) => "failed: this version is installed, but does not work",
            Err(_) => "failed",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ends the first sites of four like this.
    fn after(outcomes: Vec<Result<DeployOutcome, Exit>>) -> SiteScheduler {
        let mut progress =
            SiteScheduler { states: (0..4).map(|_| SiteProgress::Waiting).collect(), stops_at_failure: true };
        for outcome in outcomes {
            let at = progress.start_next().unwrap();
            progress.states[at] = SiteProgress::Ended(outcome);
        }
        progress
    }

    #[test]
    fn only_an_update_that_works_lets_several_sites_follow() {
        let quiet =
            || vec![Ok(DeployOutcome::NoAnswer(String::new())), Ok(DeployOutcome::Unchanged(Exit::Done))];
        assert!(!after(quiet()).has_updated());
        assert_eq!(after(quiet()).start_next(), Some(2));
        assert!(after(vec![Ok(DeployOutcome::Updated(Exit::Done))]).has_updated());
    }

    #[test]
    fn back_spares_the_sites_that_work_unless_all_do() {
        let taken = |are_well: [bool; 4]| {
            let mut progress = after(Vec::new());
            progress.spare(&are_well);
            std::iter::from_fn(|| progress.start_next()).collect::<Vec<_>>()
        };
        assert_eq!(taken([true, false, true, false]), [1, 3]);
        assert_eq!(taken([true; 4]), [0, 1, 2, 3]);
    }

    #[test]
    fn no_site_starts_after_a_failure() {
        let mut progress = after(vec![Ok(DeployOutcome::Updated(Exit::Done)), Err(Exit::Failed)]);
        assert_eq!((progress.start_next(), progress.exit()), (None, Exit::Failed));
    }
}
