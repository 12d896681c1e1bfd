//! `labkeeper cluster status`: one node's view of the cluster, as JSON with stable keys or as
//! tables.

pub(crate) mod enum_text;
mod json;
pub(crate) mod keys;
pub(crate) mod standbys;
mod text;

pub(crate) use json::TakeoverJson;
pub(crate) use text::{describe_takeover, text};

use crate::client::failure::Failure;
use crate::client::{Client, ClientArgs, RESPONSE_BYTES_MAX, Retry};
use crate::error::CliError;
use crate::output::JsonLayout;
use json::StatusJson;
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use tonic::Response;

/// Arguments of `status`.
#[derive(Debug, clap::Args)]
pub(crate) struct StatusArgs {
    /// Explain for each segment why each node can or cannot own it
    #[arg(long)]
    pub(super) why: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Runs the command.
pub(crate) async fn run(args: &StatusArgs) -> Result<(), CliError> {
    let status = request_status(&Client::new(&args.client)?, args.why).await?;
    let output = args.client.output();
    if output.json {
        output.json(&StatusJson::try_from(status)?, JsonLayout::Document)
    } else {
        output.text(&text(&status))
    }
}

/// Fetches the cluster status, without the placement reasons.
pub(crate) async fn fetch(client: &Client) -> Result<v1::GetClusterStatusResponse, Failure> {
    request_status(client, false).await
}

/// Describes the lost quorum, if the responding node knows no leader.
pub(crate) fn lost_quorum(status: &v1::GetClusterStatusResponse) -> Option<String> {
    (status.initialised && !status.removed && status.leader.is_empty()).then(|| {
        let reachable = status
            .nodes
            .iter()
            .filter(|node| node.role() != v1::NodeRole::Unreachable)
            .count();
        format!(
            "{} has no quorum and no leader ({reachable} of {} nodes respond)",
            status.answered_by,
            status.nodes.len()
        )
    })
}

pub(super) async fn request_status(
    client: &Client,
    why: bool,
) -> Result<v1::GetClusterStatusResponse, Failure> {
    client
        .call(Retry::Idempotent, async |channel, _| {
            let mut service =
                ClusterServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
            service
                .get_cluster_status(v1::GetClusterStatusRequest { why })
                .await
                .map(Response::into_inner)
        })
        .await
}

/// A sample status for tests, which covers every section of the output.
#[cfg(test)]
pub(crate) mod sample {
    use labkeeper_model::Value;
    use labkeeper_proto::v1;

    /// 12:00:00 on 1 March 2026, UTC.
    pub(crate) const NOON_MS: i64 = 1_772_366_400_000;

    fn node(name: &str, id: u64, role: v1::NodeRole) -> v1::NodeStatus {
        v1::NodeStatus {
            name: name.into(),
            id,
            role: role.into(),
            grpc: format!("127.0.0.1:760{id}"),
            http: format!("http://127.0.0.1:768{id}"),
            reach: vec!["*".into()],
            applied_index: 42,
            version: "0.1.0".into(),
            samples_per_s: 99.6,
            uptime_ms: 5,
            session: Some(v1::SessionStatus {
                id: 3,
                alive: role != v1::NodeRole::Unreachable,
                since_unix_ms: NOON_MS - 60_000,
                renewed_unix_ms: NOON_MS - 200,
                renew_ms: 300,
                lease_ms: 1_500,
                guard_ms: 400,
                drift_ppm: 10_000,
            }),
            draining: id == 1,
            level: if role == v1::NodeRole::Unreachable {
                0
            } else {
                2
            },
            ..Default::default()
        }
    }

    fn drift() -> v1::DriftingTag {
        v1::DriftingTag {
            tag: "cryo/chiller-1/temperature_setpoint".into(),
            desired: Some((&Value::F64(12.5)).into()),
            drift: Some(v1::TagDrift {
                outcome: v1::ReconcileOutcome::Adopted.into(),
                actual: Some((&Value::F64(20.0)).into()),
                epoch: 2,
                since_unix_ms: NOON_MS - 30_000,
            }),
        }
    }

    fn held() -> v1::HeldTag {
        let reason = v1::TagHoldReason::Dangerous.into();
        let hold = v1::TagHold {
            reason,
            actual: None,
            epoch: 2,
            since_unix_ms: NOON_MS - 30_000,
        };
        v1::HeldTag {
            tag: "cryo/valve-1/open".into(),
            hold: Some(hold),
        }
    }

    pub(crate) fn takeover() -> v1::TakeoverStatus {
        v1::TakeoverStatus {
            segment: "cryo".into(),
            from: "lab-b".into(),
            to: "lab-a".into(),
            epoch: 2,
            cause: v1::GrantCause::SessionExpired.into(),
            log_index: 40,
            began_unix_ms: NOON_MS - 32_000,
            ended_ms: Some(1_810),
            assigned_ms: 1_810,
            connected_ms: Some(1_840),
            read_ms: Some(1_902),
            enabled_ms: Some(1_911),
            devices_reached: 2,
            devices: 3,
        }
    }

    fn segment() -> v1::SegmentStatus {
        let candidate = |node: &str, eligible, why: &str| v1::CandidateStatus {
            node: node.into(),
            eligible,
            why: why.into(),
        };
        v1::SegmentStatus {
            name: "cryo".into(),
            owner: "lab-a".into(),
            epoch: 2,
            lease_remaining_ms: Some(1_240),
            devices: 3,
            devices_online: 2,
            successor: "lab-b".into(),
            since_unix_ms: NOON_MS - 30_000,
            cause: v1::GrantCause::SessionExpired.into(),
            rungs: [("F1".to_owned(), 2), ("F5".to_owned(), 1)].into(),
            held: vec![held()],
            drifting: vec![drift()],
            quarantined: vec![v1::QuarantinedDevice {
                device: "pump-3".into(),
                reason: "panicked 5 times".into(),
                since_unix_ms: NOON_MS - 9_000,
            }],
            placement: Some(v1::PlacementStatus {
                choice: "lab-b".into(),
                in_words: "cryo goes from lab-a to lab-b: the owner is being drained".into(),
                candidates: vec![
                    candidate("lab-a", false, "is being drained"),
                    candidate("lab-b", true, "has 0 other segments"),
                ],
            }),
            ..v1::SegmentStatus::default()
        }
    }

    pub(crate) fn status() -> v1::GetClusterStatusResponse {
        v1::GetClusterStatusResponse {
            leader: "lab-a".into(),
            voters: vec!["lab-a".into()],
            allowed_voters: vec![],
            may_lose: 0,
            removed: false,
            demonstration: String::new(),
            keys: None,
            time: None,
            rehearsal: false,
            other_site: String::new(),
            raise_effects: vec![],
            term: 4,
            nodes: vec![
                node("lab-a", 1, v1::NodeRole::Leader),
                node("lab-b", 5, v1::NodeRole::Unreachable),
            ],
            segments: vec![segment()],
            answered_by: "lab-a".into(),
            site_name: "Lab".into(),
            timezone: String::new(),
            site_version: 7,
            site_id: "s".into(),
            initialised: true,
            takeovers: vec![takeover()],
            level: 2,
            newest_level: 2,
        }
    }
}
