//! Formats the log for the systemd journal. Each line gets a priority prefix, and a repeated line
//! is written only once a minute.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::io::{self, Write};
use std::time::{Duration, Instant};
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// How long repeats of a line are suppressed. The journal drops all lines of a service beyond
/// 10,000 in 30 s, including the important ones.
const SUPPRESS_FOR: Duration = Duration::from_secs(60);
/// Maximum number of tracked lines: one for each of a thousand devices, about 500 kB.
const LINES_MAX: usize = 1_000;

/// Writes to standard error when that is connected to the systemd journal.
#[derive(Default)]
pub(super) struct SystemdJournal(Mutex<RepeatFilter>);

impl SystemdJournal {
    /// Returns a writer if standard error is the journal. `JOURNAL_STREAM` alone does not prove
    /// that: child processes inherit it even if their output is redirected.
    pub(super) fn detect() -> Option<Self> {
        let stderr = rustix::fs::fstat(io::stderr()).ok()?;
        (std::env::var("JOURNAL_STREAM").ok()? == format!("{}:{}", stderr.st_dev, stderr.st_ino))
            .then(Self::default)
    }
}

/// Writes one complete line of JSON.
pub(super) struct EntryWriter<'j>(&'j SystemdJournal, Level);

impl<'j> MakeWriter<'j> for SystemdJournal {
    type Writer = EntryWriter<'j>;

    fn make_writer(&'j self) -> EntryWriter<'j> {
        EntryWriter(self, Level::INFO)
    }

    fn make_writer_for(&'j self, metadata: &Metadata<'_>) -> EntryWriter<'j> {
        EntryWriter(self, *metadata.level())
    }
}

impl Write for EntryWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let entry =
            self.0
                .0
                .lock()
                .format_entry(&String::from_utf8_lossy(line), self.1, Instant::now());
        if let Some(entry) = entry {
            super::QUEUE.push(entry.into_bytes());
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Suppresses repeated lines. Maps each line, without its timestamp, to the time it was last
/// written and the number of repeats since then. Does no I/O.
#[derive(Default)]
struct RepeatFilter(HashMap<String, (Instant, u64)>);

impl RepeatFilter {
    fn format_entry(&mut self, line: &str, level: Level, now: Instant) -> Option<String> {
        let priority = match level {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            _ => 7,
        };
        // The timestamp is the first field. Debug and trace lines are never suppressed, because the
        // user asked for every detail.
        let Some((time, rest)) = line.split_once(',').filter(|_| level <= Level::INFO) else {
            return Some(format!("<{priority}>{line}"));
        };
        if let Some((_, suppressed)) = self
            .0
            .get_mut(rest)
            .filter(|(written_at, _)| now - *written_at < SUPPRESS_FOR)
        {
            *suppressed += 1;
            return None;
        }
        let suppressed = self
            .0
            .insert(rest.to_owned(), (now, 0))
            .map(|(_, suppressed)| suppressed)
            .filter(|suppressed| *suppressed > 0);
        if self.0.len() > LINES_MAX {
            self.0.clear();
        }
        Some(format!(
            "<{priority}>{time},{}{rest}",
            suppressed
                .map(|suppressed| format!("\"repeated\":{suppressed},"))
                .unwrap_or_default()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_get_a_priority_and_repeats_are_counted_once_a_minute() {
        let mut filter = RepeatFilter::default();
        let began = Instant::now();
        let mut log = |s, level, message: &str| {
            filter.format_entry(
                &format!(r#"{{"t":{s},"m":"{message}"}}"#),
                level,
                began + Duration::from_secs(s),
            )
        };
        assert_eq!(
            log(0, Level::WARN, "gone").as_deref(),
            Some(r#"<4>{"t":0,"m":"gone"}"#)
        );
        assert_eq!(
            [log(1, Level::WARN, "gone"), log(59, Level::WARN, "gone")],
            [None, None]
        );
        assert_eq!(
            log(59, Level::ERROR, "full").as_deref(),
            Some(r#"<3>{"t":59,"m":"full"}"#)
        );
        assert_eq!(
            log(60, Level::WARN, "gone").as_deref(),
            Some(r#"<4>{"t":60,"repeated":2,"m":"gone"}"#)
        );
        assert!((0..2).all(|_| log(60, Level::DEBUG, "frame").is_some()));
        assert!((0..3 * LINES_MAX).all(|n| log(61, Level::INFO, &n.to_string()).is_some()));
        assert!(filter.0.len() <= LINES_MAX);
    }
}
