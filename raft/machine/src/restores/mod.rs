//! Restores of presets: ordered rows that the state machine submits one after another as ordinary
//! setpoint commands (ADR 0045).
//!
//! ```text
//!   start --> every row is checked --> running --+-- every row is verified or written --> done
//!                     |                          +-- a row fails, or the site is recovered --> failed, with an alarm
//!                 rejected                       '-- a user cancels it --> cancelled; its ramps are stopped
//! ```
//!
//! This file has the records, and starts and cancels restores. `check` finds the refusals of a row,
//! and `advance` submits the rows. A restore carries its own rows, so it does not depend on the
//! stored preset.

mod abandon;
mod advance;
mod check;

use crate::access::AuthenticatedCaller;
use crate::audit::AuditEvent;
use crate::cluster::time_correction::TimeStep;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{self, ACTOR_LEN_MAX, DETAIL_LEN_MAX, REASON_LEN_MAX};
use crate::{FeatureLevel, Machine, RampOp, RequestOrigin};
use labkeeper_model::{
    CommandId, CommandState, ErrorCode, Message, Name, Revision, TagPath, Timestamp, Value, joined,
    msg,
};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;

/// Maximum number of rows. With names of usual length, they fill the 64 KiB of a stored preset. One
/// log entry checks all rows.
pub const RESTORE_ROWS_MAX: usize = 500;
/// Maximum number of stored restores. Each can be undone while it is stored. They usually take
/// 100 kB, and at most 40 MB.
pub const RESTORES_MAX: usize = 20;
/// Maximum number of restores that are running or have a command in progress. It is below
/// [`RESTORES_MAX`], so none of them is evicted.
pub const ACTIVE_RESTORES_MAX: usize = 10;

/// One setpoint of a restore.
#[derive(Clone, Debug, PartialEq)]
pub struct RestoreRow {
    pub tag: TagPath,
    pub value: Value,
    /// The unit that the tag must have. In a request, an empty unit stands for the tag's current
    /// unit.
    pub unit: String,
    /// Whether the next row waits until this row's command has ended.
    pub wait: bool,
    /// The tag's value before the restore, for an undo.
    pub before: Option<Value>,
    /// The revision of the tag's setpoint before the restore. The row fails if the tag is set in
    /// the meantime.
    pub revision: Revision,
}

/// A request to start a restore.
#[derive(Clone, Debug, PartialEq)]
pub struct RestoreRequest {
    /// Makes a retry idempotent, and determines the command ids of the rows.
    pub id: CommandId,
    pub preset: Name,
    /// The restore that this one undoes.
    pub undoes: Option<CommandId>,
    /// The request is rejected if it is committed after this time.
    pub deadline: Timestamp,
    pub rows: Vec<RestoreRow>,
    /// The preset's other rows whose values the lab already had. They are never written, but are
    /// checked after an outage.
    pub equal_rows: Vec<RestoreRow>,
}

/// Returns the id of the command for one row of a restore.
pub fn row_command_id(restore: CommandId, row: usize) -> CommandId {
    let hash = Sha256::new()
        .chain_update(restore.0)
        .chain_update((row as u64).to_be_bytes())
        .finalize();
    CommandId(std::array::from_fn(|index| hash[index]))
}

impl RestoreRequest {
    /// Returns the id of a row's command.
    pub fn command_id(&self, row: usize) -> CommandId {
        row_command_id(self.id, row)
    }

    /// Returns the target of audit entries. It is the same as for a change of the preset.
    pub(crate) fn audit_target(&self) -> String {
        format!("preset {}", self.preset)
    }

