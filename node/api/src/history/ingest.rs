//! Imports samples that were measured by other systems or at an earlier time.

use crate::auth::caller;
use crate::commit::{Proposals, audit_call, authorize_via_log_at};
use crate::error::ApiError;
use crate::history::overlap::ComparedBatch;
use crate::history::{History, internal_error};
use labkeeper_history::files::{DAY_MS, Tier};
use labkeeper_history::import::ImportBatch;
use labkeeper_history::record::{TagHeader, TagSample};
use labkeeper_history::restore::Coverage;
use labkeeper_history::rows::Rollup;
use labkeeper_history::series::Series;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_history::trend::HOUR_MS;
use labkeeper_host::clock;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_model::site::{SiteSpec, TagSpec, ValueType};
use labkeeper_model::{ErrorCode, Name, NodeId, Scope};
use labkeeper_proto::v1;
use labkeeper_recorder::Keep;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum samples per message. At 17 bytes or more each, they take 4.5 MB.
const SAMPLES_MAX: usize = 262_144;
/// Maximum message size. It allows for the samples, and nearly as much again for names and texts.
pub const MESSAGE_BYTES_MAX: usize = 8 << 20;
/// How long a value stays valid if the request does not specify a time. Data loggers write at least
/// once an hour.
const DEFAULT_HOLD_MS: i64 = HOUR_MS;
/// How far the clock of the data source may be ahead.
pub(super) const AHEAD_MS_MAX: i64 = 10_000;

/// One import by one caller. It can span many messages.
pub struct Import {
    history: History,
    proposals: Proposals,
    is_audited: bool,
}

impl Import {
    pub fn new(history: History, proposals: Proposals) -> Self {
        Self {
            history,
            proposals,
            is_audited: false,
        }
    }

    /// Authorizes and stores one message. The caller needs the operate permission on each device in
    /// it, and on the whole site for tags that are not configured. The whole import gets one audit
    /// entry. Replaced measurements get their own, before they are replaced.
    ///
    /// # Errors
    /// Fails if the caller is not authorized. See also [`History::prepare`] and [`History::store`].
    pub async fn import_message(
        &mut self,
        request: v1::IngestHistoryRequest,
    ) -> Result<v1::IngestHistoryResponse, ApiError> {
        let site = self.proposals.read(|machine| machine.site().clone());
        let access_target = |tag: &str| access_target(&site, tag);

        request.tags.iter().try_for_each(|series| {
            self.proposals
                .auth()
                .require_permission(Permission::Operate, &access_target(&series.tag))
        })?;

        if let Some(first) = request
            .tags
            .first()
            .filter(|_| !self.is_audited && !request.dry_run)
        {
            authorize_via_log_at(
                &self.proposals,
                Permission::Operate,
                access_target(&first.tag),
                "IngestHistory",
                &first.tag,
                "",
            )
            .await?;
            self.is_audited = true;
        }

        let actor = caller().name(&request.actor);
        let dry_run = request.dry_run;
        let mut response = v1::IngestHistoryResponse {
            kept_from_unix_ms: self
                .history
                .recorder
                .oldest_day(Tier::Samples)
                .unwrap_or(0)
                .max(0)
                .saturating_mul(DAY_MS),
            coverage_applied: request.coverage.is_some(),
            compares_existing: true,
            ..Default::default()
        };

        for mut compared in self
            .history
            .prepare(v1::IngestHistoryRequest {
                actor: actor.clone(),
                ..request
            })
            .await?
        {
            response.samples += compared.batch.samples.len() as u64;
            response.replaced += compared.overlap.replaced.len() as u64;
            response.skipped += compared.overlap.skipped.len() as u64;
            response.interleaved += compared.overlap.interleaved;
            response.skipped_by_tag.append(&mut compared.skipped_by_tag);
            if dry_run {
                continue;
            }

            if let Some((tag, text)) = compared.describe_replaced() {
                audit_call(
                    &self.proposals,
                    Permission::Operate,
                    access_target(&tag),
                    text,
                    tag,
                    &actor,
                )
                .await?;
            }
            self.history.store(compared).await?;
        }

        Ok(response)
    }
}

