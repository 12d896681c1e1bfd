//! Keeps knowledge of individual drivers out of the code that implements the guarantees (ADR 0055).

use crate::tidy::assert_no_violations;
use labkeeper_tests::repo::{self, text};

const SHARED_FOLDERS: [&str; 6] = [
    "node/cli/src/commands/stop/",
    "node/field/src/",
    "node/ownership/src/",
    "node/api/src/",
    "node/server/src/",
    "ui/src/",
];
/// Fragments of code, without whitespace, that tell drivers apart.
const KIND_TESTS: [&str; 18] = [
    "DriverKind",
    "PythonLink",
    ".driver==",
    ".driver!=",
    ".driver){",
    ".driver.is_",
    ".driver.as_str()==",
    ".is_computed()",
    ".python.is_",
    ".python.as_ref()",
    ".source.mqtt()",
    ".source.line()",
    ".source.register()",
    ".source.variable()",
    "Source::Method",
    "Source::Mqtt",
    "Source::Variable",
    "Source::Register",
];

#[test]
fn shared_code_never_tests_the_kind_of_driver() -> anyhow::Result<()> {
    let mut violations = Vec::new();
    for file in repo::files_ending(&[".rs", ".ts", ".svelte"])? {
        let is_test = file.path.ends_with("_tests.rs") || file.path.contains(".test.");
        if is_test
            || !SHARED_FOLDERS
                .iter()
                .any(|folder| file.path.starts_with(folder))
        {
            continue;
        }
        let code: String = text::rust_code(&file.text).split_whitespace().collect();
        violations.extend(
            KIND_TESTS
                .iter()
                .filter(|test| code.contains(**test))
                .map(|test| format!("{} contains {test}", file.path)),
        );
    }
    assert_no_violations(
        "Ask for a capability (drivers/src/descriptor.rs). A test for one driver leaves out the next one.",
        &violations,
    );
    Ok(())
}
