//! What all members of a cluster support. A leader stores only data that every member can read.

use crate::limits::SizeLimits;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Support {
    pub features: Features,
    pub sizes: SizeLimits,
}

impl Support {
    /// What a board with this version and these limits supports.
    pub const fn newest(sizes: SizeLimits) -> Self {
        Self { features: Features::ALL, sizes }
    }

    #[must_use]
    pub fn common(self, other: Self) -> Self {
        let is_smaller = other.sizes.effects_bytes < self.sizes.effects_bytes;
        Self {
            features: self.features.min(other.features),
            sizes: if is_smaller { other.sizes } else { self.sizes },
        }
    }
}

/// A kind of stored data that older versions do not understand. Boards gossip how many of these they know, so
/// the order never changes.
#[derive(Clone, Copy, Debug)]
pub enum Feature {
    Migrations,
    /// A migration that rewrites the messages of windows.
    WindowRenames,
    /// Questions to web services.
    Questions,
    /// Requests for the named placeholders of an HTTP egress.
    Parameters,
    /// The posts of a [shared session](crate::connector::shared_session).
    SharedSessions,
    /// The built-in messages of [objects](crate::admin::objects).
    Objects,
    /// A new feature goes before this variant.
    End,
}

/// A set of features: the first n variants of [`Feature`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Features(pub u8);

impl Features {
    pub const ALL: Self = Self::before(Feature::End);
    pub const NONE: Self = Self(0);

    pub const fn before(feature: Feature) -> Self {
        Self(feature as u8)
    }

    pub fn has(self, feature: Feature) -> bool {
        self > Self::before(feature)
    }
}
