//! Decides which versions a board keeps, and to which it may roll back. It is pure.
//!
//! `survey.sh` reports what each [`VersionSlot`] holds, and the steps in `steps.sh` carry out what is decided
//! here. Each decision is made from a new report, just before its step.
//!
//! A version is *unproven* from its upload to a board until `watch` has seen it work, and `--back` never
//! returns to such a version. A board never returns to a Rust binary that contains a different FogFun,
//! because that FogFun may not read the current data.

use std::collections::{BTreeMap, BTreeSet};

/// The directories in which a board has versions, from the oldest to the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum VersionSlot {
    /// The last version that has worked, for `--back`.
    Back,
    /// The version to return to, until all boards run the new one.
    Previous,
    /// The version that runs.
    Current,
    /// The version that is being deployed.
    New,
}

/// The versions of one board.
#[derive(Default)]
pub(crate) struct InstalledVersions {
    slots: BTreeMap<VersionSlot, InstalledVersion>,
    /// The digests of the versions that were deployed, but not seen to work.
    unproven: BTreeSet<String>,
}

#[derive(Default)]
struct InstalledVersion {
    /// The version's digest. `None` if the board had no application, so that only its options are saved here.
    digest: Option<String>,
    serial: u64,
    /// Whether this version was put on the board by `deploy --back`.
    is_returning: bool,
    /// The digest of the version that replaced this one. `--back` returns here only from that version.
    successor: Option<String>,
    is_rust: bool,
    /// The checksum of the version's Rust binary.
    checksum: Option<String>,
    /// The FogFun version and data formats that its binary reports.
    formats: Option<String>,
}

/// A version to which `deploy --back` may roll back.
#[derive(Clone)]
pub(crate) struct RollbackCandidate {
    pub(crate) slot: VersionSlot,
    pub(crate) version: String,
    pub(crate) serial: u64,
    pub(crate) binary: BinaryComparison,
}

/// How the binaries of two versions compare, which decides whether a rollback between them is safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BinaryComparison {
    /// The two binaries are identical, or neither version is a Rust application.
    Same,
    /// The two binaries differ, but report the same FogFun version and the same data formats.
    Compatible,
    Other,
}

/// A version that a board is about to get.
pub(crate) struct IncomingVersion<'i> {
    pub(crate) digest: &'i str,
    /// Whether `deploy --back` is restoring this version.
    pub(crate) is_returning: bool,
    /// Whether the bundle has no binary, because it is a Rust application that was fetched from a board.
    pub(crate) lacks_program: bool,
    /// Whether the version that is being replaced was never seen to work.
    pub(crate) replaces_unproven: bool,
}

/// What a board does with its versions when it gets a new one.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct StagingPlan {
    /// The stored version from which the board copies the Rust binary, if the bundle has none.
    pub(crate) program: Option<VersionSlot>,
    /// Whether the running version is copied to [`VersionSlot::Previous`].
    pub(crate) saves_current: bool,
    /// The versions that the board marks as not known to work. The mark stays even if the run is interrupted.
    pub(crate) unproven: Vec<String>,
}

/// What happens to the version in [`VersionSlot::Back`], which is kept for `--back`, when an update finishes.
/// The directories of the previous and the new version are always emptied then.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum BackSlotAction {
    Unchanged,
    /// The previous version worked, and becomes the version for `--back`.
    Replaced {
        successor: String,
    },
    /// The previous version did not work, so `--back` skips it and returns to the one before.
    Relinked {
        successor: String,
    },
    /// `--back` has just restored the version that was kept for it, so no older version is left.
    Emptied,
}

impl InstalledVersions {
    /// Parses one `kept` line of a board's survey, `SLOT KEY VALUE`, into the version in that slot.
    pub(crate) fn note_kept(&mut self, fact: &str) {
        let Some((slot, rest)) = fact.split_once(' ') else { return };
        let Some((slot, (key, value))) = VersionSlot::named(slot).zip(rest.split_once(' ')) else { return };
        let version = self.slots.entry(slot).or_default();
        match key {
            "version" => version.digest = Some(value.to_owned()),
            "serial" => version.serial = value.parse().unwrap_or_default(),
            "returning" => version.is_returning = true,
            "successor" => version.successor = Some(value.to_owned()),
            "rust" => version.is_rust = true,
            "checksum" => version.checksum = Some(value.to_owned()),
            "formats" => version.formats = Some(value.to_owned()),
            _ => {}
        }
    }

    pub(crate) fn note_unproven(&mut self, digest: &str) {
        self.unproven.insert(digest.to_owned());
    }

