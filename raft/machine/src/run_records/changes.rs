//! Records what a user has changed in a run or in a program's parameters, with both values. All of
//! this applies from feature level 5 on.

use super::parameters::Parameter;
use super::queue::program_spec;
use super::{RunRecord, RunRecords};
use crate::audit::{AuditEvent, AuditLog, CHANGE_LEN_MAX, PARAMETER_ACTION};
use crate::context::Context;
use crate::runs::is_program;
use crate::text::{self, truncate};
use crate::{FeatureLevel, Machine, RequestOrigin, SetpointRequest};
use labkeeper_model::{Message, Name, Timestamp, Value, msg};

/// Maximum size of the changes that one record keeps. It fits forty typical ones, and adds a
/// quarter to the largest record. The audit log has the older ones.
const CHANGES_BYTES_MAX: usize = 4 << 10;
/// The memory that a change takes in addition to its texts.
const CHANGE_OVERHEAD_BYTES: usize = 50;

/// One edit of a label or a parameter. `RunChange` in `run_record.proto` describes the fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunChange {
    pub time: Timestamp,
    pub user: String,
    pub reason: String,
    /// Empty for the label.
    pub parameter: String,
    pub before: String,
    pub after: String,
}

pub(super) fn bytes(changes: &[RunChange]) -> usize {
    let bytes_of = |change: &RunChange| {
        CHANGE_OVERHEAD_BYTES
            + change.user.len()
            + change.reason.len()
            + change.parameter.len()
            + change.before.len()
            + change.after.len()
    };
    changes.iter().map(bytes_of).sum()
}

fn show(parameter: &Parameter) -> String {
    text::with_unit(&text::value(&parameter.value), &parameter.unit)
}

/// Describes the change of a parameter. An empty `before` means the program's default.
fn describe_parameter_change(name: &str, before: &str, after: &str) -> Message {
    let before = if before.is_empty() {
        msg!(parameter_default)
    } else {
        before.into()
    };
    msg!(parameter_changed, name, before, after)
}

impl RunRecords {
    /// Describes a setpoint that starts or stops a program, or with which a user changes one of its
    /// parameters. Returns `None` for any other setpoint.
    pub(crate) fn describe_program_setpoint(
        &self,
        context: &Context,
        request: &SetpointRequest,
        previous: Option<&Value>,
        accepted: &Value,
    ) -> Option<Message> {
        let tag = &request.tag;
        let program = Name::new(tag.device()).ok()?;
        if context.feature_level < FeatureLevel::Five || !is_program(&context.site, &program) {
            return None;
        }

        if tag.tag() == "running" && program_spec(&context.site, &program).is_ok() {
            return self.describe_start_or_stop(context, &program, request, accepted);
        }

        // A program stores its own state in the same tags, which is no decision of a user.
        if context.caller.is_program() || previous == Some(accepted) {
            return None;
        }

        let (device, _) = context.site.tag(tag)?;
        let (name, spec) =
            Machine::parameter_tags(device).find(|(name, _)| name.as_str() == tag.tag())?;
        let show = |value: &Value| text::with_unit(&text::tag_value(Some(spec), value), &spec.unit);
        let before = previous.map(show).unwrap_or_default();
        Some(describe_parameter_change(
            name.as_str(),
            &before,
            &show(accepted),
        ))
    }

    fn describe_start_or_stop(
        &self,
        context: &Context,
        program: &Name,
        request: &SetpointRequest,
        accepted: &Value,
    ) -> Option<Message> {
        if *accepted == Value::Bool(true) {
            return Some(match self.by_request(&request.id) {
                Some(record) => msg!(run_started, record.id, program),
                None => msg!(program_started, program),
            });
        }

        let current = self.queues.get(program)?.current?;
        (!context.caller.is_program()).then(|| msg!(run_stop_requested, current, program))
    }
}

/// Adds the differences from `previous` to an edited record, and writes an audit entry for each.
/// Returns whether there are any.
pub(super) fn record_run_changes(
    context: &Context,
    previous: &RunRecord,
    edited: &mut RunRecord,
    origin: &RequestOrigin,
    audit: &mut AuditLog,
) -> bool {
    if context.feature_level < FeatureLevel::Five {
        return false;
    }

    let time = context.time;
    let change = |parameter: &str, before: String, after: String| RunChange {
        time,
        user: origin.actor.clone(),
        reason: origin.reason.clone(),
        parameter: parameter.to_owned(),
        before: truncate(before, CHANGE_LEN_MAX),
        after: truncate(after, CHANGE_LEN_MAX),
    };

    let mut changes = Vec::new();
    if edited.label != previous.label {
        let [before, after] = [&previous.label, &edited.label].map(|label| text::quoted(label));
        changes.push(change("", before, after));
    }
    for (name, parameter) in &edited.parameters {
        let before = previous.parameters.get(name);
        if before != Some(parameter) {
            let before = before.map(show).unwrap_or_default();
            changes.push(change(name, before, show(parameter)));
        }
    }

    for change in &changes {
        audit_run_change(context, edited, change, audit);
    }

    let has_changes = !changes.is_empty();
    edited.changes.extend(changes);
    while bytes(&edited.changes) > CHANGES_BYTES_MAX {
        edited.changes.remove(0);
    }
    has_changes
}

fn audit_run_change(
    context: &Context,
    record: &RunRecord,
    change: &RunChange,
    audit: &mut AuditLog,
) {
    let RunChange { before, after, .. } = change;
    let (action, event) = if change.parameter.is_empty() {
        ("run", msg!(run_label_changed, before, after))
    } else {
        let event = describe_parameter_change(&change.parameter, before, after);
        (PARAMETER_ACTION, event)
    };

    let event = AuditEvent {
        actor: &change.user,
        action,
        target: &record.audit_target(),
        detail: msg!(run_event, record.id, event),
        reason: &change.reason,
    };
    audit.write_change(context, event, before, after);
}
