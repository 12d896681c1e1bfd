//! Decides when a device has the alarm `system/not-evaluated/DEVICE`, which is as urgent as the
//! alarms that are blind. The state and the time are passed in.

use super::summary;
use labkeeper_detect::Debounce;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::{FeatureLevel, Machine};
use labkeeper_model::site::{DeviceSpec, Priority};
use labkeeper_model::{AlarmId, BadReason, Moment, Name, Quality, SystemAlarm, TagPath};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a new owner has for a first reading of an input whose delay has passed under earlier
/// owners. It is one interval between two checks.
const FIRST_READING_WAIT: Duration = Duration::from_secs(1);

/// An alarm that cannot be evaluated.
#[derive(Clone)]
pub(super) struct BlindAlarm {
    id: AlarmId,
    priority: Priority,
    description: String,
    /// How long the site has known it to be blind, if the device has a fault or reports no value.
    confirmed_for: Duration,
    /// How long ago an owner has reported it as blind, for any cause.
    reported_for: Duration,
}

/// Returns the unevaluated alarms of a device, except those that are silenced, or for which another
/// alarm of the device is urgent enough.
pub(super) fn unexplained(
    machine: &Machine,
    name: &Name,
    device: &DeviceSpec,
    unevaluated: &[(&AlarmId, &str)],
    quality_of: impl Fn(&TagPath) -> Option<Quality>,
) -> Vec<BlindAlarm> {
    if unevaluated.is_empty() {
        return vec![];
    }

    let faults = [
        AlarmId::comm_fault(&device.segment, name),
        SystemAlarm::Quarantined.id(name),
    ];
    let faults: Vec<_> = faults
        .iter()
        .filter_map(|id| machine.alarm(id))
        .filter(|fault| fault.reported().active.is_some())
        .collect();
    let inherits_priority = machine.feature_level() >= FeatureLevel::Five;

    let mut blind = vec![];
    for &(id, cause) in unevaluated {
        let Some(alarm) = machine.alarm(id).filter(|alarm| alarm.is_shown()) else {
            continue;
        };

        // An operator who has silenced the fault knows that the device is off.
        let is_explained = faults.iter().any(|fault| {
            let is_silenced =
                fault.overrides.shelf.is_some() || fault.overrides.out_of_service.is_some();
            !inherits_priority || is_silenced || fault.priority <= alarm.priority
        });
        if !is_explained {
            let tag = id
                .as_str()
                .split('/')
                .nth(2)
                .and_then(|tag| Name::new(tag).ok());
            let quality =
                tag.and_then(|tag| quality_of(&TagPath::new(&device.segment, name, &tag)));
            let is_confirmed = !faults.is_empty() || quality.is_some_and(is_device_verdict);
            let report_age = machine.time().saturating_since(alarm.last_report_at);

            let reported_for = if alarm.quality.is_bad_at_owner() {
                report_age
            } else {
                Duration::ZERO
            };
            let confirmed_for = if alarm.reported().bad && is_confirmed {
                report_age
            } else {
                Duration::ZERO
            };

            blind.push(BlindAlarm {
                id: id.clone(),
                priority: alarm.priority,
                description: format!("{id} ({cause})"),
                confirmed_for,
                reported_for,
            });
        }
    }
    blind
}

/// Returns whether the device itself has said that it has no value, which no takeover explains.
const fn is_device_verdict(quality: Quality) -> bool {
    matches!(
        quality,
        Quality::Bad(BadReason::NoValue | BadReason::OverRange | BadReason::UnderRange)
    )
}

/// The blind alarms of one device. Each has its own delay, so a short gap of one does not count
/// just because another is blind.
#[derive(Default)]
pub(super) struct BlindCheck {
    alarms: BTreeMap<AlarmId, Tracked>,
    /// When the first update ran.
    started: Option<Moment>,
}

struct Tracked {
    alarm: BlindAlarm,
    since: Moment,
    debounce: Debounce,
    has_lasted: bool,
}

impl BlindCheck {
    /// Returns the state of the device's alarm. `announced` has its replicated causes, if it is
    /// active. Call it about once a second.
    pub(super) fn update(
        &mut self,
        device: &Name,
        blind: Vec<BlindAlarm>,
        announced: Option<&BTreeSet<String>>,
        delay: Duration,
        now: Moment,
    ) -> SystemReport {
        self.track(blind, announced, delay, now);

        let id = SystemAlarm::NotEvaluated.id(device);
        let mut lasting: Vec<&Tracked> = self
            .alarms
            .values()
            .filter(|tracked| tracked.has_lasted)
            .collect();
        let Some(priority) = lasting.iter().map(|tracked| tracked.alarm.priority).min() else {
            return SystemReport::of_text(id, None);
        };

        // The text names only a few, and must name the one that is being announced.
        lasting.sort_by_key(|tracked| (Reverse(tracked.since), tracked.alarm.priority));
        let descriptions: Vec<String> = lasting
            .iter()
            .map(|tracked| tracked.alarm.description.clone())
            .collect();
        let causes = lasting.iter().map(|tracked| tracked.alarm.id.to_string());

        let text = format!("cannot evaluate {}", summary(&descriptions));
        SystemReport::new(id, true, text)
            .with_causes(causes)
            .with_priority(priority)
    }

