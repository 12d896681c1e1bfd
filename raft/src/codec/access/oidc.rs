//! Encodes and decodes the records of the OpenID Connect provider, its groups and its logins.

use super::{digest, grants_from_wire, grants_to_wire};
use labkeeper_machine::access::{GroupSource, OidcAccount, OidcLogin, OidcProvider};
use labkeeper_model::access::Grant;
use labkeeper_proto::convert::{ConvertError, name, required};
use labkeeper_proto::v1;
use std::sync::Arc;
use std::time::Duration;

pub(super) fn provider_to_wire(provider: &OidcProvider) -> v1::OidcProviderRecord {
    let OidcProvider {
        issuer,
        client_id,
        encrypted_secret,
        label,
        scopes,
        name_claim,
        groups_claim,
        token_lifetime_max,
        moved_from,
    } = provider.clone();
    let token_lifetime_ns_max = u64::try_from(token_lifetime_max.as_nanos()).unwrap_or(u64::MAX);
    v1::OidcProviderRecord {
        issuer,
        client_id,
        encrypted_secret,
        label,
        scopes,
        name_claim,
        groups_claim,
        token_lifetime_ns_max,
        moved_from,
    }
}

pub(super) fn provider_from_wire(record: v1::OidcProviderRecord) -> Arc<OidcProvider> {
    let v1::OidcProviderRecord {
        issuer,
        client_id,
        encrypted_secret,
        label,
        scopes,
        name_claim,
        groups_claim,
        token_lifetime_ns_max,
        moved_from,
    } = record;
    let token_lifetime_max = Duration::from_nanos(token_lifetime_ns_max);
    Arc::new(OidcProvider {
        issuer,
        client_id,
        encrypted_secret,
        label,
        scopes,
        name_claim,
        groups_claim,
        token_lifetime_max,
        moved_from,
    })
}

pub(super) fn group_to_wire(name: &str, grants: &[Grant]) -> v1::OidcGroupRecord {
    v1::OidcGroupRecord {
        name: name.to_owned(),
        grants: grants_to_wire(grants),
    }
}

pub(super) fn group_from_wire(
    record: v1::OidcGroupRecord,
) -> Result<(String, Vec<Grant>), ConvertError> {
    Ok((record.name, grants_from_wire(&record.grants)?))
}

pub(super) fn account_to_wire(account: OidcAccount) -> v1::OidcAccountRecord {
    let OidcAccount {
        subject,
        groups,
        group_source,
    } = account;
    let groups_in_id_token = group_source.map(|source| source == GroupSource::IdToken);

    v1::OidcAccountRecord {
        subject,
        groups,
        groups_in_id_token,
    }
}

pub(super) fn account_from_wire(record: v1::OidcAccountRecord) -> OidcAccount {
    let v1::OidcAccountRecord {
        subject,
        groups,
        groups_in_id_token,
    } = record;
    let group_source = match groups_in_id_token {
        Some(true) => Some(GroupSource::IdToken),
        Some(false) => Some(GroupSource::Userinfo),
        None => None,
    };

    OidcAccount {
        subject,
        groups,
        group_source,
    }
}

pub(super) fn login_to_wire(
    OidcLogin {
        issuer,
        account,
        name,
        digest,
        from,
    }: OidcLogin,
) -> v1::OidcLoginRecord {
    v1::OidcLoginRecord {
        issuer,
        account: Some(account_to_wire(account)),
        name: name.to_string(),
        digest: digest.to_vec(),
        from,
    }
}

