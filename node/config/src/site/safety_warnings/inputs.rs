//! Warns about interlock inputs that become unknown although every device works.

use super::{TAKEOVER, warning};
use labkeeper_expression::{Expression, Formula};
use labkeeper_model::site::{DeviceSpec, InterlockSpec, Problem, PythonLink, SiteSpec};
use labkeeper_model::{Name, TagPath};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// The usual time for a Python process to start and to import its driver.
const PROCESS_START: Duration = Duration::from_secs(1);

/// A tag on which a requirement depends, directly or through computed tags.
struct Input {
    path: TagPath,
    /// The poll intervals of the computed tags in between, which add to the age of a reading.
    /// `None` behind a computed tag of another segment, whose age counts from its own result.
    delay: Option<Duration>,
}

/// The reason why an input becomes unknown.
struct Gap {
    cause: String,
    remedy: &'static str,
}

/// Warns about the first input that can trip an interlock in a faultless plant.
pub(super) fn trips_by_itself(
    site: &SiteSpec,
    name: &Name,
    interlock: &InterlockSpec,
) -> Option<Problem> {
    let Gap { cause, remedy } = first_gap(site, interlock)?;
    let message = format!("can trip by itself, because {cause}");

    Some(warning(
        &["interlocks", name.as_str(), "require"],
        &message,
        remedy,
    ))
}

fn first_gap(site: &SiteSpec, interlock: &InterlockSpec) -> Option<Gap> {
    let segment = interlock.tags.first()?.segment();
    let requirement = Expression::condition(&interlock.require, site).ok()?;

    let direct = |path| Input {
        path,
        delay: Some(Duration::ZERO),
    };
    let mut open: VecDeque<Input> = requirement.tags().into_iter().map(direct).collect();
    // Each formula is followed once, so a cycle in an invalid site ends the search.
    let mut followed = BTreeSet::new();

    while let Some(Input { path, delay }) = open.pop_front() {
        let (device, tag) = site.tag(&path)?;
        if !tag.access.is_readable() || tag.on_request {
            return Some(Gap {
                cause: format!("{path} is never polled"),
                remedy: "use a readable tag without poll = false",
            });
        }

        let is_local = path.segment() == segment;
        let age = delay.map(|delay| delay.saturating_add(device.poll_interval(tag)));
        if let Some(gap) = age.and_then(|age| age_gap(&path, age, is_local, interlock.max_age)) {
            return Some(gap);
        }

        if let Some(gap) = start_gap(&path, device, age, is_local, interlock.max_age) {
            return Some(gap);
        }

        if tag.source.expression().is_some() && followed.insert(path) {
            let formula = Formula::new(tag, site).ok()?;
            if let Some(gap) = window_gap(site, &formula) {
                return Some(gap);
            }

            let delay = age.filter(|_| is_local);
            open.extend(
                formula
                    .tags()
                    .iter()
                    .cloned()
                    .map(|path| Input { path, delay }),
            );
        }
    }

    None
}

/// Compares the age that an input reaches between two polls with the interlock's `max_age`.
fn age_gap(path: &TagPath, age: Duration, is_local: bool, max_age: Duration) -> Option<Gap> {
    // An equal age is too much, because a response takes time.
    if age >= max_age {
        return Some(Gap {
            cause: format!("{path} gets {age:?} old between polls, and max_age is {max_age:?}"),
            remedy: "poll more often, or set the interlock's max_age to at least twice that age",
        });
    }

    let age_at_takeover = age.saturating_add(TAKEOVER);
    if !is_local && age_at_takeover > max_age {
        return Some(Gap {
            cause: format!(
                "{path} gets {age_at_takeover:?} old when its segment changes its owner, and max_age is {max_age:?}"
            ),
            remedy: "lengthen the interlock's max_age, or move the device to the interlock's segment",
        });
    }

    None
}

/// Compares the time until a new owner's Python driver delivers an input with `max_age`.
fn start_gap(
    path: &TagPath,
    device: &DeviceSpec,
    age: Option<Duration>,
    is_local: bool,
    max_age: Duration,
) -> Option<Gap> {
    let python = device.python.as_ref()?;
    let mut missing = PROCESS_START;

    // A program has no instrument to open.
    if python.link != PythonLink::None || python.open_timeout.is_some() {
        missing = missing.saturating_add(python.open_time_max(device.timeout));
    }
    // In its own segment, an interlock counts from the end of the takeover.
    if !is_local {
        missing = missing.saturating_add(TAKEOVER);
        missing = missing.saturating_add(age.unwrap_or_default());
    }

    if missing <= max_age {
        return None;
    }

    Some(Gap {
        cause: format!(
            "{path} can be missing for {missing:?} while a new owner starts its driver, and max_age is {max_age:?}"
        ),
        remedy: "give the device a shorter open_timeout if its driver opens faster, or lengthen the interlock's max_age if the equipment allows that",
    })
}

/// Finds a window that a new owner cannot refill from the history.
fn window_gap(site: &SiteSpec, formula: &Formula) -> Option<Gap> {
    let is_unrecorded =
        |path: &TagPath| site.tag(path).is_some_and(|(_, tag)| tag.record.is_none());
    let window = formula
        .windows()
        .iter()
        .find(|window| is_unrecorded(&window.tag))?;

    Some(Gap {
        cause: format!("the window over {} is empty after a takeover", window.tag),
        remedy: "remove record = false from that tag",
    })
}
