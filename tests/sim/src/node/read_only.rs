//! Read-only polling by a node that has no session, as the product's segment manager does it.

use super::Node;
use crate::env::Env;
use crate::event::{DeviceOp, Event, NodeEvent, Purpose};
use crate::mutation::Mutation;
use std::collections::BTreeMap;

impl Node {
    /// Starts and stops read-only polling of the segments that this node controlled last.
    pub(crate) fn update_read_only_polling(&mut self, env: &mut Env) {
        let now = self.boot(env);
        // A stopping process closes its connections.
        self.process.read_only.handle_session(
            self.process.lease.session().is_some() || self.process.is_stopping,
            now,
        );
        let wanted = self.process.read_only.segments(&self.replica, self.id, now);
        let wanted: BTreeMap<usize, _> = wanted
            .into_iter()
            .map(|(segment, epoch)| (self.plant.segment(&segment), epoch))
            .collect();
        if wanted == self.process.read_only_segments {
            return;
        }
        let before = std::mem::replace(&mut self.process.read_only_segments, wanted.clone());
        for (segment, epoch) in wanted
            .into_iter()
            .filter(|(segment, epoch)| before.get(segment) != Some(epoch))
        {
            env.log(|| format!("n{} polls s{segment} read-only", self.index));
            let devices: Vec<usize> = self
                .plant
                .devices_of(segment)
                .filter(|device| self.may_connect_as_non_owner(env, *device))
                .collect();
            for device in devices {
                let op = DeviceOp {
                    segment,
                    epoch,
                    instance: 0,
                    device,
                    purpose: Purpose::ReadOnlyPoll,
                };
                let after = env.rng.us(100, 20_000);
                env.after(
                    after,
                    Event::Node(self.index, self.incarnation, NodeEvent::RunDeviceOp(op)),
                );
            }
        }
    }

    /// Returns whether this node may connect to a device that it does not control. It must not drop
    /// the owner's connection.
    pub(crate) fn may_connect_as_non_owner(&self, env: &Env, device: usize) -> bool {
        self.plant.devices[device].allows_other_connections
            || env.config.mutation == Some(Mutation::ReadEverything)
    }

    /// Polls a device, if its segment is still polled read-only.
    pub(crate) fn poll_read_only(&mut self, env: &mut Env, op: DeviceOp) {
        if self.process.read_only_segments.get(&op.segment) == Some(&op.epoch) {
            self.send_read(env, op);
        }
    }
}