/// Returns the device of a series, or the whole site if its tag is not configured.
pub(super) fn access_target(site: &SiteSpec, series: &str) -> AccessTarget {
    let configured = Series::parse(series)
        .ok()
        .filter(|series| site.tag(&series.tag).is_some());
    match configured.and_then(|series| Name::new(series.tag.device()).ok()) {
        Some(device) => AccessTarget::Scope(Scope::Device(device)),
        None => AccessTarget::Site,
    }
}

/// The error for data that did not reach the disk.
pub(super) fn not_written() -> ApiError {
    ApiError::new(
        ErrorCode::DiskFull,
        "the history cannot be written at this node",
    )
}

impl History {
    /// Returns the id and the name of this node.
    pub(super) fn own_node(&self) -> Result<(NodeId, String), ApiError> {
        let Some(identity) = self.tags.cluster.identity() else {
            return Err(ApiError::new(
                ErrorCode::NotInitialised,
                "this node belongs to no site yet",
            ));
        };

        let id = identity.node_id;
        Ok((id, self.tags.cluster.read(|machine| machine.node_name(id))))
    }

    /// Validates all samples of a message, and compares them with the existing history.
    ///
    /// # Errors
    /// Fails on an unknown tag, columns of different lengths, a timestamp in the future, or a wrong
    /// unit.
    async fn prepare(
        &self,
        request: v1::IngestHistoryRequest,
    ) -> Result<Vec<ComparedBatch>, ApiError> {
        let site = self.tags.cluster.read(|machine| machine.site().clone());
        let node = self.own_node()?;
        let keep = if request.keep_existing {
            Keep::Everything
        } else if request.replace_rollups {
            Keep::Nothing
        } else {
            Keep::Rollups
        };

        // Parsing is slow, and must not block the async runtime's threads.
        let batches = spawn_blocking(move || parse_batches(request, &site, &node))
            .await
            .map_err(internal_error)??;

        let mut compared = vec![];
        for (batch, rollups) in batches.into_values() {
            compared.push(self.compare(batch, rollups, keep).await?);
        }
        Ok(compared)
    }

    /// Stores the rows of one segment.
    async fn store(
        &self,
        ComparedBatch {
            batch,
            rollups,
            overlap,
            ..
        }: ComparedBatch,
    ) -> Result<(), ApiError> {
        // Restored history can consist of gaps alone.
        if batch.samples.is_empty() && (batch.coverage.is_none() || !overlap.skipped.is_empty()) {
            return Ok(());
        }

        let is_stored = if rollups.is_empty() {
            self.recorder.import(batch).await
        } else {
            let recorder = self.recorder.clone();
            let stored = spawn_blocking(move || {
                recorder.import_hourly_rollups(batch, rollups, clock::now().as_millis())
            })
            .await
            .map_err(internal_error)?;
            stored
                .inspect_err(
                    |error| tracing::warn!(%error, "imported hourly rollups cannot be stored"),
                )
                .is_ok()
        };

        if is_stored {
            Ok(())
        } else {
            Err(not_written())
        }
    }
}

/// Maps each segment to its samples. For hourly rollups, it also holds the minimum, maximum and
/// held time of each row.
type Batches = BTreeMap<String, (ImportBatch, Vec<Rollup>)>;

