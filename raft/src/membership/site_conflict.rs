//! Prevents a restored or recovered site and the site that it replaces from both controlling the
//! devices.
//!
//! Nodes exchange a summary of their sites before they take a lease, and every two seconds
//! afterwards. If one site was meant to replace the other, [`precedence`] decides which continues.
//! Each node of the other site records the decision in its data directory and stops. A node that
//! continues reports the conflict to its operators.

use super::precedence::{self, OriginalSite};
use super::service_record::ServiceRecord;
use crate::cluster::Cluster;
use crate::error::ClusterError;
use crate::status::Role;
use futures::future::join_all;
use labkeeper_disk::files;
use labkeeper_keys::Route;
use labkeeper_machine::alarms::COMMIT_GAP_MAX;
use labkeeper_model::{ErrorCode, Timestamp};
use labkeeper_proto::convert::uuid_parse;
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;

/// Timeout for a node's response. It is long enough for a connection across a continent. Startup is
/// delayed by this long if a host is off.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay between rounds. Including [`RESPONSE_TIMEOUT`], three rounds fit into the 10 s within
/// which a returning node must have stopped.
const COMPARE_INTERVAL: Duration = Duration::from_secs(2);
/// The file of the [`ServiceRecord`] in the data directory.
const SERVICE_FILE: &str = "service-periods";
/// How often the service record is saved. Periods that are lost in a crash are recovered from the
/// sessions in the log.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// How long a conflict is reported after the last contact. An unauthenticated caller can therefore
/// raise the alarm at most once a minute.
const REPORT_DURATION: Duration = Duration::from_secs(60);
/// The longest address that a report quotes: a host name of 253 characters, and a port.
const ADDRESS_CHARS_MAX: usize = 259;

/// A node's local state for detecting a conflict with another site.
pub(crate) struct SiteConflictState {
    service: Mutex<ServiceRecord>,
    /// The time of the last contact with a conflicting site, and the report for operators.
    last_conflict: Mutex<Option<(Instant, String)>>,
}

impl SiteConflictState {
    /// Reads the service record in a data directory. Without one, the record starts from the
    /// sessions in the log.
    pub(crate) fn open(data_dir: &Path) -> Self {
        let text = std::fs::read_to_string(data_dir.join(SERVICE_FILE)).unwrap_or_default();
        Self {
            service: Mutex::new(ServiceRecord::parse(&text)),
            last_conflict: Mutex::default(),
        }
    }
}

impl Cluster {
    /// Whether the data directory was made by `labkeeper restore --rehearsal`.
    pub fn is_rehearsal(&self) -> bool {
        self.shared.dir.is_rehearsal()
    }

    /// Returns an error if this node runs a restore rehearsal, which must not contact any other
    /// node.
    pub(crate) fn refuse_in_rehearsal(&self) -> Result<(), ClusterError> {
        if self.is_rehearsal() {
            return Err(ClusterError::Remote {
                code: ErrorCode::Rehearsal,
                message: "a rehearsal has no other nodes".into(),
            });
        }
        Ok(())
    }

    /// Returns the report about another site of the same origin, if this node had contact with one
    /// within the last minute.
    pub fn other_site(&self) -> Option<String> {
        self.shared
            .site_conflict
            .last_conflict
            .lock()
            .as_ref()
            .filter(|(at, _)| at.elapsed() < REPORT_DURATION)
            .map(|(_, report)| report.clone())
    }

    /// Compares this site with the sites that respond at the addresses of the members, the seeds
    /// and the nodes of previous clusters. Returns whether this node may continue.
    pub async fn compare_sites(&self, own_address: &str) -> bool {
        let Some(own_summary) = self.summary() else {
            return true;
        };

        let mut addresses: BTreeSet<String> = self.shared.options.seeds.iter().cloned().collect();
        self.read(|machine| {
            addresses.extend(machine.nodes().values().map(|node| node.grpc.clone()));
            addresses.extend(
                machine
                    .previous_clusters()
                    .iter()
                    .flat_map(|site| site.addresses.iter().cloned()),
            );
        });
        addresses.remove(own_address);

        join_all(addresses.iter().map(|address| {
            timeout(
                RESPONSE_TIMEOUT,
                self.compare_with(address, &own_summary, own_address),
            )
        }))
        .await;
        self.fault().is_none()
    }

