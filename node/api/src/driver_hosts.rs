//! `DriverHostService`: pairs driver hosts with the site, and sends code to them (ADR 0087).
//!
//! Codes and pairings are secrets of the site:
//!
//! | name | value |
//! |---|---|
//! | `host-code.HASH` | when the code expires, in milliseconds since 1970, and the host's address |
//! | `host.ADDRESS` | the site's half of the pairing |
//!
//! A code is used by removing its secret. The state machine removes a secret only once, so a code
//! pairs only one host.

use crate::auth::caller;
use crate::commit::{authorize_via_log, with_request_id};
use crate::device::refuse_in_rehearsal;
use crate::error::ApiError;
use crate::presets::try_catch_up;
use crate::services::Services;
use crate::timeouts::COMMIT_TIMEOUT;
use crate::wire::{key_error, propose_error};
use futures::stream::{self, BoxStream, StreamExt as _};
use labkeeper_field::driver_hosts::{
    DriverError, HostDeployment, HostLogin, HostPackage, HostProgress, PAIRING_CODE_PREFIX,
    PAIRING_PREFIX,
};
use labkeeper_keys::{Fingerprint, HostPairing, JoinCode};
use labkeeper_machine::access::{AccessOp, AuthenticatedCaller, Authentication};
use labkeeper_machine::cluster::keys::INVITE_LIFETIME_MAX;
use labkeeper_machine::{FeatureLevel, Machine, Operation, RequestOrigin};
use labkeeper_model::access::Permission;
use labkeeper_model::site::{DeviceSpec, Fencing, PythonOptions};
use labkeeper_model::{ErrorCode, NAME_LEN_MAX, Name};
use labkeeper_proto::convert::uuid_text;
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use std::time::Duration;
use tokio::time::Instant;

/// Creates a pairing code.
///
/// # Errors
/// Fails if the address is invalid, or if the site has no TLS between its nodes or is below feature
/// level 4.
pub async fn invite(
    services: &Services,
    request: v1::InviteHostRequest,
) -> Result<v1::InviteHostResponse, ApiError> {
    let cluster = &services.cluster;
    let address = &request.address;
    require_tls()?;

    let lifetime = if request.lasts_ms == 0 {
        INVITE_LIFETIME_MAX
    } else {
        Duration::from_millis(request.lasts_ms)
    };
    if pairing_name(address).is_none() || !labkeeper_config::is_host_port(address) {
        let message = format!(
            "address: write HOST:PORT, with at most {} characters",
            NAME_LEN_MAX - PAIRING_PREFIX.len()
        );
        return Err(ApiError::new(ErrorCode::BadRequest, message));
    }
    if lifetime > INVITE_LIFETIME_MAX {
        return Err(ApiError::new(
            ErrorCode::BadRequest,
            "a pairing code lasts at most an hour",
        ));
    }

    try_catch_up(cluster).await?;
    if cluster.read(Machine::feature_level) < FeatureLevel::Four {
        return Err(ApiError::new(
            ErrorCode::LevelNeeded,
            "pairing a driver host needs feature level 4",
        ));
    }
    cluster.read(Machine::check_secured)?;
    let ca = cluster
        .keyring()
        .ca()
        .ok_or_else(|| ApiError::new(ErrorCode::NotSecured, "this node has no site keys"))?;

    for name in expired_codes(cluster) {
        // Another request may have removed it already.
        let _ = services
            .commit_access_op(
                AccessOp::RemoveSecret { name },
                "the pairing code has expired",
                "",
            )
            .await;
    }

    let code = JoinCode::new(ca.fingerprint()).map_err(key_error)?;
    let ends_unix_ms = cluster.site_now().saturating_add(lifetime).as_millis();
    let store = set_secret(
        cluster,
        code_name(code.secret()),
        &format!("{ends_unix_ms} {address}"),
    )?;
    services
        .commit_access_op(store, &format!("invite the driver host {address}"), "")
        .await?;

    Ok(v1::InviteHostResponse {
        code: code.for_driver_host(),
        to: services.membership.me.grpc.clone(),
        ends_unix_ms,
    })
}

