//! Which reading of a device shows where an output really is.

use super::TagSpec;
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::{Access, Verify};

    #[test]
    fn key_decides_and_otherwise_the_verify_timeout() {
        let target = Name::new("target").expect("a name");
        let actual = Name::new("actual").expect("a name");
        let other = Some(PositionSource::Other(&actual));
        let undeclared = Some(PositionSource::Undeclared { readback: &actual });

        for (access, timeout_s, position, expected) in [
            (Access::ReadWrite, None, None, Some(PositionSource::Own)),
            (Access::Write, None, None, None),
            (Access::Write, None, Some(&actual), other),
            (Access::Write, Some(600), None, other),
            (Access::ReadWrite, Some(10), None, other),
            (Access::ReadWrite, Some(11), None, undeclared),
            (Access::ReadWrite, Some(11), Some(&actual), other),
            (
                Access::ReadWrite,
                Some(1),
                Some(&target),
                Some(PositionSource::Own),
            ),
        ] {
            let tag = TagSpec {
                access,
                position: position.cloned(),
                verify: timeout_s.map(|seconds| Verify {
                    readback: actual.clone(),
                    timeout: Duration::from_secs(seconds),
                    ..Verify::default()
                }),
                ..TagSpec::default()
            };
            assert_eq!(tag.position_source("target"), expected, "{tag:?}");
        }
    }
}
