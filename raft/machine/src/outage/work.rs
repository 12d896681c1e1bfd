//! Gives ramps, restores, runs and actors one interface: whether they are in progress, which tags
//! they use, and which commands they have sent.

use super::Outages;
use super::actor::actions_of;
use crate::access::PROGRAM_PREFIX;
use crate::restores::{RestoreRow, Restores, find_restore};
use crate::run_records::RunOp;
use crate::runs::running_tag;
use crate::{ClientRequest, CommandKind, FeatureLevel, Machine, Operation, RampState, TagCommand};
use labkeeper_model::{
    CommandId, CommandState, LogIndex, Name, TagPath, Timestamp, Value, text_arguments,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// Something that keeps writing to devices without a user.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    Program(Name),
    Restore(CommandId),
    /// The timers of an actor, and the messages in its mailbox.
    Actor(Name),
    Ramp(TagPath),
}

impl Work {
    /// Parses `program/DEVICE`, `restore/ID`, `actor/DEVICE` or `ramp/TAG`.
    pub fn parse(text: &str) -> Option<Self> {
        match text.split_once('/')? {
            ("program", device) => Name::new(device).ok().map(Self::Program),
            ("restore", id) => CommandId::parse(id).map(Self::Restore),
            ("actor", device) => Name::new(device).ok().map(Self::Actor),
            ("ramp", tag) => TagPath::parse(tag).ok().map(Self::Ramp),
            _ => None,
        }
    }

    pub(crate) fn audit_target(&self) -> String {
        match self {
            Self::Program(device) | Self::Actor(device) => format!("device/{device}"),
            Self::Restore(id) => format!("restore {id}"),
            Self::Ramp(tag) => tag.to_string(),
        }
    }
}

text_arguments!(Work);

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Program(device) => write!(f, "program/{device}"),
            Self::Restore(id) => write!(f, "restore/{id}"),
            Self::Actor(device) => write!(f, "actor/{device}"),
            Self::Ramp(tag) => write!(f, "ramp/{tag}"),
        }
    }
}

/// The commands that a run has sent to other devices.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProgramCommands {
    pub run: String,
    /// The latest accepted command for each tag. A tag that the run has only restored has the id of
    /// that restore, which is separate work.
    pub commands: BTreeMap<TagPath, CommandId>,
    /// Those of these tags that the run has set to another value than the safe one. It is empty
    /// below feature level 5. A tag whose position has left its safe setpoint is added too.
    pub needed: BTreeSet<TagPath>,
    /// The needed tags that have been forced since.
    pub forced: BTreeSet<TagPath>,
}

impl Outages {
    /// Returns the suspended restore or program that has sent a command.
    pub(crate) fn suspended_sender(
        &self,
        restores: &Restores,
        record: &TagCommand,
    ) -> Option<&Work> {
        // Ramps are ordered last.
        let mut senders = self
            .suspended_work()
            .map(|(work, _)| work)
            .take_while(|work| !matches!(work, Work::Ramp(_)));
        senders.find(|work| self.has_sent(restores, work, record))
    }

    fn has_sent(&self, restores: &Restores, work: &Work, record: &TagCommand) -> bool {
        match work {
            Work::Program(device) => self
                .programs
                .get(device)
                .is_some_and(|sent| sent.commands.get(&record.tag) == Some(&record.id)),
            Work::Restore(id) => find_restore(restores, id).is_some_and(|restore| {
                let row = restore
                    .request
                    .rows
                    .iter()
                    .position(|row| row.tag == record.tag);
                row.is_some_and(|row| restore.request.command_id(row) == record.id)
            }),
            Work::Actor(_) | Work::Ramp(_) => false,
        }
    }

    /// Records the command or restore `id` as part of a run. The command has written the tag
    /// `written`, and the restore relies on the tags `restored`.
    fn record_sent(
        &mut self,
        (device, run): (&Name, &str),
        id: CommandId,
        written: Option<&TagPath>,
        restored: Vec<TagPath>,
    ) {
        let sent = self.programs.entry(device.clone()).or_default();
        run.clone_into(&mut sent.run);
        if let Some(tag) = written {
            sent.commands.insert(tag.clone(), id);
        }
        for tag in restored {
            sent.commands.entry(tag).or_insert(id);
        }
    }
}

