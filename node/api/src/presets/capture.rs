//! Collects the current or past values of the selected tags as a preset. Lists the omitted tags,
//! and the differences from the setpoints.

use super::lab::{
    LabValue, OUTDATED_NOTE, ReadFrom, is_equal, lab_values, readback, without_noise,
};
use super::programs::{CONTROL_REASON, is_control_tag};
use super::{load, order, preset_to_wire, try_catch_up};
use crate::error::ApiError;
use crate::history::History;
use crate::services::Services;
use crate::tags::selectors;
use labkeeper_config::{PRESET_ROWS_MAX, Preset, PresetRow};
use labkeeper_history::readings;
use labkeeper_history::series::Series;
use labkeeper_host::clock;
use labkeeper_model::site::{DeviceSpec, SiteSpec, TagSpec, ValueType};
use labkeeper_model::{ErrorCode, Quality, TagPath, Value};
use labkeeper_proto::v1;
use std::collections::{BTreeMap, BTreeSet};

/// Number of series in one history query, which accepts 64 selectors.
const QUERY_SERIES_MAX: usize = 64;

/// The value of each tag, or the reason why it has none.
type Values = BTreeMap<TagPath, Result<Value, String>>;
type LabValues = BTreeMap<TagPath, LabValue>;

/// # Errors
/// Fails if a glob is malformed or selects no writable tag, if there are too many tags, or if the
/// history cannot be queried.
pub async fn capture(
    services: &Services,
    request: v1::CapturePresetRequest,
) -> Result<v1::CapturePresetResponse, ApiError> {
    let _ = try_catch_up(&services.cluster).await;
    let (previous, revision) = match load(&services.cluster, &request.name) {
        Ok((preset, revision)) => (preset, revision.revision),
        Err(error) if request.selectors.is_empty() => return Err(error),
        Err(_) => (Preset::default(), 0),
    };

    let site = services.cluster.read(|machine| machine.site().clone());
    let mut values = Values::new();
    let mut wanted = BTreeSet::new();
    for tag in selected_tags(&site, &request.selectors, &previous)? {
        if let Some(reason) = site
            .tag(&tag)
            .map_or(Some("the site has no such tag"), |(device, spec)| {
                exclusion(&site, &tag, device, spec)
            })
        {
            values.insert(tag, Err(reason.to_owned()));
        } else {
            wanted.insert(tag);
        }
    }

    if wanted.len() > PRESET_ROWS_MAX {
        let message = format!(
            "{} writable tags are selected, and a preset has at most {PRESET_ROWS_MAX} rows",
            wanted.len()
        );
        return Err(ApiError::new(ErrorCode::TooLarge, message));
    }

    let is_past = request.at_unix_ms != 0;
    let lab = if is_past {
        past_values(&services.history, &site, wanted.clone(), request.at_unix_ms).await?
    } else {
        let mut paths: BTreeSet<TagPath> = wanted
            .iter()
            .filter_map(|tag| readback(&site, tag))
            .collect();
        paths.extend(wanted.iter().cloned());
        lab_values(&services.tags, paths, ReadFrom::Devices).await
    };

    for tag in wanted {
        let Some(((_, spec), known)) = site.tag(&tag).zip(lab.get(&tag)) else {
            continue;
        };
        // A tag that is not polled may never have been read.
        let value = known
            .current(&tag, spec)
            .or(known.setpoint.as_ref().filter(|_| spec.on_request));
        values.insert(
            tag,
            value
                .cloned()
                .ok_or_else(|| describe_missing_value(known, is_past)),
        );
    }

    let (preset, omitted) = assemble(&site, values, previous);
    let differences = preset
        .rows
        .iter()
        .filter_map(|row| Some((row.tag.to_string(), difference(&site, row, &lab)?)))
        .collect();
    Ok(v1::CapturePresetResponse {
        preset: Some(preset_to_wire(&preset)),
        omitted,
        revision,
        differences,
    })
}

