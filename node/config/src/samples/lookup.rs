//! Resolves the tag names in a CSV file against the site configuration.

use labkeeper_model::TagPath;
use labkeeper_model::site::{SiteSpec, TagSpec};
use std::cell::LazyCell;
use std::collections::BTreeMap;

/// A tag of the site configuration.
#[derive(Clone, Debug)]
pub struct ConfiguredTag<'s> {
    /// The tag's path, spelled as in the site configuration.
    pub(super) tag: TagPath,
    pub(super) spec: &'s TagSpec,
}

/// Returns a function that looks up tags in `site`. It falls back to a case-insensitive match,
/// unless another current or former name matches too.
pub fn tag_lookup<'s>(site: &'s SiteSpec) -> impl Fn(&TagPath) -> Option<ConfiguredTag<'s>> {
    let by_lowercase = LazyCell::new(|| {
        let mut paths: BTreeMap<String, Option<TagPath>> = BTreeMap::new();
        for (path, _, tag) in site.tags() {
            paths.extend(tag.was.iter().map(|former| (lowercase(&former.tag), None)));
            paths
                .entry(lowercase(&path))
                .and_modify(|unique_path| *unique_path = None)
                .or_insert(Some(path));
        }
        paths
    });
    move |name| {
        let tag = if site.tag(name).is_some() {
            name.clone()
        } else {
            by_lowercase.get(&lowercase(name))?.clone()?
        };
        let (_, spec) = site.tag(&tag)?;
        Some(ConfiguredTag { tag, spec })
    }
}

fn lowercase(name: &TagPath) -> String {
    name.as_str().to_ascii_lowercase()
}
