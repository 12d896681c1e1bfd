//! Authentication and authorization. Every gRPC call, HTTP API route and live socket passes through
//! the [`Authenticator`].
//!
//! ```text
//!   connection (limited until authenticated) ─► credentials (token, address) ─► required permission ─► caller ─► service
//!                                                                                 │ denied                        │ an operation
//!                                                                                 ▼                               ▼
//!                                                                  access events ─► audit log        authorized here and at commit
//! ```
//!
//! The node rejects requests that its replica forbids, so unauthenticated requests cost no log
//! entries. For operations, the state machine makes the final decision at commit. Reads are
//! authorized only here, and again five times a second while a stream lasts.
//!
//! Rate limits: this module limits concurrent calls per token, `connection` limits unauthenticated
//! connections per address, and `throttle` limits password guesses.

mod access_events;
mod caller;
mod connection;
mod credentials;
mod delegated;
pub mod host_names;
mod limiter;
pub(crate) mod login;
mod origin;
mod policy;
mod removed;
pub(crate) mod secret;
pub(crate) mod throttle;

pub use caller::{Caller, caller};
pub use connection::{AUTH_TIMEOUT, ConnectionState, LimitedConnection};
pub(crate) use credentials::bearer_token;
pub use credentials::{RequestCredentials, find_token};
pub use delegated::DelegatedCaller;
pub use limiter::{ConcurrencyLimiter, LimiterSlot};
pub use origin::check_origin;
pub use policy::{AccessRequirement, CallPolicy};
pub use secret::ProgramTokens;

use crate::auth::host_names::host_of;
use crate::auth::login::Logins;
use crate::error::ApiError;
use crate::timeouts::COMMIT_TIMEOUT;
use access_events::AccessEvents;
use labkeeper_config::NodeConfig;
use labkeeper_host::clock;
use labkeeper_keys::Transport;
use labkeeper_machine::access::{AccessCommand, Authentication, Digest, RefusedRequest};
use labkeeper_machine::{FeatureLevel, LogCommand, Machine};
use labkeeper_model::ErrorCode;
use labkeeper_model::access::{AccessTarget, CredentialId, Permission};
use labkeeper_proto::{Call, v1};
use labkeeper_raft::Cluster;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Maximum concurrent calls and streams per token at one node. This is a quarter of the limit on
/// pending proposals, so that one runaway script leaves room for other clients.
const CALLS_PER_TOKEN_MAX: usize = 1_024;
/// How often the caller of a stream is authorized again. A check takes a microsecond. Including one
/// heartbeat for the entry to arrive, a revocation takes effect well within a second.
const REAUTHORIZE_INTERVAL: Duration = Duration::from_millis(200);
/// How long to try to catch up with the leader before returning a denial that is probably correct.
/// It allows for one election.
const DENIAL_RECHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// How often buffered access events are written to the log.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// The settings in `node.toml` that describe how clients reach this node.
#[derive(Default)]
pub struct ListenSettings {
    /// The host names that this node accepts, in addition to the advertised names of the site's
    /// nodes.
    names: Vec<String>,
    trusted_proxies: Vec<IpAddr>,
    beyond_loopback: bool,
}

impl From<&NodeConfig> for ListenSettings {
    fn from(config: &NodeConfig) -> Self {
        let hostname = rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .into_owned();
        let own_names = [hostname, host_of(&config.advertise_http).to_owned()];
        Self {
            names: config.names.iter().cloned().chain(own_names).collect(),
            trusted_proxies: config.proxies.iter().map(IpAddr::to_canonical).collect(),
            beyond_loopback: [config.listen_grpc, config.listen_http]
                .iter()
                .any(|port| !port.ip().is_loopback()),
        }
    }
}

/// Authenticates and authorizes requests against this node's replica. Each node has one.
pub struct Authenticator {
    cluster: Cluster,
    settings: ListenSettings,
    unauthenticated_connections: ConcurrencyLimiter<IpAddr>,
    calls_per_token: ConcurrencyLimiter<CredentialId>,
    events: Mutex<AccessEvents>,
    /// When the latest successful read barrier was started.
    caught_up: tokio::sync::Mutex<Option<Instant>>,
    pub(crate) logins: Logins,
    pub(crate) oidc: crate::oidc::ProviderClient,
}

/// An authorized call. It counts towards its token's concurrency limit until it is dropped.
pub struct AuthorizedCall {
    pub caller: Arc<Caller>,
    auth: Arc<Authenticator>,
    credentials: RequestCredentials,
    policy: CallPolicy,
    _slot: Option<LimiterSlot<CredentialId>>,
}

