//! Disks for fault injection: a small one that can fill up, a slow one, and one that can hang. All
//! of them need root.

use anyhow::{Context as _, bail, ensure};
use rustix::fs::{FallocateFlags, fallocate, major, minor, stat, statvfs};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// The space that [`SmallDisk::fill`] leaves free. A node writes this much within seconds, so it
/// runs out of space during normal work.
const FREE_AFTER_FILL_BYTES: u64 = 256 << 10;

/// The free space that is left when a disk is shrunk. It exceeds the amount that a node writes in
/// the meantime, because the kernel refuses to shrink a file system below the space in use.
const SLACK_BYTES: u64 = 16 << 20;

/// The space after the end of a log file that stays, because the node may be writing to it.
const UNTOUCHED_BYTES: u64 = 256 << 10;

/// An in-memory file system that is unmounted on drop.
#[derive(Debug)]
pub struct SmallDisk {
    mount_point: PathBuf,
    mib: u32,
}

impl SmallDisk {
    /// Mounts an empty file system at `mount_point`, and creates that directory if needed.
    pub fn mount(mount_point: &Path, mib: u32) -> anyhow::Result<Self> {
        std::fs::create_dir_all(mount_point)?;
        run(
            "mount",
            &[
                "-t",
                "tmpfs",
                "-o",
                &format!("size={mib}m"),
                "tmpfs",
                &mount_point.display().to_string(),
            ],
        )?;
        Ok(Self {
            mount_point: mount_point.to_path_buf(),
            mib,
        })
    }

    /// Fills all but 256 KiB of the disk with a file of zeros.
    pub fn fill(&self) -> anyhow::Result<()> {
        self.use_up_reserve()?;

        let free = statvfs(&self.mount_point)?;
        let bytes = (free.f_bavail * free.f_frsize).saturating_sub(FREE_AFTER_FILL_BYTES);
        std::fs::write(
            self.mount_point.join("ballast"),
            vec![0; usize::try_from(bytes)?],
        )?;
        Ok(())
    }

    /// Fills the disk completely, whatever its size: shrinks it to slightly more than its contents,
    /// then fills the rest.
    pub fn exhaust(&self) -> anyhow::Result<()> {
        self.use_up_reserve()?;

        let disk = statvfs(&self.mount_point)?;
        let bytes = (disk.f_blocks - disk.f_bfree) * disk.f_frsize + SLACK_BYTES;
        if bytes < disk.f_blocks * disk.f_frsize {
            run(
                "mount",
                &[
                    "-o",
                    &format!("remount,size={bytes}"),
                    &self.mount_point.display().to_string(),
                ],
            )?;
        }
        let mut ballast = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.mount_point.join("ballast"))?;
        match std::io::copy(&mut std::io::repeat(0), &mut ballast) {
            Err(error) if error.kind() == std::io::ErrorKind::StorageFull => Ok(()),
            other => bail!("filling {}: {other:?}", self.mount_point.display()),
        }
    }

    /// Takes the space that the node keeps for its log, as hours on a full disk would.
    fn use_up_reserve(&self) -> anyhow::Result<()> {
        // The node may use or remove any of these files at the same time.
        let files_in = |folder: &str| {
            let entries = std::fs::read_dir(self.mount_point.join(folder));
            entries
                .into_iter()
                .flatten()
                .flatten()
                .map(|file| file.path())
        };
        for path in files_in("spare") {
            let _ = std::fs::remove_file(path);
        }

        for path in files_in("entries") {
            if let Ok(file) = std::fs::File::options().write(true).open(path) {
                let unused_from = file.metadata()?.len() + UNTOUCHED_BYTES;
                let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                fallocate(&file, flags, unused_from, u64::from(self.mib) << 20)?;
            }
        }
        Ok(())
    }

    /// Grows the disk to ten times its original size.
    pub fn grow(&self) -> anyhow::Result<()> {
        run(
            "mount",
            &[
                "-o",
                &format!("remount,size={}m", 10 * self.mib),
                &self.mount_point.display().to_string(),
            ],
        )
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, so that a process with an open file does not keep the mount alive.
        let _ = run("umount", &["-l", &self.mount_point.display().to_string()]);
    }
}

/// The size of a [`LoopDisk`]: twice the 4 GiB of free space below which `doctor` warns. The image
/// is sparse.
const LOOP_BYTES: u64 = 8 << 30;

/// Waits until its standard input is closed, then thaws and unmounts the file system at `$0`.
const CLEAN_UP: &str =
    r#"read -r _; mountpoint -q "$0" || exit; fsfreeze --unfreeze "$0"; umount --lazy "$0""#;

/// An ext4 file system on a loop device, which can be frozen.
///
/// A process that writes to a frozen file system cannot be killed. A separate process therefore
/// thaws and unmounts it when this value is dropped, and also when the test is killed.
#[derive(Debug)]
pub struct LoopDisk {
    mount_point: PathBuf,
    cleaner: Child,
    is_frozen: bool,
}