    /// Repeats [`Cluster::compare_sites`] and saves the service record, for as long as the node
    /// runs.
    pub async fn keep_comparing_sites(&self, own_address: &str) {
        let compare = async {
            loop {
                self.compare_sites(own_address).await;
                sleep(COMPARE_INTERVAL).await;
            }
        };
        let save = async {
            loop {
                if self.summary().is_some() {
                    let path = self.shared.dir.path().join(SERVICE_FILE);
                    let text = self.shared.site_conflict.service.lock().to_text();
                    let written =
                        spawn_blocking(move || files::write(&path, &[text.as_bytes()])).await;
                    if let Ok(Err(error)) = written {
                        tracing::warn!(%error, "cannot write {SERVICE_FILE} in the data directory");
                    }
                }
                sleep(SAVE_INTERVAL).await;
            }
        };

        tokio::join!(compare, save);
    }

    /// Handles another node's [`Cluster::compare_sites`]. Only a trusted caller can make this node
    /// stop.
    pub fn serve_compare_sites(
        &self,
        request: &v1::CompareSitesRequest,
        is_trusted: bool,
    ) -> v1::CompareSitesResponse {
        let Some(own_summary) = self.summary() else {
            return v1::CompareSitesResponse::default();
        };

        let continues = self.handle_peer_summary(
            &own_summary,
            request.site.as_ref(),
            &request.predecessors,
            &request.grpc,
            is_trusted,
        );
        v1::CompareSitesResponse {
            predecessors: predecessors_for_0_2(&own_summary),
            site: Some(own_summary),
            continues,
        }
    }

    async fn compare_with(
        &self,
        address: &str,
        own_summary: &v1::SiteSummary,
        own_address: &str,
    ) -> Option<()> {
        let mut response =
            request_site_comparison(self.peer(address).ok()?, own_summary, own_address).await;
        let is_trusted = response.is_some() && self.trusts_address(address);

        if response.is_none()
            && !own_summary.predecessors.is_empty()
            && self.keyring().peer_tls().is_some()
        {
            // After a restore without the keys, the two sites have different CAs.
            response = request_site_comparison(
                self.peer_unpooled(address, &Route::Plaintext).ok()?,
                own_summary,
                own_address,
            )
            .await;
        }

        let response = response?;
        self.handle_peer_summary(
            own_summary,
            response.site.as_ref(),
            &response.predecessors,
            address,
            is_trusted,
        );

        // A site with keys cannot authenticate the original. Once the site is established, a
        // response can stop it only during startup.
        let ignores_response = self.keyring().is_members_only()
            && precedence::is_established(own_summary)
            && own_summary.active;
        let is_original = response
            .site
            .as_ref()
            .is_none_or(|other| precedence::replaces(own_summary, other));
        let is_restored = !own_summary.predecessors.is_empty();
        let must_stop = response.continues && is_original && is_restored;
        if must_stop && !ignores_response {
            self.stop_as_superseded(
                address,
                &format!(
                    "this node has a restored copy of a site that is still in service at {address}"
                ),
            );
        }
        Some(())
    }

    /// Handles the summary of the node at an address; a node of version 0.2 sends only
    /// `predecessors`. Returns whether the other site was meant to replace this one, and must stop
    /// instead.
    fn handle_peer_summary(
        &self,
        own_summary: &v1::SiteSummary,
        other: Option<&v1::SiteSummary>,
        predecessors: &[Vec<u8>],
        address: &str,
        is_trusted: bool,
    ) -> bool {
        // The address may come from an unauthenticated caller, and appears in reports.
        let quoted: String = address
            .chars()
            .filter(char::is_ascii_graphic)
            .take(ADDRESS_CHARS_MAX)
            .collect();

        let continues = match other {
            Some(other) if precedence::replaces(other, own_summary) => {
                let last_command = self.read(|machine| {
                    machine
                        .audit()
                        .rev()
                        .find(|entry| entry.command_id.is_some() && entry.refused.is_none())
                        .map(|entry| entry.time)
                });
                OriginalSite {
                    summary: own_summary,
                    service: &self.shared.site_conflict.service.lock(),
                    last_command,
                }
                .continues(other)
            }
            Some(other) if precedence::replaces(own_summary, other) => {
                self.report_conflict(format!(
                    "a node of the site that this one was restored from runs at {quoted}: if that site is the real one, stop this copy; \
                     otherwise stop that node, or let it rejoin"
                ));
                return false;
            }
            // Version 0.2 does not report when it was restored.
            None if predecessors.contains(&own_summary.site_id) => own_summary.active,
            _ => return false,
        };

        if !continues && is_trusted {
            self.stop_as_superseded(address, &format!("the site was restored or recovered without this node, and now runs at {address}"));
        } else {
            self.report_conflict(format!(
                "a restored copy of this site was started at {quoted}: switch off the site that is not the real one"
            ));
        }
        continues
    }

