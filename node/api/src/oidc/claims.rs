//! Reads the subject, the name and the groups from the claims of an account. Does no I/O.

use super::{quoted, refused};
use crate::error::ApiError;
use labkeeper_model::Name;
use serde_json::{Map, Value};

pub(super) type Claims = Map<String, Value>;

/// Maximum length of a derived name. It leaves room for the number that makes it unique.
const NAME_CHARS_MAX: usize = 56;
/// Maximum length of each list in an error message, in bytes. Both lists fit into a gRPC status.
const LIST_BYTES_MAX: usize = 400;

pub(super) fn subject(claims: &Claims) -> &str {
    claims
        .get("sub")
        .and_then(Value::as_str)
        .unwrap_or_default()
}

/// Finds a claim. Dots select a nested claim. A key may contain dots too, as URLs and client ids
/// do. A null counts as a missing claim.
pub(super) fn find<'a>(claims: &'a Claims, name: &str) -> Option<&'a Value> {
    if let Some(value) = claims.get(name).filter(|value| !value.is_null()) {
        return Some(value);
    }

    name.match_indices('.').find_map(|(dot, _)| {
        let outer = claims.get(&name[..dot])?.as_object()?;
        find(outer, &name[dot + 1..])
    })
}

/// Checks whether the provider says that it has left a claim out, or that the claim continues
/// elsewhere.
pub(super) fn is_withheld(claims: &Claims, name: &str) -> bool {
    let is_or_contains_claim = |key: &String| key == name || name.starts_with(&format!("{key}."));
    let elsewhere = claims.get("_claim_names").and_then(Value::as_object);
    if elsewhere.is_some_and(|names| names.keys().any(is_or_contains_claim)) {
        return true;
    }

    let has_groups = claims.get("hasgroups");
    name == "groups" && has_groups.is_some_and(|value| value.as_bool() != Some(false))
}

/// Adds the claims of the userinfo endpoint that the ID token lacks.
pub(super) fn merge(claims: &mut Claims, userinfo: Claims) -> Result<(), ApiError> {
    if subject(&userinfo) != subject(claims) {
        return Err(refused(
            "the provider's userinfo endpoint describes another account than its ID token",
        ));
    }

    add_missing(claims, userinfo);
    Ok(())
}

fn add_missing(claims: &mut Claims, more: Claims) {
    for (name, value) in more {
        let present = claims.entry(name).or_insert(Value::Null);
        if present.is_null() {
            *present = value;
        } else if let (Value::Object(inner), Value::Object(more)) = (present, value) {
            add_missing(inner, more);
        }
    }
}

/// Returns the groups, sorted. Some providers send a single group as a text instead of a list.
pub(super) fn groups(claims: &Claims, claim: &str) -> Vec<String> {
    let values = find(claims, claim).map(|value| {
        value
            .as_array()
            .map_or(std::slice::from_ref(value), Vec::as_slice)
    });
    let mut groups: Vec<String> = values
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect();

    groups.sort_unstable();
    groups.dedup();
    groups
}

/// Derives a user name from a claim: the part before any `@`, with `_` for each character that a
/// name cannot have.
pub(super) fn user_name(claims: &Claims, claim: &str) -> Result<Name, ApiError> {
    let Some(text) = find(claims, claim).and_then(Value::as_str) else {
        return Err(refused(format!(
            "the provider sent no claim {} for the user name; {}",
            quoted(claim),
            describe_names(claims)
        )));
    };

    let text = labkeeper_config::transliterate(text);
    let local_part = text
        .split('@')
        .next()
        .unwrap_or_default()
        .trim_start_matches(|c: char| !c.is_ascii_alphanumeric());

    let replace = |c: char| {
        if c.is_ascii_alphanumeric() || matches!(c, '-' | '.') {
            c
        } else {
            '_'
        }
    };
    let name: String = local_part
        .chars()
        .take(NAME_CHARS_MAX)
        .map(replace)
        .collect();

    Ok(Name::new(if name.is_empty() { "user" } else { &name })
        .expect("it has only the characters of a name"))
}

