//! Compares a preset with the lab or with another preset. A comparison with the lab is also the
//! review of a restore or an undo.

use super::lab::{LabValue, OUTDATED_NOTE, ReadFrom, is_equal, lab_values, readback};
use super::restores::find;
use super::{label, load, order, programs, try_catch_up};
use crate::auth::caller;
use crate::documents::renames::follow_in_rows;
use crate::error::ApiError;
use crate::services::Services;
use labkeeper_config::{Preset, PresetRow};
use labkeeper_host::clock;
use labkeeper_machine::restores::{Restore, RestoreRow};
use labkeeper_machine::{Machine, Operation, RequestOrigin, SetpointRequest};
use labkeeper_model::site::{SiteSpec, TagSpec};
use labkeeper_model::{CommandId, CommandState, ErrorCode, Revision, TagPath, Value};
use labkeeper_proto::{convert, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A row to compare. It has no value if only the other preset has the tag, or if an undo does not
/// know the earlier value.
struct Row {
    tag: TagPath,
    value: Option<Value>,
    unit: String,
    wait: bool,
}

impl Row {
    fn with_value(&self) -> Option<PresetRow> {
        Some(PresetRow {
            tag: self.tag.clone(),
            value: self.value.clone()?,
            unit: self.unit.clone(),
            wait: self.wait,
        })
    }
}

impl From<PresetRow> for Row {
    fn from(row: PresetRow) -> Self {
        Self {
            tag: row.tag,
            value: Some(row.value),
            unit: row.unit,
            wait: row.wait,
        }
    }
}

/// # Errors
/// Fails if a preset or the restore does not exist.
pub async fn compare(
    services: &Services,
    request: v1::ComparePresetRequest,
) -> Result<v1::ComparePresetResponse, ApiError> {
    let (name, rows): (String, Vec<Row>) = if request.undo.is_empty() {
        let _ = try_catch_up(&services.cluster).await;
        (
            request.name.clone(),
            load(&services.cluster, &request.name)?
                .0
                .rows
                .into_iter()
                .map(Row::from)
                .collect(),
        )
    } else {
        let restore = find(&services.cluster, &request.undo).await?;
        (
            restore.request.preset.to_string(),
            undo_rows(
                &services.cluster.read(|machine| machine.site().clone()),
                &restore,
            ),
        )
    };

    let site = services.cluster.read(|machine| machine.site().clone());
    if !request.other.is_empty() {
        let (other, _) = load(&services.cluster, &request.other)?;
        return Ok(v1::ComparePresetResponse {
            name,
            rows: with_preset(&site, rows, &other),
        });
    }

    let paths: BTreeSet<TagPath> = rows
        .iter()
        .flat_map(|row| [Some(row.tag.clone()), readback(&site, &row.tag)])
        .flatten()
        .collect();
    let lab = lab_values(
        &services.tags,
        paths,
        if request.cached {
            ReadFrom::LastPoll
        } else {
            ReadFrom::Devices
        },
    )
    .await;

    let actor = caller().name(&request.actor);
    let refusals = services
        .cluster
        .read(|machine| refusals(machine, &rows, &actor));

    let mut review = Vec::new();
    let mut to_write = Vec::new();
    for (row, refusals) in rows.iter().zip(refusals) {
        let mut compared = with_lab(&site, row, lab.get(&row.tag));
        if compared.equal
            && let Some(note) = readback_difference(&site, row, &lab)
        {
            compared.equal = false;
            compared.note = note;
        }

        if programs::is_control_tag(&site, &row.tag) {
            // Clients of every version omit an equal row, so the other rows of a stored preset are
            // still restored.
            compared.equal = true;
            "never restored".clone_into(&mut compared.note);
            compared.warnings.push(format!(
                "{} is not written, because {}; remove the row",
                row.tag,
                programs::CONTROL_REASON
            ));
        } else {
            compared.refusals = refusals;
        }

        to_write.extend(row.with_value().filter(|_| !compared.equal));
        review.push(compared);
    }

    let mut warnings = order::warnings(&site, &to_write);
    warnings.extend(
        services
            .cluster
            .read(|machine| programs::warnings(machine, &to_write, &request.actor)),
    );
    for (row, compared) in rows.iter().zip(&mut review) {
        compared.warnings.extend(
            warnings
                .iter()
                .filter(|(tag, _)| *tag == row.tag)
                .map(|(_, text)| text.clone()),
        );
    }

    Ok(v1::ComparePresetResponse { name, rows: review })
}

/// Returns the earlier values of the rows that a restore may have written, last row first. Each
/// waits, because the reverse order is new.
fn undo_rows(site: &SiteSpec, restore: &Restore) -> Vec<Row> {
    let started = restore
        .request
        .rows
        .iter()
        .zip(&restore.results)
        .filter(|(_, result)| result.state != CommandState::Rejected);
    let mut rows: Vec<Row> = started
        .rev()
        .map(|(row, _)| Row {
            tag: row.tag.clone(),
            value: row.before.clone(),
            unit: row.unit.clone(),
            wait: true,
        })
        .collect();

    let mut known: Vec<PresetRow> = rows.iter().filter_map(Row::with_value).collect();
    follow_in_rows(site, &mut known);
    for (row, renamed) in rows.iter_mut().filter(|row| row.value.is_some()).zip(known) {
        *row = renamed.into();
    }
    rows
}

/// Returns the refusals of each row for the current caller.
fn refusals(machine: &Machine, rows: &[Row], actor: &str) -> Vec<Vec<v1::Error>> {
    let identity = caller().log_identity();
    let now = clock::now();
    let to_restore_row = |row: &Row| {
        let revision = machine
            .setpoint(&row.tag)
            .map_or(Revision(0), |setpoint| setpoint.revision);
        Some(RestoreRow {
            tag: row.tag.clone(),
            value: row.value.clone()?,
            unit: row.unit.clone(),
            wait: row.wait,
            before: None,
            revision,
        })
    };
    let restore_rows: Vec<RestoreRow> = rows.iter().filter_map(to_restore_row).collect();

    let mut by_tag = BTreeMap::new();
    for (row, mut refusals) in restore_rows
        .iter()
        .zip(machine.restore_refusals(&restore_rows, actor))
    {
        let tag = row.tag.clone();
        let value = row.value.clone();
        let setpoint = SetpointRequest {
            id: CommandId([0; 16]),
            tag,
            value,
            expected_revision: None,
            deadline: now,
            ramp_per_s: None,
        };
        let mut command = Operation::Setpoint(setpoint).into_command(RequestOrigin::default());
        if let Some(identity) = &identity {
            command = command.with_caller(identity.clone());
        }

        refusals.extend(
            machine
                .authorize_command(&command, now)
                .err()
                .map(|rejection| (rejection.code, rejection.message)),
        );
        let errors = refusals.iter().map(|refusal| v1::Error {
            remedy: crate::remedy::for_tag(machine, &row.tag, refusal.0).to_owned(),
            ..v1::Error::from(refusal)
        });
        by_tag.insert(&row.tag, errors.collect::<Vec<_>>());
    }

    let unknown = |row: &Row| {
        vec![convert::error(
            ErrorCode::BadRequest,
            format!("the earlier value of {} is unknown", row.tag),
        )]
    };
    rows.iter()
        .map(|row| by_tag.remove(&row.tag).unwrap_or_else(|| unknown(row)))
        .collect()
}

/// Returns why the readback does not confirm a row's value. A front panel may change only the
/// readback.
fn readback_difference(
    site: &SiteSpec,
    row: &Row,
    lab: &BTreeMap<TagPath, LabValue>,
) -> Option<String> {
    let (tag, (_, spec)) = readback(site, &row.tag).zip(site.tag(&row.tag))?;
    let (known, wanted) = lab.get(&tag).zip(row.value.as_ref())?;

    match known.reading.as_ref().filter(|_| !known.is_outdated) {
        Some(reading) if is_equal(&row.tag, spec, wanted, reading) => None,
        Some(reading) => {
            let shown = site
                .label(&tag, reading)
                .map_or_else(|| reading.to_string(), str::to_owned);
            Some(format!("the readback {} has {shown}", tag.tag()))
        }
        None => Some(format!("the readback {} has no current reading", tag.tag())),
    }
}

fn with_lab(site: &SiteSpec, row: &Row, lab: Option<&LabValue>) -> v1::ComparedRow {
    let Some(((_, spec), lab)) = site.tag(&row.tag).zip(lab) else {
        return compared(site, row, None, "");
    };

    let current = lab.current(&row.tag, spec);
    let mut result = compared(site, row, current, &spec.unit);
    if lab.is_in_progress {
        result.equal = false;
        "a command is in progress".clone_into(&mut result.note);
    } else if lab.is_outdated {
        result.equal = false;
        OUTDATED_NOTE.clone_into(&mut result.note);
    } else if current.is_none() {
        result.note = lab.describe_missing_reading();
    }

    result.ramp_ms =
        ramp_ms(spec, current.or(lab.setpoint.as_ref()), row.value.as_ref()).unwrap_or(0);
    result
}

fn ramp_ms(spec: &TagSpec, from: Option<&Value>, to: Option<&Value>) -> Option<u64> {
    // A row that the tag refuses is listed with its time too.
    let to = to?;
    let target = spec.accept(to).unwrap_or_else(|_| to.clone());
    let seconds = (to.as_f64()? - from?.as_f64()?).abs() / spec.ramp_rate(&target, None)?;
    u64::try_from(Duration::try_from_secs_f64(seconds).ok()?.as_millis()).ok()
}

fn with_preset(site: &SiteSpec, mut rows: Vec<Row>, other: &Preset) -> Vec<v1::ComparedRow> {
    let own: BTreeSet<TagPath> = rows.iter().map(|row| row.tag.clone()).collect();
    let only_other = other.rows.iter().filter(|row| !own.contains(&row.tag));
    rows.extend(only_other.map(|row| Row {
        value: None,
        ..Row::from(row.clone())
    }));

    let others: BTreeMap<&TagPath, &PresetRow> =
        other.rows.iter().map(|row| (&row.tag, row)).collect();
    let compare_row = |row: &Row| match others.get(&row.tag) {
        Some(other) => compared(site, row, Some(&other.value), &other.unit),
        None => compared(site, row, None, ""),
    };
    rows.iter().map(compare_row).collect()
}

fn compared(
    site: &SiteSpec,
    row: &Row,
    current: Option<&Value>,
    current_unit: &str,
) -> v1::ComparedRow {
    let spec = site.tag(&row.tag).map(|(_, spec)| spec);
    let has_same_unit = row.unit.is_empty() || row.unit == current_unit;
    let is_same = |(saved, current): (&Value, &Value)| {
        spec.map_or(saved == current, |spec| {
            is_equal(&row.tag, spec, saved, current)
        })
    };

    let value = row.value.as_ref().map(v1::Value::from);
    v1::ComparedRow {
        saved: Some(v1::PresetRow {
            tag: row.tag.to_string(),
            value,
            unit: row.unit.clone(),
            no_wait: !row.wait,
        }),
        current: current.map(v1::Value::from),
        current_unit: current_unit.to_owned(),
        equal: has_same_unit && row.value.as_ref().zip(current).is_some_and(is_same),
        saved_label: label(site, &row.tag, row.value.as_ref()),
        current_label: label(site, &row.tag, current),
        ..Default::default()
    }
}
