//! Golden tests for the messages about site files. Each error must be reported with its line, key
//! and remedy.
//!
//! `site_files/NAME.toml` is the input, and `site_files/NAME.txt` is the expected output. To add a
//! case, write the input, run `UPDATE=1 cargo test --test it site_files::`, and review the
//! generated output.

use labkeeper_config::SiteFile;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

/// Parses a file and returns the output, with one line per finding.
fn parse_output(path: &Path) -> String {
    let name = path.file_name().expect("a file").to_string_lossy();
    let text = std::fs::read_to_string(path).expect("a readable file");
    match SiteFile::parse(&text, &name) {
        Ok(file) => {
            let mut output = format!(
                "accepted: {} devices, {} tags\n",
                file.site.devices.len(),
                file.site.tags().count()
            );
            file.warnings.iter().for_each(|warning| {
                writeln!(output, "warning: {warning}").expect("writing to a String succeeds")
            });
            output
        }
        Err(error) => format!("{error}\n"),
    }
}

fn cases() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/site_files");
    let mut cases: Vec<PathBuf> = std::fs::read_dir(folder)
        .expect("the folder")
        .map(|entry| entry.expect("an entry").path())
        .collect();
    cases.retain(|path| {
        path.extension()
            .is_some_and(|extension| extension == "toml")
    });
    cases.sort();
    cases
}

#[test]
fn messages_match_the_golden_files() {
    let update = std::env::var_os("UPDATE").is_some();
    let mut differing = String::new();
    for case in cases() {
        let actual = parse_output(&case);
        let golden_path = case.with_extension("txt");
        if update {
            std::fs::write(&golden_path, &actual).expect("the golden file is writable");
        }
        let expected = std::fs::read_to_string(&golden_path).unwrap_or_default();
        if actual != expected {
            writeln!(
                differing,
                "{}:\n--- expected\n{expected}--- actual\n{actual}",
                case.display()
            )
            .expect("writing to a String succeeds");
        }
    }
    assert!(differing.is_empty(), "{differing}");
}

#[test]
fn only_files_named_good_are_accepted() {
    for case in cases() {
        let is_rejected = parse_output(&case).starts_with("LAB");
        let name = case
            .file_stem()
            .expect("a name")
            .to_string_lossy()
            .into_owned();
        assert_eq!(
            is_rejected,
            !name.starts_with("good-"),
            "{name}: only files named good- are accepted"
        );
    }
}

/// Parsing must end with findings or a site configuration, wherever the file is cut off.
#[test]
fn truncated_site_file_never_causes_a_panic() {
    for case in cases() {
        let text = std::fs::read_to_string(&case).expect("a readable file");
        for end in (0..text.len()).filter(|end| text.is_char_boundary(*end)) {
            if let Err(error) = SiteFile::parse(&text[..end], "cut.toml") {
                assert!(
                    error
                        .findings
                        .iter()
                        .any(labkeeper_config::Finding::is_error),
                    "rejected without an error finding, cut at {end}"
                );
            }
        }
    }
}

const SITE: &str = "[site]\nname = 'Lab'\n[segments.a]\n";

fn device(number: usize, keys: &str) -> String {
    format!("[devices.d{number}]\nsegment = 'a'\naddress = 'plc-{number}:502'\n{keys}\n")
}

#[test]
fn tags_from_profiles_are_counted_before_they_are_expanded() {
    let tags: Vec<String> = (0..1_000)
        .map(|tag| format!("tags.t{tag} = {{ register = 'input:{tag}', type = 'u16' }}\n"))
        .collect();
    let devices: Vec<String> = (0..1_000)
        .map(|number| device(number, "profile = 'p'\nwithout = ['t0']"))
        .collect();
    let text = format!(
        "{SITE}[profiles.p]\ndriver = 'modbus-tcp'\n{}{}",
        tags.concat(),
        devices.concat()
    );
    let error = SiteFile::parse(&text, "site.toml").expect_err("too many tags");
    let messages: Vec<&str> = error
        .findings
        .iter()
        .map(|finding| finding.message.as_str())
        .collect();
    assert_eq!(messages, ["999000 tags from profiles are more than 100000"]);
}

#[test]
fn each_of_many_errors_has_its_own_line() {
    let tags: Vec<String> = (0..5_000)
        .map(|tag| {
            format!("tags.t{tag} = {{ register = 'input:{tag}', type = 'u16', unti = 'K' }}\n")
        })
        .collect();
    let text = format!(
        "{SITE}{}{}",
        device(0, "driver = 'modbus-tcp'"),
        tags.concat()
    );
    let findings = SiteFile::parse(&text, "site.toml")
        .expect_err("a misspelled key")
        .findings;
    let lines: Vec<usize> = findings
        .iter()
        .filter(|finding| finding.is_error())
        .filter_map(|finding| finding.line)
        .collect();
    assert_eq!(lines, (8..5_008).collect::<Vec<usize>>());
}

#[test]
fn exchanged_tag_names_are_rejected_and_a_reused_name_has_a_warning() {
    let parse = |left: &str, right: &str| {
        let tags = format!(
            "driver = 'modbus-tcp'\ntags.left = {{ register = 'input:0', type = 'u16', was = [{left}] }}\n\
             tags.right = {{ register = 'input:1', type = 'u16', was = [{right}] }}"
        );
        let findings = SiteFile::parse(&format!("{SITE}{}", device(0, &tags)), "site.toml")
            .map_or_else(|error| error.findings, |file| file.warnings);
        let about_names = findings
            .iter()
            .filter(|finding| finding.key.rsplit('.').next() == Some("was"));
        about_names
            .map(|finding| (finding.line, finding.is_error()))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        parse("'a/d0/right'", "'a/d0/left'"),
        [(Some(8), true), (Some(9), true)]
    );
    assert_eq!(parse("'a/d0/right'", ""), [(Some(8), false)]);
    assert!(parse("'a/d0/old'", "'a/d0/older'").is_empty());
}
