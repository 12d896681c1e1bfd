//! The descriptor of computed devices.

use super::ComputedDriver;
use crate::bus::{BusFactory, BusHandle};
use crate::descriptor::{Capabilities, Descriptor};
use crate::open::BusParts;
use labkeeper_model::site::{Ageing, DeviceSpec, TagSpec};

pub(crate) struct Computed;

impl Descriptor for Computed {
    fn open(&self, parts: BusParts) -> (BusHandle, BusFactory) {
        let calculator = parts.options.protocols.calculator.clone();
        parts.open(move |spec, _| ComputedDriver::new(spec, calculator.clone()))
    }

    fn capabilities(&self, device: &DeviceSpec) -> Capabilities {
        Capabilities {
            is_controlled: false,
            has_instrument: false,
            has_address: false,
            allows_other_connections: true,
            ..Capabilities::of_instrument(device)
        }
    }

    fn ageing(&self, _: &DeviceSpec, _: &TagSpec) -> Ageing {
        Ageing::Computed
    }
}
