//! Edits single keys of the site configuration, and returns to earlier versions (ADR 0086).
//!
//! An edit is turned into a whole configuration, which `site` plans and applies like any other. The
//! request names the version that its user has seen, and the state machine refuses it if another
//! one is active.

use crate::auth::caller;
use crate::error::ApiError;
use crate::presets::try_catch_up;
use crate::services::Services;
use crate::site;
use crate::site_review::changed_items;
use labkeeper_config::{Finding, KeyEdit, SiteFile, edit_site, keys_at, site_schema};
use labkeeper_machine::{
    BROWSER, FeatureLevel, Machine, RequestOrigin, SiteVersion, SiteVersions, site_at,
};
use labkeeper_model::ErrorCode;
use labkeeper_model::access::Permission;
use labkeeper_model::site::SiteSpec;
use labkeeper_proto::v1;
use labkeeper_raft::{Cluster, run_blocking};
use std::sync::{Arc, LazyLock};
use tokio::sync::Mutex;

/// The most edits of one request. It equals the most tags that a probe suggests.
const EDITS_MAX: usize = 1_000;

/// Configurations are written and read one at a time, because each takes a thread of its own.
pub(crate) static CONVERSION_LOCK: Mutex<()> = Mutex::const_new(());

/// The active configuration and the recent versions, copied at one moment.
pub(crate) struct SiteHistory {
    version: u64,
    site: Arc<SiteSpec>,
    versions: SiteVersions,
}

impl SiteHistory {
    pub(crate) fn of(machine: &Machine) -> Self {
        Self {
            version: machine.site_version(),
            site: machine.site().clone(),
            versions: machine.site_versions().clone(),
        }
    }

    /// Rebuilds the configuration of a version.
    pub(crate) fn site_at(&self, number: u64) -> Result<SiteSpec, ApiError> {
        let unknown = || {
            ApiError::new(
                ErrorCode::BadRequest,
                format!("version {number} is not among the recent versions of the site"),
            )
        };
        site_at((self.version, &self.site), &self.versions, number).ok_or_else(unknown)
    }

    /// Returns the version that an earlier copy of the request has made, or else the conflict with
    /// the active version.
    fn earlier_result(
        &self,
        request: &v1::EditSiteRequest,
    ) -> Result<v1::EditSiteResponse, ApiError> {
        let number = request.base_version.saturating_add(1);
        let is_own = |version: &SiteVersion| {
            version.is_from_browser && version.actor == caller().name(&request.actor)
        };

        if !request.dry_run
            && self
                .versions
                .iter()
                .any(|version| version.number == number && is_own(version))
            && let Ok(Ok(edited)) = self.edited(request)
            && self
                .site_at(number)
                .is_ok_and(|applied| applied == edited.site)
        {
            return Ok(v1::EditSiteResponse {
                version: number,
                ..Default::default()
            });
        }

        let author = self
            .versions
            .back()
            .map(|version| format!(" by {}", version.actor))
            .unwrap_or_default();
        let message = format!(
            "version {}{author} has replaced version {}",
            self.version, request.base_version
        );
        Err(ApiError::new(ErrorCode::SiteConflict, message))
    }

    /// Returns the configuration that the request asks for, or its problems.
    fn edited(
        &self,
        request: &v1::EditSiteRequest,
    ) -> Result<Result<SiteFile, Vec<Finding>>, ApiError> {
        if request.revert_to > 0 {
            return Ok(Ok(SiteFile {
                site: self.site_at(request.revert_to)?,
                warnings: vec![],
            }));
        }

        let edits: Vec<_> = request
            .edits
            .iter()
            .map(|edit| KeyEdit {
                path: edit.path.clone(),
                json: edit.json.clone(),
            })
            .collect();
        Ok(edit_site(
            &self.site_at(request.base_version)?,
            &edits,
            labkeeper_field::check_patterns,
        )
        .map_err(|error| error.findings))
    }
}