pub(super) fn login_from_wire(record: v1::OidcLoginRecord) -> Result<OidcLogin, ConvertError> {
    Ok(OidcLogin {
        issuer: record.issuer,
        account: account_from_wire(required("oidc_login.account", record.account)?),
        name: name("oidc_login.name", &record.name)?,
        digest: digest(&record.digest)?,
        from: record.from,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::access::{state_from_wire, state_to_wire};
    use crate::codec::command::{decode, encode};
    use crate::codec::levels::required_level;
    use labkeeper_machine::access::{AccessCommand, AccessOp, AccessState, Credential, User};
    use labkeeper_machine::{FeatureLevel, LogCommand, Operation, RequestOrigin};
    use labkeeper_model::access::Role;
    use labkeeper_model::{Name, Timestamp};

    fn provider() -> Option<Arc<OidcProvider>> {
        let [issuer, client_id, label, scopes, name_claim, groups_claim] =
            ["a", "b", "c", "d", "e", "f"].map(str::to_owned);
        let encrypted_secret = vec![7];
        let token_lifetime_max = Duration::from_secs(8);
        Some(Arc::new(OidcProvider {
            issuer,
            client_id,
            encrypted_secret,
            label,
            scopes,
            name_claim,
            groups_claim,
            token_lifetime_max,
            moved_from: None,
        }))
    }

    fn account() -> OidcAccount {
        OidcAccount {
            subject: "7".into(),
            groups: vec!["/lab".into()],
            group_source: None,
        }
    }

    fn ann() -> Name {
        Name::new("ann").expect("a name")
    }

    #[test]
    fn commands_round_trip_and_need_level_4() {
        let operations = [
            AccessOp::SetOidcProvider {
                provider: provider(),
            },
            AccessOp::SetOidcProvider { provider: None },
            AccessOp::SetOidcGroup {
                group: "/lab".into(),
                grants: vec![Role::Viewer.into()],
            },
            AccessOp::ApproveLogin {
                code: "CODE".into(),
            },
        ];
        let login = OidcLogin {
            issuer: "a".into(),
            account: account(),
            name: ann(),
            digest: [1; 32],
            from: "::1".into(),
        };
        let approved = AccessCommand::ApprovedLogin {
            code: "CODE".into(),
            digest: [2; 32],
            from: "::1".into(),
        };
        let logins = [AccessCommand::OidcLogin(Box::new(login)), approved].map(LogCommand::Access);
        for command in operations
            .map(|op| Operation::Access(op).into_command(RequestOrigin::new("ann", "")))
            .into_iter()
            .chain(logins)
        {
            assert_eq!(
                required_level(&encode(&command)).map(|requirement| requirement.level),
                Ok(FeatureLevel::Four)
            );
            assert_eq!(decode(&encode(&command)), Ok(command));
        }
    }

    #[test]
    fn former_issuer_and_group_source_round_trip_and_need_level_5() {
        let mut moved = provider().expect("a provider");
        Arc::make_mut(&mut moved).moved_from = Some("z".into());
        let op = AccessOp::SetOidcProvider {
            provider: Some(moved),
        };
        let mut commands = vec![Operation::Access(op).into_command(RequestOrigin::new("ann", ""))];

        for source in [GroupSource::IdToken, GroupSource::Userinfo] {
            let login = OidcLogin {
                issuer: "a".into(),
                account: OidcAccount {
                    group_source: Some(source),
                    ..account()
                },
                name: ann(),
                digest: [1; 32],
                from: "::1".into(),
            };
            commands.push(LogCommand::Access(AccessCommand::OidcLogin(Box::new(
                login,
            ))));
        }

        for command in commands {
            let level = required_level(&encode(&command)).map(|requirement| requirement.level);
            assert_eq!(level, Ok(FeatureLevel::Five));
            assert_eq!(decode(&encode(&command)), Ok(command));
        }
    }

    #[test]
    fn state_round_trips() {
        let source = "a".to_owned();
        let created = Timestamp(1);
        let oidc = Some(account());
        let user = User {
            grants: vec![],
            password: None,
            revision: 2,
            disabled: false,
            source,
            created,
            oidc,
        };
        let session = Credential {
            approved_code: Some("CODE".into()),
            ..Credential::default()
        };
        let state = AccessState {
            users: [(ann(), Arc::new(user))].into(),
            credentials: [(session.id(), Arc::new(session))].into(),
            oidc_provider: provider(),
            oidc_groups: [("/lab".into(), vec![Role::Viewer.into()])].into(),
            ..AccessState::default()
        };
        assert_eq!(state_from_wire(state_to_wire(&state)), Ok(state));
    }
}
