//! One simulated device: its memory, its physics, its faults, and its fence if it has one.
//!
//! It knows nothing of requests, sockets and tasks.

use super::fault::Fault;
use super::fence::{Fence, FenceMode, Kind};
use super::image::{Field, Image};
use super::model::{Model, model};
use super::plant::PlantError;
use super::quirk::Quirks;
use crate::modbus::Cells;
use crate::modbus::Exception;
use labkeeper_model::site::{DeviceSpec, Fencing, Register, ValueType};
use labkeeper_model::{Epoch, Name, Timestamp, Value};

/// A device, its memory, and what is wrong with it.
pub(super) struct Device {
    pub(super) name: Name,
    pub(super) quirks: Quirks,
    /// How many requests to read have reached it.
    pub(super) reads: u64,
    model: Box<dyn Model>,
    image: Image,
    fault: Option<Fault>,
    /// What readings show while the fault is "stuck", and since when.
    frozen: Option<(Image, Timestamp)>,
    fence: Option<Fence>,
}

impl Device {
    /// A device as declared, switched on.
    pub(super) fn new(name: &Name, spec: &DeviceSpec, fence_mode: FenceMode) -> Result<Self, PlantError> {
        let unknown = || PlantError::UnknownModel { device: name.clone(), model: spec.simulate.clone().unwrap_or_default() };
        let model = model(spec.simulate.as_deref(), name.as_str()).ok_or_else(unknown)?;
        let mut image = model.image();
        let fence = match spec.fencing {
            Fencing::DeviceToken { register } => {
                image = image.with(Field::new(register.table, register.address, ValueType::U32), Value::U64(0));
                Some(Fence::new(register, fence_mode))
            }
            _ => None,
        };
        Ok(Self { name: name.clone(), quirks: Quirks::default(), reads: 0, model, image, fault: None, frozen: None, fence })
    }

    /// Takes on the quirks of a declaration.
    pub(super) fn take_on(&mut self, name: &Name, quirks: &[String], now: Timestamp) -> Result<(), PlantError> {
        for quirk in quirks {
            self.quirks.add(quirk).ok_or_else(|| PlantError::UnknownQuirk { device: name.clone(), quirk: quirk.clone() })?;
        }
        self.inject(self.quirks.fault, now);
        Ok(())
    }

    /// The fault that it has.
    pub(super) const fn fault(&self) -> Option<Fault> {
        self.fault
    }

    /// Makes a fault begin, or all faults end.
    pub(super) fn inject(&mut self, fault: Option<Fault>, now: Timestamp) {
        self.frozen = (fault == Some(Fault::Stuck)).then(|| (self.image.clone(), now));
        self.fault = fault;
    }

    /// What a reading shows.
    pub(super) fn read(&self, now: Timestamp, first: Register, count: u16) -> Result<Cells, Exception> {
        let (image, at) = self.frozen.as_ref().map_or((&self.image, now), |(image, since)| (image, *since));
        self.model.at(at, first, count).map_or_else(|| image.read(first, count), Ok)
    }

    /// What it really holds.
    pub(super) fn peek(&self, now: Timestamp, first: Register, count: u16) -> Option<Cells> {
        self.model.at(now, first, count).or_else(|| self.image.read(first, count).ok())
    }

    /// Advances by `dt` seconds.
    pub(super) fn step(&mut self, dt: f64) {
        self.model.step(dt);
        self.model.publish(&mut self.image);
    }

    /// What a write is to its fence.
    ///
    /// # Errors
    /// The exception with which the fence refuses it in any case.
    pub(super) fn kind(&self, first: Register, cells: &Cells) -> Result<Kind, Exception> {
        self.fence.as_ref().map_or(Ok(Kind::Plain), |fence| fence.kind(first, cells))
    }

    /// Writes cells for a master whose connection holds `held`; what it holds afterwards.
    pub(super) fn write_for(&mut self, held: Option<Epoch>, first: Register, cells: &Cells) -> Result<Option<Epoch>, Exception> {
        let kind = self.kind(first, cells)?;
        if let Some(fence) = &mut self.fence {
            fence.admit(kind, held)?;
            let (register, newest) = fence.shown();
            self.image.set(register, &newest);
        }
        match kind {
            Kind::Claim(epoch) => Ok(Some(epoch)),
            Kind::Plain => self.write(first, cells).map(|()| held),
        }
    }

    /// Writes cells, whoever it is; a refused write leaves everything as it was.
    pub(super) fn write(&mut self, first: Register, cells: &Cells) -> Result<(), Exception> {
        let before = self.image.clone();
        let written = self.image.write(first, cells).and_then(|()| self.model.adopt(&self.image));
        match written {
            Ok(()) => self.model.publish(&mut self.image),
            Err(_) => self.image = before,
        }
        written
    }
}
