//! `labkeeper site`: validates a site configuration, shows what it would change, applies it, and
//! shows the active one.
//!
//! ```text
//! check, lint, schema, import: no cluster    export: file or cluster    plan: file and cluster    apply: plan, confirm, commit
//! ```

mod added_values;
pub(crate) mod csv;
pub(crate) mod driver;
pub(crate) mod json;
mod level;
pub(crate) mod lint;
pub(crate) mod notify;
pub(crate) mod probe;
pub(crate) mod profile;
mod pull;
mod variables;

use crate::client::failure::FailureKind;
use crate::client::{Client, ClientArgs, PAGE_SIZE, RESPONSE_BYTES_MAX, Retry};
use crate::commands::cluster::status::standbys;
use crate::error::CliError;
use crate::output::reading::bad_response;
use crate::output::{JsonLayout, Output, note, value};
use added_values::AddedValues;
use csv::{ExportArgs, ImportArgs};
use json::{ApplyJson, CheckJson, PlanJson, ShowJson};
use labkeeper_config::{Finding, Profile, SiteFile, site_schema, to_toml};
use labkeeper_model::ErrorCode;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::time::max_transfer_time;
use labkeeper_proto::convert::add_site_page;
use labkeeper_proto::v1;
use labkeeper_proto::v1::site_service_client::SiteServiceClient;
use prost::Message as _;
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::time::Duration;
use tonic::Response;

/// The subcommands of `site`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum SiteCommand {
    /// Validate a site file without contacting a node
    Check(CheckArgs),
    /// Review the alarms in a site file: priorities, guidance and deadbands
    Lint(CheckArgs),
    /// Print the JSON Schema of a site file, for completion and validation in an editor
    Schema,
    /// Show what applying a site file would change
    Plan(FileArgs),
    /// Show the changes of a site file and apply them
    Apply(ApplyArgs),
    /// Write the changes that were made in the browser into a site file, and keep its comments
    Pull(pull::PullArgs),
    /// Print the active site configuration as a site file
    Show(ClientArgs),
    /// Export alarms or tags to a CSV file
    Export(ExportArgs),
    /// Import alarms, tags or a register table from a CSV file, or the variables of an EPICS, OPC
    /// UA or SECoP server, into a site file
    Import(Box<ImportArgs>),
}

/// Arguments of `check` and `lint`.
#[derive(Debug, clap::Args)]
pub(crate) struct CheckArgs {
    /// Site file
    file: PathBuf,
    /// Print JSON with stable keys
    #[arg(long)]
    json: bool,
}

/// Arguments of the commands that need both a site file and a cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct FileArgs {
    /// Site file
    file: PathBuf,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `apply`.
#[derive(Debug, clap::Args)]
pub(crate) struct ApplyArgs {
    #[command(flatten)]
    file: FileArgs,
    /// Do not prompt for confirmation (without a terminal, there is never a prompt)
    #[arg(long)]
    yes: bool,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    /// Apply only if the active configuration still has this version, which `site show` prints
    #[arg(long, value_name = "VERSION")]
    base_version: Option<u64>,
    /// Apply the file even if it undoes changes that were made in the browser
    #[arg(long)]
    overwrite: bool,
    /// Apply the file even if a run that it stops has not finished its cleanup after a few seconds
    #[arg(long)]
    accept_loss: bool,
}

/// Runs the command.
pub(crate) async fn run(command: SiteCommand) -> Result<(), CliError> {
    match command {
        SiteCommand::Check(args) => check(&args),
        SiteCommand::Lint(args) => lint::run(&args.file, Output { json: args.json }),
        SiteCommand::Schema => Output { json: true }.json(&site_schema(), JsonLayout::Document),
        SiteCommand::Plan(args) => plan(&args).await,
        SiteCommand::Apply(args) => apply(args).await,
        SiteCommand::Pull(args) => pull::run(&args).await,
        SiteCommand::Show(args) => show(&args).await,
        SiteCommand::Export(args) => csv::run_export(&args).await,
        SiteCommand::Import(args) => csv::run_import(&args).await,
    }
}

/// Reads and validates a site file, including the checks that only the drivers can make.
pub(crate) fn load(path: &std::path::Path) -> Result<SiteFile, labkeeper_config::ConfigError> {
    let text = labkeeper_config::read_text(path, ErrorCode::SiteUnreadable)?;
    parse(&text, path)
}

