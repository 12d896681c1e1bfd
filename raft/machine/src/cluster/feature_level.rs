//! The feature level: a number in the state that determines which commands and fields exist, and
//! what they do.
//!
//! ```text
//!   initialized by 0.1 ──► level 1 ──┐
//!   initialized by 0.2 ──► level 2 ──┤
//!   initialized by 0.3 ──► level 3 ──┤
//!   initialized by 0.4 ──► level 4 ──┤
//!   initialized by 0.5 ──► level 5 ──┴── RaiseFeatureLevel, once every node supports it ──► level 6
//!   initialized by this version ──────────────────────────────────────────────────────────► level 6
//! ```
//!
//! Every version that supports a feature level can run a site at that level. So anything that an
//! earlier version could not decode, or would apply differently, is enabled only from a later level
//! on. This covers a new command, a new field or value in a stored record, and any change to how
//! [`Machine::apply`] handles existing input. Changes of the last kind check
//! [`Machine::feature_level`]. The others are enforced during encoding (`codec/levels.rs` in the
//! parent crate).

use crate::Machine;
use crate::audit::AuditEvent;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, check_len};
use labkeeper_model::{ErrorCode, NodeId, SystemAlarm, joined, msg, text_arguments};
use std::collections::BTreeSet;
use std::fmt;

/// A feature level. Later levels compare greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u32)]
pub enum FeatureLevel {
    /// The format that version 0.1 writes and reads.
    #[default]
    One = 1,
    /// The additions of version 0.2.
    Two = 2,
    /// The additions of version 0.3.
    Three = 3,
    /// The additions of version 0.4.
    Four = 4,
    /// The additions of version 0.5.
    Five = 5,
    /// The additions of version 0.6.
    Six = 6,
}

impl FeatureLevel {
    /// The newest level that this version supports.
    pub const NEWEST: Self = Self::Six;
    /// Every level that this version supports.
    pub const ALL: [Self; 6] = [
        Self::One,
        Self::Two,
        Self::Three,
        Self::Four,
        Self::Five,
        Self::Six,
    ];

    pub const fn number(self) -> u32 {
        self as u32
    }

    /// Returns whether a kind of system alarm exists at this level.
    pub fn has_alarm(self, kind: SystemAlarm) -> bool {
        self.number() >= kind.declaration().level
    }

    /// Returns the level with this number; `None` if this version does not support it.
    pub fn from_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|level| level.number() == number)
    }
}

text_arguments!(FeatureLevel);

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.number())
    }
}

impl Machine {
    /// Returns the site's feature level. If a version after 0.1 handles an existing command
    /// differently, it must do so only from some level on: check
    /// `self.feature_level() >= FeatureLevel::Two`.
    pub const fn feature_level(&self) -> FeatureLevel {
        self.feature_level
    }

    /// Raises the feature level. `members` are the nodes that have confirmed their support and
    /// recorded it in their data directories. They must match the current nodes, because a node
    /// that was admitted since was not asked and might not support the level.
    pub(crate) fn raise_feature_level(
        &mut self,
        level: FeatureLevel,
        members: &BTreeSet<NodeId>,
        actor: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        if level <= self.feature_level {
            return Ok(Reply::Done);
        }
        if !self.nodes.ids().eq(members) {
            return Err(Rejection::new(
                ErrorCode::MembershipChanging,
                msg!(members_changed),
            ));
        }

        let detail = joined!(self.feature_level, " -> ", level);
        self.write_audit(AuditEvent {
            actor,
            action: "level",
            target: "site",
            detail,
            reason: "",
        });

        let before = std::mem::replace(&mut self.feature_level, level);
        effects.push(Effect::NodesChanged);
        if level >= FeatureLevel::Six {
            self.update_token_alarms(effects);
        }
        if before < FeatureLevel::Six && level >= FeatureLevel::Six {
            self.access
                .start_program_inheritance(&self.site, &self.nodes);
        }
        Ok(Reply::Done)
    }

    /// Rejects a node whose version does not support the site's feature level, because its state
    /// would diverge.
    pub(crate) fn check_level_supported(
        &self,
        name: &str,
        newest: FeatureLevel,
    ) -> Result<(), Rejection> {
        if newest >= self.feature_level {
            return Ok(());
        }

        let message = msg!(node_too_old, name, newest, self.feature_level);
        Err(Rejection::new(ErrorCode::NodeTooOld, message))
    }
}
