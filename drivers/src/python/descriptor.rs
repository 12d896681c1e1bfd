//! The descriptor of Python drivers and programs.

use super::PythonBus;
use crate::bus::{BusFactory, BusHandle};
use crate::descriptor::{Capabilities, Descriptor};
use crate::open::BusParts;
use labkeeper_model::site::{Ageing, DeviceSpec, PythonLink, Source, TagSpec};
use std::sync::Arc;

pub(crate) struct Python;

impl Descriptor for Python {
    fn open(&self, parts: BusParts) -> (BusHandle, BusFactory) {
        let options = parts.options.clone();
        let timeouts = Arc::default();
        parts.open(move |spec, link| PythonBus::new(spec, &link, &options, &timeouts))
    }

    fn capabilities(&self, device: &DeviceSpec) -> Capabilities {
        let python = device.python.as_ref();
        let link = python.map(|python| python.link);
        let open_timeout = python.and_then(|python| python.open_timeout);

        Capabilities {
            has_instrument: link.is_some_and(|link| link != PythonLink::None),
            has_address: python.is_some_and(|python| python.link.has_address()),
            // A class may send anything when it is opened or read.
            allows_other_connections: false,
            has_action_steps: true,
            has_action_results: true,
            is_program: device.has_program_tags(),
            is_client: link == Some(PythonLink::None),
            has_long_setters: true,
            open_time: open_timeout.unwrap_or_default(),
            ..Capabilities::of_instrument(device)
        }
    }

    /// The thread that pushes a tag can end or hang while its process runs.
    fn ageing(&self, _: &DeviceSpec, tag: &TagSpec) -> Ageing {
        if self.pushes_changes(tag) {
            Ageing::Pushed
        } else {
            Ageing::Polled
        }
    }

    fn pushes_changes(&self, tag: &TagSpec) -> bool {
        tag.source == Source::Method { is_pushed: true }
    }
}
