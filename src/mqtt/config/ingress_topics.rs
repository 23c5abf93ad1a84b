//! Finds the topic entries of an ingress that get a record.

use std::fmt;
use std::ops::Deref;

use fogfun_core::limits::Limit;

use super::{Subscription, TopicPattern};
use crate::level_tree::LevelTree;

/// Up to this many entries are tried one by one, which allocates nothing.
const FEW_ENTRIES: Limit<usize> = Limit { real: 8, tiny: 2 };

/// The topic entries of an ingress, in their order. Finding those of a record does not visit the others.
#[derive(Clone, Default)]
pub struct IngressTopics {
    entries: Vec<Subscription>,
    /// Has the index of each entry under its filter.
    tree: LevelTree<()>,
}

impl IngressTopics {
    /// Returns the entries whose MQTT filter matches a topic, each with its index. Their patterns may still
    /// reject the topic.
    pub(crate) fn with_filter_for<'a>(
        &'a self,
        name: &str,
    ) -> impl Iterator<Item = (usize, &'a Subscription)> {
        let mut found = Vec::new();
        let mut few = &self.entries[..];
        if few.len() > FEW_ENTRIES.get() {
            few = &[];
            self.tree.find(name, &mut found);
            found.sort_unstable();
        }

        let of_few = few.iter().enumerate().filter(move |(_, entry)| entry.pattern.filter_matches(name));
        let indices = found.into_iter().filter_map(|(index, ())| usize::try_from(index).ok());
        of_few.chain(indices.map(|index| (index, &self.entries[index])))
    }

    /// Whether a broker delivers this topic to the ingress.
    pub(crate) fn has_filter_for(&self, name: &str) -> bool {
        self.with_filter_for(name).next().is_some()
    }

    /// Returns the entries that get a record published on `name`. A record does not show whether it was
    /// delivered for a `$share/` filter. So if the first matching topic is shared, only topics with that
    /// filter get it; otherwise only unshared ones do.
    pub fn matching(&self, name: &str) -> impl Iterator<Item = &Subscription> {
        let mut first: Option<&TopicPattern> = None;
        let topics = self.with_filter_for(name).map(|(_, topic)| topic);
        topics.filter(move |topic| topic.pattern.matches(name)).filter(move |topic| match first {
            Some(first) if first.is_shared() => topic.pattern.filter == first.filter,
            Some(_) => !topic.pattern.is_shared(),
            None => {
                first = Some(&topic.pattern);
                true
            }
        })
    }
}

impl From<Vec<Subscription>> for IngressTopics {
    fn from(entries: Vec<Subscription>) -> Self {
        let mut tree = LevelTree::default();
        for (index, entry) in (0..).zip(&entries) {
            tree.insert(entry.pattern.unshared_filter(), index, ());
        }
        Self { entries, tree }
    }
}

impl Deref for IngressTopics {
    type Target = [Subscription];

    fn deref(&self) -> &[Subscription] {
        &self.entries
    }
}

impl<'a> IntoIterator for &'a IngressTopics {
    type Item = &'a Subscription;
    type IntoIter = std::slice::Iter<'a, Subscription>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.iter()
    }
}

impl PartialEq for IngressTopics {
    fn eq(&self, other: &Self) -> bool {
        self.entries == other.entries
    }
}

impl fmt::Debug for IngressTopics {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entries.fmt(formatter)
    }
}
