//! The descriptor of Python drivers and programs.

use super::PythonBus;
use crate::bus::{BusFactory, BusHandle};
use crate::descriptor::{Capabilities, Descriptor};
use crate::open::BusParts;
use labkeeper_model::site::{DeviceSpec, PythonLink, Source, TagSpec};
use std::sync::Arc;

pub(crate) struct Python;

impl Descriptor for Python {
    fn open(&self, parts: BusParts) -> (BusHandle, BusFactory) {
        let (options, timeouts) = (parts.options.clone(), Arc::default());
        parts.open(move |spec, link| PythonBus::new(spec, &link, &options, &timeouts))
    }

    fn capabilities(&self, device: &DeviceSpec) -> Capabilities {
        Capabilities {
            has_instrument: device
                .python
                .as_ref()
                .is_some_and(|python| python.link != PythonLink::None),
            has_address: device
                .python
                .as_ref()
                .is_some_and(|python| python.link.has_address()),
            // A class may send anything when it is opened or read.
            allows_other_connections: false,
            has_action_steps: true,
            has_action_results: true,
            is_program: device.has_program_tags(),
            ..Capabilities::of_instrument(device)
        }
    }

    fn waits_for_push(&self, _: &DeviceSpec, tag: &TagSpec) -> bool {
        tag.source == Source::Method { is_pushed: true }
    }
}
