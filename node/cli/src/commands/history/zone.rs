//! The option `--zone`: selects the time zone of times without an offset. The default for a date
//! is UTC, because scripts rely on it. For `18:00` or `yesterday`, it is this computer's zone.

use super::time_arg::TimeArg;
use crate::client::{Client, ClientArgs, RESPONSE_BYTES_MAX, Retry};
use crate::error::CliError;
use crate::output::note;
use crate::output::terminal;
use jiff::tz::TimeZone;
use labkeeper_config::Zone;
use labkeeper_host::clock;
use labkeeper_model::{ErrorCode, Timestamp};
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use std::str::FromStr;

/// The value of `--zone`.
#[derive(Clone, Debug)]
pub(super) enum ZoneChoice {
    Site,
    Named(Zone),
}

impl FromStr for ZoneChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "site" {
            Ok(Self::Site)
        } else {
            text.parse().map(Self::Named)
        }
    }
}

impl ZoneChoice {
    pub(super) async fn resolve(&self, client: &ClientArgs) -> Result<Zone, CliError> {
        if let Self::Named(zone) = self {
            return Ok(zone.clone());
        }

        let name = site_zone(client).await?;
        name.parse().map_err(|_| {
            let message = format!("this computer does not know the site's time zone {name}");
            CliError::usage(
                ErrorCode::BadRequest,
                message,
                "install the package tzdata, or pass an offset such as --zone +01:00",
            )
        })
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct ZoneArgs {
    /// Time zone of times without an offset: site, Europe/Berlin or +01:00 [default: UTC for
    /// a date, and this computer's zone for 18:00 or yesterday]
    #[arg(
        long,
        env = "LABKEEPER_ZONE",
        value_name = "ZONE",
        allow_hyphen_values = true
    )]
    zone: Option<ZoneChoice>,
}

impl ZoneArgs {
    /// Returns the selected zone, or UTC if the result does not depend on one. Prints a note if the
    /// default is not the site's zone.
    pub(super) async fn select(
        &self,
        client: &ClientArgs,
        is_needed: bool,
    ) -> Result<TimeZone, CliError> {
        if let Some(ZoneChoice::Named(zone)) = &self.zone {
            terminal::set_zone(zone.0.clone());
        }
        if !is_needed {
            return Ok(TimeZone::UTC);
        }
        if let Some(choice) = &self.zone {
            return Ok(choice.resolve(client).await?.0);
        }

        // The command's own request reports a node that does not respond.
        if let Some(name) = site_zone(client)
            .await
            .ok()
            .filter(|name| !name.ends_with("UTC"))
        {
            note(format!(
                "days and times without an offset are in UTC, but the site uses {name}; choose with --zone site or --zone UTC"
            ));
        }
        Ok(TimeZone::UTC)
    }

    /// Converts all time arguments of a command to Unix milliseconds.
    pub(crate) async fn unix_ms<const N: usize>(
        &self,
        client: &ClientArgs,
        times: [Option<TimeArg>; N],
    ) -> Result<[Option<i64>; N], CliError> {
        let is_needed = times.into_iter().flatten().any(TimeArg::is_local);
        let zone = self.select(client, is_needed).await?;
        self.unix_ms_with(client, times, &zone).await
    }

    /// As [`Self::unix_ms`], with the zone that [`Self::select`] has returned.
    pub(super) async fn unix_ms_with<const N: usize>(
        &self,
        client: &ClientArgs,
        times: [Option<TimeArg>; N],
        date_zone: &TimeZone,
    ) -> Result<[Option<i64>; N], CliError> {
        let has_time_of_day = times.into_iter().flatten().any(TimeArg::is_time_of_day);
        let user_zone = match &self.zone {
            _ if !has_time_of_day => TimeZone::UTC,
            Some(choice) => choice.resolve(client).await?.0,
            None => computer_zone()?,
        };
        convert(times, clock::now(), date_zone, &user_zone)
    }
}

/// Converts a single time, or the start and the end of a range.
fn convert<const N: usize>(
    times: [Option<TimeArg>; N],
    now: Timestamp,
    date_zone: &TimeZone,
    user_zone: &TimeZone,
) -> Result<[Option<i64>; N], CliError> {
    let mut converted = [None; N];
    let mut start_ms = None;

    for (slot, time) in converted.iter_mut().zip(times) {
        let Some(time) = time else {
            continue;
        };
        let zone = if time.is_time_of_day() {
            user_zone
        } else {
            date_zone
        };
        let mut unix_ms = time.unix_ms(now, zone)?;

        // At 18:30, `--from 18:00 --to 19:00` must not end yesterday.
        if let TimeArg::OfDay(end) = time
            && !end.has_day()
            && start_ms.is_some_and(|start_ms| unix_ms < start_ms)
        {
            unix_ms = TimeArg::OfDay(end.today()).unix_ms(now, zone)?;
        }
        *slot = Some(unix_ms);
        start_ms = Some(unix_ms);
    }
    Ok(converted)
}

/// Returns the zone that `date` uses: that of `TZ`, or else of /etc/localtime, or else UTC.
fn computer_zone() -> Result<TimeZone, CliError> {
    let from_file = |path: &str| TimeZone::tzif("local", &std::fs::read(path).ok()?).ok();
    let Ok(variable) = std::env::var("TZ") else {
        return Ok(from_file("/etc/localtime").unwrap_or(TimeZone::UTC));
    };

    let name = variable.trim_start_matches(':');
    let zone = match name {
        "" | "UTC" => Some(TimeZone::UTC),
        _ if name.starts_with('/') => from_file(name),
        _ => TimeZone::get(name).or_else(|_| TimeZone::posix(name)).ok(),
    };
    zone.ok_or_else(|| {
        CliError::usage(
            ErrorCode::BadRequest,
            format!("this computer does not know the time zone TZ={variable}"),
            "pass a zone, such as --zone site or --zone +01:00",
        )
    })
}

/// Returns the name of the site's time zone.
async fn site_zone(client: &ClientArgs) -> Result<String, CliError> {
    let call = async |channel, _| {
        let mut service =
            ClusterServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
        service
            .get_cluster_status(v1::GetClusterStatusRequest::default())
            .await
            .map(tonic::Response::into_inner)
    };

    let name = Client::new(client)?
        .call(Retry::Idempotent, call)
        .await?
        .timezone;
    Ok(if name.is_empty() {
        "UTC".to_owned()
    } else {
        name
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_of_day_is_in_the_users_zone_and_a_date_is_not() {
        // It is 13:00 in Berlin.
        let now = Timestamp::from_millis(1_772_366_400_000);
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        let range = |texts: [&str; 2]| {
            let times = texts.map(|text| text.parse::<TimeArg>().ok());
            let converted = convert(times, now, &TimeZone::UTC, &berlin).expect("a range");
            converted.map(|time| super::super::time(time.expect("a time")))
        };

        assert_eq!(
            range(["18:00", "12:30"]),
            ["2026-02-28T17:00:00Z", "2026-03-01T11:30:00Z"]
        );
        assert_eq!(
            range(["2026-02-01", "today"]),
            ["2026-02-01T00:00:00Z", "2026-02-28T23:00:00Z"]
        );
        assert_eq!(
            range(["12:00", "14:00"]),
            ["2026-03-01T11:00:00Z", "2026-03-01T13:00:00Z"]
        );
    }
}
