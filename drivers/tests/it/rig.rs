//! A test rig: a bus with several units behind one scripted driver, on a paused clock.

use crate::scripted::Script;
use crate::support::{Readings, device, name, tag};
use labkeeper_drivers::bus::ProgressCallback;
use labkeeper_drivers::{
    BusFactory, BusHandle, BusOptions, SystemClock, WriteError, WriteReceipt, buses,
};
use labkeeper_model::site::{DeviceSpec, ValueType};
use labkeeper_model::{Name, Value};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub(crate) struct Rig {
    pub(crate) bus: BusHandle,
    pub(crate) factory: BusFactory,
    pub(crate) script: Script,
    pub(crate) readings: Readings,
}

pub(crate) async fn advance(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// Creates a rig from unit names and ids. Each unit has one register "a" that is polled every
/// `poll_ms`. A request takes 10 ms.
pub(crate) fn rig(units: &[(&str, u8)], poll_ms: u64, timeout_ms: u64, options: BusOptions) -> Rig {
    let unit_spec = |unit| DeviceSpec {
        poll: Duration::from_millis(poll_ms),
        timeout: Duration::from_millis(timeout_ms),
        ..device(
            "scripted:1",
            unit,
            "bank",
            &[("a", tag("holding:0", ValueType::U16))],
        )
    };
    rig_of(
        units
            .iter()
            .map(|(unit_name, unit)| (name(unit_name), unit_spec(*unit))),
        options,
    )
}

/// Creates a rig from any devices that share an address. A request takes 10 ms.
pub(crate) fn rig_of(
    devices: impl IntoIterator<Item = (Name, DeviceSpec)>,
    options: BusOptions,
) -> Rig {
    let spec = buses(devices.into_iter()).remove(0);
    let script = Script::new(Duration::from_millis(10));
    let drivers = script.clone();
    let (sink, readings) = Readings::new();
    let (bus, factory) = BusHandle::open_with(
        move |spec| drivers.driver(spec),
        spec,
        options,
        sink,
        Arc::new(SystemClock),
    );
    Rig {
        bus,
        factory,
        script,
        readings,
    }
}

impl Rig {
    /// Runs the bus until the test ends.
    pub(crate) fn run(&self) -> JoinHandle<Option<String>> {
        self.run_with(Arc::new(|| ()))
    }

    pub(crate) fn run_with(&self, progress: ProgressCallback) -> JoinHandle<Option<String>> {
        tokio::spawn(self.factory.task(progress).run(CancellationToken::new()))
    }

    pub(crate) fn write(&self, device: &str) -> JoinHandle<Result<WriteReceipt, WriteError>> {
        let bus = self.bus.clone();
        let device = name(device);
        tokio::spawn(async move {
            let tag = name("a");
            let write = bus.write(&device, &tag, Value::U64(1), || Ok(()));
            // The timeout runs on the paused clock. A write that never completes fails the test
            // instead of waiting forever.
            tokio::time::timeout(Duration::from_secs(600), write)
                .await
                .expect("the write should complete")
        })
    }
}
