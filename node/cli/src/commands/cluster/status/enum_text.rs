//! Converts protobuf enums to text: stable keywords for JSON, and descriptions for users.

use labkeeper_proto::v1;

/// Returns the stable keyword of an enum value: its protobuf name without the enum's prefix, in
/// lower case.
fn keyword(name: &str, prefix: &str) -> String {
    name.strip_prefix(prefix).unwrap_or(name).to_lowercase()
}

/// Returns the stable keyword of a node role.
pub(super) fn role(number: i32) -> &'static str {
    match v1::NodeRole::try_from(number) {
        Ok(v1::NodeRole::Leader) => "leader",
        Ok(v1::NodeRole::Follower) => "follower",
        Ok(v1::NodeRole::Learner) => "learner",
        Ok(v1::NodeRole::Candidate) => "candidate",
        Ok(v1::NodeRole::Unreachable | v1::NodeRole::Unspecified) | Err(_) => "unreachable",
    }
}

/// Returns the stable keyword for the reason why a segment was assigned to its owner. Returns
/// `None` if the reason is unspecified or unknown to this version.
pub(super) fn cause(number: i32) -> Option<String> {
    let cause = v1::GrantCause::try_from(number)
        .ok()
        .filter(|cause| *cause != v1::GrantCause::Unspecified)?;
    Some(keyword(cause.as_str_name(), "GRANT_CAUSE_"))
}

/// Describes why a segment was assigned to its owner, as a clause that can follow "because".
pub(super) fn describe_cause(number: i32) -> &'static str {
    match v1::GrantCause::try_from(number).unwrap_or_default() {
        v1::GrantCause::Unspecified => "of an unknown cause",
        v1::GrantCause::First => "it had no owner before",
        v1::GrantCause::SessionExpired => "the owner's lease expired",
        v1::GrantCause::SessionEnded => "the owner stopped",
        v1::GrantCause::Restarted => "the owner restarted",
        v1::GrantCause::Drained => "the owner was drained",
        v1::GrantCause::HomeReturn => "its home node returned",
        v1::GrantCause::Reach => "it reaches more devices",
        v1::GrantCause::SiteChanged => "the configuration changed",
        v1::GrantCause::NodeRemoved => "the owner was removed",
        v1::GrantCause::Released => "the owner released it",
        v1::GrantCause::Stalled => "the owner stalled",
    }
}

/// Returns the stable keyword for the outcome of a new owner's reconciliation of a setpoint.
pub(crate) fn outcome(number: i32) -> String {
    keyword(
        v1::ReconcileOutcome::try_from(number)
            .unwrap_or_default()
            .as_str_name(),
        "RECONCILE_OUTCOME_",
    )
}

/// Returns the stable keyword for the reason of a write hold.
pub(crate) fn hold_reason(number: i32) -> String {
    keyword(
        v1::TagHoldReason::try_from(number)
            .unwrap_or_default()
            .as_str_name(),
        "TAG_HOLD_REASON_",
    )
}

/// Describes the reason of a write hold.
pub(super) fn describe_hold(number: i32) -> &'static str {
    match v1::TagHoldReason::try_from(number).unwrap_or_default() {
        v1::TagHoldReason::Unspecified => "held after a takeover",
        v1::TagHoldReason::Restored => "held since the site was restored",
        v1::TagHoldReason::Outage => "held, and not written again after a long outage",
        v1::TagHoldReason::Policy => "held after a takeover, as configured",
        v1::TagHoldReason::Dangerous => {
            "held after a takeover: the tag is dangerous, and its device cannot reject a late write from a previous owner"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enum_keywords_are_stable() {
        let causes: Vec<_> = (0..=12)
            .map(|number| cause(number).unwrap_or_default())
            .collect();
        let expected = [
            "",
            "first",
            "session_expired",
            "session_ended",
            "restarted",
            "drained",
            "home_return",
            "reach",
            "site_changed",
            "node_removed",
            "released",
            "stalled",
            "",
        ];
        assert_eq!(causes, expected);
        let outcomes: Vec<_> = (1..=6).map(outcome).collect();
        assert_eq!(
            outcomes,
            [
                "matches",
                "adopted",
                "reasserted",
                "driven_safe",
                "held",
                "unreadable"
            ]
        );
        assert_eq!(
            [hold_reason(1), hold_reason(2), outcome(99)],
            ["policy", "dangerous", "unspecified"]
        );
    }
}
