//! Decides from the reports of all workers when a migration enters its next stage, and how it ends.

use fogfun_core::admin::{Action, Migration, MigrationCounts, MigrationStatus};
use fogfun_core::state::migration::MigrationStage;

use crate::io::{MigrationItem, MigrationReport, WorkerIndex};

pub(super) struct MigrationCoordinator {
    migration: Migration,
    stage: MigrationStage,
    /// Whether the workers have been told to run the stage.
    is_announced: bool,
    /// The latest report of each worker in this stage.
    reports: Vec<MigrationReport>,
    /// The totals of the stage `Check`, once it is complete.
    found: MigrationCounts,
    /// The totals of the later stages that are complete.
    changed: MigrationCounts,
}

pub(super) enum StageDecision {
    Wait,
    /// The migration enters this stage. The caller stores the stage, and then announces it to the workers.
    Advance(Migration, MigrationStage),
    /// The migration ends after its check without changing anything: it only counts, found nothing to change,
    /// or hit a problem.
    EndUnchanged(MigrationStatus),
    Finish(MigrationStatus),
}

impl MigrationCoordinator {
    pub(super) fn new(migration: Migration, stage: MigrationStage, workers: usize) -> Self {
        Self {
            migration,
            stage,
            is_announced: false,
            reports: vec![MigrationReport::default(); workers],
            found: MigrationCounts::default(),
            changed: MigrationCounts::default(),
        }
    }

    pub(super) fn migration(&self) -> &Migration {
        &self.migration
    }

    /// Returns the item that tells a worker to run the stage. It is returned only once for each stage.
    pub(super) fn announce(&mut self) -> Option<MigrationItem> {
        let was_announced = std::mem::replace(&mut self.is_announced, true);
        (!was_announced).then(|| MigrationItem::Run(self.migration.clone(), self.stage))
    }

    pub(super) fn handle_report(&mut self, from: WorkerIndex, report: MigrationReport) -> StageDecision {
        self.reports[from.0] = report;
        if !self.reports.iter().all(|report| report.is_done) {
            return StageDecision::Wait;
        }
        let status = MigrationStatus { is_running: false, ..self.status() };
        match self.stage {
            MigrationStage::Check => self.judge_check(status),
            MigrationStage::Prepare => self.advance(&status, MigrationStage::Move),
            MigrationStage::Move => StageDecision::Finish(status),
        }
    }

    pub(super) fn status(&self) -> MigrationStatus {
        let mut status = MigrationStatus {
            command: self.migration.command(),
            is_running: true,
            found: self.found,
            changed: self.changed,
            problem: self.reports.iter().find_map(|report| report.problem.clone()),
            has_freed_name: false,
        };
        let sum = if self.stage == MigrationStage::Check { &mut status.found } else { &mut status.changed };
        for report in &self.reports {
            sum.add(&report.counts);
        }
        status
    }

    fn judge_check(&mut self, status: MigrationStatus) -> StageDecision {
        let conflict = self.reports.iter().find_map(|report| report.conflict.as_deref());
        // A function type without states may still have timers and messages.
        let is_empty = status.found.entries == 0;
        match (&self.migration.action, conflict) {
            _ if status.problem.is_some() => StageDecision::EndUnchanged(status),
            (Action::Count, _) => StageDecision::EndUnchanged(status),
            (Action::Delete, _) if is_empty => StageDecision::EndUnchanged(status),
            (Action::Delete, _) => self.advance(&status, MigrationStage::Move),
            (Action::Rename { replace: false, .. }, Some(conflict)) => {
                let problem = Some(refusal(status.found.conflicts, conflict));
                StageDecision::EndUnchanged(MigrationStatus { problem, ..status })
            }
            (Action::Rename { .. }, _) if is_empty && self.migration.name.is_some() => {
                StageDecision::EndUnchanged(status)
            }
            (Action::Rename { .. }, _) => self.advance(&status, MigrationStage::Prepare),
        }
    }

    fn advance(&mut self, status: &MigrationStatus, stage: MigrationStage) -> StageDecision {
        self.found = status.found;
        self.changed = status.changed;
        self.stage = stage;
        self.is_announced = false;
        self.reports.fill(MigrationReport::default());
        StageDecision::Advance(self.migration.clone(), stage)
    }
}

fn refusal(conflicts: u64, example: &str) -> String {
    let states = match conflicts {
        1 => format!("{example} exists already"),
        count => format!("{count} states exist already under the new name, such as {example}"),
    };
    format!("{states}. Nothing was changed. To overwrite existing state with the old one, add --replace")
}
