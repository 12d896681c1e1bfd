//! Tests building this crate on a host that has not built the web UI. The crate has no
//! dependencies, so that takes only seconds.

use std::io;
use std::path::Path;
use std::process::Command;

/// Builds the crate. Returns whether the build succeeded, and cargo's error output.
fn build(target: &Path, features: &str) -> io::Result<(bool, String)> {
    let built = Command::new(env!("CARGO"))
        .args([
            "build",
            "--offline",
            "--package",
            "labkeeper-ui",
            "--features",
            features,
            "--target-dir",
        ])
        .arg(target)
        .env("LABKEEPER_UI_DIST", target.join("no-page"))
        .output()?;
    Ok((
        built.status.success(),
        String::from_utf8_lossy(&built.stderr).into_owned(),
    ))
}

#[test]
fn missing_ui_warns_and_embeds_a_placeholder_unless_required() -> io::Result<()> {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("without-page");
    let (is_built, stderr) = build(&target, "")?;
    assert!(
        is_built && stderr.contains("warning") && stderr.contains("the web UI is not included"),
        "{stderr}"
    );
    let library = std::fs::read(target.join("debug/liblabkeeper_ui.rlib"))?;
    assert!(String::from_utf8_lossy(&library).contains(include_str!("../embed/absent/index.html")));
    let (is_built, stderr) = build(&target, "require-ui")?;
    assert!(!is_built && stderr.contains("run `make ui`"), "{stderr}");
    Ok(())
}
