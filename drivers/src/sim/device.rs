//! One simulated Modbus device: its memory, its physical model, its fault and its optional fence.
//!
//! This module does not depend on requests, sockets or tasks.

use super::fault::Fault;
use super::fence::{Fence, FenceMode, WriteKind};
use super::image::{Field, Image};
use super::model::{Model, model};
use super::plant::PlantError;
use super::quirk::Quirks;
use crate::modbus::Exception;
use crate::modbus::RawData;
use crate::scale::Scale;
use labkeeper_model::site::{DeviceSpec, Fencing, Register, ValueType};
use labkeeper_model::{Epoch, Name, Timestamp, Value};

/// Gives each required register of plain memory its value, so that the other tags can be used.
fn meet_requirements(image: &mut Image, spec: &DeviceSpec) {
    if spec
        .simulate
        .as_deref()
        .is_some_and(|model| model != "bank")
    {
        return;
    }

    for requirement in &spec.requirements {
        if let Some(tag) = spec.tags.get(&requirement.tag)
            && let Some(source) = tag.source.register().filter(|it| it.bits.is_none())
            && let Some(Ok(value)) = requirement.equals.first().map(|it| tag.coerce(it))
        {
            let mut field = Field::new(source.first.table, source.first.address, tag.value_type);
            field.layout.word_order = source.word_order;
            field.layout.scale = Scale::of(tag);
            image.put(field, value);
        }
    }
}

/// The state of a simulated Modbus device.
pub(super) struct Device {
    pub(super) name: Name,
    pub(super) quirks: Quirks,
    /// The number of read requests that the device has received.
    pub(super) reads: u64,
    model: Box<dyn Model>,
    image: Image,
    fault: Option<Fault>,
    /// While the fault is `stuck`: the image that reads return, and when it was frozen.
    frozen: Option<(Image, Timestamp)>,
    fence: Option<Fence>,
}

impl Device {
    /// Creates a device from its configuration, in its power-on state.
    pub(super) fn new(
        name: &Name,
        spec: &DeviceSpec,
        fence_mode: FenceMode,
    ) -> Result<Self, PlantError> {
        let unknown = || PlantError::UnknownModel {
            device: name.clone(),
            model: spec.simulate.clone().unwrap_or_default(),
        };
        let model = model(spec.simulate.as_deref(), name.as_str()).ok_or_else(unknown)?;
        let mut image = model.image();
        meet_requirements(&mut image, spec);

        let fence = match spec.fencing {
            Fencing::DeviceToken { register } => {
                image = image.with(
                    Field::new(register.table, register.address, ValueType::U32),
                    Value::U64(0),
                );
                Some(Fence::new(register, fence_mode))
            }
            _ => None,
        };
        Ok(Self {
            name: name.clone(),
            quirks: Quirks::default(),
            reads: 0,
            model,
            image,
            fault: None,
            frozen: None,
            fence,
        })
    }

    /// Applies the configured quirks.
    pub(super) fn apply_quirks(
        &mut self,
        name: &Name,
        quirks: &[String],
        now: Timestamp,
    ) -> Result<(), PlantError> {
        for quirk in quirks {
            self.quirks
                .add(quirk)
                .ok_or_else(|| PlantError::UnknownQuirk {
                    device: name.clone(),
                    quirk: quirk.clone(),
                })?;
        }
        self.inject(self.quirks.fault, now);
        Ok(())
    }

    /// Returns the active fault.
    pub(super) const fn fault(&self) -> Option<Fault> {
        self.fault
    }

    /// Sets the fault, or clears it with `None`.
    pub(super) fn inject(&mut self, fault: Option<Fault>, now: Timestamp) {
        self.frozen = (fault == Some(Fault::Stuck)).then(|| (self.image.clone(), now));
        self.fault = fault;
    }

    /// Returns the data that a client reads, which is frozen while the device is stuck.
    pub(super) fn read(
        &self,
        now: Timestamp,
        first: Register,
        count: u16,
    ) -> Result<RawData, Exception> {
        let (image, at) = self
            .frozen
            .as_ref()
            .map_or((&self.image, now), |(image, since)| (image, *since));
        self.model
            .read_at(at, first, count)
            .map_or_else(|| image.read(first, count), Ok)
    }

    /// Returns the actual data, regardless of any fault.
    pub(super) fn peek(&self, now: Timestamp, first: Register, count: u16) -> Option<RawData> {
        self.model
            .read_at(now, first, count)
            .or_else(|| self.image.read(first, count).ok())
    }

    /// Advances by `dt` seconds.
    pub(super) fn step(&mut self, dt: f64) {
        self.model.step(dt);
        self.model.publish(&mut self.image);
    }

    /// Classifies a write as a claim of the fence or an ordinary write.
    ///
    /// # Errors
    /// Returns an exception if the write covers the fence but is not a valid claim.
    pub(super) fn classify_write(
        &self,
        first: Register,
        data: &RawData,
    ) -> Result<WriteKind, Exception> {
        self.fence.as_ref().map_or(Ok(WriteKind::Plain), |fence| {
            fence.classify_write(first, data)
        })
    }

    /// Performs a write, subject to the fence, for a client whose connection has claimed the epoch
    /// `claimed`. Returns the connection's epoch afterwards.
    pub(super) fn write_fenced(
        &mut self,
        claimed: Option<Epoch>,
        first: Register,
        data: &RawData,
    ) -> Result<Option<Epoch>, Exception> {
        let kind = self.classify_write(first, data)?;
        if let Some(fence) = &mut self.fence {
            fence.admit(kind, claimed)?;
            let (register, newest) = fence.registers();
            self.image.set(register, &newest);
        }
        match kind {
            WriteKind::Claim(epoch) => Ok(Some(epoch)),
            WriteKind::Plain => self.write(first, data).map(|()| claimed),
        }
    }

    /// Performs a write without checking the fence. A refused write changes nothing.
    pub(super) fn write(&mut self, first: Register, data: &RawData) -> Result<(), Exception> {
        let before = self.image.clone();
        let written = self
            .image
            .write(first, data)
            .and_then(|()| self.model.apply_write(&self.image));
        match written {
            Ok(()) => self.model.publish(&mut self.image),
            Err(_) => self.image = before,
        }
        written
    }
}
