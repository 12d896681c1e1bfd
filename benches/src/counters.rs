//! Reads the counters of a measured process, from the kernel and from its metrics.

use anyhow::Context as _;

/// Returns the number after `name` in a text with one name and number per line, such as Prometheus
/// metrics or a file in `/proc`.
pub(crate) fn find(text: &str, name: &str) -> anyhow::Result<f64> {
    let value = text.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        if words.next() == Some(name) {
            words.next()
        } else {
            None
        }
    });
    Ok(value
        .with_context(|| format!("the counter {name} is missing"))?
        .parse()?)
}

/// Returns a size from the status of a process, in millions of bytes. `VmRSS` is the resident size,
/// and `VmHWM` is its peak. `RssAnon` omits the pages of the program, which the kernel can drop.
pub(crate) fn memory_mb(process: u32, field: &str) -> anyhow::Result<f64> {
    Ok(find(
        &std::fs::read_to_string(format!("/proc/{process}/status"))?,
        &format!("{field}:"),
    )? * 1024.0
        / 1e6)
}

/// Returns the number of bytes that a process has written to disk. File sizes would not show this,
/// because journals are preallocated.
pub(crate) fn written_bytes(process: u32) -> anyhow::Result<f64> {
    find(
        &std::fs::read_to_string(format!("/proc/{process}/io"))?,
        "write_bytes:",
    )
}

/// Returns the mean of a counter over several processes.
pub(crate) fn mean(
    processes: &[u32],
    counter: impl Fn(u32) -> anyhow::Result<f64>,
) -> anyhow::Result<f64> {
    Ok(processes
        .iter()
        .copied()
        .map(counter)
        .sum::<anyhow::Result<f64>>()?
        / processes.len() as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_name_matches() {
        let text = "# HELP calls Calls\ncalls_failed 3\ncalls 1.5e+06\nVmRSS:\t  12 kB\n";
        assert_eq!(find(text, "calls").unwrap(), 1.5e6);
        assert_eq!(find(text, "VmRSS:").unwrap(), 12.0);
        assert!(find(text, "call").is_err());
    }
}
