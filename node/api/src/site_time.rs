//! Shows the site's time, and corrects it to the time of most voters' clocks.

use crate::commit::{Proposals, commit_and_wait};
use crate::error::ApiError;
use labkeeper_host::clock;
use labkeeper_machine::{Machine, Operation, RequestOrigin};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;

/// How far the measured clock jump may differ from the one that the administrator confirmed. Each
/// node measures the jump to within a second.
const CONFIRMED_WITHIN_MS: u64 = 2_000;

/// Returns the site's time for the cluster status.
pub(crate) fn status(cluster: &Cluster, machine: &Machine) -> v1::SiteTimeStatus {
    v1::SiteTimeStatus {
        unix_ms: clock::now().as_millis(),
        clocks_ahead_ms: cluster.site_clock().jump().map(|jump| jump.ahead_ms()),
        corrections: machine.time_corrections(),
    }
}

/// Sets the site's time to the time of most voters' clocks. No other time can be set, because the
/// nodes would report it as a clock jump.
///
/// # Errors
/// Fails if the clocks have changed since the client read them, the caller is not an admin, or the
/// site's feature level is below 3.
pub async fn correct(
    proposals: &Proposals,
    request: v1::CorrectSiteTimeRequest,
) -> Result<v1::CorrectSiteTimeResponse, ApiError> {
    let Some(jump) = proposals.site_clock().jump() else {
        return Ok(v1::CorrectSiteTimeResponse { moved_ms: 0 });
    };

    let moved_ms = jump.ahead_ms();
    if moved_ms.abs_diff(request.clocks_ahead_ms) > CONFIRMED_WITHIN_MS {
        let message = format!(
            "clocks_ahead_ms is {}, but the clocks are now {moved_ms} ms ahead of the site's time; check `labkeeper cluster time` and try again",
            request.clocks_ahead_ms
        );
        return Err(ApiError::new(ErrorCode::BadRequest, message));
    }

    let correction = Operation::CorrectTime {
        to: jump.clocks,
        corrections: jump.corrections,
    };
    commit_and_wait(
        proposals,
        correction.into_command(RequestOrigin::new(request.actor, request.reason)),
    )
    .await?;
    Ok(v1::CorrectSiteTimeResponse { moved_ms })
}
