//! The tag filter of a subscription. The result is cached per tag, so that each glob is matched
//! only once.

use labkeeper_model::{NodeId, Selector, TagPath};

/// Selects the tags of a subscription.
#[derive(Debug, Default)]
pub struct Filter {
    selectors: Vec<Selector>,
    origin: Option<NodeId>,
    /// Whether a selector matches each tag, indexed by tag id. An entry is `None` if it has not
    /// been computed yet.
    matched: Vec<Option<bool>>,
}

impl Filter {
    /// Selects the tags that match any of the globs, or all tags if there is no glob.
    pub fn by_selectors(selectors: Vec<Selector>) -> Self {
        Self {
            selectors,
            ..Self::default()
        }
    }

    /// Selects the samples that one node has measured.
    pub fn by_origin(origin: NodeId) -> Self {
        Self {
            origin: Some(origin),
            ..Self::default()
        }
    }

    /// Returns whether a sample of this tag from `origin` is selected.
    pub fn matches(&mut self, id: u32, path: &TagPath, origin: NodeId) -> bool {
        if self.origin.is_some_and(|wanted| wanted != origin) {
            return false;
        }

        let id = id as usize;
        if self.matched.len() <= id {
            self.matched.resize(id + 1, None);
        }
        *self.matched[id].get_or_insert_with(|| {
            self.selectors.is_empty() || self.selectors.iter().any(|s| s.matches(path))
        })
    }
}
