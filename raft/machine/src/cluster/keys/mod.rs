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

use crate::access::AccessState;
use crate::audit::{AuditEvent, AuditLog, SYSTEM_ACTOR};
use crate::cluster::nodes::Nodes;
use crate::context::Context;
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

    /// See [`Machine::nodes_awaited_for_keys`].
    pub(crate) fn awaited_names(&self, nodes: &Nodes) -> Vec<String> {
        self.awaited.iter().map(|id| nodes.name(*id)).collect()
    }

    /// Handles the removal of a node: it gets no more keys, and the current step does not wait for
    /// it.
    pub(crate) fn remove_node(
        &mut self,
        context: &Context,
        nodes: &Nodes,
        node: NodeId,
        audit: &mut AuditLog,
    ) {
        self.node_keys.remove(&node);
        self.stop_awaiting(context, nodes, node, audit);
    }

    fn secure(
        &mut self,
        context: &Context,
        nodes: &Nodes,
        authority: Hash,
        actor: &str,
        audit: &mut AuditLog,
    ) -> Result<(), Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;

        if self.stage == KeyStage::Clear {
            // A single node has no peers to wait for.
            self.authorities = vec![authority];
            self.secured = nodes.len() == 1;
            let stage = if self.secured {
                KeyStage::Secure
            } else {
                KeyStage::Listening
            };
            self.enter_stage(context, nodes, stage, actor, audit);
        } else if self.undoing {
            self.undoing = false;
            self.enter_next_stage(context, nodes, actor, audit);
        }

        Ok(())
    }

    fn undo_secure(
        &mut self,
        context: &Context,
        access: &AccessState,
        nodes: &Nodes,
        actor: &str,
        audit: &mut AuditLog,
    ) -> Result<(), Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        if access.auth_required {
            return Err(Rejection::new(
                ErrorCode::SiteClosed,
                msg!(closed_site_needs_keys),
            ));
        }
        self.check_not_beyond(nodes, KeyStage::Secure)?;

        if self.stage != KeyStage::Clear && !self.undoing {
            self.undoing = true;
            self.secured = false;
            self.invites.clear();
            self.enter_next_stage(context, nodes, actor, audit);
        }

        Ok(())
    }

    /// Starts a CA rotation. Until the new CA starts signing, another CA may replace it, because
    /// the only node that had the new CA's key may be gone.
    fn rekey(
        &mut self,
        context: &Context,
        nodes: &Nodes,
        authority: Hash,
        actor: &str,
        audit: &mut AuditLog,
    ) -> Result<(), Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        self.check_secured(nodes)?;

        if !self.authorities.contains(&authority) {
            self.check_not_beyond(nodes, KeyStage::Trusting)?;
            self.authorities.truncate(1);
            self.authorities.push(authority);
            self.invites.clear();
            self.enter_stage(context, nodes, KeyStage::Trusting, actor, audit);
        }

        Ok(())
    }

    fn register_node_key(
        &mut self,
        nodes: &Nodes,
        node: NodeId,
        key: Hash,
    ) -> Result<(), Rejection> {
        let name = &nodes.require(node)?.name;
        if self.stage == KeyStage::Clear {
            return Ok(());
        }

        let registered = *self.node_keys.entry(node).or_insert(key);
        if registered != key {
            return Err(Rejection::new(
                ErrorCode::KeysUnusable,
                msg!(node_key_differs, name),
            ));
        }
        Ok(())
    }

    fn stop_awaiting(
        &mut self,
        context: &Context,
        nodes: &Nodes,
        node: NodeId,
        audit: &mut AuditLog,
    ) {
        let was_awaited = self.awaited.remove(&node);
        if was_awaited && self.awaited.is_empty() {
            self.secured = self.stage >= KeyStage::Secure;
            self.enter_next_stage(context, nodes, SYSTEM_ACTOR, audit);
        }
    }

    fn enter_next_stage(
        &mut self,
        context: &Context,
        nodes: &Nodes,
        actor: &str,
        audit: &mut AuditLog,
    ) {
        if let Some(stage) = self.next() {
            self.enter_stage(context, nodes, stage, actor, audit);
        }
    }

    fn enter_stage(
        &mut self,
        context: &Context,
        nodes: &Nodes,
        stage: KeyStage,
        actor: &str,
        audit: &mut AuditLog,
    ) {
        let detail = joined!(self.stage.as_str(), " -> ", stage.as_str());
        let event = AuditEvent {
            actor,
            action: "keys",
            target: "site",
            detail,
            reason: "",
        };
        audit.write(context, event);

        // Each entry makes one step, so there are never more steps than entries.
        let step = self.step.saturating_add(1);
        match stage {
            KeyStage::Clear => *self = KeyState::default(),
            KeyStage::Secure => self.authorities.truncate(1),
            KeyStage::Using => self.authorities.reverse(),
            KeyStage::Listening | KeyStage::Speaking | KeyStage::Trusting => {}
        }

        self.stage = stage;
        self.step = step;
        self.awaited = nodes.ids().copied().collect();
    }

    /// See [`Machine::check_secured`].
    pub(crate) fn check_secured(&self, nodes: &Nodes) -> Result<(), Rejection> {
        match self.stage {
            _ if self.secured => Ok(()),
            KeyStage::Clear => Err(Rejection::new(
                ErrorCode::NotSecured,
                msg!(site_has_no_keys),
            )),
            _ => Err(self.changing_error(nodes)),
        }
    }

    fn check_not_beyond(&self, nodes: &Nodes, stage: KeyStage) -> Result<(), Rejection> {
        if self.stage > stage {
            Err(self.changing_error(nodes))
        } else {
            Ok(())
        }
    }

    fn changing_error(&self, nodes: &Nodes) -> Rejection {
        let message = msg!(
            keys_are_changing,
            self.stage.as_str(),
            self.awaited_names(nodes).join(", ")
        );
        Rejection::new(ErrorCode::KeysChanging, message)
    }

    /// Ends any key change that was in progress, because a single node has no peers to wait for.
    /// Invalidates all join codes.
    pub(super) fn reset(&mut self, context: &Context, authority: Option<Hash>) {
        let step = self.step.saturating_add(1);
        *self = authority.map_or_else(KeyState::default, |authority| KeyState {
            stage: KeyStage::Secure,
            step,
            secured: true,
            authorities: vec![authority],
            awaited: [NodeId(context.applied)].into(),
            ..KeyState::default()
        });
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
        self.keys.awaited_names(&self.nodes)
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

        let context = self.context();
        match command {
            KeyCommand::Secure { authority, actor } => {
                self.keys
                    .secure(&context, &self.nodes, authority, &actor, &mut self.audit)?
            }
            KeyCommand::Undo { actor } => self.keys.undo_secure(
                &context,
                &self.access,
                &self.nodes,
                &actor,
                &mut self.audit,
            )?,
            KeyCommand::Rekey { authority, actor } => {
                self.keys
                    .rekey(&context, &self.nodes, authority, &actor, &mut self.audit)?
            }
            KeyCommand::RegisterNodeKey { node, key } => {
                self.keys.register_node_key(&self.nodes, node, key)?
            }
            KeyCommand::StepReached { node, step } if step == self.keys.step => self
                .keys
                .stop_awaiting(&context, &self.nodes, node, &mut self.audit),
            KeyCommand::StepReached { .. } => {}
            KeyCommand::Invite {
                code,
                lifetime,
                actor,
            } => self.keys.invite(
                &context,
                &self.nodes,
                code,
                lifetime,
                &actor,
                &mut self.audit,
            )?,
            KeyCommand::Admit {
                node,
                level,
                ticket,
            } => return self.admit_invited(node, level, ticket, effects),
        }

        Ok(Reply::Done)
    }

    /// Checks that the site has keys, and that all its nodes accept only authenticated members.
    ///
    /// # Errors
    /// Fails if the site runs without TLS, or is switching to or from TLS.
    pub fn check_secured(&self) -> Result<(), Rejection> {
        self.keys.check_secured(&self.nodes)
    }
}
