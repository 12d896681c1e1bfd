//! Pairs each imported setpoint `X` with its readback `X_RBV`, as areaDetector and many other IOCs
//! name it.

use super::browse::{describe, record};
use super::motor::add;
use crate::variable::{BrowseRequest, Catalog, Variable};
use labkeeper_model::site::{Access, TagSpec, ValueType, Verify};
use std::collections::BTreeSet;
use std::time::Duration;

const SUFFIX: &str = "_RBV";
/// Covers a device that stores single precision. `PREC` is not used, because a small setpoint would
/// then be verified by a reading of 0.
const RELATIVE_TOLERANCE: f64 = 1e-6;
/// The slowest standard scan of a record takes 10 s, and a poll must follow it.
const TIMEOUT: Duration = Duration::from_secs(15);

fn record_of(variable: &Variable) -> Option<&str> {
    let pv = variable.tag.source.variable()?.name();
    // A long text is read as `X.$` or `X.VAL$`.
    record(pv.trim_end_matches(['$', '.']))
}

/// Returns the name that the readback of a variable would have, if the variable is a setpoint.
fn readback_name(variable: &Variable) -> Option<String> {
    let name = record_of(variable)
        .filter(|name| variable.tag.access.is_writable() && !name.ends_with(SUFFIX))?;
    Some(format!("{name}{SUFFIX}"))
}

/// Adds the readbacks that the user has not listed.
pub(super) async fn find(request: &BrowseRequest, catalog: &mut Catalog) {
    let listed: BTreeSet<&str> = request
        .names
        .iter()
        .filter_map(|name| record(name.trim_end_matches(['$', '.'])))
        .collect();

    let names: Vec<String> = catalog
        .variables
        .iter()
        .filter_map(readback_name)
        .filter(|name| !listed.contains(name.as_str()))
        .collect();
    if names.is_empty() {
        return;
    }

    match describe(request, &names).await {
        Ok(found) => {
            catalog.warnings.extend(found.warnings);
            for mut variable in found.variables {
                variable.tag.access = Access::Read;
                variable.tag.limits = None;
                catalog.variables.push(variable);
            }
        }
        Err(error) => catalog.warnings.push((
            format!("*{SUFFIX}"),
            format!("the search for readbacks failed ({error}); list them by name"),
        )),
    }
}

/// Names each readback in its setpoint, and makes it read-only. The suggested names lack the first
/// `prefix` bytes.
pub(super) fn pair(catalog: &mut Catalog, prefix: usize) {
    let position = |catalog: &Catalog, name: &str| {
        catalog
            .variables
            .iter()
            .position(|variable| record_of(variable) == Some(name))
    };

    let records: BTreeSet<&str> = catalog.variables.iter().filter_map(record_of).collect();
    let names: Vec<String> = catalog
        .variables
        .iter()
        .filter_map(readback_name)
        .filter(|name| records.contains(name.as_str()))
        .collect();

    for name in names {
        let target = &name[..name.len() - SUFFIX.len()];
        let Some((setpoint, readback)) = position(catalog, target).zip(position(catalog, &name))
        else {
            continue;
        };

        let Some(relative) = relative_tolerance(
            &catalog.variables[setpoint].tag,
            &catalog.variables[readback].tag,
        ) else {
            catalog.warnings.push((
                target.to_owned(),
                format!("{name} has another type or unit; name the readback in verify"),
            ));
            continue;
        };

        let variable = catalog.variables.remove(readback);
        let readback = add(
            catalog,
            variable,
            target.get(prefix..).unwrap_or(target),
            "RBV",
        );
        if let Some((setpoint, readback)) = position(catalog, target).zip(readback) {
            catalog.variables[setpoint].tag.verify = Some(Verify {
                readback,
                tolerance: 0.0,
                relative,
                timeout: TIMEOUT,
            });
        }
    }
}

/// Returns `None` if the values of the two tags cannot be compared.
fn relative_tolerance(setpoint: &TagSpec, readback: &TagSpec) -> Option<f64> {
    let have_same_unit =
        setpoint.unit == readback.unit || setpoint.unit.is_empty() || readback.unit.is_empty();
    let have_same_kind = readback.array.is_none()
        && setpoint.value_type.is_number() == readback.value_type.is_number();
    let is_real = matches!(setpoint.value_type, ValueType::F32 | ValueType::F64);
    (have_same_unit && have_same_kind).then_some(if is_real { RELATIVE_TOLERANCE } else { 0.0 })
}
