//! Distinguishes a request that a device ignores from a device that does not respond.
//!
//! ```text
//!   working ── times out ──► suspected ── the device answers another request ── times out ──► ignored
//!                     all tags are bad                                                 only its tags are bad
//! ```
//!
//! A suspected request is sent only after the device has answered another one. If the poll provides
//! no such answer, the bus reads a single tag. That check takes the place of a retry, so a dead
//! device is offline after the usual number of timeouts.

use super::task::BusLoop;
use super::timer::now;
use crate::driver::DriverError;
use labkeeper_model::BadReason;
use std::time::Duration;

/// The pause between a successful check and the poll of a recovered device. Some meters ignore a
/// request that directly follows another.
const PAUSE_AFTER_CHECK: Duration = Duration::from_millis(200);

/// The evidence that one device responds.
#[derive(Default)]
pub(super) struct ResponseCheck {
    /// Whether the device has answered a read since its last failure.
    pub(super) has_responded: bool,
    /// The tag of the last check, if that succeeded.
    tag: Option<usize>,
    failures: usize,
}

impl BusLoop {
    /// Returns whether the device ignores the request of this tag, even if it covers no other
    /// address.
    pub(super) fn is_ignored(&self, device: usize, tag: usize) -> bool {
        self.groups
            .iter()
            .any(|group| group.device == device && group.ignored_tags.contains(&tag))
    }

    /// Reads a single tag in place of a poll's step, if the step needs evidence that the device
    /// responds. Returns whether it did.
    pub(super) async fn check_response(&mut self, group: usize, step: usize) -> bool {
        let device = self.groups[group].device;
        if self.devices[device].check.has_responded || !self.groups[group].is_suspected(step) {
            return false;
        }

        let Some(tag) = self.devices[device]
            .check
            .tag
            .take()
            .or_else(|| self.choose_tag(device))
        else {
            return false;
        };

        let was_failing = self.scheduler.is_failing(device);
        let has_failed = self.confirm_held().await.is_err()
            || self
                .request_tag(device, tag)
                .await
                .is_err_and(|error| !error.device_responded());
        if has_failed {
            self.devices[device].check.failures += 1;
            return true;
        }

        self.devices[device].check = ResponseCheck {
            has_responded: true,
            tag: Some(tag),
            failures: 0,
        };
        for poll_group in &mut self.groups {
            if poll_group.device == device {
                poll_group.record_response_for(tag);
            }
        }

        if was_failing {
            self.scheduler
                .restart_poll(group, now() + PAUSE_AFTER_CHECK);
        }
        true
    }

    /// Returns another tag after each failed check, or `None` if only one request is possible.
    /// Ignored tags get every second check, because they may be the only ones that work in the
    /// device's new mode.
    fn choose_tag(&self, device: usize) -> Option<usize> {
        let groups = self.groups.iter().filter(|group| group.device == device);
        let steps = groups.flat_map(|group| {
            (0..).map_while(move |step| Some((group.request(step)?, group.is_suspected(step))))
        });
        let mut steps: Vec<_> = steps.collect();
        if matches!(steps[..], [(only, _)] if self.driver.narrow(device, only).is_none()) {
            return None;
        }

        steps.sort_by_key(|(_, is_suspected)| *is_suspected);
        let tags = steps
            .iter()
            .flat_map(|(request, _)| request.tags.iter().copied());
        let (ignored, others): (Vec<usize>, Vec<usize>) =
            tags.partition(|tag| self.is_ignored(device, *tag));
        let lists: Vec<_> = [others, ignored]
            .into_iter()
            .filter(|list| !list.is_empty())
            .collect();

        let failures = self.devices[device].check.failures;
        let list = &lists[failures.checked_rem(lists.len())?];
        let turn = failures / lists.len() % list.len();
        // Missing addresses are usually adjacent, so the checks alternate between the two ends.
        let index = if turn.is_multiple_of(2) {
            turn / 2
        } else {
            list.len() - 1 - turn / 2
        };
        Some(list[index])
    }

    /// Handles a poll request without a valid response. Returns `true` if only the tags of that
    /// request have failed.
    pub(super) fn isolate_timeout(
        &mut self,
        group: usize,
        step: usize,
        error: &DriverError,
    ) -> bool {
        let poll_group = &mut self.groups[group];
        let device = poll_group.device;
        if error.reason() != BadReason::Timeout || !self.driver.may_have_ignored_read(device) {
            return false;
        }

        // A response is evidence for one timeout only.
        let has_responded = std::mem::take(&mut self.devices[device].check.has_responded);
        if !has_responded || !poll_group.is_suspected(step) {
            poll_group.record_timeout(step);
            return false;
        }

        let error = DriverError::timeout(format!(
            "the device responds, but not to this request: {error}"
        ));
        let tags = poll_group
            .request(step)
            .into_iter()
            .flat_map(|request| &request.tags)
            .copied();
        self.shared
            .last_values
            .lock()
            .report_failure(device, tags, &error);

        let free_at = self.driver.quiet_until().into_iter().fold(now(), Ord::max);
        let steps = poll_group.record_ignored(
            &*self.driver,
            step,
            &error,
            self.devices[device].timeout,
            free_at,
        );

        self.scheduler
            .set_request_count(group, poll_group.step_count());
        for _ in 0..steps {
            self.scheduler.advance(group, true);
        }

        if !self.driver.is_connected() {
            self.scheduler.record_disconnect(now());
        }
        self.count_error(device, &error);
        true
    }
}
