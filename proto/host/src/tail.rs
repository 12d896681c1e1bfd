//! Keeps the latest log lines in memory by task, for users who inspect a task without shell access
//! to its host.
//!
//! A line belongs to the task in whose `actor` span it was logged, or to the task that a
//! supervisor's message is about. Only Labkeeper's own lines at `INFO` or above are kept,
//! regardless of the log filter, because library traces may contain passwords.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fmt::{self, Write as _};
use std::time::SystemTime;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber, span};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::registry::LookupSpan;

/// The number of lines that are kept. That covers days on a quiet node and takes at most a
/// megabyte.
const LINES_MAX: usize = 2_000;
/// Maximum length of a line's text, enough for an error with its causes.
const TEXT_BYTES_MAX: usize = 500;

static LINES: Mutex<VecDeque<LogLine>> = Mutex::new(VecDeque::new());

#[derive(Clone, Debug)]
pub struct LogLine {
    /// The time of the event, from the same clock that the log output uses.
    pub time: SystemTime,
    pub level: Level,
    /// The task's path, or empty if the line belongs to no task.
    pub task: String,
    /// The message, followed by its fields.
    pub text: String,
}

/// Returns the latest lines of a task and its descendants, newest first. The root task also gets
/// the lines that belong to no task.
pub fn recent_lines(task: &str, limit: usize) -> Vec<LogLine> {
    let is_root = !task.contains('/');
    let belongs = |line: &&LogLine| {
        is_root
            || line
                .task
                .strip_prefix(task)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    LINES
        .lock()
        .iter()
        .filter(belongs)
        .take(limit)
        .cloned()
        .collect()
}

/// The tracing layer that stores log lines.
pub(crate) struct TailLayer;

/// The task path, stored as an extension of the task's span.
struct TaskPath(String);

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for TailLayer {
    fn on_new_span(
        &self,
        attributes: &span::Attributes<'_>,
        id: &span::Id,
        context: Context<'_, S>,
    ) {
        let Some(span) = context.span(id).filter(|span| span.name() == "actor") else {
            return;
        };
        let mut visitor = FieldVisitor {
            task_field: "path",
            ..FieldVisitor::default()
        };
        attributes.record(&mut visitor);
        span.extensions_mut()
            .insert(TaskPath(visitor.task.unwrap_or_default()));
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let level = *event.metadata().level();
        let target = event.metadata().target();
        if level > Level::INFO || !target.starts_with("labkeeper") {
            return;
        }
        // Outside the supervision crate, the field `actor` names a user.
        let mut visitor = FieldVisitor {
            task_field: if target.starts_with("labkeeper_supervision") {
                "actor"
            } else {
                ""
            },
            ..FieldVisitor::default()
        };
        event.record(&mut visitor);
        let from_span = || {
            context.event_scope(event)?.find_map(|span| {
                span.extensions()
                    .get::<TaskPath>()
                    .map(|task| task.0.clone())
            })
        };
        let task = visitor.task.or_else(from_span).unwrap_or_default();
        let full_text = visitor.message + &visitor.fields;
        let text = full_text
            .char_indices()
            .take_while(|(at, _)| *at < TEXT_BYTES_MAX)
            .map(|(_, ch)| ch)
            .collect();
        let mut lines = LINES.lock();
        lines.truncate(LINES_MAX - 1);
        // Do not use `clock` here, because it may log.
        lines.push_front(LogLine {
            time: SystemTime::now(),
            level,
            task,
            text,
        });
    }
}

/// Collects the task, the message and the other fields of an event or a span.
#[derive(Default)]
struct FieldVisitor {
    /// The field that names the task.
    task_field: &'static str,
    task: Option<String>,
    message: String,
    fields: String,
}

impl Visit for FieldVisitor {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == self.task_field {
            self.task = Some(value.to_owned())
        } else {
            self.record_debug(field, &value)
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a `String` cannot fail.
        let _ = if field.name() == "message" {
            write!(self.message, "{value:?}")
        } else {
            write!(self.fields, " {field}={value:?}")
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing_subscriber::layer::SubscriberExt as _;

    #[test]
    fn lines_are_filtered_by_task_and_bounded() {
        let _logging =
            tracing::subscriber::set_default(tracing_subscriber::registry().with(TailLayer));
        let texts = |task| {
            recent_lines(task, usize::MAX)
                .into_iter()
                .map(|line| line.text)
                .collect::<Vec<_>>()
        };
        tracing::error_span!("actor", path = "node/cryo/bus").in_scope(|| {
            tracing::info!(actor = "ann", "connected");
            tracing::debug!("a frame");
            tracing::error!(target: "a_library", "a password");
        });
        tracing::warn!(target: "labkeeper_supervision::tree", actor = "node/cryo", "failed");
        tracing::error_span!("actor", path = "node/cryo-2")
            .in_scope(|| tracing::warn!("{}", "ä".repeat(1_000)));
        assert_eq!(texts("node/cryo"), ["failed", "connected actor=\"ann\""]);
        assert_eq!(texts("node/cryo-2"), ["ä".repeat(250)]);
        (0..LINES_MAX).for_each(|_| tracing::info!("of no task"));
        assert_eq!(
            (texts("node").len(), texts("node/cryo").len()),
            (LINES_MAX, 0)
        );
    }
}
