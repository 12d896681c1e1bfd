use super::*;

const T_IO: Duration = Duration::from_millis(200);

fn at(ms: u64) -> Moment {
    Moment(ms * 1_000_000)
}

/// Returns a lease without a session. It has the default terms: renewal every 300 ms, valid for
/// 1,500 ms, guard of 400 ms.
fn lease() -> Lease {
    Lease::new(NodeId(1), LeaseTerms::default(), T_IO, at(0))
}

/// Returns a lease that holds session 7. The opening was sent at 1,000 ms and acknowledged at
/// 1,050 ms.
fn held() -> Lease {
    let mut lease = lease();
    assert_eq!(
        lease.handle_timeout(at(1_000)),
        Some(LeaseAction::Open {
            after: SessionId(0)
        })
    );
    lease.handle_opened(SessionId(7), at(1_000), at(1_050));
    lease
}

/// Returns all actions that are due at the given time.
fn actions(lease: &mut Lease, ms: u64) -> Vec<LeaseAction> {
    std::iter::from_fn(|| lease.handle_timeout(at(ms))).collect()
}

fn renew(seq: u64) -> LeaseAction {
    LeaseAction::Renew {
        session: SessionId(7),
        seq,
    }
}

#[test]
fn new_process_waits_for_the_previous_ones_writes() {
    let mut lease = lease();
    assert_eq!(lease.poll_timeout(), Some((at(200), "open a session")));
    assert_eq!(actions(&mut lease, 199), []);
    assert_eq!(
        actions(&mut lease, 200),
        [LeaseAction::Open {
            after: SessionId(0)
        }]
    );
}

#[test]
fn lease_counts_from_sending_not_from_the_response() {
    let mut lease = held();
    assert_eq!(lease.valid_until(), Some(at(2_500)));
    assert_eq!(actions(&mut lease, 1_300), [renew(1)]);
    lease.handle_renewed(1, at(1_900));
    assert_eq!(lease.valid_until(), Some(at(2_800)));
    assert_eq!(lease.write_until(), Some(at(2_600)));
}

#[test]
fn no_write_in_the_last_t_io_or_without_a_session() {
    let mut lease = held();
    assert!(lease.may_write(at(2_299)));
    assert!(!lease.may_write(at(2_300)));
    lease.handle_replica_session(SessionId(7), false, at(1_100));
    assert!(!lease.may_write(at(1_100)));
    assert!(!self::lease().may_write(at(0)));
}

#[test]
fn renewals_are_sent_periodically_even_without_responses() {
    let mut lease = held();
    for (ms, seq) in [(1_300, 1), (1_600, 2), (1_900, 3)] {
        assert_eq!(lease.poll_timeout(), Some((at(ms), "renew the lease")));
        assert_eq!(actions(&mut lease, ms), [renew(seq)]);
    }
}

#[test]
fn unrenewed_lease_goes_safe_then_fences_then_reopens() {
    let mut lease = held();
    assert_eq!(actions(&mut lease, 2_099), [renew(1)]);
    assert_eq!(
        lease.poll_timeout(),
        Some((at(2_100), "the lease is about to run out"))
    );
    assert_eq!(actions(&mut lease, 2_100), [LeaseAction::GoSafe]);
    assert_eq!(actions(&mut lease, 2_499), [renew(2)]);
    assert_eq!(
        actions(&mut lease, 2_500),
        [LeaseAction::Fence {
            reason: "the lease ran out"
        }]
    );
    assert_eq!((lease.session(), lease.valid_until()), (None, None));
    assert_eq!(actions(&mut lease, 2_899), []);
    assert_eq!(
        actions(&mut lease, 2_900),
        [LeaseAction::Open {
            after: SessionId(7)
        }]
    );
}

#[test]
fn frozen_process_fences_before_anything_else() {
    let mut lease = held();
    assert!(!lease.may_write(at(60_000)));
    assert_eq!(
        actions(&mut lease, 60_000),
        [
            LeaseAction::Fence {
                reason: "the lease ran out"
            },
            LeaseAction::Open {
                after: SessionId(7)
            }
        ]
    );
}

