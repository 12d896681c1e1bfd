//! Follows a stop that the device has accepted. It is repeated for a move that starts late, and
//! waits for a driver that reports rest.

use super::runner::Runner;
use crate::segment::Segment;
use labkeeper_drivers::bus::BusHandle;
use labkeeper_drivers::capabilities;
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_model::{CommandState, ErrorCode, Name, TagPath, Timestamp, Value};
use labkeeper_ownership::arrival::{Motion, START_DELAY_MAX};
use labkeeper_ownership::job::{Event, current_value};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause between two checks. It is below the delay that a user notices.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How often a stop looks for a move that starts late. Such a move then lasts a quarter of a
/// second.
const LATE_CHECKS: u32 = 4;
/// How long a stop waits for rest. The device's other commands wait behind it, and this is their
/// default deadline.
const SETTLE_MAX: Duration = Duration::from_secs(10);

/// Returns whether a tag without `done` may still be moving. Its driver gives no current readback
/// until the value is final.
pub(crate) async fn is_settling(segment: &Segment, tag: &TagPath) -> bool {
    let Some((handle, device, readback)) = settling_readback(segment, tag) else {
        return false;
    };

    let reading = handle.read_priority(&device, &readback).await;
    !reading.is_ok_and(|sample| current_value(&sample).is_some())
}

/// Returns the bus, the device and the tag whose reading shows that `tag` has settled. Returns
/// `None` if no reading shows that.
fn settling_readback(segment: &Segment, tag: &TagPath) -> Option<(BusHandle, Name, Name)> {
    let (device, spec) = segment.site.tag(tag)?;
    if spec.done.is_some() || !capabilities(device).confirms_final_value {
        return None;
    }

    let readback = match Name::new(tag.tag()) {
        Ok(own) if spec.access.is_readable() => own,
        _ => spec.verify.as_ref()?.readback.clone(),
    };
    let name = Name::new(tag.device()).ok()?;
    Some((segment.bus_of(&name)?.clone(), name, readback))
}

/// Returns whether a tag's unverified setpoint was sent so recently that the device may not show
/// its move yet.
pub fn may_start_late(machine: &Machine, tag: &TagPath) -> bool {
    let setpoint = machine
        .setpoint(tag)
        .filter(|setpoint| setpoint.state != CommandState::Verified);
    let Some(record) = setpoint.and_then(|setpoint| machine.command(&setpoint.command_id)) else {
        return false;
    };

    let sent = record
        .steps
        .iter()
        .find(|(state, _)| *state == CommandState::Written)
        .or(record.steps.last());
    sent.is_some_and(|(_, at)| clock::now().saturating_since(*at) < START_DELAY_MAX)
}

impl Runner {
    /// Repeats a stop that closely follows a setpoint. A controller may drop a stop that arrives
    /// before its move has started.
    async fn stop_late_moves(&self, value: &Value) {
        let mut tags = self.segment.site.stopped_by(&self.record.tag);
        self.segment.context.cluster.read(|machine| {
            tags.retain(|tag| tag.device() == self.device.as_str() && may_start_late(machine, tag))
        });

        for _ in 0..LATE_CHECKS {
            if tags.is_empty() || !self.should_continue() {
                return;
            }

            sleep(START_DELAY_MAX / LATE_CHECKS).await;
            if self.may_move(&tags).await {
                // The outcome is that of the first stop. Readings decide whether the device is at
                // rest.
                let condition = self.write_condition(value.clone(), |_, _| true);
                let _ = self
                    .handle
                    .write_priority(&self.device, &self.tag, value.clone(), None, condition)
                    .await;
                self.notify_stopped_outputs();
            }
        }
    }

    /// Returns `false` only if the `done` tag of each of `tags` reports rest.
    async fn may_move(&self, tags: &[TagPath]) -> bool {
        for tag in tags {
            let Some((device, spec)) = self.segment.site.tag(tag) else {
                return true;
            };
            let Some(done) = &spec.done else {
                return true;
            };

            let reading = self
                .handle
                .read_priority(&self.device, &done.tag)
                .await
                .map_err(|error| error.to_string());
            if Motion::of_done(done, device, reading) != Motion::AtRest {
                return true;
            }
        }
        false
    }

    /// Returns the outcome of a stop that the device has accepted at time `at`. It waits at most
    /// until the command's deadline.
    pub(super) async fn settle_stop(&self, at: Timestamp) -> Event {
        let until =
            Instant::now() + SETTLE_MAX.min(self.current_record().deadline.saturating_since(at));
        if let Some(value) = &self.record.accepted {
            self.stop_late_moves(value).await;
        }

        for tag in self.segment.site.stopped_by(&self.record.tag) {
            while is_settling(&self.segment, &tag).await {
                if Instant::now() >= until || !self.should_continue() {
                    return Event::Refused(
                        ErrorCode::NotStopped,
                        format!("the device has accepted the stop, but {tag} is not at rest"),
                    );
                }
                sleep(CHECK_INTERVAL).await;
            }
        }
        Event::Written(at)
    }
}