/// Returns the JSON Schema of site.toml.
pub async fn schema(
    _: &Cluster,
    _: v1::GetSiteSchemaRequest,
) -> Result<v1::GetSiteSchemaResponse, ApiError> {
    static SCHEMA: LazyLock<String> = LazyLock::new(|| site_schema().to_string());
    Ok(v1::GetSiteSchemaResponse {
        json: run_blocking(|| SCHEMA.clone()),
    })
}

/// Returns a part of the configuration. Notification secrets are redacted unless the caller has the
/// configure permission.
///
/// # Errors
/// Fails if other requests take too long.
pub async fn keys(
    cluster: &Cluster,
    request: v1::GetSiteKeysRequest,
) -> Result<v1::GetSiteKeysResponse, ApiError> {
    let _ = try_catch_up(cluster).await;
    let _guard = site::lock_with_timeout(&CONVERSION_LOCK).await?;

    let (version, site, refusal) = cluster.read(|machine| {
        (
            machine.site_version(),
            machine.site().clone(),
            check_editable(machine).err(),
        )
    });

    let may_see_secrets = caller().has_permission(Permission::Configure);
    let json = run_blocking(|| {
        let shown = if may_see_secrets {
            SiteSpec::clone(&site)
        } else {
            SiteSpec::clone(&site).redacted()
        };
        keys_at(&shown, &request.path).unwrap_or_default()
    });
    Ok(v1::GetSiteKeysResponse {
        json,
        version,
        read_only_reason: refusal.map(|error| error.message).unwrap_or_default(),
    })
}

/// Lists the recent versions, newest first.
pub async fn versions(
    cluster: &Cluster,
    _: v1::ListSiteVersionsRequest,
) -> Result<v1::ListSiteVersionsResponse, ApiError> {
    let _ = try_catch_up(cluster).await;
    let history = cluster.read(SiteHistory::of);

    let to_wire = |version: &Arc<SiteVersion>| v1::SiteVersion {
        number: version.number,
        time_unix_ns: version.time.0,
        actor: version.actor.clone(),
        reason: version.reason.clone(),
        from_browser: version.is_from_browser,
        changes: version.changes.clone(),
        change_count: version.change_count,
    };
    let mut versions: Vec<_> = history.versions.iter().rev().map(to_wire).collect();

    // The version before the oldest record can be rebuilt too.
    let oldest = history.version.saturating_sub(versions.len() as u64);
    versions.extend((oldest > 0).then(|| v1::SiteVersion {
        number: oldest,
        ..Default::default()
    }));
    Ok(v1::ListSiteVersionsResponse { versions })
}

