//! Filters as a tree of topic levels: those of all client sessions, or those of an ingress.
//!
//! A topic visits only the branches that match it. Filters have at most 201 levels, which bounds recursion.

use smol_str::SmolStr;

use crate::small_map::SmallMap;

#[derive(Clone, Default, Debug)]
pub(crate) struct LevelTree<Options> {
    /// The subtrees, by the next topic level. The wildcards are the children `+` and `#`.
    children: SmallMap<SmolStr, Self>,
    /// The subscribers whose filter ends here, by their numbers.
    subscribers: SmallMap<u64, Options>,
}

impl<Options: Copy + Default> LevelTree<Options> {
    pub(crate) fn insert(&mut self, filter: &str, subscriber: u64, options: Options) {
        let mut node = self;
        for level in filter.split('/') {
            if node.children.get(level).is_none() {
                node.children.insert(level.into(), Self::default());
            }
            let Some(child) = node.children.get_mut(level) else { unreachable!("it was just inserted") };
            node = child;
        }
        node.subscribers.insert(subscriber, options);
    }

    pub(crate) fn remove(&mut self, filter: &str, subscriber: u64) {
        let (level, rest) = split(filter);
        let Some(child) = self.children.get_mut(level) else { return };
        match rest {
            Some(rest) => child.remove(rest, subscriber),
            None => _ = child.subscribers.remove(&subscriber),
        }
        if child.children.is_empty() && child.subscribers.is_empty() {
            self.children.remove(level);
        }
    }

    /// Appends the subscriptions that match a topic.
    pub(crate) fn find(&self, topic: &str, found: &mut Vec<(u64, Options)>) {
        if !topic.starts_with('$') {
            return self.find_levels(Some(topic), found);
        }
        // No wildcard matches a first level that begins with `$` [4.7.2-1].
        let (level, rest) = split(topic);
        if let Some(child) = self.children.get(level) {
            child.find_levels(rest, found);
        }
    }

    fn find_levels(&self, levels: Option<&str>, found: &mut Vec<(u64, Options)>) {
        if let Some(all) = self.wildcard("#") {
            found.extend_from_slice(all.subscribers.as_slice());
        }
        let Some((level, rest)) = levels.map(split) else {
            return found.extend_from_slice(self.subscribers.as_slice());
        };
        if let Some(child) = self.children.get(level) {
            child.find_levels(rest, found);
        }
        if let Some(any) = self.wildcard("+") {
            any.find_levels(rest, found);
        }
    }

    /// Returns the child for the wildcard `name`. Wildcards sort before letters and digits, so a look at the
    /// first child usually rules one out without a search.
    fn wildcard(&self, name: &str) -> Option<&Self> {
        let (first, _) = self.children.as_slice().first()?;
        if name.as_bytes().first() < first.as_bytes().first() { None } else { self.children.get(name) }
    }
}

fn split(levels: &str) -> (&str, Option<&str>) {
    // Levels are so short that this is faster than `split_once`.
    let slash = levels.bytes().position(|byte| byte == b'/');
    slash.map_or((levels, None), |at| (&levels[..at], Some(&levels[at + 1..])))
}
