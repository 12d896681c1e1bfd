//! API for the run journals of Python programs.

use crate::commit::{Proposals, commit_and_wait};
use crate::error::ApiError;
use crate::pagination::PageBudget;
use crate::run_records::describe;
use crate::run_records::outputs::{changed_outputs, claim_result, describe_conflict};
use crate::services::Services;
use labkeeper_machine::outage::Work;
use labkeeper_machine::runs::Run;
use labkeeper_machine::{Operation, RequestOrigin};
use labkeeper_model::{ErrorCode, Name, TagPath};
use labkeeper_proto::convert::ConvertError;
use labkeeper_proto::v1;
use labkeeper_raft::codec::runs::{append_from_wire, device_from_wire, run_to_wire};
use std::sync::Arc;

/// Maximum number of steps in a page. Copying their references under the state's lock takes
/// microseconds.
const PAGE_STEPS_MAX: u32 = 1_000;

pub(crate) fn bad_request(error: &ConvertError) -> ApiError {
    ApiError::new(ErrorCode::BadRequest, error.to_string())
}

/// Returns a program's run with one page of its steps.
///
/// # Errors
/// Fails if the device is not configured, or if a linearizable read finds no leader.
pub async fn get(
    services: &Services,
    request: v1::GetRunRequest,
) -> Result<v1::GetRunResponse, ApiError> {
    let cluster = &services.cluster;
    let device = device_from_wire(&request.device).map_err(|error| bad_request(&error))?;

    let mut tripping_output = None;
    if request.linearizable {
        tripping_output = catch_up_with_owners(services, &device).await?;
    }

    if !cluster.read(|machine| machine.site().devices.contains_key(&device)) {
        return Err(ApiError::new(
            ErrorCode::UnknownScope,
            format!("{device} is not a device of this site"),
        ));
    }

    let limit = if request.limit == 0 {
        PAGE_STEPS_MAX
    } else {
        request.limit.min(PAGE_STEPS_MAX)
    };

    // A suspension replaces this doubt, so the other order could miss both.
    let unconfirmed_output = services.tags.with_readings(|machine, readings| {
        let silent = machine.unconfirmed_output_of(&device);
        let output = silent.or_else(|| readings.departing_output_of(&device));
        output.map(ToString::to_string)
    });

    let lost_outputs = services.tags.with_readings(|machine, readings| {
        let with_safe_value = |tag: &TagPath| {
            let safe = machine
                .site()
                .tag(tag)
                .and_then(|(_, spec)| spec.safe_value());
            (
                tag.to_string(),
                safe.as_ref().map(v1::Value::from).unwrap_or_default(),
            )
        };
        readings
            .lost_outputs_of(&device)
            .map(with_safe_value)
            .collect()
    });

    // This precedes the steps, so that a run that is shown as resumed has its extended waits.
    let work = [Work::Program(device.clone()), Work::Actor(device.clone())];
    let suspended =
        cluster.read(|machine| work.iter().any(|work| machine.suspension(work).is_some()));
    let paused = cluster.read(|machine| work.iter().any(|work| machine.is_paused_by_outage(work)));

    let (found, record, finished_start) = cluster.read(|machine| {
        let found = machine
            .program_run(&device)
            .map(|run| (page(run, request.from, limit), run.steps.len()));
        let idle_queue = machine
            .run_records()
            .queues
            .get(&device)
            .filter(|queue| queue.current.is_none());
        (
            found,
            machine
                .record_of_journal(&device)
                .map(|record| describe(machine, record)),
            idle_queue.and_then(|queue| queue.last_start),
        )
    });

    let forced_output =
        cluster.read(|machine| machine.forced_output_of(&device).map(ToString::to_string));
    let reassertion_index = cluster.read(|machine| machine.last_reassertion_of(&device));
    let run = record.as_ref().map_or(0, |record| record.id);
    Ok(v1::GetRunResponse {
        changed_outputs: cluster
            .read(|machine| changed_outputs(machine, run).into_iter().collect()),
        inner_runs: cluster.read(|machine| machine.inner_runs(run).collect()),
        output_before_inner_run: cluster.read(|machine| {
            let conflict = machine.output_before_inner_run(run);
            conflict.map_or_else(String::new, |conflict| {
                describe_conflict(machine, &conflict)
            })
        }),
        feature_level: cluster.read(|machine| machine.feature_level().number()),
        reassertion_index: reassertion_index.unwrap_or_default(),
        forced_output: forced_output.unwrap_or_default(),
        unconfirmed_output: unconfirmed_output.or(tripping_output).unwrap_or_default(),
        lost_outputs,
        paused,
        run: found.as_ref().map(|(run, _)| run_to_wire(&device, run)),
        step_count: found.map_or(0, |(_, count)| u32::try_from(count).unwrap_or(u32::MAX)),
        suspended,
        record,
        finished_start: finished_start.map(|id| id.to_string()).unwrap_or_default(),
    })
}

/// Applies all committed entries. Returns an output of the run whose trip may not be among them.
async fn catch_up_with_owners(
    services: &Services,
    program: &Name,
) -> Result<Option<String>, ApiError> {
    let cluster = &services.cluster;
    cluster.auth().catch_up().await?;

    let outputs = cluster.read(|machine| machine.guarded_outputs_of(program));
    if outputs.is_empty() {
        return Ok(None);
    }

    // An owner does not name a trip that was committed since the first barrier.
    let tripping = services.tags.find_unrecorded_trip(&outputs).await;
    cluster.auth().catch_up().await?;
    Ok(tripping)
}

/// Returns a copy of a run that has only the steps of one page.
fn page(run: &Run, from: Option<u32>, limit: u32) -> Run {
    let first = from.map_or(run.steps.len().saturating_sub(limit as usize), |from| {
        from as usize
    });
    let mut budget = PageBudget::new(limit);
    let steps = run
        .steps
        .iter()
        .skip(first)
        .take_while(|step| budget.try_add(step.bytes()))
        .map(Arc::clone)
        .collect();
    Run {
        id: run.id.clone(),
        writer: run.writer.clone(),
        code: run.code.clone(),
        end: run.end.clone(),
        steps,
        ..*run
    }
}

/// Commits a change to a run journal.
///
/// # Errors
/// Fails if the request is malformed, another process is the journal's writer, or no quorum commits
/// the change in time.
pub async fn append(
    cluster: &Proposals,
    request: v1::AppendRunRequest,
) -> Result<v1::AppendRunResponse, ApiError> {
    let (change, actor) = append_from_wire(request).map_err(|error| bad_request(&error))?;
    change.check()?;
    let device = change.device.clone();
    let claim = change.claim.clone();

    commit_and_wait(
        cluster,
        Operation::AppendRun(change).into_command(RequestOrigin::new(actor, "")),
    )
    .await?;
    Ok(cluster.read(|machine| v1::AppendRunResponse {
        time_unix_ns: machine.time().0,
        suspended: machine.suspension(&Work::Program(device.clone())).is_some(),
        full: machine.program_run(&device).is_some_and(|run| run.is_full),
        claim: claim
            .as_ref()
            .map(|claim| claim_result(machine, &machine.claim_state(&device, claim))),
    }))
}