#[test]
fn go_safe_is_repeated_after_a_late_renewal() {
    let mut lease = held();
    assert_eq!(actions(&mut lease, 2_100), [LeaseAction::GoSafe, renew(1)]);
    lease.handle_renewed(1, at(2_110));
    assert_eq!(lease.poll_timeout(), Some((at(2_400), "renew the lease")));
    assert_eq!(actions(&mut lease, 3_200), [LeaseAction::GoSafe, renew(2)]);
}

#[test]
fn acknowledged_renewal_extends_a_lease_that_has_not_fenced_yet() {
    let mut lease = held();
    let _ = actions(&mut lease, 2_400);
    lease.handle_renewed(1, at(2_600));
    assert_eq!(actions(&mut lease, 2_600), []);
    assert_eq!(lease.valid_until(), Some(at(3_900)));
}

#[test]
fn a_refused_renewal_fences_and_opens_after_the_guard() {
    let mut lease = held();
    let _ = actions(&mut lease, 1_300);
    lease.handle_renewal_rejected(1, at(1_310));
    assert!(!lease.may_write(at(1_310)));
    assert_eq!(lease.session(), None);
    let reason = "a renewal was refused: the session is over";
    assert_eq!(actions(&mut lease, 1_310), [LeaseAction::Fence { reason }]);
    assert_eq!(lease.poll_timeout(), Some((at(1_710), "open a session")));
}

#[test]
fn outdated_response_changes_nothing() {
    let mut lease = held();
    let _ = (actions(&mut lease, 1_300), actions(&mut lease, 1_600));
    lease.handle_renewed(2, at(1_650));
    lease.handle_renewal_rejected(1, at(1_660));
    lease.handle_renewed(1, at(1_670));
    assert_eq!(
        (lease.session(), lease.valid_until()),
        (Some(SessionId(7)), Some(at(3_100)))
    );

    lease.handle_replica_session(SessionId(7), false, at(1_700));
    let _ = (actions(&mut lease, 1_700), actions(&mut lease, 2_100));
    lease.handle_opened(SessionId(9), at(2_100), at(2_110));
    assert_eq!(
        actions(&mut lease, 2_400),
        [LeaseAction::Renew {
            session: SessionId(9),
            seq: 3
        }],
        "sequence numbers must continue across sessions"
    );
    lease.handle_renewal_rejected(2, at(2_410));
    lease.handle_opened(SessionId(8), at(1_000), at(2_420));
    assert_eq!(lease.session(), Some(SessionId(9)));
}

#[test]
fn replica_can_end_a_session_but_not_confirm_it() {
    let mut lease = held();
    for (newest, is_alive) in [(0, false), (3, true), (6, false), (7, true)] {
        lease.handle_replica_session(SessionId(newest), is_alive, at(1_100));
        assert_eq!(lease.session(), Some(SessionId(7)), "{newest} {is_alive}");
    }
    lease.handle_replica_session(SessionId(8), true, at(1_100));
    assert_eq!(lease.session(), None);
    let reason = "the replicated state has ended the session";
    assert_eq!(actions(&mut lease, 1_100), [LeaseAction::Fence { reason }]);
}

#[test]
fn unanswered_opening_is_retried_with_the_newest_known_session() {
    let mut lost = lease();
    let _ = actions(&mut lost, 1_000);
    lost.handle_open_failed(at(1_000), at(1_020));
    lost.handle_replica_session(SessionId(4), true, at(1_100));
    assert_eq!(actions(&mut lost, 1_319), []);
    assert_eq!(
        actions(&mut lost, 1_320),
        [LeaseAction::Open {
            after: SessionId(4)
        }]
    );

    let mut silent = lease();
    let _ = actions(&mut silent, 1_000);
    assert_eq!(
        silent.poll_timeout(),
        Some((at(2_500), "the request to open a session has timed out"))
    );
    assert_eq!(
        actions(&mut silent, 2_500),
        [LeaseAction::Open {
            after: SessionId(0)
        }]
    );
    silent.handle_opened(SessionId(5), at(1_000), at(2_510));
    assert_eq!(
        silent.session(),
        None,
        "the response to the first opening must be ignored while the second is in doubt"
    );
    silent.handle_opened(SessionId(6), at(2_500), at(2_520));
    assert_eq!(silent.session(), Some(SessionId(6)));
}

