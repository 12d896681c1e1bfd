//! Validates a setpoint request, and commits or rejects it.
//!
//! ```text
//!   request --> malformed? ------------------------> Rejection: nothing is stored, the id stays free
//!           --> id known? --- same request --------> the stored command in its current state; nothing is written
//!           |              \- other request -------> Rejection: the id was reused
//!           --> validate --- valid ----------------> committed: revision + 1, an older outstanding command is superseded
//!                         \- invalid --------------> rejected or expired: stored with its error, so that a retry gets the same result
//! ```
//!
//! Two requests are *the same* if their tag, value and expected revision are equal. The deadline,
//! actor and reason may differ between retries: a client may note that it is retrying without
//! asking for anything different.
//!
//! `lifecycle` defines the later states of a committed command, and `report` applies the owner's
//! reports on it.

use super::submission::{
    CommandRefusal, Submission, check_deadline, check_id, check_text_lengths, command_reply,
    configured_tag, rejected,
};
use crate::context::Context;
use crate::invariant::Invariant;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{CommandKind, Setpoint, TagCommand};
use crate::text::{self, MESSAGE_LEN_MAX};
use crate::{FeatureLevel, Machine, RequestOrigin, SetpointRequest};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{
    CommandState, ErrorCode, Message, Revision, TagPath, Timestamp, Value, joined, msg,
};
use std::sync::Arc;

impl Machine {
    pub(crate) fn submit_setpoint(
        &mut self,
        request: SetpointRequest,
        origin: RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_id(request.id)?;

        // A retry is recognized before any validation. It must get the first result, even if a
        // hold, an interlock or the deadline would refuse the request now (A1).
        if let Some(existing) = self.commands.get(&request.id) {
            return check_retry(existing, &request).map(Reply::Command);
        }

        check_text_lengths(&origin, Some(&request.value))?;

        let validated = self.validate_setpoint(&request, &origin);
        // The validation needs the selection, so it is consumed only afterwards.
        self.operate.consume_selection(&request.tag, &request.id);
        let refusal = validated
            .as_ref()
            .err()
            .map(|refusal| refusal.message.clone());

        let record = match validated {
            Ok(accepted) => self.commit_setpoint(request, origin, accepted, effects),
            Err(refusal) => self.refuse_setpoint(request, origin, refusal, effects),
        };
        Ok(command_reply(self.feature_level, record, refusal))
    }

    /// Validates a request, and returns the value converted to the tag's type.
    fn validate_setpoint(
        &self,
        request: &SetpointRequest,
        origin: &RequestOrigin,
    ) -> Result<Value, CommandRefusal> {
        let tag = &request.tag;
        let spec = configured_tag(&self.site, tag)?;
        if spec.action.is_some() {
            return Err(rejected(ErrorCode::TagIsAction, msg!(tag_is_action, tag)));
        }

        let is_invalid_rate = |rate: f64| !rate.is_finite() || rate <= 0.0;
        if let Some(rate) = request.ramp_per_s
            && (is_invalid_rate(rate) || !spec.value_type.is_number())
        {
            return Err(rejected(ErrorCode::BadRamp, msg!(invalid_ramp_rate, tag)));
        }

        let accepted = self.admit_write((tag, spec), &request.value, &origin.actor)?;
        self.operate.check_selection(
            &self.context(),
            &self.access,
            (tag, spec),
            &request.id,
            &accepted,
            &origin.actor,
        )?;
        self.run_records.check_repeated_start(
            &self.site,
            self.feature_level,
            &self.runs,
            &self.setpoints,
            tag,
            &accepted,
        )?;

        let revision = self
            .setpoints
            .get(tag)
            .map_or(Revision(0), |setpoint| setpoint.revision);
        if let Some(expected) = request.expected_revision
            && expected != revision
        {
            return Err(rejected(
                ErrorCode::RevisionConflict,
                msg!(revision_conflict, tag, revision, expected),
            ));
        }

        check_deadline(CommandKind::Setpoint, tag, request.deadline, self.time)?;

        Ok(accepted)
    }