    /// Returns the summary of this node's site, or `None` if the node has no site or is a
    /// rehearsal. Also updates the service record.
    fn summary(&self) -> Option<v1::SiteSummary> {
        let me = self.identity()?;
        if self.is_rehearsal() {
            return None;
        }

        let now = self.site_now();

        let (sessions, predecessors, restored) = self.read(|machine| {
            let predecessors: Vec<_> = machine
                .previous_clusters()
                .iter()
                .map(|site| site.site_id.to_vec())
                .collect();
            let restore = || {
                machine.audit().rev().find(|entry| {
                    entry.target == "site" && ["restore", "recover"].contains(&&*entry.action)
                })
            };
            let restored = if predecessors.is_empty() {
                None
            } else {
                restore().map(|entry| entry.time)
            };
            (machine.sessions().clone(), predecessors, restored)
        });

        let mut service = self.shared.site_conflict.service.lock();
        service.observe(&sessions);
        // The sessions of the original end at the time of the restore at the latest, and the record
        // adds a millisecond to each.
        let served = service.since(restored.map_or(Timestamp(0), |time| {
            time.saturating_add(Duration::from_millis(1))
        }));

        Some(v1::SiteSummary {
            site_id: me.site_id.to_vec(),
            predecessors,
            restored_unix_ns: restored.map(|time| time.0),
            now_unix_ns: now.0,
            service_ms: u64::try_from(served.as_millis()).unwrap_or(u64::MAX),
            active: sessions.values().any(|session| {
                session.alive && now.saturating_since(session.renewed) < COMMIT_GAP_MAX
            }),
        })
    }

    /// Returns whether to trust the node at an address. With keys, it must be a current member,
    /// because a removed node still has a certificate and may still be listed as a seed.
    fn trusts_address(&self, address: &str) -> bool {
        !self.keyring().is_members_only()
            || self.read(|machine| machine.nodes().values().any(|node| node.grpc == address))
    }

    fn report_conflict(&self, report: String) {
        if self.other_site().is_none() {
            tracing::warn!(code = %ErrorCode::SiteAlive, "{report}");
        }
        *self.shared.site_conflict.last_conflict.lock() = Some((Instant::now(), report));
    }

    /// Stops this node permanently, in favour of the site at an address.
    fn stop_as_superseded(&self, address: &str, reason: &str) {
        if let Err(error) = self.shared.dir.mark_superseded(address) {
            tracing::warn!(%error, "cannot record in the data directory that another site runs in place of this one");
        }
        self.report_fatal(ErrorCode::SiteSucceeded, reason);
    }
}

/// Calls `CompareSites`. A node of version 0.2 does not decide which site continues, so a site that
/// may be a rehearsal makes the decision instead. The original continues if it has a leader, or if
/// it has keys and does not reveal its role.
async fn request_site_comparison(
    mut peer: PeerServiceClient<Channel>,
    own_summary: &v1::SiteSummary,
    own_address: &str,
) -> Option<v1::CompareSitesResponse> {
    let request = v1::CompareSitesRequest {
        predecessors: predecessors_for_0_2(own_summary),
        grpc: own_address.to_owned(),
        site: Some(own_summary.clone()),
    };
    let response = peer
        .compare_sites(request)
        .await
        .ok()
        .map(tonic::Response::into_inner);

    let has_decided = response
        .as_ref()
        .is_some_and(|response| response.site.is_some());
    if has_decided || !precedence::may_be_rehearsal(own_summary) {
        return response;
    }

    let state = peer
        .get_node_state(v1::GetNodeStateRequest {})
        .await
        .ok()?
        .into_inner();

    let is_original = uuid_parse("site_id", &state.site_id)
        .is_ok_and(|id| own_summary.predecessors.contains(&id.to_vec()));
    let continues = is_original && (state.role.is_empty() || state.role == Role::Leader.as_str());
    Some(v1::CompareSitesResponse {
        continues,
        ..response.unwrap_or_default()
    })
}

/// Returns the list of previous clusters to send for version 0.2. A node of that version stops as
/// soon as it finds its site in the list, so a site that may be a rehearsal sends an empty list.
fn predecessors_for_0_2(own_summary: &v1::SiteSummary) -> Vec<Vec<u8>> {
    if precedence::may_be_rehearsal(own_summary) {
        Vec::new()
    } else {
        own_summary.predecessors.clone()
    }
}