#[test]
fn session_acknowledged_too_late_is_not_used() {
    let mut lease = lease();
    let _ = actions(&mut lease, 1_000);
    lease.handle_opened(SessionId(7), at(1_000), at(2_500));
    assert_eq!(lease.session(), None);
    assert_eq!(
        actions(&mut lease, 2_500),
        [LeaseAction::Open {
            after: SessionId(7)
        }]
    );
}

#[test]
fn closed_lease_has_no_actions_and_allows_no_write() {
    let mut lease = held();
    assert_eq!(lease.close(), Some(SessionId(7)));
    assert!(!lease.may_write(at(1_100)));
    assert_eq!(
        (lease.poll_timeout(), actions(&mut lease, 60_000)),
        (None, vec![])
    );
    lease.handle_opened(SessionId(8), at(1_000), at(1_200));
    assert_eq!(lease.session(), None);
}

#[test]
fn pending_renewals_are_bounded() {
    let mut lease = held();
    let mut seq = 0;
    for ms in (1_300..200_000).step_by(300) {
        let _ = actions(&mut lease, ms);
        seq += 1;
        if seq % 4 == 0 {
            lease.handle_renewed(seq, at(ms + 10));
        }
        assert!(
            lease.held().is_some_and(|held| held.sent.len() <= 6),
            "at {ms}"
        );
    }
}

#[test]
fn renewals_are_aligned_across_nodes_and_never_delayed() {
    // The offsets between the boot clock and the wall clock of three nodes, in milliseconds.
    for offset in [0, 1_117, 50_289] {
        let mut lease = held();
        let mut before = 1_000;
        for _ in 0..20 {
            let (next, _) = lease.poll_timeout().expect("a renewal");
            let now = next.0.div_ceil(1_000_000);
            assert!(now > before && now <= before + 300, "{before}, then {now}");
            let [LeaseAction::Renew { seq, .. }] = actions(&mut lease, now)[..] else {
                panic!("a renewal was due")
            };
            lease.handle_renewed(seq, at(now));
            lease.align_next_renewal(
                at(now),
                Timestamp::from_millis(i64::try_from(now + offset).expect("small")),
            );
            before = now;
        }
        // 300 ms minus the 10 ms that a renewal may wait at the leader.
        assert_eq!(
            (before + offset) % 290,
            0,
            "renewals must be on the grid, regardless of the boot clock"
        );
    }
}

#[test]
fn slow_device_delays_the_opening_and_advances_go_safe() {
    let effects = EffectTimes {
        any: Duration::from_millis(800),
        going_safe: Duration::from_millis(500),
    };
    let mut new = lease();
    let mut held = held();
    new.handle_effects(effects);
    assert_eq!(
        (new.poll_timeout(), actions(&mut new, 799)),
        (Some((at(800), "open a session")), vec![])
    );
    assert_eq!(
        actions(&mut new, 800),
        [LeaseAction::Open {
            after: SessionId(0)
        }]
    );
    held.handle_effects(effects);
    // The lease ends at 2,500 ms, so writes to that device must end at 2,000 ms.
    assert_eq!(
        [1_799, 1_800].map(|ms| actions(&mut held, ms).contains(&LeaseAction::GoSafe)),
        [false, true]
    );
}

#[test]
fn no_renewal_or_opening_until_the_log_is_stored_and_applied() {
    for (stored, applied) in [(10, 30), (30, 9)] {
        let mut lease = held();
        lease.handle_committed(10);
        lease.handle_committed(20);
        lease.handle_progress(stored, applied);
        assert_eq!(actions(&mut lease, 1_300), []);
        assert_eq!(
            actions(&mut lease, 2_500),
            [LeaseAction::Fence {
                reason: "the lease ran out"
            }]
        );
        assert_eq!(
            (actions(&mut lease, 60_000), lease.poll_timeout()),
            (vec![], None)
        );
        lease.handle_progress(20, 20);
        assert_eq!(
            actions(&mut lease, 60_000),
            [LeaseAction::Open {
                after: SessionId(7)
            }]
        );
    }
}

#[test]
fn applying_may_lag_by_one_renewal() {
    let mut lease = held();
    lease.handle_committed(10);
    lease.handle_committed(20);
    lease.handle_progress(20, 10);
    assert_eq!(actions(&mut lease, 1_300), [renew(1)]);
}
