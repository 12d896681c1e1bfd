//! Performs the reads and writes of one demand on its bus.

use super::controllers::DemandHandle;
use crate::execute::settling::is_settling;
use crate::segment::Segment;
use labkeeper_drivers::WriteDenied;
use labkeeper_drivers::bus::{BusHandle, WriteReceipt};
use labkeeper_drivers::capabilities;
use labkeeper_drivers::driver::{Delivery, Shortfall, WriteError};
use labkeeper_model::{Name, Quality, Sample, TagPath, Timestamp, Value};
use labkeeper_ownership::arrival::Motion;
use labkeeper_ownership::job::Event;
use labkeeper_ownership::output::{
    Demand, LatestReadings, Operation, OutputSpec, PositionReadings, Response,
};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The longest wait for an evaluation of the interlocks, which is ten of their intervals. It
/// matters only while their task restarts.
const WATCH_MAX: Duration = Duration::from_secs(1);

/// The path from a demand to its device.
pub(crate) struct Link {
    pub(super) segment: Arc<Segment>,
    pub(super) bus: BusHandle,
    pub(super) device: Name,
    pub(super) spec: OutputSpec,
    pub(super) demand: Arc<DemandHandle>,
    ramp_target: Option<Value>,
    /// Whether the requests use the priority lane.
    pub(crate) has_priority: bool,
}

/// Returns the configuration of an output; `None` if the site has no such tag.
pub(crate) fn output_spec(segment: &Segment, tag: &TagPath) -> Option<OutputSpec> {
    let cluster = &segment.context.cluster;
    let mut spec = OutputSpec::new(&segment.site, tag)?;
    spec.has_stop = cluster.read(|machine| machine.stop_action(tag).is_some());

    let driver = capabilities(spec.device());
    spec.confirms_final_value = driver.confirms_final_value;
    spec.has_long_setters = driver.has_long_setters;
    spec.open_time = driver.open_time;
    Some(spec)
}

impl Link {
    /// Adds a demand to its controller. Returns `None` if the device is not in this segment.
    pub(crate) fn open(segment: &Arc<Segment>, spec: OutputSpec, demand: Demand) -> Option<Self> {
        let device = Name::new(spec.path().device()).ok()?;
        let ramp_target = demand.ramp_target().cloned();

        Some(Self {
            segment: Arc::clone(segment),
            bus: segment.bus_of(&device)?.clone(),
            has_priority: demand.is_forced(),
            demand: Arc::new(segment.outputs.add(spec.path(), demand)),
            device,
            spec,
            ramp_target,
        })
    }

    pub(crate) fn is_ramp(&self) -> bool {
        self.ramp_target.is_some()
    }

    pub(crate) fn may_have_long_setter(&self) -> bool {
        !self.is_ramp() && self.spec.may_have_long_setter()
    }

    /// Changes to the newest snapshot, unless that has changed the device. An edit of another
    /// device can replace their common bus.
    pub(super) fn follow_edit(&mut self) {
        let newest = self.segment.current();
        if Arc::ptr_eq(&newest, &self.segment) || !newest.continues(&self.segment, &self.device) {
            return;
        }

        if let Some(bus) = newest.bus_of(&self.device) {
            self.bus = bus.clone();
        }
        self.segment = newest;
    }

    /// Performs an operation. `condition` is the source's own part of the write guard.
    pub(crate) async fn perform(
        &self,
        operation: Operation,
        condition: impl Fn() -> Result<(), WriteDenied> + Send + 'static,
    ) -> Response {
        match operation {
            Operation::Wait | Operation::End => Response::Waited,
            Operation::Watch => {
                let _ = timeout(WATCH_MAX, self.segment.outputs.evaluated.notified()).await;
                Response::Waited
            }
            Operation::ReadPosition => Response::Position(self.read_positions().await),
            Operation::ReadEvidence(limit) => self.read_evidence(limit).await,
            Operation::Write(value) => write_response(self.write(value, None, condition).await),
            Operation::Stop { confirms } => Response::Stop(self.stop(confirms).await),
            // Only a command has work that a user could resume.
            Operation::Pause(problem) => Response::NotPaused(problem),
        }
    }

