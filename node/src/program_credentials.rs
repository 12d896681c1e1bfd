//! Gives the Python processes of this node their credentials. Below feature level 6, that is the
//! token in `token_file`. From level 6, each has its own, which does not expire.

use labkeeper_api::auth::ProgramTokens;
use labkeeper_config::NodeConfig;
use labkeeper_drivers::DriverError;
use labkeeper_drivers::python::ProgramCredentials;
use labkeeper_host::clock;
use labkeeper_machine::access::{AccessCommand, ProgramCredential, digest};
use labkeeper_machine::{FeatureLevel, LogCommand, Machine};
use labkeeper_model::{Name, NodeId, Timestamp};
use labkeeper_outputs::secret;
use labkeeper_raft::Cluster;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for a commit. It covers an election.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// A process is replaced this long before its token expires, so that none of its commands fails.
const RESTART_BEFORE_EXPIRY: Duration = Duration::from_secs(60);

/// Issues the credentials of one node's processes.
pub(crate) struct CredentialIssuer {
    cluster: Cluster,
    endpoint: String,
    token_file: Option<PathBuf>,
    /// What the file held when it was last read. The node reads it every second.
    file_token: Mutex<String>,
    tokens: ProgramTokens,
}

impl CredentialIssuer {
    pub(crate) fn new(config: &NodeConfig, cluster: Cluster) -> Arc<Self> {
        Arc::new(Self {
            cluster,
            endpoint: config.advertise_grpc.clone(),
            token_file: config.drivers.token_file.clone(),
            file_token: Mutex::default(),
            tokens: ProgramTokens::default(),
        })
    }

    /// Returns the token in `token_file`, or an empty text if the node has no such file.
    pub(crate) async fn read_token_file(self: Arc<Self>) -> Result<String, String> {
        let Some(file) = &self.token_file else {
            return Ok(String::new());
        };

        let token = secret::run_blocking(file, secret::read_password)
            .await
            .map_err(|reason| format!("drivers.token_file: {reason}"))?;
        token.trim().clone_into(&mut self.file_token.lock());
        Ok(token.trim().to_owned())
    }

    /// Returns the credentials for a new process of a device.
    pub(crate) async fn issue(
        self: Arc<Self>,
        device: Name,
    ) -> Result<ProgramCredentials, DriverError> {
        let file_token = self.clone().read_token_file().await;
        let authority = self.cluster.keyring().ca().map(|ca| ca.pem());
        let mut credentials = ProgramCredentials {
            endpoint: self.endpoint.clone(),
            ..ProgramCredentials::default()
        };

        // A site without keys has no TLS, so it accepts no token.
        if authority.is_some() && self.cluster.read(has_program_credentials) {
            // The process does not depend on the file, and another task logs its errors.
            let issued = self.commit_credential(device, file_token.ok()).await;
            credentials.token = issued.map_err(|reason| {
                DriverError::unreachable(format!("cannot give the process a credential: {reason}"))
            })?;
        } else {
            let file_token = file_token.map_err(DriverError::permanent)?;
            credentials.token.clone_from(&file_token);
            credentials.is_outdated = Some(Box::new(move || self.has_better_than(&file_token)));
        }

        credentials.authority = authority.unwrap_or_default();
        Ok(credentials)
    }

    async fn commit_credential(
        &self,
        device: Name,
        file_token: Option<String>,
    ) -> Result<String, String> {
        if let Some(file_token) = file_token {
            report_token_file(&self.cluster, &file_token).await?;
        }

        let node = own_id(&self.cluster)?;
        let token = self.tokens.of(&device);
        let credential = ProgramCredential {
            digest: digest(&token),
            node,
        };

        // This is committed even if the replica shows the credential, because it may be behind.
        let session = self.cluster.read(|machine| machine.session(node).copied());
        let command = AccessCommand::IssueProgramCredential {
            device,
            credential,
            session: session.ok_or("this node has no lease")?.id,
        };
        commit(&self.cluster, command).await?;
        Ok(token)
    }

    /// Returns whether the site refuses a process's token or soon will, and would accept that of a
    /// new process.
    fn has_better_than(&self, token: &str) -> bool {
        let now = clock::now();
        let soon = now.saturating_add(RESTART_BEFORE_EXPIRY);
        self.has_better_at(token, now) || self.has_better_at(token, soon)
    }

    fn has_better_at(&self, token: &str, time: Timestamp) -> bool {
        let next = self.file_token.lock().clone();

        self.cluster.read(|machine| {
            let is_valid = |token: &str| machine.authenticate(&digest(token), time).is_ok();
            let is_refused = if token.is_empty() {
                machine.requires_auth()
            } else {
                machine.keys().is_secured() && !is_valid(token)
            };
            is_refused && (has_program_credentials(machine) || is_valid(&next))
        })
    }
}

/// Tells the site which token this node's `token_file` holds, unless it knows. `token` is empty if
/// there is none.
pub(crate) async fn report_token_file(cluster: &Cluster, token: &str) -> Result<(), String> {
    let Ok(node) = own_id(cluster) else {
        return Ok(());
    };
    let token = (!token.is_empty()).then(|| digest(token));

    let is_needed = cluster.read(|machine| {
        has_program_credentials(machine)
            && machine.nodes().contains_key(&node)
            && machine.access().programs.needs_report(node, token.as_ref())
    });
    if is_needed {
        commit(cluster, AccessCommand::ReportTokenFile { node, token }).await?;
    }
    Ok(())
}

fn has_program_credentials(machine: &Machine) -> bool {
    machine.feature_level() >= FeatureLevel::Six
}

fn own_id(cluster: &Cluster) -> Result<NodeId, String> {
    let identity = cluster.identity().ok_or("this node has no site")?;
    Ok(identity.node_id)
}

async fn commit(cluster: &Cluster, command: AccessCommand) -> Result<(), String> {
    let deadline = Instant::now() + COMMIT_TIMEOUT;
    let outcome = cluster.propose(LogCommand::Access(command), deadline).await;

    let reply = outcome.map_err(|error| error.to_string())?.reply;
    reply.map(drop).map_err(|rejection| rejection.to_string())
}