    /// Returns whether two requests write the same values. The other fields depend on the node that
    /// received the request.
    fn is_retry_of(&self, stored: &Self) -> bool {
        let is_same = |(a, b): (&RestoreRow, &RestoreRow)| {
            a.tag == b.tag && a.value == b.value && a.wait == b.wait
        };
        self.preset == stored.preset
            && self.rows.len() == stored.rows.len()
            && self.rows.iter().zip(&stored.rows).all(is_same)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RestoreState {
    Running,
    Done,
    Failed,
    Cancelled,
}

impl RestoreState {
    pub const ALL: [Self; 4] = [Self::Running, Self::Done, Self::Failed, Self::Cancelled];

    /// Returns the stable name that clients see and snapshots store.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// The state of a row's command. It is copied, because a restore can outlive the command's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowResult {
    pub state: CommandState,
    pub is_ended: bool,
    pub error: Option<(ErrorCode, Message)>,
}

impl RowResult {
    pub const fn is_failure(&self) -> bool {
        self.is_ended && !matches!(self.state, CommandState::Written | CommandState::Verified)
    }
}

/// A running or finished restore.
#[derive(Clone, Debug, PartialEq)]
pub struct Restore {
    pub request: Arc<RestoreRequest>,
    pub actor: String,
    pub reason: String,
    /// The credential under which each row is authorized; `None` for an unauthenticated client.
    pub caller: Option<AuthenticatedCaller>,
    pub started: Timestamp,
    pub ended: Option<Timestamp>,
    pub state: RestoreState,
    /// Why the restore failed or was cancelled, or why it is [abandoned](Self::is_abandoned).
    pub error: Option<(ErrorCode, Message)>,
    /// One result for each row that has been submitted or skipped.
    pub results: Vec<RowResult>,
}

impl Restore {
    /// Returns whether the restore is running or has a command in progress.
    pub fn is_active(&self) -> bool {
        self.state == RestoreState::Running || self.results.iter().any(|result| !result.is_ended)
    }

    pub(crate) fn correct_times(&mut self, step: TimeStep) {
        step.adjust_date(&mut self.started);
        if let Some(ended) = &mut self.ended {
            step.adjust_date(ended);
        }
    }
}

/// The stored restores, oldest first.
pub type Restores = Vec<Arc<Restore>>;

impl Machine {
    /// Returns the stored restores, oldest first.
    pub fn restores(&self) -> &[Arc<Restore>] {
        &self.restores
    }

    pub fn find_restore(&self, id: &CommandId) -> Option<&Arc<Restore>> {
        find_restore(&self.restores, id)
    }

    pub(crate) fn start_restore(
        &mut self,
        mut request: RestoreRequest,
        origin: RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.check_restore_origin(&origin)?;
        if let Some(stored) = self.find_restore(&request.id)
            && request.is_retry_of(&stored.request)
        {
            return Ok(Reply::Done);
        }
        self.check_restore(&request, &origin.actor)?;

        request
            .equal_rows
            .truncate(RESTORE_ROWS_MAX.saturating_sub(request.rows.len()));
        for row in &mut request.rows {
            row.unit = self
                .site
                .tag(&row.tag)
                .map(|(_, spec)| spec.unit.clone())
                .unwrap_or_default();
        }

        if self.restores.len() >= RESTORES_MAX
            && let Some(oldest) = self
                .restores
                .iter()
                .position(|restore| !restore.is_active())
        {
            self.restores.remove(oldest);
        }

        let RequestOrigin { actor, reason, .. } = origin;
        let undo = request
            .undoes
            .map_or_else(Message::default, |undone| msg!(to_undo_restore, undone));
        let detail = msg!(restore_started, request.id, request.rows.len(), undo);
        self.write_audit(AuditEvent {
            actor: &actor,
            action: "preset",
            target: &request.audit_target(),
            detail,
            reason: &reason,
        });

        self.restores.push(Arc::new(Restore {
            request: Arc::new(request),
            actor,
            reason,
            caller: self.caller.authenticated(),
            started: self.time,
            ended: None,
            state: RestoreState::Running,
            error: None,
            results: Vec::new(),
        }));

        self.advance_restores(effects);
        Ok(Reply::Done)
    }

    /// Ends a running restore, and stops the ramps of its commands. A failed restore may have such
    /// ramps too.
    pub(crate) fn cancel_restore(
        &mut self,
        id: &CommandId,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.check_restore_origin(origin)?;
        let Some(index) = self
            .restores
            .iter()
            .position(|restore| restore.request.id == *id)
        else {
            return Err(Rejection::new(
                ErrorCode::UnknownRestore,
                msg!(unknown_restore, id),
            ));
        };

        let RequestOrigin { actor, reason, .. } = origin;
        let error = (ErrorCode::Cancelled, msg!(cancelled_by, actor));
        self.end_restore(
            index,
            RestoreState::Cancelled,
            Some(error),
            (actor.as_str(), reason.as_str()),
        );

        let request = Arc::clone(&self.restores[index].request);
        for (number, row) in request.rows.iter().enumerate() {
            if self.outstanding_setpoint_command(&row.tag) == Some(request.command_id(number)) {
                // This is rejected for a command without a ramp. Such a command may have been sent
                // already, so it runs to its end.
                let _ = self.ramp_op(
                    &row.tag,
                    RampOp::Stop,
                    (actor.as_str(), reason.as_str()),
                    effects,
                );
            }
        }

        Ok(Reply::Done)
    }

    fn check_restore_origin(&self, origin: &RequestOrigin) -> Result<(), Rejection> {
        if self.feature_level < FeatureLevel::Three {
            return Err(Rejection::new(
                ErrorCode::LevelNeeded,
                msg!(restores_need_level_3),
            ));
        }

        text::check_len("the actor", &origin.actor, ACTOR_LEN_MAX)?;
        text::check_len("the reason", &origin.reason, REASON_LEN_MAX)
    }

    /// Ends a restore and writes the audit entry. It does nothing if the restore has already ended.
    fn end_restore(
        &mut self,
        index: usize,
        state: RestoreState,
        error: Option<(ErrorCode, Message)>,
        (actor, reason): (&str, &str),
    ) {
        let now = self.time;
        let error = error.map(|(code, message)| (code, self.stored(message, DETAIL_LEN_MAX)));
        let Some(stored) = self
            .restores
            .get_mut(index)
            .filter(|restore| restore.state == RestoreState::Running)
        else {
            return;
        };

        let restore = Arc::make_mut(stored);
        let request = Arc::clone(&restore.request);
        let cause = error
            .as_ref()
            .map_or_else(Message::default, |(_, message)| joined!(": ", message));
        let started = restore.results.len();
        let total = request.rows.len();
        let detail = msg!(
            restore_ended,
            request.id,
            state.as_str(),
            started,
            total,
            cause
        );

        restore.state = state;
        restore.ended = Some(now);
        restore.error = error;
        self.write_audit(AuditEvent {
            actor,
            action: "preset",
            target: &request.audit_target(),
            detail,
            reason,
        });
    }
}

pub(crate) fn find_restore<'a>(restores: &'a Restores, id: &CommandId) -> Option<&'a Arc<Restore>> {
    restores.iter().find(|restore| restore.request.id == *id)
}
