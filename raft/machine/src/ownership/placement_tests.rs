use super::*;

/// Builds four nodes that have been alive since 100 s, reach the segment and own nothing. Node 3 is
/// the home. The time is 1000 s.
fn placement_input(change: impl FnOnce(&mut PlacementInput)) -> PlacementInput {
    let node = |id| NodeView {
        id,
        is_home: id == NodeId(3),
        alive_since: Some(at(100)),
        draining: false,
        is_stalled: false,
        in_reach: true,
        has_drivers: true,
        unopened: UnopenedShare::default(),
        reach: None,
        reaches_forced_output: false,
        skips_cooldown: false,
        segments: 0,
    };
    let mut input = PlacementInput {
        now: at(1_000),
        failback: Some(Duration::from_secs(30)),
        owner: None,
        is_return_deferred: false,
        successor: None,
        cooldown_until: at(0),
        nodes: (1..=4).map(NodeId).map(node).collect(),
    };
    change(&mut input);
    input
}

const fn at(seconds: i64) -> Timestamp {
    Timestamp::from_millis(seconds * 1_000)
}

fn report(reached: u32, total: u32, seconds: i64) -> Option<ReachReport> {
    Some(ReachReport {
        reached,
        total,
        at: at(seconds),
        since: at(seconds),
    })
}

fn node(input: &mut PlacementInput, id: NodeId) -> &mut NodeView {
    input
        .nodes
        .iter_mut()
        .find(|node| node.id == id)
        .expect("a node")
}

fn check(
    change: impl FnOnce(&mut PlacementInput),
    choice: Option<NodeId>,
    cause: Option<TakeoverCause>,
    due: Option<Timestamp>,
) {
    let input = placement_input(change);
    assert_eq!(
        decide(&input),
        PlacementDecision { choice, cause, due },
        "{input:?}"
    );
}

#[test]
fn unowned_segment_prefers_home_then_lowest_load_then_smallest_id() {
    check(|_| {}, Some(NodeId(3)), None, None);
    check(
        |v| node(v, NodeId(3)).alive_since = None,
        Some(NodeId(1)),
        None,
        None,
    );
    check(
        |v| (node(v, NodeId(3)).draining, node(v, NodeId(1)).segments) = (true, 1),
        Some(NodeId(2)),
        None,
        None,
    );
    check(
        |v| {
            v.nodes
                .iter_mut()
                .for_each(|node| node.in_reach = node.id == NodeId(4))
        },
        Some(NodeId(4)),
        None,
        None,
    );
    check(
        |v| v.nodes.iter_mut().for_each(|node| node.alive_since = None),
        None,
        None,
        None,
    );
    check(|v| v.nodes.clear(), None, None, None);
}

#[test]
fn node_with_poor_reach_is_the_last_choice_for_an_unowned_segment() {
    check(
        |v| node(v, NodeId(3)).reach = report(1, 4, 900),
        Some(NodeId(1)),
        None,
        None,
    );
    check(
        |v| {
            v.nodes
                .iter_mut()
                .for_each(|node| node.reach = report(1, 4, 900))
        },
        Some(NodeId(3)),
        None,
        None,
    );
    check(
        |v| node(v, NodeId(3)).reach = report(2, 4, 900),
        Some(NodeId(3)),
        None,
        None,
    );
}

#[test]
fn owner_is_not_replaced_for_load_or_without_a_better_report() {
    check(
        |v| {
            v.owner = Some(NodeId(1));
            node(v, NodeId(1)).segments = 9;
            node(v, NodeId(3)).is_home = false;
        },
        Some(NodeId(1)),
        None,
        None,
    );
    check(
        |v| (v.owner, node(v, NodeId(3)).reach) = (Some(NodeId(3)), report(1, 4, 900)),
        Some(NodeId(3)),
        None,
        None,
    );
}

