//! Gives each driver process a control group within the unit `labkeeper-drivers@.service`. The
//! group limits the memory of the process, and holds all its descendants, so that none outlives it.
//!
//! ```text
//!   the unit ─┬─ launcher      this process and the fork servers
//!             └─ driver-PID    one for each device
//! ```

use super::STARTS;
use rustix::process::{Pid, Signal, getpid, kill_process};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The variable with which the unit declares that it delegates its control group. Its value is the
/// memory limit of each driver, in the format of the kernel's `memory.max`.
const MEMORY_MAX_VARIABLE: &str = "LABKEEPER_DRIVER_MEMORY_MAX";
/// The value of `memory.max` for no limit.
const UNLIMITED: &str = "max";
/// The mount points of cgroup v2: the usual one, and that of a host that also has v1.
const MOUNTS: [&str; 2] = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"];
/// A killed process leaves its group within milliseconds. The device's restart waits for at most
/// half a second.
const REMOVE_ATTEMPTS: u32 = 50;
const REMOVE_PAUSE: Duration = Duration::from_millis(10);

/// The delegated control group of this process's unit.
pub(in crate::python) struct Cgroups {
    unit: PathBuf,
    /// `None` if the kernel has no memory controller for cgroup v2.
    memory_max: Option<String>,
}

/// The control group of one driver process.
pub(super) struct Cgroup(PathBuf);

impl Cgroups {
    /// Takes over the unit's control group. Returns `None` if the unit must serve only one device.
    pub(in crate::python) fn of_this_unit() -> Option<Self> {
        let memory_max = std::env::var(MEMORY_MAX_VARIABLE).ok()?;

        let taken = own_cgroup().and_then(|unit| Self::take_over(unit, memory_max));
        taken.unwrap_or_else(|error| {
            tracing::warn!(
                %error,
                remedy = "boot with the memory controller of cgroup v2, or set MemoryMax= in this unit",
                "the unit's control group cannot be used, so {MEMORY_MAX_VARIABLE} has no effect"
            );
            None
        })
    }

    fn take_over(unit: PathBuf, memory_max: String) -> io::Result<Option<Self>> {
        let has_memory_controller = unit.join("memory.max").exists();

        // With cgroup v1, only a unit for each device can have a limit for each.
        if !has_memory_controller && memory_max != UNLIMITED {
            return Err(io::Error::other("cgroup v2 has no memory controller"));
        }

        // A site that sets `MemoryMax=` means the limit of one device.
        if has_memory_controller && fs::read_to_string(unit.join("memory.max"))?.trim() != UNLIMITED
        {
            return Ok(None);
        }

        // A group can limit its children only if it has no process itself.
        let launcher = unit.join("launcher");
        fs::create_dir_all(&launcher)?;
        move_process(getpid(), &launcher)?;

        if has_memory_controller {
            fs::write(unit.join("cgroup.subtree_control"), "+memory")?;
        }

        let memory_max = has_memory_controller.then_some(memory_max);
        Ok(Some(Self { unit, memory_max }))
    }

    fn add(&self, process: Pid) -> io::Result<Cgroup> {
        let group = self.unit.join(format!("driver-{}", process.as_raw_pid()));
        fs::create_dir_all(&group)?;

        let entered = self
            .limit_memory(&group)
            .and_then(|()| move_process(process, &group));
        if let Err(error) = entered {
            // Ignore this error: the first one is the cause.
            let _ = fs::remove_dir(&group);
            return Err(error);
        }
        Ok(Cgroup(group))
    }

    fn limit_memory(&self, group: &Path) -> io::Result<()> {
        let Some(limit) = &self.memory_max else {
            return Ok(());
        };

        fs::write(group.join("memory.max"), limit).map_err(|error| {
            io::Error::other(format!(
                "{MEMORY_MAX_VARIABLE} is {limit:?}: {error}; set it to a size such as 512M"
            ))
        })
    }
}

fn own_cgroup() -> io::Result<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup")?;
    let path = groups.lines().find_map(|line| line.strip_prefix("0::/"));
    let mount = MOUNTS
        .into_iter()
        .map(Path::new)
        .find(|mount| mount.join("cgroup.controllers").exists());

    match (mount, path) {
        (Some(mount), Some(path)) => Ok(mount.join(path)),
        _ => Err(io::Error::other("cgroup v2 is not mounted")),
    }
}

fn move_process(process: Pid, group: &Path) -> io::Result<()> {
    fs::write(group.join("cgroup.procs"), process.as_raw_pid().to_string())
}

impl Cgroup {
    /// Moves a process into a new group, if there is a unit that has delegated its own.
    pub(super) async fn around(
        process: Pid,
        cgroups: Option<Arc<Cgroups>>,
    ) -> io::Result<Option<Self>> {
        let Some(cgroups) = cgroups else {
            return Ok(None);
        };

        // The kernel takes several milliseconds to move a process.
        STARTS.run(move || cgroups.add(process).map(Some)).await
    }

    /// Explains the kill, if the kernel has killed one of the group's processes for lack of memory.
    pub(super) fn memory_fault(&self) -> Option<String> {
        let events = fs::read_to_string(self.0.join("memory.events")).ok()?;
        let kills = events
            .lines()
            .find_map(|line| line.strip_prefix("oom_kill "))?;
        if kills == "0" {
            return None;
        }

        let limit = fs::read_to_string(self.0.join("memory.max")).ok()?;
        let limit = match limit.trim().parse::<u64>() {
            Ok(bytes) => format!("{} MiB", bytes >> 20),
            Err(_) => "the host's memory".to_owned(),
        };
        Some(format!(
            "it ran out of memory, with a limit of {limit}; fix the leak, or raise {MEMORY_MAX_VARIABLE}"
        ))
    }

    /// Kills the processes that are left in the group, and removes it.
    pub(super) async fn remove(self) {
        for _ in 0..REMOVE_ATTEMPTS {
            if fs::remove_dir(&self.0).is_ok() {
                return;
            }
            self.kill_members();
            sleep(REMOVE_PAUSE).await;
        }

        let group = self.0.display();
        tracing::warn!(%group, "a killed process of a driver has not exited yet");
    }

    /// `cgroup.kill` would do this, but needs Linux 5.14.
    fn kill_members(&self) {
        let members = fs::read_to_string(self.0.join("cgroup.procs")).unwrap_or_default();
        for member in members
            .lines()
            .filter_map(|id| Pid::from_raw(id.parse().ok()?))
        {
            // Ignore the error: it may have exited already.
            let _ = kill_process(member, Signal::KILL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kill_for_lack_of_memory_is_explained() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let group = Cgroup(folder.path().to_owned());
        assert_eq!(group.memory_fault(), None);

        fs::write(group.0.join("memory.max"), "67108864\n")?;
        let events = |kills| format!("max 9\noom 1\noom_kill {kills}\noom_group_kill 0\n");
        fs::write(group.0.join("memory.events"), events(0))?;
        assert_eq!(group.memory_fault(), None);

        fs::write(group.0.join("memory.events"), events(1))?;
        let fault = group.memory_fault().unwrap_or_default();
        assert!(fault.contains("a limit of 64 MiB"), "{fault}");
        Ok(())
    }
}
