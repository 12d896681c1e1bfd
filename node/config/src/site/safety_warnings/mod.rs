//! Finds protections that are valid, but would not work as their author expects.
//!
//! The state machine does not run these checks. Its rejection of a site lists the warnings too, and
//! must be the same in every version.

mod dead_inputs;
mod inputs;
mod outputs;
mod position;

pub use dead_inputs::dead_input_warnings;

use labkeeper_model::site::{Problem, Severity, SiteSpec};

/// Returns the warnings about a site's interlocks and safe values. The site need not be valid.
pub fn safety_warnings(site: &SiteSpec) -> Vec<Problem> {
    let mut warnings = outputs::ignored_ramps(site);
    warnings.extend(outputs::ramps_outside_limits(site));
    warnings.extend(position::undeclared_positions(site));

    for (name, interlock) in &site.interlocks {
        warnings.extend(inputs::trips_by_itself(site, name, interlock));
        warnings.extend(outputs::sends_nothing(site, name, interlock));
    }
    warnings
}

fn warning(path: &[&str], message: &str, remedy: &str) -> Problem {
    Problem {
        severity: Severity::Warning,
        path: path.iter().map(|key| (*key).to_owned()).collect(),
        message: message.into(),
        remedy: remedy.into(),
    }
}
