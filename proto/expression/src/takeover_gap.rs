//! Predicts which inputs would trip an interlock when their segment changes its owner.
//!
//! ```text
//!   an input in the interlock's segment:                  | first reading | computed tags |
//!   an input in another segment:      | poll | takeover   | first reading | computed tags |
//! ```
//!
//! The warnings about a site configuration, the return to the home node and the drain all use this
//! prediction. The state machine's placement depends on it from feature level 6 on, so a change of
//! its results needs a new level.

use crate::{Formula, InterlockInput, interlock_inputs};
use labkeeper_model::TagPath;
use labkeeper_model::site::{FirstReading, InterlockSpec, SiteSpec};
use std::collections::BTreeSet;
use std::time::Duration;

/// The usual duration of a takeover. It counts only for an interlock in another segment, because a
/// new owner's own interlocks begin to wait when the takeover has ended.
const TAKEOVER: Duration = Duration::from_secs(2);

/// An input that a takeover of its segment can withhold for longer than its interlock allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TakeoverGap {
    pub input: TagPath,
    /// How long the interlock can be without the input. `None` if that has no bound.
    pub length: Option<Duration>,
    /// How long the interlock can be without the input before it trips.
    pub tolerated: Duration,
    pub cause: GapCause,
}

/// The main reason for a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GapCause {
    /// The last reading ages during the takeover.
    Takeover,
    /// The driver must start.
    DriverStart,
    /// The device must send this tag: the input itself, or one of the device's `alive` tags.
    Push(TagPath),
    /// The device's `alive` counter must change.
    Counter,
    /// A window over this tag must fill, because the history does not have it.
    Window(TagPath),
}

/// How long a new owner waits for a reading, and why.
struct Wait {
    length: Option<Duration>,
    cause: GapCause,
}

/// A tag that must have a good reading before an input has one.
struct Prerequisite {
    path: TagPath,
    first_reading: FirstReading,
    /// The time in which an `alive` counter must change after its first reading.
    changes_within: Option<Duration>,
}

/// Returns the gaps that can trip an interlock in a working plant, at most one for each input.
/// `is_retained` says whether a tag's broker has a retained message for it.
pub fn takeover_gaps(
    site: &SiteSpec,
    interlock: &InterlockSpec,
    is_retained: &dyn Fn(&TagPath) -> bool,
) -> Vec<TakeoverGap> {
    let mut gaps = vec![];
    let mut listed = BTreeSet::new();

    for input in interlock_inputs(site, interlock) {
        // Such an input is missing under every owner.
        if !input.is_polled() {
            continue;
        }

        let Wait { length, cause } = longest_wait(site, &input, is_retained);
        let length = length.map(|wait| wait.saturating_add(time_around_wait(&input)));
        let tolerated = tolerated_gap(interlock, input.is_local);

        let is_too_long = length.is_none_or(|length| length > tolerated);
        if is_too_long && listed.insert(input.path.clone()) {
            gaps.push(TakeoverGap {
                input: input.path,
                length,
                tolerated,
                cause,
            });
        }
    }

    gaps
}

/// Returns the tags for which a retained message changes the gaps of any interlock.
pub fn retainable_inputs(site: &SiteSpec) -> BTreeSet<TagPath> {
    let interlocks = site.interlocks.values();
    let inputs = interlocks.flat_map(|interlock| interlock_inputs(site, interlock));

    inputs
        .flat_map(|input| prerequisites(&input))
        .filter(|tag| tag.first_reading.can_use_retained())
        .map(|tag| tag.path)
        .collect()
}

fn tolerated_gap(interlock: &InterlockSpec, is_local: bool) -> Duration {
    let until_unknown = if is_local {
        interlock.max_age.max(FirstReading::WAIT_MIN)
    } else {
        interlock.max_age
    };
    until_unknown.saturating_add(interlock.delay)
}

/// Returns the part of a gap that does not depend on the input's driver.
fn time_around_wait(input: &InterlockInput<'_>) -> Duration {
    if input.is_local {
        return input.lag;
    }

    let age = input.age_max().unwrap_or(input.lag);
    age.saturating_add(TAKEOVER)
}

fn longest_wait(
    site: &SiteSpec,
    input: &InterlockInput<'_>,
    is_retained: &dyn Fn(&TagPath) -> bool,
) -> Wait {
    let mut waits = vec![];
    for tag in prerequisites(input) {
        waits.push(tag.wait(is_retained(&tag.path)));
    }
    if let Some(formula) = &input.formula {
        waits.extend(window_waits(site, formula));
    }

    let mut longest = Wait {
        length: Some(Duration::ZERO),
        cause: GapCause::Takeover,
    };
    for wait in waits {
        if wait.length.unwrap_or(Duration::MAX) > longest.length.unwrap_or(Duration::MAX) {
            longest = wait;
        }
    }
    longest
}

/// Returns the input itself, and the `alive` tags that decide about its quality.
fn prerequisites(input: &InterlockInput<'_>) -> Vec<Prerequisite> {
    let device = input.device;
    let mut tags = vec![Prerequisite {
        path: input.path.clone(),
        first_reading: FirstReading::of(device, input.tag),
        changes_within: None,
    }];

    let Some(alive) = &device.alive else {
        return tags;
    };
    let mut signs = vec![(&alive.tag, alive.changes_within)];
    signs.extend(alive.also.iter().map(|state| (&state.tag, None)));

    // The quality of an `alive` tag does not depend on the others.
    let is_sign = signs
        .iter()
        .any(|(name, _)| name.as_str() == input.path.tag());
    if is_sign {
        return tags;
    }

    for (name, changes_within) in signs {
        if let (Some(path), Some(tag)) = (input.path.sibling(name), device.tags.get(name.as_str()))
        {
            tags.push(Prerequisite {
                path,
                first_reading: FirstReading::of(device, tag),
                changes_within,
            });
        }
    }
    tags
}

impl Prerequisite {
    fn wait(&self, is_retained: bool) -> Wait {
        let start = self.first_reading.start;
        let first = self.first_reading.within(is_retained);
        let change = self.changes_within.unwrap_or_default();

        let cause = if first != Some(start) {
            GapCause::Push(self.path.clone())
        } else if change > start {
            GapCause::Counter
        } else {
            GapCause::DriverStart
        };

        Wait {
            length: first.map(|first| first.saturating_add(change)),
            cause,
        }
    }
}

/// A new owner refills a window from the history, unless its tag is not recorded.
fn window_waits(site: &SiteSpec, formula: &Formula) -> Vec<Wait> {
    let mut waits = vec![];

    for window in formula.windows() {
        let spec = site.tag(&window.tag);
        if spec.is_some_and(|(_, tag)| tag.record.is_none()) {
            waits.push(Wait {
                length: Some(window.length),
                cause: GapCause::Window(window.tag.clone()),
            });
        }
    }
    waits
}
