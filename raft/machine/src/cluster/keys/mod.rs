//! The state of the site's TLS keys. It stores only fingerprints: no key is ever in the log.
//!
//! ```text
//!   clear ◄──► listening ◄──► speaking ◄──► secure ──► trusting ──► using ─┐
//!         `cluster secure`, and `--undo`       ▲      `cluster rekey`      │
//!                                              └───────────────────────────┘
//! ```
//!
//! Nodes at adjacent stages can communicate. The site moves to the next stage only when every node
//! has reported that it has reached the current one. So no two nodes are ever more than one stage
//! apart, however long any node is down.

mod invites;

pub use invites::{INVITE_LIFETIME_MAX, INVITES_MAX, Invite, JoinTicket};

use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::cluster::nodes::unknown_node;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, check_len};
use crate::{FeatureLevel, Machine, NodeInfo};
use labkeeper_model::{ErrorCode, NodeId, joined, msg};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The SHA-256 hash of a certificate, a key or a join code's secret.
pub type Hash = [u8; 32];

/// How the nodes communicate with each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyStage {
    /// The nodes do not use TLS.
    #[default]
    Clear,
    /// The nodes have keys, and accept connections with and without TLS.
    Listening,
    /// The nodes connect with TLS, and accept connections with and without it.
    Speaking,
    /// The nodes accept calls between nodes only from authenticated members.
    Secure,
    /// The nodes trust a new CA in addition to the one that signs.
    Trusting,
    /// The new CA signs, and the old one is still trusted.
    Using,
}

impl KeyStage {
    /// Returns the stable name of the stage.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Clear => "clear",
            Self::Listening => "listening",
            Self::Speaking => "speaking",
            Self::Secure => "secure",
            Self::Trusting => "trusting",
            Self::Using => "using",
        }
    }
}

/// The key part of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyState {
    /// The stage that the nodes should reach.
    pub stage: KeyStage,
    /// Grows with each change of stage, so that neither a late report nor a replay of the log moves
    /// a node back.
    pub step: u64,
    /// Whether the site is being switched back to running without TLS.
    pub undoing: bool,
    /// Whether all nodes have reported that they accept only authenticated members.
    pub secured: bool,
    /// The trusted CAs. The first one signs.
    pub authorities: Vec<Hash>,
    /// The nodes that have not yet reported this step as reached.
    pub awaited: BTreeSet<NodeId>,
    /// Each node's own key. Only a peer that authenticates with one of them receives the site's
    /// keys.
    pub node_keys: BTreeMap<NodeId, Hash>,
    /// The latest join codes, oldest first.
    pub invites: Vec<Invite>,
}

impl KeyState {
    /// Returns whether no node treats an unauthenticated client as a node.
    pub const fn is_secured(&self) -> bool {
        self.secured
    }

    /// Returns the stage that follows automatically.
    const fn next(&self) -> Option<KeyStage> {
        match (self.stage, self.undoing) {
            (KeyStage::Clear, _) | (KeyStage::Secure, false) => None,
            (KeyStage::Listening, false) | (KeyStage::Secure, true) => Some(KeyStage::Speaking),
            (KeyStage::Listening, true) => Some(KeyStage::Clear),
            (KeyStage::Speaking, false) | (KeyStage::Using, _) => Some(KeyStage::Secure),
            (KeyStage::Speaking, true) => Some(KeyStage::Listening),
            (KeyStage::Trusting, _) => Some(KeyStage::Using),
        }
    }
}

/// The commands about keys, which nodes send. Each is idempotent. If a user requested the command,
/// an earlier `Permit` entry has authorized it.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyCommand {
    /// Starts the switch to TLS.
    Secure {
        /// The CA, unless the site already has one.
        authority: Hash,
        actor: String,
    },
    /// Starts the switch back to running without TLS.
    Undo { actor: String },
    /// Starts the rotation to a new CA.
    Rekey {
        /// The new CA.
        authority: Hash,
        actor: String,
    },
    /// Registers a node's own key. It cannot be changed afterwards.
    RegisterNodeKey { node: NodeId, key: Hash },
    /// A node reports that it has completed a step and stored the result on its disk.
    StepReached { node: NodeId, step: u64 },
    /// Registers a join code.
    Invite {
        /// The hash of the code's secret.
        code: Hash,
        /// At most [`INVITE_LIFETIME_MAX`].
        lifetime: Duration,
        actor: String,
    },
    /// Admits a node that presents a join code.
    Admit {
        node: NodeInfo,
        /// The newest feature level that the node's version supports.
        level: FeatureLevel,
        ticket: JoinTicket,
    },
}

impl Machine {
    /// Returns the state of the site's keys.
    pub const fn keys(&self) -> &KeyState {
        &self.keys
    }

    /// Returns the names of the nodes that have not yet reported the current key step as reached.
    pub fn nodes_awaited_for_keys(&self) -> Vec<String> {
        self.keys
            .awaited
            .iter()
            .map(|id| self.node_name(*id))
            .collect()
    }