#[test]
fn segment_returns_home_after_the_failback_time() {
    let home_return = Some(TakeoverCause::HomeReturn);
    check(
        |v| v.owner = Some(NodeId(1)),
        Some(NodeId(3)),
        home_return,
        None,
    );
    check(
        |v| (v.owner, node(v, NodeId(3)).alive_since) = (Some(NodeId(1)), Some(at(980))),
        Some(NodeId(1)),
        None,
        Some(at(1_010)),
    );
    check(
        |v| (v.owner, node(v, NodeId(3)).alive_since) = (Some(NodeId(1)), Some(at(970))),
        Some(NodeId(3)),
        home_return,
        None,
    );
    check(
        |v| (v.owner, node(v, NodeId(3)).reach) = (Some(NodeId(1)), report(4, 4, 990)),
        Some(NodeId(1)),
        None,
        Some(at(1_020)),
    );
    check(
        |v| (v.owner, node(v, NodeId(3)).reach) = (Some(NodeId(1)), report(1, 4, 900)),
        Some(NodeId(1)),
        None,
        None,
    );
    check(
        |v| (v.owner, node(v, NodeId(3)).draining) = (Some(NodeId(1)), true),
        Some(NodeId(1)),
        None,
        None,
    );
    check(
        |v| (v.owner, v.failback) = (Some(NodeId(1)), None),
        Some(NodeId(1)),
        None,
        None,
    );
}

#[test]
fn stalled_node_owns_a_segment_only_if_no_other_node_can() {
    let all_stalled =
        |v: &mut PlacementInput| v.nodes.iter_mut().for_each(|node| node.is_stalled = true);
    check(
        |v| (v.owner, node(v, NodeId(3)).is_stalled) = (Some(NodeId(3)), true),
        Some(NodeId(1)),
        Some(TakeoverCause::Stalled),
        None,
    );
    check(
        |v| (v.owner, node(v, NodeId(3)).is_stalled) = (Some(NodeId(1)), true),
        Some(NodeId(1)),
        None,
        None,
    );
    check(
        |v| node(v, NodeId(3)).is_stalled = true,
        Some(NodeId(1)),
        None,
        None,
    );
    check(all_stalled, Some(NodeId(3)), None, None);
    check(
        |v| (v.owner, ()) = (Some(NodeId(2)), all_stalled(v)),
        Some(NodeId(2)),
        None,
        None,
    );
}

#[test]
fn forced_move_needs_a_suitable_successor() {
    check(
        |v| (v.owner, node(v, NodeId(1)).draining) = (Some(NodeId(1)), true),
        Some(NodeId(3)),
        Some(TakeoverCause::Drained),
        None,
    );
    check(
        |v| (v.owner, node(v, NodeId(1)).has_drivers) = (Some(NodeId(1)), false),
        Some(NodeId(3)),
        Some(TakeoverCause::SiteChanged),
        None,
    );
    check(
        |v| (v.owner, node(v, NodeId(1)).in_reach) = (Some(NodeId(1)), false),
        Some(NodeId(3)),
        Some(TakeoverCause::SiteChanged),
        None,
    );
    check(
        |v| v.owner = Some(NodeId(9)),
        Some(NodeId(3)),
        Some(TakeoverCause::NodeRemoved),
        None,
    );
    let all_poor = |v: &mut PlacementInput| {
        v.nodes
            .iter_mut()
            .for_each(|node| node.reach = report(0, 4, 900));
        v.owner = Some(NodeId(1));
        node(v, NodeId(1)).draining = true;
    };
    check(all_poor, Some(NodeId(1)), None, None);
    // The planned successor is kept while it is suitable, although another node has a lower load.
    check(
        |v| {
            v.owner = Some(NodeId(9));
            v.successor = Some(NodeId(4));
            node(v, NodeId(4)).segments = 5;
        },
        Some(NodeId(4)),
        Some(TakeoverCause::NodeRemoved),
        None,
    );
    check(
        |v| {
            v.owner = Some(NodeId(9));
            v.successor = Some(NodeId(4));
            node(v, NodeId(4)).draining = true;
        },
        Some(NodeId(3)),
        Some(TakeoverCause::NodeRemoved),
        None,
    );
}

/// Owner 1 has reached one of four devices since 900 s. The segment has no home node.
fn with_poor_owner(change: impl FnOnce(&mut PlacementInput)) -> impl FnOnce(&mut PlacementInput) {
    move |v| {
        v.owner = Some(NodeId(1));
        node(v, NodeId(3)).is_home = false;
        node(v, NodeId(1)).reach = report(1, 4, 900);
        change(v);
    }
}

