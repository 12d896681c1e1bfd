//! Shows, plans and applies the site configuration.
//!
//! Every node validates a configuration again when it applies the log entry, and lease renewals
//! wait behind that entry. The node that receives a configuration therefore estimates that delay
//! first, and rejects a configuration that would take longer than the leases allow.

use super::{pagination, wire};
use crate::auth::caller;
use crate::commit::Proposals;
use crate::documents::{broken_by, rescaled_presets};
use crate::error::ApiError;
use crate::formula_preview;
use crate::interruptions::SiteEdit;
use crate::site_edit::SiteHistory;
use crate::site_request::SiteRequest;
use crate::site_review::replaced_edits;
use crate::site_runs;
use crate::tags::Tags;
use crate::trip_warnings::SiteChange;
use labkeeper_machine::reply::Reply;
use labkeeper_machine::{FeatureLevel, Machine, Operation, RequestOrigin, undone_edits};
use labkeeper_model::access::Permission;
use labkeeper_model::site::{DeviceSpec, Problem, Severity, SiteSpec};
use labkeeper_model::time::max_transfer_time;
use labkeeper_model::{ErrorCode, LeaseTerms, TagPath};
use labkeeper_proto::v1;
use labkeeper_raft::codec::CodecError;
use labkeeper_raft::{Cluster, codec, run_blocking};
use prost::Message as _;
use rustix::time::{ClockId, clock_gettime};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};

/// Timeout for applying a configuration, in addition to its transfer time. It allows for several
/// elections.
const APPLY_TIMEOUT: Duration = Duration::from_secs(15);
/// A configuration may always delay lease renewals this long. Without this minimum, a very short
/// lease would cause ordinary configurations to be rejected.
const DELAY_ALLOWED_MIN: Duration = Duration::from_millis(500);
/// The time to compress, send, store and hash one byte of an entry. It corresponds to 20 MB a
/// second, on a local network and an ordinary disk.
const REPLICATION_PER_BYTE: Duration = Duration::from_nanos(50);
/// How long the first configuration waits for a session. By default, a node tries to open one three
/// times a second.
const FIRST_SESSION_WAIT: Duration = Duration::from_secs(1);

/// Plans are made one at a time, because each takes a thread of its own.
static PLAN_LOCK: Mutex<()> = Mutex::const_new(());
/// Configurations are applied one at a time, so that renewals are committed between them.
static APPLY_LOCK: Mutex<()> = Mutex::const_new(());

/// Returns the current site configuration, or a page of it. Notification secrets are redacted
/// unless the caller has the configure permission.
///
/// # Errors
/// Fails if the configuration has changed since the previous page, or if the requested version is
/// not kept.
pub async fn get(
    cluster: &Cluster,
    request: v1::GetSiteRequest,
) -> Result<v1::GetSiteResponse, ApiError> {
    let (mut version, mut site) =
        cluster.read(|machine| (machine.site_version(), machine.site().clone()));

    if request.version > 0 && request.version != version {
        let _ = crate::presets::try_catch_up(cluster).await;
        let history = cluster.read(SiteHistory::of);
        (version, site) = (
            request.version,
            Arc::new(run_blocking(|| history.site_at(request.version))?),
        );
    }

    if version == 0 {
        return Ok(v1::GetSiteResponse::default());
    }

    let may_see_secrets = caller().has_permission(Permission::Configure);
    let page = || {
        let mut shown = if may_see_secrets {
            SiteSpec::clone(&site)
        } else {
            SiteSpec::clone(&site).redacted()
        };
        let devices = std::mem::take(&mut shown.devices)
            .into_iter()
            .map(|(name, device)| (name.to_string(), v1::Device::from(&device)));
        pagination::paginate_site(
            v1::Site::from(&shown),
            devices,
            version,
            request.page_size,
            &request.page_token,
        )
    };

    let capabilities = capabilities(&site)
        .filter(|_| request.page_token.is_empty())
        .collect();
    let (site, next_page_token) = run_blocking(page)?;
    Ok(v1::GetSiteResponse {
        site: Some(site),
        version,
        next_page_token,
        capabilities,
    })
}

