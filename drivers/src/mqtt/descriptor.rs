//! The descriptor of the MQTT driver.

use super::MqttDriver;
use crate::bus::{BusFactory, BusHandle};
use crate::descriptor::{Capabilities, Descriptor};
use crate::driver::DriverError;
use crate::explore::Exploration;
use crate::open::BusParts;
use crate::variable::Catalog;
use futures::future::BoxFuture;
use labkeeper_model::site::{Ageing, DeviceSpec, TagSpec};
use std::sync::Arc;

pub(crate) struct Mqtt;

impl Descriptor for Mqtt {
    fn open(&self, parts: BusParts) -> (BusHandle, BusFactory) {
        let options = parts.options.clone();
        let clock = Arc::clone(&parts.clock);
        parts.open(move |spec, link| {
            MqttDriver::new(spec, link, options.clone(), Arc::clone(&clock))
        })
    }

    fn capabilities(&self, device: &DeviceSpec) -> Capabilities {
        // A node that is not the owner has its own client id.
        Capabilities {
            allows_other_connections: true,
            has_separate_messages: true,
            has_login: true,
            ..Capabilities::of_instrument(device)
        }
    }

    fn ageing(&self, device: &DeviceSpec, _: &TagSpec) -> Ageing {
        if device.mqtt.online.is_empty() {
            Ageing::Brokered
        } else {
            Ageing::Watched
        }
    }

    fn pushes_changes(&self, _: &TagSpec) -> bool {
        true
    }

    fn can_keep_connection(&self, old: &DeviceSpec, new: &DeviceSpec) -> bool {
        old.driver == new.driver && old.mqtt.login == new.mqtt.login
    }

    fn explore<'a>(&self, request: &'a Exploration) -> BoxFuture<'a, Result<Catalog, DriverError>> {
        Box::pin(super::explore::explore(request))
    }
}
