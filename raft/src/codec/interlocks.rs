//! Encodes and decodes interlock commands and state, for the log and for snapshots.

use labkeeper_machine::interlocks::{
    Defeat, InterlockCommand, InterlockState, Interlocks, SwitchOff, SwitchOffCause, Verdict,
};
use labkeeper_machine::{InterlockOp, LogCommand, Operation, RequestOrigin};
use labkeeper_model::{Epoch, Name, NodeId, TagPath, Timestamp};
use labkeeper_proto::convert::{ConvertError, name, required, tag_path};
use labkeeper_proto::v1;
use labkeeper_proto::v1::interlock_command_record::Kind;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) fn command_to_wire(command: &InterlockCommand) -> v1::InterlockCommandRecord {
    let InterlockCommand::Report {
        node,
        segment,
        epoch,
        states,
        forced,
        finished,
        found_on,
        switched_off,
    } = command;
    let states = states.iter().map(report_to_wire).collect();
    let forced = forced.iter().map(forced_to_wire).collect();
    let report = v1::ReportInterlocks {
        node_id: node.0,
        segment: segment.clone(),
        epoch: epoch.0,
        states,
        forced,
        finished: finished.iter().map(ToString::to_string).collect(),
        found_on: found_on.iter().map(ToString::to_string).collect(),
        switched_off: switched_off.iter().map(switch_off_to_wire).collect(),
    };
    v1::InterlockCommandRecord {
        kind: Some(Kind::Report(report)),
    }
}

fn switch_off_to_wire(switch_off: &SwitchOff) -> v1::SwitchOffRecord {
    v1::SwitchOffRecord {
        interlock: switch_off.interlock.to_string(),
        tag: switch_off.tag.to_string(),
        at_unix_ns: switch_off.at.0,
        follows_defeat: switch_off.cause == SwitchOffCause::DefeatEnded,
        is_repeat: switch_off.cause == SwitchOffCause::Repeat,
    }
}

fn switch_off_from_wire(record: &v1::SwitchOffRecord) -> Result<SwitchOff, ConvertError> {
    let cause = if record.is_repeat {
        SwitchOffCause::Repeat
    } else if record.follows_defeat {
        SwitchOffCause::DefeatEnded
    } else {
        SwitchOffCause::Trip
    };

    Ok(SwitchOff {
        interlock: name("switched_off.interlock", &record.interlock)?,
        tag: tag_path("switched_off.tag", &record.tag)?,
        cause,
        at: Timestamp(record.at_unix_ns),
    })
}

pub(super) fn op_to_wire(
    interlock: String,
    op: InterlockOp,
    actor: String,
    reason: String,
) -> v1::InterlockCommandRecord {
    let kind = match op {
        InterlockOp::Reset => Kind::Reset(v1::ResetInterlock {
            interlock,
            actor,
            reason,
        }),
        InterlockOp::Defeat { until } => Kind::Defeat(v1::DefeatInterlock {
            interlock,
            until_unix_ns: until.0,
            actor,
            reason,
        }),
        InterlockOp::EndDefeat => Kind::EndDefeat(v1::EndInterlockDefeat {
            interlock,
            actor,
            reason,
        }),
    };
    v1::InterlockCommandRecord { kind: Some(kind) }
}

pub(super) fn command_from_wire(
    record: v1::InterlockCommandRecord,
) -> Result<LogCommand, ConvertError> {
    let interlock = |text: &str| name("interlock.interlock", text);
    Ok(match required("interlock.kind", record.kind)? {
        Kind::Report(report) => LogCommand::Interlock(InterlockCommand::Report {
            node: NodeId(report.node_id),
            segment: report.segment,
            epoch: Epoch(report.epoch),
            states: report
                .states
                .into_iter()
                .map(report_from_wire)
                .collect::<Result<_, _>>()?,
            forced: report
                .forced
                .iter()
                .map(forced_from_wire)
                .collect::<Result<_, _>>()?,
            finished: report
                .finished
                .iter()
                .map(|tag| tag_path("finished", tag))
                .collect::<Result<_, _>>()?,
            found_on: report
                .found_on
                .iter()
                .map(|tag| tag_path("found_on", tag))
                .collect::<Result<_, _>>()?,
            switched_off: report
                .switched_off
                .iter()
                .map(switch_off_from_wire)
                .collect::<Result<_, _>>()?,
        }),
        Kind::Reset(reset) => {
            Operation::Interlock(interlock(&reset.interlock)?, InterlockOp::Reset)
                .into_command(RequestOrigin::new(reset.actor, reset.reason))
        }
        Kind::Defeat(defeat) => Operation::Interlock(
            interlock(&defeat.interlock)?,
            InterlockOp::Defeat {
                until: Timestamp(defeat.until_unix_ns),
            },
        )
        .into_command(RequestOrigin::new(defeat.actor, defeat.reason)),
        Kind::EndDefeat(end) => {
            Operation::Interlock(interlock(&end.interlock)?, InterlockOp::EndDefeat)
                .into_command(RequestOrigin::new(end.actor, end.reason))
        }
    })
}

