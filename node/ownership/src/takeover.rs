//! The takeover of a segment. Each device is read first, then its setpoints are reconciled, and
//! then control is enabled.
//!
//! ```text
//!  per device:  connecting --> claiming --> reading --> reconciling --> enabled
//!                    \______________________^ (no fence to claim)   \__ every policy write has a result
//! ```
//!
//! Devices do not wait for each other, so a dead device does not block control of the others. The
//! takeover is reported once: when all devices are enabled, or after [`REPORT_AFTER`] with the
//! devices that are enabled by then. If none is, that check is repeated at the same interval. A
//! device that responds later is read and reconciled like the others, and the outcomes for its
//! setpoints are reported.
//!
//! Stages may be skipped: a reading implies that the device was connected. A stage is never
//! reverted, because a device that is lost after its first reading has still been read under this
//! ownership.
//!
//! This module knows nothing of the lease; the code that executes a write checks it. The reported
//! times come from the node's wall clock, and no decision depends on them.

use crate::Moment;
use crate::reconcile::Decision;
use labkeeper_machine::{ReconcileOutcome, TakeoverReport};
use labkeeper_model::site::{DeviceSpec, FencingLevel, SiteSpec};
use labkeeper_model::{Name, TagPath, Timestamp, Value};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// How long the report waits for unresponsive devices. It allows for three attempts with the
/// default timeout.
pub const REPORT_AFTER: Duration = Duration::from_secs(3);

/// The progress of one device in a takeover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// No connection yet.
    Connecting,
    /// Connected; the epoch is being claimed at the device's fence.
    Claiming,
    /// Waiting for the first complete reading.
    Reading,
    /// The policy writes are in progress.
    Reconciling,
    /// Commands are executed.
    Enabled,
}

impl Stage {
    /// Returns the name under which the stage is displayed.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Connecting => "connecting",
            Self::Claiming => "claiming",
            Self::Reading => "reading",
            Self::Reconciling => "reconciling",
            Self::Enabled => "enabled",
        }
    }
}

/// What a bus has achieved with one device.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    pub is_connected: bool,
    pub is_claimed: bool,
    /// Whether it has the readings that the takeover policies need.
    pub is_read: bool,
}

/// An action for the caller to execute.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// Write a value that a takeover policy requires, provided that the lease still permits writes.
    /// Pass the result to [`Takeover::handle_written`].
    Write {
        device: Name,
        tag: TagPath,
        /// The value, in the tag's unit.
        value: Value,
    },
    /// Report the outcomes for these setpoints.
    Reconciled(Vec<(TagPath, ReconcileOutcome)>),
    /// Start to execute the device's commands.
    Enabled { device: Name },
    /// Report the takeover.
    Completed(TakeoverReport),
}

/// The state machine of one ownership of one segment.
#[derive(Clone, Debug)]
pub struct Takeover {
    devices: BTreeMap<Name, Device>,
    /// The number of devices that are not enabled. It saves a scan whenever one is enabled.
    waiting: usize,
    /// When to report without the missing devices; `None` once the takeover has been reported.
    report_at: Option<Moment>,
    /// When the first device was connected, and when a device was most recently read and enabled.
    connected: Option<Timestamp>,
    read: Option<Timestamp>,
    enabled: Option<Timestamp>,
    /// The pending events. There are at most four per device, plus one per policy write. The caller
    /// drains them after each call.
    events: VecDeque<Event>,
}

#[derive(Clone, Debug)]
struct Device {
    stage: Stage,
    needs_claim: bool,
    /// The decisions whose write has no result yet, each with its value.
    writing: BTreeMap<TagPath, (ReconcileOutcome, Value)>,
    settled: Vec<(TagPath, ReconcileOutcome)>,
}

impl Device {
    /// Read the stage only through this method, so that a test can count the visits of devices.
    fn stage(&self) -> Stage {
        #[cfg(test)]
        tests::count_visit();

        self.stage
    }
}

