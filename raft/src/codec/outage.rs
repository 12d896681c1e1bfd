//! Encodes and decodes the records about work that an outage has interrupted.

use labkeeper_machine::outage::{Outage, OutageCheck, OutageState, Outages, Work};
use labkeeper_machine::{LogCommand, Operation, RequestOrigin};
use labkeeper_model::{Message, Name, Timestamp};
use labkeeper_proto::convert::{ConvertError, command_id, tag_path};
use labkeeper_proto::v1;
use std::time::Duration;

fn work_from_wire(text: &str) -> Result<Work, ConvertError> {
    Work::parse(text).ok_or_else(|| {
        ConvertError::new(
            "work",
            "it must name a program, an actor, a restore or a ramp",
        )
    })
}

pub(super) fn check_to_wire(check: &OutageCheck) -> v1::OutageCheckRecord {
    v1::OutageCheckRecord {
        work: check.work.to_string(),
        index: check.index,
        problem: check.problem.clone(),
    }
}

pub(super) fn check_from_wire(record: v1::OutageCheckRecord) -> Result<LogCommand, ConvertError> {
    Ok(LogCommand::ReportOutageCheck(OutageCheck {
        work: work_from_wire(&record.work)?,
        index: record.index,
        problem: record.problem,
    }))
}

pub(super) fn resolve_from_wire(
    record: v1::ResolveOutageRecord,
) -> Result<LogCommand, ConvertError> {
    let operation = Operation::ResolveOutage {
        work: work_from_wire(&record.work)?,
        resume: record.resume,
    };
    Ok(operation.into_command(RequestOrigin::new(record.actor, record.reason)))
}

pub(super) fn outages_to_wire(outages: &Outages) -> Vec<v1::OutageRecord> {
    let mut records = Vec::new();
    for (work, outage) in &outages.work {
        let (paused, continued_after_ns) = match &outage.state {
            OutageState::Checking => (None, None),
            OutageState::Paused(cause) => (Some(cause), None),
            OutageState::Continued(length) => (
                None,
                Some(u64::try_from(length.as_nanos()).unwrap_or(u64::MAX)),
            ),
        };
        records.push(v1::OutageRecord {
            work: work.to_string(),
            id: outage.id.clone(),
            since_unix_ns: outage.since.0,
            waits_stopped_unix_ns: outage.waits_stopped.0,
            index: outage.index,
            follows_restart: outage.follows_restart,
            admits_cleanup: outage.admits_cleanup,
            lasted_ns: u64::try_from(outage.lasted.as_nanos()).unwrap_or(u64::MAX),
            paused: paused.map(|cause| cause.as_stored().to_owned()),
            paused_has_id: paused.is_some_and(Message::has_id),
            continued_after_ns,
        });
    }
    records
}

pub(super) fn program_commands_to_wire(outages: &Outages) -> Vec<v1::ProgramCommandRecord> {
    let mut records = Vec::new();
    for (device, sent) in &outages.programs {
        for (tag, id) in &sent.commands {
            let device = device.to_string();
            let run = sent.run.clone();
            records.push(v1::ProgramCommandRecord {
                device,
                run,
                tag: tag.to_string(),
                command_id: id.0.to_vec(),
                needed: sent.needed.contains(tag),
                forced: sent.forced.contains(tag),
            });
        }
    }
    records
}

pub(super) fn state_from_wire(
    records: Vec<v1::OutageRecord>,
    commands: Vec<v1::ProgramCommandRecord>,
) -> Result<Outages, ConvertError> {
    let mut outages = Outages::default();
    for record in records {
        let v1::OutageRecord {
            work,
            id,
            since_unix_ns,
            waits_stopped_unix_ns,
            index,
            follows_restart,
            ..
        } = record;
        let state = match (record.paused, record.continued_after_ns) {
            (Some(cause), _) => {
                OutageState::Paused(Message::from_stored(cause, record.paused_has_id))
            }
            (None, Some(length)) => OutageState::Continued(Duration::from_nanos(length)),
            (None, None) => OutageState::Checking,
        };
        let since = Timestamp(since_unix_ns);
        let waits_stopped = Timestamp(waits_stopped_unix_ns);
        outages.work.insert(
            work_from_wire(&work)?,
            Outage {
                id,
                since,
                waits_stopped,
                index,
                follows_restart,
                admits_cleanup: record.admits_cleanup,
                lasted: Duration::from_nanos(record.lasted_ns),
                state,
            },
        );
    }
    for record in commands {
        let device = Name::new(&record.device)
            .map_err(|error| ConvertError::new("device", error.to_string()))?;
        let sent = outages.programs.entry(device).or_default();
        let tag = tag_path("tag", &record.tag)?;
        if record.needed {
            sent.needed.insert(tag.clone());
        }
        if record.forced {
            sent.forced.insert(tag.clone());
        }
        sent.commands
            .insert(tag, command_id("command_id", &record.command_id)?);
        sent.run = record.run;
    }
    Ok(outages)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{command, levels, snapshot};
    use labkeeper_machine::outage::ProgramCommands;
    use labkeeper_machine::{Dump, FeatureLevel};
    use labkeeper_model::{CommandId, TagPath};

    #[test]
    fn records_round_trip_and_need_level_four() {
        let device = Name::new("anneal").expect("a name");
        let tag = TagPath::parse("a/b/c").expect("a path");
        let id = CommandId([7; 16]);
        let mut outages = Outages::default();
        outages.programs.insert(
            device.clone(),
            ProgramCommands {
                run: "first".into(),
                commands: [(tag.clone(), id)].into(),
                ..ProgramCommands::default()
            },
        );
        for (work, state) in [
            (Work::Program(device), OutageState::Checking),
            (
                Work::Restore(id),
                OutageState::Paused(labkeeper_model::msg!(outage_too_long, "5s")),
            ),
            (Work::Ramp(tag), OutageState::Continued(Duration::ZERO)),
        ] {
            let check = LogCommand::ReportOutageCheck(OutageCheck {
                work: work.clone(),
                index: 3,
                problem: "off".into(),
            });
            let resolve = Operation::ResolveOutage {
                work: work.clone(),
                resume: true,
            }
            .into_command(RequestOrigin::new("ann", "checked"));
            for sent in [check, resolve] {
                let bytes = command::encode(&sent);
                assert_eq!(
                    levels::required_level(&bytes).expect("known fields").level,
                    FeatureLevel::Four
                );
                assert_eq!(command::decode(&bytes), Ok(sent));
            }
            outages.work.insert(
                work,
                Outage {
                    id: "first".into(),
                    since: Timestamp(5),
                    waits_stopped: Timestamp(6),
                    index: 3,
                    follows_restart: true,
                    admits_cleanup: false,
                    lasted: Duration::ZERO,
                    state,
                },
            );
        }
        let dump = Dump {
            feature_level: FeatureLevel::Four,
            outages,
            ..Dump::default()
        };
        assert_eq!(
            snapshot::decode(&snapshot::encode(&dump))
                .expect("a snapshot")
                .outages,
            dump.outages
        );
    }
}