/// Plans or applies a change. An invalid change is returned as a normal response, with its
/// problems.
///
/// # Errors
/// Fails if editing is switched off, another version is active, or no quorum commits the change in
/// time.
pub async fn edit(
    services: &Services,
    request: v1::EditSiteRequest,
) -> Result<v1::EditSiteResponse, ApiError> {
    if request.edits.len() > EDITS_MAX || (request.revert_to > 0 && !request.edits.is_empty()) {
        return Err(ApiError::new(
            ErrorCode::BadRequest,
            format!("edits: at most {EDITS_MAX} are allowed, and none with revert_to"),
        ));
    }

    let cluster: &Cluster = services.as_ref();
    // A node that is behind would report a conflict with a version that it has not seen yet.
    try_catch_up(cluster).await?;
    let guard = site::lock_with_timeout(&CONVERSION_LOCK).await?;
    // The switch is read with the version. A later change of it is a new version, which the state
    // machine detects.
    let (history, editable) =
        cluster.read(|machine| (SiteHistory::of(machine), check_editable(machine)));

    if history.version != request.base_version {
        return run_blocking(|| history.earlier_result(&request));
    }
    editable?;

    let edited = run_blocking(|| history.edited(&request))?;
    drop(guard);
    let SiteFile { site, warnings } = match edited {
        Ok(file) => file,
        Err(findings) => {
            let problems = findings
                .iter()
                .filter(|finding| finding.is_error())
                .map(problem)
                .collect();
            return Ok(refused(
                ApiError::new(ErrorCode::SiteInvalid, "the change is not valid").to_wire(),
                problems,
            ));
        }
    };

    if request.dry_run {
        let mut plan = site::plan_parsed(&services.tags, || Ok(site.clone())).await?;
        let is_edited = |finding: &&Finding| {
            request
                .edits
                .iter()
                .any(|edit| finding.key.starts_with(&edit.path.join(".")))
        };
        let extra: Vec<_> = warnings.iter().filter(is_edited).map(problem).collect();

        let known =
            run_blocking(|| cluster.read(|machine| machine.plan_site(&history.site).problems));
        let known: Vec<v1::SiteProblem> = known.iter().map(Into::into).collect();
        plan.problems.retain(|problem| {
            !extra.iter().any(|other| {
                other.what == problem.what && other.path.join(".") == problem.path.join(".")
            })
        });
        plan.problems.extend(extra);
        plan.problems
            .retain(|problem| problem.is_error || !known.contains(problem));

        plan.undone_edits.clear();
        let items = run_blocking(|| changed_items(&history.site, &site, &plan.changes));
        return Ok(v1::EditSiteResponse {
            plan: Some(plan),
            items,
            ..Default::default()
        });
    }

    apply(services, &request, site).await
}

async fn apply(
    services: &Services,
    request: &v1::EditSiteRequest,
    site: SiteSpec,
) -> Result<v1::EditSiteResponse, ApiError> {
    let cluster: &Cluster = services.as_ref();
    let origin =
        RequestOrigin::new(request.actor.clone(), request.reason.clone()).with_client(BROWSER);
    let bytes = run_blocking(|| labkeeper_raft::codec::site::encoded_len(&site));

    let applied = site::apply_parsed(
        &services.cluster,
        bytes,
        || Ok(site),
        Some(request.base_version),
        origin,
        request.accept_loss,
    )
    .await?;

    let Some(error) = applied.error else {
        return Ok(v1::EditSiteResponse {
            version: applied.version,
            ..Default::default()
        });
    };
    if error.code != ErrorCode::SiteConflict.to_string() {
        return Ok(refused(error, applied.problems));
    }

    // The other version may come from a copy of this request, which was sent through a node that
    // has failed.
    try_catch_up(cluster).await?;
    let history = cluster.read(SiteHistory::of);
    run_blocking(|| history.earlier_result(request))
}

fn refused(error: v1::Error, problems: Vec<v1::SiteProblem>) -> v1::EditSiteResponse {
    v1::EditSiteResponse {
        plan: Some(v1::PlanSiteResponse {
            problems,
            ..Default::default()
        }),
        error: Some(error),
        ..Default::default()
    }
}

fn problem(finding: &Finding) -> v1::SiteProblem {
    let path = finding.key.split('.').map(str::to_owned).collect();
    v1::SiteProblem {
        is_error: finding.is_error(),
        path,
        what: finding.message.clone(),
        remedy: finding.remedy.clone(),
    }
}

/// Checks that the site accepts changes from the web UI.
///
/// # Errors
/// Fails below feature level 4, before the first configuration, and if `browser_editing` is off.
pub(crate) fn check_editable(machine: &Machine) -> Result<(), ApiError> {
    if machine.feature_level() < FeatureLevel::Four {
        Err(ApiError::new(
            ErrorCode::LevelNeeded,
            "editing in the browser needs feature level 4",
        ))
    } else if machine.site_version() == 0 {
        Err(ApiError::new(
            ErrorCode::BrowserEditingOff,
            "the site has no configuration yet",
        ))
    } else if machine.site().browser_editing {
        Ok(())
    } else {
        Err(ApiError::new(
            ErrorCode::BrowserEditingOff,
            "this site is configured only through its site.toml",
        ))
    }
}