    fn commit_setpoint(
        &mut self,
        request: SetpointRequest,
        origin: RequestOrigin,
        accepted: Value,
        effects: &mut Vec<Effect>,
    ) -> Arc<TagCommand> {
        self.note_start_or_stop(&request, &accepted, &origin);

        // The kept value depends on the state of the open command, so it is read before that
        // command is superseded.
        let kept_value = self.kept_value(&request.tag);

        // A setpoint is an absolute value, so the owner need not write the older one first.
        if let Some(id) = self.outstanding_setpoint_command(&request.tag) {
            let error = (ErrorCode::Superseded, msg!(superseded_by, request.id));
            self.end_command(&id, CommandState::Superseded, error, effects);
        }

        let previous = self.setpoints.get(&request.tag).map(Arc::clone);
        // The revision saturates after 2^64 changes of one tag, which takes half a million years at
        // one per microsecond.
        let revision = previous
            .as_ref()
            .map_or(Revision(1), |previous| previous.revision.next());
        let setpoint = Setpoint {
            value: accepted.clone(),
            revision,
            command_id: request.id,
            actor: origin.actor.clone(),
            reason: origin.reason.clone(),
            state: CommandState::Committed,
            time: self.new_setpoint_time(),
        };

        let previous_value = previous.as_ref().map(|previous| &previous.value);
        let detail = self
            .run_records
            .describe_program_setpoint(&self.context(), &request, previous_value, &accepted)
            .unwrap_or_else(|| {
                describe_setpoint_change(&self.site, &request.tag, previous.as_deref(), &accepted)
                    .into()
            });

        let replaced = self
            .setpoints
            .insert(request.tag.clone(), Arc::new(setpoint))
            .map_or(Revision(0), |replaced| replaced.revision);
        self.violation_log.check(
            revision == replaced.next(),
            Invariant::RevisionGrows,
            self.applied,
            || format!("{}: {revision} after {replaced}", request.tag),
        );

        self.drifts.end(&request.tag, effects);
        // The ramp belongs to the replaced setpoint. Its pause or stop must not apply to this one.
        self.operate.ramps.remove(&request.tag);

        let context = self.context();
        let record = TagCommand {
            revision,
            probe_before: kept_value,
            ..new_command(&context, request, origin, Ok(accepted))
        };
        let record = self.commands.store_new(record, effects);
        self.audit
            .write_command(&context, &record, previous_value, detail);
        record
    }

    /// Returns the time that a new setpoint stores. Older versions store none, and replicas must
    /// agree.
    pub(crate) fn new_setpoint_time(&self) -> Option<Timestamp> {
        (self.feature_level() >= FeatureLevel::Three).then_some(self.time)
    }

    fn refuse_setpoint(
        &mut self,
        request: SetpointRequest,
        origin: RequestOrigin,
        refusal: CommandRefusal,
        effects: &mut Vec<Effect>,
    ) -> Arc<TagCommand> {
        let context = self.context();
        let detail = context.stored(refusal.message.clone(), MESSAGE_LEN_MAX);

        let record = new_command(&context, request, origin, Err(refusal));
        let record = self.commands.store_new(record, effects);
        self.audit.write_command(&context, &record, None, detail);
        record
    }
}

fn new_command(
    context: &Context,
    request: SetpointRequest,
    origin: RequestOrigin,
    outcome: Result<Value, CommandRefusal>,
) -> TagCommand {
    let submission = Submission {
        id: request.id,
        kind: CommandKind::Setpoint,
        tag: request.tag,
        requested: request.value,
        deadline: request.deadline,
        origin,
    };

    TagCommand {
        expected_revision: request.expected_revision,
        ramp_per_s: request.ramp_per_s,
        ..submission.into_command(context, outcome)
    }
}

/// Returns the stored command for a retry, or a rejection if the id was used for a different
/// request.
fn check_retry(
    existing: &Arc<TagCommand>,
    request: &SetpointRequest,
) -> Result<Arc<TagCommand>, Rejection> {
    let is_same = existing.kind == CommandKind::Setpoint
        && existing.tag == request.tag
        && is_same_value(&existing.requested, &request.value)
        && existing.expected_revision == request.expected_revision;
    if is_same {
        return Ok(Arc::clone(existing));
    }

    let describe = |tag: &TagPath, value: &Value, expected: Option<Revision>| {
        let condition =
            expected.map_or_else(Message::default, |revision| msg!(if_at_revision, revision));
        joined!(
            format!(
                "{tag} = {} ({})",
                text::truncate(text::value(value), 100),
                value.kind()
            ),
            condition
        )
    };

    let stored = describe(
        &existing.tag,
        &existing.requested,
        existing.expected_revision,
    );
    let received = describe(&request.tag, &request.value, request.expected_revision);
    Err(Rejection::new(
        ErrorCode::CommandIdReused,
        msg!(retry_differs, request.id, stored, received),
    ))
}

/// Compares two values to recognize a retry. They are compared bit by bit, except that all NaNs are
/// equal.
pub(crate) fn is_same_value(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::F64(a), Value::F64(b)) => a.to_bits() == b.to_bits() || (a.is_nan() && b.is_nan()),
        _ => a == b,
    }
}

fn describe_setpoint_change(
    site: &SiteSpec,
    tag: &TagPath,
    previous: Option<&Setpoint>,
    accepted: &Value,
) -> String {
    let spec = site.tag(tag).map(|(_, spec)| spec);
    let unit = spec.map_or("", |spec| spec.unit.as_str());
    let before = match previous {
        Some(previous) => text::tag_value(spec, &previous.value),
        None => "unset".to_owned(),
    };

    text::with_unit(
        &format!("{before} -> {}", text::tag_value(spec, accepted)),
        unit,
    )
}