/// Returns the capabilities of the devices that are not ordinary instruments.
pub fn capabilities(site: &SiteSpec) -> impl Iterator<Item = (String, v1::DeviceCapabilities)> {
    site.devices.iter().filter_map(|(name, device)| {
        let all = labkeeper_field::capabilities(device);
        let shown = v1::DeviceCapabilities {
            is_virtual: !all.has_instrument,
            is_program: all.is_program,
        };
        (shown != v1::DeviceCapabilities::default()).then(|| (name.to_string(), shown))
    })
}

/// Returns the changes that a configuration would make, and warns of the interlocks that it would
/// trip and the documents that it would break.
///
/// # Errors
/// Fails if the message is malformed, or if other plans take too long.
pub async fn plan(
    tags: &Tags,
    request: SiteRequest<v1::PlanSiteRequest>,
) -> Result<v1::PlanSiteResponse, ApiError> {
    let SiteRequest {
        request,
        encoded_site,
    } = request;
    plan_parsed(tags, || parse(request.site, encoded_site)).await
}

/// Plans the configuration that `parse` returns.
pub(crate) async fn plan_parsed(
    tags: &Tags,
    parse: impl FnOnce() -> Result<SiteSpec, ApiError>,
) -> Result<v1::PlanSiteResponse, ApiError> {
    let cluster = &tags.cluster;
    wait_for_lease_terms(cluster).await;
    if cluster.read(Machine::feature_level) < FeatureLevel::NEWEST {
        // The level may just have been raised. Without a leader, the plan uses this node's state.
        let _ = crate::presets::try_catch_up(cluster).await;
    }

    let _guard = lock_with_timeout(&PLAN_LOCK).await?;
    let may_see_secrets = caller().has_permission(Permission::Configure);
    let own_name = caller().name("");
    run_blocking(|| {
        let site = parse()?;
        let sample = |path: &TagPath| {
            tags.with_readings(|machine, readings| {
                let sample = readings.sample(path, machine.site().tag(path)?.0);
                let age = if sample.value.is_some() {
                    readings.now.saturating_since(sample.time)
                } else {
                    Duration::MAX
                };
                Some((sample, age))
            })
        };

        let (old, moves) = cluster.read(|machine| {
            (
                machine.site().clone(),
                machine.moves_that_raise_epochs(&site),
            )
        });
        let edit = SiteEdit::new(&old, &site, &moves);
        let interruptions = cluster.read(|machine| edit.interruptions(machine));

        let change = SiteChange {
            old: &old,
            new: &site,
            sample: &sample,
        };
        let trips = change.trip_warnings(&edit);
        let formulas = formula_preview::previews(&change);
        let needs_level = if cluster.read(Machine::feature_level) < FeatureLevel::Four {
            formula_preview::level_warning(&site)
        } else {
            None
        };
        let broken = document_warnings(cluster, &site);
        let of_safety = safety_warnings(&site);

        let (mut plan, active, versions) = cluster.read(|machine| {
            let stopped = machine.runs_stopped_by(&site);
            let stopped_programs = stopped.iter().map(|run| run.program.to_string()).collect();

            let standbys = site.segments.keys().filter_map(|segment| {
                let standbys = crate::wire::standbys(machine, &site, segment)?;
                Some((segment.to_string(), standbys))
            });
            let standbys = standbys.collect();

            let mut plan = machine.plan_site(&site);
            plan.problems.extend(trips);
            plan.problems.extend(needs_level);
            plan.problems.extend(broken);
            plan.problems.extend(of_safety);
            if !may_see_secrets {
                // Redact both sides. Otherwise the plan would reveal whether a guessed URL is
                // correct.
                plan.changes = labkeeper_machine::diff(
                    &SiteSpec::clone(machine.site()).redacted(),
                    &site.redacted(),
                );
                plan.problems
                    .extend((!machine.site().routes.is_empty()).then(redaction_warning));
            }

            let problems = plan.problems.iter().map(Into::into).collect();
            let plan = v1::PlanSiteResponse {
                base_version: machine.site_version(),
                changes: plan.changes,
                problems,
                interruptions,
                formulas,
                level: machine.feature_level().number(),
                undone_edits: vec![],
                stopped_programs,
                replaced_edits: vec![],
                standbys,
            };
            (
                plan,
                machine.site().clone(),
                machine.site_versions().clone(),
            )
        });

        plan.replaced_edits = replaced_edits(&versions, &plan.changes);
        plan.replaced_edits.retain(|edit| edit.actor != own_name);
        if versions.iter().any(|version| version.is_from_browser) {
            for (change, edit) in
                undone_edits((plan.base_version, &active), &versions, &plan.changes)
            {
                let actor = edit.actor.clone();
                plan.undone_edits.push(v1::UndoneEdit {
                    change,
                    version: edit.number,
                    actor,
                    time_unix_ns: edit.time.0,
                });
            }
        }

        Ok(plan)
    })
}

