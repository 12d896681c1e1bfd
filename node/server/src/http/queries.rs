//! Builds request messages from queries whose parameters differ from the fields of the message. A
//! new call needs nothing here if it uses `request::query`.

use super::request::{Parameters, query};
use axum::extract::Path;
use labkeeper_api::error::ApiError;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use serde::Deserialize;

fn split_list(list: &str) -> Vec<String> {
    list.split_terminator(',').map(str::to_owned).collect()
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct CommandsQuery {
    limit: u32,
}

pub(crate) fn commands(
    parameters: Parameters<CommandsQuery>,
) -> Result<v1::ListCommandsRequest, ApiError> {
    Ok(v1::ListCommandsRequest {
        limit: query(parameters)?.limit,
    })
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct WaitQuery {
    wait: String,
    wait_ms_max: u32,
}

pub(crate) fn command(
    (Path(id), parameters): (Path<String>, Parameters<WaitQuery>),
) -> Result<v1::GetCommandRequest, ApiError> {
    let WaitQuery { wait, wait_ms_max } = query(parameters)?;
    let wait = match wait.as_str() {
        "" | "committed" => v1::WaitLevel::Committed,
        "written" => v1::WaitLevel::Written,
        "verified" => v1::WaitLevel::Verified,
        other => {
            return Err(ApiError::new(
                ErrorCode::BadRequest,
                format!("wait: {other:?} is not committed, written or verified"),
            ));
        }
    };

    Ok(v1::GetCommandRequest {
        id,
        wait: wait.into(),
        wait_ms_max,
    })
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct JournalQuery {
    limit: u32,
    alarm: String,
    before: u64,
}

pub(crate) fn journal(
    parameters: Parameters<JournalQuery>,
) -> Result<v1::ListAlarmJournalRequest, ApiError> {
    let JournalQuery {
        limit,
        alarm,
        before,
    } = query(parameters)?;
    Ok(v1::ListAlarmJournalRequest {
        limit,
        alarm,
        before,
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ExplainQuery {
    tag: String,
    #[serde(default)]
    actor: String,
}

pub(crate) fn explain(
    parameters: Parameters<ExplainQuery>,
) -> Result<v1::ExplainTagRequest, ApiError> {
    let ExplainQuery { tag, actor } = query(parameters)?;
    Ok(v1::ExplainTagRequest { tag, actor })
}

/// Lists are separated by commas.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct AuditQuery {
    from: u64,
    limit: u32,
    actions: String,
    targets: String,
    since: Option<i64>,
    until: Option<i64>,
}

pub(crate) fn audit(parameters: Parameters<AuditQuery>) -> Result<v1::ListAuditRequest, ApiError> {
    let AuditQuery {
        from,
        limit,
        actions,
        targets,
        since: since_unix_ms,
        until: until_unix_ms,
    } = query(parameters)?;
    Ok(v1::ListAuditRequest {
        from,
        limit,
        actions: split_list(&actions),
        targets: split_list(&targets),
        since_unix_ms,
        until_unix_ms,
    })
}

/// Lists are separated by commas.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct LogbookQuery {
    kinds: String,
    about: String,
    general: bool,
    search: String,
    from: Option<i64>,
    to: Option<i64>,
    written_after: Option<i64>,
    pinned: bool,
    number: u64,
    limit: u32,
    page_token: String,
}

pub(crate) fn logbook(
    parameters: Parameters<LogbookQuery>,
) -> Result<v1::ListLogbookRequest, ApiError> {
    let query = query(parameters)?;
    Ok(v1::ListLogbookRequest {
        kinds: split_list(&query.kinds),
        about: split_list(&query.about),
        general: query.general,
        search: query.search,
        from_unix_ms: query.from,
        to_unix_ms: query.to,
        written_after_unix_ms: query.written_after,
        pinned: query.pinned,
        number: query.number,
        limit: query.limit,
        page_token: query.page_token,
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DocumentsQuery {
    kind: String,
    #[serde(default)]
    linearizable: bool,
}

pub(crate) fn documents(
    parameters: Parameters<DocumentsQuery>,
) -> Result<v1::ListDocumentsRequest, ApiError> {
    let DocumentsQuery { kind, linearizable } = query(parameters)?;
    Ok(v1::ListDocumentsRequest { kind, linearizable })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DocumentQuery {
    kind: String,
    name: String,
    #[serde(default)]
    revision: u64,
    #[serde(default)]
    linearizable: bool,
}

pub(crate) fn document(
    parameters: Parameters<DocumentQuery>,
) -> Result<v1::GetDocumentRequest, ApiError> {
    let DocumentQuery {
        kind,
        name,
        revision,
        linearizable,
    } = query(parameters)?;
    Ok(v1::GetDocumentRequest {
        kind,
        name,
        revision,
        linearizable,
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RunQuery {
    device: String,
    from: Option<u32>,
    #[serde(default)]
    limit: u32,
    #[serde(default)]
    linearizable: bool,
}

pub(crate) fn run(parameters: Parameters<RunQuery>) -> Result<v1::GetRunRequest, ApiError> {
    let RunQuery {
        device,
        from,
        limit,
        linearizable,
    } = query(parameters)?;
    Ok(v1::GetRunRequest {
        device,
        from,
        limit,
        linearizable,
    })
}

/// Reads the fields of a search for runs. `conditions` may be repeated, because a condition can
/// contain a comma.
pub(crate) fn runs(
    parameters: Parameters<Vec<(String, String)>>,
) -> Result<v1::ListRunsRequest, ApiError> {
    let (conditions, fields): (Vec<_>, Vec<_>) = query(parameters)?
        .into_iter()
        .partition(|(name, _)| name == "conditions");
    let to_json = |(name, text): (String, String)| {
        let flag = text.parse::<bool>().ok().filter(|_| name == "linearizable");
        (
            name,
            flag.map_or(serde_json::Value::String(text), serde_json::Value::Bool),
        )
    };

    let request: v1::ListRunsRequest =
        serde_json::from_value(fields.into_iter().map(to_json).collect())
            .map_err(|error| ApiError::new(ErrorCode::BadRequest, format!("query: {error}")))?;
    Ok(v1::ListRunsRequest {
        conditions: conditions
            .into_iter()
            .map(|(_, condition)| condition)
            .collect(),
        ..request
    })
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ClusterQuery {
    why: bool,
}

pub(crate) fn cluster(
    parameters: Parameters<ClusterQuery>,
) -> Result<v1::GetClusterStatusRequest, ApiError> {
    Ok(v1::GetClusterStatusRequest {
        why: query(parameters)?.why,
    })
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct TreeQuery {
    node: String,
}

pub(crate) fn tree(parameters: Parameters<TreeQuery>) -> Result<v1::GetTreeRequest, ApiError> {
    Ok(v1::GetTreeRequest {
        node: query(parameters)?.node,
        passed_on: false,
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TaskQuery {
    #[serde(default)]
    node: String,
    path: String,
}

pub(crate) fn task(parameters: Parameters<TaskQuery>) -> Result<v1::GetTaskRequest, ApiError> {
    let TaskQuery { node, path } = query(parameters)?;
    Ok(v1::GetTaskRequest {
        node,
        path,
        passed_on: false,
    })
}
