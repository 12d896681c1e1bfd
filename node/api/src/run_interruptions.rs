//! Describes what a new site configuration does to a program's run and queue, for `site plan`. Does
//! no I/O.

use labkeeper_machine::outage::Work;
use labkeeper_machine::{Machine, StoppedRun};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Name, TagPath};
use std::collections::BTreeSet;

/// The most runs or outputs that one sentence names. They fill about three lines.
const NAMED_MAX: usize = 10;

/// The runs and queues of a site, and the configuration that is planned for it.
pub(crate) struct RunEffects<'a> {
    machine: &'a Machine,
    new: &'a SiteSpec,
    stopped: Vec<StoppedRun>,
    /// The devices that stop or restart.
    interrupted: BTreeSet<&'a str>,
}

impl<'a> RunEffects<'a> {
    pub(crate) fn new(
        machine: &'a Machine,
        new: &'a SiteSpec,
        interrupted: BTreeSet<&'a str>,
    ) -> Self {
        Self {
            machine,
            new,
            stopped: machine.runs_stopped_by(new),
            interrupted,
        }
    }

    /// Returns whether a run that is stopped first can still clean up this output.
    pub(crate) fn is_cleaned_up(&self, tag: &TagPath) -> bool {
        self.stopped
            .iter()
            .any(|run| run.lost_outputs.contains_key(tag))
    }

    /// Returns the effects on a device's run and queue. There are none if it is not a program.
    pub(crate) fn describe(&self, device: &Name) -> Vec<String> {
        let mut effects = Vec::new();
        let stopped = self.stopped.iter().find(|run| run.program == *device);

        if let Some(run) = stopped {
            effects.extend(self.describe_stop(run));
        } else if self.machine.has_run_in_progress(device) {
            effects.extend(self.describe_continuing_run(device));
        }

        if let Some(queued) = self.queued_runs(device) {
            if !self.new.devices.contains_key(device) {
                effects.push(format!("its queue is cancelled: {queued}"));
            } else if stopped.is_some() {
                effects.push(format!("its queue is paused: {queued}"));
            } else if !effects.is_empty() || self.interrupted.contains(device.as_str()) {
                effects.push(format!("its queue uses the new configuration: {queued}"));
            }
        }

        effects
    }

    fn describe_stop(&self, run: &StoppedRun) -> Vec<String> {
        let mut stop = format!(
            "{} is stopped first, with its cleanup",
            self.current_run(&run.program)
        );
        if !run.lost_outputs.is_empty() {
            let lost = list(run.lost_outputs.keys().map(ToString::to_string).collect());
            stop = format!("{stop}, because it cannot write {lost} afterwards");
        }

        let mut setpoints = Vec::new();
        for tag in self.outputs_of(&run.program) {
            if let Some(value) = setpoint_text(self.machine, &tag) {
                setpoints.push(format!("{tag} at {value}"));
            }
        }

        let mut effects = vec![stop];
        if !setpoints.is_empty() {
            effects.push(format!("its outputs are {}", list(setpoints)));
        }
        effects
    }

    fn describe_continuing_run(&self, program: &Name) -> Vec<String> {
        let run = self.current_run(program);
        let mut effects = Vec::new();

        if self.machine.changes_code_of(program, self.new) {
            effects.push(format!(
                "{run} fails, unless the new code allows it to continue"
            ));
        } else if self.interrupted.contains(program.as_str()) {
            effects.push(format!("{run} continues after the restart"));
        }

        let mut outputs = self.outputs_of(program);
        outputs.retain(|tag| self.interrupted.contains(tag.device()));
        if !outputs.is_empty() {
            let outputs = list(outputs.iter().map(ToString::to_string).collect());
            effects.push(format!("{run} uses {outputs}, whose driver restarts"));
        }
        effects
    }

    fn outputs_of(&self, program: &Name) -> Vec<TagPath> {
        let commands = self.machine.commands_of(&Work::Program(program.clone()));
        commands.into_keys().collect()
    }

    fn current_run(&self, program: &Name) -> String {
        let queue = self.machine.run_records().queues.get(program);
        match queue.and_then(|queue| queue.current) {
            Some(id) => self.run_title(id),
            // A run has no record below feature level 4.
            None => "its run".to_owned(),
        }
    }

    fn queued_runs(&self, program: &Name) -> Option<String> {
        let waiting = &self.machine.run_records().queues.get(program)?.waiting;
        let titles: Vec<String> = waiting.iter().map(|id| self.run_title(*id)).collect();
        (!titles.is_empty()).then(|| list(titles))
    }

    /// Returns a text such as `run 7 "wafer" of ann`.
    fn run_title(&self, id: u64) -> String {
        match self.machine.run_record(id) {
            Some(run) if run.label.is_empty() => format!("run {id} of {}", run.user),
            Some(run) => format!("run {id} {:?} of {}", run.label, run.user),
            None => format!("run {id}"),
        }
    }
}

/// Formats the setpoint of a tag, if it has one.
pub(crate) fn setpoint_text(machine: &Machine, tag: &TagPath) -> Option<String> {
    let (_, spec) = machine.site().tag(tag)?;
    let text = format!("{} {}", machine.setpoint(tag)?.value, spec.unit);
    Some(text.trim_end().to_owned())
}

/// Joins the first items with commas, and counts the others.
pub(crate) fn list(mut items: Vec<String>) -> String {
    let omitted = items.len().saturating_sub(NAMED_MAX);
    items.truncate(NAMED_MAX);

    let named = items.join(", ");
    if omitted == 0 {
        named
    } else {
        format!("{named} and {omitted} more")
    }
}
