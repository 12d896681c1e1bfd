//! Tracks which outputs of a run have been forced.
//!
//! ```text
//!            set to another value            a trip, a takeover or a lost lease
//!   (none) ───────────────────────► needed ────────────────────────────────────► forced
//!      ▲                             │  ▲                                          │
//!      └─── set to the safe value ───┘  └─── set again, or resumed by a user ──────┘
//! ```
//!
//! From feature level 6 on, an output whose position leaves its setpoint counts as forced too.
//!
//! The program asks for its pause when it measures or records. A pause at the moment of the trip
//! would keep it from setting the output again, and from failing into its cleanup.

use crate::commands::safe_value::is_safe_value;
use crate::outage::{Outages, Work};
use crate::reply::Effect;
use crate::restores::RestoreRow;
use crate::runs::running_tag;
use crate::{FeatureLevel, Machine, TagCommand};
use labkeeper_model::{CommandId, Name, TagPath, Value, msg};

impl Outages {
    /// Updates the needed outputs of a run. Each written tag comes with whether its value is safe.
    fn record_written(&mut self, program: &Name, written: Vec<(TagPath, bool)>) {
        let Some(sent) = self.programs.get_mut(program) else {
            return;
        };
        for (tag, is_safe) in written {
            sent.forced.remove(&tag);
            if is_safe {
                sent.needed.remove(&tag);
            } else if sent.commands.contains_key(&tag) {
                sent.needed.insert(tag);
            }
        }
    }

    pub(crate) fn mark_forced_in_runs(&mut self, tag: &TagPath) {
        for sent in self.programs.values_mut() {
            if sent.needed.contains(tag) {
                sent.forced.insert(tag.clone());
            }
        }
    }

    /// A run also relies on a safe value that it has set, such as a field of zero.
    pub(super) fn mark_lost_in_runs(&mut self, tag: &TagPath) {
        for sent in self.programs.values_mut() {
            if sent.commands.contains_key(tag) {
                sent.needed.insert(tag.clone());
                sent.forced.insert(tag.clone());
            }
        }
    }
}

impl Machine {
    /// Returns an output that was forced after a program's run had set it to another value.
    pub fn forced_output_of(&self, program: &Name) -> Option<&TagPath> {
        self.outages.programs.get(program)?.forced.first()
    }

    /// Returns the outputs whose values a program's run needs, and that a trip can force, in order.
    pub fn guarded_outputs_of(&self, program: &Name) -> Vec<TagPath> {
        let Some(sent) = self.outages.programs.get(program) else {
            return Vec::new();
        };

        let is_guarded = |tag: &&TagPath| {
            let mut interlocks = self.interlocks_of(tag);
            interlocks.any(|(_, view)| view.spec.stage.forces_safe())
        };
        sent.needed.iter().filter(is_guarded).cloned().collect()
    }

    /// Records the values that a run needs after its command or restore `id`.
    pub(crate) fn record_needed_values(
        &mut self,
        program: &Name,
        id: CommandId,
        equal_rows: &[RestoreRow],
    ) {
        if self.feature_level < FeatureLevel::Five {
            return;
        }

        let mut rows: Vec<&RestoreRow> = equal_rows.iter().collect();
        if let Some(restore) = self.find_restore(&id) {
            rows.extend(&restore.request.rows);
            rows.extend(&restore.request.equal_rows);
        }

        let mut written = Vec::new();
        for row in rows {
            written.push((
                row.tag.clone(),
                is_safe_value(&self.site, &row.tag, &row.value),
            ));
        }
        if let Some(record) = self.commands.get(&id)
            && record.accepted.is_some()
        {
            written.push((record.tag.clone(), self.sets_safe_value(record)));
        }

        self.outages.record_written(program, written);
    }

    /// Returns the tags that a program's run has set.
    pub fn outputs_set_by(&self, program: &Name) -> impl Iterator<Item = &TagPath> {
        let sent = self.outages.programs.get(program);
        sent.into_iter().flat_map(|sent| sent.commands.keys())
    }

    /// Returns whether an output has left its setpoint by itself, and no user has resumed the run
    /// since.
    pub fn has_run_lost(&self, program: &Name, tag: &TagPath) -> bool {
        let sent = self.outages.programs.get(program);
        let is_marked = sent.is_some_and(|sent| sent.forced.contains(tag));
        is_marked && self.is_position_lost(tag) && !self.drifts.was_driven_safe(tag)
    }

    /// Returns whether any run has set a tag.
    pub fn is_set_by_run(&self, tag: &TagPath) -> bool {
        let mut runs = self.outages.programs.values();
        runs.any(|sent| sent.commands.contains_key(tag))
    }

    /// Pauses a run that is about to record a row, if one of its outputs has been forced.
    pub(crate) fn pause_forced_run(&mut self, program: &Name, effects: &mut Vec<Effect>) {
        let Some(tag) = self.forced_output_of(program) else {
            return;
        };
        let cause = if self.feature_level >= FeatureLevel::Six {
            msg!(run_output_lost, tag)
        } else {
            msg!(run_output_forced, tag)
        };

        // Only a later stop ends a pause, so a run whose stop is on its way must not pause.
        let running = running_tag(&self.site, program).and_then(|tag| self.setpoints.get(&tag));
        if running.is_some_and(|setpoint| setpoint.value == Value::Bool(false)) {
            return;
        }

        let work = Work::Program(program.clone());
        if self.suspension(&work).is_none() {
            self.suspend(work.clone(), self.time, false, effects);
            if let Some(outage) = self.outages.work.get_mut(&work) {
                outage.admits_cleanup = true;
            }
        }
        self.pause_work(&work, cause, effects);
    }

    /// Returns whether a command is the cleanup of a run that waits only for a forced output.
    pub(crate) fn is_admitted_cleanup(&self, record: &TagCommand) -> bool {
        let Some(work @ Work::Program(program)) =
            self.outages.suspended_sender(&self.restores, record)
        else {
            return false;
        };
        self.suspension(work)
            .is_some_and(|outage| outage.admits_cleanup)
            && self.is_cleanup(program, record)
    }
}