#[test]
fn poor_reach_moves_a_segment_only_to_a_clearly_better_node() {
    let poor_reach = Some(TakeoverCause::PoorReach);
    check(with_poor_owner(|_| {}), Some(NodeId(1)), None, None);
    check(
        with_poor_owner(|v| node(v, NodeId(2)).reach = report(2, 4, 901)),
        Some(NodeId(2)),
        poor_reach,
        None,
    );
    check(
        with_poor_owner(|v| node(v, NodeId(2)).reach = report(1, 4, 901)),
        Some(NodeId(1)),
        None,
        None,
    );
    check(
        with_poor_owner(|v| node(v, NodeId(2)).reach = report(4, 4, 899)),
        Some(NodeId(1)),
        None,
        None,
    );
    check(
        with_poor_owner(|v| {
            node(v, NodeId(2)).reach = report(4, 4, 901);
            node(v, NodeId(2)).draining = true;
        }),
        Some(NodeId(1)),
        None,
        None,
    );
    check(
        with_poor_owner(|v| {
            node(v, NodeId(1)).reach = report(2, 4, 900);
            node(v, NodeId(2)).reach = report(4, 4, 901);
        }),
        Some(NodeId(1)),
        None,
        None,
    );
    check(
        with_poor_owner(|v| {
            node(v, NodeId(2)).reach = report(3, 4, 901);
            node(v, NodeId(4)).reach = report(4, 4, 901);
        }),
        Some(NodeId(4)),
        poor_reach,
        None,
    );
    let chosen = |v: &mut PlacementInput| {
        node(v, NodeId(2)).reach = report(3, 4, 901);
        node(v, NodeId(4)).reach = report(4, 4, 901);
        v.successor = Some(NodeId(2));
    };
    check(with_poor_owner(chosen), Some(NodeId(2)), poor_reach, None);
}

#[test]
fn cooldown_delays_the_next_move_for_poor_reach() {
    let with_cooldown = |seconds| {
        with_poor_owner(move |v| {
            node(v, NodeId(2)).reach = report(4, 4, 901);
            v.cooldown_until = at(seconds);
        })
    };
    check(with_cooldown(1_005), Some(NodeId(1)), None, Some(at(1_005)));
    check(
        with_cooldown(1_000),
        Some(NodeId(2)),
        Some(TakeoverCause::PoorReach),
        None,
    );
    // The earlier of the two times is due.
    check(
        |v| {
            with_cooldown(1_005)(v);
            node(v, NodeId(4)).is_home = true;
            node(v, NodeId(4)).alive_since = Some(at(972));
        },
        Some(NodeId(1)),
        None,
        Some(at(1_002)),
    );
}