pub(super) fn state_to_wire(state: &Interlocks) -> v1::InterlockStateRecord {
    let mut unfinished = Vec::new();
    for (tag, forcing) in &state.unfinished {
        for interlock in forcing {
            unfinished.push(forced_to_wire(&(interlock.clone(), tag.clone())));
        }
    }

    v1::InterlockStateRecord {
        unfinished,
        interlocks: state
            .states
            .iter()
            .map(|(name, state)| record_to_wire(name, state))
            .collect(),
    }
}

pub(super) fn state_from_wire(
    record: Option<v1::InterlockStateRecord>,
) -> Result<Interlocks, ConvertError> {
    let record = record.unwrap_or_default();

    let mut unfinished: BTreeMap<TagPath, BTreeSet<Name>> = BTreeMap::new();
    for forcing in &record.unfinished {
        let (interlock, tag) = forced_from_wire(forcing)?;
        unfinished.entry(tag).or_default().insert(interlock);
    }

    Ok(Interlocks {
        unfinished,
        states: record
            .interlocks
            .into_iter()
            .map(record_from_wire)
            .collect::<Result<_, _>>()?,
    })
}

fn record_to_wire(name: &Name, state: &InterlockState) -> v1::InterlockRecord {
    let defeat = state
        .defeat
        .as_ref()
        .map(|defeat| v1::InterlockDefeatRecord {
            since_unix_ns: defeat.since.0,
            until_unix_ns: defeat.until.0,
            by: defeat.by.clone(),
            reason: defeat.reason.clone(),
        });
    v1::InterlockRecord {
        interlock: name.to_string(),
        verdict: state.verdict.as_ref().map(verdict_to_wire),
        since_unix_ns: state.since.0,
        delay_used_ns: u64::try_from(state.delay_used.as_nanos()).unwrap_or(u64::MAX),
        epoch: state.epoch.0,
        latched: state.latched,
        latched_by: state.latch_cause.clone(),
        forced: state.forced.iter().map(ToString::to_string).collect(),
        defeat,
    }
}

fn record_from_wire(record: v1::InterlockRecord) -> Result<(Name, InterlockState), ConvertError> {
    let defeat = record.defeat.map(|defeat| Defeat {
        since: Timestamp(defeat.since_unix_ns),
        until: Timestamp(defeat.until_unix_ns),
        by: defeat.by,
        reason: defeat.reason,
    });
    let state = InterlockState {
        verdict: record.verdict.map(verdict_from_wire),
        since: Timestamp(record.since_unix_ns),
        delay_used: Duration::from_nanos(record.delay_used_ns),
        epoch: Epoch(record.epoch),
        latched: record.latched,
        latch_cause: record.latched_by,
        forced: record
            .forced
            .iter()
            .map(|tag| tag_path("interlocks.forced", tag))
            .collect::<Result<_, _>>()?,
        defeat,
    };
    Ok((name("interlocks.interlock", &record.interlock)?, state))
}

fn report_to_wire((interlock, verdict): &(Name, Verdict)) -> v1::InterlockWordRecord {
    v1::InterlockWordRecord {
        interlock: interlock.to_string(),
        verdict: Some(verdict_to_wire(verdict)),
    }
}

fn report_from_wire(record: v1::InterlockWordRecord) -> Result<(Name, Verdict), ConvertError> {
    Ok((
        name("states.interlock", &record.interlock)?,
        verdict_from_wire(required("states.verdict", record.verdict)?),
    ))
}

fn verdict_to_wire(verdict: &Verdict) -> v1::InterlockVerdictRecord {
    match verdict {
        Verdict::Healthy => v1::InterlockVerdictRecord::default(),
        Verdict::Pending { reason } => v1::InterlockVerdictRecord {
            tripped: false,
            pending: true,
            why: reason.clone(),
        },
        Verdict::Tripped { reason } => v1::InterlockVerdictRecord {
            tripped: true,
            pending: false,
            why: reason.clone(),
        },
    }
}

