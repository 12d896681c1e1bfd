//! Decides which commands wait while a device has a communication fault. The device may have lost
//! its setpoints. It may also be restarting, and would get a retry before the end of its fault is
//! committed.

use super::Work;
use crate::alarms::Alarms;
use crate::commands::safe_value::sets_safe_value;
use crate::runs::{Runs, running_tag};
use crate::state::Setpoints;
use crate::{CommandKind, Machine, TagCommand};
use labkeeper_alarm::Alarm;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{AlarmId, CommandState, Name, TagPath, Value};

/// The key with which the Python package marks a step in a `finally` block.
const CLEANUP_KEY: &str = "\"cleanup\":";

impl Alarms {
    pub(super) fn comm_fault_of(&self, tag: &TagPath) -> Option<&Alarm> {
        let id = AlarmId::comm_fault(
            &Name::new(tag.segment()).ok()?,
            &Name::new(tag.device()).ok()?,
        );
        self.records().get(&id).map(|alarm| &**alarm)
    }

    fn has_comm_fault(&self, tag: &TagPath) -> bool {
        self.comm_fault_of(tag)
            .is_some_and(|fault| fault.condition.is_active())
    }
}

impl Machine {
    /// Returns whether the sender of a command relies on other values of a faulty device.
    pub(super) fn awaits_end_of_fault(&self, record: &TagCommand) -> bool {
        !self.site.resume_unattended
            && (self.is_setpoint_for_faulty_device(record)
                || self.has_program_lost_a_device(record))
    }

    /// A device with an `alive` tag is exempt here, because it may need several writes in order to
    /// start.
    fn is_setpoint_for_faulty_device(&self, record: &TagCommand) -> bool {
        let has_senders = !self.outages.programs.is_empty()
            || self.restores.iter().any(|restore| restore.ended.is_none());
        if !has_senders || record.kind != CommandKind::Setpoint {
            return false;
        }

        let is_faulty = self.alarms.has_comm_fault(&record.tag)
            && self
                .site
                .tag(&record.tag)
                .is_some_and(|(device, _)| device.alive.is_none());
        if !is_faulty {
            return false;
        }

        let is_sibling = |tag: &TagPath| tag.device() == record.tag.device() && *tag != record.tag;
        self.work_using(is_sibling)
            .iter()
            .any(|work| self.commands_of(work).get(&record.tag) == Some(&record.id))
    }

    /// A program can always switch its other devices off, with safe values or with its cleanup.
    fn has_program_lost_a_device(&self, record: &TagCommand) -> bool {
        let sender = self
            .outages
            .programs
            .iter()
            .find(|(_, sent)| sent.commands.get(&record.tag) == Some(&record.id));
        let Some((program, sent)) = sender else {
            return false;
        };

        let is_lost = |tag: &TagPath| {
            *tag != record.tag
                && self.alarms.has_comm_fault(tag)
                && must_keep_setpoint(&self.site, &self.setpoints, tag)
        };
        !self.sets_safe_value(record)
            && sent.commands.keys().any(is_lost)
            && !self.is_cleanup(program, record)
    }

    /// Returns whether a command of a `finally` block has waited for its device, which has now
    /// returned. A healthy device would have taken it during the fault, and it would expire if it
    /// also waited for the check. A ramp waits again after its first step.
    pub(super) fn is_delayed_cleanup(&self, record: &TagCommand) -> bool {
        let Some(work @ Work::Program(program)) =
            self.outages.suspended_sender(&self.restores, record)
        else {
            return false;
        };
        let Some((fault, (_, committed))) = self
            .alarms
            .comm_fault_of(&record.tag)
            .zip(record.steps.first())
        else {
            return false;
        };

        let has_returned = fault.occurrence > 0
            && !fault.condition.is_active()
            && fault.since.max(fault.last_report_at) >= *committed;
        let is_recent = self.time.saturating_since(*committed) <= self.site.resume_within
            && self
                .suspension(work)
                .is_some_and(|outage| !outage.follows_restart);
        let is_ramping =
            record.state() != CommandState::Committed && self.active_ramp(&record.tag).is_some();

        has_returned && is_recent && !is_ramping && is_in_finally_block(&self.runs, program, record)
    }

    /// Returns the tags of a device whose values work needs. A faulty device has none, because the
    /// end of its fault starts a check.
    pub fn tags_needed_on(&self, work: &Work, device: &Name) -> Vec<TagPath> {
        let written = self
            .commands_of(work)
            .into_keys()
            .filter(|tag| must_keep_setpoint(&self.site, &self.setpoints, tag));

        let tags = written.chain(self.equal_rows_of(work).iter().map(|row| row.tag.clone()));
        tags.filter(|tag| tag.device() == device.as_str() && !self.alarms.has_comm_fault(tag))
            .collect()
    }

    /// Returns an output of a run that may have lost its value, although no check has begun yet.
    pub fn unconfirmed_output_of(&self, program: &Name) -> Option<&TagPath> {
        if self.site.resume_unattended {
            return None;
        }

        let mut tags = self.outages.programs.get(program)?.commands.keys();
        tags.find(|tag| {
            let is_silent = self.alarms.has_comm_fault(tag) || self.is_owner_silent(tag.segment());
            is_silent && must_keep_setpoint(&self.site, &self.setpoints, tag)
        })
    }

    /// Half a lease is longer than the interval of renewals. It ends before an owner that is cut
    /// off writes its safe values.
    fn is_owner_silent(&self, segment: &str) -> bool {
        let owner = self.ownerships.stored(segment).owner;
        let Some(session) = owner.and_then(|owner| self.sessions.get(owner)) else {
            return true;
        };
        self.time.saturating_since(session.renewed) > session.terms.lease / 2
    }

    /// Returns whether a command is for its tag's safe value, or is a safe action.
    pub fn sets_safe_value(&self, record: &TagCommand) -> bool {
        sets_safe_value(&self.site, record)
    }

    /// Returns whether a command follows a stop of its program, or the start of its current
    /// cleanup. An earlier ramp keeps waiting.
    pub(crate) fn is_cleanup(&self, program: &Name, record: &TagCommand) -> bool {
        let running = running_tag(&self.site, program).and_then(|tag| self.setpoints.get(&tag));
        let stop = running
            .filter(|setpoint| setpoint.value == Value::Bool(false))
            .and_then(|setpoint| self.commands.get(&setpoint.command_id));

        stop.is_some_and(|stop| stop.log_index < record.log_index)
            || is_in_finally_block(&self.runs, program, record)
    }
}

fn is_in_finally_block(runs: &Runs, program: &Name, record: &TagCommand) -> bool {
    let Some((run, (_, committed))) = runs.get(program).zip(record.steps.first()) else {
        return false;
    };

    let commands = run.steps.iter().rev().filter(|step| step.kind == "once");
    commands
        .take_while(|step| step.replay.contains(CLEANUP_KEY))
        .any(|step| step.started <= *committed)
}

/// A device whose outputs are safe may be switched off on purpose.
fn must_keep_setpoint(site: &SiteSpec, setpoints: &Setpoints, tag: &TagPath) -> bool {
    let Some(((_, spec), setpoint)) = site.tag(tag).zip(setpoints.get(tag)) else {
        return false;
    };

    spec.setpoint_alarm
        && setpoint.state == CommandState::Verified
        && !spec.is_safe(&setpoint.value)
}
