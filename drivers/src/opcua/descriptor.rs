//! The descriptor of the OPC UA driver.

use super::OpcUaDriver;
use crate::bus::{BusFactory, BusHandle};
use crate::descriptor::Descriptor;
use crate::driver::DriverError;
use crate::open::BusParts;
use crate::variable::{BrowseRequest, Catalog};
use futures::future::BoxFuture;

pub(crate) struct OpcUa;

impl Descriptor for OpcUa {
    fn open(&self, parts: BusParts) -> (BusHandle, BusFactory) {
        let protocols = parts.options.protocols.clone();
        parts.open(move |spec, link| OpcUaDriver::new(spec, link, protocols.clone()))
    }

    fn browse<'a>(&self, request: &'a BrowseRequest) -> BoxFuture<'a, Result<Catalog, DriverError>> {
        Box::pin(super::browse(request))
    }
}
