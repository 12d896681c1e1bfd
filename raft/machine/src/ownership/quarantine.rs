//! Quarantine: devices that their owner has stopped using because their driver failed too often.
//!
//! The owner decides on a quarantine, which is valid under that owner's epoch. Another owner, or
//! the same node after a restart, tries the device again.

use crate::Machine;
use crate::audit::{AuditEvent, AuditLog, SYSTEM_ACTOR};
use crate::cluster::time_correction::TimeStep;
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::Quarantine;
use crate::text::{MESSAGE_LEN_MAX, truncate};
use labkeeper_model::site::{DeviceSpec, SiteSpec};
use labkeeper_model::{Epoch, ErrorCode, Message, Name, NodeId, msg};
use std::collections::BTreeMap;

/// The quarantined devices.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quarantines {
    by_device: BTreeMap<Name, Quarantine>,
}

impl Quarantines {
    pub(crate) fn restore(by_device: BTreeMap<Name, Quarantine>) -> Self {
        Self { by_device }
    }

    pub(crate) fn by_device(&self) -> &BTreeMap<Name, Quarantine> {
        &self.by_device
    }

    pub(crate) fn get(&self, device: &str) -> Option<&Quarantine> {
        self.by_device.get(device)
    }

    /// Applies an owner's report. Without a reason, it ends the quarantine.
    fn report(
        &mut self,
        context: &Context,
        (node, segment, epoch): (NodeId, Name, Epoch),
        device: Name,
        reason: Option<String>,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) {
        let reason = reason.map(|reason| truncate(reason, MESSAGE_LEN_MAX));
        let current_reason = self
            .by_device
            .get(&device)
            .map(|quarantine| &quarantine.reason);
        // A repeated report must not add an audit entry, or change when the quarantine began.
        if current_reason == reason.as_ref() {
            return;
        }

        match reason {
            Some(reason) => {
                audit.write(
                    context,
                    quarantine_event(&device, msg!(quarantined, reason)),
                );
                self.by_device.insert(
                    device.clone(),
                    Quarantine {
                        node,
                        epoch,
                        since: context.time,
                        reason,
                        segment,
                    },
                );
            }
            None => {
                audit.write(
                    context,
                    quarantine_event(&device, msg!(quarantine_released)),
                );
                self.by_device.remove(&device);
            }
        }

        effects.push(Effect::DeviceChanged { device });
    }

    /// Ends the quarantines of a segment after a new grant.
    pub(super) fn end_after_grant(
        &mut self,
        context: &Context,
        segment: &str,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) {
        let devices: Vec<Name> = self
            .by_device
            .iter()
            .filter(|(_, quarantine)| quarantine.segment.as_str() == segment)
            .map(|(device, _)| device.clone())
            .collect();

        for device in devices {
            self.by_device.remove(&device);
            let detail = msg!(quarantine_ended_by_takeover, segment);
            audit.write(context, quarantine_event(&device, detail));
            effects.push(Effect::DeviceChanged { device });
        }
    }

    /// Forgets the devices that the site does not have, or that have changed their segment.
    pub(crate) fn drop_unconfigured(&mut self, site: &SiteSpec) {
        self.by_device.retain(|device, quarantine| {
            site.devices
                .get(device)
                .is_some_and(|spec| spec.segment == quarantine.segment)
        });
    }

    pub(crate) fn correct_times(&mut self, step: TimeStep) {
        step.adjust_dates(
            self.by_device
                .values_mut()
                .map(|quarantine| &mut quarantine.since),
        );
    }
}

impl Machine {
    pub(crate) fn set_quarantine(
        &mut self,
        node: NodeId,
        device: Name,
        epoch: Epoch,
        reason: Option<String>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let segment = self
            .site
            .devices
            .get(&device)
            .map(|spec| spec.segment.clone());
        let segment = segment
            .ok_or_else(|| Rejection::new(ErrorCode::BadRequest, msg!(unknown_device, device)))?;
        self.ownerships
            .require_owner(&self.nodes, node, segment.as_str(), epoch)?;

        self.quarantines.report(
            &self.context(),
            (node, segment, epoch),
            device,
            reason,
            &mut self.audit,
            effects,
        );
        Ok(Reply::Done)
    }

    /// Describes how to end the quarantine of a device. Returns `None` if the device is not
    /// quarantined.
    pub fn quarantine_remedy(&self, device: &str) -> Option<String> {
        let Quarantine { node, segment, .. } = self.quarantines.get(device)?;
        let node = self.node_name(*node);
        let bus = DeviceSpec::bus_name(&self.site.devices.get(device)?.address);

        Some(format!(
            "Find the cause with `labkeeper tree {node}`, and fix it. \
             Then run `labkeeper tree release {node}/ownership/segments/{segment}/{bus}`. \
             A device that was quarantined for its own failures is also retried every few minutes."
        ))
    }
}

fn quarantine_event(device: &Name, detail: Message) -> AuditEvent<'_> {
    AuditEvent {
        actor: SYSTEM_ACTOR,
        action: "quarantine",
        target: device.as_str(),
        detail,
        reason: "",
    }
}
