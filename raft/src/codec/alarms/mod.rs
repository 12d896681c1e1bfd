//! Commands and state about alarms, as the log and snapshots hold them: the commands here, what is kept in `state`.

mod state;

pub(super) use state::{priority_from_wire, priority_to_wire, state_from_wire, state_to_wire};

use labkeeper_alarm::Word;
use labkeeper_machine::alarms::{AlarmCommand, ConditionWord};
use labkeeper_machine::{AlarmDeed, Command, Deed, Origin};
use labkeeper_model::{AlarmId, Timestamp};
use labkeeper_proto::convert::{ConvertError, required, value_opt};
use labkeeper_proto::v1;
use labkeeper_proto::v1::alarm_command_record::Kind;
use labkeeper_proto::v1::condition_word_record::Word as Wire;

pub(super) fn command_to_wire(command: &AlarmCommand) -> v1::AlarmCommandRecord {
    let kind = match command {
        AlarmCommand::Report { node, segment, epoch, words } => Kind::Report(v1::ReportConditions {
            node_id: *node,
            segment: segment.clone(),
            epoch: *epoch,
            words: words.iter().map(word_to_wire).collect(),
        }),
        AlarmCommand::ReportSystem { node, session, words } => {
            let word = |(alarm, active, text): &(AlarmId, bool, String)| v1::SystemWord {
                alarm: alarm.to_string(),
                active: *active,
                text: text.clone(),
            };
            Kind::ReportSystem(v1::ReportSystem { node_id: *node, session_id: *session, words: words.iter().map(word).collect() })
        }
    };
    v1::AlarmCommandRecord { kind: Some(kind) }
}

pub(super) fn deed_to_wire(alarm: String, deed: AlarmDeed, actor: String, reason: String) -> v1::AlarmCommandRecord {
    let kind = match deed {
        AlarmDeed::Acknowledge { occurrence } => Kind::Acknowledge(v1::AcknowledgeAlarm { alarm, occurrence, actor, comment: reason }),
        AlarmDeed::Shelve { until } => Kind::Shelve(v1::ShelveAlarm { alarm, until_unix_ns: until.map(|until| until.0), actor, reason }),
        AlarmDeed::Unshelve => Kind::Unshelve(v1::AlarmDeed { alarm, actor, reason }),
        AlarmDeed::OutOfService => Kind::OutOfService(v1::AlarmDeed { alarm, actor, reason }),
        AlarmDeed::ReturnToService => Kind::ReturnToService(v1::AlarmDeed { alarm, actor, reason }),
        AlarmDeed::Reset => Kind::Reset(v1::AlarmDeed { alarm, actor, reason }),
        AlarmDeed::Comment => Kind::Comment(v1::AlarmDeed { alarm, actor, reason }),
    };
    v1::AlarmCommandRecord { kind: Some(kind) }
}

pub(super) fn command_from_wire(record: v1::AlarmCommandRecord) -> Result<Command, ConvertError> {
    let plain = |deed, record: v1::AlarmDeed| {
        alarm_id("alarm.deed.alarm", &record.alarm).map(|alarm| Deed::Alarm(alarm, deed).of(Origin::new(record.actor, record.reason)))
    };
    Ok(match required("alarm.kind", record.kind)? {
        Kind::Report(report) => Command::Alarm(AlarmCommand::Report {
            node: report.node_id,
            segment: report.segment,
            epoch: report.epoch,
            words: report.words.into_iter().map(word_from_wire).collect::<Result<_, _>>()?,
        }),
        Kind::ReportSystem(report) => {
            let word = |word: v1::SystemWord| Ok((alarm_id("report_system.words.alarm", &word.alarm)?, word.active, word.text));
            let words = report.words.into_iter().map(word).collect::<Result<_, ConvertError>>()?;
            Command::Alarm(AlarmCommand::ReportSystem { node: report.node_id, session: report.session_id, words })
        }
        Kind::Acknowledge(v1::AcknowledgeAlarm { alarm, occurrence, actor, comment }) => {
            Deed::Alarm(alarm_id("acknowledge.alarm", &alarm)?, AlarmDeed::Acknowledge { occurrence }).of(Origin::new(actor, comment))
        }
        Kind::Shelve(v1::ShelveAlarm { alarm, until_unix_ns, actor, reason }) => {
            Deed::Alarm(alarm_id("shelve.alarm", &alarm)?, AlarmDeed::Shelve { until: until_unix_ns.map(Timestamp) })
                .of(Origin::new(actor, reason))
        }
        Kind::Unshelve(record) => plain(AlarmDeed::Unshelve, record)?,
        Kind::OutOfService(record) => plain(AlarmDeed::OutOfService, record)?,
        Kind::ReturnToService(record) => plain(AlarmDeed::ReturnToService, record)?,
        Kind::Reset(record) => plain(AlarmDeed::Reset, record)?,
        Kind::Comment(record) => plain(AlarmDeed::Comment, record)?,
    })
}

fn word_to_wire(told: &ConditionWord) -> v1::ConditionWordRecord {
    let word = match &told.word {
        Word::Active { severity, value } => {
            Wire::Active(v1::ActiveWord { severity: (*severity).into(), value: value.as_ref().map(Into::into) })
        }
        Word::Clear { value } => Wire::Clear(v1::ClearWord { value: value.as_ref().map(Into::into) }),
        Word::Bad { cause } => Wire::Bad(cause.clone()),
        Word::Good => Wire::Good(true),
        Word::Suppressed(suppressed) => Wire::Suppressed(*suppressed),
        Word::Chattering { cycles, active, severity, value } => Wire::Chattering(v1::ChatteringWord {
            cycles: *cycles,
            active: *active,
            severity: (*severity).into(),
            value: value.as_ref().map(Into::into),
        }),
    };
    v1::ConditionWordRecord { alarm: told.alarm.to_string(), at_unix_ns: told.at.0, word: Some(word) }
}

fn word_from_wire(record: v1::ConditionWordRecord) -> Result<ConditionWord, ConvertError> {
    let word = match required("words.word", record.word)? {
        Wire::Active(word) => Word::Active { severity: byte("words.severity", word.severity)?, value: value_opt(word.value)? },
        Wire::Clear(word) => Word::Clear { value: value_opt(word.value)? },
        Wire::Bad(cause) => Word::Bad { cause },
        Wire::Good(_) => Word::Good,
        Wire::Suppressed(suppressed) => Word::Suppressed(suppressed),
        Wire::Chattering(word) => Word::Chattering {
            cycles: word.cycles,
            active: word.active,
            severity: byte("words.severity", word.severity)?,
            value: value_opt(word.value)?,
        },
    };
    Ok(ConditionWord { alarm: alarm_id("words.alarm", &record.alarm)?, at: Timestamp(record.at_unix_ns), word })
}

pub(super) fn alarm_id(field: &str, text: &str) -> Result<AlarmId, ConvertError> {
    AlarmId::parse(text).ok_or_else(|| ConvertError::new(field, format!("{text:?} is no alarm")))
}

fn byte(field: &str, number: u32) -> Result<u8, ConvertError> {
    u8::try_from(number).map_err(|_| ConvertError::new(field, format!("{number} is more than 255")))
}