fn describe_missing_value(known: &LabValue, is_past: bool) -> String {
    if is_past {
        "the history has no good value in its present unit at that time".to_owned()
    } else if known.setpoint.is_some() {
        known.describe_missing_reading()
    } else {
        format!(
            "it has no valid setpoint, and {}",
            known.describe_missing_reading()
        )
    }
}

/// Describes how the device differs from the setpoint of a row. A separate readback is a
/// measurement, so it is named but not saved.
fn difference(site: &SiteSpec, row: &PresetRow, lab: &LabValues) -> Option<String> {
    let ((_, spec), known) = site.tag(&row.tag).zip(lab.get(&row.tag))?;
    if known.is_outdated {
        return Some(OUTDATED_NOTE.to_owned());
    }

    let show = |value: &Value| {
        site.label(&row.tag, value).map_or_else(
            || format!("{value} {}", spec.unit).trim_end().to_owned(),
            str::to_owned,
        )
    };

    if let Some(setpoint) = known
        .setpoint
        .as_ref()
        .filter(|setpoint| !is_equal(&row.tag, spec, setpoint, &row.value))
    {
        let progress = if known.is_in_progress {
            ", whose command is in progress"
        } else {
            ""
        };
        return Some(format!(
            "the device's value {} is saved, not the setpoint {}{progress}",
            show(&row.value),
            show(setpoint)
        ));
    }

    if known.reading.is_none() && spec.access.is_readable() {
        return Some("the setpoint is saved, because the tag has no good reading".to_owned());
    }

    let readback = readback(site, &row.tag)?;
    let reading = lab
        .get(&readback)?
        .reading
        .as_ref()
        .filter(|reading| !is_equal(&row.tag, spec, &row.value, reading))?;
    Some(format!(
        "{} is saved, but the readback {} has {}",
        show(&row.value),
        readback.tag(),
        show(reading)
    ))
}

/// Returns the writable tags that the globs select, or the tags of the previous revision if there
/// is no glob.
fn selected_tags(
    site: &SiteSpec,
    texts: &[String],
    previous: &Preset,
) -> Result<Vec<TagPath>, ApiError> {
    if texts.is_empty() {
        return Ok(previous.rows.iter().map(|row| row.tag.clone()).collect());
    }

    let globs = selectors(texts)?;
    let writable: Vec<TagPath> = site
        .tags()
        .filter(|(.., spec)| spec.access.is_writable())
        .map(|(tag, ..)| tag)
        .collect();

    if let Some((text, _)) = texts
        .iter()
        .zip(&globs)
        .find(|(_, glob)| !writable.iter().any(|tag| glob.matches(tag)))
    {
        return Err(ApiError::unknown_tag(
            text,
            format!("{text} selects no writable tag"),
        ));
    }

    Ok(writable
        .into_iter()
        .filter(|tag| globs.iter().any(|glob| glob.matches(tag)))
        .collect())
}

/// Returns why a preset cannot contain a tag.
fn exclusion(
    site: &SiteSpec,
    tag: &TagPath,
    device: &DeviceSpec,
    spec: &TagSpec,
) -> Option<&'static str> {
    if !spec.access.is_writable() {
        Some("it is read-only")
    } else if spec.action.is_some() {
        Some("it is an action")
    } else if is_control_tag(site, tag) {
        Some(CONTROL_REASON)
    } else if spec.select.is_some() {
        Some("it needs select-before-operate")
    } else if device
        .heartbeat
        .as_ref()
        .is_some_and(|heartbeat| heartbeat.tag.as_str() == tag.tag())
    {
        Some("it is the device's heartbeat")
    } else {
        None
    }
}