fn parse(text: &str, path: &std::path::Path) -> Result<SiteFile, labkeeper_config::ConfigError> {
    let file = path.display().to_string();
    SiteFile::parse_with(text, &file, |site| {
        let mut problems = labkeeper_drivers::line::check(site);
        problems.extend(labkeeper_config::dead_input_warnings(
            site,
            labkeeper_drivers::ageing,
        ));
        problems
    })
}

/// Like [`load`]. Also returns a warning for each outdated copy of a built-in profile. A node cannot
/// find these, because it gets no profiles.
fn load_with_outdated_profiles(
    path: &std::path::Path,
) -> Result<(SiteFile, Vec<Finding>), labkeeper_config::ConfigError> {
    let text = labkeeper_config::read_text(path, ErrorCode::SiteUnreadable)?;
    let file = parse(&text, path)?;
    let outdated = Profile::outdated_copies(&text, &path.display().to_string());
    Ok((file, outdated))
}

fn warning_to_wire(warning: &Finding) -> v1::SiteProblem {
    v1::SiteProblem {
        is_error: false,
        path: warning.key.split('.').map(str::to_owned).collect(),
        what: warning.message.clone(),
        remedy: warning.remedy.clone(),
    }
}

fn check(args: &CheckArgs) -> Result<(), CliError> {
    let output = Output { json: args.json };
    let checked = load_with_outdated_profiles(&args.file).map(|(mut file, outdated)| {
        file.warnings.extend(outdated);
        file
    });

    if output.json {
        output.json(&CheckJson::new(&args.file, &checked), JsonLayout::Document)?;
    }
    let file = checked?;
    if output.json {
        return Ok(());
    }

    file.warnings
        .iter()
        .for_each(|warning| note(format!("warning: {warning}")));
    output.line(format!("{}: {}", args.file.display(), summary(&file.site)))
}

/// Summarizes a valid site configuration in one line.
fn summary(site: &SiteSpec) -> String {
    format!("{}; no errors", describe_size(site))
}

/// Counts the parts of a site: "1 segment, 2 devices, 6 tags".
pub(crate) fn describe_size(site: &SiteSpec) -> String {
    [
        value::count(site.segments.len(), "segment"),
        value::count(site.devices.len(), "device"),
        value::count(site.tags().count(), "tag"),
    ]
    .join(", ")
}

async fn plan(args: &FileArgs) -> Result<(), CliError> {
    let (mut file, outdated) = load_with_outdated_profiles(&args.file)?;
    let (mut plan, _) = plan_for_level(&args.client, &mut file.site).await?;
    plan.problems.extend(outdated.iter().map(warning_to_wire));

    let output = args.client.output();
    if output.json {
        return output.json(&PlanJson::from(plan), JsonLayout::Document);
    }

    // Scripts expect only the changes on standard output.
    for (segment, nodes) in &plan.standbys {
        note(format!(
            "standbys of {segment}: {}",
            standbys::describe(nodes)
        ));
    }
    print_plan(output, &plan, &file.site, &args.client.actor())
}

async fn apply(args: ApplyArgs) -> Result<(), CliError> {
    let (mut file, outdated) = load_with_outdated_profiles(&args.file.file)?;
    let output = args.file.client.output();
    let (mut plan, mut warnings) = plan_for_level(&args.file.client, &mut file.site).await?;
    plan.problems.extend(outdated.iter().map(warning_to_wire));
    warnings.extend(outdated.iter().map(warning_to_wire));

    if let Some(expected) = args
        .base_version
        .filter(|expected| *expected != plan.base_version)
    {
        let message = format!(
            "the site configuration has version {}, not {expected}",
            plan.base_version
        );
        return Err(CliError::failed_with(
            ErrorCode::SiteConflict,
            message,
            "repeat the change on the current configuration",
        ));
    }

    if !output.json {
        print_plan(output, &plan, &file.site, &args.file.client.actor())?;
    }
    if plan.base_version > 0 && plan.changes.is_empty() {
        let response = v1::ApplySiteResponse {
            version: plan.base_version,
            problems: warnings,
            ..v1::ApplySiteResponse::default()
        };
        return if output.json {
            output.json(&ApplyJson::new(plan, response), JsonLayout::Document)
        } else {
            Ok(())
        };
    }

    if !plan.undone_edits.is_empty() && !args.overwrite {
        return Err(pull::undo_refusal(&plan, &args.file.file));
    }
    let should_prompt = !args.yes && !output.json && std::io::stdin().is_terminal();
    if should_prompt && !crate::output::prompt::ask_yes_no("apply?")? {
        return output.line("nothing was applied");
    }
    if should_prompt {
        check_no_new_runs(&args.file.client, &file.site, &plan).await?;
    }

    let request = v1::ApplySiteRequest {
        site: Some((&file.site).into()),
        expected_version: Some(plan.base_version),
        actor: args.file.client.actor(),
        reason: args.reason,
        accept_loss: args.accept_loss,
    };
    let mut response = send_until_runs_have_ended(&args.file.client, request).await?;
    if args.accept_loss && !output.json {
        let unseen = |problem: &&v1::SiteProblem| !plan.problems.contains(problem);
        response
            .problems
            .iter()
            .filter(unseen)
            .for_each(note_problem);
    }

    response.problems.extend(warnings);
    let rejection = response.error.clone();
    let version = response.version;
    if output.json {
        output.json(&ApplyJson::new(plan, response), JsonLayout::Document)?;
    } else if rejection.is_none() {
        output.line(format!("applied as version {version}"))?;
    }
    rejection.map_or(Ok(()), |error| Err(CliError::from_wire(&error)))
}

