//! The descriptor of Modbus TCP and Modbus RTU.

use super::ModbusDriver;
use crate::bus::{BusFactory, BusHandle};
use crate::descriptor::{Capabilities, Descriptor};
use crate::driver::DriverError;
use crate::explore::Exploration;
use crate::open::BusParts;
use crate::variable::Catalog;
use futures::future::BoxFuture;
use labkeeper_model::site::{Ageing, DeviceSpec, DriverKind, TagSpec};

pub(crate) struct Modbus;

impl Descriptor for Modbus {
    fn open(&self, parts: BusParts) -> (BusHandle, BusFactory) {
        parts.open(ModbusDriver::new)
    }

    fn capabilities(&self, device: &DeviceSpec) -> Capabilities {
        if device.driver == DriverKind::ModbusRtu {
            Capabilities::of_shared_line(device)
        } else {
            Capabilities::of_instrument(device)
        }
    }

    fn ageing(&self, _: &DeviceSpec, _: &TagSpec) -> Ageing {
        Ageing::Polled
    }

    /// The default pause of RTU is not omitted, because it outweighs a shorter pause of another
    /// device at the address.
    fn omit_defaults(&self, device: &mut DeviceSpec) {
        if device.driver == DriverKind::ModbusTcp {
            device.modbus.pause = device.modbus.pause.filter(|pause| !pause.is_zero());
        }
    }

    /// Returns one number for each register or bit.
    fn probe_answers(&self, response: String) -> Vec<String> {
        let Ok(values) = serde_json::from_str::<Vec<serde_json::Value>>(&response) else {
            return vec![response];
        };
        values
            .iter()
            .map(|value| {
                value
                    .as_bool()
                    .map_or_else(|| value.to_string(), |bit| u8::from(bit).to_string())
            })
            .collect()
    }

    fn explore<'a>(&self, request: &'a Exploration) -> BoxFuture<'a, Result<Catalog, DriverError>> {
        Box::pin(super::explore::explore(request))
    }
}
