//! The descriptor of the EPICS driver.

use super::EpicsDriver;
use crate::bus::{BusFactory, BusHandle};
use crate::descriptor::{Capabilities, Descriptor};
use crate::driver::DriverError;
use crate::open::BusParts;
use crate::variable::{BrowseRequest, Catalog};
use futures::future::BoxFuture;
use labkeeper_model::site::{Ageing, DeviceSpec, TagSpec};
use std::net::{IpAddr, SocketAddr};

/// The PVs that are searched for to find an IOC. They fit into one datagram, and one existing PV
/// among them is enough.
const SEARCHED_PVS_MAX: usize = 10;

pub(crate) struct Epics;

impl Descriptor for Epics {
    fn open(&self, parts: BusParts) -> (BusHandle, BusFactory) {
        let site = parts.options.protocols.site();
        parts.open(move |spec, link| EpicsDriver::new(spec, link, site))
    }

    fn locate<'a>(
        &self,
        device: &'a DeviceSpec,
        source: Option<IpAddr>,
    ) -> BoxFuture<'a, Vec<SocketAddr>> {
        let pvs: Vec<&str> = device
            .tags
            .values()
            .filter_map(|tag| tag.source.variable()?.pv.as_deref())
            .take(SEARCHED_PVS_MAX)
            .collect();
        Box::pin(async move {
            super::server_address(&device.address, source, &pvs)
                .await
                .into_iter()
                .collect()
        })
    }

    fn capabilities(&self, device: &DeviceSpec) -> Capabilities {
        Capabilities {
            echoes_setpoints: true,
            has_login: true,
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
