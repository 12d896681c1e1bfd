//! The descriptor of the `scpi` and `line` drivers.

use super::LineDriver;
use crate::bus::{BusFactory, BusHandle};
use crate::descriptor::{Capabilities, Descriptor};
use crate::driver::DriverError;
use crate::explore::Exploration;
use crate::open::BusParts;
use crate::variable::Catalog;
use futures::future::BoxFuture;
use labkeeper_model::site::{Ageing, DeviceSpec, TagSpec};

pub(crate) struct Line;

impl Descriptor for Line {
    fn open(&self, parts: BusParts) -> (BusHandle, BusFactory) {
        parts.open(LineDriver::new)
    }

    fn capabilities(&self, device: &DeviceSpec) -> Capabilities {
        Capabilities::of_shared_line(device)
    }

    fn ageing(&self, _: &DeviceSpec, _: &TagSpec) -> Ageing {
        Ageing::Polled
    }

    fn explore<'a>(&self, request: &'a Exploration) -> BoxFuture<'a, Result<Catalog, DriverError>> {
        Box::pin(super::explore::explore(request))
    }

    fn is_repeatable(&self, device: &DeviceSpec, query: &str) -> bool {
        super::explore::is_repeatable(device, query)
    }
}
