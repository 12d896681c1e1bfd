//! Suggests the nearest existing tag when a command names an unknown one.

use super::get::fetch_wire;
use crate::client::{Client, ClientArgs};
use crate::error::CliError;
use clap::{ArgMatches, FromArgMatches as _};
use std::time::Duration;
use tokio::time::timeout;

/// How long the list of tags may take. It delays an error message, so a very large site gets no
/// suggestion.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// The minimum similarity, from 0 to 1. It allows one wrong character in four.
const SIMILARITY_MIN: f64 = 0.75;

/// The tags that a command line names, and the site that it contacts.
#[derive(Debug)]
pub(crate) struct NamedTags {
    tags: Vec<String>,
    client: ClientArgs,
}

impl NamedTags {
    /// Returns the tag arguments of the chosen command, if it has any.
    pub(crate) fn of(matches: &ArgMatches) -> Option<Self> {
        if let Some((_, command)) = matches.subcommand() {
            return Self::of(command);
        }
        let tags = ["tag", "tags", "selectors"]
            .into_iter()
            .find_map(|id| matches.try_get_many::<String>(id).ok().flatten())?
            .cloned()
            .collect();
        Some(Self {
            tags,
            client: ClientArgs::from_arg_matches(matches).ok()?,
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
        match self
            .tags
            .iter()
            .filter(|tag| !known.contains(&tag.as_str()))
            .find_map(|tag| nearest(tag, &known))
        {
            Some(tag) => error.with_hint(&format!("did you mean {tag}?")),
            None => error,
        }
    }
}

/// Returns the most similar tag. A name without its segment or device is compared with the end of
/// each path.
fn nearest<'a>(typed: &str, known: &[&'a str]) -> Option<&'a str> {
    let typed = typed.to_lowercase();
    let omitted = 3usize.saturating_sub(typed.split('/').count());
    let similarity = |tag: &str| {
        strsim::normalized_levenshtein(&typed, tag.splitn(omitted + 1, '/').last().unwrap_or(tag))
    };
    let similar = known
        .iter()
        .map(|tag| (similarity(tag), *tag))
        .filter(|(similarity, _)| *similarity >= SIMILARITY_MIN);
    similar
        .min_by(|a, b| b.0.total_cmp(&a.0))
        .map(|(_, tag)| tag)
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
            Some(known[2])
        );
        assert_eq!(nearest("Chiller-1/Flow", &known), Some(known[0]));
        assert_eq!(nearest("outlet_temperature", &known), Some(known[1]));
        assert_eq!(nearest("vacuum/stand-1/gauge", &known), None);
    }
}
