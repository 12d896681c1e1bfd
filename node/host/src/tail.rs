//! The end of the log, in memory, by task: for whoever looks at a task and has no shell on its machine.
//!
//! A line belongs to the task in whose span `actor` it was written, or to the one that a supervisor speaks about. Only our own lines from `INFO` on are
//! kept, whatever else is logged: what libraries trace may hold a password.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fmt::{self, Write as _};
use std::time::SystemTime;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber, span};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::registry::LookupSpan;

/// Lines that are kept: days of a quiet node, and a megabyte at most.
const LINES_MAX: usize = 2_000;
/// Longest text of a line: an error with its causes.
const TEXT_BYTES_MAX: usize = 500;

static LINES: Mutex<VecDeque<Line>> = Mutex::new(VecDeque::new());

/// A line of the log.
#[derive(Clone, Debug)]
pub struct Line {
    /// When it was written, by the clock that the log itself shows.
    pub time: SystemTime,
    /// How grave it is.
    pub level: Level,
    /// The task's path; empty if it is of none.
    pub task: String,
    /// The message, then its fields.
    pub text: String,
}

/// The latest lines of a task and those below it, newest first. The root has the lines of no task, too.
#[must_use]
pub fn of(task: &str, most: usize) -> Vec<Line> {
    let is_root = !task.contains('/');
    let belongs = |line: &&Line| is_root || line.task.strip_prefix(task).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    LINES.lock().iter().filter(belongs).take(most).cloned().collect()
}

/// Keeps what is logged.
pub(crate) struct Tail;

/// What is noted at the span of a task.
struct Task(String);

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Tail {
    fn on_new_span(&self, attributes: &span::Attributes<'_>, id: &span::Id, context: Context<'_, S>) {
        let Some(span) = context.span(id).filter(|span| span.name() == "actor") else { return };
        let mut words = Words { task_field: "path", ..Words::default() };
        attributes.record(&mut words);
        span.extensions_mut().insert(Task(words.task.unwrap_or_default()));
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let (level, target) = (*event.metadata().level(), event.metadata().target());
        if level > Level::INFO || !target.starts_with("labkeeper") {
            return;
        }
        // Elsewhere an actor is a person.
        let mut words = Words { task_field: if target.starts_with("labkeeper_supervision") { "actor" } else { "" }, ..Words::default() };
        event.record(&mut words);
        let within = || context.event_scope(event)?.find_map(|span| span.extensions().get::<Task>().map(|task| task.0.clone()));
        let task = words.task.or_else(within).unwrap_or_default();
        let whole = words.message + &words.fields;
        let text = whole.char_indices().take_while(|(at, _)| *at < TEXT_BYTES_MAX).map(|(_, letter)| letter).collect();
        let mut lines = LINES.lock();
        lines.truncate(LINES_MAX - 1);
        // Not by `clock`, which itself may log.
        lines.push_front(Line { time: SystemTime::now(), level, task, text });
    }
}

/// What an event or a span says.
#[derive(Default)]
struct Words {
    /// The field that names the task.
    task_field: &'static str,
    task: Option<String>,
    message: String,
    fields: String,
}

impl Visit for Words {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == self.task_field { self.task = Some(value.to_owned()) } else { self.record_debug(field, &value) }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // A text takes whatever is written to it.
        let _ = if field.name() == "message" { write!(self.message, "{value:?}") } else { write!(self.fields, " {field}={value:?}") };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing_subscriber::layer::SubscriberExt as _;

    #[test]
    fn a_task_has_its_own_lines_those_below_it_and_those_about_it_within_bounds() {
        let _logging = tracing::subscriber::set_default(tracing_subscriber::registry().with(Tail));
        let texts = |task| of(task, usize::MAX).into_iter().map(|line| line.text).collect::<Vec<_>>();
        tracing::error_span!("actor", path = "node/cryo/bus").in_scope(|| {
            tracing::info!(actor = "ann", "connected");
            tracing::debug!("a frame");
            tracing::error!(target: "a_library", "a password");
        });
        tracing::warn!(target: "labkeeper_supervision::tree", actor = "node/cryo", "failed");
        tracing::error_span!("actor", path = "node/cryo-2").in_scope(|| tracing::warn!("{}", "ä".repeat(1_000)));
        assert_eq!(texts("node/cryo"), ["failed", "connected actor=\"ann\""]);
        assert_eq!(texts("node/cryo-2"), ["ä".repeat(250)]);
        (0..LINES_MAX).for_each(|_| tracing::info!("of no task"));
        assert_eq!((texts("node").len(), texts("node/cryo").len()), (LINES_MAX, 0));
    }
}