impl Machine {
    pub(super) fn work_in_progress(&self) -> Vec<Work> {
        let programs = self.runs.keys().cloned().map(Work::Program);
        let restores = self
            .restores
            .iter()
            .map(|restore| Work::Restore(restore.request.id));
        let ramps = self
            .commands
            .all_outstanding()
            .map(|record| Work::Ramp(record.tag.clone()));
        let actors = self
            .site
            .devices
            .iter()
            .filter(|(_, device)| device.is_actor())
            .map(|(name, _)| Work::Actor(name.clone()));

        programs
            .chain(restores)
            .chain(actors)
            .chain(ramps)
            .filter(|work| self.identify_work(work).is_some())
            .collect()
    }

    /// Returns whether a command belongs to a restore or a run that is in progress.
    pub(crate) fn has_sender(&self, record: &TagCommand) -> bool {
        let is_sender = |work: &Work| {
            !matches!(work, Work::Ramp(_))
                && self.commands_of(work).get(&record.tag) == Some(&record.id)
        };

        self.work_in_progress().iter().any(is_sender)
    }

    /// Returns the id and the start of work; `None` if it is not in progress.
    pub(super) fn identify_work(&self, work: &Work) -> Option<(String, Timestamp)> {
        match work {
            Work::Program(device) => self
                .runs
                .get(device)
                .filter(|run| run.end.is_none())
                .map(|run| (run.id.clone(), run.started)),
            Work::Restore(id) => self
                .find_restore(id)
                .filter(|restore| restore.is_active())
                .map(|restore| (id.to_string(), restore.started)),
            Work::Actor(device) => self
                .has_actor_work(device)
                .then(|| (device.to_string(), Timestamp(0))),
            Work::Ramp(tag) => {
                let (record, _) = self
                    .active_ramp(tag)
                    .filter(|(_, ramp)| ramp.state == RampState::Ramping)?;
                // No outage suspends a ramp to the safe value.
                if self.is_safe_move(&record) {
                    return None;
                }
                Some((record.id.to_string(), record.steps.first()?.1))
            }
        }
    }

    /// Returns the latest command that work has sent to each tag.
    pub fn commands_of(&self, work: &Work) -> BTreeMap<TagPath, CommandId> {
        match work {
            Work::Program(device) => self
                .outages
                .programs
                .get(device)
                .map(|sent| sent.commands.clone())
                .unwrap_or_default(),
            Work::Restore(id) => {
                let Some(restore) = self.find_restore(id) else {
                    return BTreeMap::new();
                };

                let started = restore
                    .request
                    .rows
                    .iter()
                    .take(restore.results.len())
                    .enumerate();
                started
                    .map(|(number, row)| (row.tag.clone(), restore.request.command_id(number)))
                    .collect()
            }
            Work::Actor(_) => BTreeMap::new(),
            Work::Ramp(tag) => self
                .outstanding_setpoint_command(tag)
                .map(|id| (tag.clone(), id))
                .into_iter()
                .collect(),
        }
    }

    pub(super) fn unwritten_commands_of(&self, work: &Work) -> Vec<Arc<TagCommand>> {
        let records = self
            .commands_of(work)
            .into_iter()
            .filter_map(|(tag, id)| self.commands.get(&id).filter(|record| record.tag == tag));

        records
            .filter(|record| {
                matches!(
                    record.state(),
                    CommandState::Committed | CommandState::Dispatched
                )
            })
            .cloned()
            .collect()
    }

    /// Returns the tags that a user must be allowed to operate in order to start this work.
    pub fn tags_to_start(&self, work: &Work) -> Vec<TagPath> {
        match work {
            Work::Program(device) => running_tag(&self.site, device).into_iter().collect(),
            Work::Restore(id) => self
                .find_restore(id)
                .into_iter()
                .flat_map(|restore| &restore.request.rows)
                .map(|row| row.tag.clone())
                .collect(),
            Work::Actor(device) => actions_of(&self.site, device),
            Work::Ramp(tag) => vec![tag.clone()],
        }
    }

    /// Returns the rows that a restore has omitted because the lab already had their values.
    pub fn equal_rows_of(&self, work: &Work) -> &[RestoreRow] {
        let Work::Restore(id) = work else { return &[] };
        self.find_restore(id)
            .map(|restore| restore.request.equal_rows.as_slice())
            .unwrap_or_default()
    }

    /// Returns the tags on whose values work relies so far.
    pub fn tags_to_check(&self, work: &Work) -> Vec<TagPath> {
        self.commands_of(work)
            .into_keys()
            .chain(self.equal_rows_of(work).iter().map(|row| row.tag.clone()))
            .collect()
    }

    pub(crate) fn tags_used_by(&self, work: &Work) -> Vec<TagPath> {
        self.tags_to_start(work)
            .into_iter()
            .chain(self.tags_to_check(work))
            .collect()
    }

