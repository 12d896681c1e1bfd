//! Starts and controls the simulated devices, their servers and the simulation clock.
//!
//! Frames, registers and physics are handled in other modules.

use super::device::Device;
use super::fault::Fault;
use super::fence::FenceMode;
use super::instrument::{Instrument, Rack};
use super::model::MODELS;
use super::quirk::QUIRKS;
use super::server::{SecondConnection, Server, ServerBackend};
use super::units::ModbusUnits;
use super::warm_up::{WarmUp, WarmUpSeries};
use super::write_log::{ConnectionRecord, WriteLog, WriteRecord};
use crate::clock::{Clock as _, SystemClock};
use crate::modbus::RawData;
use crate::modbus::{Exception, Framing};
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, DriverKind, Fencing, Register};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Where the servers listen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bind {
    /// At each device's configured address, which must belong to this host.
    #[default]
    Configured,
    /// At a free loopback port for each configured address. [`Plant::address`] returns it.
    Loopback,
}

/// The options of a plant.
#[derive(Clone, Debug)]
pub struct PlantOptions {
    /// A file that every write is appended to, one JSON object per line.
    pub write_log: Option<PathBuf>,
    /// The interval between simulation steps.
    pub tick: Duration,
    /// Where the servers listen.
    pub bind: Bind,
    /// How devices that compare epochs treat an older owner.
    pub fence: FenceMode,
    /// How single-connection devices treat a second connection.
    pub second_connection: SecondConnection,
    /// A period that the Modbus devices run through before they are served. Without it, they start
    /// in their power-on state.
    pub warm_up: Option<WarmUp>,
}

impl Default for PlantOptions {
    /// Uses the configured addresses, no log file and enforced fences. Ten steps a second look
    /// smooth in a trend.
    fn default() -> Self {
        let fence = FenceMode::default();
        let second_connection = SecondConnection::default();
        Self {
            write_log: None,
            tick: Duration::from_millis(100),
            bind: Bind::Configured,
            fence,
            second_connection,
            warm_up: None,
        }
    }
}

/// The reason why a plant cannot start.
#[derive(Debug, thiserror::Error)]
pub enum PlantError {
    /// A device's `simulate` is not a known model.
    #[error("{device}: unknown model {model:?}; the models are {}", MODELS.join(", "))]
    UnknownModel { device: Name, model: String },
    /// A device's `quirk` is not a known quirk.
    #[error("{device}: unknown quirk {quirk:?}; the quirks are {QUIRKS}")]
    UnknownQuirk { device: Name, quirk: String },
    /// Two devices have the same address and unit, but different models.
    #[error(
        "{device} and {other} are both unit {unit} at {address}, but simulate different models"
    )]
    SameUnit {
        device: Name,
        other: Name,
        unit: u8,
        address: String,
    },
    /// A line instrument is configured with a model or a quirk.
    #[error(
        "{0}: `simulate` and `quirk` are for Modbus devices; a simulated instrument is defined by its tags"
    )]
    NoModel(Name),
    /// A server cannot listen at its address.
    #[error("cannot listen at {address}: {source}")]
    Listen { address: String, source: io::Error },
    /// The write log cannot be opened.
    #[error("cannot open the write log: {0}")]
    WriteLog(io::Error),
}

/// A running plant. Dropping it also stops it, but only [`Plant::stop`] waits until its ports are
/// free.
pub struct Plant {
    devices: BTreeMap<Name, Arc<Mutex<Device>>>,
    instruments: BTreeMap<Name, Arc<Mutex<Instrument>>>,
    addresses: BTreeMap<Name, SocketAddr>,
    log: Arc<WriteLog>,
    warm_up_series: Vec<WarmUpSeries>,
    /// Notified when a fault is set or cleared.
    faults: watch::Sender<()>,
    cancel: CancellationToken,
    tasks: TaskTracker,
}