    /// Writes the output. The controller is asked again just before the frame is sent.
    pub(crate) async fn write(
        &self,
        value: Value,
        deadline: Option<Timestamp>,
        condition: impl Fn() -> Result<(), WriteDenied> + Send + 'static,
    ) -> Result<WriteReceipt, WriteError> {
        let demand = Arc::clone(&self.demand);
        let bus = self.bus.clone();
        let device = self.device.clone();
        let ramped = Mutex::new(self.is_ramp().then(|| self.spec.clone()));
        let check = Arc::new(move || {
            // A write can have several frames, and its first one may itself change the readings.
            let ramped = ramped.lock().take();
            let latest = latest_readings(&bus, &device, ramped.as_ref());
            demand.check_write(latest).map_err(WriteDenied::from)
        });

        // A long setter keeps its guard after this call, and may outlast the demand.
        let while_writing = Arc::downgrade(&check);
        let guard = move || {
            condition()?;
            while_writing.upgrade().map_or(Ok(()), |check| check())
        };

        let bus = self.bus.towards(self.ramp_target.clone());
        let bus = bus.with_deadline(deadline);
        let name = &self.spec.name;
        if self.has_priority {
            bus.write_priority(&self.device, name, value, None, guard)
                .await
        } else {
            bus.write(&self.device, name, value, guard).await
        }
    }

    /// Reads the `done` tag last, so that it shows a move that has begun since the other readings.
    async fn read_positions(&self) -> PositionReadings {
        let mut readings = PositionReadings::default();
        let target = self.ramp_target.as_ref();
        let separate = target.and_then(|target| self.spec.separate_reading(target));

        if let Some(tag) = separate {
            readings.separate = Some(self.read_position(tag).await);
        }
        if let Some(tag) = self.spec.own_reading() {
            readings.own = Some(self.read_position(tag).await);
        }
        if let (Some(done), Some(Ok(_))) = (&self.spec.tag().done, &readings.separate) {
            let reading = self.read_position(&done.tag).await;
            readings.motion = Motion::of_done(done, self.spec.device(), reading);
        }

        // On a slow bus, polls come between these reads. A device that moves by itself has gone on
        // meanwhile, and a step from its older position would drive it back.
        if let (Some(tag), Some(Ok(position))) = (separate, &mut readings.separate)
            && let Some((polled, _)) = self.bus.last_reading(self.device.as_str(), tag.as_str())
            && is_newer_and_good(&polled.sample, position)
        {
            *position = polled.sample;
        }
        readings
    }

    /// Unlike a readback, a position stays good while the device is busy with the last step.
    async fn read_position(&self, tag: &Name) -> Result<Sample, String> {
        let bus = self.bus.towards(self.ramp_target.clone());

        let reading = if self.has_priority {
            bus.read_priority(&self.device, tag).await
        } else {
            let _turn = bus.turn(&self.device).await;
            bus.read(&self.device, tag).await
        };
        reading.map_err(|error| error.to_string())
    }

    /// Reads a tag as evidence of a move. `limit` applies only in the priority lane.
    async fn read_back(
        &self,
        tag: Option<&Name>,
        limit: Option<Duration>,
    ) -> (Result<Sample, String>, Option<Shortfall>) {
        let Some(tag) = tag else {
            return (Err("no tag to read back".into()), None);
        };

        let (reading, shortfall) = if self.has_priority {
            let read = self.bus.read_back_priority(&self.device, tag);
            match timeout(limit.unwrap_or(Duration::MAX), read).await {
                Ok(response) => response,
                Err(_) => return (Err("the bus is busy".into()), None),
            }
        } else {
            self.bus.read_back(&self.device, tag).await
        };
        (reading.map_err(|error| error.to_string()), shortfall)
    }