    /// Returns the restore or program whose values must hold when a command is written. Safe
    /// values, cleanups, and actions that have started under another owner do not depend on them.
    pub fn sender_to_check(&self, record: &TagCommand) -> Option<Work> {
        let has_started =
            record.kind == CommandKind::Action && record.state() != CommandState::Committed;
        if self.feature_level < FeatureLevel::Four || self.site.resume_unattended || has_started {
            return None;
        }

        self.dependent_sender(record)
    }

    /// Returns the restore or program that has sent a command.
    pub fn sender_of(&self, record: &TagCommand) -> Option<Work> {
        let programs = self.outages.programs.keys().cloned().map(Work::Program);
        let restores = self
            .restores
            .iter()
            .filter(|restore| restore.is_active())
            .map(|restore| Work::Restore(restore.request.id));

        programs
            .chain(restores)
            .find(|work| self.outages.has_sent(&self.restores, work, record))
    }

    /// Returns the restore or program that has sent a command, except for safe values and cleanups.
    pub(super) fn dependent_sender(&self, record: &TagCommand) -> Option<Work> {
        let sender = self.sender_of(record)?;
        let is_exempt = self.sets_safe_value(record)
            || matches!(&sender, Work::Program(device) if self.is_cleanup(device, record));
        (!is_exempt).then_some(sender)
    }

    /// Returns the suspended restore or program of which a ramp is a part.
    pub fn suspended_parent(&self, work: &Work) -> Option<&Work> {
        let Work::Ramp(tag) = work else { return None };

        let id = self.outstanding_setpoint_command(tag)?;
        self.outages
            .suspended_sender(&self.restores, self.commands.get(&id)?)
    }

    /// Returns whether a program's process has received a stop that was requested after the log
    /// entry `after`. If the program were released before it knows of the stop, it would execute
    /// its next step instead of its cleanup.
    pub(super) fn has_received_stop(&self, work: &Work, after: LogIndex) -> bool {
        let Work::Program(device) = work else {
            return false;
        };
        let Some(setpoint) =
            running_tag(&self.site, device).and_then(|tag| self.setpoints.get(&tag))
        else {
            return false;
        };

        let is_stop = setpoint.value == Value::Bool(false);
        let has_arrived = matches!(
            setpoint.state,
            CommandState::Written | CommandState::Verified
        );
        if !is_stop || !has_arrived {
            return false;
        }

        self.commands
            .get(&setpoint.command_id)
            .is_some_and(|record| record.log_index > after)
    }

    /// Returns the program that a new command or start comes from. One without a credential of its own
    /// claims the actor `program SEGMENT/DEVICE`. With authentication, the caller must also be allowed to
    /// operate that program.
    pub(crate) fn sending_program(&self, request: &ClientRequest) -> Option<(Name, CommandId)> {
        let claimed = request.origin.actor.strip_prefix(PROGRAM_PREFIX);
        let device = match request.program_device() {
            Some(device) => device.as_str(),
            None => claimed?.split_once('/')?.1,
        };

        let id = match &request.operation {
            Operation::Setpoint(setpoint) => setpoint.id,
            Operation::Action(action) => action.id,
            Operation::StartRestore(restore) => restore.id,
            Operation::Run(RunOp::Start(start)) => start.request_id,
            _ => return None,
        };
        let device = Name::new(device).ok()?;
        if self.feature_level < FeatureLevel::Four || self.commands.get(&id).is_some() {
            return None;
        }

        if let Some(caller) = self.identify_caller(request, self.time).ok()? {
            let resume = Operation::ResolveOutage {
                work: Work::Program(device.clone()),
                resume: true,
            };
            self.authorize_operation(&caller, &resume, self.time).ok()?;
        }

        Some((device, id))
    }

    /// Records an accepted command or restore as part of a program's run.
    pub(crate) fn record_program_command(
        &mut self,
        device: Name,
        id: CommandId,
        equal_rows: &[RestoreRow],
    ) {
        let record = self
            .commands
            .get(&id)
            .filter(|record| record.accepted.is_some() && record.tag.device() != device.as_str());
        let mut restored = self.tags_used_by(&Work::Restore(id));
        restored.extend(equal_rows.iter().map(|row| row.tag.clone()));
        if record.is_none() && restored.is_empty() {
            return;
        }
        let Some(run) = self.runs.get(&device).filter(|run| run.end.is_none()) else {
            return;
        };

        let written = record.map(|record| &record.tag);
        self.outages
            .record_sent((&device, &run.id), id, written, restored);

        self.record_needed_values(&device, id, equal_rows);
        self.record_output_values(&device, id, equal_rows);
    }
}
