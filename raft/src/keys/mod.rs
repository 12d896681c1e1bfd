//! Manages the site's keys on a running node. This file has the administrative operations. [`sync`]
//! keeps the node's keys in step with the replicated state, and [`peer_auth`] authorizes calls to
//! the node-to-node services.

pub(crate) mod peer_auth;
mod sync;

use crate::cluster::Cluster;
use crate::error::{ClusterError, ProposeError};
use crate::membership::STEP_TIMEOUT;
use crate::{Identity, run_blocking};
use labkeeper_keys::{Fingerprint, JoinCode, Keyring, Policy};
use labkeeper_machine::cluster::keys::KeyCommand;
use labkeeper_machine::{FeatureLevel, LogCommand, Machine};
use labkeeper_model::Timestamp;
use std::time::Duration;
use tokio::time::Instant;

impl Cluster {
    pub fn keyring(&self) -> &Keyring {
        &self.shared.keyring
    }

    /// Starts the migration of all nodes from plaintext to TLS. If this node still has a CA from
    /// earlier, it proposes that CA, because clients may already trust it.
    ///
    /// # Errors
    /// Returns [`ClusterError`]. It is safe to retry.
    pub async fn secure(&self, actor: &str) -> Result<(), ClusterError> {
        self.catch_up().await?;
        if self.read(Machine::feature_level) < FeatureLevel::Two {
            return Err(ProposeError::LevelNeeded(
                "keys require feature level 2, but the site is at level 1".into(),
            )
            .into());
        }

        let authority = self.get_or_create_ca()?.0;
        self.propose_key_command(KeyCommand::Secure {
            authority,
            actor: actor.to_owned(),
        })
        .await
    }

    /// Starts the migration of all nodes from TLS back to plaintext.
    ///
    /// # Errors
    /// Fails if the site requires authentication, or is rotating its CA.
    pub async fn undo_secure(&self, actor: &str) -> Result<(), ClusterError> {
        self.propose_key_command(KeyCommand::Undo {
            actor: actor.to_owned(),
        })
        .await
    }

    /// Creates a new CA, and starts the migration of all nodes to it.
    ///
    /// # Errors
    /// Fails if the site has no keys, or if another key change is in progress.
    pub async fn rekey(&self, actor: &str) -> Result<(), ClusterError> {
        self.catch_up().await?;
        self.read(Machine::check_secured)
            .map_err(ClusterError::Rejected)?;

        let authority = run_blocking(|| self.keyring().generate_ca())?.0;
        self.propose_key_command(KeyCommand::Rekey {
            authority,
            actor: actor.to_owned(),
        })
        .await
    }

    /// Creates a join code, and returns it with its expiry time.
    ///
    /// # Errors
    /// Fails if the site has no keys, or if a key change is in progress.
    pub async fn invite(
        &self,
        lifetime: Duration,
        actor: &str,
    ) -> Result<(JoinCode, Timestamp), ClusterError> {
        self.catch_up().await?;
        let authority = self.read(|machine| {
            machine
                .check_secured()
                .map(|()| machine.keys().authorities.first().copied())
        });
        let authority = authority.map_err(ClusterError::Rejected)?;
        let code = JoinCode::new(Fingerprint(authority.unwrap_or_default()))?;
        let expires = self.site_now().saturating_add(lifetime);

        self.propose_key_command(KeyCommand::Invite {
            code: code.hash().0,
            lifetime,
            actor: actor.to_owned(),
        })
        .await?;
        Ok((code, expires))
    }

    /// Creates the keys for the first node of a site with authentication, before consensus serves
    /// any call.
    pub(crate) fn initialize_keys(&self, me: Identity) -> Result<(), ClusterError> {
        run_blocking(|| self.keyring().set_entering(true))?;
        let policy = Policy {
            step: 0,
            authorities: vec![self.get_or_create_ca()?],
            speaks_tls: true,
            members_only: true,
        };
        Ok(run_blocking(|| {
            self.keyring()
                .apply_policy(&policy, me.site_id, me.node_id, self.site_now())
        })?)
    }

    fn get_or_create_ca(&self) -> Result<Fingerprint, ClusterError> {
        match self.keyring().ca() {
            Some(ca) => Ok(ca.fingerprint()),
            None => Ok(run_blocking(|| self.keyring().generate_ca())?),
        }
    }

    /// Proposes a key command, and waits until this node has applied it.
    async fn propose_key_command(&self, command: KeyCommand) -> Result<(), ClusterError> {
        let outcome = self
            .propose_with_retry(
                LogCommand::Keys(command),
                Some(Instant::now() + STEP_TIMEOUT),
                ProposeError::in_doubt,
            )
            .await?;
        outcome.reply.map_err(ClusterError::Rejected)?;
        self.catch_up().await
    }

    /// Waits until this node has applied everything that is committed so far.
    pub(crate) async fn catch_up(&self) -> Result<(), ClusterError> {
        self.read_barrier(Instant::now() + STEP_TIMEOUT).await?;
        Ok(())
    }

    pub fn site_now(&self) -> Timestamp {
        let now = self.shared.clock.now((self.shared.options.clock)());
        // Browsers reject a certificate that is not yet valid. If the site time is ahead of the
        // clocks, the clocks are therefore used for signing.
        self.shared
            .clock
            .jump()
            .map_or(now, |jump| now.min(jump.clocks))
    }
}
