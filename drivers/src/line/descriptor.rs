//! The descriptor of the `scpi` and `line` drivers.

use super::LineDriver;
use crate::bus::{BusFactory, BusHandle};
use crate::descriptor::{Capabilities, Descriptor};
use crate::open::BusParts;
use labkeeper_model::site::DeviceSpec;

pub(crate) struct Line;

impl Descriptor for Line {
    fn open(&self, parts: BusParts) -> (BusHandle, BusFactory) {
        parts.open(LineDriver::new)
    }

    fn capabilities(&self, device: &DeviceSpec) -> Capabilities {
        Capabilities::of_shared_line(device)
    }
}
