//! Tests that grants have their intended meaning on each device, and that the stored users, tokens
//! and secrets are bounded.

use labkeeper_machine::access::{
    AccessCommand, AccessOp, AuthenticatedCaller, Authentication, ENCRYPTED_LEN_MAX,
    ENDED_CREDENTIALS_MAX, RefusedRequest, SECRETS_MAX, SESSIONS_MAX, TOKENS_MAX, USERS_MAX,
    digest,
};
use labkeeper_machine::cluster::keys::KeyCommand;
use labkeeper_machine::{
    EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation, RequestOrigin,
};
use labkeeper_model::access::{
    AccessTarget, CredentialId, GRANTS_MAX, Grant, Permission, Role, allows,
};
use labkeeper_model::site::{DeviceSpec, SiteSpec};
use labkeeper_model::{CommandId, ErrorCode, Name, Scope, Timestamp};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::time::Duration;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

struct Lab {
    machine: Machine,
    now: Timestamp,
}

impl Lab {
    /// Creates a site with keys and the user ann.
    fn new() -> Self {
        let mut lab = Self {
            machine: Machine::new(),
            now: Timestamp(0),
        };
        let node = NodeInfo {
            name: name("a"),
            instance: [1; 16],
            grpc: "a:1".into(),
            http: "http://a:2".into(),
            reach: vec![],
            driver_digests: [].into(),
        };
        lab.apply(LogCommand::InitializeSite {
            site_id: [1; 16],
            node,
            level: FeatureLevel::NEWEST,
        })
        .expect("a site");
        lab.apply(LogCommand::Keys(KeyCommand::Secure {
            authority: [1; 32],
            actor: String::new(),
        }))
        .expect("keys");
        lab.as_root(add_user("ann", 1)).expect("a user");
        lab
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

    fn as_root(&mut self, op: AccessOp) -> Result<(), ErrorCode> {
        self.apply(root_request(op))
    }

    fn apply_after(&mut self, seconds: u64, command: AccessCommand) {
        self.now = self.now.saturating_add(Duration::from_secs(seconds));
        self.apply(LogCommand::Access(command))
            .expect("a node's report is accepted");
    }

    fn log_in(&mut self, token: &str) {
        let revision = self.machine.access().users["ann"].revision;
        self.apply_after(
            1,
            AccessCommand::Login {
                user: name("ann"),
                revision,
                digest: digest(token),
                from: String::new(),
            },
        );
    }

    fn auth_error(&self, token: &str) -> Option<ErrorCode> {
        self.machine
            .authenticate(&digest(token), self.now)
            .err()
            .map(|rejection| rejection.code)
    }
}

fn root_request(op: AccessOp) -> LogCommand {
    Operation::Access(op)
        .into_command(RequestOrigin::default())
        .with_caller(AuthenticatedCaller {
            authentication: Authentication::Local("root@a".into()),
            from: String::new(),
        })
}

fn add_user(name_text: &str, grants: usize) -> AccessOp {
    AccessOp::AddUser {
        name: name(name_text),
        grants: vec![Role::Viewer.into(); grants],
        password: Some("a hash".into()),
    }
}

#[test]
fn unused_join_codes_end_with_admin_role_but_survive_logout() {
    let id = CredentialId::from_digest(&digest("s"));
    let set_role = |role: Role| AccessOp::SetGrants {
        name: name("ann"),
        grants: vec![role.into()],
    };
    let logout = Operation::Access(AccessOp::Revoke { id })
        .into_command(RequestOrigin::default())
        .with_caller(AuthenticatedCaller {
            authentication: Authentication::Credential(id),
            from: String::new(),
        });
    for (role, command, remaining) in [
        (Role::Admin, logout, 1),
        (Role::Viewer, root_request(AccessOp::Revoke { id }), 1),
        (Role::Admin, root_request(AccessOp::Revoke { id }), 0),
        (Role::Admin, root_request(set_role(Role::Viewer)), 0),
        (
            Role::Admin,
            root_request(AccessOp::SetDisabled {
                name: name("ann"),
                disabled: true,
            }),
            0,
        ),
        (
            Role::Admin,
            root_request(AccessOp::RemoveUser { name: name("ann") }),
            0,
        ),
    ] {
        let mut lab = Lab::new();
        lab.as_root(set_role(role)).expect("a role");
        lab.log_in("s");
        lab.apply(LogCommand::Keys(KeyCommand::Invite {
            code: [1; 32],
            lifetime: Duration::from_secs(60),
            actor: "ann".into(),
        }))
        .expect("a code");
        lab.apply(command.clone())
            .expect("the operation is accepted");
        assert_eq!(lab.machine.keys().invites.len(), remaining, "{command:?}");
    }
}

#[test]
fn login_session_expires_after_twelve_hours_despite_activity() {
    let mut lab = Lab::new();
    lab.log_in("s");
    for _quarter in 0..48 {
        assert_eq!(lab.auth_error("s"), None);
        lab.apply_after(
            900,
            AccessCommand::ReportUsed {
                ids: vec![CredentialId::from_digest(&digest("s"))],
            },
        );
    }
    assert_eq!(lab.auth_error("s"), Some(ErrorCode::TokenEnded));
    assert!(
        lab.machine
            .authenticate(&digest("s"), Timestamp(0))
            .is_err(),
        "it must also be expired on a node whose clock is behind"
    );
}

#[test]
fn retry_with_different_salt_or_ciphertext_is_deduplicated() {
    let mut lab = Lab::new();
    let [first, second] = ["one salt", "another salt"].map(|salt| {
        let ops = [
            AccessOp::AddUser {
                name: name("bob"),
                grants: vec![],
                password: Some(salt.into()),
            },
            AccessOp::SetPassword {
                name: name("ann"),
                password: salt.into(),
            },
            AccessOp::SetSecret {
                name: name("pager"),
                encrypted: salt.into(),
            },
        ];
        for (id, op) in (1..).zip(ops) {
            assert_eq!(
                lab.apply(root_request(op).with_request_id(CommandId([id; 16]))),
                Ok(()),
                "operation {id} with {salt}"
            );
        }
        lab.machine.access().clone()
    });
    assert_eq!(first, second);
    assert_eq!(first.users["ann"].password.as_deref(), Some("one salt"));
    assert!(!format!("{:?}", lab.machine.dedup_table()).contains("salt"));
}

#[test]
fn digest_with_same_credential_id_does_not_authenticate() {
    let mut lab = Lab::new();
    lab.log_in("s");
    let mut same_id = digest("s");
    same_id[31] ^= 1;
    assert_eq!(
        lab.machine
            .authenticate(&same_id, lab.now)
            .map_err(|rejection| rejection.code),
        Err(ErrorCode::BadToken)
    );
}

#[test]
fn logins_evict_old_sessions_instead_of_being_refused() {
    let mut lab = Lab::new();
    let logins = ENDED_CREDENTIALS_MAX + 3 * SESSIONS_MAX;
    (0..logins).for_each(|n| lab.log_in(&n.to_string()));
    let valid = (0..logins).filter(|n| lab.auth_error(&n.to_string()).is_none());
    assert!(valid.eq(logins - SESSIONS_MAX..logins));
    assert_eq!(
        lab.machine.access().credentials.len(),
        ENDED_CREDENTIALS_MAX + 1 + SESSIONS_MAX,
        "the last login evicted one more session"
    );
    assert_eq!(lab.auth_error("0"), Some(ErrorCode::BadToken));
}

#[test]
fn users_tokens_grants_and_secrets_are_bounded() {
    let mut lab = Lab::new();
    let secret = |name_text: &str, len| AccessOp::SetSecret {
        name: name(name_text),
        encrypted: vec![0; len],
    };
    let lifetime = Duration::from_secs(60);
    let token = |text: &str| AccessOp::CreateToken {
        digest: digest(text),
        label: name(text),
        user: Some(name("ann")),
        grants: vec![],
        lifetime,
    };
    assert_eq!(
        lab.as_root(add_user("bob", GRANTS_MAX + 1)),
        Err(ErrorCode::BadGrant)
    );
    assert_eq!(
        lab.as_root(secret("long", ENCRYPTED_LEN_MAX + 1)),
        Err(ErrorCode::TooLarge)
    );
    let mut refused_at = |op: &dyn Fn(&str) -> AccessOp| {
        (0..2_000).find_map(|n| Some((n, lab.as_root(op(&format!("n{n}"))).err()?)))
    };
    assert_eq!(
        refused_at(&|name_text| add_user(name_text, GRANTS_MAX)),
        Some((USERS_MAX - 1, ErrorCode::TooLarge))
    );
    assert_eq!(
        refused_at(&|name_text| secret(name_text, ENCRYPTED_LEN_MAX)),
        Some((SECRETS_MAX, ErrorCode::TooLarge))
    );
    assert_eq!(refused_at(&token), Some((TOKENS_MAX, ErrorCode::TooLarge)));
    assert_eq!(
        lab.as_root(secret("n0", 1)),
        Ok(()),
        "replacing a secret needs no free slot"
    );
    lab.now = lab.now.saturating_add(lifetime);
    assert_eq!(
        lab.as_root(token("later")),
        Ok(()),
        "expired tokens do not count towards the limit"
    );
}

#[test]
fn day_of_failed_logins_does_not_evict_audit_entries() {
    let mut lab = Lab::new();
    let long = || "x".repeat(300);
    let failed_login = RefusedRequest {
        actor: long(),
        auth_method: String::new(),
        from: long(),
        call: long(),
        code: ErrorCode::LoginFailed,
        count: u64::MAX,
    };
    (0..27 * 3_600 / 5)
        .for_each(|_| lab.apply_after(5, AccessCommand::ReportRefused(failed_login.clone())));
    assert_eq!(
        lab.machine.audit().next().map(|entry| entry.number),
        Some(1)
    );
    assert!(lab.machine.audit().all(|entry| {
        [&entry.actor, &entry.from, &entry.target]
            .iter()
            .all(|text| text.len() < 200)
    }));
}

#[test]
fn invalid_grant_error_suggests_valid_forms() {
    let cases = [
        ("", "viewer, operator"),
        ("Operator", "viewer, operator"),
        ("operator@cryo", "segment/NAME"),
        ("operator@", "segment/NAME"),
    ];
    let site_wide =
        ["viewer@segment/cryo", "view@device/d", "admin@group/g"].map(|text| (text, "whole site"));
    for (text, hint) in cases.into_iter().chain(site_wide) {
        assert!(
            Grant::parse(text).is_err_and(|error| error.contains(hint)),
            "{text}"
        );
    }
    assert_eq!(Grant::parse("admin@site"), Ok(Role::Admin.into()));
}

/// Returns a site with the segments s1 (d1, d2) and s2 (d3), and a group g of d2 and d3.
fn site() -> SiteSpec {
    let device = |(device, segment)| {
        (
            name(device),
            DeviceSpec {
                segment: name(segment),
                ..DeviceSpec::default()
            },
        )
    };
    let devices = [("d1", "s1"), ("d2", "s1"), ("d3", "s2")]
        .map(device)
        .into();
    SiteSpec {
        devices,
        groups: [(name("g"), vec![name("d2"), name("d3")])].into(),
        ..SiteSpec::default()
    }
}

const GRANT_PATTERN: &str = "viewer|view|admin|(operator|engineer|acknowledge|operate|configure)(|@segment/s[12]|@device/d[1-3]|@group/g)";

fn grant() -> impl Strategy<Value = Grant> {
    GRANT_PATTERN.prop_map(|text| Grant::parse(&text).expect("a grant"))
}

fn on_device(device: &str) -> AccessTarget {
    AccessTarget::Scope(Scope::Device(name(device)))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn grants_and_ids_round_trip_and_reject_malformed_text(text in GRANT_PATTERN, junk in "[ @/+\u{e4}].{0,8}", id: u64) {
        prop_assert_eq!(Grant::parse(&text).map(|grant| grant.to_string()), Ok(text.clone()));
        prop_assert!(Grant::parse(&(text + &junk)).is_err());
        let written = CredentialId(id).to_string();
        prop_assert_eq!(CredentialId::parse(&written), Some(CredentialId(id)));
        prop_assert_eq!(CredentialId::parse(&(junk + &written[1..])), None);
    }

    #[test]
    fn permission_on_a_scope_equals_permission_on_all_its_devices(grants in vec(grant(), 0..4)) {
        for permission in Permission::ALL {
            let has = |target: &AccessTarget| allows(&grants, permission, target, &site());
            prop_assert_eq!(has(&AccessTarget::Scope(Scope::Group(name("g")))), has(&on_device("d2")) && has(&on_device("d3")));
            prop_assert_eq!(has(&AccessTarget::Anywhere), ["d1", "d2", "d3"].map(on_device).iter().any(has));
            prop_assert_eq!(has(&AccessTarget::Scope(Scope::Segment(name("empty")))), has(&AccessTarget::Site));
        }
    }

    #[test]
    fn restricted_grant_is_intersection_of_token_and_user_grants(token in grant(), user in vec(grant(), 0..4)) {
        let restricted = token.restrict_to(&user, &site());
        for (permission, target) in Permission::ALL.into_iter().flat_map(|permission| {
            [AccessTarget::Site, on_device("d1"), on_device("d2"), on_device("d3")].map(|target| (permission, target))
        }) {
            let permits = |grants: &[Grant]| allows(grants, permission, &target, &site());
            prop_assert_eq!(permits(&restricted), permits(std::slice::from_ref(&token)) && permits(&user), "{} on {}", permission, target);
        }
    }
}
