//! Test helpers: device and tag specifications, a sink that tests can wait on, and a bus connected
//! to a simulated plant.

use labkeeper_drivers::sim::{Bind, Fault, Plant, PlantOptions};
use labkeeper_drivers::{
    BusHandle, BusOptions, BusSpec, Milestones, SampleSink, SystemClock, buses,
};
use labkeeper_model::site::{
    Access, Bits, DeviceSpec, Register, RegisterSource, TagSpec, Takeover, ValueType,
};
use labkeeper_model::{BadReason, Name, Quality, Sample, Value};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// A test fails if it has to wait longer than this. Even a loaded host needs only a fraction of it.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// A readable tag. It is also writable if its table is.
pub(crate) fn tag(register: &str, value_type: ValueType) -> TagSpec {
    let register = Register::parse(register).unwrap();
    TagSpec {
        source: register.into(),
        value_type,
        access: if register.table.is_writable() {
            Access::ReadWrite
        } else {
            Access::Read
        },
        takeover: Takeover::Adopt,
        ..TagSpec::default()
    }
}

/// A tag for one bit of a register.
pub(crate) fn bit_tag(register: &str, bit: u8, read_modify_write: bool) -> TagSpec {
    let bits = Some(Bits {
        first: bit,
        count: 1,
        of: ValueType::U16,
    });
    let source = RegisterSource {
        bits,
        read_modify_write,
        ..RegisterSource::at(Register::parse(register).unwrap())
    };
    TagSpec {
        source: source.into(),
        ..tag(register, ValueType::Bool)
    }
}

/// A device that is polled every 20 ms. Its timeout is long enough for a loaded host.
pub(crate) fn device(
    address: &str,
    unit_id: u8,
    simulate: &str,
    tags: &[(&str, TagSpec)],
) -> DeviceSpec {
    DeviceSpec {
        segment: name("lab"),
        address: address.to_owned(),
        unit_id,
        poll: Duration::from_millis(20),
        timeout: Duration::from_secs(5),
        simulate: Some(simulate.to_owned()),
        tags: tags
            .iter()
            .map(|(tag_name, spec)| (name(tag_name), spec.clone()))
            .collect(),
        ..DeviceSpec::default()
    }
}

/// Sets the device's timeout to 300 ms, for tests that wait for a timeout.
pub(crate) fn with_short_timeout(device: DeviceSpec) -> DeviceSpec {
    DeviceSpec {
        timeout: Duration::from_millis(300),
        ..device
    }
}

/// One reading, as the sink received it.
#[derive(Clone, Debug)]
pub(crate) struct Reading {
    pub(crate) device: String,
    pub(crate) tag: String,
    pub(crate) sample: Sample,
}

struct ChannelSink(mpsc::UnboundedSender<Reading>);

impl SampleSink for ChannelSink {
    fn sample(&self, device: &Name, tag: &Name, _: usize, sample: Sample) {
        // The receiver is dropped when the test ends.
        let _ = self.0.send(Reading {
            device: device.to_string(),
            tag: tag.to_string(),
            sample,
        });
    }
}

/// The readings of a bus, in order.
pub(crate) struct Readings(mpsc::UnboundedReceiver<Reading>);

impl Readings {
    pub(crate) fn new() -> (Arc<dyn SampleSink>, Self) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (Arc::new(ChannelSink(sender)), Self(receiver))
    }

    /// Discards the readings that have arrived so far.
    pub(crate) fn clear(&mut self) {
        while self.0.try_recv().is_ok() {}
    }

    pub(crate) async fn next(&mut self) -> Reading {
        tokio::time::timeout(WAIT_TIMEOUT, self.0.recv())
            .await
            .expect("a reading should arrive in time")
            .expect("the bus should be running")
    }

    /// Waits for the next reading of `tag` that satisfies `predicate`.
    pub(crate) async fn wait(&mut self, tag: &str, predicate: impl Fn(&Sample) -> bool) -> Sample {
        let mut last = None;
        let search = async {
            loop {
                let reading = self.0.recv().await.expect("the bus should be running");
                if reading.tag == tag && predicate(&reading.sample) {
                    return reading.sample;
                }
                last = Some(reading);
            }
        };
        let found = tokio::time::timeout(WAIT_TIMEOUT, search).await;
        found.unwrap_or_else(|_| {
            panic!("no matching reading of {tag}; the last reading of any tag was {last:?}")
        })
    }

    pub(crate) async fn wait_good(&mut self, tag: &str) -> Sample {
        self.wait(tag, |sample| sample.quality == Quality::Good)
            .await
    }

    pub(crate) async fn wait_bad(&mut self, tag: &str, reason: BadReason) -> Sample {
        self.wait(tag, |sample| sample.quality == Quality::Bad(reason))
            .await
    }
}

/// A running bus without a plant.
pub(crate) struct Bus {
    pub(crate) bus: BusHandle,
    pub(crate) readings: Readings,
    pub(crate) cancel: CancellationToken,
    pub(crate) task: JoinHandle<()>,
}

