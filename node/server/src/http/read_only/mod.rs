//! A read-only facade over the services. It never proposes log entries and exposes no way to do so.
//! Handlers that are built on it therefore cannot write.

mod redact;
mod screens;

use super::HttpState;
use axum::extract::FromRef;
use labkeeper_api::auth::{Caller, ConcurrencyLimiter, LimiterSlot, caller};
use labkeeper_api::error::ApiError;
use labkeeper_api::services::Services;
use labkeeper_api::watch::{Watcher, parts};
use labkeeper_api::{alarms, audit, wire};
use labkeeper_host::task::spawn;
use labkeeper_host::{VERSION, clock};
use labkeeper_machine::reply::Effect;
use labkeeper_model::{CommandId, ErrorCode, LogIndex, Selector};
use labkeeper_proto::v1;
use labkeeper_proto::v1::live_response::Kind;
use labkeeper_raft::{Cluster, RaftStatus};
use std::sync::Arc;
use tokio::sync::{broadcast, mpsc, watch};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tokio_util::task::AbortOnDropHandle;

/// Maximum sockets of read-only viewers, enough for a lecture hall. At two frames per second, they
/// cost as much as ten operators' web UIs.
const VIEWERS_MAX: usize = 50;
const VIEWER_RATE_HZ_MAX: u32 = 2;

#[derive(Clone)]
pub(crate) struct ReadOnlyApi {
    services: Arc<Services>,
    /// Counts the viewers' sockets. Set only on the read-only port, where responses are also
    /// redacted.
    viewers: Option<ConcurrencyLimiter<()>>,
}

impl FromRef<HttpState> for ReadOnlyApi {
    fn from_ref(state: &HttpState) -> Self {
        Self {
            services: state.services.clone(),
            viewers: None,
        }
    }
}

impl ReadOnlyApi {
    pub(super) fn for_viewers(services: Arc<Services>) -> Self {
        Self {
            services,
            viewers: Some(ConcurrencyLimiter::default()),
        }
    }

    const fn is_redacted(&self) -> bool {
        self.viewers.is_some()
    }

    fn redact_if_needed<T>(&self, full: T, redact: fn(T) -> T) -> T {
        if self.is_redacted() {
            redact(full)
        } else {
            full
        }
    }

    /// Reserves a slot for a viewer's socket. Returns `None` on ports where sockets are not
    /// counted.
    pub(super) fn acquire_viewer_slot(&self) -> Result<Option<LimiterSlot<()>>, ApiError> {
        let full = || {
            ApiError::new(
                ErrorCode::Overloaded,
                format!("too many read-only viewers at this node (limit {VIEWERS_MAX})"),
            )
        };
        self.viewers
            .as_ref()
            .map(|viewers| viewers.try_acquire((), VIEWERS_MAX).ok_or_else(full))
            .transpose()
    }

    /// Applies the viewers' rate limit to a requested update rate.
    pub(super) const fn limit_rate(&self, hz_max: u32) -> u32 {
        if self.is_redacted() && (hz_max == 0 || hz_max > VIEWER_RATE_HZ_MAX) {
            VIEWER_RATE_HZ_MAX
        } else {
            hz_max
        }
    }

    pub(super) fn who_am_i(&self) -> Result<v1::WhoAmIResponse, ApiError> {
        self.services.describe_identity(
            caller()
                .log_identity()
                .map(|identity| identity.authentication),
        )
    }

    pub(super) fn certificate(&self) -> Option<String> {
        self.services.cluster.keyring().ca().map(|ca| ca.pem())
    }

    /// Returns why the node cannot accept commands, or `None` if it is ready.
    pub(super) fn not_ready_reason(&self) -> Option<String> {
        self.services
            .status
            .readiness()
            .err()
            .map(|error| error.message)
    }

    pub(super) fn cluster(&self) -> v1::GetClusterStatusResponse {
        self.redact_if_needed(self.services.status.cluster_status(false), redact::cluster)
    }