/// Validates a message and groups its samples by segment. `node` is the importing node.
fn parse_batches(
    request: v1::IngestHistoryRequest,
    site: &SiteSpec,
    node: &(NodeId, String),
) -> Result<Batches, ApiError> {
    let count = count_samples(&request)?;
    let options = ImportOptions::of(&request)?;

    let mut batches = Batches::new();
    // Usually all samples belong to one segment, so the first batch gets the whole capacity.
    let mut buffer = Some(Vec::with_capacity(count));
    let mut numbers: BTreeMap<String, u32> = BTreeMap::new();
    for message in request.tags {
        let series = Series::parse(&message.tag)
            .map_err(|error| invalid_series(&message.tag, &error.to_string()))?;
        check_name(site, &series, request.undeclared)?;

        let segment = series.tag.segment();
        let (batch, rollups) = batches.entry(segment.to_owned()).or_insert_with(|| {
            let samples = buffer.take().unwrap_or_default();
            (options.new_batch(segment, node, samples), vec![])
        });

        let next = u32::try_from(batch.tags.len()).unwrap_or(u32::MAX);
        let number = *numbers.entry(message.tag.clone()).or_insert(next);
        // Restored history keeps the unit and the type under which it was recorded.
        let spec = site
            .tag(&series.tag)
            .map(|(_, tag)| tag)
            .filter(|_| options.coverage.is_none());
        let header = tag_header(spec, &series, number, &message)?;
        add_header(batch, header, &message)?;

        if options.is_hourly {
            rollups.extend(hourly_rollups(&message)?);
        } else if message.interval_ms > 0 {
            return Err(invalid_series(
                &message.tag,
                "contains interval means, not samples",
            ));
        }

        let first_new_sample = batch.samples.len();
        append_samples(
            &mut batch.samples,
            spec.map(|tag| tag.value_type),
            number,
            &message,
            options.now_ms,
        )?;
        options.check_covered(&batch.samples[first_new_sample..], &message.tag)?;
    }

    Ok(batches)
}

/// Returns the number of samples in a message, or fails if there are too many.
fn count_samples(request: &v1::IngestHistoryRequest) -> Result<usize, ApiError> {
    let count = request
        .tags
        .iter()
        .map(|tag| tag.time_ms.len() / 8)
        .sum::<usize>();
    if count > SAMPLES_MAX {
        return Err(ApiError::new(
            ErrorCode::TooLarge,
            format!("more than {SAMPLES_MAX} samples in one message; send several"),
        ));
    }
    Ok(count)
}

/// What applies to all series of a message.
struct ImportOptions {
    hold_ms: i64,
    cause: String,
    /// The period and the gaps, if the message restores history.
    coverage: Option<Coverage>,
    /// Whether the rows are hourly rollups.
    is_hourly: bool,
    now_ms: i64,
}

impl ImportOptions {
    fn of(request: &v1::IngestHistoryRequest) -> Result<Self, ApiError> {
        let hold_ms = i64::try_from(request.hold_ms)
            .ok()
            .filter(|hold| *hold > 0)
            .unwrap_or(DEFAULT_HOLD_MS);
        let cause = match (request.actor.as_str(), request.source.as_str()) {
            ("", "") => "imported".to_owned(),
            (actor, "") => format!("imported by {actor}"),
            ("", source) => format!("imported from {source}"),
            (actor, source) => format!("imported by {actor} from {source}"),
        };

        let now_ms = clock::now().as_millis();
        let coverage = request
            .coverage
            .as_ref()
            .filter(|_| !request.tags.is_empty());
        let coverage = coverage
            .map(|wire| Coverage::parse(wire, now_ms + AHEAD_MS_MAX))
            .transpose()
            .map_err(|error| invalid_series("coverage", &error))?;
        let is_hourly = coverage.is_some()
            && request
                .tags
                .iter()
                .all(|tag| tag.interval_ms == HOUR_MS.unsigned_abs());

        Ok(Self {
            hold_ms,
            cause,
            coverage,
            is_hourly,
            now_ms,
        })
    }

