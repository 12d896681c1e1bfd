//! Finds each tag and interlock of one configuration in the next. It does not read the state.

use super::tag_edit::TagEdit;
use labkeeper_model::site::{Rename, Renames, SiteSpec};
use labkeeper_model::{Name, TagPath};
use std::collections::{BTreeMap, BTreeSet};

/// The correspondence between two configurations.
pub(super) struct Succession<'a> {
    pub(super) old: &'a SiteSpec,
    pub(super) new: &'a SiteSpec,
    /// The tags that are renamed, rescaled or rewired, by their old paths.
    pub(super) edits: BTreeMap<TagPath, TagEdit<'a>>,
    /// The paths that only the old configuration has. They include those of renamed tags.
    pub(super) vanished: Vec<TagPath>,
    /// The new names of interlocks, by their old names.
    pub(super) renamed_interlocks: BTreeMap<&'a Name, &'a Name>,
}

impl<'a> Succession<'a> {
    pub(super) fn new(old: &'a SiteSpec, new: &'a SiteSpec) -> Self {
        let mut succession = Self {
            old,
            new,
            edits: BTreeMap::new(),
            vanished: Vec::new(),
            renamed_interlocks: BTreeMap::new(),
        };

        for (path, ..) in old.tags() {
            match TagEdit::new(old, new, &path, &path, None) {
                None => succession.vanished.push(path),
                Some(edit) if edit.is_rescaled() || edit.is_rewired => {
                    succession.edits.insert(path, edit);
                }
                Some(_) => {}
            }
        }

        succession.find_renamed_tags();
        succession.find_renamed_interlocks();
        succession
    }

    /// Returns the new path of a tag; `None` if it is removed.
    pub(super) fn tag<'s>(&'s self, old: &'s TagPath) -> Option<&'s TagPath> {
        match self.edits.get(old) {
            Some(edit) => Some(&edit.path),
            None => self.new.tag(old).map(|_| old),
        }
    }

    /// Returns the new name of an interlock, or its old name if it is not renamed.
    pub(super) fn interlock<'s>(&'s self, old: &'s Name) -> &'s Name {
        self.renamed_interlocks.get(old).copied().unwrap_or(old)
    }

    /// Returns whether the stored records of a tag cannot stay as they are.
    pub(super) fn outdates(&self, old: &TagPath) -> bool {
        self.edits.get(old).is_some_and(TagEdit::outdates_records)
    }

    fn find_renamed_tags(&mut self) {
        if self.vanished.is_empty() {
            return;
        }

        let renames = self.new.renames();
        // The old paths that lead to each new path, with their scale factors.
        let mut predecessors: BTreeMap<TagPath, Vec<(&TagPath, Option<f64>)>> = BTreeMap::new();
        for former in &self.vanished {
            if let Some(Rename { tag, factor }) = find_rename(self.new, &renames, former) {
                predecessors.entry(tag).or_default().push((former, factor));
            }
        }

        // A tag that has existed before, or that replaces several, has no clear predecessor.
        for (path, formers) in predecessors {
            if let [(former, factor)] = formers[..]
                && self.old.tag(&path).is_none()
                && let Some(edit) = TagEdit::new(self.old, self.new, former, &path, factor)
            {
                self.edits.insert(former.clone(), edit);
            }
        }
    }

    /// An added interlock replaces a removed one that has the same stage and tags. Among several,
    /// the requirement decides. A wrong match only asks for a reset that was not needed.
    fn find_renamed_interlocks(&mut self) {
        let old = &self.old.interlocks;
        let new = &self.new.interlocks;

        let mut added: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, spec) in new.iter().filter(|(name, _)| !old.contains_key(*name)) {
            let tags: BTreeSet<TagPath> = spec.tags.iter().cloned().collect();
            added
                .entry((spec.stage, tags))
                .or_default()
                .push((name, spec));
        }

        for (name, spec) in old.iter().filter(|(name, _)| !new.contains_key(*name)) {
            let tags: BTreeSet<TagPath> = spec
                .tags
                .iter()
                .filter_map(|tag| self.tag(tag))
                .cloned()
                .collect();
            let Some(candidates) = added.get(&(spec.stage, tags)) else {
                continue;
            };

            let found = candidates
                .iter()
                .find(|(_, candidate)| candidates.len() == 1 || candidate.require == spec.require);
            if let Some(&(successor, _)) = found {
                self.renamed_interlocks.insert(name, successor);
            }
        }
    }
}

/// Finds the new path of a vanished tag. Either a `was` setting names the old path, or the tag's
/// device has moved to another segment.
fn find_rename(site: &SiteSpec, renames: &Renames, former: &TagPath) -> Option<Rename> {
    if let Some(rename) = renames.get(former) {
        return Some(rename.clone());
    }

    let (device_name, device) = site.devices.get_key_value(former.device())?;
    let (tag_name, _) = device.tags.get_key_value(former.tag())?;
    Some(Rename {
        tag: TagPath::new(&device.segment, device_name, tag_name),
        factor: None,
    })
}