    pub(super) async fn tags(
        &self,
        request: v1::GetTagsRequest,
    ) -> Result<v1::GetTagsResponse, ApiError> {
        if !self.is_redacted() {
            return self.services.tags.get(request).await;
        }

        if request.linearizable {
            return Err(ApiError::new(
                ErrorCode::BadRequest,
                "linearizable: the read-only view supports only local reads",
            ));
        }

        let response = self.services.tags.get_local(&request).await?;
        Ok(v1::GetTagsResponse {
            tags: redact::readings(response.tags),
            ..response
        })
    }

    pub(super) fn readings(&self, globs: &[Selector]) -> Vec<v1::TagReading> {
        self.redact_if_needed(self.services.tags.readings(globs), redact::readings)
    }

    pub(super) async fn alarms(
        &self,
        request: v1::ListAlarmsRequest,
    ) -> Result<v1::ListAlarmsResponse, ApiError> {
        let response = alarms::list(&self.services.cluster, request).await?;
        Ok(v1::ListAlarmsResponse {
            alarms: self.redact_if_needed(response.alarms, redact::alarms),
            ..response
        })
    }

    /// Starts watching tags. Snapshots and metadata changes must be passed through
    /// [`Self::redact_message`].
    pub(super) fn watch_tags(&self, request: &v1::LiveChoice) -> Result<Watcher, ApiError> {
        self.services
            .tags
            .watch(request.selectors.clone(), request.rate_hz_max)
    }

    /// Starts watching alarms. The updates must be passed through [`Self::redact_message`].
    pub(super) fn watch_alarms(
        &self,
        out: mpsc::Sender<Result<v1::WatchAlarmsResponse, tonic::Status>>,
    ) -> AbortOnDropHandle<()> {
        AbortOnDropHandle::new(spawn(alarms::watch(
            Cluster::clone(&self.services.cluster),
            false,
            parts::PART_BYTES_MAX,
            out,
        )))
    }

    /// Redacts a live socket's message about tags or alarms, if this is the read-only port.
    pub(super) fn redact_message(&self, message: Kind) -> Kind {
        self.redact_if_needed(message, redact::message)
    }

    pub(super) fn latest_commands(&self, count: usize) -> Vec<CommandId> {
        self.services.cluster.read(|machine| {
            machine
                .recent_commands()
                .take(count)
                .map(|record| record.id)
                .collect()
        })
    }

    pub(super) fn commands(&self, ids: impl IntoIterator<Item = CommandId>) -> Vec<v1::Command> {
        if self.is_redacted() {
            return vec![];
        }
        self.services.cluster.read(|machine| {
            ids.into_iter()
                .filter_map(|id| Some(wire::command(machine, machine.command(&id)?)))
                .collect()
        })
    }

    pub(super) fn audit_since(&self, from: u64, reader: &Caller) -> Option<v1::ListAuditResponse> {
        if self.is_redacted() {
            None
        } else {
            self.services
                .cluster
                .read(|machine| audit::since(machine, from, reader))
        }
    }

    /// Builds the welcome message. A viewer connects only to this node, so a follower relays for
    /// viewers without being asked.
    pub(super) fn welcome(&self, wants_relay: bool, peers: Vec<String>) -> v1::LiveWelcome {
        let services = &self.services;
        let raft = services.cluster.status();
        let is_leader = raft.leader.is_some() && raft.leader == raft.node_id;
        let relays = (wants_relay || self.is_redacted())
            && raft.leader.is_some()
            && !is_leader
            && services.status.is_caught_up();
        let exposed = !self.is_redacted() && services.cluster.auth().is_exposed();

        services.cluster.read(|machine| v1::LiveWelcome {
            node: services.membership.me.name.to_string(),
            is_leader,
            term: raft.term,
            leader: raft
                .leader
                .map(|id| machine.node_name(id))
                .unwrap_or_default(),
            peers,
            time_unix_ms: clock::now().as_millis(),
            version: VERSION.to_owned(),
            relays,
            paces: true,
            exposed,
        })
    }

    pub(super) fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        self.services.cluster.effects()
    }

    pub(super) fn raft_status_changes(&self) -> watch::Receiver<RaftStatus> {
        self.services.cluster.status_changes()
    }

    pub(super) fn stopped(&self) -> WaitForCancellationFutureOwned {
        self.services.stop.clone().cancelled_owned()
    }
}
