//! The PVs that clients use, grouped by tag. A PV exists only while it is used, so unused tags cost
//! nothing.

use super::arrays::{self, ArrayCopy, Layout};
use super::view::{Outcome, TagView, properties};
use labkeeper_epics::name::{Field, PvName, Role};
use labkeeper_epics::{Meta, Pv};
use labkeeper_field::telemetry::readings::Readings;
use labkeeper_machine::Machine;
use labkeeper_model::{CommandId, Sample, TagPath, Value};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long the PVs of a tag stay after they were last opened, if no channel uses them. A script
/// that calls `caget` in a loop then does not fetch an array each time.
const UNUSED_MAX: Duration = Duration::from_secs(10);

struct Served {
    name: PvName,
    pv: Arc<Pv>,
    meta: Arc<Meta>,
    /// The value of a field that is one of the tag's settings.
    constant: Option<Value>,
}

pub(super) struct TagEntry {
    served: Vec<Served>,
    opened_at: Instant,
    /// The site version from which the properties were derived. `None` if they must be derived
    /// again.
    pub derived_from: Option<u64>,
    /// A sample from the owner that may be newer than this node's own.
    pub fetched: Option<Sample>,
    /// Set once a client has asked for the elements of an array tag.
    pub array: Option<ArrayCopy>,
}

#[derive(Default)]
pub(super) struct Table {
    pub tags: HashMap<TagPath, TagEntry>,
    /// The tag of each id in the table of latest samples.
    pub by_id: HashMap<u32, TagPath>,
    /// Bounded by the tags that the site has had since the server started.
    outcomes: HashMap<TagPath, Outcome>,
    /// Bounded like `outcomes`. A layout outlives its PVs, because a disconnected client takes some
    /// seconds to return.
    layouts: HashMap<TagPath, Layout>,
    /// Whether a PV has changed or was closed since these flags were last taken.
    pub has_changed: bool,
    pub has_closed: bool,
}

impl Table {
    pub(super) fn entry(&mut self, path: &TagPath, readings: &Readings<'_>) -> &mut TagEntry {
        let entry = self.tags.entry(path.clone()).or_insert_with(|| {
            self.by_id.insert(readings.latest.id(path), path.clone());
            TagEntry {
                served: vec![],
                opened_at: Instant::now(),
                derived_from: None,
                fetched: None,
                array: None,
            }
        });
        entry.opened_at = Instant::now();
        entry
    }

    /// Returns the PV with this name, which is created if necessary.
    pub(super) fn open(
        &mut self,
        name: PvName,
        full_name: &str,
        readings: &Readings<'_>,
    ) -> Option<Arc<Pv>> {
        let path = &name.tag.clone();
        let (device, tag) = readings.machine.site().tag(path)?;
        // The last command may be from before the start of this server.
        if !self.outcomes.contains_key(path) {
            self.outcomes.extend(
                Outcome::of_setpoint(readings.machine, path).map(|outcome| (path.clone(), outcome)),
            );
        }

        self.entry(path, readings);
        self.refresh(path, readings);
        let entry = self.tags.get_mut(path)?;
        if let Some(served) = entry
            .served
            .iter()
            .find(|served| served.pv.name == full_name)
        {
            return Some(Arc::clone(&served.pv));
        }

        let array = entry
            .array
            .as_ref()
            .and_then(|array| array.elements.as_ref());
        let (meta, constant) = properties(
            &name,
            full_name,
            readings.machine.site(),
            tag,
            self.layouts.get(path).copied(),
        );
        let meta = Arc::new(meta);
        let view = TagView {
            readings,
            path,
            device,
            tag,
            fetched: entry.fetched.as_ref(),
            array,
            outcome: self.outcomes.get(path),
        };

        let accepts_puts =
            name.field == Field::Value && matches!(name.role, Role::Setpoint | Role::Stop);
        let pv = Arc::new(Pv::new(
            full_name.to_owned(),
            accepts_puts,
            view.snapshot(&name, Arc::clone(&meta), constant.as_ref()),
        ));

        entry.served.push(Served {
            name,
            pv: Arc::clone(&pv),
            meta,
            constant,
        });
        Some(pv)
    }

    /// Brings the PVs of a tag up to date.
    pub(super) fn refresh(&mut self, path: &TagPath, readings: &Readings<'_>) {
        let Some((device, tag)) = readings.machine.site().tag(path) else {
            return self.close(path);
        };
        let Some(entry) = self.tags.get_mut(path) else {
            return;
        };

        let is_outdated =
            entry.derived_from.replace(readings.machine.site_version()) != entry.derived_from;
        let array = entry
            .array
            .as_ref()
            .and_then(|array| array.elements.as_ref());
        let view = TagView {
            readings,
            path,
            device,
            tag,
            fetched: entry.fetched.as_ref(),
            array,
            outcome: self.outcomes.get(path),
        };

        let mut layout = tag
            .array
            .as_ref()
            .and_then(|_| self.layouts.get(path).copied());
        if is_outdated && let Some(Ok(elements)) = array {
            let next = arrays::layout(layout, elements);
            self.layouts.insert(path.clone(), next);
            layout = Some(next);
        }

        entry.served.retain_mut(|served| {
            if is_outdated {
                let (meta, constant) = properties(
                    &served.name,
                    &served.pv.name,
                    readings.machine.site(),
                    tag,
                    layout,
                );
                served.meta = Arc::new(meta);
                served.constant = constant;
            }

            self.has_changed |= served.pv.update(view.snapshot(
                &served.name,
                Arc::clone(&served.meta),
                served.constant.as_ref(),
            ));
            self.has_closed |= served.pv.is_closed();
            !served.pv.is_closed()
        });
    }

    /// Disconnects all channels to the PVs of a tag.
    pub(super) fn close(&mut self, path: &TagPath) {
        for served in self
            .tags
            .remove(path)
            .into_iter()
            .flat_map(|entry| entry.served)
        {
            served.pv.close();
            self.has_closed = true;
        }
    }

    pub(super) fn remove_unused(&mut self) {
        self.tags.retain(|_, entry| {
            entry.opened_at.elapsed() < UNUSED_MAX
                || entry
                    .served
                    .iter()
                    .any(|served| Arc::strong_count(&served.pv) > 1)
        });

        if self.by_id.len() > self.tags.len() {
            self.by_id.retain(|_, path| self.tags.contains_key(path));
        }
    }

    /// Records the state of a command, unless its tag has a later one. Returns the tag.
    pub(super) fn record_command(&mut self, machine: &Machine, id: &CommandId) -> Option<TagPath> {
        let command = machine
            .command(id)
            .filter(|command| machine.site().tag(&command.tag).is_some())?;
        self.record_outcome(&command.tag, Outcome::of(command));
        Some(command.tag.clone())
    }

    /// Records the setpoint commands of the tags that have an outcome or a PV, after effects were
    /// missed.
    pub(super) fn record_all_commands(&mut self, machine: &Machine) {
        let known: Vec<&TagPath> = self.outcomes.keys().chain(self.tags.keys()).collect();
        let ids: Vec<CommandId> = known
            .into_iter()
            .filter_map(|path| Some(machine.setpoint(path)?.command_id))
            .collect();
        for id in &ids {
            self.record_command(machine, id);
        }
    }

    pub(super) fn record_outcome(&mut self, path: &TagPath, outcome: Outcome) {
        if self
            .outcomes
            .get(path)
            .is_none_or(|last| last.log_index <= outcome.log_index)
        {
            self.outcomes.insert(path.clone(), outcome);
        }
    }
}