impl Plant {
    /// Starts the devices. Devices with the same address share a server. Those that also have the
    /// same unit are simulated as one device.
    ///
    /// # Errors
    /// Returns a [`PlantError`]. Nothing is left running then.
    pub async fn start(
        devices: &BTreeMap<Name, DeviceSpec>,
        options: PlantOptions,
    ) -> Result<Self, PlantError> {
        let log =
            Arc::new(WriteLog::open(options.write_log.as_deref()).map_err(PlantError::WriteLog)?);
        let mut plant = Self {
            devices: BTreeMap::new(),
            instruments: BTreeMap::new(),
            addresses: BTreeMap::new(),
            log: Arc::clone(&log),
            warm_up_series: vec![],
            faults: watch::Sender::new(()),
            cancel: CancellationToken::new(),
            tasks: TaskTracker::new(),
        };
        let mut servers: BTreeMap<&str, ModbusUnits> = BTreeMap::new();
        for (name, spec) in devices.iter().filter(|(_, spec)| spec.driver.is_modbus()) {
            let units = servers
                .entry(&spec.address)
                .or_insert_with(|| ModbusUnits::new(Arc::clone(&log), Framing::of(spec.driver)));
            let device = units.add(spec.unit_id, Device::new(name, spec, options.fence)?);
            let other = device.lock().name.clone();
            if devices[&other].simulate != spec.simulate {
                return Err(PlantError::SameUnit {
                    device: name.clone(),
                    other,
                    unit: spec.unit_id,
                    address: spec.address.clone(),
                });
            }
            if let Some(warm_up) = options.warm_up.filter(|_| other == *name) {
                plant
                    .warm_up_series
                    .extend(warm_up.run(name, spec, &mut device.lock()));
            }
            device
                .lock()
                .apply_quirks(name, &spec.quirks, SystemClock.now())?;
            plant.devices.insert(name.clone(), device);
        }
        let racks = plant
            .create_instruments(devices)?
            .into_iter()
            .map(|(address, rack)| (address, ServerBackend::Line(rack)));
        let servers: Vec<_> = servers
            .into_iter()
            .map(|(address, units)| (address, ServerBackend::Modbus(units)))
            .chain(racks)
            .collect();
        for (address, backend) in servers {
            let listener = listen(address, options.bind).await?;
            let local = listener.local_addr().map_err(|source| PlantError::Listen {
                address: address.to_owned(),
                source,
            })?;
            let devices_at_address = devices.iter().filter(|(_, spec)| spec.address == address);
            let single_connection_device = devices_at_address
                .clone()
                .find(|(_, spec)| spec.fencing == Fencing::SingleConnection);
            plant
                .addresses
                .extend(devices_at_address.map(|(name, _)| (name.clone(), local)));
            let server = Server {
                backend: Arc::new(backend),
                single_connection: single_connection_device
                    .map(|(name, _)| (name.to_string(), options.second_connection)),
                log: Arc::clone(&log),
                faults: plant.faults.subscribe(),
                cancel: plant.cancel.clone(),
                tasks: plant.tasks.clone(),
            };
            plant.tasks.spawn(server.serve(listener));
        }
        let distinct_devices = plant
            .devices
            .iter()
            .filter(|(name, device)| device.lock().name == **name)
            .map(|(_, device)| Arc::clone(device))
            .collect();
        plant.tasks.spawn(
            plant
                .cancel
                .clone()
                .run_until_cancelled_owned(advance(distinct_devices, options.tick)),
        );
        Ok(plant)
    }

