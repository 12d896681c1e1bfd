//! Interprets the body of a webhook's 2xx response, because some chat services report an error with
//! status 200. Does no I/O.

use serde_json::Value;

/// Checks whether the body reports a success. `expected` is the route's `success`: a JSON object
/// whose members the body must have, or else the whole body. Without it, only the error members
/// `errcode` and `ok` are recognized.
pub(super) fn is_success(body: &str, expected: Option<&str>) -> bool {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let Some(expected) = expected else {
        return json["errcode"].as_i64().is_none_or(|code| code == 0)
            && json["ok"].as_bool() != Some(false);
    };

    match serde_json::from_str::<Value>(expected) {
        Ok(members) if members.is_object() => has_members(&json, &members),
        _ => body.trim() == expected.trim(),
    }
}

fn has_members(actual: &Value, expected: &Value) -> bool {
    match expected {
        Value::Object(members) => {
            actual.is_object()
                && members.iter().all(|(key, value)| {
                    actual
                        .get(key)
                        .is_some_and(|actual| has_members(actual, value))
                })
        }
        _ => actual == expected,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn common_error_members_are_recognized_without_configuration() {
        for body in [
            "",
            "ok",
            "[1]",
            r#"{"errcode":0,"errmsg":"ok"}"#,
            r#"{"ok":true}"#,
            r#"{"code":200}"#,
        ] {
            assert!(is_success(body, None), "{body}");
        }
        for body in [
            r#"{"errcode":310000,"errmsg":"message refused"}"#,
            r#"{"ok":false}"#,
        ] {
            assert!(!is_success(body, None), "{body}");
        }
    }

    #[test]
    fn configured_success_is_the_whole_body_or_some_of_its_members() {
        for (body, expected, result) in [
            ("1\n", "1", true),
            ("delivery failed with HTTP error 413", "1", false),
            (r#"{"msg": "done", "code": 0}"#, r#"{"code":0}"#, true),
            (r#"{"code": 19021}"#, r#"{"code":0}"#, false),
            (
                r#"{"result": {"sent": true, "id": 7}}"#,
                r#"{"result": {"sent": true}}"#,
                true,
            ),
            (r#"{"errcode": 200}"#, r#"{"errcode": 200}"#, true),
            ("<html>Log in</html>", r#"{"code":0}"#, false),
            ("", "{}", false),
        ] {
            assert_eq!(
                is_success(body, Some(expected)),
                result,
                "{body} {expected}"
            );
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn subset_of_members_matches_until_one_changes(
            members in prop::collection::btree_map("[a-z]{1,6}", (any::<i64>(), any::<bool>()), 1..6),
            changed in any::<prop::sample::Index>(),
        ) {
            let mut body = serde_json::json!({});
            let mut expected = serde_json::json!({});
            let changed = changed.index(members.len());
            for (index, (key, (value, is_expected))) in members.iter().enumerate() {
                body[key.as_str()] = Value::from(*value);
                if *is_expected || index == changed {
                    expected[key.as_str()] = Value::from(*value);
                }
            }
            let expected = expected.to_string();
            prop_assert!(is_success(&body.to_string(), Some(expected.as_str())));
            let (key, (value, _)) = members.iter().nth(changed).expect("a member");
            body[key.as_str()] = Value::from(value.wrapping_add(1));
            prop_assert!(!is_success(&body.to_string(), Some(expected.as_str())));
        }

        #[test]
        fn only_errcode_zero_is_a_success(errcode in prop_oneof![Just(0_i64), any::<i64>()], errmsg in ".{0,20}") {
            let body = serde_json::json!({ "errcode": errcode, "errmsg": errmsg }).to_string();
            prop_assert_eq!(is_success(&body, None), errcode == 0);
        }
    }
}
