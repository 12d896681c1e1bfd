//! Derives the state of a tag's PVs from its latest sample and the replicated state. Does no I/O.

use super::arrays::Layout;
use labkeeper_epics::name::{Field, PvName, Role};
use labkeeper_epics::{Alarm, Data, Elements, Kind, Meta, RECORD_TYPE, Severity, Snapshot, Status};
use labkeeper_field::telemetry::readings::Readings;
use labkeeper_machine::Machine;
use labkeeper_machine::commands::explain::Impact;
use labkeeper_machine::state::TagCommand;
use labkeeper_model::site::{DeviceSpec, Priority, SiteSpec, TagSpec, ValueType};
use labkeeper_model::{
    AlarmId, CommandState, ErrorCode, LogIndex, Quality, Sample, TagPath, Timestamp, Value,
};
use std::sync::Arc;

/// The size of a text that is served whole, with its terminator. It holds the longest description.
const LONG_TEXT_BYTES: u32 = 2_048;

/// The outcome of a tag's last command.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    /// The entry that committed or rejected the command. It orders the outcomes of a tag.
    pub log_index: LogIndex,
    pub text: String,
    pub is_failure: bool,
}

impl Outcome {
    pub(super) fn of(command: &TagCommand) -> Self {
        let state = command.state();
        let text = command.error.as_ref().map_or_else(
            || state.to_string(),
            |(code, message)| describe(state.as_str(), *code, message),
        );
        Self {
            log_index: command.log_index,
            text,
            is_failure: is_failure(state),
        }
    }

    /// Returns the outcome of the command behind a tag's setpoint. The setpoint keeps the state
    /// after the site has dropped the command.
    pub(super) fn of_setpoint(machine: &Machine, path: &TagPath) -> Option<Self> {
        let setpoint = machine.setpoint(path)?;
        Some(match machine.command(&setpoint.command_id) {
            Some(command) => Self::of(command),
            None => Self {
                log_index: 0,
                text: setpoint.state.to_string(),
                is_failure: is_failure(setpoint.state),
            },
        })
    }
}

const fn is_failure(state: CommandState) -> bool {
    state.is_terminal()
        && !matches!(
            state,
            CommandState::Verified | CommandState::Cancelled | CommandState::Superseded
        )
}

/// Describes a failure. The cause comes early, because a STRING of Channel Access shows only 39
/// bytes.
pub(super) fn describe(state: &str, code: ErrorCode, message: &str) -> String {
    format!("{state}: {}: {message}", code.name())
}

/// Returns the reason why a tag currently accepts no value at all from this actor. Only the topics
/// that `counts` accepts are considered.
pub(super) fn obstacle(
    machine: &Machine,
    path: &TagPath,
    actor: &str,
    counts: impl Fn(&str) -> bool,
) -> Option<String> {
    let has_safe_value = machine
        .site()
        .tag(path)
        .is_some_and(|(_, tag)| tag.safe.is_some());

    let refusals = machine
        .explain(path, actor)
        .into_iter()
        .filter(|explanation| explanation.impact == Impact::Refuses);
    let refusal = refusals
        .filter(|refusal| counts(refusal.topic))
        .find(|refusal| refusal.topic == "hold" || !has_safe_value)?;
    Some(describe("blocked", refusal.code?, &refusal.message))
}

/// Returns the properties of a PV, and its value if that is one of the tag's settings.
pub(super) fn properties(
    name: &PvName,
    full_name: &str,
    site: &SiteSpec,
    tag: &TagSpec,
    layout: Option<Layout>,
) -> (Meta, Option<Value>) {
    let mut record = match name.role {
        Role::Reading | Role::Setpoint => Meta::of(tag),
        Role::Result => Meta::plain(Kind::Text),
        Role::Stop => Meta::plain(Kind::Integer(ValueType::I32)),
    };

    if let (Kind::Array(..), Some((element, capacity))) = (record.kind, layout) {
        record.kind = Kind::Array(element, capacity);
    }
    if name.role != Role::Reading {
        record.alarm_limits = [None; 4];
    }

    let text = |text: &str| (Meta::plain(Kind::Text), Some(Value::Text(text.to_owned())));
    let (mut meta, constant) = match name.field {
        Field::Value => (record, None),
        Field::Description => text(&record.description),
        Field::Unit => text(&record.unit),
        Field::Name => text(
            full_name
                .rsplit_once('.')
                .map_or(full_name, |(record, _)| record),
        ),
        Field::RecordType => text(RECORD_TYPE),
        Field::Severity => (
            Meta {
                states: Severity::NAMES.map(str::to_owned).into(),
                ..Meta::plain(Kind::Integer(ValueType::U16))
            },
            None,
        ),
        Field::Limit(limit) => {
            let value = Value::F64(record.alarm_limit(limit).0);
            (
                Meta {
                    kind: Kind::Real,
                    states: vec![],
                    ..record
                },
                Some(value),
            )
        }
        Field::Precision => (
            Meta::plain(Kind::Integer(ValueType::I16)),
            Some(Value::I64(record.precision.into())),
        ),
    };

    if name.is_long_text && meta.kind == Kind::Text {
        meta.kind = Kind::LongText(LONG_TEXT_BYTES);
    }
    meta.ioc_types = matches!(meta.kind, Kind::Bool | Kind::Integer(_))
        && has_ioc_types(site, &name.tag, full_name);
    (meta, constant)
}

