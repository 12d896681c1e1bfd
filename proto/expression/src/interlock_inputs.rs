//! Finds the tags on which an interlock depends, directly or through conditions and computed tags.

use crate::{Expression, Formula};
use labkeeper_model::TagPath;
use labkeeper_model::site::{DeviceSpec, InterlockSpec, SiteSpec, TagSpec};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// A tag on which an interlock depends.
#[derive(Clone, Debug)]
pub struct InterlockInput<'a> {
    pub path: TagPath,
    pub device: &'a DeviceSpec,
    pub tag: &'a TagSpec,
    /// The formula of a computed tag.
    pub formula: Option<Formula>,
    /// Whether the tag is in the interlock's segment.
    pub is_local: bool,
    /// The poll intervals of the computed tags between this tag and the interlock.
    pub lag: Duration,
    /// Whether the age of the tag's reading counts towards the interlock's `max_age`. Behind a
    /// computed tag of another segment, the age counts from that tag's result.
    pub does_age_count: bool,
}

impl InterlockInput<'_> {
    /// Returns whether the tag gets readings without a user's request.
    pub fn is_polled(&self) -> bool {
        self.tag.access.is_readable() && !self.tag.on_request
    }

    /// Returns the age that the interlock sees just before the tag's next reading, if that counts.
    pub fn age_max(&self) -> Option<Duration> {
        let poll = self.device.poll_interval(self.tag);
        self.does_age_count.then(|| self.lag.saturating_add(poll))
    }
}

/// Returns the inputs of an interlock, the direct ones first. A tag is listed once for the
/// requirement and for each formula that reads it. The site need not be valid.
pub fn interlock_inputs<'a>(
    site: &'a SiteSpec,
    interlock: &InterlockSpec,
) -> Vec<InterlockInput<'a>> {
    let Ok(requirement) = Expression::condition(&interlock.require, site) else {
        return vec![];
    };
    let segment = interlock.tags.first().map(TagPath::segment);

    let direct = requirement.tags().into_iter();
    let mut open: VecDeque<_> = direct.map(|path| (path, Duration::ZERO, true)).collect();
    // Each formula is followed once, so a cycle in an invalid site ends the search.
    let mut followed = BTreeSet::new();
    let mut inputs = vec![];

    while let Some((path, lag, does_age_count)) = open.pop_front() {
        let Some((device, tag)) = site.tag(&path) else {
            continue;
        };
        let is_local = Some(path.segment()) == segment;

        let formula = if device.is_computed() {
            Formula::new(tag, site).ok()
        } else {
            None
        };
        if let Some(formula) = &formula
            && followed.insert(path.clone())
        {
            let lag = lag.saturating_add(device.poll_interval(tag));
            for source in formula.tags() {
                open.push_back((source.clone(), lag, does_age_count && is_local));
            }
        }

        inputs.push(InterlockInput {
            path,
            device,
            tag,
            formula,
            is_local,
            lag,
            does_age_count,
        });
    }

    inputs
}
