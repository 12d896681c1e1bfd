//! Completes the import of motor records with their readback, their stop action and their "done"
//! flag.

use super::browse::describe;
use crate::driver::{DriverError, Reading};
use crate::variable::{BrowseRequest, Catalog, Variable};
use labkeeper_model::Name;
use labkeeper_model::foreign_name::name_from_text;
use labkeeper_model::site::{Access, Done, TagSpec, ValueType, Verify};

/// The fields that become tags. Only a motor record has `DMOV`.
const FIELDS: [&str; 3] = ["RBV", "DMOV", "STOP"];
/// The retry deadband and the step size. The record accepts a position within the larger of them.
const TOLERANCE_FIELDS: [&str; 2] = ["RDBD", "MRES"];
/// The rounding error of the conversion between steps and user coordinates, with a wide margin.
const RELATIVE_TOLERANCE: f64 = 1e-12;

/// Finds the motor records among the variables, and adds their missing fields. The suggested names
/// lack the first `prefix` bytes.
pub(super) async fn complete(
    request: &BrowseRequest,
    catalog: &mut Catalog,
    prefix: usize,
) -> Result<(), DriverError> {
    let flags: Vec<String> = catalog
        .variables
        .iter()
        .filter_map(record)
        .map(|record| format!("{record}.DMOV"))
        .collect();
    if flags.is_empty() {
        return Ok(());
    }

    let flags = describe(request, &flags).await?.variables;
    let motors: Vec<&str> = flags
        .iter()
        .filter_map(|flag| flag.name.strip_suffix(".DMOV"))
        .collect();
    if motors.is_empty() {
        return Ok(());
    }

    let names: Vec<String> = motors
        .iter()
        .flat_map(|motor| {
            FIELDS
                .iter()
                .chain(&TOLERANCE_FIELDS)
                .map(move |field| format!("{motor}.{field}"))
        })
        .collect();
    let mut fields = describe(request, &names).await?.variables;

    for motor in motors {
        link(catalog, motor, &motor[prefix..], &mut fields);
    }
    Ok(())
}

/// Returns the record's name if a variable could be the target of a motor.
fn record(variable: &Variable) -> Option<&str> {
    let pv = variable.tag.source.variable()?.name();
    let is_candidate =
        variable.tag.value_type == ValueType::F64 && variable.tag.access.is_writable();
    super::browse::record(pv).filter(|_| is_candidate)
}

/// Moves a motor's fields to the catalog, and names them in its target.
fn link(catalog: &mut Catalog, motor: &str, stem: &str, fields: &mut Vec<Variable>) {
    let mut take = |field: &str| {
        let name = format!("{motor}.{field}");
        let position = fields.iter().position(|found| found.name == name)?;
        Some(fields.swap_remove(position))
    };

    let tolerances = TOLERANCE_FIELDS.map(|field| match take(field)?.reading? {
        Reading::Value(value) | Reading::Timestamped(value, _) => value.as_f64().map(f64::abs),
        _ => None,
    });
    let tolerance = tolerances.into_iter().flatten().fold(0.0, f64::max);
    let [readback, done, stop] = FIELDS.map(|field| add(catalog, take(field)?, stem, field));

    let Some(target) = catalog
        .variables
        .iter_mut()
        .find(|variable| record(variable) == Some(motor))
    else {
        return;
    };

    let timeout = TagSpec::MOVE_TIMEOUT_DEFAULT;
    target.tag.position.clone_from(&readback);
    target.tag.verify = readback.map(|readback| Verify {
        readback,
        tolerance,
        relative: RELATIVE_TOLERANCE,
        timeout,
    });
    target.tag.stop = stop;
    target.tag.done = done.map(|tag| Done {
        tag,
        equals: vec![],
    });
}

/// Adds a field, or replaces it if the user has listed it. Returns its suggested name, which is
/// valid and unique.
pub(super) fn add(
    catalog: &mut Catalog,
    mut variable: Variable,
    stem: &str,
    field: &str,
) -> Option<Name> {
    let is_stop = field == "STOP";
    if is_stop && !variable.tag.access.is_writable() {
        return None;
    }

    let tag = &mut variable.tag;
    tag.access = if is_stop { Access::Write } else { Access::Read };
    tag.action = is_stop.then(Box::default);
    tag.limits = None;
    // `done` would need `equals` for a flag with labels.
    if field != "RBV" {
        tag.labels.0.clear();
    }

    catalog
        .variables
        .retain(|other| other.tag.source != variable.tag.source);

    // The import drops the underscores at the end, and keeps the end of a long name.
    let mut suggestion = name_from_text(&format!("{stem}_{field}"), "_");
    let name = loop {
        let name = (0..suggestion.len()).find_map(|start| Name::new(&suggestion[start..]).ok())?;
        if catalog
            .variables
            .iter()
            .all(|other| other.name != name.as_str())
        {
            break name;
        }
        suggestion.push('_');
    };

    catalog.variables.push(Variable {
        name: name.to_string(),
        ..variable
    });
    Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_is_named_like_any_imported_variable() {
        for (stem, expected) in [("{Mono}m1", "mono_m1_rbv"), ("Höhe", "hoehe_rbv")] {
            let variable = Variable {
                name: format!("{stem}.RBV"),
                tag: TagSpec::default(),
                reading: None,
            };

            let name = add(&mut Catalog::default(), variable, stem, "RBV").unwrap();
            assert_eq!(name.as_str(), expected);
        }
    }
}
