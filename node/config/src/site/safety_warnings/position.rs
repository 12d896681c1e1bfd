//! Asks for the key `position` where Labkeeper cannot know which reading shows an output.

use labkeeper_model::msg;
use labkeeper_model::site::{PositionSource, Problem, SafeRamp, Severity, SiteSpec};

pub(super) fn undeclared_positions(site: &SiteSpec) -> Vec<Problem> {
    let mut warnings = vec![];

    for (device_name, device) in &site.devices {
        for (name, tag) in &device.tags {
            let has_safe_rate = matches!(tag.safe_ramp, Some(SafeRamp::PerSecond(_)));
            let has_rate = tag.ramp_per_s.is_some() || has_safe_rate;
            let moves_by_itself = tag.stop.is_some() || tag.done.is_some();
            // Without its position, the quench of such an output is noticed late, or not at all.
            let may_be_magnet = moves_by_itself && tag.safe.is_some();
            if tag.position.is_some() || !(has_rate || may_be_magnet) {
                continue;
            }

            let (message, remedy) = match device.position_source(name) {
                Some(PositionSource::Undeclared { readback }) => (
                    msg!(position_is_undeclared, readback),
                    msg!(declare_position, readback, name),
                ),
                Some(PositionSource::Own) if moves_by_itself && has_rate => (
                    msg!(own_reading_may_be_target),
                    msg!(declare_own_or_other_position, name),
                ),
                _ => continue,
            };

            let path = ["devices", device_name.as_str(), "tags", name.as_str()];
            warnings.push(Problem {
                severity: Severity::Warning,
                path: path.map(str::to_owned).into(),
                message,
                remedy,
            });
        }
    }

    warnings
}