    fn track(
        &mut self,
        blind: Vec<BlindAlarm>,
        announced: Option<&BTreeSet<String>>,
        delay: Duration,
        now: Moment,
    ) {
        let started = *self.started.get_or_insert(now);
        let mut recovered = std::mem::take(&mut self.alarms);
        for alarm in blind {
            let mut tracked = match recovered.remove(&alarm.id) {
                Some(known) => Tracked { alarm, ..known },
                None => Tracked {
                    alarm,
                    since: now,
                    debounce: Debounce::default(),
                    has_lasted: false,
                },
            };

            // Feature level 4 stores no causes.
            let is_announced = announced.is_some_and(|causes| {
                causes.is_empty() || causes.contains(tracked.alarm.id.as_str())
            });

            // Owners that change faster than the delay must not restart it forever.
            let is_inherited = tracked.since == started;
            let is_overdue = is_inherited && (is_announced || tracked.alarm.confirmed_for >= delay);
            let wait = if is_overdue {
                Duration::ZERO
            } else if is_inherited && tracked.alarm.reported_for >= delay {
                FIRST_READING_WAIT
            } else {
                delay
            };

            tracked.has_lasted = tracked.debounce.update(Some(true), wait, now) == Some(true);
            self.alarms.insert(tracked.alarm.id.clone(), tracked);
        }

        for (id, mut tracked) in recovered {
            if tracked.debounce.update(Some(false), delay, now) == Some(true) {
                self.alarms.insert(id, tracked);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Priority::{Critical, Low};

    /// Updates the check with one blind alarm of each of these priorities.
    fn update(check: &mut BlindCheck, second: u64, priorities: &[Priority]) -> SystemReport {
        update_announced(check, second, priorities, None)
    }

    fn update_announced(
        check: &mut BlindCheck,
        second: u64,
        priorities: &[Priority],
        announced: Option<&BTreeSet<String>>,
    ) -> SystemReport {
        let blind = priorities.iter().map(|&priority| {
            let description = format!("{priority:?}").to_lowercase();
            let id = AlarmId::parse(&format!("hall/oven/heat/{description}")).unwrap();
            BlindAlarm {
                id,
                priority,
                description,
                confirmed_for: Duration::ZERO,
                reported_for: Duration::ZERO,
            }
        });
        check.update(
            &Name::new("oven").unwrap(),
            blind.collect(),
            announced,
            Duration::from_secs(5),
            Moment(second * 1_000_000_000),
        )
    }

    #[test]
    fn each_blind_alarm_counts_after_its_own_delay_and_with_its_priority() {
        let check = &mut BlindCheck::default();
        assert!(!update(check, 0, &[]).active);
        assert!(!update(check, 1, &[Low]).active);
        assert_eq!(update(check, 6, &[Low, Critical]).priority, Some(Low));

        let both = update(check, 11, &[Low, Critical]);
        assert_eq!(both.priority, Some(Critical));
        assert_eq!(both.causes.len(), 2);
        assert_eq!(both.text, "cannot evaluate critical, low");

        assert_eq!(update(check, 12, &[Low]), both);
        assert_eq!(update(check, 14, &[Low]).priority, Some(Low));
    }

    #[test]
    fn new_owner_keeps_the_announced_causes_while_it_judges_the_others() {
        let check = &mut BlindCheck::default();
        let announced = BTreeSet::from(["hall/oven/heat/low".to_owned()]);
        for second in [0, 4] {
            let report = update_announced(check, second, &[Low, Critical], Some(&announced));
            assert_eq!(report.causes, announced);
        }
        assert_eq!(update(check, 5, &[Low, Critical]).causes.len(), 2);
    }

    #[test]
    fn takeover_does_not_restart_the_delay_of_a_broken_sensor() {
        let first_report = |blind_s: u64| {
            let blind = BlindAlarm {
                id: AlarmId::parse("hall/oven/heat/hi").unwrap(),
                priority: Critical,
                description: String::new(),
                confirmed_for: Duration::from_secs(blind_s),
                reported_for: Duration::from_secs(blind_s),
            };
            BlindCheck::default().update(
                &Name::new("oven").unwrap(),
                vec![blind],
                None,
                Duration::from_secs(5),
                Moment(0),
            )
        };

        assert!(!first_report(4).active);
        assert!(first_report(5).active);
    }

    #[test]
    fn takeover_does_not_restart_the_delay_of_a_stale_input() {
        let raised_at = |blind_s: u64| {
            let mut check = BlindCheck::default();
            (0..10).find(|second: &u64| {
                let blind = BlindAlarm {
                    id: AlarmId::parse("hall/oven/heat/hi").unwrap(),
                    priority: Critical,
                    description: String::new(),
                    confirmed_for: Duration::ZERO,
                    reported_for: Duration::from_secs(blind_s + second),
                };
                let device = Name::new("oven").unwrap();
                let delay = Duration::from_secs(5);
                let now = Moment(second * 1_000_000_000);
                check.update(&device, vec![blind], None, delay, now).active
            })
        };

        assert_eq!(raised_at(0), Some(5));
        assert_eq!(raised_at(3), Some(2));
        assert_eq!(raised_at(9), Some(1), "the new owner may still read it");
    }
}
