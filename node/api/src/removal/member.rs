//! Asks one member what it stores. It uses only the calls with which nodes copy from each other, so
//! nodes of released versions answer too.

use crate::services::Services;
use labkeeper_audit::Numbers;
use labkeeper_audit::file::decode_header;
use labkeeper_field::telemetry::file_sync;
use labkeeper_field::telemetry::history_sync::positions_from_wire;
use labkeeper_history::files::{Tier, day_of};
use labkeeper_history::inventory::Inventory;
use labkeeper_history::placement::KeptHistory;
use labkeeper_history::runs::files::RunFile;
use labkeeper_host::clock;
use labkeeper_model::NodeId;
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use std::io;
use std::time::Duration;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

/// The timeout of one request. Two of them fit into the 15 s that the command line waits.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// This node, or another one that has responded recently.
pub(super) struct Member {
    pub(super) id: NodeId,
    pub(super) kept: KeptHistory,
    /// The oldest day whose samples it retains. `None` if its history is not open.
    pub(super) samples_from_day: Option<i64>,
    services: Services,
    /// `None` for this node, which may be unable to reach its own advertised address.
    client: Option<PeerServiceClient<Channel>>,
}

impl Member {
    /// Returns `None` if the node does not respond.
    pub(super) fn responding(services: &Services, id: NodeId) -> Option<Self> {
        let cluster = &services.tags.cluster;
        let mut client = None;

        let state = if cluster.status().node_id == Some(id) {
            services.status.node_state()
        } else {
            client = Some(cluster.peer_for_clients(&cluster.address_of(id)?).ok()?);
            services.tags.peers.state(id)?
        };

        Some(Self {
            id,
            kept: state
                .kept_history
                .map(KeptHistory::from)
                .unwrap_or_default(),
            samples_from_day: state.samples_from_day,
            services: services.clone(),
            client,
        })
    }

    pub(super) fn is_local(&self) -> bool {
        self.client.is_none()
    }

    pub(super) async fn inventory(&self) -> io::Result<Inventory> {
        // Records move from memory to files, so this order misses none.
        let state = match self.client.clone() {
            Some(mut client) => call(client.get_node_state(v1::GetNodeStateRequest {})).await?,
            None => self.services.status.node_state(),
        };
        if state.node_id != self.id.0 {
            return Err(io::Error::other("another node has its address"));
        }

        let mut inventory = Inventory {
            positions: positions_from_wire(&state.history),
            ..Inventory::default()
        };
        self.add_history(&mut inventory, Tier::Samples).await?;
        self.add_history(&mut inventory, Tier::Hours).await?;
        self.add_runs(&mut inventory).await?;
        Ok(inventory)
    }

    async fn add_history(&self, inventory: &mut Inventory, tier: Tier) -> io::Result<()> {
        let mut to_day = day_of(clock::now().as_millis()) + 2;

        loop {
            // Without digests, every day differs and is listed.
            let from_day = to_day.saturating_sub(file_sync::DAYS_PER_REQUEST);
            let request = v1::CompareHistoryRequest {
                from_day,
                to_day,
                hours: tier == Tier::Hours,
                ..Default::default()
            };
            let list = match self.client.clone() {
                Some(mut client) => call(client.compare_history(request)).await?,
                None => file_sync::compare(self.services.history.recorder.clone(), request).await?,
            };

            for file in &list.files {
                inventory.add_file(tier, &file_sync::stored_from_wire(file));
            }

            match list.older_day {
                Some(day) if day < from_day => to_day = day + 1,
                _ => return Ok(()),
            }
        }
    }

    async fn add_runs(&self, inventory: &mut Inventory) -> io::Result<()> {
        let mut request = v1::ListRunFilesRequest::default();

        loop {
            let list = match self.client.clone() {
                Some(mut client) => call(client.list_run_files(request)).await?,
                None => self.services.run_files().serve_list(request)?,
            };

            let runs_before = inventory.runs.len();
            for file in list.files.iter().filter_map(|name| RunFile::parse(name)) {
                inventory.runs.entry(file.run).or_default().push(file);
            }

            // A run in progress is listed again after each of its rows.
            let has_only_repeats = !list.files.is_empty() && inventory.runs.len() == runs_before;
            if has_only_repeats || list.last_change <= request.since {
                return Ok(());
            }
            request.since = list.last_change;
        }
    }

    /// Returns the parts of a range that its audit archive has, oldest first.
    pub(super) async fn audit_entries(&self, numbers: Numbers) -> io::Result<Vec<Numbers>> {
        let first = *numbers.start();
        let mut last = *numbers.end();
        let mut parts = vec![];

        while first <= last {
            let piece = self.newest_audit_file(first..=last).await?;
            if piece.data.is_empty() {
                break;
            }

            let header = decode_header(&piece.data).map(|(header, _)| header);
            let Some(header) = header.filter(|header| header.first <= last) else {
                return Err(io::Error::other("it sent a damaged audit file"));
            };

            // An older version is asked for one file after the other.
            let mut from = header.first;
            if piece.complete_from > 0 {
                from = from.min(piece.complete_from);
            }

            parts.push(from.max(first)..=header.last.min(last));
            last = from - 1;
        }

        parts.reverse();
        Ok(parts)
    }

    /// Returns the beginning of its newest audit file that has any of these entries.
    async fn newest_audit_file(&self, numbers: Numbers) -> io::Result<v1::PullAuditResponse> {
        let cluster = &self.services.tags.cluster;
        let site_id = cluster.identity().map(|identity| identity.site_id.to_vec());
        let request = v1::PullAuditRequest {
            site_id: site_id.unwrap_or_default(),
            first: *numbers.start(),
            last: *numbers.end(),
            at: 0,
        };

        match self.client.clone() {
            Some(mut client) => call(client.pull_audit(request)).await,
            None => cluster
                .serve_pull_audit(request)
                .await
                .map_err(io::Error::other),
        }
    }
}

async fn call<T: Default>(
    response: impl Future<Output = Result<Response<T>, Status>>,
) -> io::Result<T> {
    match timeout(REQUEST_TIMEOUT, response).await? {
        Ok(response) => Ok(response.into_inner()),
        // A version without the call has no such data.
        Err(status) if status.code() == Code::Unimplemented => Ok(T::default()),
        Err(status) => Err(io::Error::other(status.message().to_owned())),
    }
}