/// Tells an admin which groups and claims have arrived. It shows no other value, because claims
/// contain personal data.
pub(super) fn describe(claims: &Claims, groups_claim: &str) -> String {
    let claim = quoted(groups_claim);
    let about_groups = if find(claims, groups_claim).is_some() {
        format!(
            "the claim {claim} lists {}",
            list(groups(claims, groups_claim).iter())
        )
    } else if claims.contains_key("_claim_names") || claims.contains_key("hasgroups") {
        format!(
            "the provider left out the claim {claim}, as Entra ID does for an account with too many groups"
        )
    } else {
        format!("the provider sent no claim {claim}")
    };

    format!("{about_groups}; {}", describe_names(claims))
}

fn describe_names(claims: &Claims) -> String {
    format!("these claims arrived: {}", list(claims.keys()))
}

fn list<'a>(texts: impl ExactSizeIterator<Item = &'a String>) -> String {
    let count = texts.len();
    let mut bytes = 0;
    let fits = |text: &String| {
        bytes += text.len() + 2;
        bytes <= LIST_BYTES_MAX
    };

    let mut shown: Vec<String> = texts.map(|text| quoted(text)).take_while(fits).collect();
    if shown.len() < count {
        shown.push(format!("and {} more", count - shown.len()));
    }

    if shown.is_empty() {
        "nothing".to_owned()
    } else {
        shown.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn claims(value: Value) -> Claims {
        serde_json::from_value(value).expect("an object")
    }

    #[test]
    fn groups_may_be_nested_or_a_single_text() {
        let claims = claims(
            json!({ "realm": { "roles": ["b", 7, "a", "b"] }, "https://id.test/group": "/lab/cryo" }),
        );
        assert_eq!(groups(&claims, "realm.roles"), ["a", "b"]);
        assert_eq!(groups(&claims, "https://id.test/group"), ["/lab/cryo"]);
        assert!(groups(&claims, "realm").is_empty() && groups(&claims, "groups").is_empty());
    }

    #[test]
    fn nested_key_may_have_dots_and_come_from_userinfo() {
        let mut token = claims(json!({ "access": { "lab": {} } }));
        let userinfo = claims(json!({ "access": { "lab.example.org": { "roles": ["a"] } } }));
        merge(&mut token, userinfo).expect("the same account");

        assert_eq!(groups(&token, "access.lab.example.org.roles"), ["a"]);
    }

    #[test]
    fn userinfo_adds_claims_only_for_the_same_account() {
        let mut token = claims(json!({ "sub": "7", "groups": ["a"] }));
        assert!(merge(&mut token, claims(json!({ "sub": "8", "name": "bob" }))).is_err());
        merge(
            &mut token,
            claims(json!({ "sub": "7", "name": "ann", "groups": ["b"] })),
        )
        .expect("the same account");
        assert_eq!(
            token,
            claims(json!({ "sub": "7", "name": "ann", "groups": ["a"] }))
        );
    }

    #[test]
    fn description_names_the_claims_but_shows_only_the_groups() {
        let account = claims(json!({ "email": "ann@id.test", "groups": ["a\n"] }));
        assert_eq!(
            describe(&account, "groups"),
            r#"the claim "groups" lists "a\n"; these claims arrived: "email", "groups""#
        );
        assert!(
            describe(&claims(json!({ "_claim_names": {} })), "groups").contains("too many groups")
        );
        let many: Vec<String> = (1_000..4_000).map(|number| number.to_string()).collect();
        assert!(
            describe(&claims(json!({ "groups": many })), "groups")
                .contains(r#""1049", and 2950 more"#)
        );
    }

    #[test]
    fn name_is_the_part_before_the_domain() {
        for (text, expected) in [
            ("ann.lee@id.test", "ann.lee"),
            ("J\u{fc}rgen M", "Juergen_M"),
            ("token:x", "token_x"),
            ("@", "user"),
        ] {
            assert_eq!(
                user_name(&claims(json!({ "name": text })), "name")
                    .expect("a name")
                    .as_str(),
                expected
            );
        }
        assert!(
            user_name(&claims(json!({ "upn": "ann" })), "name")
                .expect_err("no claim")
                .message
                .ends_with(r#"arrived: "upn""#)
        );
    }

    proptest! {
        #[test]
        fn any_text_gives_a_name_with_room_for_a_number(text in "(?s).{0,100}") {
            let name = user_name(&claims(json!({ "name": text })), "name").expect("a name");
            prop_assert!(Name::new(&[name.as_str(), "-500"].concat()).is_ok());
        }
    }
}