impl Takeover {
    /// Starts the takeover of a segment whose grant was applied on this node at `now`. It covers
    /// the devices that are controlled.
    pub fn new(
        site: &SiteSpec,
        segment: &str,
        is_controlled: fn(&DeviceSpec) -> bool,
        at: Timestamp,
        now: Moment,
    ) -> Self {
        let segment_devices = site
            .devices
            .iter()
            .filter(|(_, device)| device.segment.as_str() == segment && is_controlled(device));
        let new_device = |needs_claim| Device {
            stage: Stage::Connecting,
            needs_claim,
            writing: BTreeMap::new(),
            settled: vec![],
        };
        let devices: BTreeMap<Name, Device> = segment_devices
            .map(|(name, device)| {
                (
                    name.clone(),
                    new_device(device.fencing.level() == FencingLevel::F5),
                )
            })
            .collect();

        let report_at = Some(now.saturating_add(REPORT_AFTER));
        let mut takeover = Self {
            waiting: devices.len(),
            devices,
            report_at,
            connected: None,
            read: None,
            enabled: None,
            events: VecDeque::new(),
        };

        // No device will ever report progress, so the takeover is complete at once.
        if takeover.devices.is_empty() {
            takeover.connected = Some(at);
            takeover.read = Some(at);
            takeover.enabled = Some(at);
            takeover.report();
        }
        takeover
    }

    /// Changes to the devices of `next`, which is a new takeover for a new configuration. A device
    /// that `continues` keeps its stage, so its takeover policy is not applied again. The takeover
    /// is still reported only once.
    pub fn reconfigure(&mut self, mut next: Self, continues: impl Fn(&Name) -> bool) {
        self.devices.retain(|name, _| continues(name));
        next.devices.append(&mut self.devices);
        self.devices = next.devices;
        self.connected = self.connected.or(next.connected);
        self.read = self.read.or(next.read);
        self.enabled = self.enabled.or(next.enabled);

        // The new configuration may have removed the last device for which the report was waiting.
        self.waiting = self
            .stages()
            .filter(|(_, stage)| *stage != Stage::Enabled)
            .count();
        if self.waiting == 0 {
            self.report();
        }
    }

    /// Returns a device's stage, or `None` if the device does not belong to the segment.
    pub fn stage(&self, device: &str) -> Option<Stage> {
        self.devices.get(device).map(Device::stage)
    }

    /// Returns the stage of each device.
    pub fn stages(&self) -> impl Iterator<Item = (&Name, Stage)> {
        self.devices
            .iter()
            .map(|(name, device)| (name, device.stage()))
    }

    /// Returns whether a device's commands may be executed.
    pub fn is_enabled(&self, device: &str) -> bool {
        self.stage(device) == Some(Stage::Enabled)
    }

