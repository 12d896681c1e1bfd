//! Finds the tags that the interlocks, alarms and computed tags of a site configuration read. Does
//! no I/O.

use crate::computed::inputs_of;
use labkeeper_expression::Expression;
use labkeeper_model::TagPath;
use labkeeper_model::site::SiteSpec;
use std::collections::BTreeSet;

/// A tag, with the segment that reads it.
type SegmentInput<'s> = (&'s str, TagPath);

/// Returns the tags that are read by an interlock, an alarm or a computed tag of another segment.
pub(super) fn remote_inputs(site: &SiteSpec) -> BTreeSet<TagPath> {
    let of_computed = site.computed_tags().flat_map(|(path, device, _)| {
        inputs_of(site, &path)
            .into_iter()
            .map(move |input| (device.segment.as_str(), input))
    });

    condition_inputs(site)
        .into_iter()
        .chain(of_computed)
        .filter(|(reader, tag)| tag.segment() != *reader)
        .map(|(_, tag)| tag)
        .collect()
}

/// Returns the tags on which an interlock or an alarm depends, directly or through computed tags.
pub(crate) fn evaluated_inputs(site: &SiteSpec) -> BTreeSet<SegmentInput<'_>> {
    let mut open = condition_inputs(site);
    let mut found = BTreeSet::new();
    while let Some((reader, tag)) = open.pop() {
        if let Some((device, _)) = site.tag(&tag)
            && found.insert((reader, tag.clone()))
        {
            open.extend(
                inputs_of(site, &tag)
                    .into_iter()
                    .map(|input| (device.segment.as_str(), input)),
            );
        }
    }
    found
}

/// Returns the tags that an interlock of another segment reads directly.
pub(super) fn urgent_inputs(site: &SiteSpec) -> BTreeSet<TagPath> {
    interlock_inputs(site)
        .into_iter()
        .filter(|(reader, tag)| tag.segment() != *reader)
        .map(|(_, tag)| tag)
        .collect()
}

fn interlock_inputs(site: &SiteSpec) -> Vec<SegmentInput<'_>> {
    let mut inputs = vec![];
    for interlock in site.interlocks.values() {
        if let (Some(guarded), Ok(requirement)) = (
            interlock.tags.first(),
            Expression::condition(&interlock.require, site),
        ) {
            inputs.extend(
                requirement
                    .tags()
                    .into_iter()
                    .map(|input| (guarded.segment(), input)),
            );
        }
    }
    inputs
}

fn condition_inputs(site: &SiteSpec) -> Vec<SegmentInput<'_>> {
    let mut inputs = interlock_inputs(site);
    for (name, device) in &site.devices {
        for (tag, spec) in device
            .tags
            .iter()
            .filter(|(_, spec)| !spec.alarms.is_empty())
        {
            let others = spec
                .alarms
                .iter()
                .flat_map(|alarm| labkeeper_detect::other_inputs(alarm, site));
            inputs.extend(
                others
                    .chain([TagPath::new(&device.segment, name, tag)])
                    .map(|input| (device.segment.as_str(), input)),
            );
        }
    }
    inputs
}
