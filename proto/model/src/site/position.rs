//! Which reading of a device shows where an output really is.

use super::{DeviceSpec, TagSpec};
use crate::Name;
use std::time::Duration;

/// The longest verify timeout of a readback that is the position without the key `position`. It
/// covers a supply's measured current, but not the temperature of a furnace.
pub const POSITION_LAG_MAX: Duration = Duration::from_secs(10);

/// The reading from which a move of a setpoint starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PositionSource<'a> {
    /// The tag's own reading, as for the setpoint of a furnace.
    Own,
    /// Another tag, such as the field of a magnet. The own reading is then only a stored target.
    Other(&'a Name),
    /// The tag has a slow readback. That may be a temperature that follows the output, or the
    /// position of a device that sweeps by itself. Only the site can say which.
    Undeclared { readback: &'a Name },
}

impl TagSpec {
    /// Returns the source of the position of the setpoint `name`, or `None` if it cannot be read.
    pub fn position_source(&self, name: &str) -> Option<PositionSource<'_>> {
        if self.action.is_some() {
            return None;
        }

        match &self.position {
            Some(position) if position.as_str() == name => return Some(PositionSource::Own),
            Some(position) => return Some(PositionSource::Other(position)),
            None => {}
        }

        let is_readable = self.access.is_readable();
        let verify = self.verify.as_ref();
        let Some(verify) = verify.filter(|verify| verify.readback.as_str() != name) else {
            return is_readable.then_some(PositionSource::Own);
        };

        let readback = &verify.readback;
        if is_readable && verify.timeout > POSITION_LAG_MAX {
            return Some(PositionSource::Undeclared { readback });
        }
        Some(PositionSource::Other(readback))
    }

    /// Returns the other tag that is known to show the position of the setpoint `name` promptly. The
    /// slow readback of a write-only tag is not, because it may be a temperature.
    pub fn measured_position(&self, name: &str) -> Option<&Name> {
        let PositionSource::Other(position) = self.position_source(name)? else {
            return None;
        };

        let verify = self.verify.as_ref();
        let is_prompt = verify.is_some_and(|verify| verify.timeout <= POSITION_LAG_MAX);
        (self.position.is_some() || is_prompt).then_some(position)
    }
}

impl DeviceSpec {
    /// Like [`TagSpec::position_source`], but also knows the readback that a protocol defines.
    pub fn position_source(&self, name: &Name) -> Option<PositionSource<'_>> {
        let tag = self.tags.get(name)?;
        let source = tag.position_source(name.as_str())?;

        if source == PositionSource::Own
            && tag.position.is_none()
            && let Some(readback) = self.secop_value(tag)
        {
            return Some(PositionSource::Undeclared { readback });
        }
        Some(source)
    }

    /// Returns the tag with the `value` of the SECoP module whose `target` a tag sets. It is a
    /// magnet's field in one module, and a cryostat's temperature in another.
    fn secop_value(&self, target: &TagSpec) -> Option<&Name> {
        let module = secop_module(target, ":target")?;

        let (name, _) = self.tags.iter().find(|(_, tag)| {
            let is_comparable = tag.value_type.is_number() && tag.unit == target.unit;
            is_comparable && !tag.on_request && secop_module(tag, ":value") == Some(module)
        })?;
        Some(name)
    }
}

fn secop_module<'a>(tag: &'a TagSpec, parameter: &str) -> Option<&'a str> {
    let name = tag.source.variable()?.parameter.as_deref()?;
    name.strip_suffix(parameter)
}

#[cfg(test)]
#[path = "position_tests.rs"]
mod tests;
