//! A driver that does what a test says, and writes down when it did it.

use labkeeper_drivers::driver::{News, Order, Reading, Request};
use labkeeper_drivers::{BusSpec, Delivery, Departure, Driver, DriverError, Obstacle, WriteError};
use labkeeper_model::Value;
use labkeeper_model::site::DeviceSpec;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// What a unit does with a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mood {
    /// It answers.
    #[default]
    Well,
    /// It never answers; the driver gives up after the time-out.
    Dead,
    /// The driver panics.
    Panic,
    /// The driver waits for ever.
    Hang,
}

#[derive(Debug, Default)]
struct Inner {
    journal: Vec<(u64, String)>,
    moods: BTreeMap<u8, Mood>,
    latency: Duration,
    full: Duration,
    refused: Option<usize>,
    news: Vec<News>,
}

/// What drivers of one script share with the test: what they are to do, and what they did, with the milliseconds since the script began.
#[derive(Clone, Debug)]
pub(crate) struct Script {
    inner: Arc<Mutex<Inner>>,
    began: Instant,
}

impl Script {
    /// Every request takes the same time.
    pub(crate) fn new(latency: Duration) -> Self {
        let script = Self { inner: Arc::default(), began: Instant::now() };
        script.set_latency(latency);
        script
    }

    pub(crate) fn set_latency(&self, latency: Duration) {
        self.inner.lock().unwrap().latency = latency;
    }

    /// So long it takes until the socket takes a write.
    pub(crate) fn set_full(&self, full: Duration) {
        self.inner.lock().unwrap().full = full;
    }

    /// The tag of this number cannot be read.
    pub(crate) fn refuse(&self, tag: Option<usize>) {
        self.inner.lock().unwrap().refused = tag;
    }

    /// The driver has this when it is asked for news next.
    pub(crate) fn push(&self, news: Option<News>) {
        self.inner.lock().unwrap().news.extend(news);
    }

    fn full(&self) -> Duration {
        self.inner.lock().unwrap().full
    }

    fn latency(&self) -> Duration {
        self.inner.lock().unwrap().latency
    }

    pub(crate) fn driver(&self, spec: &BusSpec) -> Scripted {
        Scripted { script: self.clone(), devices: spec.devices.values().cloned().collect(), connected: false }
    }

    pub(crate) fn set(&self, unit: u8, mood: Mood) {
        self.inner.lock().unwrap().moods.insert(unit, mood);
    }

    pub(crate) fn note(&self, what: impl Into<String>) {
        let at = u64::try_from(self.began.elapsed().as_millis()).unwrap();
        self.inner.lock().unwrap().journal.push((at, what.into()));
    }

    /// What was done at `from` milliseconds or later.
    pub(crate) fn since(&self, from: u64) -> Vec<(u64, String)> {
        self.inner.lock().unwrap().journal.iter().filter(|(at, _)| *at >= from).cloned().collect()
    }

    /// How often something was done, of all whose words begin so.
    pub(crate) fn count(&self, start: &str) -> usize {
        self.inner.lock().unwrap().journal.iter().filter(|(_, what)| what.starts_with(start)).count()
    }
}

pub(crate) struct Scripted {
    script: Script,
    devices: Vec<DeviceSpec>,
    connected: bool,
}

impl Scripted {
    fn note(&self, verb: &str, device: usize, tag: usize) {
        let device = &self.devices[device];
        self.script.note(format!("{verb} {} of {}", device.tags.values().nth(tag).unwrap().source, device.unit_id));
    }

    async fn request(&mut self, device: usize) -> Result<(), DriverError> {
        let target = &self.devices[device];
        let mood = self.script.inner.lock().unwrap().moods.get(&target.unit_id).copied().unwrap_or_default();
        match mood {
            Mood::Well => tokio::time::sleep(self.script.latency()).await,
            Mood::Dead => {
                tokio::time::sleep(target.timeout).await;
                self.connected = false;
                return Err(DriverError::timeout("no answer"));
            }
            Mood::Panic => panic!("the driver panics, as it was told to"),
            Mood::Hang => std::future::pending().await,
        }
        Ok(())
    }
}

impl Driver for Scripted {
    type Question = ();

    fn plan(&self, device: usize, tags: &[usize]) -> Vec<Request<()>> {
        let is_asked = |tag: &&usize| self.devices[device].tags.values().nth(**tag).unwrap().source.topic().is_none();
        tags.iter().filter(is_asked).map(|tag| Request { question: (), tags: vec![*tag] }).collect()
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.script.note("connect");
        tokio::time::sleep(self.script.latency()).await;
        self.connected = true;
        Ok(())
    }

    fn is_connected(&self) -> bool {
        self.connected
    }

    fn has_hung_up(&self) -> bool {
        false
    }

    async fn read(&mut self, device: usize, request: &Request<()>) -> Result<Vec<Reading>, DriverError> {
        self.note("read", device, request.tags[0]);
        self.request(device).await?;
        if self.script.inner.lock().unwrap().refused == Some(request.tags[0]) {
            return Err(DriverError::Refused { narrower_may_work: true, message: "no such address".into() });
        }
        Ok(vec![Reading::Value(Value::U64(0))])
    }

    async fn pushed(&mut self) -> Result<Vec<News>, DriverError> {
        let news = std::mem::take(&mut self.script.inner.lock().unwrap().news);
        if news.is_empty() { std::future::pending().await } else { Ok(news) }
    }

    async fn write(&mut self, order: &Order, departure: &Arc<Departure>) -> Result<Delivery, WriteError> {
        tokio::time::sleep(self.script.full()).await;
        if !departure.ask() {
            return Err(WriteError::NotSent(Obstacle::Guard(departure.refusal().unwrap().to_owned())));
        }
        self.note("write", order.device, order.tag);
        departure.left();
        self.request(order.device).await.map(|()| Delivery::Confirmed).map_err(WriteError::after_sending)
    }

    fn close(&mut self) {
        self.connected = false;
    }
}

impl Drop for Scripted {
    fn drop(&mut self) {
        self.script.note("dropped");
    }
}
