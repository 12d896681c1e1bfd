//! Confirms the stop of a tag without `done`, if its driver knows by itself whether the device is at rest.

use super::runner::Runner;
use crate::segment::Segment;
use labkeeper_drivers::capabilities;
use labkeeper_host::clock;
use labkeeper_model::{ErrorCode, Name, TagPath, Timestamp};
use labkeeper_ownership::job::{Event, current_value};
use std::time::Duration;
use tokio::time::sleep;

/// The pause between two checks. It is below the delay that a user notices.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Returns whether such a tag may still be moving. Its driver gives no current readback until the value is final.
pub(crate) async fn is_settling(segment: &Segment, tag: &TagPath) -> bool {
    let find = || {
        let (device, spec) = segment.site.tag(tag)?;
        let own = Name::new(tag.tag()).ok().filter(|_| spec.access.is_readable());
        let readback = own.or_else(|| Some(spec.verify.as_ref()?.readback.clone()))?;
        let name = Name::new(tag.device()).ok().filter(|_| spec.done.is_none() && capabilities(device).confirms_final_value)?;
        Some((segment.bus_of(&name)?.clone(), name, readback))
    };
    let Some((handle, device, readback)) = find() else { return false };
    !handle.read_priority(&device, &readback).await.is_ok_and(|sample| current_value(&sample).is_some())
}

impl Runner {
    /// Returns the outcome of a stop that the device has accepted at time `at`. It waits at most until the command's deadline.
    pub(super) async fn settle_stop(&self, at: Timestamp) -> Event {
        for tag in self.segment.site.stopped_by(&self.record.tag) {
            while is_settling(&self.segment, &tag).await {
                if clock::now() >= self.record.deadline || !self.should_continue() {
                    return Event::Refused(ErrorCode::NotStopped, format!("the device has accepted the stop, but {tag} is not at rest"));
                }
                sleep(CHECK_INTERVAL).await;
            }
        }
        Event::Written(at)
    }
}
