//! `labkeeper control take --keep`: renews a control lock until interrupted.
//!
//! ```text
//! taken --renewed periodically--> interrupted: release, exit 0
//!    \__ renewal fails: the lock was broken or taken, or no node responded in time: print the cause, exit 1
//! ```

use super::json::ControlJson;
use super::{print_result, service};
use crate::client::identity::new_id;
use crate::client::{Client, Retry};
use crate::error::CliError;
use crate::output::{Output, note};
use labkeeper_proto::v1;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Response;

/// The number of renewals per lock duration. The lock survives two lost renewals, even with a
/// failover between them.
const RENEWALS_PER_DURATION: u32 = 3;

/// Renews a control lock, reports when another user requests it, and releases it when interrupted.
///
/// # Errors
/// Fails if the lock was lost, or could not be renewed within its duration.
pub(super) async fn renew_until_interrupted(
    client: &Client,
    output: Output,
    take_request: &v1::TakeControlRequest,
    duration: Duration,
) -> Result<(), CliError> {
    let mut last_request = None;
    let mut interrupted = std::pin::pin!(labkeeper_host::shutdown_signal());
    loop {
        tokio::select! {
            biased;
            () = &mut interrupted => return release(client, output, take_request).await,
            () = sleep(duration / RENEWALS_PER_DURATION) => {}
        }

        let held = renew(client, take_request, Instant::now() + duration)
            .await?
            .held;
        let own_lock = held
            .into_iter()
            .find(|control| control.scope == take_request.scope)
            .map(ControlJson::from);
        if let Some(own_lock) = own_lock.filter(|own_lock| own_lock.asked != last_request) {
            note(own_lock.describe());
            last_request = own_lock.asked;
        }
    }
}

async fn renew(
    client: &Client,
    take_request: &v1::TakeControlRequest,
    until: Instant,
) -> Result<v1::ControlResponse, CliError> {
    let request = v1::RenewControlRequest {
        scope: take_request.scope.clone(),
        actor: take_request.actor.clone(),
        client: take_request.client.clone(),
    };

    let call = async |channel, _| {
        service(channel)
            .renew_control(request.clone())
            .await
            .map(Response::into_inner)
    };
    Ok(client.call_until(until, Retry::Idempotent, call).await?)
}

async fn release(
    client: &Client,
    output: Output,
    take_request: &v1::TakeControlRequest,
) -> Result<(), CliError> {
    let request = v1::ControlDeedRequest {
        scope: take_request.scope.clone(),
        actor: take_request.actor.clone(),
        reason: String::new(),
        id: new_id(),
    };

    let call = async |channel, _| {
        service(channel)
            .give_control(request.clone())
            .await
            .map(Response::into_inner)
    };
    let held = client.call(Retry::Idempotent, call).await?.held;
    print_result(
        output,
        held,
        &format!("control of {} was released", take_request.scope),
    )
}