/// Applies a site configuration atomically. A rejected configuration is returned as a normal
/// response, with its problems.
///
/// # Errors
/// Fails if the message is malformed, the configuration is too slow to apply, too many requests are
/// pending, or no quorum commits it in time.
pub async fn apply(
    cluster: &Proposals,
    request: SiteRequest<v1::ApplySiteRequest>,
) -> Result<v1::ApplySiteResponse, ApiError> {
    let bytes = request.encoded_len();
    let SiteRequest {
        request,
        encoded_site,
    } = request;

    let origin = RequestOrigin::new(request.actor, request.reason);
    apply_parsed(
        cluster,
        bytes,
        || parse(request.site, encoded_site),
        request.expected_version,
        origin,
        request.accept_loss,
    )
    .await
}

/// Applies the configuration that `parse` returns, after the runs that it would cut off have ended.
/// `bytes` is its encoded size.
pub(crate) async fn apply_parsed(
    cluster: &Proposals,
    bytes: usize,
    parse: impl FnOnce() -> Result<SiteSpec, ApiError>,
    expected_version: Option<u64>,
    origin: RequestOrigin,
    accept_loss: bool,
) -> Result<v1::ApplySiteResponse, ApiError> {
    let _slot = cluster.admit()?;
    wait_for_lease_terms(cluster).await;
    if cluster.read(has_programs) {
        // Another node may just have accepted a run. Without a leader, the proposal fails below.
        let _ = crate::presets::try_catch_up(cluster).await;
    }

    let mut guard = lock_with_timeout(&APPLY_LOCK).await?;
    let replication = REPLICATION_PER_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
    // The entry is transferred twice: to the leader, and from there to the followers.
    let commit_timeout = APPLY_TIMEOUT + max_transfer_time(bytes) * 2;

    let (site, mut warnings) = run_blocking(|| {
        let started = thread_cpu_time();
        let site = parse()?;
        cluster.read(|machine| {
            // The plan is computed only to measure how long this configuration takes to process.
            std::hint::black_box(machine.plan_site(&site));
            check_cost(
                owner_lease_terms(machine),
                replication + thread_cpu_time().saturating_sub(started),
            )
        })?;

        let of_state = cluster.read(|machine| {
            [
                machine.failover_warnings(&site),
                machine.timing_warnings(&site),
                machine.edit_warnings(&site),
            ]
            .concat()
        });
        let broken = document_warnings(cluster, &site);
        let of_safety = safety_warnings(&site);
        let warnings: Vec<v1::SiteProblem> = labkeeper_model::site::check(&site)
            .iter()
            .chain(&of_state)
            .chain(&broken)
            .chain(&of_safety)
            .map(Into::into)
            .collect();
        Ok::<_, ApiError>((site, warnings))
    })?;

    let runs = cluster.read(|machine| machine.runs_stopped_by(&site));
    if !runs.is_empty() {
        // No run is stopped for a configuration that would be refused anyway.
        let checked = run_blocking(|| {
            cluster.read(|machine| machine.check_site_request(&site, expected_version, &origin))
        });
        if let Err(rejection) = checked {
            let problems = rejection.problems.iter().map(Into::into).collect();
            return Ok(not_proposed(cluster, &rejection.into(), problems));
        }

        drop(guard);
        match site_runs::stop_in_order(cluster, &runs, &origin, accept_loss).await {
            Ok(lost) => warnings.extend(lost.iter().map(v1::SiteProblem::from)),
            Err(error) => return Ok(not_proposed(cluster, &error, vec![])),
        }
        guard = lock_with_timeout(&APPLY_LOCK).await?;
    }

    let command = Operation::ApplySite {
        site,
        expected_version,
    }
    .into_command(origin);
    let command = cluster.auth().authorize_command(command).await?;
    let proposed = cluster
        .propose(command, Instant::now() + commit_timeout)
        .await
        .map_err(wire::propose_error)?;
    drop(guard);

    let log_index = proposed.log_index;
    Ok(match proposed.reply {
        Ok(Reply::SiteVersion(version)) => v1::ApplySiteResponse {
            version,
            log_index,
            error: None,
            problems: warnings,
        },
        Ok(_) => {
            return Err(ApiError::new(
                ErrorCode::Internal,
                "unexpected reply from the state machine to a site change",
            ));
        }
        Err(rejection) => v1::ApplySiteResponse {
            version: cluster.read(|machine| machine.site_version()),
            log_index,
            problems: rejection.problems.iter().map(Into::into).collect(),
            error: Some(ApiError::from(rejection).to_wire()),
        },
    })
}

