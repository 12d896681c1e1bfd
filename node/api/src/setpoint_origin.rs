//! Describes who set a tag's setpoint, when and why. These texts are for clients, and are never
//! stored.

use crate::message_fields;
use labkeeper_field::telemetry::readings::Readings;
use labkeeper_machine::Machine;
use labkeeper_machine::commands::explain::{Explanation, Impact};
use labkeeper_machine::state::{Setpoint, TagCommand};
use labkeeper_model::message::catalog;
use labkeeper_model::site::TagSpec;
use labkeeper_model::site::is_rounded_readback;
use labkeeper_model::{ErrorCode, TagPath, Timestamp, Value, legacy_text};
use labkeeper_proto::v1;

const ROUNDED_REMEDY: &str = "The reading is the rounded setpoint. If the instrument responds \
    with fewer decimals than it stores, set the tag's `response_decimals`. Otherwise check the \
    device.";

/// Returns when a setpoint was set. Below feature level 3 the time is known only while its command
/// is stored.
pub(crate) fn time(machine: &Machine, setpoint: &Setpoint) -> Option<Timestamp> {
    setpoint.time.or_else(|| {
        let command = machine
            .command(&setpoint.command_id)
            .filter(|command| command.revision == setpoint.revision)?;
        command.steps.first().map(|(_, time)| *time)
    })
}

/// Returns a text such as `ann set it to 12.5 degC at 2026-03-01T12:00:00Z (cool down)`, or `None`
/// if the tag has no setpoint.
fn describe(machine: &Machine, tag: &TagPath) -> Option<String> {
    let setpoint = machine.setpoint(tag)?;
    let (_, spec) = machine.site().tag(tag)?;

    let second = time(machine, setpoint)
        .and_then(|time| jiff::Timestamp::from_second(time.as_millis().div_euclid(1_000)).ok());
    let when = second
        .map(|second| format!(" at {second}"))
        .unwrap_or_default();
    let why = if setpoint.reason.is_empty() {
        String::new()
    } else {
        format!(" ({})", setpoint.reason)
    };

    Some(format!(
        "{} set it to {}{when}{why}",
        setpoint.actor,
        format_value(spec, &setpoint.value)
    ))
}

fn format_value(spec: &TagSpec, value: &Value) -> String {
    let label = spec
        .labels
        .label(value)
        .or_else(|| spec.display.label(value));
    label.map_or_else(
        || format!("{value} {}", spec.unit).trim_end().to_owned(),
        str::to_owned,
    )
}

/// Returns the note of `labkeeper why` about a verified setpoint that the device has not kept.
pub(crate) fn loss_explanation(readings: &Readings<'_>, tag: &TagPath) -> Option<Explanation> {
    let loss = readings.setpoint_loss(tag)?;
    let (_, spec) = readings.machine.site().tag(tag)?;
    let cause = loss.cause.as_deref().unwrap_or("the cause is not known");
    let message = format!(
        "the setpoint is lost, and the device has {}: {cause}",
        format_value(spec, &loss.actual)
    );
    Some(Explanation {
        impact: Impact::Informs,
        topic: "setpoint",
        code: None,
        message,
    })
}

/// Returns the note of `labkeeper why` about a tag's setpoint.
pub(crate) fn explanation(machine: &Machine, tag: &TagPath) -> Option<Explanation> {
    Some(Explanation {
        impact: Impact::Informs,
        topic: "setpoint",
        code: None,
        message: describe(machine, tag)?,
    })
}

/// Converts the error of a command. A revision conflict also names the other user and value, as
/// long as that setpoint is the current one.
pub(crate) fn command_error(machine: &Machine, command: &TagCommand) -> Option<v1::Error> {
    let stored = command.error.as_ref()?;
    let mut error = v1::Error::from(stored);
    let (code, message) = stored;
    crate::remedy::for_tag(machine, &command.tag, *code).clone_into(&mut error.remedy);

    if *code == ErrorCode::RevisionConflict
        && let Some([_, revision, _]) = legacy_text::arguments(message, &catalog::revision_conflict)
        && let Some(setpoint) = machine.setpoint(&command.tag)
        && revision.parse::<u64>() == Ok(setpoint.revision.0)
        && let Some(origin) = describe(machine, &command.tag)
    {
        error.message = format!("{}: {origin}", error.message);
    }

    if *code == ErrorCode::VerifyFailed
        && let Some([_, wanted, actual]) =
            legacy_text::arguments(message, &catalog::readback_differs)
        && let (Ok(wanted), Ok(actual)) = (wanted.parse(), actual.parse())
        && let Some((_, tag)) = machine.site().tag(&command.tag)
        && is_rounded_readback(tag, wanted, actual)
    {
        error.remedy = ROUNDED_REMEDY.to_owned();
    }

    // A stop that a user has asked for needs no remedy.
    if message_fields::failure_of(command).is_some_and(|failure| !failure.stopped_by.is_empty()) {
        error.remedy.clear();
    }

    Some(error)
}
