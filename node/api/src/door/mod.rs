//! The door that every call, route and socket passes: who is it, and may he?
//!
//! ```text
//!   connection ─► visit (few, and brief, until proven) ─► knock (token, address) ─► needs of the call ─► caller ─► service
//!                                                                     │ refused                             │ a deed
//!                                                                     ▼                                     ▼
//!                                                       notebook ─► audit, summed up          judged here, and again at commit
//! ```
//!
//! The node refuses what its own replica forbids, so strangers cost no entry of the log; for deeds the machine has the last word. Reading is
//! decided here alone, and again five times a second for as long as a stream lasts.

mod caller;
mod counts;
mod held;
mod knock;
mod needs;
mod notebook;
mod visit;

pub(crate) use caller::{Caller, caller};
pub(crate) use counts::{Counted, Counts};
pub(crate) use held::Held;
pub(crate) use knock::{Knock, bearer, token_in};
pub(crate) use needs::{Asked, Need};
pub(crate) use visit::{PROOF_WITHIN, Visit, Visiting};

use crate::access::login::Logins;
use crate::commit::COMMIT_MAX;
use crate::error::ApiError;
use crate::http::names::host_of;
use labkeeper_config::NodeConfig;
use labkeeper_host::clock;
use labkeeper_keys::Way;
use labkeeper_machine::access::{AccessCommand, Digest, Proof, Refused};
use labkeeper_machine::{Command, Level, Machine};
use labkeeper_model::ErrorCode;
use labkeeper_model::access::{CredentialId, Place, Right};
use labkeeper_proto::{Call, v1};
use labkeeper_raft::{Cluster, ReadKind};
use notebook::Notebook;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Calls and streams under way at one node by one token: a quarter of what may wait for the log, so one script gone wild leaves room for others.
const CALLS_MAX: usize = 1_024;
/// How often a stream's caller is judged again, at a microsecond each: with a heartbeat for the entry to arrive, well within a second.
const JUDGE_EVERY: Duration = Duration::from_millis(200);
/// How long a refusal that is most likely right waits for what the leader knows: an election.
const DOUBT_MAX: Duration = Duration::from_secs(1);
/// How often what was noted goes into the log.
const TELL_EVERY: Duration = Duration::from_secs(1);

/// What a node's own file says of how it is reached.
#[derive(Default)]
pub struct Outside {
    /// Names that it goes by, beside the advertised ones of the site.
    names: Vec<String>,
    proxies: Vec<IpAddr>,
    beyond_loopback: bool,
}

impl From<&NodeConfig> for Outside {
    fn from(config: &NodeConfig) -> Self {
        let machine = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let own = [machine, host_of(&config.advertise_http).to_owned()];
        Self {
            names: config.names.iter().cloned().chain(own).collect(),
            proxies: config.proxies.iter().map(IpAddr::to_canonical).collect(),
            beyond_loopback: [config.listen_grpc, config.listen_http].iter().any(|port| !port.ip().is_loopback()),
        }
    }
}

/// One for a node.
pub struct Door {
    cluster: Cluster,
    outside: Outside,
    unproven: Counts<IpAddr>,
    calls: Counts<CredentialId>,
    notebook: Mutex<Notebook>,
    /// When the latest question to the leader that was answered had been sent.
    caught_up: tokio::sync::Mutex<Option<Instant>>,
    pub(crate) logins: Logins,
}

/// A call that was let in; it is under way until this is dropped.
pub(crate) struct Pass {
    pub(crate) caller: Arc<Caller>,
    door: Arc<Door>,
    knock: Knock,
    asked: Asked,
    _under_way: Option<Counted<CredentialId>>,
}

impl Door {
    /// The door of a node of this cluster.
    #[must_use]
    pub fn new(cluster: Cluster, outside: Outside) -> Arc<Self> {
        let (unproven, calls, notebook, caught_up, logins) = Default::default();
        Arc::new(Self { cluster, outside, unproven, calls, notebook, caught_up, logins })
    }

