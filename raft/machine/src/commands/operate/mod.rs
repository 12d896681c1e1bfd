//! Tag operations other than plain setpoints: actions, cancellation, ramp operations and
//! selections.
//!
//! ```text
//!   Action --------> validated like a setpoint --> committed --> the owner reports its intent: dispatched --> outcome
//!                                                      |
//!                                                   Cancel, until then
//!   Ramp ----------> pause, resume or stop the ramp to a setpoint; ReportRamp reports its position
//!   Select --------> announces a write; the command with the same id performs it
//! ```

mod action;
mod actor;
mod cancel;
mod failure;
mod ramp;
mod select;
mod stop;

pub use action::{ACTION_JSON_BYTES_MAX, ACTIONS_MAX, ActionRequest};
pub use actor::{ActionSender, Assignment};
pub use failure::UnseenFailure;
pub use ramp::{Ramp, RampOp, RampProgress, RampState};
pub use select::{Selection, SelectionRequest};
pub(crate) use stop::{stop_action, withdraw_setpoint};

use crate::Machine;
use crate::cluster::time_correction::TimeStep;
use crate::reply::{Effect, Rejection, Reply};
use labkeeper_model::site::{SiteSpec, TagSpec};
use labkeeper_model::{CommandId, Epoch, NodeId, TagPath, Timestamp};
use std::collections::{BTreeMap, VecDeque};

/// The ramp reports that owners send.
#[derive(Clone, Debug, PartialEq)]
pub enum OperateCommand {
    /// An owner reports the progress of a ramp.
    ReportRamp {
        /// The reporting node.
        node: NodeId,
        segment: String,
        /// The epoch under which the node owns the segment.
        epoch: Epoch,
        tag: TagPath,
        /// The command whose setpoint is the ramp's target.
        command: CommandId,
        progress: RampProgress,
    },
}

/// The ramps, selections and unseen failures of the state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OperateState {
    /// The latest ramp of each tag.
    pub ramps: BTreeMap<TagPath, Ramp>,
    /// The latest selection of each tag, even if it has become invalid.
    pub selections: BTreeMap<TagPath, Selection>,
    /// Oldest first.
    pub unseen: VecDeque<UnseenFailure>,
}

impl OperateState {
    /// Returns when [`crate::LogCommand::FireTimers`] is due for this part of the state.
    pub(crate) fn next_timer(&self) -> Option<Timestamp> {
        self.unseen.front().map(|failure| failure.due)
    }

    /// Drops the ramps and selections of tags that were removed, or whose new configuration does
    /// not support them.
    pub(crate) fn drop_unconfigured(&mut self, site: &SiteSpec) {
        self.ramps.retain(|tag, _| can_ramp(site, tag));
        self.selections.retain(|tag, _| needs_selection(site, tag));
    }

    /// Returns the first tag with a ramp or a selection that its configuration does not support, or
    /// that is not configured.
    pub(crate) fn first_unconfigured(&self, site: &SiteSpec) -> Option<&TagPath> {
        let ramp = self.ramps.keys().find(|tag| !can_ramp(site, tag));
        ramp.or_else(|| {
            self.selections
                .keys()
                .find(|tag| !needs_selection(site, tag))
        })
    }

    pub(crate) fn correct_times(&mut self, step: TimeStep) {
        for failure in &mut self.unseen {
            step.adjust_timer(&mut failure.due);
        }
        for ramp in self.ramps.values_mut() {
            step.adjust_timers(ramp.start.iter_mut().map(|(_, time)| time));
            step.adjust_date(&mut ramp.since);
        }
        step.adjust_timers(
            self.selections
                .values_mut()
                .map(|selection| &mut selection.until),
        );
    }
}

fn can_ramp(site: &SiteSpec, tag: &TagPath) -> bool {
    let is_writable_number =
        |spec: &TagSpec| spec.access.is_writable() && spec.value_type.is_number();
    site.tag(tag)
        .is_some_and(|(_, spec)| is_writable_number(spec))
}

fn needs_selection(site: &SiteSpec, tag: &TagPath) -> bool {
    site.tag(tag).is_some_and(|(_, spec)| spec.select.is_some())
}

impl Machine {
    pub(crate) fn operate_command(
        &mut self,
        command: OperateCommand,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let OperateCommand::ReportRamp {
            node,
            segment,
            epoch,
            tag,
            command,
            progress,
        } = command;
        self.report_ramp((node, &segment, epoch), (&tag, &command), progress, effects)
    }
}
