//! The tags of one device, as a copy-on-write map. Tags make up most of a site configuration, so
//! clones of a device share them.

use super::TagSpec;
use crate::Name;
use std::collections::{BTreeMap, btree_map};
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// The tags of a device, by name. Cheap to clone. Mutable access copies the map first if it is
/// shared.
#[derive(Clone, Default, PartialEq)]
pub struct TagMap(Arc<BTreeMap<Name, TagSpec>>);

impl Deref for TagMap {
    type Target = BTreeMap<Name, TagSpec>;
    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for TagMap {
    fn deref_mut(&mut self) -> &mut Self::Target {
        Arc::make_mut(&mut self.0)
    }
}

impl fmt::Debug for TagMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl From<BTreeMap<Name, TagSpec>> for TagMap {
    fn from(tags: BTreeMap<Name, TagSpec>) -> Self {
        Self(Arc::new(tags))
    }
}

impl<const N: usize> From<[(Name, TagSpec); N]> for TagMap {
    fn from(tags: [(Name, TagSpec); N]) -> Self {
        Self(Arc::new(BTreeMap::from(tags)))
    }
}

impl FromIterator<(Name, TagSpec)> for TagMap {
    fn from_iter<I: IntoIterator<Item = (Name, TagSpec)>>(tags: I) -> Self {
        Self(Arc::new(tags.into_iter().collect()))
    }
}

impl IntoIterator for TagMap {
    type Item = (Name, TagSpec);
    type IntoIter = btree_map::IntoIter<Name, TagSpec>;
    fn into_iter(self) -> Self::IntoIter {
        Arc::unwrap_or_clone(self.0).into_iter()
    }
}

impl<'a> IntoIterator for &'a TagMap {
    type Item = (&'a Name, &'a TagSpec);
    type IntoIter = btree_map::Iter<'a, Name, TagSpec>;
    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

#[cfg(test)]
#[path = "tag_map_tests.rs"]
mod tests;
