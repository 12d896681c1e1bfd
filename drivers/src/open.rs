//! Opens a bus, or lists a server's variables, through the descriptor of its driver.

use crate::bus::{BusFactory, BusHandle, BusOptions, BusSpec, SampleSink};
use crate::clock::Clock;
use crate::descriptor;
use crate::driver::{Driver, DriverError};
use crate::gate::GateHandshake;
use crate::link::Link;
use crate::variable::{BrowseRequest, Catalog};
use std::sync::Arc;

/// Everything that a bus needs, except its driver.
pub struct BusParts {
    spec: BusSpec,
    pub(crate) sink: Arc<dyn SampleSink>,
    pub(crate) options: BusOptions,
    pub(crate) clock: Arc<dyn Clock>,
}

impl BusParts {
    /// Creates the bus. `driver` is called once for each start of its task.
    pub(crate) fn open<D: Driver + 'static>(
        self,
        driver: impl Fn(&BusSpec, Link) -> D + Send + Sync + 'static,
    ) -> (BusHandle, BusFactory) {
        let link = link(&self.spec, &self.options);
        BusHandle::open_with(
            move |spec| driver(spec, link.clone()),
            self.spec,
            self.options,
            self.sink,
            self.clock,
        )
    }
}

impl BusHandle {
    /// Creates a bus with the driver that its devices are configured with. The bus does nothing
    /// until a task from the factory runs.
    pub fn open(
        spec: BusSpec,
        options: BusOptions,
        sink: Arc<dyn SampleSink>,
        clock: Arc<dyn Clock>,
    ) -> (Self, BusFactory) {
        let (handle, factory) = descriptor::of_kind(spec.driver).open(BusParts {
            spec,
            sink,
            options,
            clock,
        });
        (handle, factory.staggered())
    }
}

/// Returns the connection parameters for the devices of a bus.
fn link(spec: &BusSpec, options: &BusOptions) -> Link {
    let gate = spec.gate().map(|(segment, address)| GateHandshake {
        address: address.to_owned(),
        segment: segment.clone(),
        epoch: options.epoch,
        node: options.node.clone(),
    });
    Link {
        address: spec.address.clone(),
        source: options.source,
        write_timeout: options.write_timeout,
        gate,
    }
}

/// Lists the variables of a server, over a connection of its own. It writes nothing.
pub async fn browse(request: &BrowseRequest) -> Result<Catalog, DriverError> {
    descriptor::of_kind(request.driver).browse(request).await
}

/// Generates an OPC UA client certificate. Returns it with its key in PEM, and alone in DER.
///
/// # Errors
/// Fails if this binary was built without OPC UA.
pub fn generate_opcua_certificate() -> Result<(String, Vec<u8>), DriverError> {
    crate::opcua::generate_certificate()
}
