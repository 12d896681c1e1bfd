//! The descriptor of the OPC UA driver.

use super::OpcUaDriver;
use crate::bus::{BusFactory, BusHandle};
use crate::descriptor::{Capabilities, Descriptor};
use crate::driver::DriverError;
use crate::open::BusParts;
use crate::variable::{BrowseRequest, Catalog};
use futures::future::BoxFuture;
use labkeeper_model::site::{Ageing, DeviceSpec, TagSpec};

pub(crate) struct OpcUa;

impl Descriptor for OpcUa {
    fn open(&self, parts: BusParts) -> (BusHandle, BusFactory) {
        let protocols = parts.options.protocols.clone();
        parts.open(move |spec, link| OpcUaDriver::new(spec, link, protocols.clone()))
    }

    fn capabilities(&self, device: &DeviceSpec) -> Capabilities {
        Capabilities {
            has_login: true,
            has_action_results: true,
            ..Capabilities::of_instrument(device)
        }
    }

    fn ageing(&self, _: &DeviceSpec, tag: &TagSpec) -> Ageing {
        crate::variable::ageing(tag)
    }

    fn pushes_changes(&self, tag: &TagSpec) -> bool {
        tag.source.variable().is_some_and(|source| source.monitor)
    }

    fn browse<'a>(
        &self,
        request: &'a BrowseRequest,
    ) -> BoxFuture<'a, Result<Catalog, DriverError>> {
        Box::pin(super::browse(request))
    }
}
