//! Records the build's target and compiler, for `labkeeper --version --json`.
//!
//! It must not read git's state, because every commit would then relink the program. The build of
//! the packages sets `LABKEEPER_COMMIT`.

use std::env;
use std::error::Error;
use std::process::Command;

fn main() -> Result<(), Box<dyn Error>> {
    let compiler = Command::new(env::var("RUSTC")?).arg("--version").output()?;
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=LABKEEPER_TARGET={}", env::var("TARGET")?);
    println!(
        "cargo::rustc-env=LABKEEPER_COMPILER={}",
        String::from_utf8(compiler.stdout)?.trim()
    );
    Ok(())
}
