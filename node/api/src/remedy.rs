//! Replaces the general remedy of an error where it cannot help: for a computed tag, or on a site
//! that `labkeeper dev` runs, which has no site file.

use labkeeper_machine::Machine;
use labkeeper_model::{ErrorCode, TagPath};

/// The name that `labkeeper dev` gives its only node.
const DEV_NODE: &str = "dev";
const DEV_LIMITS_REMEDY: &str =
    "Give a value within the limits, or change them in the driver's class or the web UI.";
const COMPUTED_REMEDY: &str =
    "A computed tag cannot be set. Set one of its inputs, or change its expression.";

/// Returns the remedy that users of this site get for an error about a tag.
pub(crate) fn for_tag(machine: &Machine, tag: &TagPath, code: ErrorCode) -> &'static str {
    let is_computed = machine
        .site()
        .tag(tag)
        .is_some_and(|(_, spec)| spec.source.expression().is_some());
    if is_computed && code == ErrorCode::ReadOnlyTag {
        return COMPUTED_REMEDY;
    }

    let mut names = machine.nodes().values().map(|node| node.name.as_str());
    let is_dev = names.next() == Some(DEV_NODE) && names.next().is_none();

    if is_dev && code == ErrorCode::OutOfLimits {
        return DEV_LIMITS_REMEDY;
    }
    code.remedy()
}