    pub(crate) fn keys_command(
        &mut self,
        command: KeyCommand,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        if self.feature_level < FeatureLevel::Two {
            return Err(Rejection::new(
                ErrorCode::LevelNeeded,
                msg!(keys_need_level_2),
            ));
        }

        match command {
            KeyCommand::Secure { authority, actor } => self.secure(authority, &actor)?,
            KeyCommand::Undo { actor } => self.undo_secure(&actor)?,
            KeyCommand::Rekey { authority, actor } => self.rekey(authority, &actor)?,
            KeyCommand::RegisterNodeKey { node, key } => self.register_node_key(node, key)?,
            KeyCommand::StepReached { node, step } if step == self.keys.step => {
                self.stop_awaiting(node)
            }
            KeyCommand::StepReached { .. } => {}
            KeyCommand::Invite {
                code,
                lifetime,
                actor,
            } => self.invite(code, lifetime, &actor)?,
            KeyCommand::Admit {
                node,
                level,
                ticket,
            } => return self.admit_invited(node, level, ticket, effects),
        }

        Ok(Reply::Done)
    }

    /// Handles the removal of a node: it gets no more keys, and the current step does not wait for
    /// it.
    pub(crate) fn remove_node_key(&mut self, node: NodeId) {
        self.keys.node_keys.remove(&node);
        self.stop_awaiting(node);
    }

    fn secure(&mut self, authority: Hash, actor: &str) -> Result<(), Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;

        if self.keys.stage == KeyStage::Clear {
            // A single node has no peers to wait for.
            self.keys.authorities = vec![authority];
            self.keys.secured = self.nodes.len() == 1;
            let stage = if self.keys.secured {
                KeyStage::Secure
            } else {
                KeyStage::Listening
            };
            self.enter_stage(stage, actor);
        } else if self.keys.undoing {
            self.keys.undoing = false;
            self.enter_next_stage(actor);
        }

        Ok(())
    }

    fn undo_secure(&mut self, actor: &str) -> Result<(), Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        if self.requires_auth() {
            return Err(Rejection::new(
                ErrorCode::SiteClosed,
                msg!(closed_site_needs_keys),
            ));
        }
        self.check_not_beyond(KeyStage::Secure)?;

        if self.keys.stage != KeyStage::Clear && !self.keys.undoing {
            self.keys.undoing = true;
            self.keys.secured = false;
            self.keys.invites.clear();
            self.enter_next_stage(actor);
        }

        Ok(())
    }

    /// Starts a CA rotation. Until the new CA starts signing, another CA may replace it, because
    /// the only node that had the new CA's key may be gone.
    fn rekey(&mut self, authority: Hash, actor: &str) -> Result<(), Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        self.check_secured()?;

        if !self.keys.authorities.contains(&authority) {
            self.check_not_beyond(KeyStage::Trusting)?;
            self.keys.authorities.truncate(1);
            self.keys.authorities.push(authority);
            self.keys.invites.clear();
            self.enter_stage(KeyStage::Trusting, actor);
        }

        Ok(())
    }

    fn register_node_key(&mut self, node: NodeId, key: Hash) -> Result<(), Rejection> {
        let name = &self
            .nodes
            .get(&node)
            .ok_or_else(|| unknown_node(node))?
            .name;
        if self.keys.stage == KeyStage::Clear {
            return Ok(());
        }

        let registered = *self.keys.node_keys.entry(node).or_insert(key);
        if registered != key {
            return Err(Rejection::new(
                ErrorCode::KeysUnusable,
                msg!(node_key_differs, name),
            ));
        }
        Ok(())
    }

    fn stop_awaiting(&mut self, node: NodeId) {
        let was_awaited = self.keys.awaited.remove(&node);
        if was_awaited && self.keys.awaited.is_empty() {
            self.keys.secured = self.keys.stage >= KeyStage::Secure;
            self.enter_next_stage(SYSTEM_ACTOR);
        }
    }

    fn enter_next_stage(&mut self, actor: &str) {
        if let Some(stage) = self.keys.next() {
            self.enter_stage(stage, actor);
        }
    }

    fn enter_stage(&mut self, stage: KeyStage, actor: &str) {
        let detail = joined!(self.keys.stage.as_str(), " -> ", stage.as_str());
        self.write_audit(AuditEvent {
            actor,
            action: "keys",
            target: "site",
            detail,
            reason: "",
        });

        // Each entry makes one step, so there are never more steps than entries.
        let step = self.keys.step.saturating_add(1);
        match stage {
            KeyStage::Clear => self.keys = KeyState::default(),
            KeyStage::Secure => self.keys.authorities.truncate(1),
            KeyStage::Using => self.keys.authorities.reverse(),
            KeyStage::Listening | KeyStage::Speaking | KeyStage::Trusting => {}
        }

        self.keys.stage = stage;
        self.keys.step = step;
        self.keys.awaited = self.nodes.keys().copied().collect();
    }

    /// Checks that the site has keys, and that all its nodes accept only authenticated members.
    ///
    /// # Errors
    /// Fails if the site runs without TLS, or is switching to or from TLS.
    pub fn check_secured(&self) -> Result<(), Rejection> {
        match self.keys.stage {
            _ if self.keys.secured => Ok(()),
            KeyStage::Clear => Err(Rejection::new(
                ErrorCode::NotSecured,
                msg!(site_has_no_keys),
            )),
            _ => Err(self.keys_changing_error()),
        }
    }

    fn check_not_beyond(&self, stage: KeyStage) -> Result<(), Rejection> {
        if self.keys.stage > stage {
            Err(self.keys_changing_error())
        } else {
            Ok(())
        }
    }

    fn keys_changing_error(&self) -> Rejection {
        let message = msg!(
            keys_are_changing,
            self.keys.stage.as_str(),
            self.nodes_awaited_for_keys().join(", ")
        );
        Rejection::new(ErrorCode::KeysChanging, message)
    }
}
