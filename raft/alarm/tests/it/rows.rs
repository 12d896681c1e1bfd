//! Tests the transition table row by row. Each row has a test with its name, and a script in
//! `rows.txt` that an operator can read.

use crate::script;
use labkeeper_alarm::{Alarm, Rules};
use labkeeper_model::site::Priority;
use std::collections::BTreeMap;
use std::fmt::Write as _;

const FILE: &str = "tests/rows.txt";

/// Defines a test for each row of the table, and for each topic that spans several rows.
macro_rules! rows {
    ($($test:ident: $title:literal),* $(,)?) => {
        $(#[test] fn $test() { check($title) })*

        #[test]
        fn every_script_has_a_test() {
            let titles = [$($title),*];
            let unlisted: Vec<String> = read_scripts().into_keys().filter(|title| !titles.contains(&title.as_str())).collect();
            assert!(unlisted.is_empty(), "{unlisted:?}");
        }
    };
}

rows! {
    row_1_raised_at_once: "row 1", row_2_on_delay_begins: "row 2", row_3_gone_within_the_delay: "row 3",
    row_4_on_delay_passes: "row 4", row_5_acknowledged: "row 5", row_6_cleared: "row 6", row_7_off_delay_begins: "row 7",
    row_8_back_within_the_delay: "row 8", row_9_off_delay_passes: "row 9", row_10_acknowledged_after_return: "row 10",
    row_11_another_occurrence: "row 11", row_12_escalated: "row 12", row_13_announced_again: "row 13", row_14_latched: "row 14",
    row_15_reset: "row 15", row_16_shelved: "row 16", row_17_unshelved: "row 17", row_18_shelf_expires: "row 18",
    row_19_one_shot: "row 19", row_20_suppressed: "row 20", row_21_unsuppressed: "row 21", row_22_out_of_service: "row 22",
    row_23_returned_to_service: "row 23", row_24_bad_quality: "row 24", row_25_stale_acknowledgement: "row 25",
    merging: "merging",
    chatter: "chatter", takeover: "takeover", overrides: "overrides", diagnostic: "diagnostic", seen: "seen",
}

/// Runs every script of a row.
fn check(row: &str) {
    let scripts = read_scripts()
        .remove(row)
        .unwrap_or_else(|| panic!("{FILE} has no {row}"));
    for script in scripts {
        let printed = run_script(&script);
        if std::env::var_os("UPDATE").is_some() {
            update(&script, &printed);
        } else {
            assert_eq!(
                printed, script,
                "{row}: run again with UPDATE=1 if the new output is correct"
            );
        }
    }
}

fn read_file() -> String {
    std::fs::read_to_string(FILE).expect("the scripts")
}

/// Replaces one script in the file. Several tests may do this at once, so a lock serializes them.
#[expect(
    clippy::disallowed_types,
    reason = "a lock between the tests; the code under test has none"
)]
fn update(script: &str, printed: &str) {
    static ONE_WRITER: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let guard = ONE_WRITER.lock();
    std::fs::write(FILE, read_file().replace(script, printed)).expect("a writable file of scripts");
    drop(guard);
}

/// Returns the script blocks of each row, keyed by their title up to the colon.
fn read_scripts() -> BTreeMap<String, Vec<String>> {
    let mut rows: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for block in read_file()
        .split("\n\n")
        .filter(|block| !block.starts_with('#'))
    {
        let title = block.split(':').next().expect("a title");
        rows.entry(title.to_owned())
            .or_default()
            .push(block.trim_end().to_owned());
    }
    rows
}

fn run_script(script: &str) -> String {
    let mut lines = script.lines().peekable();
    let mut out = lines.next().expect("a title").to_owned();
    let mut rules = Rules::plain(Priority::Medium);
    if let Some(line) = lines.next_if(|line| line.starts_with("rules")) {
        line.split(' ')
            .skip(1)
            .for_each(|word| script::apply_rule(&mut rules, word));
        let _ = write!(out, "\n{line}");
    }
    let mut alarm = Alarm::new(rules.priority);
    for line in lines {
        let event = line.split(" -> ").next().expect("an event");
        let result = script::run_line(&mut alarm, &rules, event);
        let _ = write!(out, "\n{event} -> {result}");
    }
    out
}