    fn new_batch(
        &self,
        segment: &str,
        node: &(NodeId, String),
        samples: Vec<TagSample>,
    ) -> ImportBatch {
        ImportBatch {
            segment: segment.to_owned(),
            node: node.clone(),
            cause: self.cause.clone(),
            tags: vec![],
            samples,
            hold_ms: self.hold_ms,
            tag_holds_ms: BTreeMap::new(),
            corrections: BTreeSet::new(),
            coverage: self.coverage.clone(),
        }
    }

    /// Rejects a sample outside the period of restored history.
    fn check_covered(&self, samples: &[TagSample], tag: &str) -> Result<(), ApiError> {
        let Some(coverage) = &self.coverage else {
            return Ok(());
        };

        let is_outside = |sample: &&TagSample| !coverage.period.contains(&sample.time_ms);
        if let Some(sample) = samples.iter().find(is_outside) {
            return Err(invalid_series(
                tag,
                &format!(
                    "has a row at {} ms since 1970, which is outside `coverage`",
                    sample.time_ms
                ),
            ));
        }
        Ok(())
    }
}

/// Adds a series to its batch, with its own hold time if it has one.
fn add_header(
    batch: &mut ImportBatch,
    header: TagHeader,
    message: &v1::TagHistory,
) -> Result<(), ApiError> {
    let number = header.number;
    match batch.tags.get(number as usize) {
        // The samples of one tag may be split over several entries.
        Some(existing) if *existing == header => {}
        Some(existing) => {
            return Err(invalid_series(
                &message.tag,
                &format!(
                    "appears twice, with units {:?} and {:?}",
                    existing.unit, header.unit
                ),
            ));
        }
        None => batch.tags.push(header),
    }

    if message.hold_ms > 0 {
        let hold_ms = i64::try_from(message.hold_ms).unwrap_or(i64::MAX);
        batch.tag_holds_ms.insert(number, hold_ms);
    }
    Ok(())
}

fn invalid_series(tag: &str, reason: &str) -> ApiError {
    ApiError::new(ErrorCode::BadRequest, format!("{tag}: {reason}"))
}

/// Rejects a tag that is not in the site configuration, unless the request allows that.
fn check_name(
    site: &SiteSpec,
    Series { tag: path, .. }: &Series,
    undeclared: bool,
) -> Result<(), ApiError> {
    let unknown = |message: String| Err(ApiError::new(ErrorCode::UnknownTag, message));
    if !site.segments.contains_key(path.segment()) {
        return unknown(format!(
            "{path}: the site has no segment {}",
            path.segment()
        ));
    }

    // Samples of a former name become the early history of the renamed tag.
    let is_former = || {
        site.tags()
            .any(|(_, _, tag)| tag.was.iter().any(|former| former.tag == *path))
    };
    if site.tag(path).is_none() && !undeclared && !is_former() {
        return unknown(format!(
            "{path} is not a tag of this site; set `undeclared` to import it anyway"
        ));
    }

    Ok(())
}

/// Builds the header of a series from the tag's configuration, or from the message if the tag is
/// not configured.
fn tag_header(
    spec: Option<&TagSpec>,
    series: &Series,
    number: u32,
    message: &v1::TagHistory,
) -> Result<TagHeader, ApiError> {
    let tag = series.name();
    let Some(spec) = spec else {
        let kind = if message.r#type.is_empty() {
            "f64"
        } else {
            &message.r#type
        };
        // The footer of a history file separates its fields by tabs and line breaks.
        if kind.contains(char::is_control) {
            return Err(invalid_series(
                &message.tag,
                &format!("{kind:?} is not a type"),
            ));
        }

        return Ok(TagHeader {
            number,
            tag,
            unit: message.unit.clone(),
            kind: kind.to_owned(),
            every_ms: 0,
        });
    };

    if !message.unit.is_empty() && message.unit != spec.unit {
        return Err(invalid_series(
            &message.tag,
            &format!(
                "is in {:?}, and these samples are in {:?}",
                spec.unit, message.unit
            ),
        ));
    }

    Ok(TagHeader {
        number,
        tag,
        unit: spec.unit.clone(),
        kind: spec.value_type.to_string(),
        every_ms: 0,
    })
}

