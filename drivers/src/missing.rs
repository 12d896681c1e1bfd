//! Stands in for a driver that this binary was built without. Each attempt to connect fails with the remedy.

use crate::driver::{Delivery, Driver, DriverError, ReadRequest, Reading, WriteError, WriteRequest};
use crate::send_permit::SendPermit;
use labkeeper_model::site::DriverKind;
use std::sync::Arc;

pub(crate) struct MissingDriver(pub DriverKind);

impl MissingDriver {
    pub(crate) fn error(&self) -> DriverError {
        let driver = self.0.as_str();
        DriverError::permanent(format!(
            "this binary was built without the driver {driver}; install a package, or build with the feature {driver}"
        ))
    }
}

impl Driver for MissingDriver {
    type Query = ();

    fn plan(&self, _: usize, _: &[usize]) -> Vec<ReadRequest<()>> {
        vec![]
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        Err(self.error())
    }

    fn is_connected(&self) -> bool {
        false
    }

    fn is_closed_by_peer(&self) -> bool {
        false
    }

    async fn read(&mut self, _: usize, _: &ReadRequest<()>) -> Result<Vec<Reading>, DriverError> {
        Err(self.error())
    }

    async fn write(&mut self, _: &WriteRequest, _: &Arc<SendPermit>) -> Result<Delivery, WriteError> {
        Err(WriteError::NotSent(self.error().into()))
    }

    fn close(&mut self) {}
}
