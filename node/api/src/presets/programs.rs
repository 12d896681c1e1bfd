//! Keeps presets from starting or stopping programs, and finds the running programs that a restore
//! would affect. This module does no I/O.

use labkeeper_config::PresetRow;
use labkeeper_field::capabilities;
use labkeeper_machine::Machine;
use labkeeper_machine::outage::Work;
use labkeeper_model::TagPath;
use labkeeper_model::site::SiteSpec;
use std::collections::BTreeSet;

/// Why a preset neither saves nor restores a control tag.
pub(super) const CONTROL_REASON: &str = "a preset never starts or stops a program";

/// Returns whether a tag is a program's switch or its checkpoint. Its parameters are ordinary
/// settings.
pub(super) fn is_control_tag(site: &SiteSpec, tag: &TagPath) -> bool {
    matches!(tag.tag(), "running" | "progress")
        && site
            .tag(tag)
            .is_some_and(|(device, _)| capabilities(device).is_program)
}

/// Returns a warning for each row and each running program that uses its tag. A program that is the
/// `actor` is not warned about itself.
pub(super) fn warnings(
    machine: &Machine,
    rows: &[PresetRow],
    actor: &str,
) -> Vec<(TagPath, String)> {
    let mut warnings = Vec::new();
    for (name, device) in &machine.site().devices {
        let Some(run) = machine.program_run(name).filter(|run| run.end.is_none()) else {
            continue;
        };
        let program = format!("program {}/{name}", device.segment);
        if program == actor {
            continue;
        }

        let commanded = machine.commands_of(&Work::Program(name.clone()));
        let waits = run
            .steps
            .iter()
            .filter(|step| step.kind == "until" && step.state == "running");
        let awaited: BTreeSet<&str> = waits.map(|step| step.name.as_str()).collect();

        for PresetRow { tag, .. } in rows {
            // The setpoint also shows the tags of an earlier run, and those below feature level 4.
            let has_set = commanded.contains_key(tag)
                || machine
                    .setpoint(tag)
                    .is_some_and(|setpoint| setpoint.actor == program);
            if has_set || awaited.contains(tag.as_str()) || tag.device() == name.as_str() {
                warnings.push((tag.clone(), format!("{program} is running and uses {tag}; stop the program, or leave the row out")));
            }
        }
    }

    warnings
}