fn verdict_from_wire(record: v1::InterlockVerdictRecord) -> Verdict {
    if record.tripped {
        Verdict::Tripped { reason: record.why }
    } else if record.pending {
        Verdict::Pending { reason: record.why }
    } else {
        Verdict::Healthy
    }
}

fn forced_to_wire((interlock, tag): &(Name, TagPath)) -> v1::InterlockForcedRecord {
    v1::InterlockForcedRecord {
        interlock: interlock.to_string(),
        tag: tag.to_string(),
    }
}

fn forced_from_wire(record: &v1::InterlockForcedRecord) -> Result<(Name, TagPath), ConvertError> {
    Ok((
        name("forced.interlock", &record.interlock)?,
        tag_path("forced.tag", &record.tag)?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{command, levels, snapshot};
    use labkeeper_machine::outage::ProgramCommands;
    use labkeeper_machine::{Dump, FeatureLevel};
    use labkeeper_model::CommandId;

    #[test]
    fn running_delay_round_trips_and_needs_level_six() {
        let lid = Name::new("lid").expect("a name");
        let pending = Verdict::Pending {
            reason: "it is open".into(),
        };

        let report = LogCommand::Interlock(InterlockCommand::Report {
            node: NodeId(1),
            segment: "a".into(),
            epoch: Epoch(1),
            states: vec![(lid.clone(), pending.clone())],
            forced: vec![],
            finished: vec![],
            found_on: vec![],
            switched_off: vec![],
        });
        let bytes = command::encode(&report);
        let needed = levels::required_level(&bytes).expect("known fields");
        assert_eq!(needed.level, FeatureLevel::Six);
        assert_eq!(command::decode(&bytes), Ok(report));

        let mut dump = Dump {
            feature_level: FeatureLevel::Six,
            ..Dump::default()
        };
        let state = InterlockState {
            verdict: Some(pending),
            delay_used: Duration::from_nanos(1_500_000_001),
            ..InterlockState::default()
        };
        dump.interlocks.states.insert(lid, state);

        let decoded = snapshot::decode(&snapshot::encode(&dump)).expect("a snapshot");
        assert_eq!(decoded.interlocks, dump.interlocks);
    }

    #[test]
    fn switch_offs_round_trip_and_need_level_six() {
        use SwitchOffCause::{DefeatEnded, Repeat, Trip};

        let switch_off = |cause| SwitchOff {
            interlock: Name::new("lid").expect("a name"),
            tag: TagPath::parse("a/b/c").expect("a path"),
            cause,
            at: Timestamp(7),
        };
        let report = LogCommand::Interlock(InterlockCommand::Report {
            node: NodeId(1),
            segment: "a".into(),
            epoch: Epoch(1),
            states: vec![],
            forced: vec![],
            finished: vec![],
            found_on: vec![],
            switched_off: [Trip, DefeatEnded, Repeat].map(switch_off).into(),
        });

        let bytes = command::encode(&report);
        let needed = levels::required_level(&bytes).expect("known fields");
        assert_eq!(needed.level, FeatureLevel::Six);
        assert_eq!(command::decode(&bytes), Ok(report));
    }

    #[test]
    fn forcings_round_trip_and_need_level_five() {
        let lid = Name::new("lid").expect("a name");
        let tag = TagPath::parse("a/b/c").expect("a path");

        let report = LogCommand::Interlock(InterlockCommand::Report {
            node: NodeId(1),
            segment: "a".into(),
            epoch: Epoch(1),
            states: vec![],
            forced: vec![],
            finished: vec![tag.clone()],
            found_on: vec![tag.clone()],
            switched_off: vec![],
        });
        let bytes = command::encode(&report);
        let needed = levels::required_level(&bytes).expect("known fields");
        assert_eq!(needed.level, FeatureLevel::Five);
        assert_eq!(command::decode(&bytes), Ok(report));

        let mut dump = Dump {
            feature_level: FeatureLevel::Five,
            ..Dump::default()
        };
        let sent = ProgramCommands {
            run: "first".into(),
            commands: [(tag.clone(), CommandId([7; 16]))].into(),
            needed: [tag.clone()].into(),
            forced: [tag.clone()].into(),
        };
        dump.outages.programs.insert(lid.clone(), sent);
        dump.interlocks.unfinished.insert(tag, [lid].into());

        let decoded = snapshot::decode(&snapshot::encode(&dump)).expect("a snapshot");
        assert_eq!(decoded.interlocks, dump.interlocks);
        assert_eq!(decoded.outages, dump.outages);
    }
}
