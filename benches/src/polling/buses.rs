//! Runs Labkeeper's buses without the rest of a node, in a separate process, so that their CPU time
//! can be measured on its own.

use super::TAGS;
use labkeeper_drivers::{BusHandle, BusOptions, SampleSink, SystemClock, buses};
use labkeeper_model::site::{DeviceSpec, Register, Table, TagSpec, ValueType};
use labkeeper_model::{Name, Sample};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The same arguments that the other pollers receive.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Poll interval in microseconds; 0 means full speed
    interval_us: u64,
    ports: Vec<u16>,
}

/// Stores the samples of a device's latest poll where other threads could read them.
#[derive(Default)]
struct Latest(Mutex<VecDeque<Sample>>);

impl SampleSink for Latest {
    fn sample(&self, _: &Name, _: &Name, _: usize, sample: Sample) {
        let mut latest = self
            .0
            .lock()
            .expect("no thread panics while it holds the lock");
        latest.truncate(usize::from(TAGS) - 1);
        latest.push_front(sample);
    }
}

/// Polls until the process is killed.
pub(crate) async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let mut device = DeviceSpec {
        poll: Duration::from_micros(arguments.interval_us.max(1)),
        ..DeviceSpec::default()
    };
    for n in 0..TAGS {
        let source = Register {
            table: Table::Holding,
            address: 2 * n,
        }
        .into();
        device.tags.insert(
            Name::new(&format!("t{n:02}"))?,
            TagSpec {
                source,
                value_type: ValueType::F32,
                ..TagSpec::default()
            },
        );
    }
    let name = Name::new("device")?;
    let devices = arguments.ports.iter().map(|port| {
        (
            name.clone(),
            DeviceSpec {
                address: format!("127.0.0.1:{port}"),
                ..device.clone()
            },
        )
    });
    let start = |bus| {
        BusHandle::spawn(
            bus,
            BusOptions::default(),
            Arc::new(Latest::default()),
            Arc::new(SystemClock),
            CancellationToken::new(),
        )
        .1
    };
    futures::future::try_join_all(buses(devices).into_iter().map(start)).await?;
    Ok(())
}