/// Builds the preset. Rows of the previous revision keep their order and their `wait`.
fn assemble(site: &SiteSpec, values: Values, previous: Preset) -> (Preset, Vec<v1::OmittedTag>) {
    let earlier: BTreeMap<&TagPath, bool> = previous
        .rows
        .iter()
        .map(|row| (&row.tag, row.wait))
        .collect();

    let mut rows = Vec::new();
    let mut omitted = Vec::new();
    for (tag, value) in values {
        let accepted = value.and_then(|value| {
            let (_, spec) = site
                .tag(&tag)
                .ok_or_else(|| "the site has no such tag".to_owned())?;
            let accepted = spec
                .accept(&value)
                .map_err(|error| format!("its value {value} cannot be set: {error}"))?;
            Ok((accepted, spec.unit.clone()))
        });

        match accepted {
            Ok((value, unit)) => rows.push(PresetRow {
                wait: earlier.get(&tag).is_none_or(|wait| *wait),
                tag,
                value,
                unit,
            }),
            Err(reason) => omitted.push(v1::OmittedTag {
                tag: tag.to_string(),
                reason,
            }),
        }
    }

    order::sort(site, &mut rows, &previous.rows);
    omitted.truncate(PRESET_ROWS_MAX);
    (
        Preset {
            description: previous.description.clone(),
            rows,
        },
        omitted,
    )
}

/// Returns the setpoints and the good readings at a past time.
async fn past_values(
    history: &History,
    site: &SiteSpec,
    tags: BTreeSet<TagPath>,
    at_ms: i64,
) -> Result<LabValues, ApiError> {
    if at_ms > clock::now().as_millis() {
        return Err(ApiError::new(
            ErrorCode::BadRequest,
            "the time of the values is in the future",
        ));
    }

    let mut names = Vec::new();
    for tag in &tags {
        names.push(Series::setpoints(tag.clone()).to_string());
        if site
            .tag(tag)
            .is_some_and(|(_, spec)| spec.access.is_readable())
        {
            names.push(tag.to_string());
        }
    }

    let mut recorded: BTreeMap<String, Vec<v1::TagHistory>> = BTreeMap::new();
    for chunk in names.chunks(QUERY_SERIES_MAX) {
        let query = v1::QueryHistoryRequest {
            selectors: chunk.to_vec(),
            from_unix_ms: at_ms,
            to_unix_ms: at_ms + 1,
            ..Default::default()
        };
        let mut responses = history.query(&query).await?;
        while let Some(response) = responses.recv().await {
            for message in response?.tags {
                recorded
                    .entry(message.tag.clone())
                    .or_default()
                    .push(message);
            }
        }
    }

    let value_of = |tag: &TagPath| -> Option<(TagPath, LabValue)> {
        let (_, spec) = site.tag(tag)?;
        let last = |series: Series| recorded_value(recorded.get(&series.to_string())?, spec, at_ms);
        let reading =
            last(Series::readings(tag.clone())).map(|reading| without_noise(spec, reading));
        Some((
            tag.clone(),
            LabValue {
                setpoint: last(Series::setpoints(tag.clone())),
                reading,
                ..LabValue::default()
            },
        ))
    };
    Ok(tags.iter().filter_map(value_of).collect())
}

/// Returns the good value of a series at a time. An hourly rollup counts only if the value was
/// constant.
fn recorded_value(messages: &[v1::TagHistory], spec: &TagSpec, at_ms: i64) -> Option<Value> {
    let history = readings::decode(messages)?;
    let mut steps = history.steps(at_ms..at_ms + 1);
    let step = steps.find(|step| step.from_ms == at_ms)?;
    if step.unit != spec.unit || step.quality_byte.quality() != Quality::Good {
        return None;
    }

    let number = Some(step.value).filter(|number| number.is_finite());
    match (spec.value_type, step.text()) {
        (ValueType::Text(_), text) => text.map(|text| Value::Text(text.to_owned())),
        (ValueType::Bool, _) => number.map(|number| Value::Bool(number > 0.5)),
        (_, Some(digits)) => digits
            .parse()
            .map(Value::I64)
            .or_else(|_| digits.parse().map(Value::U64))
            .ok(),
        (_, None) => number.map(Value::F64),
    }
}
