//! The conditions that a segment's buses apply to every write, in addition to the lease and the
//! deadline.
//!
//! | condition | exceptions |
//! |---|---|
//! | this node owns the segment under the same session and epoch | none |
//! | the tag is not held after a restore | a stop; the safe value only if a person asks, because the restored one may be out of date |
//! | the tag is not held after a takeover | a stop and the safe value |
//! | the tag was not just made safe for an expiring lease | a stop and the safe value |
//! | no interlock blocks the tag | a stop and the safe value |
//!
//! For a step of a ramp, the bus passes the ramp's target.

use super::interlock_evaluator::InterlockEvaluator;
use crate::output::Controllers;
use labkeeper_drivers::WriteDenied;
use labkeeper_drivers::bus::{Restriction, WriteRules};
use labkeeper_host::clock;
use labkeeper_model::{Epoch, LogIndex, Name, NodeId, SessionId, TagPath, Value};
use labkeeper_raft::Cluster;
use std::sync::Arc;

/// The write rules of one segment under one epoch.
pub(super) struct SegmentRules {
    pub(super) cluster: Cluster,
    pub(super) me: NodeId,
    pub(super) session: SessionId,
    pub(super) segment: String,
    pub(super) epoch: Epoch,
    pub(super) interlocks: Arc<InterlockEvaluator>,
    pub(super) outputs: Arc<Controllers>,
}

impl WriteRules for SegmentRules {
    fn check_owner(&self) -> Result<(), WriteDenied> {
        let is_owner = self
            .cluster
            .read(|machine| machine.owns_segment(self.me, self.session, &self.segment, self.epoch));
        if is_owner {
            Ok(())
        } else {
            Err("this node does not own the segment any more".into())
        }
    }

    fn check_tag(&self, device: &Name, tag: &Name, value: &Value) -> Result<(), WriteDenied> {
        let path = TagPath::new(
            &Name::new(&self.segment).map_err(|error| error.to_string())?,
            device,
            tag,
        );

        let is_stop = self
            .cluster
            .read(|machine| machine.accept_as_stop(&path, Some(value), "").is_some());
        if is_stop {
            return Ok(());
        }

        self.cluster.read(|machine| {
            if machine.has_restore_hold(&path) && !machine.restore_hold_admits(&path, value) {
                return Err("the tag has been under a write hold since the site was restored");
            }

            let is_exempt = || {
                machine
                    .site()
                    .tag(&path)
                    .is_some_and(|(_, spec)| spec.is_safe(value))
            };
            if machine.hold(&path).is_some() && !is_exempt() {
                Err("the tag is held until an operator confirms it")
            } else {
                Ok(())
            }
        })?;

        self.outputs.check_write(&path, value, clock::boot())?;
        match self.interlocks.check_write(&path, value) {
            Some(blocked) => Err(blocked.reason.into()),
            None => Ok(()),
        }
    }

    fn applied(&self) -> LogIndex {
        self.cluster.read(labkeeper_machine::Machine::applied)
    }

    fn check_not_overtaken(
        &self,
        device: &Name,
        tag: &Name,
        value: &Value,
        began: LogIndex,
    ) -> Result<(), WriteDenied> {
        let path = TagPath::new(
            &Name::new(&self.segment).map_err(|error| error.to_string())?,
            device,
            tag,
        );

        match self.outputs.refusal(&path, value, began) {
            Some((_, reason)) => Err(reason.into()),
            None => Ok(()),
        }
    }

    fn restriction(&self, device: &Name) -> Option<Restriction> {
        let held = self.cluster.read(|machine| {
            machine
                .held_tags()
                .map(|(tag, _)| tag)
                .find(|tag| tag.device() == device.as_str())
                .cloned()
        });

        self.interlocks
            .restriction(device)
            .or_else(|| held.map(|tag| Restriction::Protected(format!("{tag} is held"))))
    }
}
