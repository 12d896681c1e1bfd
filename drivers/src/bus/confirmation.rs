//! Holds readings back until the driver has confirmed that their responses belonged to their
//! requests.
//!
//! A confirmation costs one request, so it usually covers a whole poll. It comes earlier in these
//! cases:
//!
//! | when | why |
//! |---|---|
//! | before a command or a heartbeat | an earlier reading must not be reported after the readback of a write |
//! | before a request to another device | the confirmation must follow the reads directly |
//! | after a response that cannot be decoded | the driver resynchronizes next, which would hide a surplus line |
//! | before a request that failed last time | a second failure must not delay or discard the readings of other tags |
//! | when the oldest reading has waited for [`HOLD_MAX`] | alarms and interlocks need the readings |

use super::task::BusLoop;
use super::timer::now;
use crate::driver::{DriverError, Reading};
use labkeeper_model::{BadReason, Quality, Timestamp};
use std::time::{Duration, Instant};

/// The age at which readings are confirmed although their poll has not ended. It is a tenth of an
/// interlock's default `max_age`. An instrument that needs 50 ms for a query then spends a tenth of
/// its time on confirmations.
const HOLD_MAX: Duration = Duration::from_millis(500);

/// The readings of one response that has not been confirmed yet.
pub(super) struct HeldResponse {
    device: usize,
    tags: Vec<usize>,
    readings: Vec<Reading>,
    /// The timestamp of the samples.
    time: Timestamp,
    received_at: Instant,
}

impl BusLoop {
    /// Reports the readings of a poll's step, or holds them if they need a confirmation. Returns
    /// whether the confirmation is due.
    pub(super) fn report_or_hold(
        &mut self,
        group: usize,
        step: usize,
        readings: Vec<Reading>,
    ) -> bool {
        let device = self.groups[group].device;
        let time = self.shared.clock.now();
        let Some(request) = self.groups[group].request(step) else {
            return false;
        };

        let is_undecodable = readings
            .iter()
            .any(|reading| matches!(reading, Reading::Bad(BadReason::Protocol, _)));
        if self.needs_confirmation(device, &readings) {
            self.held.push(HeldResponse {
                device,
                tags: request.tags.clone(),
                readings,
                time,
                received_at: now(),
            });
        } else {
            self.shared
                .last_values
                .lock()
                .report_readings(device, &request.tags, readings, time);
        }

        self.held.first().is_some_and(|oldest| {
            is_undecodable || now().saturating_duration_since(oldest.received_at) >= HOLD_MAX
        })
    }

    /// Returns whether the readings of a response count only after a confirmation. A response
    /// without any value needs none.
    pub(super) fn needs_confirmation(&self, device: usize, readings: &[Reading]) -> bool {
        self.driver.needs_confirmation(device)
            && readings
                .iter()
                .any(|reading| !matches!(reading, Reading::Bad(..)))
    }

    /// Returns whether the held readings must be confirmed before this step of a poll.
    pub(super) fn must_confirm_before(&self, group: usize, step: usize) -> bool {
        let poll_group = &self.groups[group];
        let Some(oldest) = self.held.first() else {
            return false;
        };

        let has_failed = |tag: &usize| {
            let quality = self
                .shared
                .last_values
                .lock()
                .last(poll_group.device, *tag)
                .quality;
            matches!(
                quality,
                Quality::Bad(BadReason::Protocol | BadReason::Timeout | BadReason::DeviceError)
            )
        };

        oldest.device != poll_group.device
            || poll_group
                .request(step)
                .is_some_and(|request| request.tags.iter().any(has_failed))
    }

    /// Confirms and reports the held readings, if there are any. A failure discards them, and is
    /// recorded as a failure of their device.
    pub(super) async fn confirm_held(&mut self) -> Result<(), DriverError> {
        let Some(device) = self.held.first().map(|oldest| oldest.device) else {
            return Ok(());
        };

        let started = self.line_free_at();
        if let Err(error) = self.driver.confirm_reads(device).await {
            self.on_device_failed(device, &error, started);
            return Err(error);
        }

        for response in std::mem::take(&mut self.held) {
            let mut last_values = self.shared.last_values.lock();
            last_values.report_readings(device, &response.tags, response.readings, response.time);
        }
        Ok(())
    }
}