/// Refuses to stop a run that has started while the user was reading the plan.
async fn check_no_new_runs(
    args: &ClientArgs,
    site: &SiteSpec,
    confirmed: &v1::PlanSiteResponse,
) -> Result<(), CliError> {
    for program in fetch_plan(args, site).await?.stopped_programs {
        if !confirmed.stopped_programs.contains(&program) {
            return Err(CliError::failed_with(
                ErrorCode::SiteConflict,
                format!(
                    "the change would now stop a run of {program}, which the plan did not show"
                ),
                "repeat the command, and read the new plan",
            ));
        }
    }
    Ok(())
}

/// Repeats the request while the runs that it has stopped are cleaning up. The node waits for them
/// during each request, so no pause is needed here.
async fn send_until_runs_have_ended(
    args: &ClientArgs,
    request: v1::ApplySiteRequest,
) -> Result<v1::ApplySiteResponse, CliError> {
    let mut shown = String::new();
    loop {
        let response = send(args, &request).await?;
        let Some(error) = &response.error else {
            return Ok(response);
        };
        if error.code != ErrorCode::RunStopping.to_string() {
            return Ok(response);
        }

        if error.message != shown {
            note(format!(
                "{}; Ctrl-C leaves the configuration unchanged",
                error.message
            ));
            shown.clone_from(&error.message);
        }
    }
}