impl LoopDisk {
    /// Checks that this host allows loop mounts.
    pub fn allowed() -> anyhow::Result<()> {
        ensure!(
            rustix::process::geteuid().is_root() && Path::new("/dev/loop-control").exists(),
            "a loop mount needs root and loop devices"
        );
        Ok(())
    }

    /// Mounts an empty file system at the new directory `mount_point`. The image is stored next to
    /// that directory.
    pub fn mount(mount_point: &Path) -> anyhow::Result<Self> {
        let image = format!("{}.image", mount_point.display());
        let path = mount_point.display().to_string();
        std::fs::create_dir(mount_point)?;
        std::fs::File::create(&image)?.set_len(LOOP_BYTES)?;
        run(
            "mkfs.ext4",
            &["-q", "-N", "16384", "-E", "lazy_journal_init=1", &image],
        )?;
        // The cleaner gets its own process group, so that a signal to the test's group does not
        // kill it.
        let mut cleaner = Command::new("sh");
        cleaner
            .args(["-c", CLEAN_UP, &path])
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let disk = Self {
            mount_point: mount_point.to_path_buf(),
            cleaner: cleaner.spawn()?,
            is_frozen: false,
        };
        run("mount", &["-o", "loop,noinit_itable", &image, &path])?;
        Ok(disk)
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        &self.mount_point
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.is_frozen
    }

    /// Freezes or thaws the file system. While it is frozen, every write blocks.
    pub fn set_frozen(&mut self, frozen: bool) -> anyhow::Result<()> {
        if frozen != self.is_frozen {
            // On a plain directory, `fsfreeze` would freeze the host's own file system.
            ensure!(
                stat(&self.mount_point)?.st_dev != stat(self.mount_point.join(".."))?.st_dev,
                "{} is not mounted",
                self.mount_point.display()
            );
            run(
                "fsfreeze",
                &[
                    if frozen { "--freeze" } else { "--unfreeze" },
                    &self.mount_point.display().to_string(),
                ],
            )?;
            self.is_frozen = frozen;
        }
        Ok(())
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // `wait` closes the cleaner's standard input first.
        let _ = self.cleaner.wait();
    }
}

/// Runs a system program and waits for it to exit.
pub fn run(program: &str, args: &[&str]) -> anyhow::Result<()> {
    let output = Command::new(program)
        .args(args)
        .output()
        .with_context(|| format!("starting {program}"))?;
    ensure!(
        output.status.success(),
        "{program} {args:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// The root of the cgroup v1 controller that throttles block I/O.
const BLKIO_CGROUPS: &str = "/sys/fs/cgroup/blkio";

/// Limits a process's disk writes per second. The kernel's block layer enforces the limit, so
/// `fdatasync` takes as long as on a disk that is really that slow. Dropping this value removes the
/// limit.
#[derive(Debug)]
pub struct SlowDisk {
    group: PathBuf,
}

impl SlowDisk {
    /// Checks that this host can throttle a disk.
    pub fn allowed() -> anyhow::Result<()> {
        ensure!(
            rustix::process::geteuid().is_root(),
            "a slow disk needs root"
        );
        ensure!(
            Path::new(BLKIO_CGROUPS)
                .join("blkio.throttle.write_iops_device")
                .exists(),
            "this host has no {BLKIO_CGROUPS}"
        );
        Ok(())
    }

    /// Limits the writes of process `pid` to the disk that contains `path`.
    pub fn slow_down(pid: u32, path: &Path, writes_per_s: u32) -> anyhow::Result<Self> {
        Self::allowed()?;
        let disk = whole_disk(path)?;
        let slow = Self {
            group: Path::new(BLKIO_CGROUPS).join(format!("labkeeper-test-{pid}")),
        };
        std::fs::create_dir_all(&slow.group)?;
        std::fs::write(
            slow.group.join("blkio.throttle.write_iops_device"),
            format!("{disk} {writes_per_s}"),
        )?;
        std::fs::write(slow.group.join("cgroup.procs"), pid.to_string())?;
        Ok(slow)
    }
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        // Only an empty cgroup can be removed. Moving a process out fails only if it has already
        // exited.
        let members = std::fs::read_to_string(self.group.join("cgroup.procs")).unwrap_or_default();
        for pid in members.lines() {
            let _ = std::fs::write(Path::new(BLKIO_CGROUPS).join("cgroup.procs"), pid);
        }
        let _ = std::fs::remove_dir(&self.group);
    }
}

/// Returns `MAJOR:MINOR` of the disk that contains `path`. Limits apply to whole disks, not to
/// partitions.
fn whole_disk(path: &Path) -> anyhow::Result<String> {
    let device = stat(path)?.st_dev;
    let number = format!("{}:{}", major(device), minor(device));
    let block = Path::new("/sys/dev/block").join(&number);
    if !block.exists() {
        bail!("{} is not on a block device", path.display());
    }
    if !block.join("partition").exists() {
        return Ok(number);
    }
    Ok(std::fs::read_to_string(block.join("../dev"))?
        .trim()
        .to_owned())
}
