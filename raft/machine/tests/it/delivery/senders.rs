//! Tests which node sends after a failure, and who is told when all nodes fail.

use super::{Lab, ROUTE_FAILED, name};
use labkeeper_machine::notifications::{NodeFailure, PendingNotification};
use labkeeper_machine::{FeatureLevel, LogCommand, NodeInfo, NotificationCommand};
use labkeeper_model::site::Priority;
use labkeeper_model::{LeaseTerms, NodeId, SessionId};

// The id of a node is the index of the log entry that admits it.
const A: NodeId = NodeId(1);
const B: NodeId = NodeId(5);
const C: NodeId = NodeId(7);

fn three_nodes() -> Lab {
    let mut lab = Lab::at_level(FeatureLevel::Five);
    for (id, host) in [(B, "b"), (C, "c")] {
        let node = NodeInfo {
            name: name(host),
            instance: u128::from(id.0).to_le_bytes(),
            grpc: format!("{host}:1"),
            http: format!("http://{host}:2"),
            ..lab.0.nodes()[&A].clone()
        };
        assert!(lab.apply(LogCommand::AdmitNode {
            node,
            level: FeatureLevel::Five
        }));
        assert!(lab.apply(LogCommand::OpenSession {
            node: id,
            after: SessionId(0),
            terms: LeaseTerms::default()
        }));
    }
    lab
}

fn failure_of(node: NodeId) -> NodeFailure {
    NodeFailure {
        number: 1,
        attempt: 1,
        node,
        error: "no answer".into(),
        is_permanent: false,
        ends_attempt: false,
        posted: false,
        mailed: false,
    }
}

impl Lab {
    fn node_fails(&mut self, failure: NodeFailure) {
        self.record(NotificationCommand::NodeFailed(failure));
    }

    fn oldest(&self) -> &PendingNotification {
        self.0
            .pending_notifications()
            .next()
            .expect("a notification")
    }

    fn fallback_sender(&self) -> Option<NodeId> {
        self.0.fallback_sender(self.oldest(), self.0.time())
    }

    fn routes_told_of_the_failure(&self) -> Vec<&str> {
        self.0
            .pending_notifications()
            .filter(|pending| pending.alarm.as_str() == ROUTE_FAILED)
            .map(|pending| pending.route.as_str())
            .collect()
    }
}

#[test]
fn attempt_fails_only_after_each_node_has_failed() {
    let mut lab = three_nodes();
    assert_eq!(lab.fallback_sender(), None);

    // A repeated report counts once.
    lab.node_fails(failure_of(B));
    lab.node_fails(failure_of(B));
    assert_eq!(lab.fallback_sender(), Some(A));

    lab.node_fails(NodeFailure {
        error: "403".into(),
        is_permanent: true,
        mailed: true,
        ..failure_of(A)
    });
    assert_eq!(lab.fallback_sender(), Some(C));
    assert!(!lab.is_active(ROUTE_FAILED));

    lab.node_fails(failure_of(C));
    lab.node_fails(failure_of(C));
    assert_eq!(lab.fallback_sender(), None);
    assert_eq!(lab.oldest().attempts, 1);
    assert_eq!(lab.oldest().error.to_string(), "no answer; a: 403");
    assert!(lab.oldest().mailed);
    assert!(!lab.is_active(ROUTE_FAILED), "only one node was refused");
}

#[test]
fn permanent_refusal_of_all_nodes_raises_the_alarm_at_once() {
    let mut lab = three_nodes();
    for node in [A, B, C] {
        lab.node_fails(NodeFailure {
            is_permanent: true,
            ..failure_of(node)
        });
    }
    assert!(lab.is_active(ROUTE_FAILED));
}

#[test]
fn state_keeps_whether_the_last_attempt_was_refused_from_level_six_on() {
    for (level, is_kept) in [(FeatureLevel::Five, false), (FeatureLevel::Six, true)] {
        let mut lab = Lab::at_level(level);
        lab.node_fails(NodeFailure {
            is_permanent: true,
            ..failure_of(A)
        });
        assert_eq!(lab.oldest().is_refused, is_kept);

        lab.node_fails(NodeFailure {
            attempt: 2,
            ..failure_of(A)
        });
        assert_eq!(lab.oldest().attempts, 2);
        assert!(!lab.oldest().is_refused);
    }
}

#[test]
fn delivery_by_another_node_names_the_one_that_failed() {
    let mut lab = three_nodes();
    lab.node_fails(failure_of(A));
    lab.record(NotificationCommand::Sent { numbers: vec![1] });

    let (_, stats) = lab.0.route_stats().next().expect("a route");
    assert_eq!(stats.failed_senders.as_deref(), Some("a: no answer"));
}

#[test]
fn node_without_a_session_loses_its_turn() {
    let mut lab = three_nodes();
    lab.node_fails(failure_of(A));

    let node = B;
    let session = lab.0.session(node).expect("a session").id;
    assert!(lab.apply(LogCommand::EndSession { node, session }));
    assert_eq!(lab.fallback_sender(), Some(C));
}

#[test]
fn silent_node_loses_its_turn() {
    let mut lab = three_nodes();
    lab.node_fails(failure_of(A));
    lab.wait(75);
    assert_eq!(lab.fallback_sender(), None);

    lab.node_fails(failure_of(A));
    assert_eq!(lab.fallback_sender(), Some(C));
}

#[test]
fn answer_for_all_nodes_ends_the_attempt() {
    let mut lab = three_nodes();
    lab.node_fails(NodeFailure {
        ends_attempt: true,
        ..failure_of(A)
    });
    assert_eq!(lab.fallback_sender(), None);
    assert_eq!(lab.oldest().attempts, 1);
}

#[test]
fn fifth_failed_attempt_is_reported_to_the_matching_routes() {
    let mut lab = Lab::at_level(FeatureLevel::Five);
    lab.edit_route("chat", |_| ());
    lab.edit_route("phone", |route| route.min_priority = Priority::Critical);

    lab.fail(1, 1..=4);
    assert!(!lab.is_active(ROUTE_FAILED));

    lab.fail(1, 5..=5);
    assert_eq!(lab.routes_told_of_the_failure(), ["chat", "ops"]);
}

#[test]
fn failure_that_matches_no_other_route_passes_their_filters_from_level_five() {
    for (level, is_told) in [(FeatureLevel::Four, false), (FeatureLevel::Five, true)] {
        let mut lab = Lab::at_level(level);
        lab.edit_route("phone", |route| route.min_priority = Priority::Critical);

        lab.fail(1, 1..=10);
        assert_eq!(lab.routes_told_of_the_failure().contains(&"phone"), is_told);
    }
}