fn has_programs(machine: &Machine) -> bool {
    let mut devices = machine.site().devices.values();
    devices.any(DeviceSpec::has_program_tags)
}

fn not_proposed(
    cluster: &Cluster,
    error: &ApiError,
    problems: Vec<v1::SiteProblem>,
) -> v1::ApplySiteResponse {
    v1::ApplySiteResponse {
        version: cluster.read(Machine::site_version),
        log_index: 0,
        error: Some(error.to_wire()),
        problems,
    }
}

/// Returns the warnings about a site's interlocks and safe values, including those that need the
/// drivers' descriptors.
fn safety_warnings(site: &SiteSpec) -> Vec<Problem> {
    let mut warnings = labkeeper_config::safety_warnings(site);
    warnings.extend(labkeeper_config::dead_input_warnings(
        site,
        labkeeper_field::ageing,
    ));
    warnings
}

/// Warns of the screens and presets that do not fit a new configuration.
fn document_warnings(cluster: &Cluster, new: &SiteSpec) -> Vec<Problem> {
    let old = cluster.read(|machine| machine.site().clone());
    let store = cluster.read(|machine| machine.documents().clone());
    let rescaled = cluster.read(|machine| machine.tags_rescaled_by(new));

    let mut warnings = broken_by(&store, &old, new);
    warnings.extend(rescaled_presets(&store, &old, new, &rescaled));
    warnings
}

/// Waits for the first session of a new site. Its lease terms are needed to check the timing of the
/// first configuration.
async fn wait_for_lease_terms(cluster: &Cluster) {
    let is_starting = |machine: &Machine| {
        machine.site_version() == 0
            && !machine.nodes().is_empty()
            && machine
                .nodes()
                .keys()
                .all(|node| machine.session(*node).is_none())
    };

    let mut applied = cluster.applied();
    let opened = async { while cluster.read(is_starting) && applied.changed().await.is_ok() {} };
    // Without a session, only a warning is missing.
    let _ = timeout(FIRST_SESSION_WAIT, opened).await;
}

pub(crate) async fn lock_with_timeout(lock: &Mutex<()>) -> Result<MutexGuard<'_, ()>, ApiError> {
    let busy = |_| {
        ApiError::new(
            ErrorCode::Overloaded,
            "this node is busy with other site configurations",
        )
    };
    timeout(APPLY_TIMEOUT, lock.lock()).await.map_err(busy)
}

