//! The descriptor of the SECoP driver.

use super::SecopDriver;
use crate::bus::{BusFactory, BusHandle};
use crate::descriptor::{Capabilities, Descriptor};
use crate::driver::DriverError;
use crate::open::BusParts;
use crate::variable::{BrowseRequest, Catalog};
use futures::future::BoxFuture;
use labkeeper_model::site::{Ageing, DeviceSpec, TagSpec};

pub(crate) struct Secop;

impl Descriptor for Secop {
    fn open(&self, parts: BusParts) -> (BusHandle, BusFactory) {
        let sink = parts.sink.clone();
        parts.open(move |spec, link| SecopDriver::new(spec, link, &*sink))
    }

    fn capabilities(&self, device: &DeviceSpec) -> Capabilities {
        Capabilities {
            confirms_final_value: true,
            has_login: true,
            ..Capabilities::of_instrument(device)
        }
    }

    /// The driver pings the node, and watches the updates of each module.
    fn ageing(&self, _: &DeviceSpec, _: &TagSpec) -> Ageing {
        Ageing::Watched
    }

    fn pushes_changes(&self, _: &TagSpec) -> bool {
        true
    }

    fn browse<'a>(
        &self,
        request: &'a BrowseRequest,
    ) -> BoxFuture<'a, Result<Catalog, DriverError>> {
        Box::pin(super::browse(request))
    }
}
