//! `labkeeper site pull`: writes the changes that were made in the browser into a site file. Also
//! keeps an older file from undoing them.

use super::{RESPONSE_BYTES_MAX, fetch_version, load, plan_for_level};
use crate::atomic_file;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, note, value};
use labkeeper_config::{ConfigError, pull, read_text};
use labkeeper_machine::diff;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Name, Timestamp};
use labkeeper_proto::v1;
use labkeeper_proto::v1::site_edit_service_client::SiteEditServiceClient;
use serde::Serialize;
use std::path::{Path, PathBuf};
use tonic::Response;

/// Arguments of `pull`.
#[derive(Debug, clap::Args)]
pub(crate) struct PullArgs {
    /// Site file
    file: PathBuf,
    /// Make the file match the active configuration, which discards the file's changes that are not
    /// applied
    #[arg(long)]
    all: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// The result as JSON. Its keys are stable.
#[derive(Debug, Serialize)]
struct PullJson {
    /// The active version.
    version: u64,
    /// Null if nothing was written.
    written: Option<String>,
    changes: Vec<String>,
    /// The changes that applying the file would then make.
    unapplied: Vec<String>,
}

/// Runs the command.
///
/// # Errors
/// Fails if the file is invalid, no node responds, or the changes do not fit the file. The file is
/// then unchanged.
pub(super) async fn run(args: &PullArgs) -> Result<(), CliError> {
    let name = args.file.display().to_string();
    let text = read_text(&args.file, ErrorCode::SiteUnreadable)?;
    let own = load(&args.file)?.site;
    let (plan, _) = plan_for_level(&args.client, &mut own.clone()).await?;

    // A node that has no version yet returns no configuration.
    let (version, Some(mut active)) = fetch_version(&args.client, plan.base_version).await? else {
        return Err(CliError::failed_with(
            ErrorCode::BadRequest,
            "the site has no configuration yet",
            "run `labkeeper site apply FILE`",
        ));
    };

    let mut base = match plan.undone_edits.iter().map(|edit| edit.version).min() {
        _ if args.all => own.clone(),
        Some(oldest) => closest_version(&args.client, &own, oldest)
            .await?
            .unwrap_or_else(|| own.clone()),
        None => active.clone(),
    };

    let hidden = active.redacted_routes();
    keep_routes(&mut active, &own, &hidden);
    let hidden_before = base.redacted_routes();
    keep_routes(&mut base, &own, &[hidden_before, hidden.clone()].concat());
    for route in &hidden {
        note(format!(
            "notify.{route} is neither pulled nor compared, because reading its webhook needs the configure permission"
        ));
    }

    if active.has_redacted_watchdog() || base.has_redacted_watchdog() {
        active.watchdog.clone_from(&own.watchdog);
        base.watchdog.clone_from(&own.watchdog);
        note(
            "watchdog is neither pulled nor compared, because reading its URL needs the configure permission",
        );
    }

    let pulled = pull((&text, &name), &base, &active)?;
    let is_written = !args.dry_run && pulled.text != text;
    if is_written {
        let unwritable = |error: std::io::Error| {
            ConfigError::unreadable(ErrorCode::SiteUnreadable, &name, &error.to_string())
        };
        atomic_file::update(&args.file, pulled.text.as_bytes()).map_err(unwritable)?;
    }

    let changes = diff(&pulled.before, &pulled.after.site);
    let unapplied = diff(&active, &pulled.after.site);
    let output = args.client.output();
    if output.json {
        return output.json(
            &PullJson {
                version,
                written: is_written.then_some(name),
                changes,
                unapplied,
            },
            JsonLayout::Document,
        );
    }

    changes.iter().try_for_each(|change| output.line(change))?;
    let outcome = if is_written {
        format!("written to {name}")
    } else {
        "nothing was written".to_owned()
    };
    output.line(format!(
        "{} from version {version}; {outcome}",
        value::count(changes.len(), "change")
    ))?;

    if !unapplied.is_empty() {
        note(
            "the file still differs from the site; `site apply` would make these changes, and `site pull --all` discards them:",
        );
        unapplied
            .iter()
            .for_each(|change| note(format!("  {change}")));
    }
    Ok(())
}

/// Replaces these routes of a version with those of the file, so that a pull leaves them as they
/// are.
fn keep_routes(version: &mut SiteSpec, own: &SiteSpec, routes: &[Name]) {
    version.routes.retain(|name, _| !routes.contains(name));
    version.routes.extend(
        own.routes
            .iter()
            .filter(|(name, _)| routes.contains(name))
            .map(|(name, route)| (name.clone(), route.clone())),
    );
}

/// Returns the version before `undone` that differs least from the file. The file may also lack
/// earlier edits that it does not undo, because later ones have replaced them. The search ends at a
/// version that came from a file.
async fn closest_version(
    args: &ClientArgs,
    own: &SiteSpec,
    undone: u64,
) -> Result<Option<SiteSpec>, CliError> {
    let client = Client::new(args)?;
    let listed = client
        .call(Retry::Idempotent, async |channel, _| {
            let mut service =
                SiteEditServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
            service
                .list_site_versions(v1::ListSiteVersionsRequest {})
                .await
                .map(Response::into_inner)
        })
        .await?;

    let mut closest = None;
    let mut least = usize::MAX;
    for version in listed
        .versions
        .iter()
        .filter(|version| version.number < undone)
    {
        let Some(site) = fetch_version(args, version.number).await?.1 else {
            break;
        };
        let difference = diff(&site, own).len();
        if difference < least {
            closest = Some(site);
            least = difference;
        }
        if difference == 0 || !version.from_browser {
            break;
        }
    }

    Ok(closest)
}

/// Warns of each edit in the browser that a plan would undo.
pub(super) fn warn_of_undone_edits(plan: &v1::PlanSiteResponse) {
    for v1::UndoneEdit {
        change,
        version,
        actor,
        time_unix_ns,
    } in &plan.undone_edits
    {
        let time = value::to_milliseconds(&value::time(Timestamp(*time_unix_ns)));
        note(format!(
            "warning: this undoes an edit in the browser (version {version} by {actor}, {time}): {change}"
        ));
    }
}

/// Names the other users whose changes a plan would replace, unless they already have a warning.
pub(super) fn warn_of_replaced_edits(plan: &v1::PlanSiteResponse, own_name: &str) {
    for edit in &plan.replaced_edits {
        if edit.actor == own_name || plan.undone_edits.contains(edit) {
            continue;
        }

        let time = value::to_milliseconds(&value::time(Timestamp(edit.time_unix_ns)));
        note(format!(
            "note: this replaces a change by {} (version {}, {time}): {}",
            edit.actor, edit.version, edit.change
        ));
    }
}

/// Returns the refusal of a file that would undo edits in the browser.
pub(super) fn undo_refusal(plan: &v1::PlanSiteResponse, file: &Path) -> CliError {
    let message = format!(
        "{} would undo {} from the browser",
        file.display(),
        value::count(plan.undone_edits.len(), "change")
    );
    let remedy = format!(
        "run `labkeeper site pull {}` first, or pass --overwrite",
        file.display()
    );
    CliError::failed_with(ErrorCode::SiteConflict, message, &remedy)
}
