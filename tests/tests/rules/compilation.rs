//! Keeps the build quick and complete: one build cache, and no test file that is never compiled
//! (ADR 0054).

use crate::tidy::assert_no_violations;
use anyhow::ensure;
use labkeeper_tests::repo;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Returns a line for each package that cargo builds with these arguments, with the package's
/// features.
fn packages(arguments: &[&str]) -> anyhow::Result<BTreeSet<String>> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args([
        "tree", "--frozen", "--prefix", "none", "--format", "{p} {f}",
    ])
    .args(arguments);
    let output = tree.current_dir(repo::root()).output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?
        .lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect())
}

#[test]
fn plain_cargo_and_make_use_the_same_features() -> anyhow::Result<()> {
    let different: Vec<_> = packages(&["--edges", "no-dev"])?
        .difference(&packages(&["--workspace"])?)
        .cloned()
        .collect();
    assert_no_violations(
        "The tests add features to these packages, so their dependents are compiled twice. Enable the features in the root Cargo.toml.",
        &different,
    );
    Ok(())
}

/// Cargo finds `tests/NAME.rs`. Any other file needs a `mod` line.
#[test]
fn every_file_with_tests_is_compiled() -> anyhow::Result<()> {
    let files = repo::files_ending(&[".rs"])?;
    let mut forgotten = Vec::new();
    for file in files
        .iter()
        .filter(|file| file.text.contains("#[test]") || file.text.contains("#[tokio::test"))
    {
        let folder_module = file.path.strip_suffix("/mod.rs");
        let module = folder_module.unwrap_or(file.path.trim_end_matches(".rs"));
        let (dir, name) = module.rsplit_once('/').unwrap_or_default();
        let is_crate_root =
            ["lib", "main"].contains(&name) || (dir.ends_with("/tests") && folder_module.is_none());
        let mut parents = files.iter().filter(|other| {
            Path::new(&other.path).starts_with(dir) || other.path == format!("{dir}.rs")
        });
        let is_declared = parents.any(|parent| {
            parent.text.contains(&format!("mod {name};"))
                || parent.text.contains(&format!("{name}.rs\"]"))
        });
        if !is_crate_root && !is_declared {
            forgotten.push(file.path.clone());
        }
    }
    assert_no_violations(
        "The tests in these files never run. Add a `mod` line to the parent module.",
        &forgotten,
    );
    Ok(())
}
