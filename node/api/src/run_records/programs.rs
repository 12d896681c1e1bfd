//! Lists the programs with everything that a form for a start needs: parameters, their present
//! values, and the queue.

use super::pause_cause;
use crate::error::ApiError;
use crate::runs::bad_request;
use crate::services::Services;
use labkeeper_machine::Machine;
use labkeeper_model::site::{DeviceSpec, TagSpec};
use labkeeper_model::{Name, Quality, TagPath, Value};
use labkeeper_proto::v1;
use labkeeper_raft::codec::run_records::record_to_wire;
use labkeeper_raft::codec::runs::device_from_wire;

/// Lists one program or all of them.
///
/// # Errors
/// Fails if the named device is not a program, or if a linearizable read finds no leader.
pub async fn list_programs(
    services: &Services,
    request: v1::ListProgramsRequest,
) -> Result<v1::ListProgramsResponse, ApiError> {
    let only = (!request.program.is_empty())
        .then(|| device_from_wire(&request.program))
        .transpose()
        .map_err(|error| bad_request(&error))?;
    if request.linearizable {
        services.cluster.auth().catch_up().await?;
    }

    services.tags.with_readings(|machine, readings| {
        if let Some(program) = &only {
            machine.program_spec(program)?;
        }

        let mut programs = Vec::new();
        for (name, device) in &machine.site().devices {
            if !device.has_program_tags()
                || machine.program_spec(name).is_err()
                || only.as_ref().is_some_and(|only| only != name)
            {
                continue;
            }

            let parameters = Machine::parameter_tags(device).map(|(tag, spec)| {
                let sample = readings.sample(&TagPath::new(&device.segment, name, tag), device);
                parameter(
                    tag,
                    spec,
                    sample
                        .value
                        .as_ref()
                        .filter(|_| sample.quality == Quality::Good),
                )
            });
            programs.push(program(machine, name, device, parameters.collect()));
        }

        Ok(v1::ListProgramsResponse { programs })
    })
}

fn parameter(name: &Name, spec: &TagSpec, value: Option<&Value>) -> v1::ProgramParameter {
    v1::ProgramParameter {
        name: name.to_string(),
        r#type: spec.value_type.to_string(),
        unit: spec.unit.clone(),
        min: spec.limits.map(|limits| limits.min),
        max: spec.limits.map(|limits| limits.max),
        choices: spec.labels.0.values().cloned().collect(),
        default_value: value.map(|value| {
            spec.labels.label(value).map_or_else(
                || value.into(),
                |label| (&Value::Text(label.to_owned())).into(),
            )
        }),
        description: spec.description.clone(),
        is_duration: spec.is_duration,
    }
}

fn program(
    machine: &Machine,
    name: &Name,
    device: &DeviceSpec,
    parameters: Vec<v1::ProgramParameter>,
) -> v1::ProgramInfo {
    let queue = machine.run_records().queues.get(name);
    let pause_cause = pause_cause(machine, name);
    let record = |id: u64| machine.run_record(id).map(|record| record_to_wire(record));
    let waiting = (1..).zip(queue.into_iter().flat_map(|queue| &queue.waiting));

    v1::ProgramInfo {
        program: name.to_string(),
        segment: device.segment.to_string(),
        description: device.description.clone(),
        parameters,
        current: queue
            .and_then(|queue| machine.run_record(queue.current?))
            .map(|current| super::describe(machine, current)),
        queue: waiting
            .filter_map(|(position, id)| {
                Some(v1::RunRecord {
                    position,
                    pause_cause: pause_cause.clone(),
                    ..record(*id)?
                })
            })
            .collect(),
        problem: machine
            .check_takes_requests(name)
            .err()
            .map(|rejection| rejection.message.to_string())
            .unwrap_or_default(),
        needs_selection: machine.needs_selection_to_start(name),
        pause_cause,
    }
}
