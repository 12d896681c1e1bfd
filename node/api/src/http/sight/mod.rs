//! The lab for whoever only looks. Nothing here proposes, and nothing that can is given out: what is built on this type cannot write.

mod reduce;

use super::HttpState;
use crate::door::{Caller, Counted, Counts, caller};
use crate::error::ApiError;
use crate::grpc::Services;
use crate::watch::{Follower, parts};
use crate::{alarms, audit, wire};
use axum::extract::FromRef;
use labkeeper_host::{VERSION, clock};
use labkeeper_machine::reply::Effect;
use labkeeper_model::{CommandId, ErrorCode, LogIndex, Selector};
use labkeeper_proto::v1;
use labkeeper_proto::v1::live_response::Kind;
use labkeeper_raft::{Cluster, RaftStatus};
use tokio::sync::{broadcast, mpsc, watch};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tokio_util::task::AbortOnDropHandle;

/// Sockets of guests: a lecture hall. At two frames a second they cost what ten operators' pages do.
const GUESTS_MAX: usize = 50;
const GUEST_RATE_HZ_MAX: u32 = 2;

#[derive(Clone)]
pub(super) struct Sight {
    services: Services,
    /// The sockets of the remote view, if this is it: then what is said is reduced.
    guests: Option<Counts<()>>,
}

impl FromRef<HttpState> for Sight {
    fn from_ref(state: &HttpState) -> Self {
        Self { services: state.services.clone(), guests: None }
    }
}

impl Sight {
    pub(super) fn for_guests(services: Services) -> Self {
        Self { services, guests: Some(Counts::default()) }
    }

    const fn is_reduced(&self) -> bool {
        self.guests.is_some()
    }

    fn shown<T>(&self, whole: T, reduce: fn(T) -> T) -> T {
        if self.is_reduced() { reduce(whole) } else { whole }
    }

    /// A place for a socket, where they are counted.
    pub(super) fn seat(&self) -> Result<Option<Counted<()>>, ApiError> {
        let full = || ApiError::new(ErrorCode::Overloaded, format!("{GUESTS_MAX} guests are watching at this node"));
        self.guests.as_ref().map(|guests| guests.add((), GUESTS_MAX).ok_or_else(full)).transpose()
    }

    /// The rate that somebody gets who asks for this one.
    pub(super) const fn rate(&self, hz_max: u32) -> u32 {
        if self.is_reduced() && (hz_max == 0 || hz_max > GUEST_RATE_HZ_MAX) { GUEST_RATE_HZ_MAX } else { hz_max }
    }

    pub(super) fn you(&self) -> Result<v1::WhoAmIResponse, ApiError> {
        self.services.you(caller().who().map(|who| who.proof))
    }

    pub(super) fn certificate(&self) -> Option<String> {
        self.services.cluster.keyring().ca().map(|ca| ca.pem())
    }

    /// Why the node cannot take commands.
    pub(super) fn trouble(&self) -> Option<String> {
        self.services.status.readiness().err().map(|error| error.message)
    }

    pub(super) fn cluster(&self) -> v1::GetClusterStatusResponse {
        self.shown(self.services.status.cluster_status(false), reduce::cluster)
    }

    pub(super) async fn tags(&self, request: &v1::GetTagsRequest) -> Result<v1::GetTagsResponse, ApiError> {
        if self.is_reduced() && request.linearizable {
            return Err(ApiError::new(ErrorCode::BadRequest, "linearizable: the remote view shows what this node has"));
        }
        let answer = self.services.tags.get(request).await?;
        Ok(v1::GetTagsResponse { tags: self.shown(answer.tags, reduce::readings), ..answer })
    }

    pub(super) fn readings(&self, globs: &[Selector]) -> Vec<v1::TagReading> {
        self.shown(self.services.tags.readings(globs), reduce::readings)
    }

    pub(super) fn alarms(&self, request: &v1::ListAlarmsRequest) -> Result<v1::ListAlarmsResponse, ApiError> {
        let answer = alarms::list(&self.services.cluster, request)?;
        Ok(v1::ListAlarmsResponse { alarms: self.shown(answer.alarms, reduce::alarms), ..answer })
    }

    /// What it tells beside samples is for [`Self::told`].
    pub(super) fn follow(&self, chosen: &v1::LiveChoice) -> Result<Follower, ApiError> {
        self.services.tags.follow(chosen.selectors.clone(), chosen.rate_hz_max)
    }

    /// What it tells is for [`Self::told`].
    pub(super) fn watch_alarms(&self, out: mpsc::Sender<Result<v1::WatchAlarmsResponse, tonic::Status>>) -> AbortOnDropHandle<()> {
        AbortOnDropHandle::new(tokio::spawn(alarms::watch(Cluster::clone(&self.services.cluster), false, parts::PART_BYTES_MAX, out)))
    }

    /// A socket's message about tags or alarms, as far as it is shown here.
    pub(super) fn told(&self, message: Kind) -> Kind {
        self.shown(message, reduce::message)
    }

    pub(super) fn latest_commands(&self, count: usize) -> Vec<CommandId> {
        self.services.cluster.read(|machine| machine.recent_commands().take(count).map(|record| record.id).collect())
    }

    pub(super) fn commands(&self, ids: impl IntoIterator<Item = CommandId>) -> Vec<v1::Command> {
        if self.is_reduced() {
            return vec![];
        }
        self.services.cluster.read(|machine| ids.into_iter().filter_map(|id| Some(wire::command(machine, machine.command(&id)?))).collect())
    }

    pub(super) fn audit_since(&self, from: u64, reader: &Caller) -> Option<v1::ListAuditResponse> {
        if self.is_reduced() { None } else { self.services.cluster.read(|machine| audit::since(machine, from, reader)) }
    }

    /// A guest has this node alone, which so speaks for the leader unasked.
    pub(super) fn welcome(&self, wants_relay: bool, peers: Vec<String>) -> v1::LiveWelcome {
        let services = &self.services;
        let raft = services.cluster.status();
        let is_leader = raft.leader.is_some() && raft.leader == raft.node_id;
        let relays = (wants_relay || self.is_reduced()) && raft.leader.is_some() && !is_leader && services.status.keeps_up();
        let exposed = !self.is_reduced() && services.cluster.door().is_exposed();
        services.cluster.read(|machine| v1::LiveWelcome {
            node: services.membership.me.name.to_string(),
            is_leader,
            term: raft.term,
            leader: raft.leader.map(|id| machine.node_name(id)).unwrap_or_default(),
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

    pub(super) fn leaders(&self) -> watch::Receiver<RaftStatus> {
        self.services.cluster.status_changes()
    }

    pub(super) fn stopped(&self) -> WaitForCancellationFutureOwned {
        self.services.stop.clone().cancelled_owned()
    }
}
