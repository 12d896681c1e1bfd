//! Reports a skipped test, so that `make test` can list it. The tests of other crates include this
//! file by its path.

use std::fmt::Display;
use std::io::Write as _;

/// Reports that the current test cannot run on this machine, for example without root.
pub fn unsupported(reason: impl Display) {
    report("unsupported", &reason);
}

/// Reports that the current test needs something that could be installed. `.ci/run` counts this as
/// a failure.
pub fn missing(reason: impl Display) {
    report("missing", &reason);
}

/// Returns whether a program is installed, and reports the current test as skipped if it is not.
pub fn has_program(name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_installed = std::env::split_paths(&path)
        .chain(["/usr/sbin".into()])
        .any(|dir| dir.join(name).is_file());
    if !is_installed {
        missing(format_args!(
            "it needs {name}; install it, or run `make setup` as root"
        ));
    }
    is_installed
}

/// nextest hides the output of a test that passes, so `make test` names a file in
/// `LABKEEPER_SKIPS`.
fn report(kind: &str, reason: &dyn Display) {
    let test = std::env::var("NEXTEST_TEST_NAME")
        .unwrap_or_else(|_| std::thread::current().name().unwrap_or_default().to_owned());
    let line = format!("\nSKIPPED ({kind}) {test}: {reason}\n");
    // Unlike `println!`, this bypasses the capture of `cargo test`. A closed stdout is no reason to
    // fail the test.
    let _ = std::io::stdout().write_all(line.as_bytes());
    if let Some(path) = std::env::var_os("LABKEEPER_SKIPS") {
        let file = std::fs::File::options()
            .create(true)
            .append(true)
            .open(path);
        file.and_then(|mut file| file.write_all(line.as_bytes()))
            .expect("LABKEEPER_SKIPS names a writable file");
    }
}