/// Uses up a code, and pairs its address.
///
/// # Errors
/// Fails if the code is unknown, used or expired.
pub async fn pair(
    services: &Services,
    request: v1::PairHostRequest,
) -> Result<v1::PairHostResponse, ApiError> {
    let cluster = &services.cluster;
    require_tls()?;
    try_catch_up(cluster).await?;

    let code = code_name(&request.secret);
    let unknown = || {
        ApiError::new(
            ErrorCode::PairingCodeInvalid,
            "the code has been used already, or this site does not know it",
        )
    };
    let text = decrypt(cluster, &code)?.ok_or_else(unknown)?;
    let (ends_unix_ms, address) = parse_code(&text).ok_or_else(unknown)?;

    if cluster.site_now().as_millis() > ends_unix_ms {
        return Err(ApiError::new(
            ErrorCode::PairingCodeInvalid,
            "the code has expired",
        ));
    }

    let pairing = HostPairing::generate().map_err(key_error)?;
    let store = set_secret(
        cluster,
        pairing_name(address).ok_or_else(unknown)?,
        &pairing.site,
    )?;

    let removed = commit_for_host(services, AccessOp::RemoveSecret { name: code }, address).await;
    removed.map_err(|error| {
        if error.code == ErrorCode::UnknownSecret {
            unknown()
        } else {
            error
        }
    })?;
    commit_for_host(services, store, address).await?;

    let site_id = site_id(cluster);
    Ok(v1::PairHostResponse {
        host_pem: pairing.host,
        site_pem: pairing.site_certificate,
        address: address.to_owned(),
        site_id,
    })
}

/// Returns whether a host is paired.
pub async fn get(
    cluster: &Cluster,
    request: v1::GetHostRequest,
) -> Result<v1::GetHostResponse, ApiError> {
    try_catch_up(cluster).await?;
    let name = pairing_name(&request.address)
        .filter(|name| cluster.read(|machine| machine.access().secrets.contains_key(name)));
    Ok(v1::GetHostResponse {
        secret: name.map(|name| name.to_string()).unwrap_or_default(),
    })
}

/// Sends code to a paired host, and streams the host's output.
///
/// # Errors
/// Fails in a rehearsal, if the host is not paired, if this node cannot reach it, or if the
/// installation fails.
pub async fn deploy(
    services: &Services,
    request: v1::DeployToHostRequest,
) -> Result<BoxStream<'static, Result<v1::DeployToHostResponse, ApiError>>, ApiError> {
    let v1::DeployToHostRequest {
        address,
        digest,
        class_name: class,
        archive,
        again,
    } = request;

    let name = pairing_name(&address)
        .filter(|_| PythonOptions::is_digest(&digest) && Name::new(&class).is_ok());
    let name = name.ok_or_else(|| {
        ApiError::new(
            ErrorCode::BadRequest,
            "the address, the digest or the class is invalid",
        )
    })?;

    refuse_in_rehearsal(&services.cluster)?;
    if !archive.is_empty() {
        authorize_via_log(
            &services.cluster,
            Permission::Configure,
            "DeployToHost",
            &address,
            &digest,
        )
        .await?;
    }

    try_catch_up(&services.cluster).await?;
    let not_paired = || {
        ApiError::new(
            ErrorCode::HostNotPaired,
            format!("the driver host at {address} is not paired with this site"),
        )
    };
    let keys = decrypt(&services.cluster, &name)?.ok_or_else(not_paired)?;

    let package = HostPackage {
        digest,
        class,
        archive,
        again,
    };
    let deployment =
        HostDeployment::start(address, services.status.devices.source, &keys, package).await;

    let reports = stream::try_unfold(
        Some(deployment.map_err(|error| host_error(&error))?),
        next_report,
    );
    Ok(reports
        .take_until(services.stop.clone().cancelled_owned())
        .boxed())
}

async fn next_report(
    deployment: Option<HostDeployment>,
) -> Result<Option<(v1::DeployToHostResponse, Option<HostDeployment>)>, ApiError> {
    let Some(mut deployment) = deployment else {
        return Ok(None);
    };

    Ok(Some(
        match deployment
            .progress()
            .await
            .map_err(|error| host_error(&error))?
        {
            HostProgress::Output(line) => (
                v1::DeployToHostResponse {
                    line,
                    tags_json: String::new(),
                },
                Some(deployment),
            ),
            HostProgress::Installed(tags_json) => (
                v1::DeployToHostResponse {
                    line: String::new(),
                    tags_json,
                },
                None,
            ),
        },
    ))
}

fn host_error(error: &DriverError) -> ApiError {
    let code = if matches!(error, DriverError::Permanent { .. }) {
        ErrorCode::HostInstallFailed
    } else {
        error.code()
    };
    ApiError::new(code, error.to_string())
}

/// Returns what this node presents to the driver host at `address`.
///
/// # Errors
/// Returns a message with the remedy if the host is paired, but this node cannot decrypt the
/// pairing.
pub fn login(cluster: &Cluster, address: &str) -> Result<HostLogin, String> {
    let state = cluster.clone();
    let name = pairing_name(address);
    let read_pairing =
        move || state.read(|machine| machine.access().secrets.get(name.as_ref()?).cloned());
    // It is read before the keys, so that a change in between also ends the connection.
    let pairing = read_pairing();
    let keys = pairing_name(address).map_or(Ok(None), |name| decrypt(cluster, &name)).map_err(|_| {
        format!(
            "this node lacks the site key for the pairing with the driver host at {address}; pair it again with `labkeeper driver invite`"
        )
    })?;

    let level = cluster.read(Machine::feature_level).number();
    Ok(HostLogin {
        site: site_id(cluster),
        level,
        keys,
        has_changed: Some(Box::new(move || read_pairing() != pairing)),
    })
}

