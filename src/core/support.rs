//! What all members of a cluster support. A leader stores only data that every member can read.

use crate::limits::SizeLimits;

/// The oldest version whose boards form one cluster with boards of this version.
pub const LAST_RELEASE: &str = "0.1.5";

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

/// A kind of stored data that older versions do not understand. A board gossips only how many of these
/// variants it knows, so their order must never change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DataFeature {
    Migrations,
    /// A rename of a state that holds windows, which must also rewrite the windows' pending messages.
    WindowRenames,
    /// HTTP requests whose response goes back to the function that sent them.
    Questions,
    /// Values that fill the named placeholders of an HTTP egress.
    Parameters,
    /// The results that egresses pass to the owner of a [shared session](crate::connector::shared_session).
    SharedSessions,
    /// An operator's requests to [objects](crate::admin::objects), such as setting a field.
    Objects,
    /// The outboxes that the outputs and the fields of objects share by default.
    SharedOutboxes,
    /// The node's requests to objects to announce their entities, and the values that these send to egresses.
    Announcements,
    /// An operator's call of an object's method.
    Calls,
    /// Values in the fields' shared outbox whose topics cross an output's. An older board would send later
    /// values of these fields through the outputs' outbox, without waiting for the earlier ones.
    CrossingFields,
    /// The ticks that a schedule for all ids keeps for the ids that are busy.
    WaitingTicks,
    /// Questions to objects whose ticket contains their continuation.
    CarriedContinuations,
    /// The [short tickets](crate::admin::carried) that objects store and answer with if they reply later.
    ShortTickets,
    /// [Lists of message ids](crate::connector::id::RecentIds) with fingerprints of the payloads, and the
    /// archives of their bursts.
    MessageIdFingerprints,
    /// The stored index of dead letters, which a group needs beyond those that are indexed in memory.
    LetterIndex,
    /// A new feature goes before this variant.
    End,
}

/// The kinds of stored data that a board understands: the first n variants of [`DataFeature`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DataFeatures(pub u8);

impl DataFeatures {
    pub const ALL: Self = Self::before(DataFeature::End);
    /// What [`LAST_RELEASE`] understands. A board with fewer features counts as unreachable.
    pub const LAST_RELEASE: Self = Self(13);
    pub const NONE: Self = Self(0);

    pub const fn before(feature: DataFeature) -> Self {
        Self(feature as u8)
    }

    pub fn has(self, feature: DataFeature) -> bool {
        self > Self::before(feature)
    }
}