#[test]
fn each_candidate_gets_the_expected_reason() {
    let reason_of = |change: fn(&mut PlacementInput), id: NodeId| {
        let found = candidates(&placement_input(change))
            .into_iter()
            .find(|candidate| candidate.node == id)
            .expect("a candidate");
        (found.eligible, found.reason)
    };
    assert_eq!(
        reason_of(|v| node(v, NodeId(1)).alive_since = None, NodeId(1)),
        (false, PlacementReason::NotAlive)
    );
    assert_eq!(
        reason_of(|v| node(v, NodeId(1)).in_reach = false, NodeId(1)),
        (false, PlacementReason::DoesNotReach)
    );
    assert_eq!(
        reason_of(|v| node(v, NodeId(1)).has_drivers = false, NodeId(1)),
        (false, PlacementReason::LacksDriver)
    );
    assert_eq!(
        reason_of(|v| node(v, NodeId(1)).draining = true, NodeId(1)),
        (false, PlacementReason::Draining)
    );
    assert_eq!(
        reason_of(|v| node(v, NodeId(1)).reach = report(1, 4, 0), NodeId(1)),
        (
            true,
            PlacementReason::PoorReach {
                reached: 1,
                total: 4
            }
        )
    );
    assert_eq!(
        reason_of(|v| v.owner = Some(NodeId(1)), NodeId(1)),
        (true, PlacementReason::Owner)
    );
    assert_eq!(reason_of(|_| {}, NodeId(3)), (true, PlacementReason::Home));
    assert_eq!(
        reason_of(|v| v.owner = Some(NodeId(1)), NodeId(3)),
        (true, PlacementReason::Home)
    );
    assert_eq!(
        reason_of(
            |v| (v.owner, node(v, NodeId(3)).alive_since) = (Some(NodeId(1)), Some(at(990))),
            NodeId(3)
        ),
        (true, PlacementReason::FailbackPending { until: at(1_020) })
    );
    assert_eq!(
        reason_of(
            |v| (v.owner, v.failback) = (Some(NodeId(1)), None),
            NodeId(3)
        ),
        (true, PlacementReason::FailbackOff)
    );
    assert_eq!(
        reason_of(|v| node(v, NodeId(2)).segments = 5, NodeId(2)),
        (true, PlacementReason::Available { segments: 5 })
    );
    let more = reason_of(
        |v| with_poor_owner(|v| node(v, NodeId(2)).reach = report(4, 4, 901))(v),
        NodeId(2),
    );
    assert_eq!(
        more,
        (
            true,
            PlacementReason::ReachesMore {
                reached: 4,
                total: 4,
                from: at(0)
            }
        )
    );
}

#[test]
fn move_for_a_forced_output_waits_for_the_cooldown_but_not_for_work() {
    let with_cooldown = |until| {
        move |input: &mut PlacementInput| {
            input.owner = Some(NodeId(1));
            input.is_return_deferred = true;
            input.cooldown_until = at(until);
            node(input, NodeId(2)).reaches_forced_output = true;
        }
    };

    check(with_cooldown(1_010), Some(NodeId(1)), None, Some(at(1_010)));
    check(
        with_cooldown(1_000),
        Some(NodeId(2)),
        Some(TakeoverCause::PoorReach),
        None,
    );
}

/// Gives the segment to a node. Only node 3 may open all its devices.
fn attach_to_home(input: &mut PlacementInput, owner: u64, others: UnopenedShare) {
    input.owner = Some(NodeId(owner));
    for other in [1, 2, 4] {
        node(input, NodeId(other)).unopened = others;
    }
}

const ONE: UnopenedShare = UnopenedShare {
    devices: 1,
    is_most: false,
    is_all: false,
    has_forced_output: false,
};
const FORCED: UnopenedShare = UnopenedShare {
    has_forced_output: true,
    ..ONE
};
const MOST: UnopenedShare = UnopenedShare {
    is_most: true,
    ..ONE
};
const ALL: UnopenedShare = UnopenedShare {
    is_all: true,
    ..MOST
};

#[test]
fn faulty_host_keeps_the_devices_that_only_it_can_serve() {
    let faults: [fn(&mut PlacementInput); 3] = [
        |input| {
            node(input, NodeId(3)).reach = report(1, 3, 900);
            node(input, NodeId(1)).reach = report(2, 2, 950);
        },
        |input| node(input, NodeId(3)).is_stalled = true,
        |input| node(input, NodeId(3)).draining = true,
    ];

    // The next owner after poor reach, a stall and a drain.
    for (others, owners) in [
        (ONE, [1, 1, 1]),
        (MOST, [3, 3, 1]),
        (ALL, [3, 3, 3]),
        (FORCED, [3, 3, 3]),
    ] {
        let next = faults.map(|fault| {
            let mut input = placement_input(|input| attach_to_home(input, 3, others));
            fault(&mut input);
            decide(&input).choice
        });
        assert_eq!(next, owners.map(|id| Some(NodeId(id))), "{others:?}");
    }
}

#[test]
fn urgent_return_ignores_a_poor_report_and_failback() {
    for (others, owner) in [(ONE, 1), (MOST, 3), (FORCED, 3)] {
        let input = placement_input(|input| {
            attach_to_home(input, 1, others);
            input.failback = None;
            node(input, NodeId(3)).reach = report(0, 1, 900);
        });
        assert_eq!(decide(&input).choice, Some(NodeId(owner)), "{others:?}");
    }
}
