//! Takes back imported samples.

use super::ingest::{AHEAD_MS_MAX, access_target, not_written};
use super::overlap::{name_some, read_error};
use super::series_filter::SeriesFilter;
use super::threads::on_thread;
use super::{History, OPEN_TIMEOUT, ROWS_MAX};
use crate::auth::caller;
use crate::commit::audit_call;
use crate::error::ApiError;
use crate::services::Services;
use labkeeper_history::csv::format_time;
use labkeeper_history::import::RemovalBatch;
use labkeeper_history::record::RemovedPeriod;
use labkeeper_history::series::Series;
use labkeeper_host::clock;
use labkeeper_machine::{FeatureLevel, Machine};
use labkeeper_model::ErrorCode;
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_model::site::SiteSpec;
use labkeeper_proto::v1;
use labkeeper_recorder::{RemovalError, RemovalPlan};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Maximum periods of a request, also after its globs are resolved. A CSV file has up to a quarter
/// as many columns.
const PERIODS_MAX: usize = 65_536;
/// How long a request waits for a comparison of files with the other nodes. One normally takes
/// under a second.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(20);
const COMPARISON_POLL: Duration = Duration::from_millis(50);

/// The periods of one segment.
struct SegmentPeriods {
    /// The target of the audit entry.
    first_target: AccessTarget,
    periods: Vec<RemovedPeriod>,
}

/// Removes imported samples. The caller needs the configure permission on each device, and on the
/// whole site for tags that are not configured. Each segment gets an audit entry before its removal.
///
/// # Errors
/// Fails if the caller is not authorized, a node is missing, a period divides a rollup, or the disk
/// fails. Only the last can happen after a part was removed.
pub async fn remove(
    services: &Services,
    request: v1::RemoveImportedHistoryRequest,
) -> Result<v1::RemoveImportedHistoryResponse, ApiError> {
    if request.periods.is_empty() {
        let message = "periods: name at least one tag, with its period";
        return Err(ApiError::new(ErrorCode::BadRequest, message));
    }

    let history = &services.history;
    let _slot = history.acquire_query_slot()?;
    // The plan fails if the history has not opened by then.
    let _ = timeout(OPEN_TIMEOUT, history.recorder.wait_until_opened()).await;

    let site = services.cluster.read(|machine| machine.site().clone());
    let segments = resolve(services, &site, &request.periods).await?;
    history.fetch_missing_files().await?;

    let mut plans = vec![];
    for (segment, wanted) in segments {
        let plan = history.plan_removal(&segment, wanted.periods).await?;
        if !plan.days.is_empty() {
            plans.push((segment, wanted.first_target, plan));
        }
    }

    // An older node would copy the removal without its meaning.
    if !plans.is_empty() && services.cluster.read(Machine::feature_level) < FeatureLevel::Six {
        let message = "removing imported samples needs feature level 6";
        return Err(ApiError::new(ErrorCode::LevelNeeded, message));
    }

    let actor = caller().name(&request.actor);
    let mut removed = vec![];
    for (segment, target, plan) in plans {
        let tags = effects(&segment, &plan);
        if !request.dry_run {
            let first_tag = tags
                .first()
                .map(|first| first.tag.clone())
                .unwrap_or_default();
            let text = describe(&tags, &plan);
            audit_call(
                &services.cluster,
                Permission::Configure,
                target,
                text,
                first_tag,
                &actor,
            )
            .await?;

            let batch = RemovalBatch {
                segment,
                node: history.own_node()?,
                cause: format!("removed by {actor}"),
                days: plan.days,
                newest: plan.newest,
            };
            if !history.recorder.remove_imports(batch).await {
                return Err(not_written());
            }
        }
        removed.extend(tags);
    }

    Ok(v1::RemoveImportedHistoryResponse {
        sinks: sinks_of(&site, &removed),
        tags: removed,
    })
}

/// Resolves globs and former names, authorizes each tag, and groups the periods by segment.
async fn resolve(
    services: &Services,
    site: &SiteSpec,
    periods: &[v1::HistoryPeriod],
) -> Result<BTreeMap<String, SegmentPeriods>, ApiError> {
    let history = &services.history;
    let latest_ms = clock::now().as_millis() + AHEAD_MS_MAX;
    let mut globs: BTreeMap<&str, Vec<Series>> = BTreeMap::new();
    let mut segments: BTreeMap<String, SegmentPeriods> = BTreeMap::new();
    let mut count = 0;

    for period in periods {
        if period.from_unix_ms >= period.to_unix_ms {
            let message = format!("{}: the period must start before it ends", period.tag);
            return Err(ApiError::new(ErrorCode::BadRequest, message));
        }
        let [from_ms, to_ms] =
            [period.from_unix_ms, period.to_unix_ms].map(|time_ms| time_ms.clamp(0, latest_ms));

        if !globs.contains_key(period.tag.as_str()) {
            globs.insert(&period.tag, history.series_to_remove(&period.tag).await?);
        }
        count += globs[period.tag.as_str()].len().max(1);
        if count > PERIODS_MAX {
            let message = format!("more than {PERIODS_MAX} periods in one request; send several");
            return Err(ApiError::new(ErrorCode::TooLarge, message));
        }

        for series in &globs[period.tag.as_str()] {
            let target = access_target(site, &series.to_string());
            services
                .cluster
                .auth()
                .require_permission(Permission::Configure, &target)?;

            let former_names = history.recorder_query(series.clone()).former_names;
            let own_names = former_names.into_iter().filter(|former| !former.is_reused);
            for name in own_names
                .map(|former| former.series)
                .chain([series.clone()])
            {
                let segment = segments.entry(name.tag.segment().to_owned());
                let segment = segment.or_insert_with(|| SegmentPeriods {
                    first_target: target.clone(),
                    periods: vec![],
                });
                segment.periods.push(RemovedPeriod {
                    tag: name.name(),
                    from_ms,
                    to_ms,
                });
            }
        }
    }
    Ok(segments)
}

