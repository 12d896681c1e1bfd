//! A scripted driver. The test controls its behaviour, and it logs each operation with its time.

use labkeeper_drivers::driver::{Pushed, ReadRequest, Reading, WriteRequest};
use labkeeper_drivers::{
    BusSpec, Delivery, Driver, DriverError, NotSentReason, SendPermit, WriteError,
};
use labkeeper_model::Value;
use labkeeper_model::site::DeviceSpec;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// How a unit handles a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum UnitBehavior {
    /// It responds.
    #[default]
    Healthy,
    /// It never responds, so the driver times out.
    Dead,
    /// The driver panics.
    Panic,
    /// The driver waits forever.
    Hang,
}

#[derive(Debug, Default)]
struct ScriptState {
    log: Vec<(u64, String)>,
    behaviors: BTreeMap<u8, UnitBehavior>,
    latency: Duration,
    send_delay: Duration,
    rejected_tag: Option<usize>,
    ignored_tags: Vec<usize>,
    pushed: Vec<Pushed>,
    backlog: u64,
}

/// The state that a test shares with its drivers: their behaviour, and a log of their operations.
/// Log times are in milliseconds since the script was created.
#[derive(Clone, Debug)]
pub(crate) struct Script {
    inner: Arc<Mutex<ScriptState>>,
    began: Instant,
}

impl Script {
    /// Creates a script in which every request takes `latency`.
    pub(crate) fn new(latency: Duration) -> Self {
        let script = Self {
            inner: Arc::default(),
            began: Instant::now(),
        };
        script.set_latency(latency);
        script
    }

    pub(crate) fn set_latency(&self, latency: Duration) {
        self.inner.lock().unwrap().latency = latency;
    }

    /// Sets how long a write waits for the socket, as if its send buffer were full.
    pub(crate) fn set_send_delay(&self, delay: Duration) {
        self.inner.lock().unwrap().send_delay = delay;
    }

    /// Makes the device reject reads of the tag with this index.
    pub(crate) fn reject_tag(&self, tag: Option<usize>) {
        self.inner.lock().unwrap().rejected_tag = tag;
    }

    /// Makes the device ignore reads of the tags with these indexes.
    pub(crate) fn ignore_tags(&self, tags: &[usize]) {
        self.inner.lock().unwrap().ignored_tags = tags.to_vec();
    }

    /// Queues an update for the driver's next call of `next_pushed`.
    pub(crate) fn push(&self, update: Option<Pushed>) {
        self.inner.lock().unwrap().pushed.extend(update);
    }

    /// Queues so many batches of updates.
    pub(crate) fn set_backlog(&self, batches: u64) {
        self.inner.lock().unwrap().backlog = batches;
    }

    fn send_delay(&self) -> Duration {
        self.inner.lock().unwrap().send_delay
    }

    fn latency(&self) -> Duration {
        self.inner.lock().unwrap().latency
    }

    pub(crate) fn driver(&self, spec: &BusSpec) -> ScriptedDriver {
        ScriptedDriver {
            script: self.clone(),
            devices: spec.devices.values().cloned().collect(),
            connected: false,
            undelivered: vec![],
        }
    }

    pub(crate) fn set(&self, unit: u8, behavior: UnitBehavior) {
        self.inner.lock().unwrap().behaviors.insert(unit, behavior);
    }

    pub(crate) fn record(&self, operation: impl Into<String>) {
        let at = u64::try_from(self.began.elapsed().as_millis()).unwrap();
        self.inner.lock().unwrap().log.push((at, operation.into()));
    }

    /// Returns the operations at or after `from` milliseconds.
    pub(crate) fn since(&self, from: u64) -> Vec<(u64, String)> {
        self.inner
            .lock()
            .unwrap()
            .log
            .iter()
            .filter(|(at, _)| *at >= from)
            .cloned()
            .collect()
    }

    /// Counts the operations whose text starts with `prefix`.
    pub(crate) fn count(&self, prefix: &str) -> usize {
        self.inner
            .lock()
            .unwrap()
            .log
            .iter()
            .filter(|(_, operation)| operation.starts_with(prefix))
            .count()
    }
}

pub(crate) struct ScriptedDriver {
    script: Script,
    devices: Vec<DeviceSpec>,
    connected: bool,
    undelivered: Vec<Pushed>,
}

