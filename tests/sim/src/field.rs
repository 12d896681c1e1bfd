//! The simulated devices and the links to them: which node reaches which segment, and how a device
//! handles a request.
//!
//! A device with a fence refuses a claim that is older than its newest claim. It also refuses a
//! write on a connection that claimed an older epoch. A device without a fence executes every
//! request that reaches it.

use crate::clock::SimTime;
use crate::event::{DeviceRequest, DeviceResponse, Purpose};
use crate::plant::Plant;
use labkeeper_model::{Epoch, Name, Quality, Sample, Timestamp, Value};
use std::collections::BTreeMap;

/// All devices.
#[derive(Clone, Debug)]
pub struct Field {
    devices: Vec<Device>,
    /// The number of active cuts of each link, indexed by node and segment.
    cuts: Vec<Vec<u8>>,
}

#[derive(Clone, Debug)]
struct Device {
    segment: usize,
    has_fence: bool,
    newest_claim: Epoch,
    values: BTreeMap<Name, Value>,
    /// The number of active faults that keep the device switched off.
    power_faults: u8,
}

impl Field {
    /// Creates the devices in their initial state, with every tag at its safe value.
    pub fn new(plant: &Plant) -> Self {
        let device = |info: &crate::plant::DeviceInfo| Device {
            segment: info.segment,
            has_fence: info.has_fence,
            newest_claim: Epoch(0),
            values: info
                .tags
                .iter()
                .map(|tag| (tag.clone(), Value::F64(crate::plant::SAFE)))
                .collect(),
            power_faults: 0,
        };
        let devices = plant.devices.iter().map(device).collect();
        Self {
            devices,
            cuts: vec![vec![0; plant.segments.len()]; plant.nodes.len()],
        }
    }

    /// Adds or removes one cut of the link from a node to a segment.
    pub fn cut(&mut self, node: usize, segment: usize, is_cut: bool) {
        adjust_count(&mut self.cuts[node][segment], is_cut);
    }

    /// Adds or removes one fault that keeps a device switched off.
    pub fn switch(&mut self, device: usize, is_off: bool) {
        adjust_count(&mut self.devices[device].power_faults, is_off);
    }

    /// Returns whether a node can exchange requests and responses with a device.
    pub fn reaches(&self, node: usize, device: usize) -> bool {
        let device = &self.devices[device];
        device.power_faults == 0 && self.cuts[node][device.segment] == 0
    }

    /// Changes a value at the device itself, bypassing all nodes.
    pub fn set_locally(&mut self, device: usize, tag: &Name, value: Value) {
        self.devices[device].values.insert(tag.clone(), value);
    }

    /// Executes a request at its device.
    pub fn execute(&mut self, request: &DeviceRequest, now: SimTime) -> DeviceResponse {
        let device = &mut self.devices[request.op.device];
        let epoch = request.op.epoch;
        match &request.op.purpose {
            Purpose::Connect | Purpose::Poll | Purpose::Probe | Purpose::ReadOnlyPoll => {
                DeviceResponse::Done
            }
            Purpose::Claim if epoch < device.newest_claim => DeviceResponse::Refused,
            Purpose::Claim => {
                device.newest_claim = epoch;
                DeviceResponse::Done
            }
            Purpose::FirstReading | Purpose::JobReading(..) => {
                DeviceResponse::Readings(device.readings(now))
            }
            Purpose::JobWrite(_) | Purpose::Policy(..) | Purpose::GoSafe | Purpose::Heartbeat => {
                device.write(request, epoch)
            }
        }
    }
}

impl Device {
    fn write(&mut self, request: &DeviceRequest, epoch: Epoch) -> DeviceResponse {
        if self.has_fence && epoch < self.newest_claim {
            return DeviceResponse::Refused;
        }
        if let Some((tag, value)) = &request.write
            && let Some(stored) = self.values.get_mut(tag.tag())
        {
            stored.clone_from(value);
        }
        DeviceResponse::Done
    }

    fn readings(&self, now: SimTime) -> BTreeMap<Name, Sample> {
        // In the product, the reader sets a sample's time. True time is good enough here, because
        // no decision depends on it.
        let time = Timestamp(now.0.cast_signed());
        let sample = |value: &Value| Sample {
            time,
            value: Some(value.clone()),
            quality: Quality::Good,
        };
        self.values
            .iter()
            .map(|(tag, value)| (tag.clone(), sample(value)))
            .collect()
    }
}

fn adjust_count(count: &mut u8, is_added: bool) {
    *count = if is_added {
        count.saturating_add(1)
    } else {
        count.saturating_sub(1)
    };
}
