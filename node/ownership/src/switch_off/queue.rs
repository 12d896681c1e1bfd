//! Holds a segment's switch-offs until they are reported, so that one event has few messages. None
//! is dropped.

use crate::Moment;
use labkeeper_machine::interlocks::SwitchOff;
use labkeeper_model::TagPath;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a switch-off waits for the other outputs of its device. It covers a few writes to a
/// slow instrument, and is short beside the delivery of a message.
const GATHER_MAX: Duration = Duration::from_secs(1);
/// The number of an output's switch-offs in close succession that are reported at once. A person
/// tries a switch a few times, but a device that undoes each write would send a message a second.
const PROMPT_REPORTS_MAX: u32 = 5;
/// The time between the reports after those. It equals the time in which other alarms merge their
/// repeats.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// The unreported switch-offs of one segment. Each map has at most one entry for each output.
#[derive(Debug, Default)]
pub struct SwitchOffQueue {
    /// Each switch-off has the time from which it may be reported.
    waiting: BTreeMap<TagPath, (SwitchOff, Moment)>,
    /// The forced outputs that are still on.
    expected: BTreeSet<TagPath>,
    /// The number of an output's reports in close succession, and the time of the last one.
    reported: BTreeMap<TagPath, (u32, Moment)>,
}

impl SwitchOffQueue {
    /// Records whether a switch-off of this output is about to follow.
    pub fn set_expected(&mut self, tag: &TagPath, is_expected: bool) {
        if is_expected {
            self.expected.insert(tag.clone());
        } else {
            self.expected.remove(tag);
        }
    }

    /// Adds a switch-off. It is merged with a waiting one of the same output.
    pub fn push(&mut self, switch_off: SwitchOff, now: Moment) {
        let tag = switch_off.tag.clone();
        if self.waiting.contains_key(&tag) {
            return;
        }

        let mut due = now;
        if let Some(&(count, last)) = self.reported.get(&tag) {
            if now.saturating_since(last) >= REPEAT_INTERVAL {
                self.reported.remove(&tag);
            } else if count >= PROMPT_REPORTS_MAX {
                due = last.saturating_add(REPEAT_INTERVAL);
            }
        }
        self.waiting.insert(tag, (switch_off, due));
    }

    /// Returns the devices whose switch-offs wait for those of their other outputs.
    pub fn gathering_devices(&self, now: Moment) -> BTreeSet<String> {
        let mut first_due: BTreeMap<&str, Moment> = BTreeMap::new();
        for (tag, (_, due)) in self.waiting.iter().filter(|(_, (_, due))| *due <= now) {
            let first = first_due.entry(tag.device()).or_insert(*due);
            *first = (*first).min(*due);
        }
        first_due.retain(|_, due| now.saturating_since(*due) < GATHER_MAX);

        let devices = self.expected.iter().map(TagPath::device);
        devices
            .filter(|device| first_due.contains_key(device))
            .map(str::to_owned)
            .collect()
    }

    /// Removes all switch-offs, because their owner is about to lose them.
    pub fn take_all(&mut self) -> Vec<SwitchOff> {
        let waiting = std::mem::take(&mut self.waiting).into_values();
        waiting.map(|(switch_off, _)| switch_off).collect()
    }

    /// Removes the switch-offs that are to be reported now.
    pub fn take_due(&mut self, now: Moment) -> Vec<SwitchOff> {
        let gathering = self.gathering_devices(now);

        let mut taken = Vec::new();
        self.waiting.retain(|tag, (switch_off, due)| {
            let is_due = *due <= now && !gathering.contains(tag.device());
            if is_due {
                taken.push(switch_off.clone());
            }
            !is_due
        });

        for switch_off in &taken {
            let (count, last) = self.reported.entry(switch_off.tag.clone()).or_default();
            *count = count.saturating_add(1);
            *last = now;
        }
        taken
    }
}
