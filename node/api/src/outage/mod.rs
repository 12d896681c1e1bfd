//! Lists, resumes and ends the work that waits after an outage. The state machine decides which
//! work waits (ADR 0062).

mod check;
mod compare;

pub use check::check_forever;

use crate::commit::{commit_and_wait, with_request_id};
use crate::error::ApiError;
use crate::presets::{restores, try_catch_up};
use crate::services::Services;
use crate::tags::Tags;
use crate::wire;
use compare::{Difference, Samples, differences, tags_to_read};
use labkeeper_machine::outage::{Outage, OutageState, Work};
use labkeeper_machine::restores::{Restore, RestoreState};
use labkeeper_machine::{Machine, Operation, RequestOrigin};
use labkeeper_model::{ErrorCode, Sample, TagPath};
use labkeeper_proto::v1;
use std::collections::BTreeSet;

/// Maximum number of listed items. The others appear as these are resolved.
const ITEMS_MAX: usize = 200;
/// Maximum number of listed differences of an item. A full list then takes about 1 MB.
const DIFFERENCES_MAX: usize = 50;

/// Lists the suspended work. The ramp of a suspended restore or program is a part of that item.
///
/// # Errors
/// Fails without a quorum. Work is suspended only when control returns, so the list would be
/// incomplete.
pub async fn list(
    tags: &Tags,
    _: v1::ListSuspendedWorkRequest,
) -> Result<v1::ListSuspendedWorkResponse, ApiError> {
    try_catch_up(&tags.cluster).await?;
    let mut items: Vec<(Work, Outage)> = tags.cluster.read(|machine| {
        let listed = machine
            .suspended_work()
            .filter(|(work, _)| machine.suspended_parent(work).is_none());
        listed
            .map(|(work, outage)| (work.clone(), outage.clone()))
            .collect()
    });
    let total = u32::try_from(items.len()).unwrap_or(u32::MAX);
    items.truncate(ITEMS_MAX);

    let paths = items
        .iter()
        .flat_map(|(work, _)| tags.cluster.read(|machine| tags_to_read(machine, work)))
        .collect();
    let mut latest = readings(tags, paths);
    tags.refresh_from_owners(&mut latest).await;
    let samples = samples(latest);

    Ok(v1::ListSuspendedWorkResponse {
        work: items
            .iter()
            .map(|(work, outage)| to_wire(tags, work, outage, &samples))
            .collect(),
        total,
    })
}

pub async fn resume(
    services: &Services,
    request: v1::ResolveWorkRequest,
) -> Result<v1::ResolveWorkResponse, ApiError> {
    resolve(services, request, true).await
}

pub async fn end(
    services: &Services,
    request: v1::ResolveWorkRequest,
) -> Result<v1::ResolveWorkResponse, ApiError> {
    resolve(services, request, false).await
}

/// Resumes or ends one item.
///
/// # Errors
/// Fails if the item is not suspended, the decision is refused, or no quorum commits it in time.
async fn resolve(
    services: &Services,
    request: v1::ResolveWorkRequest,
    resume: bool,
) -> Result<v1::ResolveWorkResponse, ApiError> {
    let v1::ResolveWorkRequest {
        name,
        id,
        actor,
        reason,
    } = request;
    let message = "name: expected program/DEVICE, actor/DEVICE, restore/ID or ramp/TAG, as `labkeeper outage` lists them";
    let work = Work::parse(&name).ok_or_else(|| ApiError::new(ErrorCode::BadRequest, message))?;

    let command = Operation::ResolveOutage {
        work: work.clone(),
        resume,
    }
    .into_command(RequestOrigin::new(actor.clone(), reason.clone()));
    commit_and_wait(&services.cluster, with_request_id(&id, command)?).await?;

    if let (Work::Restore(restore), false) = (work, resume) {
        // This sends the stop actions of the restore's moves.
        restores::cancel(
            services,
            v1::CancelRestoreRequest {
                id: restore.to_string(),
                actor,
                reason,
            },
        )
        .await?;
    }

    Ok(v1::ResolveWorkResponse {})
}

fn to_wire(tags: &Tags, work: &Work, outage: &Outage, samples: &Samples) -> v1::SuspendedWork {
    let (description, found) = tags.cluster.read(|machine| {
        (
            describe(machine, work),
            differences(machine, work, outage.since, samples),
        )
    });
    let (state, cause) = match &outage.state {
        OutageState::Paused(cause) => ("paused", cause.as_str()),
        _ if check::is_length_unknown(tags, outage) => {
            ("checking", "the clocks have not been set yet")
        }
        _ => ("checking", "its devices have not been read yet"),
    };

    let difference_to_wire = |Difference {
                                  tag,
                                  expected,
                                  actual,
                              }: Difference| v1::WorkDifference {
        tag: tag.to_string(),
        expected,
        actual: actual.unwrap_or_else(|| "not readable".to_owned()),
    };
    v1::SuspendedWork {
        name: work.to_string(),
        description: description.unwrap_or_default(),
        state: state.to_owned(),
        cause: cause.to_owned(),
        since_unix_ms: outage.since.as_millis(),
        outage_ms: u64::try_from(outage.lasted.as_millis()).unwrap_or(u64::MAX),
        difference_count: u32::try_from(found.len()).unwrap_or(u32::MAX),
        differences: found
            .into_iter()
            .take(DIFFERENCES_MAX)
            .map(difference_to_wire)
            .collect(),
    }
}

