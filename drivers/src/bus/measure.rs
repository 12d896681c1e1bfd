//! Measurements: reads that a client requests, outside the poll schedule.
//!
//! ```text
//!   callers ──► waiting jobs ──all jobs of one device──► measurement ──one request per step──► driver ──► sink, callers
//! ```
//!
//! The jobs that wait for one device share a measurement. A job never joins a measurement that has
//! begun, so its readings come from requests that were sent after it was queued. Commands have
//! priority over measurements. While a poll is due, its requests alternate with those of
//! measurements, so measurements take at most every second request.
//!
//! A pushed tag cannot be requested. Its measurement is the last value that the device pushed, with
//! the quality that its age gives it.

use super::erased_driver::ErasedRequest;
use super::task::BusLoop;
use super::timer::now;
use crate::driver::{DriverError, TransientCause};
use crate::health::HealthState;
use labkeeper_model::{Quality, Sample};
use std::collections::{BTreeSet, VecDeque};
use tokio::sync::oneshot;

/// A sample with the message that explains a quality other than good.
#[derive(Clone, Debug, PartialEq)]
pub struct Measured {
    pub sample: Sample,
    pub quality_message: Option<String>,
}

/// One caller's request to read tags of one device.
pub(super) struct MeasureJob {
    pub(super) device: usize,
    pub(super) tags: Vec<usize>,
    pub(super) reply: oneshot::Sender<Result<Vec<Measured>, DriverError>>,
}

/// A measurement in progress.
pub(super) struct Measurement {
    device: usize,
    pub(super) jobs: Vec<MeasureJob>,
    /// The requests that have not been sent yet.
    requests: VecDeque<ErasedRequest>,
    pushed_tags: Vec<usize>,
}

impl BusLoop {
    /// Performs one request of the current measurement, or of the next one.
    pub(super) async fn measure(&mut self) {
        let Some(mut measurement) = self.measurement.take().or_else(|| self.plan_measurement())
        else {
            return;
        };
        measurement.jobs.retain(|job| !job.reply.is_closed());
        if measurement.jobs.is_empty() {
            return;
        }

        // A failure has already been reported for the device.
        drop(self.confirm_held().await);
        match self.measure_step(&mut measurement).await {
            Ok(()) if !measurement.requests.is_empty() => self.measurement = Some(measurement),
            outcome => self.finish_measurement(measurement, outcome.err().as_ref()),
        }
    }

    fn plan_measurement(&self) -> Option<Measurement> {
        let jobs = self.shared.queues.take_measure_jobs();
        let device = jobs.first()?.device;
        let mut tags: BTreeSet<usize> = jobs
            .iter()
            .flat_map(|job| job.tags.iter().copied())
            .collect();
        tags.retain(|tag| !self.is_ignored(device, *tag));

        let wanted: Vec<usize> = tags.iter().copied().collect();
        let mut requests = self.driver.plan(device, &wanted);
        for tag in requests.iter().flat_map(|request| &request.tags) {
            tags.remove(tag);
        }

        // The readings wait for the tags that they require.
        let conditions = self
            .shared
            .last_values
            .lock()
            .requirements(device)
            .conditions_of(&wanted);
        for condition in conditions {
            if !self.is_ignored(device, condition) {
                requests.extend(self.driver.plan(device, &[condition]));
            }
        }

        Some(Measurement {
            device,
            jobs,
            requests: requests.into(),
            pushed_tags: tags.into_iter().collect(),
        })
    }

    /// Sends the next request. A refusal affects only the tags of that request. An error means that
    /// the device did not respond.
    async fn measure_step(&mut self, measurement: &mut Measurement) -> Result<(), DriverError> {
        let device = measurement.device;
        self.check_available(device)?;
        self.prepare(device).await?;
        let Some(request) = measurement.requests.pop_front() else {
            return Ok(());
        };

        let was_idle = self.scheduler.is_idle(now());
        let started = self.line_free_at();
        let (response, time) = self.read_confirmed(device, &request).await;

        // The peer closed the idle connection while the request was in flight. A new connection is
        // not idle, so this happens only once.
        if was_idle
            && matches!(
                response,
                Err(DriverError::Transient {
                    cause: TransientCause::Unreachable,
                    ..
                })
            )
        {
            self.discard_closed_connection();
            measurement.requests.push_front(request);
            return Ok(());
        }

        self.command_done(device, response.as_ref().err(), started);
        match response {
            Ok(readings) => self.shared.last_values.lock().report_readings(
                device,
                &request.tags,
                readings,
                time,
            ),
            Err(error) if !error.device_responded() => return Err(error),
            Err(refusal) => {
                let may_narrow = matches!(
                    refusal,
                    DriverError::Refused {
                        narrower_may_work: true,
                        ..
                    }
                );
                match self.driver.narrow(device, &request).filter(|_| may_narrow) {
                    Some(narrower) => {
                        for request in narrower.into_iter().rev() {
                            measurement.requests.push_front(request);
                        }
                    }
                    None => self.shared.last_values.lock().report_failure(
                        device,
                        request.tags,
                        &refusal,
                    ),
                }
            }
        }

        Ok(())
    }

    fn finish_measurement(&self, measurement: Measurement, failure: Option<&DriverError>) {
        let Measurement {
            device,
            jobs,
            pushed_tags,
            ..
        } = measurement;

        if failure.is_none() {
            self.shared
                .last_values
                .lock()
                .report_pushed(device, &pushed_tags, now());
        }

        // During a takeover, the first attempts can fail although the device works. The caller then
        // retries.
        let is_connecting = self.scheduler.health(device) == HealthState::Connecting;
        let takeover_error =
            failure.filter(|error| is_connecting || matches!(error, DriverError::Fenced { .. }));
        let result_of = |tag: &usize| {
            let mut measured = self.shared.last_values.lock().measured(device, *tag);
            if let Some(error) = failure {
                measured.sample.time = self.shared.clock.now();
                measured.sample.quality = Quality::Bad(error.reason());
                measured.quality_message = Some(error.to_string());
            }
            measured
        };

        for MeasureJob { tags, reply, .. } in jobs {
            let outcome = match takeover_error {
                Some(error) => Err(error.clone()),
                None => Ok(tags.iter().map(&result_of).collect()),
            };
            // Ignore the error: if the caller has stopped waiting, the sink still has the samples.
            let _ = reply.send(outcome);
        }
    }
}