impl Bus {
    pub(crate) fn start(spec: BusSpec, options: BusOptions) -> Self {
        let (sink, readings) = Readings::new();
        let cancel = CancellationToken::new();
        let (bus, task) =
            BusHandle::spawn(spec, options, sink, Arc::new(SystemClock), cancel.clone());
        Self {
            bus,
            readings,
            cancel,
            task,
        }
    }

    /// Waits until every device has reached a milestone.
    pub(crate) async fn wait_for_milestone(&self, is_reached: impl Fn(&Milestones) -> bool) {
        let mut watch = self.bus.watch_milestones();
        let waiting = watch.wait_for(|by_device| by_device.values().all(&is_reached));
        let reached = tokio::time::timeout(WAIT_TIMEOUT, waiting).await;
        assert!(
            reached.is_ok(),
            "the milestone was not reached: {:?} {:?}",
            self.bus.milestones(),
            self.bus.stats()
        );
    }

    /// Replaces the bus as an owner does after a configuration change. `meanwhile` runs while no
    /// bus has the connection.
    pub(crate) async fn replace(
        self,
        spec: BusSpec,
        meanwhile: impl AsyncFnOnce(&mut Option<labkeeper_drivers::bus::KeptBus>),
    ) -> Self {
        let (sink, readings) = Readings::new();
        for (name, _) in self
            .bus
            .spec()
            .devices
            .iter()
            .filter(|(name, device)| spec.devices.get(*name) != Some(*device))
        {
            self.bus.retire(name);
        }
        let (bus, factory) =
            BusHandle::open(spec, BusOptions::default(), sink, Arc::new(SystemClock));
        let mut kept = self.bus.replace_with(&bus).await;
        meanwhile(&mut kept).await;
        let run = factory
            .task_after(kept, Arc::new(|| ()))
            .run(self.cancel.clone());
        Self {
            bus,
            readings,
            cancel: self.cancel,
            task: tokio::spawn(async { drop(run.await) }),
        }
    }

    pub(crate) async fn stop(self) {
        self.cancel.cancel();
        self.task.await.unwrap();
    }
}

/// A simulated plant and one bus connected to it.
pub(crate) struct Lab {
    pub(crate) plant: Plant,
    pub(crate) bus: BusHandle,
    pub(crate) readings: Readings,
    pub(crate) cancel: CancellationToken,
    pub(crate) task: JoinHandle<()>,
}

/// Returns options for a plant that listens on free loopback ports.
pub(crate) fn loopback() -> PlantOptions {
    PlantOptions {
        bind: Bind::Loopback,
        tick: Duration::from_millis(10),
        ..PlantOptions::default()
    }
}

/// Starts simulated devices behind one address. Returns the plant and the specification of a bus to
/// it.
pub(crate) async fn plant(
    devices: &[(&str, DeviceSpec)],
    options: PlantOptions,
) -> (Plant, BusSpec) {
    let mut devices: BTreeMap<Name, DeviceSpec> = devices
        .iter()
        .map(|(n, spec)| (name(n), spec.clone()))
        .collect();
    let plant = Plant::start(&devices, options).await.unwrap();
    for (device, spec) in &mut devices {
        spec.address = plant.address(device.as_str()).unwrap().to_string();
    }
    let [spec]: [BusSpec; 1] = buses(devices.into_iter()).try_into().expect("one address");
    (plant, spec)
}

/// Starts simulated devices behind one address and a bus to them. Waits until each device has been
/// read once.
pub(crate) async fn lab(devices: &[(&str, DeviceSpec)]) -> Lab {
    let (plant, spec) = plant(devices, loopback()).await;
    let bus = Bus::start(spec, BusOptions::default());
    bus.wait_for_milestone(|device| device.first_reading_at.is_some())
        .await;
    let Bus {
        bus,
        readings,
        cancel,
        task,
    } = bus;
    Lab {
        plant,
        bus,
        readings,
        cancel,
        task,
    }
}

/// Like [`bank`], with a timeout of 300 ms.
pub(crate) async fn short_timeout_bank(tags: &[(&str, TagSpec)]) -> Lab {
    lab(&[(
        "bank",
        with_short_timeout(device("127.0.0.1:1", 1, "bank", tags)),
    )])
    .await
}

/// Starts a lab with one register bank, named "bank", that has these tags.
pub(crate) async fn bank(tags: &[(&str, TagSpec)]) -> Lab {
    lab(&[("bank", device("127.0.0.1:1", 1, "bank", tags))]).await
}

impl Lab {
    pub(crate) fn inject(&self, device: &str, fault: Option<Fault>) {
        assert!(self.plant.inject(device, fault));
    }

    pub(crate) async fn set(
        &self,
        device: &str,
        tag: &str,
        value: Value,
    ) -> Result<labkeeper_drivers::WriteReceipt, labkeeper_drivers::WriteError> {
        self.bus
            .write(&name(device), &name(tag), value, || Ok(()))
            .await
    }

    pub(crate) async fn get(&self, device: &str, tag: &str) -> Sample {
        self.bus.read(&name(device), &name(tag)).await.unwrap()
    }
}