/// Returns the configured device whose driver host has its pairing in this secret, as
/// `SEGMENT/DEVICE`.
pub(crate) fn device_of_pairing(cluster: &Cluster, secret: &Name) -> Option<String> {
    // A driver host is the gate of its device.
    let is_hosted = |device: &DeviceSpec| matches!(&device.fencing, Fencing::Gate { address } if *address == device.address);
    let site = cluster.read(|machine| machine.site().clone());
    let found = site.devices.iter().find(|(_, device)| {
        is_hosted(device) && pairing_name(&device.address).as_ref() == Some(secret)
    });
    found.map(|(name, device)| format!("{}/{name}", device.segment))
}

/// Commits a step of a pairing. The host is not a user, so the node acts under its own name.
async fn commit_for_host(services: &Services, op: AccessOp, address: &str) -> Result<(), ApiError> {
    let authentication = Authentication::Local(format!("pairing@{}", services.membership.me.name));
    let command = Operation::Access(op).into_command(RequestOrigin::new(
        "",
        format!("pair the driver host {address}"),
    ));
    let command = with_request_id("", command)?.with_caller(AuthenticatedCaller {
        authentication,
        from: caller().audit_address(),
    });

    services
        .cluster
        .propose(command, Instant::now() + COMMIT_TIMEOUT)
        .await
        .map_err(propose_error)?
        .reply?;
    Ok(())
}

fn require_tls() -> Result<(), ApiError> {
    if caller().is_private {
        Ok(())
    } else {
        Err(ApiError::new(
            ErrorCode::TokenInClear,
            "pairing codes are not sent without TLS",
        ))
    }
}

fn site_id(cluster: &Cluster) -> String {
    cluster
        .read(Machine::first_site_id)
        .map(uuid_text)
        .unwrap_or_default()
}

/// Returns the codes that are older than the longest lifetime.
fn expired_codes(cluster: &Cluster) -> Vec<Name> {
    cluster.read(|machine| {
        let codes = machine
            .access()
            .secrets
            .iter()
            .filter(|(name, _)| name.as_str().starts_with(PAIRING_CODE_PREFIX));
        let expired = codes.filter(|(_, secret)| {
            machine.time().saturating_since(secret.set_at) > INVITE_LIFETIME_MAX
        });
        expired.map(|(name, _)| name.clone()).collect()
    })
}

fn set_secret(cluster: &Cluster, name: Name, value: &str) -> Result<AccessOp, ApiError> {
    let encrypted = cluster
        .keyring()
        .encrypt_secret(name.as_str(), value.as_bytes())
        .map_err(key_error)?;
    Ok(AccessOp::SetSecret { name, encrypted })
}

/// Returns `None` if the secret does not exist.
fn decrypt(cluster: &Cluster, name: &Name) -> Result<Option<String>, ApiError> {
    let Some(secret) = cluster.read(|machine| machine.access().secrets.get(name).cloned()) else {
        return Ok(None);
    };
    let bytes = cluster
        .keyring()
        .decrypt_secret(name.as_str(), &secret.encrypted)
        .map_err(key_error)?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

fn parse_code(text: &str) -> Option<(i64, &str)> {
    let (ends_unix_ms, address) = text.split_once(' ')?;
    Some((ends_unix_ms.parse().ok()?, address))
}

fn code_name(secret: &[u8]) -> Name {
    let hash = hex::encode(&Fingerprint::of(secret).0[..16]);
    Name::new(&format!("{PAIRING_CODE_PREFIX}{hash}"))
        .expect("the prefix and 32 digits are a valid name")
}

/// Returns `None` if the address is too long for a name, or has characters that no address has.
fn pairing_name(address: &str) -> Option<Name> {
    Name::new(&format!(
        "{PAIRING_PREFIX}{}",
        address
            .replace([':', '[', ']', '%'], "_")
            .to_ascii_lowercase()
    ))
    .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names and the value of a code are stored, so they must not change.
    #[test]
    fn secrets_have_stable_formats() {
        let name = |address: &str| pairing_name(address).map(|name| name.to_string());
        assert_eq!(
            name("Laser-PC.lab:7520").as_deref(),
            Some("host.laser-pc.lab_7520")
        );
        assert_eq!(
            name("[fd00::5]:7520").as_deref(),
            Some("host._fd00__5__7520")
        );
        assert_eq!([name("a b:1"), name(&"a".repeat(60))], [None, None]);
        assert_eq!(
            code_name(b"").as_str(),
            "host-code.e3b0c44298fc1c149afbf4c8996fb924"
        );
        assert_eq!(
            parse_code("1700000000000 [fd00::5]:7520"),
            Some((1_700_000_000_000, "[fd00::5]:7520"))
        );
    }
}
