//! A list with one item for each connector of the module, which only a [`ConnectorIndex`] can index.

use std::ops::{Index, IndexMut};
use std::slice;

use crate::io::ConnectorIndex;

pub(super) struct PerConnector<T>(Vec<T>);

impl<T> PerConnector<T> {
    pub(super) fn indices(&self) -> impl Iterator<Item = ConnectorIndex> + use<T> {
        (0..self.0.len()).map(ConnectorIndex)
    }

    pub(super) fn iter(&self) -> slice::Iter<'_, T> {
        self.0.iter()
    }

    pub(super) fn iter_mut(&mut self) -> slice::IterMut<'_, T> {
        self.0.iter_mut()
    }

    pub(super) fn position(&self, is_wanted: impl Fn(&T) -> bool) -> Option<ConnectorIndex> {
        self.0.iter().position(is_wanted).map(ConnectorIndex)
    }
}

impl<T> From<Vec<T>> for PerConnector<T> {
    fn from(items: Vec<T>) -> Self {
        Self(items)
    }
}

impl<T> Index<ConnectorIndex> for PerConnector<T> {
    type Output = T;

    #[inline]
    fn index(&self, index: ConnectorIndex) -> &T {
        &self.0[index.0]
    }
}

impl<T> IndexMut<ConnectorIndex> for PerConnector<T> {
    #[inline]
    fn index_mut(&mut self, index: ConnectorIndex) -> &mut T {
        &mut self.0[index.0]
    }
}