/// Parses the minimum, maximum and held time of each hourly row.
fn hourly_rollups(message: &v1::TagHistory) -> Result<Vec<Rollup>, ApiError> {
    let columns = [&message.min, &message.max, &message.held_ms];
    if columns
        .iter()
        .any(|column| column.len() != message.time_ms.len())
    {
        return Err(invalid_series(
            &message.tag,
            "hourly rollups need `min`, `max` and `held_ms` for each row",
        ));
    }

    let [min, max, held_ms] = columns.map(|column| {
        column
            .as_chunks::<8>()
            .0
            .iter()
            .map(|bytes| f64::from_le_bytes(*bytes))
    });
    let rollups: Vec<Rollup> = min
        .zip(max)
        .zip(held_ms)
        .map(|((min, max), held_ms)| Rollup {
            min,
            max,
            held_ms,
            interval_ms: HOUR_MS,
            last: None,
            has_imports: false,
        })
        .collect();

    if rollups
        .iter()
        .any(|rollup| !rollup.held_ms.is_finite() || rollup.held_ms < 0.0)
    {
        return Err(invalid_series(
            &message.tag,
            "`held_ms` must be a finite number, and not negative",
        ));
    }

    Ok(rollups)
}

/// Validates the samples of a message and appends them to `samples`.
fn append_samples(
    samples: &mut Vec<TagSample>,
    value_type: Option<ValueType>,
    tag: u32,
    message: &v1::TagHistory,
    now_ms: i64,
) -> Result<(), ApiError> {
    let invalid = |reason: &str| invalid_series(&message.tag, reason);
    let (times, time_remainder) = message.time_ms.as_chunks::<8>();
    let (values, value_remainder) = message.value.as_chunks::<8>();
    let has_qualities = !message.quality.is_empty();
    if !time_remainder.is_empty()
        || !value_remainder.is_empty()
        || times.len() != values.len()
        || (has_qualities && message.quality.len() != times.len())
    {
        return Err(invalid("the columns have different lengths"));
    }

    samples.reserve(times.len());
    for (row, (time, value)) in times.iter().zip(values).enumerate() {
        let time_ms = i64::from_le_bytes(*time);
        let number = f64::from_le_bytes(*value);
        if time_ms < 0 || time_ms > now_ms + AHEAD_MS_MAX {
            return Err(invalid(&format!(
                "row {row} has the timestamp {time_ms} ms since 1970, which is {}",
                if time_ms < 0 {
                    "negative"
                } else {
                    "in the future"
                }
            )));
        }

        let quality = if has_qualities {
            message.quality[row]
        } else {
            1
        };
        if v1::Quality::try_from(i32::from(quality))
            .map_or(true, |quality| quality == v1::Quality::Unspecified)
        {
            return Err(invalid(&format!(
                "row {row} has the invalid quality {quality}"
            )));
        }

        let text = u32::try_from(row)
            .ok()
            .and_then(|row| message.text.get(&row))
            .cloned();
        let fits = match (value_type, &text) {
            (Some(ValueType::Text(_)), None) => number.is_nan(),
            (Some(ValueType::Text(_)), Some(_)) | (None, _) | (_, None) => true,
            // Integers beyond 2^53 are also sent as text.
            (Some(_), Some(text)) => text.parse::<i128>().is_ok(),
        };
        if !fits {
            let value = text.unwrap_or_else(|| number.to_string());
            return Err(invalid(&format!(
                "row {row} is {value:?}, which is not valid for the tag's type"
            )));
        }

        let number = Some(number).filter(|number| !number.is_nan());
        samples.push(TagSample {
            tag,
            time_ms,
            value: StoredValue::from_columns(number, text, quality),
        });
    }

    Ok(())
}