/// Returns the CPU time of this thread. Using CPU time keeps other load on the host from causing a
/// configuration to be rejected.
fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime)
        .try_into()
        .unwrap_or_default()
}

fn owner_lease_terms(machine: &Machine) -> impl Iterator<Item = LeaseTerms> {
    machine.site().segments.keys().filter_map(|segment| {
        Some(
            machine
                .session(machine.ownership(segment.as_str()).owner?)?
                .terms,
        )
    })
}

/// Rejects a configuration that would delay renewals until the lease of a segment's owner expires.
fn check_cost(owners: impl Iterator<Item = LeaseTerms>, cost: Duration) -> Result<(), ApiError> {
    // The last renewal may be one interval old, and the next one needs time to be committed.
    let allowed = owners
        .map(|terms| {
            terms
                .lease
                .saturating_sub(terms.renew * 2)
                .max(DELAY_ALLOWED_MIN)
        })
        .min();

    let Some(allowed) = allowed.filter(|allowed| cost > *allowed) else {
        return Ok(());
    };
    let problem = format!(
        "applying this configuration would take about {cost:.1?}, but lease renewals can wait only {allowed:.1?} for it"
    );
    Err(ApiError::new(
        ErrorCode::TooLarge,
        format!(
            "{problem}; make it smaller, or set a longer lease under [timing] in each node.toml"
        ),
    ))
}

fn redaction_warning() -> Problem {
    let message = "webhooks are compared only by their servers, and templates and header values are not compared";
    let remedy = "ask a user who has the configure permission";
    Problem {
        severity: Severity::Warning,
        path: vec!["notify".into()],
        message: message.into(),
        remedy: remedy.into(),
    }
}

fn parse(site: Option<v1::Site>, encoded: Option<Vec<u8>>) -> Result<SiteSpec, ApiError> {
    if let Some(bytes) = encoded {
        return codec::site::decode(&bytes).map_err(|error| {
            // gRPC prescribes INTERNAL for malformed protobuf.
            let code = if matches!(error, CodecError::Protobuf(_)) {
                ErrorCode::Internal
            } else {
                ErrorCode::SiteInvalid
            };
            ApiError::new(code, error.to_string())
        });
    }

    let site = site.ok_or_else(|| ApiError::new(ErrorCode::BadRequest, "site: missing"))?;
    site.try_into()
        .map_err(|error: labkeeper_proto::convert::ConvertError| {
            ApiError::new(ErrorCode::SiteInvalid, error.to_string())
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_configuration_has_the_errors_of_a_decoded_one() {
        let invalid = v1::Site {
            devices: [("a/b".to_owned(), v1::Device::default())].into(),
            ..Default::default()
        };
        let error = parse(None, Some(invalid.encode_to_vec())).expect_err("an invalid name");
        assert_eq!(Some(error), parse(Some(invalid), None).err());
        let malformed = parse(None, Some(vec![0xff])).expect_err("a truncated field");
        assert_eq!(tonic::Status::from(malformed).code(), tonic::Code::Internal);
    }

    #[test]
    fn configuration_is_refused_only_if_it_would_outlast_the_shortest_lease() {
        let terms = |ms: &u64| LeaseTerms {
            lease: Duration::from_millis(*ms),
            renew: Duration::from_millis(300),
            ..LeaseTerms::default()
        };
        let refusal = |leases: &[u64], cost_ms| {
            check_cost(leases.iter().map(terms), Duration::from_millis(cost_ms))
                .err()
                .map(|e| e.code)
        };
        assert_eq!(refusal(&[1_500, 9_000], 900), None);
        assert_eq!(refusal(&[1_500, 9_000], 901), Some(ErrorCode::TooLarge));
        assert_eq!(
            refusal(&[700], 500),
            None,
            "a short lease still allows an ordinary configuration"
        );
        assert_eq!(refusal(&[], 60_000), None, "no lease is at stake");
    }
}
