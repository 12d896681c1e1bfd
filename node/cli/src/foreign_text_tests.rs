//! Checks the examples that the Python package checks too, so that both have the same rules.

use crate::output::{printable, printable_lines};
use labkeeper_model::foreign_name::name_from_text;
use std::ffi::OsString;

fn examples(rule: &str) -> serde_json::Value {
    let all: serde_json::Value =
        serde_json::from_str(include_str!("../../../tests/foreign_text.json")).unwrap();
    all[rule].clone()
}

fn pairs(rule: &str) -> Vec<(String, String)> {
    serde_json::from_value(examples(rule)).unwrap()
}

fn words(rule: &str) -> Vec<String> {
    serde_json::from_value(examples(rule)).unwrap()
}

/// Returns whether the command line is accepted, and has `text` as a value.
fn has_value(arguments: &[&str], text: &str) -> bool {
    let words = ["labkeeper"].iter().chain(arguments).map(OsString::from);
    crate::parse(words).is_ok_and(|parsed| format!("{parsed:?}").contains(&format!("{text:?}")))
}

#[test]
fn names_keep_their_letters() {
    for (text, expected) in pairs("names") {
        assert_eq!(name_from_text(&text, "_"), expected);
    }
}

#[test]
fn texts_cannot_control_the_terminal() {
    for (text, expected) in pairs("one_line") {
        assert_eq!(printable(&text), expected);
    }
    for (text, expected) in pairs("lines") {
        assert_eq!(printable_lines(&text), expected);
    }
}

#[test]
fn value_with_a_minus_is_a_text_unless_it_may_be_a_mistyped_option() {
    for text in words("texts_with_minus") {
        assert!(has_value(&["note", &text], &text), "{text}");
        assert!(has_value(&["set", "a/b/c", "1", "--reason", &text], &text));
    }
    for text in words("mistyped_options") {
        assert!(!has_value(&["note", &text], &text), "{text}");
        assert!(has_value(&["set", "a/b/c", "1", "--reason", &text], &text));
    }
}
