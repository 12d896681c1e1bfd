//! `labkeeper tags` and `labkeeper device ls`: list what the site has, from its configuration.

use super::get::check_selectors;
use super::program_tags;
use crate::client::ClientArgs;
use crate::commands::site::fetch_config;
use crate::error::CliError;
use crate::output::{JsonLayout, row, value};
use labkeeper_model::site::{SiteSpec, TagSpec};
use labkeeper_model::{ErrorCode, Selector, TagPath};
use serde_json::json;

/// List the tags, with their units and limits
///
/// A reading can only be read. Change a setpoint with `labkeeper set`, and call an action with
/// `labkeeper call`.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct TagsArgs {
    #[command(subcommand)]
    command: Option<TagsCommand>,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, clap::Subcommand)]
enum TagsCommand {
    /// List the tags
    Ls(ListArgs),
}

#[derive(Debug, clap::Args)]
struct ListArgs {
    /// Globs over segment/device/tag, or words to find in the names [default: all tags]
    #[arg(value_name = "GLOB")]
    patterns: Vec<String>,
    /// On a terminal, also list the tags in which programs keep their state
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    client: ClientArgs,
}

async fn fetch_site(client: &ClientArgs) -> Result<SiteSpec, CliError> {
    let (_, site) = fetch_config(client).await?;
    site.ok_or_else(|| {
        CliError::failed_with(
            ErrorCode::UnknownTag,
            "the site has no configuration yet",
            "add devices in the web UI, or with `labkeeper site apply`",
        )
    })
}

/// Runs `tags`.
pub(crate) async fn tags(args: TagsArgs) -> Result<(), CliError> {
    let args = match args.command {
        Some(TagsCommand::Ls(args)) => args,
        None => args.list,
    };
    check_selectors(&args.patterns)?;
    let output = args.client.output();

    let site = fetch_site(&args.client).await?;
    let mut tags: Vec<(TagPath, &TagSpec)> = site
        .tags()
        .filter(|(path, _, _)| is_selected(path, &args.patterns))
        .map(|(path, _, spec)| (path, spec))
        .collect();
    tags.sort_by(|a, b| a.0.as_str().cmp(b.0.as_str()));
    if tags.is_empty() && !args.patterns.is_empty() {
        let message = format!("no tag matches {}", args.patterns.join(" "));
        return Err(CliError::failed(ErrorCode::UnknownTag, message));
    }

    if output.json {
        let documents: Vec<_> = tags
            .iter()
            .map(|(path, spec)| to_json(path, spec))
            .collect();
        return output.json(&documents, JsonLayout::Document);
    }

    let mut hidden = 0;
    if output.is_interactive() && !args.all {
        hidden = program_tags::hide(&mut tags, &args.patterns, |(path, _)| path.as_str());
    }
    let mut table = vec![row(["TAG", "KIND", "UNIT", "LIMITS", "DESCRIPTION"])];
    table.extend(tags.iter().map(|(path, spec)| cells(path, spec)));
    output.table(&table)?;
    program_tags::note_hidden(hidden);
    Ok(())
}

fn is_selected(path: &TagPath, patterns: &[String]) -> bool {
    let is_match = |pattern: &String| {
        path.as_str().contains(&pattern.to_lowercase())
            || Selector::parse(pattern).is_ok_and(|glob| glob.matches(path))
    };
    patterns.is_empty() || patterns.iter().any(is_match)
}

fn kind(spec: &TagSpec) -> &'static str {
    if spec.action.is_some() {
        "action"
    } else if spec.access.is_writable() {
        "setpoint"
    } else {
        "reading"
    }
}

fn cells(path: &TagPath, spec: &TagSpec) -> Vec<String> {
    let number = |number: f64| value::number_to_text(number, 0.0);
    let limits = spec.limits.as_ref().map_or_else(String::new, |limits| {
        format!("{} to {}", number(limits.min), number(limits.max))
    });
    let description = spec.description.lines().next();

    row([
        path.as_str(),
        kind(spec),
        &spec.unit,
        &limits,
        description.unwrap_or(&spec.display.title),
    ])
}

/// Returns a tag as JSON. Its keys are stable.
fn to_json(path: &TagPath, spec: &TagSpec) -> serde_json::Value {
    json!({
        "tag": path.as_str(),
        "kind": kind(spec),
        "unit": spec.unit,
        "min": spec.limits.as_ref().map(|limits| limits.min),
        "max": spec.limits.as_ref().map(|limits| limits.max),
        "title": spec.display.title,
        "description": spec.description,
    })
}

/// Runs `device ls`. The keys of its JSON are stable.
pub(crate) async fn devices(client: &ClientArgs) -> Result<(), CliError> {
    let site = fetch_site(client).await?;

    let mut table = vec![row(["DEVICE", "DRIVER", "TAGS", "DESCRIPTION"])];
    let mut documents = vec![];
    for (name, device) in &site.devices {
        let path = format!("{}/{name}", device.segment);
        let tag_count = device.tags.len();
        documents.push(json!({
            "device": path,
            "driver": device.driver.as_str(),
            "tag_count": tag_count,
            "description": device.description,
        }));
        table.push(row([
            &path,
            device.driver.as_str(),
            &tag_count.to_string(),
            device.description.lines().next().unwrap_or_default(),
        ]));
    }

    let output = client.output();
    if output.json {
        return output.json(&documents, JsonLayout::Document);
    }
    table[1..].sort();
    output.table(&table)
}
