//! Checks the texts that replicas store: the catalog of messages with its pinned wordings, and the
//! keywords outside it.
//!
//! `UPDATE=1` pins new messages and keywords. It changes and removes none.

use crate::tidy::assert_no_violations;
use labkeeper_model::message::{Entry, Wording, catalog};
use labkeeper_tests::repo::{self, text};
use std::collections::BTreeSet;

const PINNED: &str = "proto/model/src/message/pinned.txt";
const STORED_TEXTS: &str = "raft/machine/tests/stored-texts.txt";

fn signature(line: &str) -> &str {
    line.split_inclusive(')').next().unwrap_or_default()
}

#[test]
fn ids_and_their_parameters_are_pinned() -> anyhow::Result<()> {
    let path = repo::root().join(PINNED);
    let file = std::fs::read_to_string(&path)?;
    let mut lines: BTreeSet<String> = file.lines().map(str::to_owned).collect();
    let current: Vec<String> = catalog::entries().map(|entry| entry.to_string()).collect();
    let signatures: BTreeSet<&str> = current.iter().map(|line| signature(line)).collect();
    let changed: Vec<_> = lines
        .iter()
        .filter(|line| !line.starts_with('#') && !signatures.contains(signature(line)))
        .cloned()
        .collect();
    assert_no_violations(
        "Stored states and audit archives use these ids. Restore them, and give a changed message a new id.",
        &changed,
    );
    let pinned: BTreeSet<&str> = file.lines().map(signature).collect();
    let new: Vec<String> = current
        .iter()
        .filter(|line| !pinned.contains(signature(line)))
        .cloned()
        .collect();
    if std::env::var_os("UPDATE").is_some() {
        lines.extend(new);
        return Ok(std::fs::write(
            &path,
            lines
                .into_iter()
                .map(|line| line + "\n")
                .collect::<String>(),
        )?);
    }
    assert_no_violations("These messages are not pinned yet: run `make fix`.", &new);
    Ok(())
}

#[test]
fn every_template_shows_all_its_arguments() {
    let hides_argument = |entry: &Entry<'_>| {
        entry
            .parameters
            .iter()
            .any(|name| !entry.template.contains(&format!("{{{name}}}")))
    };
    let violations: Vec<_> = catalog::entries()
        .filter(hides_argument)
        .map(|entry| entry.to_string())
        .collect();
    assert_no_violations("A placeholder is missing or misspelled.", &violations);
}

/// The released versions store these templates. The checksum detects a change of even one
/// character.
#[test]
fn wording_of_level_3_is_frozen() -> anyhow::Result<()> {
    let file = std::fs::read_to_string(repo::root().join("proto/model/src/message/level3.txt"))?;
    let checksum = file.bytes().fold(0_u64, |sum, byte| {
        sum.wrapping_mul(1_000_003).wrapping_add(byte.into())
    });
    assert_eq!(
        checksum, 0x635e_5c39_711a_279e,
        "Replicas of two versions would diverge. Reword a message in the catalog."
    );
    for line in file.lines().skip(1) {
        let id = line.split('(').next().unwrap_or_default();
        assert_eq!(
            Wording::Level3
                .entry(id)
                .map(|entry| entry.to_string())
                .as_deref(),
            Some(line)
        );
        assert_eq!(
            Wording::Level3.entry(id).map(|entry| entry.parameters),
            Wording::Current.entry(id).map(|entry| entry.parameters)
        );
    }
    Ok(())
}

#[test]
fn messages_use_the_terms_of_the_manual() {
    let dialect = "nobody|somebody|anybody|everybody|whoever|whom|deed|deeds|keeper|notices|proven|sealed|stranger|strangers|\
                   told|declaration|declarations|being driven|drive to|node drives|shelf|in force|in clear|what is|founded|ran out|\
                   run out|speak";
    let mut violations = Vec::new();
    for entry in catalog::entries() {
        let found = dialect
            .split('|')
            .filter(|word| !text::lines_with_word(&entry.template.to_lowercase(), word).is_empty());
        violations.extend(found.map(|word| format!("{} contains {word:?}", entry.id)));
    }
    assert_no_violations(
        "Write plain English with the terms of the glossary.",
        &violations,
    );
}

/// Keywords and the lines of a configuration diff enter the replicated state as they are, so they
/// must not change.
#[test]
fn stored_texts_do_not_change() -> anyhow::Result<()> {
    let never_stored = [
        "src/code",
        "src/message/",
        "/alarm_title.rs",
        "model/src/loss.rs",
        // `released.txt` beside it pins the properties that are stored.
        "system_alarm/table.rs",
        "/invariant.rs",
        "/violations.rs",
        "/explain.rs",
        "/eval.rs",
        "quantity/warnings.rs",
        "/chain.rs",
    ];
    let is_stored = |path: &str| {
        [
            "raft/machine/src/",
            "raft/alarm/src/",
            "proto/expression/src/",
            "proto/model/src/",
        ]
        .iter()
        .any(|dir| path.starts_with(dir))
            && !path.ends_with("_tests.rs")
            && !never_stored.iter().any(|part| path.contains(part))
    };
    let files = repo::files_ending(&[".rs"])?
        .into_iter()
        .filter(|file| is_stored(&file.path));
    let literals = files.flat_map(|file| text::string_literals(&text::rust_code(&file.text)));
    let texts: BTreeSet<String> = literals.map(|text| format!("\"{text}\"")).collect();
    let path = repo::root().join(STORED_TEXTS);
    let pinned: BTreeSet<String> = std::fs::read_to_string(&path)?
        .lines()
        .map(str::to_owned)
        .collect();
    let changed: Vec<_> = pinned.difference(&texts).cloned().collect();
    assert_no_violations(
        "Replicas of two versions would diverge. Restore these texts; remove one from the list only if it was never stored.",
        &changed,
    );
    if std::env::var_os("UPDATE").is_some() {
        return Ok(std::fs::write(
            &path,
            texts
                .into_iter()
                .map(|text| text + "\n")
                .collect::<String>(),
        )?);
    }
    let new: Vec<_> = texts.difference(&pinned).cloned().collect();
    assert_no_violations(
        "These texts are not pinned yet. Put a sentence into the catalog; for a keyword, run `make fix`.",
        &new,
    );
    Ok(())
}
