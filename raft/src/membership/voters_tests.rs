use super::*;
use crate::readiness::ReadyChecks;
use std::time::Duration;

fn nodes(ids: &[NodeId]) -> NodeSet {
    ids.iter().copied().collect()
}

/// Returns a view in which node 1 is the leader and all members are ready.
fn view(voters: &[NodeId], learners: &[NodeId], site: &[NodeId]) -> MembershipView {
    let ready = voters.iter().chain(learners).copied().collect();
    MembershipView {
        leader: NodeId(1),
        voter_sets: vec![nodes(voters)],
        learners: nodes(learners),
        site: nodes(site),
        ready,
        ..MembershipView::default()
    }
}

/// Applies a change to the view, as the Raft core would.
fn apply_change(view: &mut MembershipView, change: MembershipChange) {
    match change {
        MembershipChange::Finish => {
            let before: NodeSet = view.voter_sets.iter().flatten().copied().collect();
            view.voter_sets = view.voter_sets.split_off(view.voter_sets.len() - 1);
            view.learners.extend(before.difference(&view.voter_sets[0]));
        }
        MembershipChange::SetVoters(voters) => {
            assert!(!voters.is_empty(), "no voters would remain: {view:?}");
            view.learners = view
                .learners
                .union(&view.voter_sets[0])
                .filter(|id| !voters.contains(id))
                .copied()
                .collect();
            view.voter_sets = vec![voters];
        }
        MembershipChange::RemoveLearners(nodes) => view.learners.retain(|id| !nodes.contains(id)),
    }
}

#[test]
fn joint_configuration_is_finished_first() {
    let joint = MembershipView {
        voter_sets: vec![
            nodes(&[NodeId(1), NodeId(2)]),
            nodes(&[NodeId(1), NodeId(2), NodeId(3)]),
        ],
        ..view(
            &[NodeId(1), NodeId(2)],
            &[],
            &[NodeId(1), NodeId(2), NodeId(3)],
        )
    };
    assert_eq!(joint.next_change(), Some(MembershipChange::Finish));
}

#[test]
fn learners_that_are_not_ready_are_not_promoted() {
    let lagging = MembershipView {
        ready: nodes(&[NodeId(1)]),
        ..view(
            &[NodeId(1)],
            &[NodeId(2), NodeId(3)],
            &[NodeId(1), NodeId(2), NodeId(3)],
        )
    };
    assert_eq!(lagging.next_change(), None);
}

#[test]
fn removed_node_is_demoted_then_dropped_and_never_promoted() {
    let mut removed = view(
        &[NodeId(1), NodeId(2), NodeId(3)],
        &[],
        &[NodeId(1), NodeId(2)],
    );
    let mut changes = vec![];
    while let Some(change) = removed.next_change() {
        changes.push(change.clone());
        apply_change(&mut removed, change);
        assert!(!removed.voter_sets[0].contains(&NodeId(3)), "{changes:?}");
    }
    assert_eq!(
        changes.last(),
        Some(&MembershipChange::RemoveLearners(nodes(&[NodeId(3)])))
    );
}

#[test]
fn removed_leader_is_replaced_only_by_caught_up_nodes() {
    let alone = view(&[NodeId(1)], &[NodeId(2)], &[NodeId(2)]);
    assert_eq!(
        alone.next_change(),
        Some(MembershipChange::SetVoters(nodes(&[NodeId(2)])))
    );
    let none_ready = MembershipView {
        ready: nodes(&[NodeId(1)]),
        ..alone
    };
    assert_eq!(none_ready.next_change(), None, "the log would be lost");
}

#[test]
fn voter_count_is_odd_so_the_second_node_waits_for_the_third() {
    let voting = (1..=9).map(|count| {
        let all: Vec<NodeId> = (1..=count).map(NodeId).collect();
        let mut site = view(&[NodeId(1)], &all[1..], &all);
        while let Some(change) = site.next_change() {
            apply_change(&mut site, change);
        }
        site.voter_sets[0].len()
    });
    assert_eq!(voting.collect::<Vec<_>>(), [1, 1, 3, 3, 5, 5, 7, 7, 7]);
    assert_eq!(
        view(
            &[NodeId(1)],
            &[NodeId(2), NodeId(3)],
            &[NodeId(1), NodeId(2), NodeId(3)]
        )
        .next_change(),
        Some(MembershipChange::SetVoters(nodes(&[
            NodeId(1),
            NodeId(2),
            NodeId(3)
        ]))),
        "both in one change"
    );
}

