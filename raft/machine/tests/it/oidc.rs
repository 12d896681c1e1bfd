//! Tests the users of an OpenID Connect provider: their identity, their grants, their limit, and
//! the logins that they approve.

use labkeeper_machine::access::{
    AccessCommand, AccessOp, AuthenticatedCaller, Authentication, GroupSource, OIDC_GROUPS_MAX,
    OIDC_USERS_MAX, OidcAccount, OidcLogin, OidcProvider, digest,
};
use labkeeper_machine::cluster::keys::KeyCommand;
use labkeeper_machine::{
    EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation, RequestOrigin,
};
use labkeeper_model::access::{CredentialId, Grant, Role};
use labkeeper_model::{ErrorCode, Name, Timestamp};
use std::sync::Arc;
use std::time::Duration;

const ISSUER: &str = "https://id.test";
const DAY: Duration = Duration::from_secs(86_400);

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn set_provider(issuer: &str) -> AccessOp {
    set_provider_with(issuer, |_| {})
}

fn move_provider(former: &str, issuer: &str) -> AccessOp {
    set_provider_with(issuer, |provider| provider.moved_from = Some(former.into()))
}

fn set_provider_with(issuer: &str, change: impl FnOnce(&mut OidcProvider)) -> AccessOp {
    let [issuer, client_id, label, scopes, name_claim, groups_claim] =
        [issuer, "lab", "id", "openid", "name", "groups"].map(str::to_owned);
    let encrypted_secret = vec![7; 40];
    let token_lifetime_max = 30 * DAY;
    let mut provider = OidcProvider {
        issuer,
        client_id,
        encrypted_secret,
        label,
        scopes,
        name_claim,
        groups_claim,
        token_lifetime_max,
        moved_from: None,
    };
    change(&mut provider);

    AccessOp::SetOidcProvider {
        provider: Some(Arc::new(provider)),
    }
}

fn set_group(group: &str, roles: &[Role]) -> AccessOp {
    AccessOp::SetOidcGroup {
        group: group.into(),
        grants: roles.iter().map(|role| Grant::from(*role)).collect(),
    }
}

fn create_token(token: &str, user: &str, lifetime: Duration) -> AccessOp {
    AccessOp::CreateToken {
        digest: digest(token),
        label: name(token),
        user: Some(name(user)),
        grants: vec![],
        lifetime,
    }
}

struct Lab {
    machine: Machine,
    now: Timestamp,
}

