//! Suggests the nearest existing tag when a command names an unknown one.

use super::get::fetch_wire;
use super::program_tags;
use crate::client::{Client, ClientArgs};
use crate::error::CliError;
use clap::{ArgMatches, FromArgMatches as _};
use labkeeper_model::ErrorCode;
use std::time::Duration;
use tokio::time::timeout;

/// How long the list of tags may take. It delays an error message, so a very large site gets no
/// suggestion.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// The minimum similarity, from 0 to 1. It allows one wrong character in four.
const SIMILARITY_MIN: f64 = 0.75;
/// How many equally near names are suggested. More would hide the error.
const SUGGESTED_MAX: usize = 4;
/// The verbs of `runs` that users type after `run`.
const VERBS_OF_RUNS: [&str; 6] = ["ls", "list", "start", "stop", "show", "queue"];

/// The tags that a command line names, and the site that it contacts.
#[derive(Debug)]
pub(crate) struct NamedTags {
    tags: Vec<String>,
    client: ClientArgs,
    /// Whether the command is `call` or `run`.
    is_call: bool,
}

impl NamedTags {
    /// Returns the tag arguments of the chosen command, if it has any.
    pub(crate) fn of(matches: &ArgMatches) -> Option<Self> {
        if let Some((name, command)) = matches.subcommand() {
            let is_call = matches!(name, "call" | "run");
            return Self::of(command).map(|named| Self { is_call, ..named });
        }

        let tags = ["tag", "tags", "selectors"]
            .into_iter()
            .find_map(|id| matches.try_get_many::<String>(id).ok().flatten())?
            .cloned()
            .collect();
        Some(Self {
            tags,
            client: ClientArgs::from_arg_matches(matches).ok()?,
            is_call: false,
        })
    }

    /// Adds the nearest tag to an error about an unknown one.
    pub(crate) async fn suggest(self, error: CliError) -> CliError {
        let Ok(client) = Client::new(&self.client) else {
            return error;
        };
        let Ok(Ok(readings)) =
            timeout(LIST_TIMEOUT, fetch_wire(&client, &["**".to_owned()], false)).await
        else {
            return error;
        };

        let known: Vec<&str> = readings
            .iter()
            .map(|reading| reading.tag.as_str())
            .collect();
        if self.is_call
            && let Some(error) = self
                .tags
                .first()
                .and_then(|typed| meant_for_runs(typed, &known))
        {
            return error;
        }

        let unknown = self
            .tags
            .iter()
            .filter(|tag| !known.contains(&tag.as_str()));
        let meant = unknown
            .map(|tag| nearest(tag, &known))
            .find(|names| !names.is_empty());
        match meant {
            Some(names) => error.with_hint(&format!("did you mean {}?", names.join(" or "))),
            None => error,
        }
    }
}

/// Returns the error for a `call` or a `run` that was given a program, or a verb of `runs`.
fn meant_for_runs(typed: &str, known: &[&str]) -> Option<CliError> {
    let programs = program_tags::programs(&known.iter().copied().collect());
    let program = programs
        .into_iter()
        .find(|program| ends_with_name(program, typed));

    let (message, remedy) = match program {
        Some(program) => (
            format!("{program} is a program, not an action"),
            format!("start it with `labkeeper runs start {program}`"),
        ),
        None if VERBS_OF_RUNS.contains(&typed) => (
            format!("this command calls an action, and {typed:?} is not one"),
            format!("for the runs of programs, use `labkeeper runs {typed}`"),
        ),
        None => return None,
    };
    Some(CliError::failed_with(
        ErrorCode::UnknownTag,
        message,
        &remedy,
    ))
}

fn ends_with_name(path: &str, name: &str) -> bool {
    format!("/{path}").ends_with(&format!("/{name}"))
}

/// Returns the most similar tags, or the device with this name. A name without its segment or
/// device is compared with the end of each path.
fn nearest<'a>(typed: &str, known: &[&'a str]) -> Vec<&'a str> {
    let typed = typed.to_lowercase();
    let mut devices = known
        .iter()
        .copied()
        .filter_map(|tag| Some(tag.rsplit_once('/')?.0));
    if let Some(device) = devices.find(|device| *device != typed && ends_with_name(device, &typed))
    {
        return vec![device];
    }

    let omitted = 3usize.saturating_sub(typed.split('/').count());
    let similarity = |tag: &str| {
        strsim::normalized_levenshtein(&typed, tag.splitn(omitted + 1, '/').last().unwrap_or(tag))
    };
    let best = known
        .iter()
        .copied()
        .map(&similarity)
        .fold(SIMILARITY_MIN, f64::max);
    known
        .iter()
        .copied()
        .filter(|tag| similarity(tag) >= best)
        .take(SUGGESTED_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typing_errors_and_short_names_lead_to_the_nearest_tag() {
        let known = [
            "cryo/chiller-1/flow",
            "cryo/chiller-1/outlet_temperature",
            "cryo/chiller-2/outlet_temperature",
        ];
        assert_eq!(
            nearest("cryo/chiller-2/outlet_temprature", &known),
            [known[2]]
        );
        assert_eq!(nearest("Chiller-1/Flow", &known), [known[0]]);
        assert_eq!(nearest("outlet_temperature", &known), [known[1], known[2]]);
        assert_eq!(nearest("chiller-2", &known), ["cryo/chiller-2"]);
        assert!(nearest("vacuum/stand-1/gauge", &known).is_empty());
    }

    #[test]
    fn call_of_a_program_points_to_runs_start() {
        let known = [
            "a/anneal/running",
            "a/anneal/progress",
            "a/anneal/step",
            "a/pump/start",
        ];
        let advice = |typed: &str| meant_for_runs(typed, &known).map(|error| error.to_string());

        for typed in ["anneal", "a/anneal"] {
            let text = advice(typed).expect(typed);
            assert!(text.ends_with("`labkeeper runs start a/anneal`"), "{text}");
        }
        assert!(advice("list").is_some_and(|text| text.ends_with("`labkeeper runs list`")));
        assert_eq!(advice("pump"), None);
    }
}
