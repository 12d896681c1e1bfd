//! Stands in for the OPC UA driver in a build without the feature `opcua`. Everything fails with
//! the remedy.

pub(crate) mod descriptor;

use crate::ProtocolSettings;
use crate::bus::BusSpec;
use crate::driver::{
    Delivery, Driver, DriverError, ReadRequest, Reading, WriteError, WriteRequest,
};
use crate::link::Link;
use crate::send_permit::SendPermit;
use crate::variable::{BrowseRequest, Catalog};
use std::sync::Arc;

fn missing() -> DriverError {
    DriverError::permanent(
        "this binary was built without OPC UA; install a package, or build with the feature opcua",
    )
}

pub(crate) async fn browse(_: &BrowseRequest) -> Result<Catalog, DriverError> {
    Err(missing())
}

pub(crate) fn generate_certificate() -> Result<(String, Vec<u8>), DriverError> {
    Err(missing())
}

pub(crate) struct OpcUaDriver;

impl OpcUaDriver {
    pub(crate) fn new(_: &BusSpec, _: Link, _: ProtocolSettings) -> Self {
        Self
    }
}

impl Driver for OpcUaDriver {
    type Query = ();

    fn plan(&self, _: usize, _: &[usize]) -> Vec<ReadRequest<()>> {
        vec![]
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        Err(missing())
    }

    fn is_connected(&self) -> bool {
        false
    }

    fn is_closed_by_peer(&self) -> bool {
        false
    }

    async fn read(&mut self, _: usize, _: &ReadRequest<()>) -> Result<Vec<Reading>, DriverError> {
        Err(missing())
    }

    async fn write(
        &mut self,
        _: &WriteRequest,
        _: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        Err(WriteError::NotSent(missing().into()))
    }

    fn close(&mut self) {}
}