async fn send(
    args: &ClientArgs,
    request: &v1::ApplySiteRequest,
) -> Result<v1::ApplySiteResponse, CliError> {
    /// Long enough for several elections, and for every node to store the configuration before it
    /// is committed.
    const TIMEOUT_MIN: Duration = Duration::from_secs(20);
    // The configuration is transferred three times: to the node, to the leader, and to the
    // followers.
    let timeout = args.timeout.max(TIMEOUT_MIN) + max_transfer_time(request.encoded_len()) * 3;
    let client = Client::with_endpoints(args.endpoint.clone(), timeout)?;
    // Do not retry after a broken connection: the retry could conflict with its own first attempt
    // and be rejected.
    let response = client
        .call(Retry::AtMostOnce, async |channel, _| {
            SiteServiceClient::new(channel)
                .apply_site(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await;

    match response {
        Err(failure) if failure.kind == FailureKind::InDoubt => {
            match applied_version(args, request).await {
                Some(version) => Ok(v1::ApplySiteResponse {
                    version,
                    ..Default::default()
                }),
                None => Err(failure.into()),
            }
        }
        response => Ok(response?),
    }
}

/// Checks whether a request with an unknown outcome was applied, and returns the resulting version.
/// The node that received the request may have crashed before responding.
async fn applied_version(args: &ClientArgs, request: &v1::ApplySiteRequest) -> Option<u64> {
    let sent = SiteSpec::try_from(request.site.clone()?).ok()?;
    let (version, site) = fetch_config(args).await.ok()?;
    (site? == sent && Some(version) > request.expected_version).then_some(version)
}

/// Adapts a configuration to the site's feature level, and plans it. Also returns the warnings of
/// that adaptation.
async fn plan_for_level(
    args: &ClientArgs,
    site: &mut SiteSpec,
) -> Result<(v1::PlanSiteResponse, Vec<v1::SiteProblem>), CliError> {
    let mut plan = fetch_plan(args, site).await?;

    let warnings = level::adapt(site, plan.level)?;
    if !warnings.is_empty() {
        plan = fetch_plan(args, site).await?;
        plan.problems.extend_from_slice(&warnings);
    }
    Ok((plan, warnings))
}

async fn fetch_plan(args: &ClientArgs, site: &SiteSpec) -> Result<v1::PlanSiteResponse, CliError> {
    let request = v1::PlanSiteRequest {
        site: Some(site.into()),
    };
    let client = Client::with_endpoints(
        args.endpoint.clone(),
        args.timeout + max_transfer_time(request.encoded_len()),
    )?;

    let response = client.call(Retry::Idempotent, async |channel, _| {
        let mut service =
            SiteServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
        service
            .plan_site(request.clone())
            .await
            .map(Response::into_inner)
    });
    Ok(response.await?)
}

fn note_problem(problem: &v1::SiteProblem) {
    let severity = if problem.is_error { "error" } else { "warning" };
    note(format!(
        "{severity}: {}: {}; {}",
        problem.path.join("."),
        problem.what,
        problem.remedy
    ));
}

fn print_plan(
    output: Output,
    plan: &v1::PlanSiteResponse,
    site: &SiteSpec,
    own_name: &str,
) -> Result<(), CliError> {
    plan.problems.iter().for_each(note_problem);
    pull::warn_of_undone_edits(plan);
    pull::warn_of_replaced_edits(plan, own_name);

    match plan.changes.len() {
        0 if plan.base_version > 0 => output.line(format!(
            "no changes: the file matches version {}",
            plan.base_version
        )),
        0 => output.line("this would apply an empty site configuration"),
        count => {
            print_changes(output, &plan.changes, site)?;
            for v1::FormulaPreview {
                tag,
                value,
                unit,
                note,
            } in &plan.formulas
            {
                let result = if value.is_empty() {
                    "no value yet".to_owned()
                } else {
                    format!("{value} {unit}")
                };
                let note = if note.is_empty() {
                    String::new()
                } else {
                    format!(" ({note})")
                };
                output.line(format!("computes {tag}: {}{note}", result.trim_end()))?;
            }

            for v1::Interruption {
                device,
                description,
            } in &plan.interruptions
            {
                output.line(format!("interrupts {device}: {description}"))?;
            }

            output.line(format!(
                "{} to version {}",
                value::count(count, "change"),
                plan.base_version
            ))
        }
    }
}

fn print_changes(output: Output, changes: &[String], site: &SiteSpec) -> Result<(), CliError> {
    // Scripts expect one line for each change.
    let added = if output.is_interactive() {
        AddedValues::of(site)
    } else {
        AddedValues::default()
    };

    for change in changes {
        output.line(change)?;
        for line in added.lines_after(change) {
            output.line(line)?;
        }
    }
    Ok(())
}

async fn show(args: &ClientArgs) -> Result<(), CliError> {
    let output = args.output();
    match fetch_config(args).await? {
        (version, site) if output.json => output.json(
            &ShowJson::new(version, site.as_ref())?,
            JsonLayout::Document,
        ),
        (version, Some(site)) => output.text(&format!("# version {version}\n\n{}", to_toml(&site))),
        (_, None) => output.line("# no site has been applied yet: run `labkeeper site apply FILE`"),
    }
}

/// Fetches the active site configuration and its version.
pub(crate) async fn fetch_config(args: &ClientArgs) -> Result<(u64, Option<SiteSpec>), CliError> {
    fetch_version(args, 0).await
}

/// Fetches one of the recent versions, or the active one for 0.
async fn fetch_version(
    args: &ClientArgs,
    version: u64,
) -> Result<(u64, Option<SiteSpec>), CliError> {
    let client = Client::new(args)?;
    let mut request = v1::GetSiteRequest {
        page_size: PAGE_SIZE,
        version,
        ..Default::default()
    };
    let mut site = None;

    loop {
        let response = client
            .call(Retry::Idempotent, async |channel, _| {
                let mut service =
                    SiteServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
                service
                    .get_site(request.clone())
                    .await
                    .map(Response::into_inner)
            })
            .await;
        let response = match response {
            // Another configuration was applied between two pages. Start again.
            Err(failure) if failure.code() == Some(ErrorCode::SiteConflict) => {
                request.page_token = String::new();
                site = None;
                continue;
            }
            response => response?,
        };

        if let Some(page) = response.site {
            add_site_page(site.get_or_insert_default(), page);
        }
        if response.next_page_token.is_empty() {
            let site = site
                .map(SiteSpec::try_from)
                .transpose()
                .map_err(|error| bad_response(&error))?;
            return Ok((response.version, site));
        }
        request.page_token = response.next_page_token;
    }
}
