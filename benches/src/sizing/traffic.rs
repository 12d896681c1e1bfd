//! Counts the bytes that processes send over TCP. Linux has this count only for each connection,
//! and `ss` shows it.

use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;

/// The bytes sent on each open connection, by its local and remote address.
#[derive(Debug)]
pub(super) struct Traffic(BTreeMap<(String, String), u64>);

impl Traffic {
    /// Reads the counts of the given processes.
    pub(super) fn read(processes: &[u32]) -> anyhow::Result<Self> {
        let arguments = [
            "--tcp",
            "--info",
            "--numeric",
            "--processes",
            "--oneline",
            "state",
            "established",
        ];
        let output = std::process::Command::new("ss")
            .args(arguments)
            .output()
            .context("starting ss (package iproute2)")?;
        let traffic = Self::parse(&String::from_utf8_lossy(&output.stdout), processes);
        ensure!(
            !traffic.0.is_empty(),
            "ss shows no byte counts for the nodes: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(traffic)
    }

    fn parse(text: &str, processes: &[u32]) -> Self {
        let lines = text.lines().filter(|line| {
            processes
                .iter()
                .any(|process| line.contains(&format!("pid={process},")))
        });
        let counts = lines.filter_map(|line| {
            // The addresses follow the lengths of two queues.
            let mut words = line.split_whitespace().skip(2);
            let addresses = (words.next()?.to_owned(), words.next()?.to_owned());
            Some((
                addresses,
                words
                    .find_map(|word| word.strip_prefix("bytes_sent:"))?
                    .parse::<u64>()
                    .ok()?,
            ))
        });
        Self(counts.collect())
    }

    /// Returns the bytes sent since `earlier` on the connections that are still open.
    pub(super) fn bytes_since(&self, earlier: &Self) -> u64 {
        self.0
            .iter()
            .map(|(addresses, bytes)| {
                bytes.saturating_sub(earlier.0.get(addresses).copied().unwrap_or(0))
            })
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn traffic(connections: &[(u32, u16, u64)]) -> Traffic {
        let lines = connections.iter().map(|(process, port, bytes)| {
            format!("0 0 127.0.0.1:{port} 127.0.0.1:7600 users:((\"labkeeper\",pid={process},fd=9)) cubic bytes_sent:{bytes} segs_out:4")
        });
        Traffic::parse(&lines.collect::<Vec<_>>().join("\n"), &[7])
    }

    #[test]
    fn closed_connections_and_other_processes_do_not_count() {
        let before = traffic(&[(7, 1, 100), (7, 2, 9_000)]);
        let after = traffic(&[(7, 1, 150), (7, 3, 5), (77, 4, 800)]);
        assert_eq!(after.bytes_since(&before), 55);
    }
}
