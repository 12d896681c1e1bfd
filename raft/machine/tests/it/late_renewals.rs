//! Renewals that have waited for a stalled disk do not shorten the recorded outage.

use labkeeper_machine::{
    EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation, RequestOrigin,
};
use labkeeper_model::site::{SegmentSpec, SiteSpec};
use labkeeper_model::{LeaseTerms, Name, NodeId, SessionId, Timestamp};

/// Renews a session at these times and opens the next one. Returns when the recorded outage began.
/// All times are in milliseconds.
fn outage_start(level: FeatureLevel, renewals: &[i64]) -> i64 {
    let name = |text: &str| Name::new(text).expect("a name");
    let node = NodeInfo {
        name: name("a"),
        instance: [1; 16],
        grpc: "a:7600".into(),
        http: "http://a:7680".into(),
        reach: vec!["*".into()],
        driver_digests: [].into(),
    };
    let site = SiteSpec {
        name: "test".into(),
        segments: [(name("cryo"), SegmentSpec::default())].into(),
        ..SiteSpec::default()
    };
    let open = |after| LogCommand::OpenSession {
        node: NodeId(1),
        after: SessionId(after),
        terms: LeaseTerms::default(),
    };
    let mut machine = Machine::new();
    let mut apply = |ms, command| {
        let stamp = EntryStamp {
            index: machine.applied() + 1,
            time: Timestamp::from_millis(ms),
            term: 1,
        };
        machine
            .apply(stamp, command)
            .reply
            .expect("the command is accepted");
    };
    apply(
        1,
        LogCommand::InitializeSite {
            site_id: [1; 16],
            node,
            level,
        },
    );
    apply(1, open(0));
    apply(
        1,
        Operation::ApplySite {
            site,
            expected_version: None,
        }
        .into_command(RequestOrigin::new("ann", "a test")),
    );
    for (seq, ms) in (1..).zip(renewals) {
        apply(
            *ms,
            LogCommand::RenewSession {
                node: NodeId(1),
                session: SessionId(1),
                seq,
            },
        );
    }
    apply(3_500, open(1));
    let takeover = machine
        .takeovers_without_control("cryo")
        .next()
        .expect("a takeover");
    takeover.began().as_millis()
}

#[test]
fn outage_starts_at_the_last_renewal_that_extended_the_lease() {
    assert_eq!(
        outage_start(FeatureLevel::Four, &[300, 2_900, 2_900, 2_904]),
        300
    );
    assert_eq!(
        outage_start(FeatureLevel::Four, &[300, 2_900, 3_200]),
        3_200,
        "the session stayed in use"
    );
    assert_eq!(
        outage_start(FeatureLevel::Three, &[300, 2_900, 2_904]),
        2_904,
        "older versions must compute the same state"
    );
}
