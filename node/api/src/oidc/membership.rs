//! Decides what a login says about an account's groups. Does no I/O.
//!
//! Grants end when the source that gave the groups stops listing them. They never end because that
//! source is unreachable or incomplete, since a running script may depend on them.

use super::claims::{self, Claims};
use labkeeper_machine::access::GroupSource;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Membership {
    /// This source has listed all of the account's groups.
    Listed(GroupSource, Vec<String>),
    /// The account has no group.
    Empty,
    /// The login must be refused, and must change no grant.
    Unknown,
}

/// The result of asking the userinfo endpoint.
pub(super) enum Userinfo {
    /// The provider has no such endpoint, or the ID token is enough.
    NotAsked,
    Failed,
    Received(Claims),
}

/// Checks whether the ID token alone decides the groups. Its empty list does not end groups that
/// came from the userinfo endpoint.
pub(super) fn is_in_token(token: &Claims, claim: &str, last_source: Option<GroupSource>) -> bool {
    let Membership::Listed(_, groups) = read(token, claim, GroupSource::IdToken) else {
        return false;
    };

    !groups.is_empty() || last_source != Some(GroupSource::Userinfo)
}

/// `last_source` is the source that gave the user's present groups, if that is known.
pub(super) fn decide(
    token: &Claims,
    userinfo: &Userinfo,
    claim: &str,
    last_source: Option<GroupSource>,
) -> Membership {
    let in_token = read(token, claim, GroupSource::IdToken);
    if is_in_token(token, claim, last_source) {
        return in_token;
    }

    let in_userinfo = match userinfo {
        Userinfo::Received(claims) => read(claims, claim, GroupSource::Userinfo),
        Userinfo::NotAsked if last_source.is_none() => Membership::Empty,
        Userinfo::NotAsked | Userinfo::Failed => Membership::Unknown,
    };
    if matches!(&in_userinfo, Membership::Listed(_, groups) if !groups.is_empty()) {
        return in_userinfo;
    }

    match last_source {
        Some(GroupSource::IdToken) => in_token,
        None if in_token == Membership::Unknown => Membership::Unknown,
        Some(GroupSource::Userinfo) | None => in_userinfo,
    }
}

/// Returns what one source says by itself.
fn read(claims: &Claims, claim: &str, source: GroupSource) -> Membership {
    if claims::is_withheld(claims, claim) {
        return Membership::Unknown;
    }

    match claims::find(claims, claim) {
        Some(value) if value.is_array() || value.is_string() => {
            Membership::Listed(source, claims::groups(claims, claim))
        }
        Some(_) => Membership::Unknown,
        None => Membership::Empty,
    }
}

#[cfg(test)]
mod tests {
    use super::Membership::{Empty, Listed, Unknown};
    use super::*;
    use serde_json::{Value, json};

    fn object(value: &Value) -> Claims {
        value.as_object().expect("an object").clone()
    }

    fn received(value: &Value) -> Userinfo {
        Userinfo::Received(object(value))
    }

    /// Decides for users whose groups came from the token, from userinfo, and from an unknown place.
    fn for_each_source(token: &Value, userinfo: &Userinfo) -> [Membership; 3] {
        let sources = [
            Some(GroupSource::IdToken),
            Some(GroupSource::Userinfo),
            None,
        ];
        sources.map(|source| decide(&object(token), userinfo, "groups", source))
    }

    #[test]
    fn only_the_source_of_the_groups_ends_them() {
        let silent = json!({});

        assert_eq!(
            for_each_source(&silent, &Userinfo::Failed),
            [Empty, Unknown, Unknown]
        );
        assert_eq!(
            for_each_source(&silent, &Userinfo::NotAsked),
            [Empty, Unknown, Empty]
        );
        assert_eq!(
            for_each_source(&silent, &received(&silent)),
            [Empty, Empty, Empty]
        );
    }

    #[test]
    fn empty_list_in_the_token_keeps_the_groups_of_userinfo() {
        let userinfo = received(&json!({ "groups": ["a"] }));
        let found = for_each_source(&json!({ "groups": [] }), &userinfo);

        assert_eq!(found[0], Listed(GroupSource::IdToken, vec![]));
        assert_eq!(found[1], Listed(GroupSource::Userinfo, vec!["a".into()]));
    }

    #[test]
    fn incomplete_source_ends_no_group() {
        let silent = json!({});

        for incomplete in [
            json!({ "_claim_names": { "groups": "src1" } }),
            json!({ "_claim_names": { "groups": "src1" }, "groups": ["a"] }),
            json!({ "hasgroups": true }),
            json!({ "groups": { "error": "timeout" } }),
        ] {
            assert_eq!(
                for_each_source(&incomplete, &received(&silent)),
                [Unknown, Empty, Unknown]
            );
            assert_eq!(
                for_each_source(&silent, &received(&incomplete)),
                [Empty, Unknown, Unknown]
            );
        }
    }

    #[test]
    fn too_many_groups_do_not_keep_a_withdrawn_role() {
        let token = object(&json!({ "_claim_names": { "groups": "src1" }, "hasgroups": true }));

        assert_eq!(decide(&token, &Userinfo::NotAsked, "roles", None), Empty);
    }

    #[test]
    fn complete_list_counts_at_either_source() {
        let list = json!({ "groups": ["a"] });

        for found in for_each_source(&list, &Userinfo::Failed) {
            assert_eq!(found, Listed(GroupSource::IdToken, vec!["a".into()]));
        }
        for found in for_each_source(&json!({ "hasgroups": true }), &received(&list)) {
            assert_eq!(found, Listed(GroupSource::Userinfo, vec!["a".into()]));
        }
    }
}
