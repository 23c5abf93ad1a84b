//! What all members of a cluster support. A leader stores only data that every member can read.

use crate::limits::SizeLimits;

/// The oldest version whose boards form one cluster with boards of this version.
pub const LAST_RELEASE: &str = "0.1.7";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterCapabilities {
    pub features: DataFeatures,
    pub sizes: SizeLimits,
    /// Whether a member has little room left on its disk or in its base.
    pub is_short_of_room: bool,
}

impl ClusterCapabilities {
    /// What a board with this version and these limits supports.
    pub const fn newest(sizes: SizeLimits) -> Self {
        Self { features: DataFeatures::ALL, sizes, is_short_of_room: false }
    }

    #[must_use]
    pub fn common(self, other: Self) -> Self {
        let is_smaller = other.sizes.effects_bytes < self.sizes.effects_bytes;
        Self {
            features: self.features.min(other.features),
            sizes: if is_smaller { other.sizes } else { self.sizes },
            is_short_of_room: self.is_short_of_room || other.is_short_of_room,
        }
    }
}

/// A measurement of the room that one board has left.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BoardRoom {
    /// The free space on its disk, if the file system reports it.
    pub free_bytes: Option<u64>,
    /// Whether little room is left on its disk or in its base.
    pub is_short: bool,
}

/// A kind of stored data, or of frame, that [`LAST_RELEASE`] does not understand. A board gossips only the
/// number of the first feature that it lacks, so a variant's number must never change or be used again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DataFeature {
    /// Failed continuations that name their object, dead letters for the timers of ended objects, and objects
    /// that end in place.
    WholeEndings = 18,
    /// The further readings of a sliding window's step, in a state of their own.
    WindowSteps = 19,
    /// Questions for the list of a class's objects.
    Lists = 20,
    /// Hashes of HTTP requests that cover their user, and ignore how their JSON is written.
    CanonicalRequests = 21,
    /// A new feature goes before this variant.
    End = 22,
}

/// The kinds of stored data that a board understands: each [`DataFeature`] with a lower number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DataFeatures(pub u8);

impl DataFeatures {
    pub const ALL: Self = Self::before(DataFeature::End);
    /// What [`LAST_RELEASE`] understands. A board with fewer features counts as unreachable.
    pub const LAST_RELEASE: Self = Self(18);

    pub const fn before(feature: DataFeature) -> Self {
        Self(feature as u8)
    }

    pub fn has(self, feature: DataFeature) -> bool {
        self > Self::before(feature)
    }
}
