use super::*;

fn restored(message: &Message) -> Message {
    Message::from_stored(message.as_stored().to_owned(), message.has_id())
}

#[test]
fn message_is_stored_as_an_id_with_arguments_and_has_three_wordings() {
    let message = msg!(rows_refused, 2_u32, msg!(control_needed, "a/m/i", "m"));
    assert_eq!(
        message.as_stored(),
        r#"rows_refused("2", control_needed("a/m/i", "m"))"#
    );
    assert_eq!(restored(&message), message);
    assert_eq!(message.worded(Wording::Current), message.as_str());
    let start = "2 row(s) refused and nothing written; the first:";
    assert_eq!(
        message.worded(Wording::Pinned),
        format!("{start} writing a/m/i needs a control lock on m")
    );
    assert_eq!(
        message.worded(Wording::Level3),
        format!("{start} a/m/i is written only by whoever has control of m")
    );
}

#[test]
fn rewording_changes_neither_the_stored_form_nor_the_hashed_wordings() {
    let reworded = Id::<1>(Entry {
        template: "{tag} is not configured",
        ..catalog::unknown_tag.0
    });
    let before = msg!(unknown_tag, "a/b/c");
    let after = Message::new(&reworded, [&"a/b/c"]);
    assert_eq!(after, "a/b/c is not configured");
    assert_eq!(after.as_stored(), before.as_stored());
    for wording in [Wording::Pinned, Wording::Level3] {
        assert_eq!(after.worded(wording), before.worded(wording));
    }
}

#[test]
fn text_is_never_taken_for_an_id_or_a_placeholder() {
    for text in [
        "no_owner()",
        r#"", no_owner(), ""#,
        "\\",
        "\\n",
        "a\nb",
        "{cause} {name}",
        "\"",
        "é)",
        "",
    ] {
        let plain = restored(&text.into());
        assert_eq!((plain.has_id(), plain.as_str()), (false, text));
        let message = restored(&joined!(text, msg!(unknown_tag, text)));
        assert_eq!(
            message.worded(Wording::Pinned),
            format!("{text}the site has no tag {text}")
        );
    }
}

#[test]
fn unknown_id_is_shown_with_its_arguments_and_is_kept() {
    let stored = r#"pump_too_hot("a/pump/t", not_yet_invented())"#;
    let message = Message::from_stored(stored.to_owned(), true);
    assert_eq!(
        (message.as_str(), message.as_stored()),
        ("pump too hot (a/pump/t, not yet invented)", stored)
    );
    assert_eq!(
        Message::from_stored(r#"unknown_tag("a", "b")"#.to_owned(), true),
        "unknown tag (a, b)"
    );
}

#[test]
fn malformed_id_is_shown_as_it_is() {
    for stored in [
        "",
        "a",
        "a(",
        "a(\"",
        "a(\"\\",
        "a(\"\\é\")",
        "a()b",
        "a(b()c())",
        &"a(".repeat(100_000),
    ] {
        assert_eq!(
            Message::from_stored(stored.to_owned(), true),
            Message::from(stored)
        );
    }
}

#[test]
fn concatenation_of_plain_texts_is_plain() {
    assert_eq!(
        Message::join(["a".into(), "b".into()], ", "),
        Message::from("a, b")
    );
    assert_eq!(
        joined!("a", "", msg!(no_owner)).as_stored(),
        r#"concat("a", no_owner())"#
    );
}

#[test]
fn long_arguments_and_lists_are_cut_to_the_limit() {
    let long = ["é", "\"", "x"]
        .map(|unit| msg!(rows_refused, 1_u32, msg!(unknown_tag, unit.repeat(1_000))));
    let list = Message::concat((0..1_000_u32).map(|n| msg!(unknown_tag, n)));
    for message in long.into_iter().chain([list]) {
        let cut = message.clone().with_arguments_cut_to(500);
        assert!((400..=500).contains(&cut.as_stored().len()), "{cut:?}");
        assert!(
            cut.has_id() && cut.ends_with("...") && message.starts_with(cut.trim_end_matches('.')),
            "{cut}"
        );
        assert_eq!(cut.clone().with_arguments_cut_to(500), cut);
    }
}

#[test]
fn only_a_message_with_the_id_has_its_arguments() {
    let message = msg!(owner_assigned, msg!(no_owner), "a -> \"b", 7_u32);
    let expected: [Message; 3] = [msg!(no_owner), "a -> \"b".into(), "7".into()];
    let sentence = Message::from(message.as_str());

    assert_eq!(message.arguments(&catalog::owner_assigned), Some(expected));
    assert_eq!(message.arguments(&catalog::revision_conflict), None);
    assert_eq!(sentence.arguments(&catalog::owner_assigned), None);
}
