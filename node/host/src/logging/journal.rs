//! The log as systemd's journal wants it: each line behind its priority, and one that is said again and again once a minute.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::io::{self, Write};
use std::time::{Duration, Instant};
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// For how long a line is not said again. The journal drops all of a service's lines beyond 10,000 in 30 s, the one that matters too.
const QUIET: Duration = Duration::from_secs(60);
/// Lines that are remembered: one about each of a thousand devices, some 500 kB.
const LINES_MAX: usize = 1_000;

/// Standard error, where that is the journal.
#[derive(Default)]
pub(super) struct Journal(Mutex<Said>);

impl Journal {
    /// The variable alone does not tell: programs inherit it, and their output may go elsewhere.
    pub(super) fn of_this_process() -> Option<Self> {
        let stderr = rustix::fs::fstat(io::stderr()).ok()?;
        (std::env::var("JOURNAL_STREAM").ok()? == format!("{}:{}", stderr.st_dev, stderr.st_ino)).then(Self::default)
    }
}

/// Takes one line of JSON, whole.
pub(super) struct Entry<'j>(&'j Journal, Level);

impl<'j> MakeWriter<'j> for Journal {
    type Writer = Entry<'j>;

    fn make_writer(&'j self) -> Entry<'j> {
        Entry(self, Level::INFO)
    }

    fn make_writer_for(&'j self, about: &Metadata<'_>) -> Entry<'j> {
        Entry(self, *about.level())
    }
}

impl Write for Entry<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let entry = self.0.0.lock().entry(&String::from_utf8_lossy(line), self.1, Instant::now());
        io::stderr().write_all(entry.unwrap_or_default().as_bytes()).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Lines without their times: when each was said last, and how often it was held back since. Pure.
#[derive(Default)]
struct Said(HashMap<String, (Instant, u64)>);

impl Said {
    fn entry(&mut self, line: &str, level: Level, now: Instant) -> Option<String> {
        let priority = match level {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            _ => 7,
        };
        // The time comes first. Whoever has asked for details wants each.
        let Some((time, rest)) = line.split_once(',').filter(|_| level <= Level::INFO) else { return Some(format!("<{priority}>{line}")) };
        if let Some((_, held)) = self.0.get_mut(rest).filter(|(said, _)| now - *said < QUIET) {
            *held += 1;
            return None;
        }
        let held = self.0.insert(rest.to_owned(), (now, 0)).map(|(_, held)| held).filter(|held| *held > 0);
        if self.0.len() > LINES_MAX {
            self.0.clear();
        }
        Some(format!("<{priority}>{time},{}{rest}", held.map(|held| format!("\"repeated\":{held},")).unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_its_priority_and_is_said_once_a_minute_with_how_often_it_was_not() {
        let (mut said, began) = (Said::default(), Instant::now());
        let mut say = |s, level, what: &str| said.entry(&format!(r#"{{"t":{s},"m":"{what}"}}"#), level, began + Duration::from_secs(s));
        assert_eq!(say(0, Level::WARN, "gone").as_deref(), Some(r#"<4>{"t":0,"m":"gone"}"#));
        assert_eq!([say(1, Level::WARN, "gone"), say(59, Level::WARN, "gone")], [None, None]);
        assert_eq!(say(59, Level::ERROR, "full").as_deref(), Some(r#"<3>{"t":59,"m":"full"}"#));
        assert_eq!(say(60, Level::WARN, "gone").as_deref(), Some(r#"<4>{"t":60,"repeated":2,"m":"gone"}"#));
        assert!((0..2).all(|_| say(60, Level::DEBUG, "frame").is_some()));
        assert!((0..3 * LINES_MAX).all(|n| say(61, Level::INFO, &n.to_string()).is_some()));
        assert!(said.0.len() <= LINES_MAX);
    }
}
