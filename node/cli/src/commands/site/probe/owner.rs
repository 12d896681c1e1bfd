//! Probes a configured device through the node that owns it, because a second connection could
//! disconnect that node.

use super::{ProbeArgs, ProbeRequest, ProbeResponse, usage_error};
use crate::client::failure::{Failure, FailureKind};
use crate::client::{Client, ENDPOINT_DEFAULT, Retry};
use crate::error::CliError;
use crate::output::note;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::device_service_client::DeviceServiceClient;

/// A connection to a configured device through its owner.
pub(super) struct OwnerConnection<'a> {
    args: &'a ProbeArgs,
    client: Client,
}

impl<'a> OwnerConnection<'a> {
    /// Looks up the address in the site. Returns `None` if no device is configured there. Also
    /// returns `None` if there is no site yet, meaning that no node was specified and none runs on
    /// this host.
    ///
    /// # Errors
    /// Fails if the site does not respond, or if the device is configured and cannot be probed with
    /// these options.
    pub(super) async fn find(args: &'a ProbeArgs) -> Result<Option<Self>, CliError> {
        if args.direct {
            return Ok(None);
        }

        let connection = Self {
            args,
            client: Client::new(&args.client)?,
        };
        let address = &args.address.host_port;
        let v1::ProbeDeviceResponse {
            device,
            driver,
            owner,
            ..
        } = match connection.call("", Retry::Idempotent).await {
            Ok(found) if found.device.is_empty() => return Ok(None),
            Ok(found) => found,
            Err(failure)
                if failure.kind == FailureKind::Unreachable
                    && args.client.endpoint == [ENDPOINT_DEFAULT] =>
            {
                note(
                    "no node runs on this host, so the device is probed directly; if a site controls it, specify a node with --endpoint",
                );
                return Ok(None);
            }
            Err(failure) => {
                let message = format!(
                    "cannot determine whether {address} is a configured device: {}",
                    failure.error.message
                );
                return Err(CliError::failed_with(
                    ErrorCode::NodeUnreachable,
                    message,
                    "specify another node, or pass --direct",
                ));
            }
        };

        if driver != args.address.driver.as_str() {
            return Err(usage_error(
                format!("{address} is configured as {device}, with the driver {driver}"),
                &format!("use {driver}://{address}"),
            ));
        }
        if args.limits {
            let message = format!(
                "{address} is configured as {device}, and --limits would disturb its owner"
            );
            return Err(usage_error(
                message,
                "remove the device from the site configuration during the test",
            ));
        }

        note(format!(
            "{address} is configured as {device}: probing through its owner {owner}"
        ));
        Ok(Some(connection))
    }

    /// Sends one request through the owner.
    pub(super) async fn send(&self, request: ProbeRequest<'_>) -> Result<ProbeResponse, CliError> {
        let request = match request {
            ProbeRequest::Registers(span) => format!("{}+{}", span.first, span.count),
            ProbeRequest::Line(line) => line.to_owned(),
        };

        // Send it at most once. Otherwise, a slow device would cause the request to go to every
        // node.
        match self.call(&request, Retry::AtMostOnce).await {
            Ok(response) => Ok(Ok(response.answers)),
            Err(failure) if failure.error.code == ErrorCode::DeviceRefused.to_string() => {
                Ok(Err(failure.error.message))
            }
            Err(failure) => Err(failure.into()),
        }
    }

    async fn call(&self, question: &str, retry: Retry) -> Result<v1::ProbeDeviceResponse, Failure> {
        let address = self.args.address.host_port.clone();
        let unit = self.args.unit.map(u32::from);
        let request = v1::ProbeDeviceRequest {
            address,
            unit,
            question: question.to_owned(),
            passed_on: false,
        };

        self.client
            .call(retry, async |channel, _| {
                Ok(DeviceServiceClient::new(channel)
                    .probe_device(request.clone())
                    .await?
                    .into_inner())
            })
            .await
    }
}
