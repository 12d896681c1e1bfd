//! The option `--zone`: selects the time zone of times without an offset. The default is UTC,
//! because scripts rely on it.

use super::time_arg::TimeArg;
use crate::client::{Client, ClientArgs, RESPONSE_BYTES_MAX, Retry};
use crate::error::CliError;
use crate::output::note;
use jiff::tz::TimeZone;
use labkeeper_config::Zone;
use labkeeper_host::clock;
use labkeeper_model::ErrorCode;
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
    /// Time zone of times without an offset: site, Europe/Berlin or +01:00 [default: UTC]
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
        let (now, mut converted) = (clock::now(), [None; N]);
        for (unix_ms, time) in converted.iter_mut().zip(times) {
            *unix_ms = time.map(|time| time.unix_ms(now, &zone)).transpose()?;
        }
        Ok(converted)
    }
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