impl History {
    /// Waits until this node has all files of the others. A removal covers only the days on which
    /// this node knows of an import.
    async fn fetch_missing_files(&self) -> Result<(), ApiError> {
        self.recorder.request_comparison();
        let is_complete = async {
            while !self.recorder.is_complete() {
                sleep(COMPARISON_POLL).await;
            }
        };

        timeout(COMPARISON_TIMEOUT, is_complete).await.map_err(|_| {
            let problem = "another node may have imported samples that this node lacks";
            let remedy =
                "repeat the request when all nodes are running, and have copied the history";
            ApiError::new(ErrorCode::BadRequest, format!("{problem}; {remedy}"))
        })
    }

    /// Returns the named series, or all that a glob matches.
    async fn series_to_remove(&self, text: &str) -> Result<Vec<Series>, ApiError> {
        if let Ok(series) = Series::parse(text) {
            return Ok(vec![series]);
        }

        let glob = [text.to_owned()];
        let mut series = self.matching_series(&glob).await?;
        series.extend(self.unconfigured_series(&glob, 0).await?);
        Ok(series)
    }

    async fn plan_removal(
        &self,
        segment: &str,
        periods: Vec<RemovedPeriod>,
    ) -> Result<RemovalPlan, ApiError> {
        self.check_import_target(segment)?;

        let recorder = self.recorder.clone();
        let name = segment.to_owned();
        let plan = on_thread(&self.threads, move || {
            recorder.plan_removal(&name, periods, ROWS_MAX)
        });

        plan.await?.map_err(|error| match error {
            RemovalError::Read(error) => read_error(error),
            RemovalError::PartOfHour { tag, hour } => {
                let [from, to] = [hour.start, hour.end].map(format_time);
                let problem = format!(
                    "{segment}/{tag}: only a rollup remains of the hour from {from} to {to}"
                );
                let remedy = "remove a period that has all of this hour, or none of it";
                ApiError::new(ErrorCode::BadRequest, format!("{problem}; {remedy}"))
            }
        })
    }
}

fn effects(segment: &str, plan: &RemovalPlan) -> Vec<v1::RemovedHistory> {
    let tags = plan
        .effects
        .iter()
        .map(|(name, effect)| v1::RemovedHistory {
            tag: format!("{segment}/{name}"),
            samples: effect.samples,
            rollups: effect.rollups,
            first_unix_ms: effect.times_ms.map(|(first_ms, _)| first_ms),
            last_unix_ms: effect.times_ms.map(|(_, last_ms)| last_ms),
            hours_kept: effect.corrected_hours.len() as u64,
        });
    tags.collect()
}

/// Returns the text of the audit entry.
fn describe(tags: &[v1::RemovedHistory], plan: &RemovalPlan) -> String {
    let samples: u64 = tags.iter().map(|tag| tag.samples).sum();
    let rollups: u64 = tags.iter().map(|tag| tag.rollups).sum();
    let names = name_some(tags.iter().map(|tag| tag.tag.clone()));

    let periods = || plan.days.values().flatten();
    let from = format_time(periods().map(|period| period.from_ms).min().unwrap_or(0));
    let to = format_time(periods().map(|period| period.to_ms).max().unwrap_or(0));
    format!(
        "RemoveImportedHistory: removes {samples} samples and {rollups} hourly rollups of {names}, {from} to {to}"
    )
}

/// Returns the sinks that receive any of these tags.
fn sinks_of(site: &SiteSpec, tags: &[v1::RemovedHistory]) -> Vec<String> {
    let series: Vec<Series> = tags
        .iter()
        .filter_map(|tag| Series::parse(&tag.tag).ok())
        .collect();

    let mut names = vec![];
    for (name, sink) in &site.sinks {
        let filter = SeriesFilter::parse(&sink.tags);
        if filter.is_ok_and(|filter| series.iter().any(|series| filter.matches(series))) {
            names.push(name.to_string());
        }
    }
    names
}