#[test]
fn two_voters_from_an_older_version_stay_until_a_third_node_joins() {
    assert_eq!(
        view(&[NodeId(1), NodeId(2)], &[], &[NodeId(1), NodeId(2)]).next_change(),
        None
    );
    assert_eq!(
        view(
            &[NodeId(1), NodeId(2)],
            &[NodeId(3)],
            &[NodeId(1), NodeId(2), NodeId(3)]
        )
        .next_change(),
        Some(MembershipChange::SetVoters(nodes(&[
            NodeId(1),
            NodeId(2),
            NodeId(3)
        ])))
    );
}

/// From every state of five nodes, the changes terminate, and there is at least one voter at every
/// step.
#[test]
fn every_state_converges_to_valid_voters() {
    let subset = |bits: u32| {
        (1..=5)
            .filter(|id| bits >> (id - 1) & 1 == 1)
            .map(NodeId)
            .collect::<NodeSet>()
    };
    for (voters, learners) in
        (1..32).flat_map(|voters| (0..32).map(move |learners| (voters, learners & !voters)))
    {
        for (site, ready) in (1..32).flat_map(|site| (0..32).map(move |ready| (site, ready | 1))) {
            let initial = MembershipView {
                leader: NodeId(1),
                voter_sets: vec![subset(voters)],
                learners: subset(learners),
                site: subset(site),
                ready: subset(ready),
                ..MembershipView::default()
            };
            let mut current = initial.clone();
            for step in 0.. {
                assert!(step < 5, "does not converge: {initial:?}");
                let Some(change) = current.next_change() else {
                    break;
                };
                apply_change(&mut current, change);
            }
            let has_candidate = current.voter_sets[0]
                .iter()
                .chain(&current.learners)
                .any(|id| current.site.contains(id) && current.ready.contains(id));
            assert!(
                !has_candidate || current.voter_sets[0].is_subset(&current.site),
                "a removed node is still a voter: {initial:?} -> {current:?}"
            );
            assert!(
                current.voter_sets[0]
                    .iter()
                    .all(|id| initial.voter_sets[0].contains(id) || current.ready.contains(id)),
                "{initial:?} -> {current:?}"
            );
        }
    }
}

#[test]
fn leadership_moves_only_to_a_ready_voter_with_a_lower_penalty() {
    let view = |ready: &[NodeId]| MembershipView {
        leader: NodeId(1),
        voter_sets: vec![[NodeId(1), NodeId(2), NodeId(3)].into()],
        ready: ready.iter().copied().collect(),
        ..MembershipView::default()
    };
    assert_eq!(
        view(&[NodeId(1), NodeId(3), NodeId(4)]).better_leader(|id| id == NodeId(1)),
        Some(NodeId(3))
    );
    assert_eq!(
        view(&[NodeId(1), NodeId(4)]).better_leader(|id| id == NodeId(1)),
        None,
        "the only other ready node is not a voter"
    );
    assert_eq!(
        view(&[NodeId(1), NodeId(2), NodeId(3)]).better_leader(|_| true),
        None,
        "all disks are slow"
    );
}

#[test]
fn one_missed_check_restarts_a_nodes_count_of_ready_checks() {
    let mut checks = ReadyChecks::default();
    for ready in [&[1, 2][..], &[1, 2], &[1], &[1, 2]] {
        checks.record(&MembershipView {
            ready: ids(ready),
            ..MembershipView::default()
        });
    }
    assert_eq!([1, 2, 3].map(|id| checks.count(NodeId(id))), [4, 1, 0]);
}

fn ids(numbers: &[u64]) -> NodeSet {
    numbers.iter().copied().map(NodeId).collect()
}

/// Returns a site whose first nodes vote. The nodes in `down` are dead, and the others are steady.
fn site_of(size: u64, down: &[u64]) -> MembershipView {
    let all: Vec<NodeId> = (1..=size).map(NodeId).collect();
    let (voters, learners) = all.split_at(voter_count(all.len()));
    let ready = &nodes(&all) - &ids(down);
    MembershipView {
        dead: ids(down),
        steady: ready.clone(),
        ready,
        ..view(voters, learners, &all)
    }
}