    /// Reads the `done` tag and then the readback. In the other order, the readback could be from
    /// before the end of the move.
    async fn read_evidence(&self, limit: Option<Duration>) -> Response {
        // A forced output is also judged by its own reading.
        let own_tag = self.spec.own_reading();
        let is_separate_tag = own_tag.is_some() && own_tag != self.spec.readback();
        let mut own_error = None;
        if self.has_priority && is_separate_tag {
            let (reading, _) = self.read_back(own_tag, limit).await;
            own_error = reading.err();
        }

        let motion = match &self.spec.tag().done {
            Some(done) => match self.read_back(Some(&done.tag), limit).await {
                (_, Some(Shortfall::Fault(reason))) => Motion::Faulty(reason),
                (
                    _,
                    Some(Shortfall::Interrupted {
                        reason,
                        is_repeatable,
                    }),
                ) => Motion::Interrupted {
                    reason,
                    is_repeatable,
                },
                (reading, _) => Motion::of_done(done, self.spec.device(), reading),
            },
            None => Motion::Unreported,
        };

        let (reading, shortfall) = self.read_back(self.spec.readback(), limit).await;
        let motion = match (motion, shortfall) {
            (_, Some(Shortfall::Fault(reason))) => Motion::Faulty(reason),
            (Motion::Unreported | Motion::AtRest, Some(Shortfall::Distance(reason))) => {
                Motion::Short(reason)
            }
            (motion, _) => motion,
        };

        let reading = match own_error {
            Some(error) => Err(error),
            None => reading,
        };
        Response::Evidence(motion, reading)
    }

    /// Sends the output's stop action, which may belong to another device on the same connection.
    async fn stop(&self, confirms: bool) -> Result<(), String> {
        const MISSING: &str = "not sent: the stop action has been removed";
        let segment = &self.segment;
        let tag = self.spec.path();

        let action = segment.site.stop_action(tag).ok_or(MISSING)?;
        let spec = OutputSpec::new(&segment.site, &action).ok_or(MISSING)?;
        let value = spec.tag().stop_value().ok_or(MISSING)?;
        let device = Name::new(action.device()).map_err(|error| error.to_string())?;
        let bus = segment.bus_of(&device).ok_or(MISSING)?;

        let outcome = bus
            .write_priority(&device, &spec.name, value, None, || Ok(()))
            .await;

        // The action may also have stopped other outputs, even if its write has failed.
        let mut others = segment.site.stopped_by(&action);
        others.retain(|other| other != tag);
        segment.outputs.handle_stop(&others);

        let receipt = outcome.map_err(|error| error.to_string())?;
        if receipt.delivery == Delivery::Forwarded {
            return Err("not confirmed by the device".into());
        }
        if confirms && is_settling(segment, tag).await {
            return Err("accepted, but the device is not at rest".into());
        }
        Ok(())
    }
}

fn is_newer_and_good(polled: &Sample, read: &Sample) -> bool {
    polled.quality == Quality::Good && polled.time > read.time
}

/// Returns what the bus knows about a device, without a request. Only a ramp compares readings.
fn latest_readings(bus: &BusHandle, device: &Name, ramped: Option<&OutputSpec>) -> LatestReadings {
    let good_number = |tag: &Name| {
        let (measured, _) = bus.last_reading(device.as_str(), tag.as_str())?;
        let value = measured.sample.value?.as_f64();
        value.filter(|_| measured.sample.quality == Quality::Good)
    };

    LatestReadings {
        interruptions: bus.interruptions(device),
        own: ramped
            .and_then(OutputSpec::own_reading)
            .and_then(good_number),
        position: ramped
            .and_then(OutputSpec::separate_position)
            .and_then(good_number),
    }
}

/// Classifies a write by how far it has come.
fn write_response(outcome: Result<WriteReceipt, WriteError>) -> Response {
    let error = match outcome {
        Ok(receipt) if receipt.delivery == Delivery::Forwarded => return Response::Forwarded,
        Ok(receipt) => return Response::Write(Event::Written(receipt.at)),
        Err(error) => error,
    };

    let text = error.to_string();
    Response::Write(match error {
        WriteError::NotSent(_) => Event::NotSent(text),
        WriteError::MayHaveReached(cause) if !cause.device_responded() => {
            Event::MayHaveReached(text)
        }
        _ => Event::Faulted(text),
    })
}
