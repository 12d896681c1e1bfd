//! The states of a device, such as its unit, without which the numbers of some tags mean something
//! else.

use super::keys::kinds::*;
use super::{DeviceSpec, DriverKind};
use crate::{Name, Value};

keys! {
    /// A value that one tag must have, so that other tags of its device can be read and written.
    #[derive(Clone, Debug, PartialEq)]
    pub struct Requirement in pub(super) REQUIREMENT {
        /// The polled tag that shows the unit, the mode or the effect.
        pub tag: Name = placeholder() => "tag": name().required("\"display_unit\""),
        /// The values or labels that meet the requirement.
        pub equals: Vec<Value> => "equals": one_or_more(value).format(Format::Values).required("\"degC\""),
        /// How far a number may differ from `equals`.
        pub tolerance: f64 => "tolerance": number().not_negative().omitted_if_zero(),
        /// The tags that are bad, and are not written, while the requirement is not met.
        pub applies_to: Vec<Name> => "applies_to": list(name()).required("[\"setpoint\"]"),
        /// Limits the requirement to this reading of those tags, such as `"off"`. It then refuses
        /// no write. Default: every reading and every write
        pub confirms: Option<Value> => "confirms": value(),
        /// What a user must do if it is not met. It ends the messages of bad readings and of
        /// refused writes.
        pub remedy: String => "remedy": text(),
    }
}

impl Requirement {
    /// Returns whether a driver supports requirements. They rely on the order of the readings,
    /// which only a driver that polls every tag can choose.
    pub fn is_supported(driver: DriverKind) -> bool {
        driver.is_line() || driver.is_modbus()
    }
}

impl DeviceSpec {
    /// Returns whether a setpoint names this tag in its `stop`.
    pub fn is_named_as_stop(&self, name: &Name) -> bool {
        self.tags
            .values()
            .any(|tag| tag.stop.as_ref() == Some(name))
    }
}
