//! Keeps a ramp, a restore or a program from writing after a device has restarted too quickly for a
//! communication fault (ADR 0062).
//!
//! After an interruption, the ramp's position and the values that the work needs are read before
//! the next write. Only the owner knows the last step of a ramp, so it pauses that ramp itself. The
//! leader checks all other values.

use super::runner::{Runner, WAITS_AFTER_OUTAGE};
use labkeeper_machine::outage::Work;
use labkeeper_model::{Name, Value};
use labkeeper_ownership::job::{Event, current_value};

/// Where a ramp has left its device.
#[derive(Clone)]
pub(super) struct RampPosition {
    /// The tag from which the position is read.
    tag: Name,
    /// The last reading, or the last confirmed step.
    confirmed: f64,
    /// The last step that may have reached the device; `None` before the first one.
    sent: Option<f64>,
    /// How far the last poll was from the step before it. A device may round a value, or report one
    /// that is still moving.
    lag: f64,
    /// The number of the device's interruptions at the last reading.
    interruptions: u64,
}

impl RampPosition {
    fn allows(&self, reading: f64, tolerance: f64) -> bool {
        let (sent, margin) = (self.sent.unwrap_or(self.confirmed), tolerance + self.lag);
        (self.confirmed.min(sent) - margin..=self.confirmed.max(sent) + margin).contains(&reading)
    }
}

impl Runner {
    /// Checks the interrupted devices before a write. Returns whether the command belongs to work
    /// that needs this check.
    ///
    /// # Errors
    /// Returns the reason why the write must wait.
    pub(super) async fn check_restarts(&self) -> Result<bool, String> {
        let position = self.position.lock().clone();
        if let Some(position) = &position
            && position.interruptions != self.handle.interruptions(&self.device)
            && let Event::Read(reading) = self.read_position(Some(&position.tag)).await
        {
            let sample = reading?;
            current_value(&sample).ok_or_else(|| sample.quality.to_string())?;
        }
        let sender = self
            .segment
            .context
            .cluster
            .read(|machine| machine.sender_to_check(&self.record));
        if let Some(sender) = &sender {
            let segment = self.segment.current();
            segment.restarts.read_interrupted(&segment, sender).await?;
        }
        let is_work = position.is_some() || sender.is_some();
        if is_work && self.segment.restarts.has_pending_request() {
            Err(WAITS_AFTER_OUTAGE.into())
        } else {
            Ok(is_work)
        }
    }

    /// Reads the position of a ramp. The read fails once if the device has lost the position, so
    /// that no step builds on the old one.
    pub(super) async fn read_position(&self, tag: Option<&Name>) -> Event {
        let event = self.read(tag).await;
        let (Event::Read(Ok(sample)), Some(tag)) = (&event, tag) else {
            return event;
        };
        let Some((value, reading)) =
            current_value(sample).and_then(|value| Some((value, value.as_f64()?)))
        else {
            return event;
        };
        let interruptions = self.handle.interruptions(&self.device);
        let previous = self.position.lock().take();
        let spec = self
            .segment
            .site
            .tag(&self.record.tag)
            .map(|(_, spec)| spec);
        let tolerance = spec
            .and_then(|spec| spec.verification(&self.tag, value))
            .map_or(0.0, |verify| verify.tolerance);
        if let Some(last) = &previous
            && last.interruptions != interruptions
            && !last.allows(reading, tolerance)
        {
            let problem = format!(
                "{} was {value} after an interruption, but its ramp had reached {}",
                self.record.tag, last.confirmed
            );
            // A separate readback can lag by any amount, so it does not show where the ramp was.
            if last.sent.is_some() && *tag == self.tag {
                self.pause_ramp(value, tolerance, problem.clone());
            }
            return Event::Read(Err(problem));
        }
        let (sent, lag) = previous.map_or((None, 0.0), |last| (last.sent, last.lag));
        *self.position.lock() = Some(RampPosition {
            tag: tag.clone(),
            confirmed: reading,
            sent,
            lag,
            interruptions,
        });
        event
    }

    /// Pauses the ramp and the work that has sent it, unless the device is at the target, or a safe
    /// value ends the ramp anyway.
    fn pause_ramp(&self, reading: &Value, tolerance: f64, problem: String) {
        let Some(target) = &self.record.accepted else {
            return;
        };
        if reading.within(target, tolerance)
            || matches!(self.interlock_event(target), Some(Event::Refused(..)))
        {
            return;
        }
        let ramp = Work::Ramp(self.record.tag.clone());
        let work = self.segment.context.cluster.read(|machine| {
            let can_pause = machine
                .work_using(|tag| *tag == self.record.tag)
                .contains(&ramp);
            can_pause.then(|| machine.sender_to_check(&self.record).unwrap_or(ramp))
        });
        if let Some(work) = work.filter(|_| self.is_owned()) {
            self.segment
                .restarts
                .request_check(&self.segment, work, problem);
        }
    }

    /// Measures how closely the device follows the ramp, if it was polled since the last step.
    pub(super) fn measure_lag(&self) {
        let mut position = self.position.lock();
        if let Some(position) = position.as_mut()
            && let Some((polled, false)) = self
                .handle
                .last_reading(self.device.as_str(), position.tag.as_str())
            && let Some(reading) = current_value(&polled.sample).and_then(Value::as_f64)
            && position.interruptions == self.handle.interruptions(&self.device)
        {
            position.lag = (reading - position.confirmed).abs();
        }
    }

    /// Records the outcome of a step.
    pub(super) fn record_step(&self, step: &Value, outcome: &Event) {
        let mut position = self.position.lock();
        let Some((position, step)) = position.as_mut().zip(step.as_f64()) else {
            return;
        };
        match outcome {
            Event::Written(_) => (position.confirmed, position.sent) = (step, Some(step)),
            Event::MayHaveReached(_) | Event::Faulted(_) => position.sent = Some(step),
            _ => {}
        }
    }

    /// Forgets the position of a ramp that waits for a user, who may resume it from any value.
    pub(super) fn forget_paused_position(&self) {
        if self
            .segment
            .context
            .cluster
            .read(|machine| machine.is_paused_by_outage(&Work::Ramp(self.record.tag.clone())))
        {
            *self.position.lock() = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_may_lag_or_have_an_unconfirmed_step() {
        let position = RampPosition {
            tag: Name::new("t").expect("a name"),
            confirmed: 10.0,
            sent: Some(12.0),
            lag: 1.0,
            interruptions: 0,
        };
        assert_eq!(
            [0.0, 8.0, 8.5, 12.0, 14.0].map(|reading| position.allows(reading, 0.5)),
            [false, false, true, true, false]
        );
    }
}
