//! Quarantine: devices that their owner has stopped using because their driver failed too often.
//!
//! The owner decides on a quarantine, which is valid under that owner's epoch. Another owner, or
//! the same node after a restart, tries the device again.

use crate::Machine;
use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::reply::{Effect, Rejection, Reply};
use crate::state::Quarantine;
use crate::text::{MESSAGE_LEN_MAX, truncate};
use labkeeper_model::site::DeviceSpec;
use labkeeper_model::{Epoch, ErrorCode, Message, Name, NodeId, msg};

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

        let reason = reason.map(|reason| truncate(reason, MESSAGE_LEN_MAX));
        let current_reason = self
            .quarantined
            .get(&device)
            .map(|quarantine| &quarantine.reason);
        // A repeated report must not add an audit entry, or change when the quarantine began.
        if current_reason == reason.as_ref() {
            return Ok(Reply::Done);
        }

        match reason {
            Some(reason) => {
                self.audit_quarantine(&device, msg!(quarantined, reason));
                self.quarantined.insert(
                    device.clone(),
                    Quarantine {
                        node,
                        epoch,
                        since: self.time,
                        reason,
                        segment,
                    },
                );
            }
            None => {
                self.audit_quarantine(&device, msg!(quarantine_released));
                self.quarantined.remove(&device);
            }
        }

        effects.push(Effect::DeviceChanged { device });
        Ok(Reply::Done)
    }

    /// Ends the quarantines of a segment after a new grant.
    pub(crate) fn end_quarantines(&mut self, segment: &str, effects: &mut Vec<Effect>) {
        let devices: Vec<Name> = self
            .quarantined
            .iter()
            .filter(|(_, quarantine)| quarantine.segment.as_str() == segment)
            .map(|(device, _)| device.clone())
            .collect();

        for device in devices {
            self.quarantined.remove(&device);
            self.audit_quarantine(&device, msg!(quarantine_ended_by_takeover, segment));
            effects.push(Effect::DeviceChanged { device });
        }
    }

    /// Describes how to end the quarantine of a device. Returns `None` if the device is not
    /// quarantined.
    pub fn quarantine_remedy(&self, device: &str) -> Option<String> {
        let Quarantine { node, segment, .. } = self.quarantined.get(device)?;
        let node = self.node_name(*node);
        let bus = DeviceSpec::bus_name(&self.site.devices.get(device)?.address);

        Some(format!(
            "Find the cause with `labkeeper tree {node}`, and fix it. \
             Then run `labkeeper tree release {node}/ownership/segments/{segment}/{bus}`. \
             A device that was quarantined for its own failures is also retried every few minutes."
        ))
    }

    fn audit_quarantine(&mut self, device: &Name, detail: Message) {
        self.write_audit(AuditEvent {
            actor: SYSTEM_ACTOR,
            action: "quarantine",
            target: device.as_str(),
            detail,
            reason: "",
        });
    }
}
