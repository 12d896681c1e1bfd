//! The calls that a removed node refuses. It receives no more log entries, so it would show live
//! readings beside old setpoints, alarms and locks.
//!
//! It still serves its status and what it has stored, such as its history, which may be the last
//! copy. `commit::refuse_if_blocked` refuses changes.

use super::CallPolicy;
use crate::error::ApiError;
use labkeeper_proto::Call;
use labkeeper_raft::Cluster;

/// The calls that describe the lab as it is now.
const LIVE_CALLS: &[Call] = &[
    Call::GetTags,
    Call::MeasureTags,
    Call::WatchTags,
    Call::GetArray,
    Call::ExplainTag,
    Call::FollowHistory,
    Call::GetCommand,
    Call::ListCommands,
    Call::ListControl,
    Call::ListInterlocks,
    Call::ListAlarms,
    Call::WatchAlarms,
    Call::ListNotices,
    Call::CapturePreset,
    Call::ComparePreset,
    Call::ListRestores,
    Call::ListPrograms,
    Call::GetRun,
    Call::ListSuspendedWork,
];

/// Fails if the call describes the present, and the site has removed this node.
pub(super) fn check(cluster: &Cluster, policy: &CallPolicy) -> Result<(), ApiError> {
    let is_live = LIVE_CALLS.iter().any(|call| call.name() == policy.name);
    if is_live && cluster.is_removed() {
        return Err(ApiError::node_removed());
    }

    Ok(())
}