    /// Creates the line instruments, grouped by address.
    fn create_instruments<'a>(
        &mut self,
        devices: &'a BTreeMap<Name, DeviceSpec>,
    ) -> Result<BTreeMap<&'a str, Rack>, PlantError> {
        let mut racks = BTreeMap::new();
        for (name, spec) in devices
            .iter()
            .filter(|(_, spec)| matches!(spec.driver, DriverKind::Scpi | DriverKind::Line))
        {
            if spec.simulate.is_some() || !spec.quirks.is_empty() {
                return Err(PlantError::NoModel(name.clone()));
            }
            let instrument = Arc::new(Mutex::new(Instrument::new(name, spec)));
            self.instruments
                .insert(name.clone(), Arc::clone(&instrument));
            let empty = || Rack {
                instruments: vec![],
                log: Arc::clone(&self.log),
            };
            racks
                .entry(spec.address.as_str())
                .or_insert_with(empty)
                .instruments
                .push(instrument);
        }
        Ok(racks)
    }

    /// Returns the address at which a device's server listens.
    pub fn address(&self, device: &str) -> Option<SocketAddr> {
        self.addresses.get(device).copied()
    }

    /// Returns the samples that were recorded during the warm-up.
    pub fn warm_up_series(&self) -> &[WarmUpSeries] {
        &self.warm_up_series
    }

    /// Returns the names of the devices.
    pub fn devices(&self) -> impl Iterator<Item = &Name> {
        self.addresses.keys()
    }

    /// Sets the fault of a device, or clears it with `None`. Returns `false` if there is no such
    /// device.
    pub fn inject(&self, device: &str, fault: Option<Fault>) -> bool {
        if let Some(instrument) = self.instruments.get(device) {
            instrument.lock().fault = fault;
            return true;
        }
        let Some(device) = self.devices.get(device) else {
            return false;
        };
        device.lock().inject(fault, SystemClock.now());
        self.faults.send_replace(());
        true
    }

    /// Returns the active fault of a device.
    pub fn fault(&self, device: &str) -> Option<Fault> {
        self.instruments.get(device).map_or_else(
            || self.devices.get(device)?.lock().fault(),
            |instrument| instrument.lock().fault,
        )
    }

    /// Returns the number of read requests that a Modbus device has received.
    pub fn reads(&self, device: &str) -> u64 {
        self.devices
            .get(device)
            .map_or(0, |device| device.lock().reads)
    }

    /// Returns the last 100,000 received writes, oldest first.
    pub fn writes(&self) -> Vec<WriteRecord> {
        self.log.records()
    }

    /// Returns the last 100,000 connections to single-connection devices, oldest first.
    pub fn connections(&self) -> Vec<ConnectionRecord> {
        self.log.connections()
    }

    /// Returns the actual content of a device, regardless of any fault. Returns `None` if the
    /// device or an address does not exist.
    pub fn peek(&self, device: &str, first: Register, count: u16) -> Option<RawData> {
        self.devices
            .get(device)?
            .lock()
            .peek(SystemClock.now(), first, count)
    }

    /// Changes coils or holding registers directly, as an operator at the device's panel would. The
    /// change is not logged.
    ///
    /// # Errors
    /// Returns the exception with which the device refuses the change, or
    /// [`Exception::GatewayTargetFailedToRespond`] if there is no such device.
    pub fn poke(&self, device: &str, first: Register, data: &RawData) -> Result<(), Exception> {
        self.devices
            .get(device)
            .ok_or(Exception::GatewayTargetFailedToRespond)?
            .lock()
            .write(first, data)
    }

    /// Stops the devices and waits until their connections and ports are closed.
    pub async fn stop(self) {
        self.cancel.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

impl Drop for Plant {
    fn drop(&mut self) {
        self.cancel.cancel();
    }
}

async fn listen(address: &str, bind: Bind) -> Result<TcpListener, PlantError> {
    let bound = match bind {
        Bind::Configured => TcpListener::bind(address).await,
        Bind::Loopback => TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await,
    };
    bound.map_err(|source| PlantError::Listen {
        address: address.to_owned(),
        source,
    })
}

/// Advances all devices at each tick. After the host was paused, missed ticks are skipped, and the
/// models limit the time that they simulate in one step.
async fn advance(devices: Vec<Arc<Mutex<Device>>>, tick: Duration) {
    // An interval of zero would panic. One millisecond is finer than any model needs.
    let mut ticks = tokio::time::interval(tick.max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut previous_tick = ticks.tick().await;
    loop {
        let now = ticks.tick().await;
        let dt = (now - previous_tick).as_secs_f64();
        previous_tick = now;
        for device in &devices {
            device.lock().step(dt);
        }
    }
}