/// Returns the key `ioc_types` of the `[publish]` table whose prefix a PV has.
fn has_ioc_types(site: &SiteSpec, tag: &TagPath, full_name: &str) -> bool {
    let record = tag.as_str().replace('/', ":");
    let mut tables = site
        .publish
        .values()
        .filter(|publish| publish.epics.as_ref().is_some_and(|epics| epics.ioc_types));
    tables.any(|publish| {
        full_name
            .strip_prefix(&publish.prefix)
            .is_some_and(|rest| rest.starts_with(&record))
    })
}

/// One tag at one moment.
pub(super) struct TagView<'v> {
    pub readings: &'v Readings<'v>,
    pub path: &'v TagPath,
    pub device: &'v DeviceSpec,
    pub tag: &'v TagSpec,
    /// A sample from the owner that may be newer than this node's own.
    pub fetched: Option<&'v Sample>,
    pub array: Option<&'v Result<Arc<Elements>, String>>,
    pub outcome: Option<&'v Outcome>,
}

impl TagView<'_> {
    pub(super) fn sample(&self) -> Sample {
        let own = self.readings.sample(self.path, self.device);
        self.fetched
            .filter(|fetched| own.quality == Quality::Good && fetched.time > own.time)
            .cloned()
            .unwrap_or(own)
    }

    pub(super) fn snapshot(
        &self,
        name: &PvName,
        meta: Arc<Meta>,
        constant: Option<&Value>,
    ) -> Snapshot {
        let now = self.readings.now;
        let (value, mut alarm, time) = match (constant, name.role) {
            (Some(value), _) => (Some(value.clone()), Alarm::default(), now),
            (None, Role::Reading) => self.reading(),
            (None, Role::Setpoint) => self.setpoint(),
            (None, Role::Result) => (Some(Value::Text(self.result())), Alarm::default(), now),
            (None, Role::Stop) => (None, Alarm::default(), now),
        };

        let data = match (meta.kind, self.array) {
            (Kind::Array(..), Some(Ok(elements))) => Data::Array(Arc::clone(elements)),
            (Kind::Array(element, _), missing) => {
                alarm = Alarm::invalid(
                    Status::Undefined,
                    missing
                        .and_then(|array| array.clone().err())
                        .unwrap_or_default(),
                );
                Data::Array(Arc::new(Elements {
                    element,
                    bytes: vec![],
                }))
            }
            _ if name.field == Field::Severity => Data::Scalar(Value::I64(alarm.severity as i64)),
            _ => Data::Scalar(value.unwrap_or_else(|| meta.zero())),
        };

        Snapshot {
            meta,
            data,
            alarm,
            time,
        }
    }

    fn reading(&self) -> (Option<Value>, Alarm, Timestamp) {
        let Sample {
            time,
            value,
            quality,
        } = self.sample();

        if quality != Quality::Good {
            return (
                value,
                Alarm::of_quality(quality, &self.readings.quality_message(self.path, quality)),
                self.readings.now,
            );
        }

        let active = self.tag.alarms.iter().filter_map(|spec| {
            let alarm = self
                .readings
                .machine
                .alarm(&AlarmId::for_tag(self.path, &spec.name))?;
            (alarm.condition.is_active()
                && !alarm.overrides.any()
                && alarm.priority != Priority::Diagnostic)
                .then_some((alarm.priority, &spec.name))
        });
        let alarms = active.map(|(priority, name)| Alarm::of_priority(priority, name.as_str()));

        (
            value,
            alarms
                .max_by_key(|alarm| alarm.severity as u8)
                .unwrap_or_default(),
            time,
        )
    }

    /// Until the tag has a setpoint, the PV shows its reading, as an output record does after an
    /// IOC's start.
    fn setpoint(&self) -> (Option<Value>, Alarm, Timestamp) {
        let desired = self
            .readings
            .machine
            .setpoint(self.path)
            .map(|setpoint| setpoint.value.clone());
        let sample = self.sample();
        let shows_reading = desired.is_none() && self.tag.action.is_none();
        let value = if shows_reading { sample.value } else { desired };

        let alarm = match self.outcome.filter(|outcome| outcome.is_failure) {
            Some(failure) => Alarm::invalid(Status::Write, failure.text.clone()),
            None if value.is_none() && self.tag.action.is_none() => {
                Alarm::invalid(Status::Undefined, "the tag has no setpoint".into())
            }
            None if shows_reading && sample.quality != Quality::Good => {
                Alarm::of_quality(sample.quality, "")
            }
            None => self
                .loss()
                .map(|text| Alarm::of_priority(Priority::Low, &text))
                .unwrap_or_default(),
        };
        (value, alarm, self.readings.now)
    }

    /// Describes a verified setpoint that the device has not kept. The text has no value, so that a
    /// noisy reading causes no events.
    fn loss(&self) -> Option<String> {
        let cause = self.readings.setpoint_loss(self.path)?.cause;
        Some(format!(
            "lost: {}",
            cause.as_deref().unwrap_or("the device has another value")
        ))
    }

    fn result(&self) -> String {
        let machine = self.readings.machine;
        // A client without write access sends no put, so no command would give the reason.
        obstacle(machine, self.path, "", |topic| {
            ["hold", "interlock"].contains(&topic)
        })
        .or_else(|| {
            self.loss()
                .filter(|_| !self.outcome.is_some_and(|outcome| outcome.is_failure))
        })
        .or_else(|| self.outcome.map(|outcome| outcome.text.clone()))
        .or_else(|| {
            machine
                .setpoint(self.path)
                .map(|setpoint| setpoint.state.to_string())
        })
        .unwrap_or_default()
    }
}
