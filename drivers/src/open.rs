//! Selects the driver for a bus. This is the only file that constructs all drivers.

use crate::bus::{BusFactory, BusHandle, BusOptions, BusSpec, SampleSink};
use crate::clock::Clock;
use crate::computed::ComputedDriver;
use crate::driver::DriverError;
use crate::epics::EpicsDriver;
use crate::gate::GateHandshake;
use crate::line::LineDriver;
use crate::link::Link;
use crate::modbus::ModbusDriver;
use crate::mqtt::MqttDriver;
use crate::opcua::OpcUaDriver;
use crate::python::PythonDriver;
use crate::secop::SecopDriver;
use crate::variable::{BrowseRequest, Catalog};
use labkeeper_model::site::DriverKind;
use std::sync::Arc;

impl BusHandle {
    /// Creates a bus with the driver that its devices are configured with. The bus does nothing until a task from the factory runs.
    #[must_use]
    pub fn open(spec: BusSpec, options: BusOptions, sink: Arc<dyn SampleSink>, clock: Arc<dyn Clock>) -> (Self, BusFactory) {
        let link = link(&spec, &options);
        let (handle, factory) = match spec.driver {
            DriverKind::ModbusTcp | DriverKind::ModbusRtu => {
                Self::open_with(move |spec| ModbusDriver::new(spec, link.clone()), spec, options, sink, clock)
            }
            DriverKind::Scpi | DriverKind::Line => {
                Self::open_with(move |spec| LineDriver::new(spec, link.clone()), spec, options, sink, clock)
            }
            DriverKind::Python => {
                let driver_options = options.clone();
                Self::open_with(move |spec| PythonDriver::new(spec, link.clone(), driver_options.clone()), spec, options, sink, clock)
            }
            DriverKind::Computed => {
                let calculator = options.protocols.calculator.clone();
                Self::open_with(move |spec| ComputedDriver::new(spec, calculator.clone()), spec, options, sink, clock)
            }
            DriverKind::Epics => {
                let site = options.protocols.site();
                Self::open_with(move |spec| EpicsDriver::new(spec, link.clone(), site), spec, options, sink, clock)
            }
            DriverKind::OpcUa => {
                let protocols = options.protocols.clone();
                Self::open_with(move |spec| OpcUaDriver::new(spec, link.clone(), protocols.clone()), spec, options, sink, clock)
            }
            DriverKind::Secop => Self::open_with(move |spec| SecopDriver::new(spec, link.clone()), spec, options, sink, clock),
            DriverKind::Mqtt => {
                let driver_options = options.clone();
                let driver_clock = Arc::clone(&clock);
                Self::open_with(
                    move |spec| MqttDriver::new(spec, link.clone(), driver_options.clone(), Arc::clone(&driver_clock)),
                    spec,
                    options,
                    sink,
                    clock,
                )
            }
        };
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
    Link { address: spec.address.clone(), source: options.source, write_timeout: options.write_timeout, gate }
}

/// Lists the variables of a server, over a connection of its own. It writes nothing.
///
/// # Errors
/// Fails if the server cannot be reached, refuses the client or does not respond.
pub async fn browse(request: &BrowseRequest) -> Result<Catalog, DriverError> {
    match request.driver {
        DriverKind::Epics => crate::epics::browse(request).await,
        DriverKind::OpcUa => crate::opcua::browse(request).await,
        DriverKind::Secop => crate::secop::browse(request).await,
        other => Err(DriverError::permanent(format!("the driver {} cannot list a device's variables", other.as_str()))),
    }
}

/// Generates an OPC UA client certificate. Returns it with its key in PEM, and alone in DER.
///
/// # Errors
/// Fails if this binary was built without OPC UA.
pub fn generate_opcua_certificate() -> Result<(String, Vec<u8>), DriverError> {
    crate::opcua::generate_certificate()
}
