//! What cargo makes of this crate on a machine that has not built the page. It has no dependencies, so that takes seconds.

use std::io;
use std::path::Path;
use std::process::Command;

/// Whether it was built, and what cargo said.
fn build(target: &Path, features: &str) -> io::Result<(bool, String)> {
    let built = Command::new(env!("CARGO"))
        .args(["build", "--offline", "--package", "labkeeper-ui", "--features", features, "--target-dir"])
        .arg(target)
        .env("LABKEEPER_UI_DIST", target.join("no-page"))
        .env_remove("RUSTC_WORKSPACE_WRAPPER")
        .output()?;
    Ok((built.status.success(), String::from_utf8_lossy(&built.stderr).into_owned()))
}

#[test]
fn it_warns_and_holds_a_page_that_says_how_unless_the_page_is_required() -> io::Result<()> {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("without-page");
    let (is_built, said) = build(&target, "")?;
    assert!(is_built && said.contains("warning") && said.contains("the web UI is not built"), "{said}");
    let library = std::fs::read(target.join("debug/liblabkeeper_ui.rlib"))?;
    assert!(String::from_utf8_lossy(&library).contains(include_str!("../embed/absent/index.html")));
    let (is_built, said) = build(&target, "require-ui")?;
    assert!(!is_built && said.contains("Run `make ui`"), "{said}");
    Ok(())
}
