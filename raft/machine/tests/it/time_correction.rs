//! Tests corrections of the site's time: their effect on tokens and deadlines, and the permission
//! that they require.

use labkeeper_machine::access::{
    AccessCommand, AccessOp, AuthenticatedCaller, Authentication, digest,
};
use labkeeper_machine::alarms::AlarmCommand;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::cluster::keys::KeyCommand;
use labkeeper_machine::{
    AlarmOp, ControlOp, EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation,
    RequestOrigin,
};
use labkeeper_model::access::{CredentialId, Role};
use labkeeper_model::site::{SegmentSpec, SiteSpec};
use labkeeper_model::{AlarmId, ErrorCode, LeaseTerms, Name, NodeId, Scope, SessionId, Timestamp};
use std::time::Duration;

const DAY: Duration = Duration::from_secs(86_400);
const MINUTE: Duration = Duration::from_secs(60);
const TODAY: Timestamp = Timestamp::from_millis(1_772_366_400_000);

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

struct Site {
    machine: Machine,
    now: Timestamp,
}

impl Site {
    /// A site with authentication, one node, one segment and the operator ann.
    fn new(level: FeatureLevel) -> Self {
        let mut site = Self {
            machine: Machine::new(),
            now: TODAY,
        };
        let grpc = "a:1".into();
        let http = "http://a:2".into();
        let reach = vec!["*".into()];
        let node = NodeInfo {
            name: name("a"),
            instance: [1; 16],
            grpc,
            http,
            reach,
            driver_digests: [].into(),
        };
        site.apply(LogCommand::InitializeSite {
            site_id: [1; 16],
            node,
            level,
        })
        .expect("a site");
        site.apply(LogCommand::Keys(KeyCommand::Secure {
            authority: [1; 32],
            actor: String::new(),
        }))
        .expect("keys");
        site.apply(LogCommand::OpenSession {
            node: NodeId(1),
            after: SessionId(0),
            terms: LeaseTerms::default(),
        })
        .expect("a session");
        let spec = SiteSpec {
            name: "Lab".into(),
            segments: [(name("cryo"), SegmentSpec::default())].into(),
            ..SiteSpec::default()
        };
        site.as_root(Operation::ApplySite {
            site: spec,
            expected_version: None,
        });
        site.as_root(Operation::Access(AccessOp::AddUser {
            name: name("ann"),
            grants: vec![Role::Operator.into()],
            password: Some("x".into()),
        }));
        site.as_root(Operation::Access(AccessOp::EnableAuth));
        site
    }

    fn apply(&mut self, command: LogCommand) -> Result<(), ErrorCode> {
        let at = EntryStamp {
            index: self.machine.applied() + 1,
            time: self.now,
            term: 1,
        };
        self.machine
            .apply(at, command)
            .reply
            .map(drop)
            .map_err(|rejection| rejection.code)
    }

    fn submit_as(
        &mut self,
        authentication: Authentication,
        op: Operation,
    ) -> Result<(), ErrorCode> {
        self.apply(
            op.into_command(RequestOrigin::new("", "a test").with_client("test"))
                .with_caller(AuthenticatedCaller {
                    authentication,
                    from: String::new(),
                }),
        )
    }

    fn as_root(&mut self, op: Operation) {
        self.submit_as(Authentication::Local("root@a".into()), op)
            .expect("root is authorized");
    }

    fn create_token(&mut self, label: &str, user: Option<&str>, lifetime: Duration) {
        let digest = digest(label);
        let grants = vec![Role::Operator.into()];
        self.as_root(Operation::Access(AccessOp::CreateToken {
            digest,
            label: name(label),
            user: user.map(name),
            grants,
            lifetime,
        }));
    }

    fn correct(&mut self, to: Timestamp) {
        let takeover = self
            .machine
            .takeover_epoch("cryo")
            .expect("the first grant");
        self.as_root(Operation::CorrectTime {
            to,
            corrections: self.machine.time_corrections(),
        });
        self.now = to;
        assert_eq!(
            (self.machine.time(), self.machine.violations()),
            (to, vec![])
        );
        assert_eq!(
            self.machine.takeover_epoch("cryo"),
            Some(takeover),
            "a correction is no takeover"
        );
    }

    fn is_valid(&self, token: &str, after: Duration) -> bool {
        self.machine
            .authenticate(&digest(token), self.now.saturating_add(after))
            .is_ok()
    }
}