    pub(crate) fn candidates(&self) -> Vec<RollbackCandidate> {
        let mut candidates = Vec::new();
        let Some(current) = self.slots.get(&VersionSlot::Current) else { return candidates };
        for (&slot, version) in &self.slots {
            let is_candidate = match slot {
                // The version kept for `--back` counts only if its recorded successor is still installed.
                // Otherwise another tool has changed the board since.
                VersionSlot::Back => {
                    self.leads_back(VersionSlot::Current) || self.leads_back(VersionSlot::Previous)
                }
                VersionSlot::Previous => !self.is_unproven(version),
                VersionSlot::Current => false,
                VersionSlot::New => version.is_returning,
            };
            if is_candidate && let Some(digest) = version.digest.clone() {
                // For an interrupted `--back`, the run that staged it has compared the binaries already.
                let binary =
                    if slot == VersionSlot::New { BinaryComparison::Same } else { version.compare(current) };
                candidates.push(RollbackCandidate { slot, version: digest, serial: version.serial, binary });
            }
        }
        candidates
    }

    pub(crate) fn staging(&self, incoming: &IncomingVersion<'_>) -> StagingPlan {
        let current = self.digest(VersionSlot::Current);
        let mut unproven = Vec::new();
        if incoming.replaces_unproven {
            unproven.extend(current.map(str::to_owned));
        }
        if !incoming.is_returning && current != Some(incoming.digest) {
            unproven.push(incoming.digest.to_owned());
        }
        StagingPlan {
            program: if incoming.lacks_program { self.slot_with_program(incoming.digest) } else { None },
            // If `Previous` is filled, an interrupted run saved the original version there, which must not be
            // overwritten.
            saves_current: !self.slots.contains_key(&VersionSlot::Previous),
            unproven,
        }
    }

    /// Whether a failed update may be rolled back: the previous version must be able to read the data of the
    /// versions in the slots `started`, which may have run.
    pub(crate) fn may_return(&self, started: &[VersionSlot]) -> bool {
        let Some(previous) = self.slots.get(&VersionSlot::Previous) else { return false };
        let mut versions = started.iter().filter_map(|slot| self.slots.get(slot));
        versions.all(|version| !version.is_rust || version.compare(previous) != BinaryComparison::Other)
    }

    /// Whether the staged version is a program in Rust with a different FogFun than the running version.
    pub(crate) fn changes_fogfun(&self) -> bool {
        let Some(new) = self.slots.get(&VersionSlot::New).filter(|new| new.is_rust) else { return false };
        let current = self.slots.get(&VersionSlot::Current);
        current.is_none_or(|current| new.compare(current) == BinaryComparison::Other)
    }

    pub(crate) fn retirement(&self) -> BackSlotAction {
        let Some(previous) = self.slots.get(&VersionSlot::Previous) else { return BackSlotAction::Unchanged };
        let current = self.digest(VersionSlot::Current);
        let successor = current.unwrap_or_default().to_owned();
        if previous.digest.as_deref() == current {
            BackSlotAction::Unchanged
        } else if self.slots.get(&VersionSlot::New).is_some_and(|new| new.is_returning) {
            BackSlotAction::Emptied
        } else if !self.is_unproven(previous) {
            BackSlotAction::Replaced { successor }
        } else if self.leads_back(VersionSlot::Previous) {
            BackSlotAction::Relinked { successor }
        } else {
            BackSlotAction::Unchanged
        }
    }

    /// Returns the slot that has the Rust binary of the version `digest`, or else the running version's slot.
    fn slot_with_program(&self, digest: &str) -> Option<VersionSlot> {
        let is_rust = |slot: &VersionSlot| self.slots.get(slot).is_some_and(|version| version.is_rust);
        let mut slots = self.slots.keys().copied().filter(is_rust);
        slots.find(|slot| self.digest(*slot) == Some(digest)).or(Some(VersionSlot::Current).filter(is_rust))
    }

    /// Whether the version in `from` is the recorded successor of the one in [`VersionSlot::Back`], so that
    /// `--back` may return there.
    fn leads_back(&self, from: VersionSlot) -> bool {
        let successor = self.slots.get(&VersionSlot::Back).and_then(|back| back.successor.as_deref());
        successor.is_some() && successor == self.digest(from)
    }

    fn is_unproven(&self, version: &InstalledVersion) -> bool {
        version.digest.as_ref().is_some_and(|digest| self.unproven.contains(digest))
    }

    fn digest(&self, slot: VersionSlot) -> Option<&str> {
        self.slots.get(&slot)?.digest.as_deref()
    }
}

impl InstalledVersion {
    fn compare(&self, other: &Self) -> BinaryComparison {
        if !self.is_rust && !other.is_rust || self.checksum.is_some() && self.checksum == other.checksum {
            BinaryComparison::Same
        } else if self.formats.is_some() && self.formats == other.formats {
            BinaryComparison::Compatible
        } else {
            BinaryComparison::Other
        }
    }
}

impl VersionSlot {
    /// Returns its name in the scripts.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Back => "back",
            Self::Previous => "previous",
            Self::Current => "current",
            Self::New => "new",
        }
    }

    fn named(name: &str) -> Option<Self> {
        [Self::Back, Self::Previous, Self::Current, Self::New].into_iter().find(|slot| slot.name() == name)
    }
}
