//! Warns about interlock inputs that stay good when their source dies.
//!
//! An interlock's `max_age` counts from the last good sample. A poll that repeats a stored value
//! gives a good sample, so only a key of the device or the tag can reveal such a death.

use super::warning;
use labkeeper_expression::{InterlockInput, interlock_inputs};
use labkeeper_model::site::{Ageing, DeviceSpec, InterlockSpec, Problem, SiteSpec, TagSpec};
use labkeeper_model::{Name, TagPath};
use std::collections::{BTreeMap, BTreeSet};

/// Returns how the readings of a tag age. The drivers' descriptors have the answer.
type AgeingOf = fn(&DeviceSpec, &TagSpec) -> Ageing;

/// The reason why a driver does not notice that the source of a tag has died.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Blindness {
    cause: &'static str,
    remedy: &'static str,
}

/// Returns the warnings about the inputs of all interlocks. The site need not be valid.
pub fn dead_input_warnings(site: &SiteSpec, ageing: AgeingOf) -> Vec<Problem> {
    let mut warnings = vec![];
    for (name, interlock) in &site.interlocks {
        warnings.extend(of_interlock(site, name, interlock, ageing));
    }
    warnings
}

/// Returns one warning for each cause, which names all its inputs.
fn of_interlock(
    site: &SiteSpec,
    name: &Name,
    interlock: &InterlockSpec,
    ageing: AgeingOf,
) -> Vec<Problem> {
    let mut unnoticed: BTreeMap<Blindness, BTreeSet<TagPath>> = BTreeMap::new();
    for input in interlock_inputs(site, interlock) {
        // An input that is never polled has a warning of its own.
        if input.is_polled()
            && let Some(blindness) = blindness(input.device, input.tag, ageing)
            && !is_covered_by_alive(&input, ageing)
        {
            unnoticed.entry(blindness).or_default().insert(input.path);
        }
    }

    let mut warnings = vec![];
    for (Blindness { cause, remedy }, inputs) in unnoticed {
        let inputs: Vec<&str> = inputs.iter().map(TagPath::as_str).collect();
        let message = format!(
            "would not trip if the source of {} died, because {cause}",
            inputs.join(" or ")
        );
        warnings.push(warning(
            &["interlocks", name.as_str(), "require"],
            &message,
            remedy,
        ));
    }
    warnings
}

/// Returns why a tag's own readings stay good when its source dies, or `None` if they do not.
fn blindness(device: &DeviceSpec, tag: &TagSpec, ageing: AgeingOf) -> Option<Blindness> {
    if tag.max_age.or(device.max_age).is_some() {
        return None;
    }

    let (cause, remedy) = match ageing(device, tag) {
        // The inputs of a formula are checked by themselves.
        Ageing::Polled | Ageing::Watched | Ageing::Computed => return None,
        Ageing::Cached => (
            "its server keeps answering with the last value",
            "give the tag a max_age of its own if the server renews its timestamp regularly, or give the device an alive tag",
        ),
        Ageing::Pushed => (
            "the last pushed value stays good",
            "give the tag a max_age of its own if it is pushed regularly, or give the device a polled alive tag",
        ),
        Ageing::Brokered => (
            "the value of its last message stays good",
            "give the device a max_age of its own if it reports regularly, or the key online if it has a last will",
        ),
    };
    Some(Blindness { cause, remedy })
}

/// Returns whether the device's `alive` key reveals the death of an input.
fn is_covered_by_alive(input: &InterlockInput<'_>, ageing: AgeingOf) -> bool {
    let device = input.device;
    let Some(alive) = &device.alive else {
        return false;
    };

    let mut signs = vec![&alive.tag];
    signs.extend(alive.also.iter().map(|state| &state.tag));
    // The key changes only the quality of the other tags.
    if signs.iter().any(|sign| sign.as_str() == input.path.tag()) {
        return false;
    }
    if alive.changes_within.is_some() {
        return true;
    }

    // A server can report that its source has died. A dead sender cannot, so its flag stays true.
    let can_report_death = |tag: &TagSpec| {
        ageing(device, tag) == Ageing::Cached || blindness(device, tag, ageing).is_none()
    };
    let mut flags = signs.into_iter().filter_map(|sign| device.tags.get(sign));
    flags.any(can_report_death)
}