    /// Records the progress of some devices, and returns those that are ready for
    /// [`Takeover::handle_read`]. Every device causes a call, so the work of a call must not grow
    /// with the segment.
    pub fn handle_progress<'d>(
        &mut self,
        devices: impl Iterator<Item = &'d Name>,
        progress_of: impl Fn(&Name) -> Option<Progress>,
        at: Timestamp,
    ) -> Vec<&'d Name> {
        let mut read = vec![];
        for device in devices {
            let stage = self.stage(device.as_str());
            if stage.is_none_or(|stage| stage >= Stage::Reconciling) {
                continue;
            }
            let Some(progress) = progress_of(device) else {
                continue;
            };

            if progress.is_connected {
                self.handle_connected(device, at);
            }
            if progress.is_claimed {
                self.handle_claimed(device, at);
            }
            if progress.is_read {
                read.push(device);
            }
        }
        read
    }

    /// Records that a device has been connected.
    pub fn handle_connected(&mut self, device: &Name, at: Timestamp) {
        let Some(device) = self
            .devices
            .get_mut(device)
            .filter(|device| device.stage() == Stage::Connecting)
        else {
            return;
        };
        device.stage = if device.needs_claim {
            Stage::Claiming
        } else {
            Stage::Reading
        };
        self.connected.get_or_insert(at);
    }

    /// Records that a device's fence has accepted this ownership's epoch.
    pub fn handle_claimed(&mut self, device: &Name, at: Timestamp) {
        self.handle_connected(device, at);
        if let Some(device) = self
            .devices
            .get_mut(device)
            .filter(|device| device.stage() == Stage::Claiming)
        {
            device.stage = Stage::Reading;
        }
    }

    /// Records the first complete reading of a device, with the decisions about its setpoints
    /// ([`crate::reconcile::reconcile_device`]).
    pub fn handle_read(
        &mut self,
        device: &Name,
        decisions: Vec<(TagPath, Decision)>,
        at: Timestamp,
    ) {
        self.handle_claimed(device, at);
        // Only the first reading counts. A later one must not apply the policies again.
        let Some(state) = self
            .devices
            .get_mut(device)
            .filter(|device| device.stage() == Stage::Reading)
        else {
            return;
        };

        state.stage = Stage::Reconciling;
        self.read = self.read.max(Some(at));

        for (tag, Decision { outcome, write }) in decisions {
            match write {
                None => state.settled.push((tag, outcome)),
                Some(value) => {
                    self.events.push_back(Event::Write {
                        device: device.clone(),
                        tag: tag.clone(),
                        value: value.clone(),
                    });
                    state.writing.insert(tag, (outcome, value));
                }
            }
        }
        self.enable_if_settled(device, at);
    }

    /// Records the result of a policy write. After a write that failed or may have failed, the
    /// device is assumed to still have the value that was read. The setpoint is then reported as
    /// drifted, and later readings show the device's actual value.
    pub fn handle_written(
        &mut self,
        device: &Name,
        tag: &TagPath,
        is_written: bool,
        at: Timestamp,
    ) {
        let Some(state) = self.devices.get_mut(device) else {
            return;
        };
        let Some((outcome, value)) = state.writing.remove(tag) else {
            return;
        };

        let outcome = match outcome.actual() {
            Some(actual) if !is_written => ReconcileOutcome::Adopted {
                actual: actual.clone(),
            },
            // Only a safe value is written to a tag without a reading.
            None if is_written => ReconcileOutcome::DrivenSafe { actual: value },
            _ => outcome,
        };

        state.settled.push((tag.clone(), outcome));
        self.enable_if_settled(device, at);
    }

    /// Returns when [`Takeover::handle_timeout`] is next due, and why.
    pub fn poll_timeout(&self) -> Option<(Moment, &'static str)> {
        self.report_at.map(|at| {
            (
                at,
                "report the takeover without the devices that do not respond",
            )
        })
    }

    /// Reports the takeover if [`REPORT_AFTER`] has passed and at least one device is enabled.
    pub fn handle_timeout(&mut self, now: Moment) {
        let Some(at) = self.report_at.filter(|at| now >= *at) else {
            return;
        };

        if self.enabled.is_some() {
            self.report();
        } else {
            // Check again after the same interval. A device that is enabled in the meantime is
            // included then.
            self.report_at = Some(at.max(now).saturating_add(REPORT_AFTER));
        }
    }

    /// Returns the next action, if any.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn enable_if_settled(&mut self, name: &Name, at: Timestamp) {
        let Some(device) = self.devices.get_mut(name) else {
            return;
        };
        // A command that started before a policy write has its result could be overwritten by it.
        if device.stage() != Stage::Reconciling || !device.writing.is_empty() {
            return;
        }

        device.stage = Stage::Enabled;
        self.enabled = self.enabled.max(Some(at));

        let outcomes = std::mem::take(&mut device.settled);
        if !outcomes.is_empty() {
            self.events.push_back(Event::Reconciled(outcomes));
        }
        self.events.push_back(Event::Enabled {
            device: name.clone(),
        });

        self.waiting -= 1;
        if self.waiting == 0 {
            self.report();
        }
    }

    fn report(&mut self) {
        let (Some(connected), Some(read), Some(enabled)) =
            (self.connected, self.read, self.enabled)
        else {
            return;
        };
        // The takeover is reported only once.
        if self.report_at.is_none() {
            return;
        }
        self.report_at = None;

        // A site has at most 100,000 tags, so it has at most that many devices.
        let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let reached = self
            .devices
            .values()
            .filter(|device| device.stage() == Stage::Enabled)
            .count();
        let devices_reached = count(reached);
        let devices = count(self.devices.len());

        self.events.push_back(Event::Completed(TakeoverReport {
            connected,
            read,
            enabled,
            devices_reached,
            devices,
        }));
    }
}

#[cfg(test)]
#[path = "takeover_tests.rs"]
mod tests;
