//! Adapts the remedy of an error to a site that `labkeeper dev` runs, which has no site file.

use labkeeper_machine::Machine;
use labkeeper_model::ErrorCode;

/// The name that `labkeeper dev` gives its only node.
const DEV_NODE: &str = "dev";
const DEV_LIMITS_REMEDY: &str =
    "Give a value within the limits, or change them in the driver's class or the web UI.";

/// Returns the remedy that users of this site get for an error.
pub(crate) fn for_site(machine: &Machine, code: ErrorCode) -> &'static str {
    let mut names = machine.nodes().values().map(|node| node.name.as_str());
    let is_dev = names.next() == Some(DEV_NODE) && names.next().is_none();

    if is_dev && code == ErrorCode::OutOfLimits {
        return DEV_LIMITS_REMEDY;
    }
    code.remedy()
}
