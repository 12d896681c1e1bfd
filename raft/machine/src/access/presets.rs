//! Authorizes the change of a preset: the rows of tags that the caller may not operate must stay
//! the same, and in the same order.
//!
//! The canonical text has one line for each row. The lines are compared as text, so replicas need
//! not agree on a TOML parser (ADR 0069).

use super::Identity;
use crate::Machine;
use crate::documents::{Content, DocumentChange, DocumentKind};
use crate::reply::Rejection;
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Name, Scope, TagPath, msg};

/// Returns the tag and the line of each row.
fn rows(content: Option<&Content>) -> Vec<(TagPath, &str)> {
    let lines = content.into_iter().flat_map(|content| content.text.lines());
    lines
        .filter_map(|line| {
            Some((
                TagPath::parse(line.strip_prefix("  { tag = \"")?.split_once("\",")?.0).ok()?,
                line,
            ))
        })
        .collect()
}

impl Machine {
    /// Checks the rows that a change adds, edits, moves or removes. The commit does this from
    /// feature level 4 on.
    ///
    /// # Errors
    /// Returns `Forbidden`, naming the first such row whose tag the caller may not operate.
    pub fn authorize_preset_rows(
        &self,
        caller: &Identity<'_>,
        change: &DocumentChange,
    ) -> Result<(), Rejection> {
        if change.kind != DocumentKind::Preset || !self.requires_auth() {
            return Ok(());
        }
        let renames = self.site.renames();
        let target = |tag: &TagPath| {
            row_target(
                &self.site,
                renames.get(tag).map_or(tag, |rename| &rename.tag),
            )
        };
        let mut old = rows(
            self.documents
                .current(change.kind, &change.name)
                .map(|(_, content)| content),
        );
        let mut new = rows(change.content.as_ref());
        old.retain(|(tag, _)| !caller.has_permission(Permission::Operate, &target(tag)));
        new.retain(|(tag, _)| !caller.has_permission(Permission::Operate, &target(tag)));
        let unchanged = old
            .iter()
            .zip(&new)
            .take_while(|(before, after)| before == after)
            .count();
        let longer = if new.len() > old.len() { &new } else { &old };
        let Some((tag, _)) = longer.get(unchanged) else {
            return Ok(());
        };
        caller
            .require(Permission::Operate, &target(tag))
            .map_err(|refusal| {
                Rejection::new(
                    refusal.code,
                    msg!(preset_row_forbidden, tag, change.name, refusal.message),
                )
            })
    }
}

/// Returns a row's device. If the segment has no such device, returns the segment, so that its
/// operators can remove the row.
fn row_target(site: &SiteSpec, tag: &TagPath) -> AccessTarget {
    let has_device = site
        .devices
        .get(tag.device())
        .is_some_and(|device| device.segment.as_str() == tag.segment());
    let scope = if has_device {
        Name::new(tag.device()).map(Scope::Device)
    } else {
        Name::new(tag.segment()).map(Scope::Segment)
    };
    scope.map_or(AccessTarget::Site, AccessTarget::Scope)
}