impl Lab {
    /// Creates a site with the local admin ann, a provider, and a group for each role.
    fn new() -> Self {
        let mut lab = Self {
            machine: Machine::new(),
            now: Timestamp(0),
        };
        let grpc = "a:1".into();
        let http = "http://a:2".into();
        let node = NodeInfo {
            name: name("a"),
            instance: [1; 16],
            grpc,
            http,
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
        let ann = AccessOp::AddUser {
            name: name("ann"),
            grants: vec![Role::Admin.into()],
            password: Some("a hash".into()),
        };
        for op in [ann, set_provider(ISSUER)]
            .into_iter()
            .chain(Role::ALL.map(|role| set_group(&format!("{role}s"), &[role])))
        {
            lab.run("root", op).expect("the setup");
        }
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

    fn run(&mut self, token: &str, op: AccessOp) -> Result<(), ErrorCode> {
        let credential = Authentication::Credential(CredentialId::from_digest(&digest(token)));
        let authentication = if token == "root" {
            Authentication::Local("root@a".into())
        } else {
            credential
        };
        let caller = AuthenticatedCaller {
            authentication,
            from: String::new(),
        };
        self.apply(
            Operation::Access(op)
                .into_command(RequestOrigin::default())
                .with_caller(caller),
        )
    }

    fn log_in(
        &mut self,
        token: &str,
        subject: &str,
        user: &str,
        groups: &[&str],
    ) -> Result<(), ErrorCode> {
        let account = OidcAccount {
            subject: subject.into(),
            groups: groups.iter().map(|group| (*group).to_owned()).collect(),
            group_source: Some(GroupSource::IdToken),
        };
        let login = OidcLogin {
            issuer: ISSUER.into(),
            account,
            name: name(user),
            digest: digest(token),
            from: String::new(),
        };
        self.apply(LogCommand::Access(AccessCommand::OidcLogin(Box::new(
            login,
        ))))
    }

    fn log_in_by_code(&mut self, token: &str, code: &str) -> Result<(), ErrorCode> {
        self.apply(LogCommand::Access(AccessCommand::ApprovedLogin {
            code: code.into(),
            digest: digest(token),
            from: String::new(),
        }))
    }

    fn wait_minutes(&mut self, minutes: u64) {
        self.now = self.now.saturating_add(Duration::from_secs(60 * minutes));
    }

    /// Returns the name and the grants of a token, or why it is refused.
    fn who(&self, token: &str) -> String {
        match self
            .machine
            .authenticate(&digest(token), self.now)
            .and_then(|credential| self.machine.identify(&credential, self.now))
        {
            Ok(identity) => identity
                .grants()
                .iter()
                .fold(identity.name.clone(), |text, grant| {
                    format!("{text} {grant}")
                }),
            Err(rejection) => rejection.code.name().to_owned(),
        }
    }
}

#[test]
fn user_is_identified_by_issuer_and_subject_and_never_by_name() {
    let mut lab = Lab::new();
    for (token, subject, wanted, expected) in [
        ("a", "1", "ann", "ann-2 viewer"),
        ("b", "2", "Ann", "Ann-3 viewer"),
        ("c", "1", "renamed", "ann-2 viewer"),
        ("d", "3", "labkeeper", "labkeeper-2 viewer"),
    ] {
        assert_eq!(lab.log_in(token, subject, wanted, &["viewers"]), Ok(()));
        assert_eq!(lab.who(token), expected);
    }
    lab.run("root", set_provider("https://other.test"))
        .expect("another issuer");
    assert_eq!(
        (
            lab.who("a").as_str(),
            lab.machine.oidc_user("https://other.test", "1")
        ),
        ("token_ended", None)
    );
    assert_eq!(
        lab.log_in("e", "1", "ann", &["viewers"]),
        Err(ErrorCode::OidcLoginRefused)
    );
}

#[test]
fn sessions_and_tokens_follow_the_groups_and_their_grants() {
    let mut lab = Lab::new();
    lab.log_in("session", "1", "bob", &["viewers", "operators", "choir"])
        .expect("a login");
    lab.run("session", create_token("script", "bob", DAY))
        .expect("a token");
    assert_eq!(lab.who("script"), "bob viewer operator");
    lab.run("root", set_group("operators", &[]))
        .expect("a removed group");
    assert_eq!(
        [lab.who("session"), lab.who("script")],
        ["bob viewer", "bob viewer"]
    );
    lab.log_in("again", "1", "bob", &["choir"])
        .expect("the loss of the groups is stored");
    assert_eq!(
        [lab.who("again"), lab.who("session"), lab.who("script")],
        ["bad_token", "bob", "bob"]
    );
    lab.log_in("guest", "2", "cy", &["choir"])
        .expect("nothing to store");
    assert_eq!(
        (lab.who("guest").as_str(), lab.machine.access().users.len()),
        ("bad_token", 2)
    );
    lab.run("root", AccessOp::SetOidcProvider { provider: None })
        .expect("no provider");
    assert_eq!(
        (
            lab.who("script").as_str(),
            lab.machine.access().oidc_groups.len()
        ),
        ("token_ended", 0)
    );
}

#[test]
fn only_admins_change_the_settings_and_a_local_admin_stays() {
    let mut lab = Lab::new();
    lab.log_in("engineer", "1", "bob", &["engineers"])
        .expect("a login");
    lab.log_in("admin", "2", "cy", &["admins"])
        .expect("a login");
    for op in [set_group("engineers", &[Role::Admin]), set_provider(ISSUER)] {
        assert_eq!(
            [lab.run("engineer", op.clone()), lab.run("admin", op)],
            [Err(ErrorCode::Forbidden), Ok(())]
        );
        lab.run("root", set_group("engineers", &[Role::Engineer]))
            .expect("the first grant");
    }
    assert_eq!(
        lab.run("admin", AccessOp::RemoveUser { name: name("ann") }),
        Err(ErrorCode::LastAdmin)
    );
    let results: Vec<_> = (4..=OIDC_GROUPS_MAX)
        .map(|number| lab.run("admin", set_group(&number.to_string(), &[Role::Viewer])))
        .collect();
    assert_eq!(
        results[results.len() - 2..],
        [Ok(()), Err(ErrorCode::TooLarge)]
    );
}

#[test]
fn user_gets_nothing_that_outlasts_the_account() {
    let mut lab = Lab::new();
    lab.log_in("session", "1", "bob", &["operators"])
        .expect("a login");
    assert_eq!(
        lab.run(
            "session",
            AccessOp::SetPassword {
                name: name("bob"),
                password: "a hash".into()
            }
        ),
        Err(ErrorCode::BadRequest)
    );
    assert_eq!(
        lab.run(
            "root",
            AccessOp::SetGrants {
                name: name("bob"),
                grants: vec![Role::Admin.into()]
            }
        ),
        Err(ErrorCode::BadRequest)
    );
    assert_eq!(
        lab.run("session", create_token("long", "bob", 31 * DAY)),
        Err(ErrorCode::BadTokenTime)
    );
    assert_eq!(
        lab.run("session", create_token("short", "bob", 30 * DAY)),
        Ok(())
    );
    assert_eq!(
        lab.run("short", create_token("next", "bob", DAY)),
        Err(ErrorCode::Forbidden)
    );
    assert_eq!(
        lab.run("root", create_token("local", "ann", 300 * DAY)),
        Ok(())
    );
    lab.run(
        "root",
        AccessOp::SetDisabled {
            name: name("bob"),
            disabled: true,
        },
    )
    .expect("a disabled user");
    assert_eq!(
        (
            lab.log_in("again", "1", "other", &["admins"]),
            lab.who("short").as_str()
        ),
        (Err(ErrorCode::Forbidden), "token_ended")
    );
}

#[test]
fn new_user_replaces_the_longest_absent_one_without_a_credential() {
    let mut lab = Lab::new();
    for number in 1..OIDC_USERS_MAX {
        let user = format!("u{number}");
        lab.log_in(&user, &user, &user, &["viewers"])
            .expect("a login");
    }
    assert_eq!(
        lab.log_in("new", "new", "new", &["viewers"]),
        Err(ErrorCode::TooLarge),
        "all users have a session"
    );
    lab.run(
        "root",
        AccessOp::AddUser {
            name: name("local"),
            grants: vec![],
            password: None,
        },
    )
    .expect("room for a local user");
    lab.run(
        "root",
        AccessOp::SetDisabled {
            name: name("u1"),
            disabled: true,
        },
    )
    .expect("a disabled user");
    lab.run("u2", create_token("script", "u2", DAY))
        .expect("a token");
    lab.log_in("again", "u3", "u3", &["viewers"])
        .expect("a known user needs no room");
    lab.wait_minutes(60);
    assert_eq!(lab.log_in("new", "new", "new", &["viewers"]), Ok(()));
    assert_eq!(
        ["u1", "u2", "u3", "u4", "u5"].map(|user| lab.machine.access().users.contains_key(user)),
        [true, true, true, false, true]
    );
}

#[test]
fn approval_works_once_and_only_soon_after_the_login() {
    let approve = |code: &str| AccessOp::ApproveLogin { code: code.into() };
    let mut lab = Lab::new();
    lab.log_in("browser", "1", "bob", &["operators"])
        .expect("a login");
    lab.run("browser", create_token("script", "bob", DAY))
        .expect("a token");
    assert_eq!(
        [
            lab.run("script", approve("A")),
            lab.log_in_by_code("cli", "A")
        ],
        [Err(ErrorCode::OidcLoginRefused); 2]
    );
    lab.wait_minutes(4);
    lab.run("browser", approve("A")).expect("an approval");
    let logins = [
        lab.log_in_by_code("cli", "A"),
        lab.log_in_by_code("cli", "A"),
        lab.log_in_by_code("other", "A"),
    ];
    assert_eq!(
        (logins, lab.who("cli").as_str()),
        (
            [Ok(()), Ok(()), Err(ErrorCode::OidcLoginRefused)],
            "bob operator"
        )
    );
    lab.run("browser", approve("B")).expect("an approval");
    lab.wait_minutes(2);
    assert_eq!(
        lab.log_in_by_code("late", "B"),
        Err(ErrorCode::OidcLoginRefused)
    );
    assert_eq!(
        lab.run("cli", approve("C")),
        Err(ErrorCode::OidcLoginRefused),
        "the program's session is as old as the browser's"
    );
}

#[test]
fn users_move_to_a_new_issuer_with_their_credentials_and_stay_disabled() {
    const NEW: &str = "https://new.test";
    let mut lab = Lab::new();
    lab.log_in("bea", "1", "bea", &["operators"])
        .expect("a login");
    lab.log_in("cy", "2", "cy", &["operators"])
        .expect("a login");
    let disable = AccessOp::SetDisabled {
        name: name("bea"),
        disabled: true,
    };
    lab.run("root", disable).expect("a disabled user");

    lab.run("root", move_provider(ISSUER, NEW)).expect("a move");
    assert_eq!(lab.who("cy"), "cy operator");
    assert_eq!(lab.machine.oidc_user(NEW, "1"), Some(&name("bea")));
    assert!(lab.machine.access().users["bea"].disabled);

    lab.run("root", set_provider(ISSUER))
        .expect("another provider");
    lab.log_in("second", "2", "cy", &["viewers"])
        .expect("a new user");
    assert_eq!(
        lab.run("root", move_provider(NEW, ISSUER)),
        Err(ErrorCode::PersonExists)
    );
    assert_eq!(
        lab.machine.oidc_user(ISSUER, "1"),
        None,
        "no user has moved"
    );
}

#[test]
fn source_of_the_groups_is_forgotten_when_their_claim_changes() {
    let source = |lab: &Lab| {
        let account = lab.machine.access().users["bea"].oidc.as_ref();
        account.expect("an account").group_source
    };
    let mut lab = Lab::new();
    lab.log_in("bea", "1", "bea", &["operators"])
        .expect("a login");

    let new_label = set_provider_with(ISSUER, |provider| provider.label = "Physics".into());
    lab.run("root", new_label).expect("new settings");
    assert_eq!(source(&lab), Some(GroupSource::IdToken));

    let new_claim = set_provider_with(ISSUER, |provider| provider.groups_claim = "roles".into());
    lab.run("root", new_claim).expect("new settings");
    assert_eq!(source(&lab), None);
}