/// Applies all changes, and returns the voters after each.
fn settle(view: &mut MembershipView) -> Vec<NodeSet> {
    let mut steps = vec![];
    while let Some(change) = view.next_change() {
        apply_change(view, change);
        assert!(
            steps.len() < 10 && view.has_quorum(),
            "{steps:?} -> {view:?}"
        );
        steps.push(view.voter_sets[0].clone());
    }
    steps
}

#[test]
fn dead_voters_are_replaced_one_at_a_time_and_only_with_a_quorum() {
    assert_eq!(
        settle(&mut site_of(30, &[2, 3, 8])),
        [ids(&[1, 3, 4, 5, 6, 7, 9]), ids(&[1, 4, 5, 6, 7, 9, 10])]
    );
    assert_eq!(site_of(30, &[2, 3, 4, 5]).next_change(), None);
}

#[test]
fn dead_voter_keeps_its_vote_without_a_healthy_learner_that_may_vote() {
    assert_eq!(site_of(3, &[3]).next_change(), None);
    assert_eq!(
        MembershipView {
            excluded: ids(&[4]),
            ..site_of(4, &[3])
        }
        .next_change(),
        None
    );
    assert_eq!(
        MembershipView {
            stalled: ids(&[4]),
            ..site_of(4, &[3])
        }
        .next_change(),
        None
    );
    assert_eq!(
        MembershipView {
            steady: ids(&[1, 2]),
            ..site_of(4, &[3])
        }
        .next_change(),
        None
    );
}

#[test]
fn voter_is_dead_only_after_an_unbroken_absence_during_which_the_site_had_a_quorum() {
    let mut checks = ReadyChecks::default();
    let mut is_replaced_after = |count: u32, down: &[u64]| {
        let view = site_of(4, down);
        (0..count).for_each(|_| checks.record(&view));
        checks
            .classify(view, Duration::from_secs(30))
            .next_change()
            .is_some()
    };
    for interruption in [&[][..], &[2, 3]] {
        assert!(!is_replaced_after(299, &[3]));
        assert!(!is_replaced_after(1, interruption));
    }
    assert!(!is_replaced_after(300, &[3, 4]));
    assert!(
        !is_replaced_after(99, &[3]),
        "the learner has only just returned"
    );
    assert!(is_replaced_after(1, &[3]));
}

/// Tries every choice among nine nodes, with each node but the leader dead in turn.
#[test]
fn every_choice_is_reached_if_enough_of_its_nodes_are_healthy() {
    for (bits, down) in (1..512_u32).flat_map(|bits| (2..=10).map(move |down| (bits, down))) {
        let allowed: NodeSet = (1..=9_u64)
            .filter(|id| bits >> (id - 1) & 1 == 1)
            .map(NodeId)
            .collect();
        let mut site = site_of(9, &[down]);
        site.excluded = &site.site - &allowed;
        settle(&mut site);
        let voters = &site.voter_sets[0];
        let healthy = &allowed & &site.ready;
        if healthy.len() >= voter_count(allowed.len()) {
            assert!(
                voters.len() == voter_count(allowed.len()) && voters.is_subset(&healthy),
                "{site:?}"
            );
            assert_eq!(
                site.better_leader(|_| 0).is_some(),
                !allowed.contains(&site.leader),
                "{site:?}"
            );
        } else {
            assert_eq!(voters.len(), VOTERS_MAX, "{site:?}");
        }
    }
}

#[test]
fn only_the_exchange_of_a_dead_member_is_reported_as_a_replacement() {
    let replacement =
        |view: MembershipView| view.replacement_in(&view.next_change().expect("a change"));
    assert_eq!(replacement(site_of(4, &[3])), Some((NodeId(3), NodeId(4))));
    assert_eq!(
        replacement(MembershipView {
            excluded: ids(&[3]),
            ..site_of(4, &[])
        }),
        None
    );
    assert_eq!(
        replacement(MembershipView {
            site: ids(&[1, 2, 4]),
            ..site_of(4, &[3])
        }),
        None
    );
}
