//! Finds out whether a data directory without a running node needs a repair.

use std::path::Path;

use fogfun_store::LostEpochs;
use fogfun_store::coverage::LogCoverageReader;

use super::base::DATA;
use super::files::FileDisk;
use super::salvage::{Salvage, SalvageError};

#[derive(Clone, Copy)]
pub enum DeploymentKind {
    One,
    Several,
}

pub struct DamageSurvey {
    /// The plan for repairing the LMDB base; `None` if it is undamaged.
    pub salvage: Option<Salvage>,
    pub boards: DeploymentKind,
    pub is_log_lost: bool,
    /// The loss of committed epochs that an earlier start recorded, if any.
    pub degraded: Option<LostEpochs>,
}

/// Reads the whole base and log, and changes nothing.
pub fn survey(data: &Path, disk: &mut FileDisk) -> Result<DamageSurvey, SalvageError> {
    let mut log = LogCoverageReader::read(disk)?;
    let salvage = Salvage::survey(&data.join("base").join(DATA), &mut log)?;
    let has_members = salvage.as_ref().is_some_and(|salvage| !salvage.position().members.is_empty());
    let boards = if has_members || log.is_shared()? { DeploymentKind::Several } else { DeploymentKind::One };
    Ok(DamageSurvey { salvage, boards, is_log_lost: log.is_lost(), degraded: log.degraded().cloned() })
}
