//! The fast timing preset that the benchmarks measure.

/// The preset, as lines for node.toml.
pub(crate) const NODE_TOML: &str = r#"
[timing]
heartbeat = "25ms"
election_timeout = ["75ms", "125ms"]
renew = "75ms"
lease = "500ms"
write_timeout = "100ms"
stall = "50ms"
guard = "150ms"
"#;

/// Returns the preset's keys and values as Markdown, so that a report states the settings that were
/// measured.
pub(crate) fn describe() -> String {
    NODE_TOML
        .lines()
        .filter(|line| line.contains('='))
        .map(|line| format!("`{line}`"))
        .collect::<Vec<_>>()
        .join(", ")
}
