//! API for the records of runs and the queues of programs.

pub(crate) mod outputs;
mod programs;
mod search;

pub use programs::list_programs;

use crate::commit::{Proposals, commit_and_wait, with_request_id};
use crate::error::ApiError;
use crate::pagination::PageBudget;
use crate::runs::bad_request;
use labkeeper_machine::outage::{OutageState, Work};
use labkeeper_machine::run_records::{RunRecord, RunState};
use labkeeper_machine::{FeatureLevel, Machine, Operation};
use labkeeper_model::{CommandId, ErrorCode, Name, msg};
use labkeeper_proto::v1;
use labkeeper_proto::v1::run_op_record::Kind;
use labkeeper_raft::codec::run_records::{op_from_wire, record_to_wire};
use labkeeper_raft::codec::runs::device_from_wire;
use labkeeper_raft::run_blocking;
use prost::Message as _;
use search::Search;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The number of runs in a page if the client sets none. It fills a screen twice.
const PAGE_RUNS_DEFAULT: u32 = 100;
/// Maximum number of runs in a page. Usual records then reach the size limit of a page.
const PAGE_RUNS_MAX: u32 = 10_000;
/// The number of records that a search takes from the state at once. Copying their references holds
/// the lock for microseconds.
const SEARCH_BATCH: usize = 1_000;

/// Returns the error for an id without a record. Ids start at 1, and an omitted one is 0.
pub fn unknown_run(id: u64) -> ApiError {
    if id == 0 {
        return ApiError::new(ErrorCode::BadRequest, "the id of the run is missing");
    }
    ApiError::new(ErrorCode::UnknownRun, msg!(unknown_run, id).to_string())
}

fn pause_cause(machine: &Machine, program: &Name) -> String {
    machine
        .run_records()
        .queues
        .get(program)
        .and_then(|queue| queue.pause.as_ref())
        .map(ToString::to_string)
        .unwrap_or_default()
}

/// Encodes a record, with its place in the queue or the cause of its pause.
pub(crate) fn describe(machine: &Machine, record: &RunRecord) -> v1::RunRecord {
    let Some(program) = record
        .program
        .as_ref()
        .filter(|_| record.state == RunState::Queued)
    else {
        return v1::RunRecord {
            paused_because: pause_of_run(machine, record).unwrap_or_default(),
            waiting_for: machine
                .awaited_output(record.id)
                .map(|conflict| outputs::describe_conflict(machine, &conflict))
                .unwrap_or_default(),
            ..record_to_wire(record)
        };
    };

    let waiting = machine
        .run_records()
        .queues
        .get(program)
        .into_iter()
        .flat_map(|queue| &queue.waiting);
    let position = (1..)
        .zip(waiting)
        .find(|(_, id)| **id == record.id)
        .map_or(0, |(position, _)| position);

    v1::RunRecord {
        position,
        pause_cause: pause_cause(machine, program),
        ..record_to_wire(record)
    }
}

/// Returns why a run that has begun waits for a user.
fn pause_of_run(machine: &Machine, record: &RunRecord) -> Option<String> {
    if record.state != RunState::Running {
        return None;
    }

    let work = Work::Program(record.program.clone()?);
    match &machine.suspension(&work)?.state {
        OutageState::Paused(cause) => Some(cause.to_string()),
        OutageState::Checking | OutageState::Continued(_) => None,
    }
}

fn respond_with(cluster: &Proposals, id: u64) -> Result<v1::RunRecordResponse, ApiError> {
    let run = cluster.read(|machine| {
        machine
            .run_record(id)
            .map(|record| describe(machine, record))
    });
    Ok(v1::RunRecordResponse {
        run: Some(run.ok_or_else(|| unknown_run(id))?),
    })
}

/// Commits a request. Without a request id, the operation must be idempotent by itself.
async fn commit(
    cluster: &Proposals,
    request: Kind,
    request_id: Option<String>,
) -> Result<(), ApiError> {
    let (op, origin) = op_from_wire(request).map_err(|error| bad_request(&error))?;
    op.check()?;
    cluster.read(Machine::check_has_run_records)?;
    let mut command = Operation::Run(op).into_command(origin);
    if let Some(id) = request_id {
        command = with_request_id(&id, command)?;
    }
    commit_and_wait(cluster, command).await.map(drop)
}

/// Starts or queues a run.
pub async fn start(
    cluster: &Proposals,
    mut request: v1::StartRunRequest,
) -> Result<v1::RunRecordResponse, ApiError> {
    let id = if request.request_id.is_empty() {
        CommandId(uuid::Uuid::now_v7().into_bytes())
    } else {
        crate::request::id(&request.request_id)?
    };
    request.request_id = id.to_string();

    commit(cluster, Kind::Start(request), None).await?;
    let run = cluster.read(|machine| {
        machine
            .run_records()
            .by_request(&id)
            .map(|record| describe(machine, record))
    });

    let behind = || {
        ApiError::new(
            ErrorCode::CommitTimedOut,
            "the run is committed, but this node does not have it yet",
        )
    };
    Ok(v1::RunRecordResponse {
        run: Some(run.ok_or_else(behind)?),
    })
}

