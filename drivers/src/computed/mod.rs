//! The driver of a device whose tags are computed from other tags. It has no connection, and passes
//! each read to the owner's calculator.
//!
//! This module does not depend on expressions or on the source of their inputs.

pub(crate) mod descriptor;

use crate::bus::BusSpec;
use crate::driver::{
    Change, Delivery, Driver, DriverError, Pushed, ReadRequest, Reading, WriteError, WriteRequest,
};
use crate::send_permit::SendPermit;
use labkeeper_model::{BadReason, Name, Quality};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The maximum number of tags in one request. They take about a millisecond, after which other
/// tasks can use the thread.
const REQUEST_TAGS_MAX: usize = 250;
/// How long a new owner delays the first poll while inputs have not been read. It is the default
/// response timeout of a device. Without the delay, a tag with a long poll interval would be bad
/// for that whole interval after each takeover.
const FIRST_INPUTS_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the inputs are checked during that time. Users do not notice this delay.
const FIRST_INPUTS_INTERVAL: Duration = Duration::from_millis(50);
/// How often the changes of inputs are evaluated between polls. It is a fifth of the default poll
/// interval.
const CHANGES_INTERVAL: Duration = Duration::from_millis(100);

/// Evaluates the computed tags of one segment.
pub trait Calculator: Send + Sync {
    /// Returns one reading for each of a device's tags, which are given by their indexes in the
    /// order of names. Must not block.
    fn evaluate(&self, device: &Name, tags: &[usize]) -> Vec<Reading>;

    /// Returns the new results for the changes of inputs since the last call, oldest first and each
    /// with the index of its tag. Also returns the tags of which changes were dropped. Must not
    /// block.
    fn take_changes(&self, device: &Name) -> (Vec<(usize, Reading)>, Vec<usize>);
}

/// The driver of computed devices.
pub(crate) struct ComputedDriver {
    /// The name and the number of tags of each device.
    devices: Vec<(Name, usize)>,
    calculator: Option<Arc<dyn Calculator>>,
    is_started: bool,
}

impl ComputedDriver {
    pub(crate) fn new(spec: &BusSpec, calculator: Option<Arc<dyn Calculator>>) -> Self {
        let devices = spec
            .devices
            .iter()
            .map(|(name, device)| (name.clone(), device.tags.len()))
            .collect();
        Self {
            devices,
            calculator,
            is_started: false,
        }
    }

    fn evaluate(&self, device: usize, tags: &[usize]) -> Result<Vec<Reading>, DriverError> {
        let calculator = self
            .calculator
            .as_ref()
            .ok_or_else(|| DriverError::permanent("only a node can evaluate computed tags"))?;
        Ok(calculator.evaluate(&self.devices[device].0, tags))
    }
}

impl Driver for ComputedDriver {
    type Query = ();
    const RECEIVES_PUSHES: bool = true;

    fn plan(&self, _: usize, tags: &[usize]) -> Vec<ReadRequest<()>> {
        tags.chunks(REQUEST_TAGS_MAX)
            .map(|tags| ReadRequest {
                query: (),
                tags: tags.to_vec(),
            })
            .collect()
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        let until = Instant::now() + FIRST_INPUTS_TIMEOUT;
        let is_awaited = |reading: &Reading| {
            matches!(
                reading,
                Reading::Degraded {
                    quality: Quality::Bad(BadReason::NotYetRead),
                    ..
                }
            )
        };
        for device in 0..self.devices.len() {
            let tags: Vec<usize> = (0..self.devices[device].1).collect();
            for request in tags.chunks(REQUEST_TAGS_MAX) {
                while Instant::now() < until
                    && self.evaluate(device, request)?.iter().any(is_awaited)
                {
                    sleep(FIRST_INPUTS_INTERVAL).await;
                }
                tokio::task::yield_now().await;
            }
        }
        self.is_started = true;
        Ok(())
    }

    fn is_connected(&self) -> bool {
        self.is_started
    }

    fn is_closed_by_peer(&self) -> bool {
        false
    }

    async fn read(
        &mut self,
        device: usize,
        request: &ReadRequest<()>,
    ) -> Result<Vec<Reading>, DriverError> {
        // The bus has just taken the changes. Yielding first would let this poll overtake further
        // ones.
        let readings = self.evaluate(device, &request.tags);
        tokio::task::yield_now().await;
        readings
    }

    async fn next_pushed(&mut self) -> Result<Vec<Pushed>, DriverError> {
        loop {
            let mut updates = vec![];
            for (device, (name, tag_count)) in self.devices.iter().enumerate() {
                let (mut changes, dropped) = self
                    .calculator
                    .as_ref()
                    .map(|calculator| calculator.take_changes(name))
                    .unwrap_or_default();
                // The bus of a changed device may get the results of its new tags, which it
                // discards.
                changes.retain(|(tag, _)| tag < tag_count);
                if !changes.is_empty() {
                    updates.push(Pushed::Changes(
                        changes
                            .into_iter()
                            .map(|(tag, reading)| Change {
                                device,
                                tag,
                                reading,
                            })
                            .collect(),
                    ));
                }
                updates.extend(
                    dropped
                        .into_iter()
                        .filter(|tag| tag < tag_count)
                        .map(|tag| Pushed::Dropped {
                            device,
                            tag,
                            count: 0,
                        }),
                );
            }
            if !updates.is_empty() {
                return Ok(updates);
            }
            sleep(CHANGES_INTERVAL).await;
        }
    }

    async fn write(
        &mut self,
        _: &WriteRequest,
        _: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        Err(WriteError::NotSent(
            DriverError::permanent("a computed tag is read-only").into(),
        ))
    }

    fn close(&mut self) {
        self.is_started = false;
    }
}
