//! Golden-file tests for OpenID Connect: its commands, and its provider, groups, users and
//! approvals in a snapshot.

use crate::file;
use labkeeper_machine::access::{
    AccessCommand, AccessOp, AccessState, Credential, OidcAccount, OidcLogin, OidcProvider, User,
};
use labkeeper_machine::{Dump, FeatureLevel, LogCommand, Operation, RequestOrigin};
use labkeeper_model::access::Grant;
use labkeeper_model::{Name, Timestamp};
use labkeeper_raft::codec::{command, snapshot};
use std::sync::Arc;
use std::time::Duration;

const ISSUER: &str = "https://id.test";
const GROUP: &str = "/lab/cryo";
const CODE: &str = "23456789ABCD";

fn provider() -> Arc<OidcProvider> {
    let texts = [ISSUER, "lab", "Physics", "openid profile", "upn", "roles"];
    let [issuer, client_id, label, scopes, name_claim, groups_claim] = texts.map(str::to_owned);
    let (encrypted_secret, token_lifetime_max) = (vec![1, 2, 3], Duration::from_secs(86_400));
    Arc::new(OidcProvider {
        issuer,
        client_id,
        encrypted_secret,
        label,
        scopes,
        name_claim,
        groups_claim,
        token_lifetime_max,
        moved_from: None,
    })
}

fn grants() -> Vec<Grant> {
    ["viewer", "operator@segment/cryo"]
        .map(|text| Grant::parse(text).expect("a grant"))
        .to_vec()
}

fn account() -> OidcAccount {
    OidcAccount {
        subject: "7".into(),
        groups: vec![GROUP.into()],
        group_source: None,
    }
}

fn ann() -> Name {
    Name::new("ann").expect("a name")
}

#[test]
fn commands_match_golden_bytes() {
    let request = |op| Operation::Access(op).into_command(RequestOrigin::new("ann", "why"));
    let login = OidcLogin {
        issuer: ISSUER.into(),
        account: account(),
        name: ann(),
        digest: [1; 32],
        from: "10.0.0.7".into(),
    };
    let approved = AccessCommand::ApprovedLogin {
        code: CODE.into(),
        digest: [2; 32],
        from: "10.0.0.8".into(),
    };
    let commands = [
        (
            "set-provider",
            request(AccessOp::SetOidcProvider {
                provider: Some(provider()),
            }),
        ),
        (
            "remove-provider",
            request(AccessOp::SetOidcProvider { provider: None }),
        ),
        (
            "set-group",
            request(AccessOp::SetOidcGroup {
                group: GROUP.into(),
                grants: grants(),
            }),
        ),
        (
            "approve",
            request(AccessOp::ApproveLogin { code: CODE.into() }),
        ),
        (
            "login",
            LogCommand::Access(AccessCommand::OidcLogin(Box::new(login))),
        ),
        ("approved-login", LogCommand::Access(approved)),
    ];
    for (name, sent) in commands {
        let decode = |bytes: Vec<u8>| command::decode(&bytes).expect("a command");
        file::check(
            &format!("command-oidc-{name}.v7"),
            &sent,
            |sent| command::encode(sent).to_vec(),
            decode,
        );
    }
}

#[test]
fn snapshot_contains_the_provider_and_its_users() {
    let (source, oidc) = (ISSUER.to_owned(), Some(account()));
    let user = User {
        grants: grants(),
        password: None,
        revision: 2,
        disabled: false,
        source,
        created: Timestamp(1),
        oidc,
    };
    let session = Credential {
        digest: [1; 32],
        user: Some(ann()),
        approved_code: Some(CODE.into()),
        ..Credential::default()
    };
    let access = AccessState {
        users: [(ann(), Arc::new(user))].into(),
        credentials: [(session.id(), Arc::new(session))].into(),
        oidc_provider: Some(provider()),
        oidc_groups: [(GROUP.into(), grants())].into(),
        ..AccessState::default()
    };
    let dump = Dump {
        feature_level: FeatureLevel::Four,
        access,
        ..Dump::default()
    };
    let fresh = snapshot::encode(&dump).to_vec();
    for bytes in [file::golden("snapshot-oidc.v7", || fresh.clone()), fresh] {
        assert_eq!(
            snapshot::decode(&bytes).expect("a snapshot").access,
            dump.access
        );
    }
}