/// Stops or cancels a run.
pub async fn stop(
    cluster: &Proposals,
    request: v1::StopRunRequest,
) -> Result<v1::RunRecordResponse, ApiError> {
    let id = request.id;
    commit(cluster, Kind::Stop(request), None).await?;
    respond_with(cluster, id)
}

/// Changes a record.
pub async fn edit(
    cluster: &Proposals,
    mut request: v1::EditRunRequest,
) -> Result<v1::RunRecordResponse, ApiError> {
    // A lower level counts no revisions, and its log cannot store the field.
    if cluster.read(Machine::feature_level) < FeatureLevel::Five {
        request.expected_revision = None;
    }

    let id = request.id;
    let request_id = request.request_id.clone();
    commit(cluster, Kind::Edit(request), Some(request_id)).await?;
    respond_with(cluster, id)
}

/// Pauses or resumes a queue.
pub async fn set_paused(
    cluster: &Proposals,
    request: v1::SetQueuePausedRequest,
) -> Result<v1::SetQueuePausedResponse, ApiError> {
    let program = device_from_wire(&request.program).map_err(|error| bad_request(&error))?;
    let request_id = request.request_id.clone();
    commit(cluster, Kind::SetPaused(request), Some(request_id)).await?;
    Ok(v1::SetQueuePausedResponse {
        pause_cause: cluster.read(|machine| pause_cause(machine, &program)),
    })
}

/// Stores a report on a run in progress.
pub async fn report(
    cluster: &Proposals,
    request: v1::ReportRunRequest,
) -> Result<v1::RunRecordResponse, ApiError> {
    let id = request.id;
    commit(cluster, Kind::Report(request), None).await?;
    respond_with(cluster, id)
}

/// Deletes finished runs.
pub async fn delete(
    cluster: &Proposals,
    request: v1::DeleteRunsRequest,
) -> Result<v1::DeleteRunsResponse, ApiError> {
    commit(cluster, Kind::Delete(request), None).await?;
    Ok(v1::DeleteRunsResponse {})
}

/// Returns one record.
///
/// # Errors
/// Fails if the run is unknown, or if a linearizable read finds no leader.
pub async fn get(
    cluster: &Proposals,
    request: v1::GetRunRecordRequest,
) -> Result<v1::RunRecordResponse, ApiError> {
    // Another node may have returned the id before this node has applied its entry.
    if request.linearizable || cluster.read(|machine| request.id > machine.run_records().last_id())
    {
        cluster.auth().catch_up().await?;
    }
    respond_with(cluster, request.id)
}

/// Returns one page of the records that match a search.
///
/// # Errors
/// Fails if the search is malformed, or if a linearizable read finds no leader.
pub async fn list(
    cluster: &Proposals,
    request: v1::ListRunsRequest,
) -> Result<v1::ListRunsResponse, ApiError> {
    let search = Search::new(&request).map_err(|error| bad_request(&error))?;
    if request.linearizable {
        cluster.auth().catch_up().await?;
    }

    let limit = if request.limit == 0 {
        PAGE_RUNS_DEFAULT
    } else {
        request.limit.min(PAGE_RUNS_MAX)
    };
    let before = if request.before_id == 0 {
        u64::MAX
    } else {
        request.before_id
    };
    Ok(run_blocking(|| page(cluster, &search, before, limit)))
}

fn page(cluster: &Proposals, search: &Search, mut before: u64, limit: u32) -> v1::ListRunsResponse {
    let mut budget = PageBudget::new(limit);
    let mut runs: Vec<v1::RunRecord> = Vec::new();
    let mut names = BTreeSet::new();
    let is_first_page = before == u64::MAX;

    loop {
        let batch: Vec<Arc<RunRecord>> = cluster.read(|machine| {
            machine
                .run_records()
                .before(before)
                .take(SEARCH_BATCH)
                .cloned()
                .collect()
        });
        let Some(oldest) = batch.last() else {
            let warning = if runs.is_empty() && is_first_page {
                search.unknown_parameter(&names)
            } else {
                None
            };
            return v1::ListRunsResponse {
                runs,
                next_before_id: 0,
                warning: warning.unwrap_or_default(),
            };
        };

        before = oldest.id;
        if runs.is_empty() {
            search.add_parameter_names(&batch, &mut names);
        }

        for record in batch.iter().filter(|record| search.matches(record)) {
            let run = if record.state.has_ended() {
                record_to_wire(record)
            } else {
                cluster.read(|machine| describe(machine, record))
            };
            if !budget.try_add(run.encoded_len()) {
                return v1::ListRunsResponse {
                    runs,
                    next_before_id: record.id.saturating_add(1),
                    warning: String::new(),
                };
            }
            runs.push(run);
        }
    }
}