impl Authenticator {
    pub fn new(cluster: Cluster, settings: ListenSettings) -> Arc<Self> {
        let (unauthenticated_connections, calls_per_token, events, caught_up, logins, oidc) =
            Default::default();
        Arc::new(Self {
            cluster,
            settings,
            unauthenticated_connections,
            calls_per_token,
            events,
            caught_up,
            logins,
            oidc,
        })
    }

    pub const fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(crate) fn host_names(&self) -> &[String] {
        &self.settings.names
    }

    /// Checks whether clients must authenticate. Also returns true if this node cannot rule that
    /// out.
    pub fn requires_auth(&self) -> bool {
        self.cluster.read(Machine::requires_auth)
            || self.cluster.keyring().forces_authentication()
            || self.has_stale_state()
    }

    /// Checks whether the site listens beyond loopback without authentication.
    pub fn is_exposed(&self) -> bool {
        (self.settings.beyond_loopback || self.cluster.read(Machine::is_exposed))
            && !self.requires_auth()
    }

    /// Checks whether the site has keys and this node's state is stale, because the node has just
    /// started or is joining. A stale replica may still show authentication as off, or a revoked
    /// token as valid.
    fn has_stale_state(&self) -> bool {
        let Some(identity) = self.cluster.identity() else {
            return false;
        };

        let is_current = self.cluster.is_recovered()
            && self
                .cluster
                .read(|machine| machine.nodes().contains_key(&identity.node_id));
        !is_current && self.cluster.keyring().ca().is_some()
    }

    /// Authenticates and authorizes a call, and applies the per-token concurrency limit.
    ///
    /// # Errors
    /// Fails if the caller is not authenticated, lacks the permission, or has too many calls in
    /// progress.
    pub async fn authorize_call(
        self: &Arc<Self>,
        credentials: RequestCredentials,
        policy: CallPolicy,
    ) -> Result<AuthorizedCall, ApiError> {
        self.record_insecure_access(&credentials, &policy);

        let checked = self
            .recheck_after_catch_up(|| self.authenticate_and_authorize(&credentials, &policy))
            .await;
        let caller = match checked {
            Ok(caller) => caller,
            Err(error) => {
                // The audit entry names the caller, if only the permission is missing.
                let denied = self
                    .authenticate(&credentials, &policy)
                    .unwrap_or_else(|_| Caller::unauthenticated(&credentials));
                self.record_denial(denied.denial(policy.name, error.code));
                return Err(error);
            }
        };
        if caller.is_authenticated() {
            credentials.connection.mark_authenticated();
        }

        let mut slot = None;
        if let Some(id) = caller.credential_id() {
            let limit_error = || {
                ApiError::new(
                    ErrorCode::Overloaded,
                    format!(
                        "too many concurrent calls with this token at this node (limit {CALLS_PER_TOKEN_MAX})"
                    ),
                )
            };
            slot = Some(
                self.calls_per_token
                    .try_acquire(id, CALLS_PER_TOKEN_MAX)
                    .ok_or_else(limit_error)?,
            );

            // A call that is no activity must not keep a session from expiring as idle.
            let counts_as_use = policy.is_activity || !caller.has_session;
            if caller.should_record_use && counts_as_use {
                self.events.lock().record_token_use(id);
            }
        }

        Ok(AuthorizedCall {
            caller: Arc::new(caller),
            auth: self.clone(),
            credentials,
            policy,
            _slot: slot,
        })
    }

    /// Records clients that a site with authentication would reject, and tokens that were sent
    /// without TLS.
    fn record_insecure_access(&self, credentials: &RequestCredentials, policy: &CallPolicy) {
        let is_anonymous = credentials.token.is_none()
            && matches!(
                credentials.connection.arrival.transport,
                Transport::Plaintext | Transport::Tls
            );

        if policy.requirement != AccessRequirement::Public
            && (is_anonymous || !credentials.is_private)
        {
            self.events.lock().record_unauthenticated_client(
                credentials,
                policy.name,
                clock::now(),
            );
        }

        if !credentials.is_private
            && let Some(token) = credentials.token
        {
            self.record_exposed_token(&token, credentials);
        }
    }

