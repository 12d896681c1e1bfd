//! Finds the runs that must end before a new configuration is applied, because it takes away their
//! program or an output that they have written. Their cleanup would be impossible afterwards.
//!
//! The node that receives the configuration stops these runs, and waits for them. The state machine
//! only refuses a configuration that would cut off a run which nobody has asked to stop.

use crate::commands::kept::is_undelivered;
use crate::outage::Work;
use crate::reply::Rejection;
use crate::runs::{is_program, running_tag};
use crate::{FeatureLevel, Machine, Setpoint};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{CommandId, ErrorCode, Name, TagPath, Value, msg};
use std::collections::BTreeMap;

/// A run in progress that cannot continue under a new configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoppedRun {
    pub program: Name,
    /// The program's tag `running`.
    pub running: TagPath,
    /// The outputs that the run has written and cannot write afterwards, with its latest commands.
    pub lost_outputs: BTreeMap<TagPath, CommandId>,
}

impl Machine {
    /// Returns whether a program has a run that is starting, running or paused.
    pub fn has_run_in_progress(&self, program: &Name) -> bool {
        self.program_spec(program).is_ok()
            && self
                .run_records
                .is_program_busy(&self.site, &self.runs, &self.setpoints, program)
    }

    /// Returns the runs that must end before `next` is applied, ordered by program.
    pub fn runs_stopped_by(&self, next: &SiteSpec) -> Vec<StoppedRun> {
        let is_writable = |tag: &TagPath| {
            next.tag(tag)
                .is_some_and(|(_, spec)| spec.access.is_writable())
        };

        let mut runs = Vec::new();
        for program in self.site.devices.keys() {
            if !self.has_run_in_progress(program) {
                continue;
            }
            let Some(running) = running_tag(&self.site, program) else {
                continue;
            };

            // Code names an output by its path, so a renamed output is lost too.
            let mut lost_outputs = self.commands_of(&Work::Program(program.clone()));
            lost_outputs.retain(|tag, _| self.site.tag(tag).is_some() && !is_writable(tag));

            let is_program_kept = is_program(next, program) && is_writable(&running);
            if !is_program_kept || !lost_outputs.is_empty() {
                runs.push(StoppedRun {
                    program: program.clone(),
                    running,
                    lost_outputs,
                });
            }
        }
        runs
    }

    /// Returns whether a stop has reached the run's program, or is on its way there.
    pub fn is_run_stopping(&self, run: &StoppedRun) -> bool {
        self.stop_of(run)
            .is_some_and(|stop| !is_undelivered(stop.state))
    }

    fn stop_of(&self, run: &StoppedRun) -> Option<&Setpoint> {
        let setpoint = self.setpoints.get(&run.running)?;
        (setpoint.value == Value::Bool(false)).then_some(&**setpoint)
    }

    /// Refuses a configuration if a run has started after the receiving node looked for runs to
    /// stop. An unfinished stop passes, because a program that is down must be removable.
    pub(super) fn check_runs_are_stopped(&self, next: &SiteSpec) -> Result<(), Rejection> {
        if self.feature_level() < FeatureLevel::Five {
            return Ok(());
        }

        for run in self.runs_stopped_by(next) {
            if self.stop_of(&run).is_none() {
                let message = msg!(edit_needs_stop, run.program);
                return Err(Rejection::new(ErrorCode::RunStopping, message));
            }
        }
        Ok(())
    }
}
