//! Reads one device in `site.toml`, and applies the defaults that depend on its other keys. Its
//! profile has already been merged into it.

use super::table::read_keys;
use super::tag;
use crate::source::Table;
use labkeeper_model::Name;
use labkeeper_model::site::keys::{Case, DEVICE, Setting};
use labkeeper_model::site::{
    DeviceSpec, DriverKind, Fencing, PythonLink, PythonOptions, ServerOptions,
};

/// Returns `None`, and records an error, if a required key is missing or invalid.
pub(crate) fn read(table: Table<'_>, name: &Name) -> Option<DeviceSpec> {
    let mut case = Case::default();
    let (settings, is_complete) = read_keys(&table, &DEVICE.keys, &mut case);
    let tags = table
        .tables("tags")
        .into_iter()
        .filter_map(|(name, tag)| Some((name, tag::read(tag, &case)?)))
        .collect();
    table.finish();

    let driver = case.driver.filter(|_| is_complete)?;
    let has_fence = *DEVICE.keys.find("fence", &settings) != Setting::Absent;
    // Only Python and computed devices can keep this address.
    let address = if driver == DriverKind::Python {
        PythonOptions::placeholder_address(name)
    } else {
        DeviceSpec::computed_address(name)
    };
    let mut device = DEVICE.set(
        DeviceSpec {
            address,
            line: driver.line_default().into(),
            ..DeviceSpec::default()
        },
        settings,
    );

    if !has_fence {
        device.fencing = default_fencing(&device);
    }
    if device.server.fingerprint.is_some() && device.server.certificate.is_none() {
        device.server.certificate = Name::new(ServerOptions::CERTIFICATE_DEFAULT).ok();
    }

    Some(DeviceSpec { tags, ..device })
}

/// Returns the fencing of a device without `fence`. A driver host is its own gate.
pub(crate) fn default_fencing(device: &DeviceSpec) -> Fencing {
    match &device.python {
        Some(python) if python.link == PythonLink::Host => Fencing::Gate {
            address: device.address.clone(),
        },
        _ => device.driver.fencing_default(&device.line),
    }
}
