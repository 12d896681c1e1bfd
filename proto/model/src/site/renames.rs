//! Finds the current name of a tag that was renamed with `was`.

use super::SiteSpec;
use crate::TagPath;
use std::collections::BTreeMap;

/// The current name of a renamed tag.
#[derive(Clone, Debug, PartialEq)]
pub struct Rename {
    pub tag: TagPath,
    /// The factor that converts former values to the current unit.
    pub factor: Option<f64>,
}

/// Renames by their former names.
pub type Renames = BTreeMap<TagPath, Rename>;

impl SiteSpec {
    /// Returns the former names that stand for exactly one tag. The name of a configured tag always
    /// stands for that tag.
    pub fn renames(&self) -> Renames {
        let mut found: BTreeMap<TagPath, Option<Rename>> = BTreeMap::new();
        for (path, _, spec) in self.tags() {
            for former in spec
                .was
                .iter()
                .filter(|former| self.tag(&former.tag).is_none())
            {
                let rename = found.entry(former.tag.clone()).or_insert_with(|| {
                    Some(Rename {
                        tag: path.clone(),
                        factor: former.factor,
                    })
                });
                if rename.as_ref().is_some_and(|first| first.tag != path) {
                    *rename = None;
                }
            }
        }
        found
            .into_iter()
            .filter_map(|(former, rename)| Some((former, rename?)))
            .collect()
    }
}
