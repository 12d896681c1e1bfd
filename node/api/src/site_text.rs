//! Shows and applies the site configuration as the text of site.toml, for clients that have no
//! parser of their own.

use crate::auth::caller;
use crate::error::ApiError;
use crate::presets::try_catch_up;
use crate::services::Services;
use crate::site;
use crate::site_edit::CONVERSION_LOCK;
use labkeeper_config::{SiteFile, to_toml};
use labkeeper_machine::{FeatureLevel, Machine, RequestOrigin};
use labkeeper_model::ErrorCode;
use labkeeper_model::access::Permission;
use labkeeper_model::site::SiteSpec;
use labkeeper_proto::v1;
use labkeeper_raft::{Cluster, run_blocking};

/// Returns the active configuration. Notification secrets are redacted unless the caller has the
/// configure permission.
///
/// # Errors
/// Fails if there is no quorum, or if other requests take too long.
pub async fn get(
    cluster: &Cluster,
    _: v1::GetSiteTextRequest,
) -> Result<v1::GetSiteTextResponse, ApiError> {
    try_catch_up(cluster).await?;
    let _guard = site::lock_with_timeout(&CONVERSION_LOCK).await?;

    let (version, site) = cluster.read(|machine| (machine.site_version(), machine.site().clone()));
    let may_see_secrets = caller().has_permission(Permission::Configure);
    let text = run_blocking(|| {
        if may_see_secrets {
            to_toml(&site)
        } else {
            to_toml(&SiteSpec::clone(&site).redacted())
        }
    });

    Ok(v1::GetSiteTextResponse {
        text: if version == 0 { String::new() } else { text },
        version,
    })
}

/// Plans or applies a site file.
///
/// # Errors
/// Fails below feature level 4, if the text is invalid, or if no quorum commits it in time.
pub async fn apply(
    services: &Services,
    request: v1::ApplySiteTextRequest,
) -> Result<v1::ApplySiteTextResponse, ApiError> {
    let cluster: &Cluster = services.as_ref();
    try_catch_up(cluster).await?;
    // Only the CLI adapts a file to a lower level.
    if cluster.read(Machine::feature_level) < FeatureLevel::Four {
        return Err(ApiError::new(
            ErrorCode::LevelNeeded,
            "applying a site file without the `labkeeper` program needs feature level 4",
        ));
    }

    let guard = site::lock_with_timeout(&CONVERSION_LOCK).await?;
    let parsed = run_blocking(|| {
        SiteFile::parse_with(&request.text, "site.toml", labkeeper_field::check_patterns)
    });
    drop(guard);
    let site = parsed
        .map_err(|error| ApiError::new(ErrorCode::SiteInvalid, error.to_string()))?
        .site;

    if request.dry_run {
        let plan = site::plan_parsed(&services.tags, || Ok(site)).await?;
        return Ok(v1::ApplySiteTextResponse {
            plan: Some(plan),
            applied: None,
        });
    }

    let bytes = run_blocking(|| labkeeper_raft::codec::site::encoded_len(&site));
    let origin = RequestOrigin::new(request.actor, request.reason);
    let applied = site::apply_parsed(
        &services.cluster,
        bytes,
        || Ok(site),
        Some(request.base_version),
        origin,
        request.accept_loss,
    )
    .await?;

    Ok(v1::ApplySiteTextResponse {
        plan: None,
        applied: Some(applied),
    })
}
