//! Finds the alarm that a user has named.
//!
//! A name is an alarm's path, or any consecutive parts of it that only one alarm has, such as
//! `flow/low`. It may end with the `#occurrence` that the list shows.

use crate::client::Client;
use crate::error::CliError;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;

/// The parts of the path of a tag's alarm. Such a name needs no search.
const TAG_ALARM_PARTS: usize = 4;
/// How many alarms an error names. More would not fit on three lines.
const LISTED_MAX: usize = 6;

/// Splits a name into the alarm and its occurrence, if it has one.
pub(super) fn split(text: &str) -> Result<(&str, Option<u64>), CliError> {
    let Some((alarm, occurrence)) = text.rsplit_once('#') else {
        return Ok((text, None));
    };
    let occurrence = occurrence.parse::<u64>().map_err(|_| {
        CliError::usage(
            ErrorCode::BadRequest,
            format!("{text:?} has no occurrence number after its #"),
            "leave out the #, or copy the name from `labkeeper alarms`",
        )
    })?;
    Ok((alarm, Some(occurrence)))
}

/// Returns the path of the named alarm. A name that matches none is returned as it is, so that the
/// node decides about it.
pub(super) async fn resolve(client: &Client, text: &str) -> Result<String, CliError> {
    let (name, _) = split(text)?;
    if name.split('/').count() >= TAG_ALARM_PARTS {
        return Ok(name.to_owned());
    }

    let alarms = fetch_all(client).await?;
    let found = only(name, &matching(name, &alarms))?;
    Ok(found.map_or(name, |alarm| alarm.alarm.as_str()).to_owned())
}

pub(super) async fn fetch_all(client: &Client) -> Result<Vec<v1::AlarmStatus>, CliError> {
    let request = v1::ListAlarmsRequest {
        all: true,
        ..Default::default()
    };
    Ok(super::fetch(client, request).await?.alarms)
}

/// Returns the alarm with this path, or else the alarms whose paths have these parts.
pub(super) fn matching<'a>(name: &str, alarms: &'a [v1::AlarmStatus]) -> Vec<&'a v1::AlarmStatus> {
    if let Some(exact) = alarms.iter().find(|alarm| alarm.alarm == name) {
        return vec![exact];
    }
    let parts = format!("/{name}/");
    alarms
        .iter()
        .filter(|alarm| format!("/{}/", alarm.alarm).contains(&parts))
        .collect()
}

/// Returns the only one of `found`, and fails if there are several.
pub(super) fn only<'a>(
    name: &str,
    found: &[&'a v1::AlarmStatus],
) -> Result<Option<&'a v1::AlarmStatus>, CliError> {
    if found.len() <= 1 {
        return Ok(found.first().copied());
    }

    let mut paths: Vec<&str> = found.iter().map(|alarm| alarm.alarm.as_str()).collect();
    if paths.len() > LISTED_MAX {
        paths.truncate(LISTED_MAX);
        paths.push("and more");
    }
    Err(CliError::usage(
        ErrorCode::BadRequest,
        format!(
            "{name:?} matches {} alarms: {}",
            found.len(),
            paths.join(", ")
        ),
        "name one of them",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn occurrence_is_optional_but_must_be_a_number() {
        assert_eq!(split("a/b/t/high#12"), Ok(("a/b/t/high", Some(12))));
        assert_eq!(split("a/b/t/high"), Ok(("a/b/t/high", None)));
        for bad in ["a/b/t/high#", "a/b/t/high#x", "#"] {
            assert!(split(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn short_name_must_match_whole_parts_of_one_alarm() {
        let paths = ["a/b/flow/low", "a/b/overflow/low", "x/y", "x/y/z"];
        let alarms = paths.map(|path| v1::AlarmStatus {
            alarm: path.into(),
            ..Default::default()
        });
        let find = |name: &str| {
            let found = only(name, &matching(name, &alarms));
            found.map(|alarm| alarm.map(|alarm| alarm.alarm.clone()))
        };

        assert_eq!(find("flow/low"), Ok(Some("a/b/flow/low".into())));
        assert_eq!(find("flow"), Ok(Some("a/b/flow/low".into())));
        assert_eq!(find("x/y"), Ok(Some("x/y".into())));
        assert_eq!(find("flo"), Ok(None));
        let error = find("low").expect_err("two alarms").to_string();
        assert!(error.contains("a/b/flow/low, a/b/overflow/low"), "{error}");
    }
}