    pub(crate) const fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.outside.names
    }

    /// Whether names must be proven, or may have to be for all that this node knows.
    pub(crate) fn is_closed(&self) -> bool {
        self.cluster.read(Machine::is_closed) || self.cluster.keyring().is_guarded() || self.is_behind()
    }

    /// Whether the site is open, and listens beyond loopback.
    pub(crate) fn is_exposed(&self) -> bool {
        (self.outside.beyond_loopback || self.cluster.read(Machine::is_exposed)) && !self.is_closed()
    }

    /// Whether the site has keys and this node's state is that of an earlier day, on which the site may have been open and a token good: it
    /// has just started, or is joining.
    fn is_behind(&self) -> bool {
        let Some(identity) = self.cluster.identity() else { return false };
        let is_current = self.cluster.is_recovered() && self.cluster.read(|machine| machine.nodes().contains_key(&identity.node_id));
        !is_current && self.cluster.keyring().ca().is_some()
    }

    /// Lets a call in.
    ///
    /// # Errors
    /// The name is not proven, its owner may not, or has too many calls under way.
    pub(crate) async fn let_in(self: &Arc<Self>, knock: Knock, asked: Asked) -> Result<Pass, ApiError> {
        self.notice(&knock, &asked);
        let caller = self.with_news(|| self.judge(&knock, &asked)).await.inspect_err(|error| {
            let stranger = |_| Caller::unproven(&knock);
            self.refused(self.identify(&knock, &asked).unwrap_or_else(stranger).refusal(asked.name, error.code));
        })?;
        if caller.is_proven() {
            knock.visit.prove();
        }
        let mut under_way = None;
        if let Some(id) = caller.credential() {
            let full = || ApiError::new(ErrorCode::Overloaded, format!("{CALLS_MAX} calls by this token are under way at this node"));
            under_way = Some(self.calls.add(id, CALLS_MAX).ok_or_else(full)?);
            if caller.is_due_to_be_seen && (asked.is_use || !caller.has_session) {
                self.notebook.lock().seen(id);
            }
        }
        Ok(Pass { caller: Arc::new(caller), door: self.clone(), knock, asked, _under_way: under_way })
    }

    /// Notes whom a closed site would refuse, and tokens that others may have read.
    fn notice(&self, knock: &Knock, asked: &Asked) {
        let is_unproven = knock.token.is_none() && matches!(knock.visit.arrival.way, Way::Clear | Way::Tls);
        if asked.need != Need::Nothing && (is_unproven || !knock.is_private) {
            self.notebook.lock().stranger(knock, asked.name, clock::now());
        }
        if let Some(token) = knock.token.filter(|_| !knock.is_private) {
            self.exposed(&token, knock);
        }
    }

    fn judge(&self, knock: &Knock, asked: &Asked) -> Result<Caller, ApiError> {
        let caller = self.identify(knock, asked)?;
        match &asked.need {
            Need::Nothing => {}
            _ if !caller.is_bound => {}
            _ if !caller.is_proven() && self.cluster.identity().is_none() && self.is_closed() => {
                return Err(ApiError::new(ErrorCode::SetupCodeNeeded, "this node has no site yet, and waits for its owner"));
            }
            _ if !caller.is_proven() => {
                let how = "log in (`labkeeper login`, from version 0.2 on), or send a token over TLS";
                let why = if self.is_closed() { "this site is closed" } else { "this needs a proven name on an open site too" };
                return Err(ApiError::new(ErrorCode::ProofNeeded, format!("{}: {why}; {how}", asked.name)));
            }
            Need::Name => {}
            Need::Right(right, place) => caller.require(*right, place)?,
            Need::Node => return Err(ApiError::new(ErrorCode::Forbidden, format!("{} is for the site's nodes", asked.name))),
        }
        Ok(caller)
    }

    fn identify(&self, knock: &Knock, asked: &Asked) -> Result<Caller, ApiError> {
        let (is_closed, now) = (self.is_closed(), clock::now());
        let nobody = Caller { is_bound: is_closed || asked.is_always_bound, call: asked.name, ..Caller::unproven(knock) };
        let proof = match (&knock.visit.arrival.way, &knock.token) {
            (Way::Local(user), _) => Proof::Local(user.clone()),
            // The node that hands it on has judged it.
            (Way::Member(_), _) if self.cluster.is_member(&knock.visit.arrival) => {
                knock.visit.prove();
                return Ok(Caller { is_bound: false, ..nobody });
            }
            // A token that has ended keeps nobody from logging in.
            (_, token) if asked.need == Need::Nothing && (token.is_none() || asked.name != Call::WhoAmI.name()) => return Ok(nobody),
            // A majority that is lost for good is recovered by comparing these three numbers, when nobody's token can be checked.
            _ if asked.name == Call::GetLogEnd.name() && self.is_behind() => return Ok(Caller { is_bound: false, ..nobody }),
            _ if is_closed && self.is_behind() => return Err(self.not_yet()),
            (_, None) => return Ok(nobody),
            (_, Some(_)) if is_closed && !knock.is_private => {
                return Err(ApiError::new(ErrorCode::TokenInClear, "the token came without TLS, so others may have read it"));
            }
            // A site that has never had a token takes none amiss: it is another site's.
            (_, Some(_)) if !is_closed && self.cluster.keyring().ca().is_none() => return Ok(nobody),
            (_, Some(_)) if self.cluster.identity().is_none() => return Ok(nobody),
            (_, Some(token)) => self.cluster.read(|machine| machine.prove(token, now))?,
        };
        self.cluster.read(|machine| nobody.proven(machine, proof, now))
    }

    fn not_yet(&self) -> ApiError {
        if self.cluster.is_removed() {
            return ApiError::new(ErrorCode::NodeRemoved, "the site has removed this node, so it does not know who may what");
        }
        let why = "this node has not caught up with a majority since its start, so it does not know who may what; admin.sock answers";
        ApiError::new(ErrorCode::NoLeader, why)
    }

    /// Judges; and once more with all that the leader knows, where that may change a refusal: a token works at every node once it is made.
    async fn with_news<T>(&self, judge: impl Fn() -> Result<T, ApiError>) -> Result<T, ApiError> {
        match judge() {
            // Without a leader nobody is told that his token is bad: he would throw it away.
            Err(error) if error.code == ErrorCode::BadToken => self.catch_up().await.and_then(|()| judge()),
            Err(error) if matches!(error.code, ErrorCode::Forbidden | ErrorCode::NoLeader) => {
                if timeout(DOUBT_MAX, self.catch_up()).await == Ok(Ok(())) { judge() } else { Err(error) }
            }
            judged => judged,
        }
    }

    /// Waits until this node knows what was committed before. However many ask, one question to the leader is under way.
    ///
    /// # Errors
    /// No leader answers.
    pub(crate) async fn catch_up(&self) -> Result<(), ApiError> {
        let asked = Instant::now();
        let until = asked + COMMIT_MAX;
        let ask = async {
            let mut caught_up = self.caught_up.lock().await;
            if caught_up.is_none_or(|sent| sent < asked) {
                let sent = Instant::now();
                self.cluster.read_barrier(ReadKind::ReadIndex, until).await.ok()?;
                self.cluster.recovered().await;
                *caught_up = Some(sent);
            }
            Some(())
        };
        let alone = || ApiError::new(ErrorCode::NoLeader, "this node cannot tell who you are, and reaches no leader to ask");
        timeout_at(until, Box::pin(ask)).await.ok().flatten().ok_or_else(alone)
    }

    /// A command as the caller's, if this node's replica lets him do it.
    ///
    /// # Errors
    /// He may not.
    pub(crate) async fn sign(&self, command: Command) -> Result<Command, ApiError> {
        let caller = caller();
        // The first level has no words for proofs, and no closed sites.
        let Some(who) = caller.who().filter(|_| self.cluster.read(Machine::level) > Level::One) else { return Ok(command) };
        let command = command.by(who);
        let permits = || {
            let now = clock::now();
            Ok(self.cluster.read(|machine| machine.permits(&command, now))?)
        };
        self.with_news(permits).await.inspect_err(|error| self.refused(caller.refusal(caller.call, error.code)))?;
        Ok(command)
    }

    /// For a service that learns from the request itself which right it needs.
    ///
    /// # Errors
    /// The caller has not got it, which is noted.
    pub(crate) fn require(&self, right: Right, place: &Place) -> Result<(), ApiError> {
        let caller = caller();
        caller.require(right, place).inspect_err(|error| self.refused(caller.refusal(caller.call, error.code)))
    }

    /// Notes a refusal for the audit.
    pub(crate) fn refused(&self, refused: Refused) {
        let is_about_node = matches!(refused.code, ErrorCode::NoLeader | ErrorCode::NodeRemoved);
        if !is_about_node && self.cluster.read(|machine| machine.keys().is_secured()) {
            self.notebook.lock().refused(refused);
        }
    }

    /// Notes that others may have read a token.
    pub(crate) fn exposed(&self, token: &Digest, knock: &Knock) {
        let id = CredentialId::of(token);
        if self.cluster.read(|machine| machine.access().credentials.get(&id).is_some_and(|kept| kept.digest == *token && !kept.exposed)) {
            self.notebook.lock().exposed(id, knock.from());
        }
    }

    /// Who came to this node unproven or in clear.
    pub(crate) fn strangers(&self) -> Vec<v1::Stranger> {
        self.notebook.lock().strangers()
    }

    /// Brings what was noted into the log, for ever. It waits while there is no leader.
    pub async fn tell(&self) {
        loop {
            sleep(TELL_EVERY).await;
            if self.notebook.lock().is_told() || self.catch_up().await.is_err() {
                continue;
            }
            let due: Vec<AccessCommand> = self.notebook.lock().take_due(Instant::now());
            for command in due {
                if let Err(error) = self.cluster.propose(Command::Access(command), Instant::now() + COMMIT_MAX).await {
                    tracing::warn!(%error, "a note about who came may be missing from the audit");
                }
            }
        }
    }
}

impl Pass {
    /// The caller as he is now.
    ///
    /// # Errors
    /// He would not be let in again.
    pub(crate) fn again(&self) -> Result<Caller, ApiError> {
        self.door.judge(&self.knock, &self.asked)
    }

    /// Waits until the caller would not be let in again: his token has ended, his right is gone, or the site was closed.
    pub(crate) async fn ended(&self) -> ApiError {
        loop {
            sleep(JUDGE_EVERY).await;
            if let Err(error) = self.again() {
                return error;
            }
        }
    }

    /// Most bytes of the request, where that is fewer than on an open site.
    pub(crate) fn bytes_max(&self) -> Option<usize> {
        self.asked.bytes_max(self.caller.is_proven()).filter(|_| self.caller.is_bound)
    }
}