    fn authenticate_and_authorize(
        &self,
        credentials: &RequestCredentials,
        policy: &CallPolicy,
    ) -> Result<Caller, ApiError> {
        removed::check(&self.cluster, policy)?;

        let caller = self.authenticate(credentials, policy)?;
        match &policy.requirement {
            AccessRequirement::Public => {}
            _ if !caller.is_restricted => {}
            _ if !caller.is_authenticated()
                && self.cluster.identity().is_none()
                && self.requires_auth() =>
            {
                return Err(ApiError::new(
                    ErrorCode::SetupCodeNeeded,
                    "this node has no site yet and must be set up by its administrator",
                ));
            }
            _ if !caller.is_authenticated() => {
                let reason = if self.requires_auth() {
                    "this site requires authentication"
                } else {
                    "this call always requires authentication"
                };
                return Err(ApiError::new(
                    ErrorCode::ProofNeeded,
                    format!("{}: {reason}", policy.name),
                ));
            }
            AccessRequirement::Authenticated => {}
            AccessRequirement::Permission(permission, target) => {
                caller.require_permission(*permission, target)?
            }
            AccessRequirement::Node => {
                return Err(ApiError::new(
                    ErrorCode::Forbidden,
                    format!("only the site's nodes may call {}", policy.name),
                ));
            }
        }

        Ok(caller)
    }

    fn authenticate(
        &self,
        credentials: &RequestCredentials,
        policy: &CallPolicy,
    ) -> Result<Caller, ApiError> {
        let requires_auth = self.requires_auth();
        let now = clock::now();
        let anonymous = Caller {
            is_restricted: requires_auth || policy.is_always_enforced,
            call: policy.name,
            ..Caller::unauthenticated(credentials)
        };

        let credential = match (
            &credentials.connection.arrival.transport,
            &credentials.token,
        ) {
            (Transport::Local(user), _) => Authentication::Local(user.clone()),
            // The node that forwards the request has already authorized it.
            (Transport::Member(_), _)
                if self.cluster.is_member(&credentials.connection.arrival) =>
            {
                credentials.connection.mark_authenticated();
                return Ok(Caller {
                    is_restricted: false,
                    ..anonymous
                });
            }
            // An expired token must not keep its owner from logging in.
            (_, token)
                if policy.requirement == AccessRequirement::Public
                    && (token.is_none() || policy.name != Call::WhoAmI.name()) =>
            {
                return Ok(anonymous);
            }
            // Recovery from permanent quorum loss compares the three numbers that this call
            // returns. No token can be checked at that time.
            _ if policy.name == Call::GetLogEnd.name() && self.has_stale_state() => {
                return Ok(Caller {
                    is_restricted: false,
                    ..anonymous
                });
            }
            _ if requires_auth && self.has_stale_state() => return Err(self.stale_state_error()),
            (_, None) => return Ok(anonymous),
            (_, Some(_)) if requires_auth && !credentials.is_private => {
                return Err(ApiError::new(
                    ErrorCode::TokenInClear,
                    "the token was sent without TLS, so others may have read it",
                ));
            }
            // A site without keys has never issued a token. The token belongs to another site, so
            // ignore it.
            (_, Some(_)) if !requires_auth && self.cluster.keyring().ca().is_none() => {
                return Ok(anonymous);
            }
            (_, Some(_)) if self.cluster.identity().is_none() => return Ok(anonymous),
            (_, Some(token)) => self
                .cluster
                .read(|machine| machine.authenticate(token, now))?,
        };

        self.cluster
            .read(|machine| anonymous.authenticated(machine, credential, now))
    }

    fn stale_state_error(&self) -> ApiError {
        if self.cluster.is_removed() {
            return ApiError::new(
                ErrorCode::NodeRemoved,
                "the site has removed this node, so it cannot check permissions",
            );
        }

        let message = "this node has not caught up with a quorum since it started, so it cannot check permissions; use admin.sock";
        ApiError::new(ErrorCode::NoLeader, message)
    }

    /// Runs `check`. If it fails in a way that newer state could change, catches up with the leader
    /// and runs it again. A new token therefore works at every node as soon as it is created.
    async fn recheck_after_catch_up<T>(
        &self,
        check: impl Fn() -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        match check() {
            // This replica may not know a new token yet. If it cannot catch up, return `NoLeader`,
            // not `BadToken`, or the client would discard a valid token.
            Err(error) if error.code == ErrorCode::BadToken => {
                self.catch_up().await.and_then(|()| check())
            }
            Err(error) if matches!(error.code, ErrorCode::Forbidden | ErrorCode::NoLeader) => {
                if timeout(DENIAL_RECHECK_TIMEOUT, self.catch_up()).await == Ok(Ok(())) {
                    check()
                } else {
                    Err(error)
                }
            }
            result => result,
        }
    }

