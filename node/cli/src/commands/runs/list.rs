//! Lists and prints runs, programs and queues.

use super::{data, fetch_programs, service};
use crate::client::{Client, ClientArgs, Retry};
use crate::commands::history::time_arg::TimeArg;
use crate::commands::history::zone::ZoneArgs;
use crate::error::CliError;
use crate::output::terminal;
use crate::output::{JsonLayout, note, row, value};
use labkeeper_model::{Timestamp, Value};
use labkeeper_proto::v1;
use serde_json::json;
use tonic::Response;

#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    /// Only runs of this program
    #[arg(long)]
    program: Option<String>,
    /// Only runs in this state
    #[arg(long, value_parser = ["queued", "starting", "running", "done", "failed", "stopped", "cancelled"])]
    state: Option<String>,
    /// Only runs with exactly this label
    #[arg(long)]
    label: Option<String>,
    /// Only runs of this user
    #[arg(long, value_name = "USER")]
    by: Option<String>,
    /// Only runs whose parameter meets this condition, such as sample=A7 or 'top>=300'; may be
    /// repeated
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Only runs that were requested from this time on, such as -7d, 18:00 or 2026-12-01
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    from: Option<TimeArg>,
    /// Only runs that were requested before this time
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    to: Option<TimeArg>,
    #[command(flatten)]
    zone: ZoneArgs,
    /// Maximum number of runs to list
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(super) struct QueueArgs {
    /// SEGMENT/DEVICE of one program [default: all programs]
    program: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn list(args: ListArgs, text: String) -> Result<(), CliError> {
    let times = args
        .zone
        .unix_ms(&args.client, [args.from, args.to])
        .await?;
    let [since_unix_ns, until_unix_ns] =
        times.map(|time| time.map(|time| Timestamp::from_millis(time).0));
    let mut request = v1::ListRunsRequest {
        program: args.program.unwrap_or_default(),
        text,
        state: args.state.unwrap_or_default(),
        user: args.by.unwrap_or_default(),
        label: args.label.unwrap_or_default(),
        conditions: args.conditions,
        since_unix_ns,
        until_unix_ns,
        before_id: 0,
        limit: args.limit,
        linearizable: true,
    };

    let client = Client::new(&args.client)?;
    let mut runs = Vec::new();
    loop {
        let call = async |channel, _| {
            service(channel)
                .list_runs(request.clone())
                .await
                .map(Response::into_inner)
        };
        let page = client.call(Retry::Idempotent, call).await?;
        request.limit = request
            .limit
            .saturating_sub(u32::try_from(page.runs.len()).unwrap_or(u32::MAX));
        request.before_id = page.next_before_id;
        runs.extend(page.runs);

        if !page.warning.is_empty() {
            note(format!("warning: {}", page.warning));
        }
        if request.limit == 0 || request.before_id == 0 {
            break;
        }
    }

    let output = args.client.output();
    let has_more = request.before_id != 0;
    if output.json {
        return output.json(
            &json!({ "runs": runs.iter().map(to_json).collect::<Vec<_>>(), "more": has_more }),
            JsonLayout::Document,
        );
    }

    if runs.is_empty() {
        return output.line("no runs were found");
    }
    for run in &mut runs {
        count_rows_so_far(&client, run).await;
    }
    output.table(&table(&runs))?;
    if has_more {
        note("there are older runs; raise --limit, or narrow the search");
    }
    Ok(())
}

/// Updates the rows of a run in progress, whose record gets their number only at intervals. If they
/// cannot be counted, that number stays.
pub(super) async fn count_rows_so_far(client: &Client, run: &mut v1::RunRecord) {
    if run.state != "running" {
        return;
    }

    let request = v1::ReadRunRowsRequest {
        run: run.id,
        limit: Some(0),
        ..Default::default()
    };
    let call = async |channel, _| data::service(channel).read_run_rows(request.clone()).await;
    if let Ok(page) = client.call(Retry::Idempotent, call).await {
        run.rows = run.rows.max(page.into_inner().row_count);
    }
}

fn table(runs: &[v1::RunRecord]) -> Vec<Vec<String>> {
    let has_warnings = runs.iter().any(|run| !run.warning.is_empty());

    let cells = |run: &v1::RunRecord| {
        let id = run.id.to_string();
        let rows = run.rows.to_string();
        let mut cells = row([
            &id,
            &state(run),
            &program(run),
            &run.label,
            &run.user,
            &display_time(run.requested_unix_ns),
            &rows,
            &parameters(run),
        ]);
        if has_warnings {
            cells.push(run.warning.clone());
        }
        cells
    };

    let mut header = row([
        "ID",
        "STATE",
        "PROGRAM",
        "LABEL",
        "USER",
        "REQUESTED",
        "ROWS",
        "PARAMETERS",
    ]);
    if has_warnings {
        header.push("WARNING".to_owned());
    }

    std::iter::once(header)
        .chain(runs.iter().map(cells))
        .collect()
}

fn display_time(unix_ns: i64) -> String {
    terminal::time(&value::time(Timestamp(unix_ns)))
}

fn decode(value: Option<&v1::Value>) -> Option<Value> {
    Value::try_from(value?.clone()).ok()
}

/// Describes the state, with the place in the queue.
pub(super) fn state(run: &v1::RunRecord) -> String {
    match (run.position, run.pause_cause.is_empty()) {
        (0, _) if !run.paused_because.is_empty() => "paused".to_owned(),
        (0, _) if !run.waiting_for.is_empty() => "waiting for an output".to_owned(),
        (0, _) => run.state.clone(),
        (position, true) => format!("queued at position {position}"),
        (position, false) => format!("queued at position {position} (paused)"),
    }
}

fn program(run: &v1::RunRecord) -> String {
    if run.program.is_empty() {
        "-".to_owned()
    } else {
        format!("{}/{}", run.segment, run.program)
    }
}

fn parameters(run: &v1::RunRecord) -> String {
    let describe = |parameter: &v1::RunParameter| {
        let value = value::to_text(decode(parameter.value.as_ref()).as_ref());
        format!("{}={value} {}", parameter.name, parameter.unit)
            .trim_end()
            .to_owned()
    };
    run.parameters
        .iter()
        .map(describe)
        .collect::<Vec<String>>()
        .join(", ")
}

/// Returns a record as JSON. Its keys are stable.
pub(super) fn to_json(run: &v1::RunRecord) -> serde_json::Value {
    let time = |unix_ns: i64| value::time(Timestamp(unix_ns));
    let values = run.parameters.iter().map(|found| {
        (
            found.name.clone(),
            value::to_json(decode(found.value.as_ref()).as_ref()),
        )
    });
    let units = run
        .parameters
        .iter()
        .map(|found| (found.name.clone(), json!(found.unit)));
    json!({
        "id": run.id,
        "program": run.program,
        "segment": run.segment,
        "label": run.label,
        "parameters": values.collect::<serde_json::Map<_, _>>(),
        "units": units.collect::<serde_json::Map<_, _>>(),
        "user": run.user,
        "reason": run.reason,
        "code": run.code,
        "state": run.state,
        "message": run.message,
        "warning": run.warning,
        "requested": time(run.requested_unix_ns),
        "started": run.started_unix_ns.map(time),
        "ended": run.ended_unix_ns.map(time),
        "rows": run.rows,
        "position": run.position,
        "pause_cause": run.pause_cause,
        "paused_because": run.paused_because,
        "waiting_for": run.waiting_for,
        "changes": run.changes.iter().map(change_to_json).collect::<Vec<_>>(),
    })
}

fn change_to_json(change: &v1::RunChange) -> serde_json::Value {
    json!({
        "time": value::time(Timestamp(change.time_unix_ns)),
        "user": change.user,
        "reason": change.reason,
        "parameter": change.parameter,
        "before": change.before,
        "after": change.after,
    })
}

fn describe_change(change: &v1::RunChange) -> String {
    let or = |text: &str, fallback: &str| if text.is_empty() { fallback } else { text }.to_owned();
    let separator = if change.reason.is_empty() { "" } else { ": " };

    format!(
        "{}  {}: {} -> {}, by {}{separator}{}",
        display_time(change.time_unix_ns),
        or(&change.parameter, "label"),
        or(&change.before, "default"),
        change.after,
        change.user,
        change.reason
    )
}

pub(super) fn show(args: &ClientArgs, run: &v1::RunRecord) -> Result<(), CliError> {
    let output = args.output();
    if output.json {
        return output.json(&to_json(run), JsonLayout::Document);
    }

    // Both have the counts of empty cells and unsettled rows.
    let warning = if run.warning == run.message {
        String::new()
    } else {
        run.warning.clone()
    };
    // The hash of the program's code is for scripts.
    let code = if output.is_interactive() {
        String::new()
    } else {
        run.code.clone()
    };
    let fields = [
        ("run", run.id.to_string()),
        ("label", run.label.clone()),
        ("program", program(run)),
        ("state", state(run)),
        ("paused", run.pause_cause.clone()),
        ("paused", run.paused_because.clone()),
        ("waits for", run.waiting_for.clone()),
        ("message", run.message.clone()),
        ("warning", warning),
        ("parameters", parameters(run)),
        ("user", run.user.clone()),
        ("reason", run.reason.clone()),
        ("code", code),
        ("requested", display_time(run.requested_unix_ns)),
        (
            "started",
            run.started_unix_ns.map(display_time).unwrap_or_default(),
        ),
        (
            "ended",
            run.ended_unix_ns.map(display_time).unwrap_or_default(),
        ),
        ("rows", run.rows.to_string()),
    ];

    let changes = run.changes.iter();
    output.table(
        &fields
            .into_iter()
            .chain(changes.map(|change| ("edited", describe_change(change))))
            .filter(|(_, text)| !text.is_empty())
            .map(|(name, text)| row([name, &text]))
            .collect::<Vec<_>>(),
    )
}

pub(super) async fn queues(args: QueueArgs) -> Result<(), CliError> {
    let programs = fetch_programs(
        &Client::new(&args.client)?,
        args.program.unwrap_or_default(),
    )
    .await?;

    let output = args.client.output();
    if output.json {
        return output.json(
            &json!({ "programs": programs.iter().map(program_to_json).collect::<Vec<_>>() }),
            JsonLayout::Document,
        );
    }
    if programs.is_empty() {
        return output.line("the site has no programs");
    }

    for info in programs {
        output.line(format!("{}/{}", info.segment, info.program))?;
        for parameter in &info.parameters {
            let default = value::to_text(decode(parameter.default_value.as_ref()).as_ref());
            let limits = parameter
                .min
                .zip(parameter.max)
                .map(|(min, max)| format!("({min} to {max})"))
                .unwrap_or_default();
            let choices = parameter.choices.join("|");
            let parts = [
                default.as_str(),
                &parameter.unit,
                &limits,
                &choices,
                &parameter.description,
            ];
            output.line(format!(
                "  {}={}",
                parameter.name,
                parts
                    .into_iter()
                    .filter(|part| !part.is_empty())
                    .collect::<Vec<_>>()
                    .join(" ")
            ))?;
        }

        if !info.problem.is_empty() {
            output.line(format!("  {}", info.problem))?;
        }
        if !info.pause_cause.is_empty() {
            output.line(format!("  the queue is paused: {}", info.pause_cause))?;
        }

        let runs: Vec<v1::RunRecord> = info.current.into_iter().chain(info.queue).collect();
        if runs.is_empty() {
            output.line("  no run is in progress or queued")?
        } else {
            output.table(&table(&runs))?
        }
    }

    Ok(())
}

/// Returns a program as JSON. Its keys are stable.
fn program_to_json(info: &v1::ProgramInfo) -> serde_json::Value {
    let parameter_to_json = |parameter: &v1::ProgramParameter| {
        json!({
            "name": parameter.name,
            "type": parameter.r#type,
            "unit": parameter.unit,
            "min": parameter.min,
            "max": parameter.max,
            "choices": parameter.choices,
            "default": value::to_json(decode(parameter.default_value.as_ref()).as_ref()),
            "description": parameter.description,
        })
    };

    json!({
        "program": info.program,
        "segment": info.segment,
        "parameters": info.parameters.iter().map(parameter_to_json).collect::<Vec<_>>(),
        "current": info.current.as_ref().map(to_json),
        "queue": info.queue.iter().map(to_json).collect::<Vec<_>>(),
        "pause_cause": info.pause_cause,
        "problem": info.problem,
    })
}
