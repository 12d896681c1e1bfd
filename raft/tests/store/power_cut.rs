//! Simulates a power cut, after which only the data that had reached the disk remains.
//!
//! ```text
//!   file --loop device--> ext4 --mounted--> the child writes
//!     |                                        and is frozen at some point
//!     +-- copied as it is: data that is only in the kernel's cache is not in the copy
//!           +--loop device--> ext4 --mounted--> is any acknowledged entry missing?
//! ```
//!
//! A kill cannot test this, because the kernel keeps the data that a killed process wrote. The same
//! test must find data loss in a log that omits its fdatasync; otherwise it would prove nothing.
//! The tests need root, `mkfs.ext4` and loop devices, and report that they are skipped without
//! them.

use crate::child::{Acknowledgements, Backend, WritingChild, find_data_loss};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const ROUNDS: u64 = 4;
/// The size of the disk image. It is enough for a thousand entries (8 MB) and sled's rewrites of
/// their pages. A larger disk would only take longer to copy.
const DISK_SIZE: &str = "192M";

fn run(program: &str, args: &[&str]) -> Result<(), String> {
    let output = Command::new(program)
        .args(args)
        .output()
        .map_err(|e| format!("{program}: {e}"))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(format!(
            "{program} {args:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        ))
    }
}

/// A disk image that is mounted through a loop device.
struct LoopMount {
    at: PathBuf,
}

impl LoopMount {
    fn new(image: &Path, at: PathBuf) -> Result<Self, String> {
        std::fs::create_dir_all(&at).map_err(|e| e.to_string())?;
        run(
            "mount",
            &[
                "-o",
                "loop",
                &image.to_string_lossy(),
                &at.to_string_lossy(),
            ],
        )?;
        Ok(Self { at })
    }
}

impl Drop for LoopMount {
    fn drop(&mut self) {
        if let Err(error) = run("umount", &[&self.at.to_string_lossy()]) {
            eprintln!("{error}");
        }
    }
}

/// Creates an image with an empty ext4 file system.
fn create_image(dir: &TempDir) -> Result<PathBuf, String> {
    let image = dir.path().join("disk.img");
    run("truncate", &["-s", DISK_SIZE, &image.to_string_lossy()])?;
    run("mkfs.ext4", &["-q", "-F", &image.to_string_lossy()])?;
    Ok(image)
}

/// Writes about `entries` entries and cuts the power. Returns the acknowledgements, and a
/// description of any data loss.
fn write_and_cut_power(
    entries: u64,
    backend: Backend,
) -> Result<(Acknowledgements, Option<String>), String> {
    let dir = tempfile::tempdir_in(crate::REAL_DISK).map_err(|e| e.to_string())?;
    let image = create_image(&dir)?;
    let after = dir.path().join("after.img");
    let acks = {
        let mounted = LoopMount::new(&image, dir.path().join("before"))?;
        let mut child = WritingChild::start(&mounted.at.join("data"), backend);
        child.wait_for_acks(entries);
        child.freeze();
        run(
            "cp",
            &[
                "--sparse=always",
                &image.to_string_lossy(),
                &after.to_string_lossy(),
            ],
        )?;
        // Acknowledgements that the child printed before it was frozen are still in the pipe, and
        // count too.
        child.kill()
    };
    let mounted = LoopMount::new(&after, dir.path().join("after"))?;
    Ok((
        acks,
        find_data_loss(&mounted.at.join("data"), backend, acks),
    ))
}

/// Returns the reason why this host cannot run the test, if there is one.
fn skip_reason() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("it needs root".to_owned());
    }
    let dir = tempfile::tempdir_in(crate::REAL_DISK).ok()?;
    let image = match create_image(&dir) {
        Ok(image) => image,
        Err(error) => return Some(error),
    };
    LoopMount::new(&image, dir.path().join("mounted")).err()
}

#[test]
fn nothing_acknowledged_is_missing_after_a_power_cut() {
    if let Some(reason) = skip_reason() {
        crate::skip::unsupported(reason);
        return;
    }
    for backend in [Backend::Sled, Backend::InLargeParts, Backend::Journal] {
        for round in 0..ROUNDS {
            let (acks, missing) = write_and_cut_power(200 + 300 * round, backend).expect("a disk");
            println!("{backend:?}, power cut {round}: {acks:?}, missing: {missing:?}");
            assert_eq!(missing, None, "{backend:?}, round {round}: {acks:?}");
        }
    }
}

#[test]
fn power_cut_loses_acknowledged_entries_without_full_sync() {
    if let Some(reason) = skip_reason() {
        crate::skip::unsupported(reason);
        return;
    }
    for backend in [Backend::Flushed, Backend::AsVersion01] {
        let lost = (0..ROUNDS)
            .filter_map(|round| {
                write_and_cut_power(200 + 300 * round, backend)
                    .expect("a disk")
                    .1
            })
            .collect::<Vec<_>>();
        println!(
            "{backend:?}: {} of {ROUNDS} power cuts lost something: {lost:?}",
            lost.len()
        );
        assert!(
            !lost.is_empty(),
            "the power-cut test cannot fail, so it proves nothing"
        );
    }
}