#[test]
fn only_tokens_that_the_wrong_time_expired_are_valid_again() {
    let mut site = Site::new(FeatureLevel::Three);
    site.create_token("short", None, MINUTE);
    site.create_token("good", None, 90 * DAY);
    site.create_token("revoked", None, 90 * DAY);
    site.create_token("anns", Some("ann"), 90 * DAY);
    let revision = site.machine.access().users["ann"].revision;
    let login = AccessCommand::Login {
        user: name("ann"),
        revision,
        digest: digest("login"),
        from: String::new(),
    };
    site.apply(LogCommand::Access(login)).expect("a login");
    site.now = TODAY.saturating_add(400 * DAY);
    site.create_token("late", None, DAY);
    assert!(!site.is_valid("good", Duration::ZERO));
    site.as_root(Operation::Access(AccessOp::Revoke {
        id: CredentialId::from_digest(&digest("revoked")),
    }));
    for disabled in [true, false] {
        site.as_root(Operation::Access(AccessOp::SetDisabled {
            name: name("ann"),
            disabled,
        }));
    }
    site.correct(TODAY.saturating_add(2 * MINUTE));
    let valid: Vec<_> = ["short", "good", "revoked", "anns", "login", "late"]
        .into_iter()
        .filter(|token| site.is_valid(token, Duration::ZERO))
        .collect();
    assert_eq!(valid, ["good", "late"]);
    assert!(
        site.is_valid("good", 89 * DAY) && !site.is_valid("good", 90 * DAY),
        "it ends on its original date"
    );
    assert!(!site.is_valid("late", DAY), "it does not gain 400 days");
    let audited = |action: &str, detail: &str| {
        site.machine
            .audit()
            .filter(|entry| entry.action == action && entry.detail.starts_with(detail))
            .count()
    };
    assert_eq!(
        (
            audited("time", "set back by 34559880 s"),
            audited("token", "valid again")
        ),
        (1, 1)
    );
}

#[test]
fn deadlines_keep_their_remaining_time_and_owners_get_a_new_epoch() {
    let mut site = Site::new(FeatureLevel::Three);
    site.now = TODAY.saturating_add(400 * DAY);
    let alarm = AlarmId::parse("system/disk/a").expect("an alarm");
    site.apply(LogCommand::Alarm(AlarmCommand::ReportSystem {
        node: NodeId(1),
        session: SessionId(1),
        reports: vec![SystemReport::new(alarm.clone(), true, "full".into())],
    }))
    .expect("raised");
    site.as_root(Operation::Alarm(
        alarm.clone(),
        AlarmOp::Shelve {
            until: Some(site.now.saturating_add(2 * MINUTE)),
        },
    ));
    site.as_root(Operation::Control(
        Scope::Segment(name("cryo")),
        ControlOp::Take { duration: MINUTE },
    ));
    let before = site.machine.ownership("cryo");
    site.correct(TODAY);
    assert_eq!(
        site.machine.next_timer(),
        Some(TODAY.saturating_add(MINUTE))
    );
    assert_eq!(
        site.machine.alarm(&alarm).and_then(|alarm| alarm.due),
        Some(TODAY.saturating_add(2 * MINUTE))
    );
    let after = site.machine.ownership("cryo");
    assert_eq!(
        (after.owner, after.epoch),
        (before.owner, before.epoch.next())
    );
    assert_eq!(Machine::restore(site.machine.dump()).time_corrections(), 1);
}

#[test]
fn correction_needs_admin_and_level_3_and_is_idempotent() {
    let correction = Operation::CorrectTime {
        to: TODAY.saturating_add(DAY),
        corrections: 0,
    };
    assert_eq!(
        Site::new(FeatureLevel::Two)
            .submit_as(Authentication::Local("root@a".into()), correction.clone()),
        Err(ErrorCode::LevelNeeded)
    );
    let mut site = Site::new(FeatureLevel::Three);
    site.create_token("operator", None, DAY);
    assert_eq!(
        site.submit_as(
            Authentication::Credential(CredentialId::from_digest(&digest("operator"))),
            correction.clone()
        ),
        Err(ErrorCode::Forbidden)
    );
    site.as_root(correction.clone());
    assert_eq!(
        site.machine.no_quorum_since(site.machine.time()),
        None,
        "the skipped day is not a loss of quorum"
    );
    site.now = TODAY.saturating_add(2 * DAY);
    site.as_root(correction);
    assert_eq!(
        (site.machine.time(), site.machine.time_corrections()),
        (site.now, 1)
    );
}

#[test]
fn timers_keep_their_remaining_time_in_both_directions() {
    let mut site = Site::new(FeatureLevel::Four);
    site.create_token("short", None, DAY);
    site.as_root(Operation::Control(
        Scope::Segment(name("cryo")),
        ControlOp::Take {
            duration: 3 * MINUTE,
        },
    ));
    let epoch = site.machine.ownership("cryo").epoch;
    site.now = TODAY.saturating_add(MINUTE);
    let check_timers = |site: &Site| {
        assert_eq!(
            site.machine.next_timer(),
            Some(site.now.saturating_add(2 * MINUTE))
        );
        let opened = site.machine.session(NodeId(1)).expect("a session").opened;
        assert_eq!(
            site.now.saturating_since(opened),
            MINUTE,
            "the failback delay counts from the start of the session"
        );
    };
    site.correct(TODAY.saturating_add(3 * DAY));
    check_timers(&site);
    assert_eq!(
        site.machine.ownership("cryo").epoch,
        epoch,
        "a forward correction interrupts no device"
    );
    assert!(
        !site.is_valid("short", Duration::ZERO),
        "a token ends on its date"
    );
    site.correct(TODAY.saturating_add(2 * DAY));
    check_timers(&site);
}
