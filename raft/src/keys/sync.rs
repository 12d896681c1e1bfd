//! Keeps a node's keys in step with the site: compares the replicated state with the keyring, and
//! acts on the difference.
//!
//! ```text
//!   register the node's key ──► fetch missing CAs ──► persist the step ──► report the step in the log
//! ```

use crate::cluster::Cluster;
use crate::error::ClusterError;
use crate::membership::{FIRST_NODE_ID, call_with_timeout};
use crate::network::pool::Lane;
use crate::run_blocking;
use futures::future::{BoxFuture, join_all};
use labkeeper_keys::{FOLDER, Fingerprint, KeyError, Policy, Route};
use labkeeper_machine::cluster::keys::{KeyCommand, KeyStage};
use labkeeper_model::{ErrorCode, NodeId};
use labkeeper_proto::v1;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval between checks of the state, which take microseconds each. A removed node is still
/// served for up to this long, and each step of a key change takes about this long.
const STATE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between checks of certificates and idle connections.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for another node's response. It is long enough for a connection across a continent,
/// including the handshake.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a failure must last before it is logged. Short failures are normal: other nodes may be
/// one poll behind, and a certificate file is replaced before its key file.
const WARN_AFTER: Duration = Duration::from_secs(3);

impl Cluster {
    /// Maintains this node's keys, and never returns. Do not run it on the consensus runtime,
    /// because it blocks on the state and on the disk.
    pub fn maintain_keys(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let refresh_members = async {
                loop {
                    self.refresh_member_list();
                    sleep(STATE_POLL_INTERVAL).await;
                }
            };
            let keep_connections_open = async {
                loop {
                    self.keep_connected().await;
                    sleep(MAINTENANCE_INTERVAL).await;
                }
            };
            let sync = run_periodically(
                STATE_POLL_INTERVAL,
                "cannot update this node's keys to match the site's",
                || self.sync_keys(),
            );
            let record_auth = run_periodically(
                STATE_POLL_INTERVAL,
                "cannot record whether the site requires authentication",
                || async { self.record_auth_required() },
            );
            let renew = run_periodically(
                MAINTENANCE_INTERVAL,
                "cannot renew or reload a certificate, so the previous one remains in use",
                || async { self.renew_certificates() },
            );

            tokio::join!(
                refresh_members,
                keep_connections_open,
                sync,
                record_auth,
                renew
            );
        })
    }

    /// Checks that this node has its keys, if the site uses keys.
    ///
    /// # Errors
    /// Fails if the keys are missing. The node must not run then, because it could authenticate
    /// neither nodes nor users.
    pub fn check_has_own_keys(&self) -> Result<(), KeyError> {
        let Some(me) = self.identity() else {
            return Ok(());
        };
        if self.keyring().ca().is_some() {
            return Ok(());
        }

        // A node that joined after `cluster secure --undo` has no keys, but it replays entries from
        // before it was a member.
        let needed = self.read(|machine| {
            if machine.keys().is_secured() && machine.nodes().contains_key(&me.node_id) {
                machine.keys().authorities.first().copied()
            } else {
                None
            }
        });

        // A single-node site is secured in one step. At that moment the node holds the CA, but does
        // not use it yet.
        if needed.is_some_and(|authority| !self.keyring().has_ca_key(Fingerprint(authority))) {
            let message = format!(
                "{}: the site uses keys, but this node's keys are missing",
                self.shared.dir.path().join(FOLDER).display()
            );
            return Err(KeyError {
                code: ErrorCode::KeysUnusable,
                message,
            });
        }
        Ok(())
    }

    /// Returns whether the site required authentication when this node last ran, even if the node's
    /// data has been moved aside since.
    pub fn was_auth_required(&self) -> bool {
        self.shared.dir.was_auth_required()
    }

    /// Records in the data directory whether the site requires authentication. Stops the node if
    /// the state shows that its keys are missing.
    fn record_auth_required(&self) -> Result<(), ClusterError> {
        if let Err(error) = self.check_has_own_keys() {
            self.report_fatal(error.code, &error.message);
        }

        let Some(me) = self.identity() else {
            return Ok(());
        };
        if !self.is_recovered() {
            return Ok(());
        }

        let in_state = self.read(|machine| {
            let is_member = machine.nodes().contains_key(&me.node_id);
            is_member.then(|| machine.requires_auth())
        });
        if let Some(is_auth_required) = in_state
            && is_auth_required != self.was_auth_required()
        {
            run_blocking(|| self.shared.dir.set_auth_required(is_auth_required))?;
        }
        Ok(())
    }

    pub(crate) async fn sync_keys(&self) -> Result<(), ClusterError> {
        let Some(me) = self.identity() else {
            return Ok(());
        };
        let keyring = self.keyring();
        let node = me.node_id;
        let current = self.read(|machine| {
            machine
                .nodes()
                .contains_key(&node)
                .then(|| (machine.keys().clone(), machine.requires_auth()))
        });
        let Some((keys, is_auth_required)) = current else {
            return Ok(());
        };

        if keyring.is_entering() && (node != FIRST_NODE_ID || is_auth_required) {
            run_blocking(|| keyring.set_entering(false))?;
        }
        if !keyring.is_entering() {
            keyring.end_setup();
        }

        let is_replaying = keys.step < keyring.step();
        let is_up_to_date = keys.step == keyring.step() && !keys.awaited.contains(&node);
        if is_replaying || is_up_to_date {
            return Ok(());
        }

        if keys.stage != KeyStage::Clear {
            let key = run_blocking(|| keyring.persist_key())?.0;
            match keys.node_keys.get(&node) {
                None => {
                    self.propose_key_command(KeyCommand::RegisterNodeKey { node, key })
                        .await?
                }
                Some(pinned_key) if *pinned_key == key => {}
                Some(_) => {
                    let message = "the key that the site has registered for this node differs from the key in its data directory".into();
                    return Err(ClusterError::Remote {
                        code: ErrorCode::KeysUnusable,
                        message,
                    });
                }
            }
        }

        if keys.step > keyring.step() {
            let authorities: Vec<_> = keys.authorities.into_iter().map(Fingerprint).collect();
            self.fetch_cas(&authorities).await?;
            let speaks_tls = keys.stage >= KeyStage::Speaking;
            let members_only = keys.stage >= KeyStage::Secure;
            let policy = Policy {
                step: keys.step,
                authorities,
                speaks_tls,
                members_only,
            };
            run_blocking(|| keyring.apply_policy(&policy, me.site_id, node, self.site_now()))?;
            self.refresh_member_list();
            let authority = keyring.ca().map(|ca| ca.fingerprint().to_string());
            tracing::info!(stage = keys.stage.as_str(), key = %keyring.key(), authority, "updated this node's keys to match the site's");
        }

        self.propose_key_command(KeyCommand::StepReached {
            node,
            step: keys.step,
        })
        .await
    }

    /// Queries the other nodes in turn until this node holds all the CAs. The CAs are verified
    /// against the fingerprints in the log.
    async fn fetch_cas(&self, authorities: &[Fingerprint]) -> Result<(), ClusterError> {
        let keyring = self.keyring();
        for (_, address) in self.other_nodes() {
            let Some(missing) = authorities
                .iter()
                .find(|authority| !keyring.has_ca_key(**authority))
            else {
                break;
            };

            let route = Route::Tls(keyring.client_tls_for_ca(authorities[0]));
            let mut peer = self.peer_unpooled(&address, &route)?;
            let call = peer.fetch_keys(v1::FetchKeysRequest {});
            let response = call_with_timeout(&address, RESPONSE_TIMEOUT, call).await;

            match response {
                Ok(shared)
                    if shared
                        .authorities
                        .iter()
                        .any(|shared| Fingerprint::of(&shared.certificate) == *missing) =>
                {
                    run_blocking(|| keyring.import_site_keys(shared))?;
                }
                response => {
                    tracing::debug!(address, error = ?response.err(), "cannot fetch the keys from this node yet")
                }
            }
        }
        Ok(())
    }

    fn renew_certificates(&self) -> Result<(), ClusterError> {
        let keyring = self.keyring();
        let now = self.site_now();
        if keyring.needs_renewal(now) {
            run_blocking(|| keyring.renew(now))?;
            tracing::info!("this node has renewed its certificate");
        }

        if let Some(certificate) = keyring.external_certificate() {
            run_blocking(|| certificate.reload())?;
        }
        Ok(())
    }

    /// Keeps the heartbeat connections to all other nodes open. Followers do not otherwise use them
    /// before an election, and a TLS handshake would delay the election.
    async fn keep_connected(&self) {
        if self.keyring().ca().is_none() {
            return;
        }

        let others = self.other_nodes();
        let ip = |address: &str| address.parse().ok().map(|address: SocketAddr| address.ip());
        self.keyring().set_members(
            &others
                .iter()
                .map(|(id, address)| (*id, ip(address)))
                .collect(),
        );

        let pings = others.iter().map(|(_, address)| async move {
            let mut peer = self.peer_on(address, Lane::Heartbeat)?;
            // This RPC has the smallest response, and its handler does not read the state.
            call_with_timeout(
                address,
                RESPONSE_TIMEOUT,
                peer.prepare_level(v1::PrepareLevelRequest {
                    level: 1,
                    write: false,
                }),
            )
            .await
        });
        join_all(pings).await;
    }

    pub(crate) fn other_nodes(&self) -> Vec<(NodeId, String)> {
        let me = self.identity().map(|me| me.node_id);
        let others: Vec<_> = self.read(|machine| {
            machine
                .nodes()
                .keys()
                .copied()
                .filter(|id| Some(*id) != me)
                .collect()
        });
        others
            .into_iter()
            .filter_map(|id| Some((id, self.address_of(id)?)))
            .collect()
    }
}

/// Runs `work` repeatedly. If it keeps failing, logs one warning per error code.
async fn run_periodically<F: Future<Output = Result<(), ClusterError>>>(
    interval: Duration,
    warning: &str,
    work: impl Fn() -> F,
) {
    let mut last_success = Instant::now();
    let mut logged_code = None;
    loop {
        match work().await {
            Ok(()) => {
                last_success = Instant::now();
                logged_code = None;
            }
            Err(error) if last_success.elapsed() > WARN_AFTER => {
                let code = error.code();
                if logged_code != Some(code) {
                    logged_code = Some(code);
                    tracing::warn!(%code, %error, "{warning}; {}", code.remedy());
                }
                sleep(MAINTENANCE_INTERVAL).await;
            }
            Err(_) => {}
        }
        sleep(interval).await;
    }
}