fn describe(machine: &Machine, work: &Work) -> Option<String> {
    Some(match work {
        Work::Program(device) => match machine
            .program_run(device)?
            .steps
            .iter()
            .rfind(|step| !matches!(&*step.kind, "resume" | "hold"))
        {
            Some(step) => format!("Program {device}, at {} \"{}\"", step.kind, step.name),
            None => format!("Program {device}, before its first step"),
        },
        Work::Restore(id) => describe_restore(machine.find_restore(id)?)?,
        Work::Actor(device) => {
            let timers = machine.running_timers(device);
            let names: Vec<&str> = timers
                .iter()
                .filter_map(|due| due.tag().strip_suffix("_due"))
                .collect();
            match names.as_slice() {
                [] => format!("Waiting messages of the actor {device}"),
                [name] => format!("Timer {name} of the actor {device}"),
                _ => format!("Timers {} of the actor {device}", names.join(", ")),
            }
        }
        Work::Ramp(tag) => {
            let setpoint = machine.setpoint(tag)?;
            format!("Ramp of {tag} to {} by {}", setpoint.value, setpoint.actor)
        }
    })
}

/// A restore that has ended starts no further row. Only the writes that it has left in progress
/// wait.
fn describe_restore(restore: &Restore) -> Option<String> {
    let request = &restore.request;
    let started = restore.results.len();
    if restore.state != RestoreState::Running {
        let open = request
            .rows
            .iter()
            .zip(&restore.results)
            .filter(|(_, result)| !result.is_ended);
        let writes: Vec<String> = open
            .map(|(row, _)| format!("{} to {}", row.tag, row.value))
            .collect();
        return Some(format!(
            "Unfinished writes of the {} restore of {}: {}",
            restore.state.as_str(),
            request.preset,
            writes.join(", ")
        ));
    }

    let row = request.rows.get(started.saturating_sub(1))?;
    let progress = format!(
        "row {started} of {} ({} to {})",
        request.rows.len(),
        row.tag,
        row.value
    );
    Some(format!(
        "Restore of {} by {}, at {progress}",
        request.preset, restore.actor
    ))
}

/// Returns this node's latest readings of those tags that exist, sorted by name.
fn readings(tags: &Tags, paths: BTreeSet<TagPath>) -> Vec<v1::TagReading> {
    tags.with_readings(|machine, latest| {
        paths
            .into_iter()
            .filter_map(|path| {
                machine
                    .site()
                    .tag(&path)
                    .map(|(device, spec)| wire::reading(latest, &path, device, spec))
            })
            .collect()
    })
}

fn samples(readings: Vec<v1::TagReading>) -> Samples {
    readings
        .into_iter()
        .filter_map(|reading| {
            Some((
                TagPath::parse(&reading.tag).ok()?,
                Sample::try_from(reading.sample?).ok()?,
            ))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_machine::restores::{RestoreRequest, RestoreRow, RowResult};
    use labkeeper_model::{CommandId, CommandState, Name, Revision, Timestamp, Value};

    #[test]
    fn failed_restore_lists_only_its_unfinished_writes() {
        let tags =
            ["a/d/fan", "a/d/heater", "a/d/gas"].map(|tag| TagPath::parse(tag).expect("a path"));
        let row = |tag| RestoreRow {
            tag,
            value: Value::F64(1.5),
            unit: String::new(),
            wait: true,
            before: None,
            revision: Revision(0),
        };
        let id = CommandId([1; 16]);
        let preset = Name::new("heat").expect("a name");
        let request = RestoreRequest {
            id,
            preset,
            undoes: None,
            deadline: Timestamp(0),
            rows: tags.map(row).into(),
            equal_rows: vec![],
        };
        let results = [true, false]
            .map(|is_ended| RowResult {
                state: CommandState::Written,
                is_ended,
                error: None,
            })
            .to_vec();
        let restore = Restore {
            request: request.into(),
            actor: String::new(),
            reason: String::new(),
            caller: None,
            started: Timestamp(0),
            ended: None,
            state: RestoreState::Failed,
            error: None,
            results,
        };
        assert_eq!(
            describe_restore(&restore).as_deref(),
            Some("Unfinished writes of the failed restore of heat: a/d/heater to 1.5")
        );
    }
}
