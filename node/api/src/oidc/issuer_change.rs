//! Finds what a new issuer, or the removal of the provider, would lose. Does no I/O.
//!
//! Only an admin knows whether the new issuer has the same accounts. At another provider, the same
//! subject may be another person.

use labkeeper_machine::access::{AccessState, OidcProvider};
use labkeeper_model::Timestamp;
use labkeeper_model::loss::{self, Loss};

/// Lists the users whom `new` would leave behind.
pub(super) fn losses_of_change(access: &AccessState, new: &OidcProvider) -> Vec<Loss> {
    let mut former_issuers = Vec::new();
    let mut disabled = Vec::new();
    let mut enabled = Vec::new();

    for (name, user) in &access.users {
        let is_kept = user.source == new.issuer || new.moved_from.as_ref() == Some(&user.source);
        let is_affected = match &access.oidc_provider {
            Some(current) => user.source == current.issuer,
            // The removal of the provider has already ended the credentials.
            None => user.disabled,
        };
        if user.oidc.is_none() || is_kept || !is_affected {
            continue;
        }

        if !former_issuers.contains(&user.source) {
            former_issuers.push(user.source.clone());
        }
        if user.disabled {
            disabled.push(name.as_str());
        } else {
            enabled.push(name.as_str());
        }
    }

    let former_issuer = loss::list(&former_issuers, " or ");
    let remedy = format!("if the accounts are the same, add --moved-from {former_issuer}");
    let mut losses = Vec::new();
    if !disabled.is_empty() {
        let names = loss::list(&disabled, ", ");
        let what = format!("the block on the disabled users {names}, who could log in again");
        losses.push(Loss::new(&what, &remedy));
    }
    if !enabled.is_empty() {
        let names = loss::list(&enabled, ", ");
        let what = format!("the names, sessions and tokens of the users {names}");
        losses.push(Loss::new(&what, &remedy));
    }

    losses
}

/// Lists the tokens that the removal of the provider would revoke. A running script may use one.
pub(super) fn losses_of_removal(access: &AccessState, now: Timestamp) -> Vec<Loss> {
    let mut losses = Vec::new();

    for credential in access.credentials.values() {
        let Some(label) = &credential.label else {
            continue;
        };
        let Some(owner) = &credential.user else {
            continue;
        };

        let is_of_provider = access
            .users
            .get(owner)
            .is_some_and(|user| user.oidc.is_some());
        if is_of_provider && credential.is_valid(now) {
            let what = format!("the token {label} of {owner}");
            losses.push(Loss::new(
                &what,
                "replace it with a site token, and revoke it",
            ));
        }
    }

    losses
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_machine::access::{Credential, OidcAccount, User};
    use labkeeper_model::Name;
    use labkeeper_proto::v1;
    use std::sync::Arc;

    const OLD: &str = "https://id.test/auth";

    fn provider(issuer: &str) -> OidcProvider {
        crate::oidc::provider_from_wire(v1::OidcProvider {
            issuer: issuer.into(),
            ..Default::default()
        })
    }

    fn bea() -> Name {
        Name::new("bea").expect("a name")
    }

    fn site_with_bea(disabled: bool) -> AccessState {
        let account = OidcAccount {
            subject: "7".into(),
            groups: vec![],
            group_source: None,
        };
        let user = User {
            grants: vec![],
            password: None,
            revision: 1,
            disabled,
            source: OLD.into(),
            created: Timestamp(0),
            oidc: Some(account),
        };

        AccessState {
            users: [(bea(), Arc::new(user))].into(),
            ..AccessState::default()
        }
    }

    #[test]
    fn disabled_user_is_named_unless_she_is_carried_over() {
        let mut access = site_with_bea(true);

        for current in [Some(Arc::new(provider(OLD))), None] {
            access.oidc_provider = current;
            assert!(losses_of_change(&access, &provider(OLD)).is_empty());

            let mut new = provider("https://id.test");
            assert!(losses_of_change(&access, &new)[0].what.contains("bea"));

            new.moved_from = Some("https://mistyped.test".into());
            assert_eq!(losses_of_change(&access, &new).len(), 1);

            new.moved_from = Some(OLD.into());
            assert!(losses_of_change(&access, &new).is_empty());
        }
    }

    #[test]
    fn removal_names_a_token_until_it_expires() {
        let token = Credential {
            user: Some(bea()),
            label: Name::new("anneal").ok(),
            expires: Timestamp(10),
            ..Credential::default()
        };
        let mut access = site_with_bea(false);
        access.credentials.insert(token.id(), Arc::new(token));

        assert_eq!(losses_of_removal(&access, Timestamp(9)).len(), 1);
        assert!(losses_of_removal(&access, Timestamp(10)).is_empty());
    }
}
