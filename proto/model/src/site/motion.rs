//! Setpoints to which a device moves by itself: the action that stops the move, and the tag that
//! shows its end.

use super::keys::kinds::*;
use super::{DeviceSpec, SiteSpec, TagSpec};
use crate::{Name, TagPath, Value};
use std::time::Duration;

keys! {
    /// How a device shows that it is at rest.
    #[derive(Clone, Debug, PartialEq)]
    pub struct Done in DONE {
        /// A polled tag of the same device.
        pub tag: Name = placeholder() => "tag": name().required("\"moving\""),
        /// The values or labels that mean "at rest".
        pub equals: Vec<Value> => "equals": one_or_more(value).format(Format::Values).required("false"),
    }
}

impl Done {
    /// Returns whether this value of the tag means that the device is at rest.
    pub fn is_met(&self, device: &DeviceSpec, value: &Value) -> bool {
        if self.equals.is_empty() {
            return *value == Value::Bool(true)
                || value.as_f64().is_some_and(|number| number.abs() > 0.0);
        }
        let mut wanted = self
            .equals
            .iter()
            .filter_map(|wanted| device.tags.get(&self.tag)?.coerce(wanted).ok());
        wanted.any(|wanted| wanted.within(value, 0.0))
    }
}

impl TagSpec {
    /// The default verify timeout of a tag with `done`. A cryostat or a magnet takes most of an
    /// hour for its whole range.
    pub const MOVE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(3_600);

    /// The longest verify timeout of a tag with `done`. A furnace that grows a crystal ramps for
    /// days.
    pub const MOVE_TIMEOUT_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);

    pub const fn default_verify_timeout(has_done: bool) -> Duration {
        if has_done {
            Self::MOVE_TIMEOUT_DEFAULT
        } else {
            Self::VERIFY_TIMEOUT_DEFAULT
        }
    }

    /// Returns the value that this tag writes as a stop action, which is that of a call without a
    /// value. Returns `None` if the tag cannot be a stop action.
    pub fn stop_value(&self) -> Option<Value> {
        self.action.as_ref().filter(|action| {
            action.timeout.is_none() && !action.needs_value && self.select.is_none()
        })?;
        self.accept_within_limits(&self.default_action_value()).ok()
    }

    /// Returns the value that a trip sends, if this tag is a safe action.
    pub fn safe_action_value(&self) -> Option<Value> {
        if !self.action.as_ref()?.safe {
            return None;
        }
        self.stop_value()
    }

    /// Returns the SECoP module whose `target` this tag sets, unless the tag names its own stop
    /// action.
    fn driven_module(&self) -> Option<&str> {
        self.source
            .variable()?
            .parameter
            .as_deref()?
            .strip_suffix(":target")
            .filter(|_| self.access.is_writable() && self.stop.is_none())
    }

    /// Returns the SECoP module whose `stop` this tag runs. The standard defines that command, so
    /// it needs no key.
    fn stopped_module(&self) -> Option<&str> {
        self.source
            .variable()?
            .command
            .as_deref()?
            .strip_suffix(":stop")
            .filter(|_| self.stop_value().is_some())
    }
}

impl SiteSpec {
    /// Returns the stop action of a setpoint.
    pub fn stop_action(&self, setpoint: &TagPath) -> Option<TagPath> {
        let (device, spec) = self.tag(setpoint)?;
        if let Some(stop) = &spec.stop {
            return setpoint.sibling(stop);
        }
        let module = spec.driven_module()?;
        self.tags_of_server(device, |tag| tag.stopped_module() == Some(module))
            .pop()
    }

    /// Returns the setpoints whose stop action this tag is.
    pub fn stopped_by(&self, action: &TagPath) -> Vec<TagPath> {
        let Some((device, spec)) = self.tag(action) else {
            return vec![];
        };
        let named = device.tags.iter().filter(|(_, tag)| {
            tag.stop
                .as_ref()
                .is_some_and(|stop| stop.as_str() == action.tag())
        });
        let implied = spec
            .stopped_module()
            .map(|module| self.tags_of_server(device, |tag| tag.driven_module() == Some(module)));
        named
            .filter_map(|(name, _)| action.sibling(name))
            .chain(implied.unwrap_or_default())
            .collect()
    }

    /// Returns the matching tags of all devices that share this device's connection.
    fn tags_of_server(
        &self,
        device: &DeviceSpec,
        matches: impl Fn(&TagSpec) -> bool,
    ) -> Vec<TagPath> {
        let devices = self.devices.iter().filter(|(_, other)| {
            other.segment == device.segment && other.address == device.address
        });
        let tags = devices.flat_map(|(name, other)| other.tags.iter().map(move |tag| (name, tag)));
        tags.filter(|(_, (_, spec))| matches(spec))
            .map(|(name, (tag, _))| TagPath::new(&device.segment, name, tag))
            .collect()
    }
}

impl TagPath {
    /// Returns the path of another tag of the same device.
    pub fn sibling(&self, tag: &Name) -> Option<Self> {
        Some(Self::new(
            &Name::new(self.segment()).ok()?,
            &Name::new(self.device()).ok()?,
            tag,
        ))
    }
}

pub(super) fn done() -> Kind<Done> {
    name()
        .map(
            |done: &Done| done.equals.is_empty().then(|| done.tag.clone()),
            |tag| {
                Some(Done {
                    tag,
                    equals: vec![],
                })
            },
        )
        .or(table(&DONE))
}