    /// Waits until this node has applied everything that was committed before the call. Concurrent
    /// callers share one read barrier.
    pub(crate) async fn catch_up(&self) -> Result<(), ApiError> {
        let called_at = Instant::now();
        let until = called_at + COMMIT_TIMEOUT;

        let barrier = async {
            let mut caught_up = self.caught_up.lock().await;
            if caught_up.is_none_or(|sent| sent < called_at) {
                let sent = Instant::now();
                self.cluster.read_barrier(until).await.ok()?;
                self.cluster.wait_until_recovered().await;
                *caught_up = Some(sent);
            }
            Some(())
        };

        let no_leader = || {
            ApiError::new(
                ErrorCode::NoLeader,
                "this node cannot verify your credentials because it cannot reach a leader",
            )
        };
        timeout_at(until, Box::pin(barrier))
            .await
            .ok()
            .flatten()
            .ok_or_else(no_leader)
    }

    /// Attaches the caller's identity to a command and authorizes it against this node's replica.
    /// The state machine authorizes it again at commit.
    pub(crate) async fn authorize_command(
        &self,
        command: LogCommand,
    ) -> Result<LogCommand, ApiError> {
        let caller = caller();
        let Some(log_identity) = caller.log_identity() else {
            return Ok(command);
        };
        // At feature level 1, log entries carry no credentials and authentication is not available.
        if self.cluster.read(Machine::feature_level) == FeatureLevel::One {
            return Ok(command);
        }

        let command = command.with_caller(log_identity);
        let check_permission = || {
            let now = clock::now();
            Ok(self
                .cluster
                .read(|machine| machine.authorize_command(&command, now))?)
        };

        if let Err(error) = self.recheck_after_catch_up(check_permission).await {
            self.record_denial(caller.denial(caller.call, error.code));
            return Err(error);
        }
        Ok(command)
    }

    /// Checks a permission of the current caller. This is for services where the required
    /// permission depends on the request's content.
    ///
    /// # Errors
    /// Fails if the caller lacks the permission. The denial is recorded.
    pub(crate) fn require_permission(
        &self,
        permission: Permission,
        target: &AccessTarget,
    ) -> Result<(), ApiError> {
        let caller = caller();
        let result = caller.require_permission(permission, target);
        if let Err(error) = &result {
            self.record_denial(caller.denial(caller.call, error.code));
        }
        result
    }

    /// Records a denied request for the audit log.
    pub fn record_denial(&self, denial: RefusedRequest) {
        let is_about_node = matches!(denial.code, ErrorCode::NoLeader | ErrorCode::NodeRemoved);
        if !is_about_node && self.cluster.read(|machine| machine.keys().is_secured()) {
            self.events.lock().record_denial(denial);
        }
    }

    /// Records that a token may have been read by others.
    pub fn record_exposed_token(&self, token: &Digest, credentials: &RequestCredentials) {
        let id = CredentialId::from_digest(token);
        let is_newly_exposed = self.cluster.read(|machine| {
            machine
                .access()
                .credentials
                .get(&id)
                .is_some_and(|credential| credential.digest == *token && !credential.exposed)
        });

        if is_newly_exposed {
            self.events
                .lock()
                .record_exposed_token(id, credentials.audit_address());
        }
    }

    /// Returns the clients that have called this node without authentication or without TLS.
    pub(crate) fn unauthenticated_clients(&self) -> Vec<v1::Stranger> {
        self.events.lock().unauthenticated_clients()
    }

    /// Periodically writes the buffered access events to the log. Keeps them while there is no
    /// leader. Never returns.
    pub async fn flush_events_forever(&self) {
        loop {
            sleep(FLUSH_INTERVAL).await;
            if self.events.lock().is_flushed() || self.catch_up().await.is_err() {
                continue;
            }

            let due: Vec<AccessCommand> = self.events.lock().take_due(Instant::now());
            for command in due {
                if let Err(error) = self
                    .cluster
                    .propose(LogCommand::Access(command), Instant::now() + COMMIT_TIMEOUT)
                    .await
                {
                    tracing::warn!(%error, "an access event may be missing from the audit log");
                }
            }
        }
    }
}

impl AuthorizedCall {
    /// Authenticates and authorizes the caller again, against the current state.
    pub fn reauthorize(&self) -> Result<Caller, ApiError> {
        self.auth
            .authenticate_and_authorize(&self.credentials, &self.policy)
    }

    /// Waits until the call would be denied: the token has expired or was revoked, the permission
    /// was removed, authentication was turned on, or the site has removed this node.
    pub async fn wait_until_denied(&self) -> ApiError {
        loop {
            sleep(REAUTHORIZE_INTERVAL).await;
            if let Err(error) = self.reauthorize() {
                return error;
            }
        }
    }

    /// Returns the size limit of the request, if it is stricter than on a site without
    /// authentication.
    pub fn request_bytes_max(&self) -> Option<usize> {
        if !self.caller.is_restricted {
            return None;
        }
        self.policy.bytes_max(self.caller.is_authenticated())
    }
}
