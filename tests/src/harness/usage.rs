//! Reads a process's memory and CPU usage from `/proc`.

use anyhow::Context as _;
use std::time::Duration;

/// Linux reports process times in hundredths of a second, regardless of the kernel's tick rate.
const TICK: Duration = Duration::from_millis(10);

/// Returns the resident memory of a process, in bytes.
pub fn resident_bytes(process: u32) -> anyhow::Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))
        .context("the process status has no VmRSS")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<u64>()? * 1024)
}

/// Returns the CPU time that a process has used, user and system combined.
pub fn cpu_time(process: u32) -> anyhow::Result<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The name is in parentheses and may contain any character. The third field follows it. The
    // times are fields 14 and 15.
    let (_, fields) = stat
        .rsplit_once(')')
        .context("the process stat has no name field")?;
    let ticks = fields
        .split_whitespace()
        .skip(11)
        .take(2)
        .map(str::parse::<u32>)
        .sum::<Result<u32, _>>()?;
    Ok(TICK * ticks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_memory_and_cpu_time_of_this_process() {
        let id = std::process::id();
        assert!(resident_bytes(id).unwrap() > 100_000);
        let before = cpu_time(id).unwrap();
        while cpu_time(id).unwrap() < before + 2 * TICK {}
    }
}
