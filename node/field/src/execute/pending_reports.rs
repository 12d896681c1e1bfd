//! Delays the reports of a confirmed write until its first readback, so that they share a log entry
//! with the outcome (ADR 0072).

use futures::future::join;
use labkeeper_drivers::capabilities;
use labkeeper_machine::log_command::CommandReport;
use labkeeper_model::TagPath;
use labkeeper_model::site::{OnLeaseLoss, SiteSpec};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The longest delay. It is about one commit on a slow disk. During a longer read, a separate entry
/// does not delay the outcome.
const DELAY_MAX: Duration = Duration::from_millis(20);

/// Returns whether the reports of a write may wait. They may not if a safe value or a stop can
/// follow the write, because the next owner recognizes those only for a setpoint that was reported
/// as sent. A move with a `done` tag outlasts its first readback.
pub(super) fn may_delay(site: &SiteSpec, tag: &TagPath) -> bool {
    let Some((device, spec)) = site.tag(tag) else {
        return false;
    };
    // The first readback of such a device can fail the command. A client that waits only for
    // `written` would then always get that failure.
    if capabilities(device).confirms_final_value {
        return false;
    }

    let has_interlock = site
        .interlocks
        .values()
        .any(|interlock| interlock.tags.contains(tag));
    let may_be_forced = has_interlock || device.on_lease_loss == OnLeaseLoss::Safe;
    !may_be_forced && spec.done.is_none() && site.stop_action(tag).is_none()
}

/// The reports of one job that are not queued yet. They are also queued if the job is aborted.
pub(super) struct PendingReports<'a> {
    queue: &'a mpsc::Sender<Vec<CommandReport>>,
    reports: Vec<CommandReport>,
}

impl<'a> PendingReports<'a> {
    pub(super) const fn new(queue: &'a mpsc::Sender<Vec<CommandReport>>) -> Self {
        Self {
            queue,
            reports: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, report: CommandReport) {
        self.reports.push(report);
    }

    /// Queues the reports as one group. Returns `false` if the queue is closed because the node is
    /// stopping.
    pub(super) async fn flush(&mut self) -> bool {
        if !self.reports.is_empty() {
            let Ok(permit) = self.queue.reserve().await else {
                return false;
            };
            permit.send(std::mem::take(&mut self.reports));
        }
        true
    }

    /// Completes `read`, and queues the reports meanwhile if it takes longer than [`DELAY_MAX`].
    pub(super) async fn delay_during<T>(&mut self, mut read: impl Future<Output = T> + Unpin) -> T {
        if !self.reports.is_empty()
            && let Ok(result) = timeout(DELAY_MAX, &mut read).await
        {
            return result;
        }

        let (result, _) = join(read, self.flush()).await;
        result
    }
}

impl Drop for PendingReports<'_> {
    fn drop(&mut self) {
        if !self.reports.is_empty() {
            // If the queue is full, the command's next job recovers the outcome by reading the
            // device.
            let _ = self.queue.try_send(std::mem::take(&mut self.reports));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::{DeviceSpec, DriverKind, InterlockSpec, TagSpec};
    use labkeeper_model::{CommandId, CommandState, Epoch, Name, Timestamp};
    use std::pin::pin;
    use tokio::time::sleep;

    fn report(state: CommandState) -> CommandReport {
        let id = CommandId([1; 16]);
        let epoch = Epoch(1);
        let time = Timestamp(0);
        CommandReport {
            id,
            epoch,
            state,
            time,
            error: None,
            probe_before: None,
            output: String::new(),
            assignments: vec![],
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_quick_readback_shares_a_group_with_the_write() {
        for (read_time, group_sizes) in [(DELAY_MAX / 2, vec![2]), (DELAY_MAX * 2, vec![1, 1])] {
            let (sender, mut queue) = mpsc::channel(4);
            let mut pending = PendingReports::new(&sender);
            pending.push(report(CommandState::Written));
            pending.delay_during(pin!(sleep(read_time))).await;
            pending.push(report(CommandState::Verified));
            assert!(pending.flush().await);
            let sizes: Vec<usize> = std::iter::from_fn(|| queue.try_recv().ok())
                .map(|group| group.len())
                .collect();
            assert_eq!(sizes, group_sizes);
        }
    }

    #[test]
    fn write_that_may_be_overridden_is_reported_at_once() {
        let name = |text: &str| Name::new(text).expect("a name");
        let path = |tag: &str| TagPath::new(&name("hall"), &name("plc"), &name(tag));
        let axis = TagSpec {
            stop: Some(name("halt")),
            ..TagSpec::default()
        };
        let tags = [
            (name("plain"), TagSpec::default()),
            (name("valve"), TagSpec::default()),
            (name("axis"), axis),
        ]
        .into();
        let device = DeviceSpec {
            segment: name("hall"),
            tags,
            ..DeviceSpec::default()
        };
        let interlocks = [(
            name("door"),
            InterlockSpec {
                tags: vec![path("valve")],
                ..InterlockSpec::default()
            },
        )]
        .into();
        let mut site = SiteSpec {
            devices: [(name("plc"), device.clone())].into(),
            interlocks,
            ..SiteSpec::default()
        };
        assert_eq!(
            ["plain", "valve", "axis"].map(|tag| may_delay(&site, &path(tag))),
            [true, false, false]
        );
        site.devices.insert(
            name("plc"),
            DeviceSpec {
                driver: DriverKind::Secop,
                ..device.clone()
            },
        );
        assert!(!may_delay(&site, &path("plain")));
        site.devices.insert(
            name("plc"),
            DeviceSpec {
                on_lease_loss: OnLeaseLoss::Safe,
                ..device
            },
        );
        assert!(!may_delay(&site, &path("plain")));
    }

    #[test]
    fn aborted_job_still_reports_its_write() {
        let (sender, mut queue) = mpsc::channel(4);
        PendingReports::new(&sender).push(report(CommandState::Written));
        assert_eq!(
            queue.try_recv().expect("a group")[0].state,
            CommandState::Written
        );
    }
}