impl ScriptedDriver {
    fn record(&self, verb: &str, device: usize, tag: usize) {
        let device = &self.devices[device];
        self.script.record(format!(
            "{verb} {} of {}",
            device.tags.values().nth(tag).unwrap().source,
            device.unit_id
        ));
    }

    async fn request(&mut self, device: usize) -> Result<(), DriverError> {
        let target = &self.devices[device];
        let behavior = self
            .script
            .inner
            .lock()
            .unwrap()
            .behaviors
            .get(&target.unit_id)
            .copied()
            .unwrap_or_default();
        match behavior {
            UnitBehavior::Healthy => tokio::time::sleep(self.script.latency()).await,
            UnitBehavior::Dead => {
                tokio::time::sleep(target.timeout).await;
                self.connected = false;
                return Err(DriverError::timeout("no answer"));
            }
            UnitBehavior::Panic => panic!("the driver panics on purpose"),
            UnitBehavior::Hang => std::future::pending().await,
        }
        Ok(())
    }
}

impl Driver for ScriptedDriver {
    type Query = ();

    fn plan(&self, device: usize, tags: &[usize]) -> Vec<ReadRequest<()>> {
        let is_polled = |tag: &&usize| {
            self.devices[device]
                .tags
                .values()
                .nth(**tag)
                .unwrap()
                .source
                .mqtt()
                .is_none()
        };
        tags.iter()
            .filter(is_polled)
            .map(|tag| ReadRequest {
                query: (),
                tags: vec![*tag],
            })
            .collect()
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.script.record("connect");
        tokio::time::sleep(self.script.latency()).await;
        self.connected = true;
        Ok(())
    }

    fn is_connected(&self) -> bool {
        self.connected
    }

    fn is_closed_by_peer(&self) -> bool {
        false
    }

    async fn read(
        &mut self,
        device: usize,
        request: &ReadRequest<()>,
    ) -> Result<Vec<Reading>, DriverError> {
        self.record("read", device, request.tags[0]);
        self.request(device).await?;
        if self
            .script
            .inner
            .lock()
            .unwrap()
            .ignored_tags
            .contains(&request.tags[0])
        {
            tokio::time::sleep(self.devices[device].timeout).await;
            self.connected = false;
            return Err(DriverError::timeout("no answer"));
        }
        if self.script.inner.lock().unwrap().rejected_tag == Some(request.tags[0]) {
            return Err(DriverError::Refused {
                narrower_may_work: true,
                message: "no such address".into(),
            });
        }
        Ok(vec![Reading::Value(Value::U64(0))])
    }

    fn may_have_ignored_read(&self, _: usize) -> bool {
        true
    }

    fn discard_updates(&mut self) {
        let count = self.script.inner.lock().unwrap().backlog;
        self.undelivered
            .extend((count > 0).then_some(Pushed::Dropped {
                device: 0,
                tag: 0,
                count,
            }));
    }

    fn take_undelivered(&mut self) -> Vec<Pushed> {
        std::mem::take(&mut self.undelivered)
    }

    fn has_backlog(&self) -> bool {
        self.script.inner.lock().unwrap().backlog > 0
    }

    async fn next_pushed(&mut self) -> Result<Vec<Pushed>, DriverError> {
        if self.has_backlog() {
            self.script.inner.lock().unwrap().backlog -= 1;
            self.script.record("batch");
            return Ok(vec![]);
        }
        let updates = std::mem::take(&mut self.script.inner.lock().unwrap().pushed);
        if updates.is_empty() {
            std::future::pending().await
        } else {
            Ok(updates)
        }
    }

    async fn write(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        tokio::time::sleep(self.script.send_delay()).await;
        if !permit.check() {
            return Err(WriteError::NotSent(NotSentReason::Guard(
                permit.refusal().unwrap().to_owned(),
            )));
        }
        self.record("write", request.device, request.tag);
        permit.mark_sent();
        self.request(request.device)
            .await
            .map(|()| Delivery::Confirmed)
            .map_err(WriteError::after_sending)
    }

    fn close(&mut self) {
        self.connected = false;
    }
}

impl Drop for ScriptedDriver {
    fn drop(&mut self) {
        self.script.record("dropped");
    }
}
