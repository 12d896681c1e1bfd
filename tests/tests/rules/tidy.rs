//! Checks the repository's conventions for comments, whitespace, links and documentation. Each
//! failure message explains its rule.

use anyhow::Context as _;
use labkeeper_tests::repo::{self, File, manifest, text};

const TEXT_FILE_SUFFIXES: [&str; 14] = [
    ".rs", ".proto", ".ts", ".mjs", ".svelte", ".css", ".html", ".py", ".sh", ".toml", ".yml",
    ".md", ".mk", "Makefile",
];

pub(crate) fn assert_no_violations(rule: &str, violations: &[String]) {
    assert!(
        violations.is_empty(),
        "{rule}\n  {}",
        violations.join("\n  ")
    );
}

#[test]
fn texts_have_no_todo_markers_or_dated_phrases() -> anyhow::Result<()> {
    // The words are concatenated so that this file does not break its own rule.
    let markers = [
        ["TO", "DO"].concat(),
        ["FIX", "ME"].concat(),
        ["XX", "X"].concat(),
        ["HA", "CK"].concat(),
    ];
    let phrases = [
        ["no lon", "ger"].concat(),
        ["for no", "w"].concat(),
        ["tempo", "rary hack"].concat(),
    ];
    let mut violations = Vec::new();
    for file in repo::files_ending(&TEXT_FILE_SUFFIXES)?
        .iter()
        .filter(|file| file.path != "CHANGELOG.md")
    {
        for word in markers.iter().chain(&phrases) {
            violations.extend(
                text::lines_with_word(&file.text, word)
                    .iter()
                    .map(|line| format!("{}:{line} contains {word:?}", file.path)),
            );
        }
    }
    assert_no_violations(
        "Put unfinished work in an issue. Describe the present behaviour, not its history or future.",
        &violations,
    );
    Ok(())
}

#[test]
fn every_rust_file_has_a_header_comment() -> anyhow::Result<()> {
    let without_header: Vec<_> = repo::files_ending(&[".rs"])?
        .into_iter()
        // A unit test file shares the header of the file that it tests.
        .filter(|file| !file.path.ends_with("_tests.rs") && !file.text.starts_with("//!"))
        .map(|file| file.path)
        .collect();
    assert_no_violations(
        "Start each file with a `//!` comment: its purpose, its states and what it must not depend on.",
        &without_header,
    );
    Ok(())
}

#[test]
fn files_have_no_stray_whitespace() -> anyhow::Result<()> {
    let mut violations = Vec::new();
    for file in repo::files_ending(&TEXT_FILE_SUFFIXES)? {
        let tabs_allowed = file.path.ends_with("Makefile") || file.path.ends_with(".mk");
        for (at, line) in file.text.lines().enumerate() {
            if line.ends_with([' ', '\t', '\r']) {
                violations.push(format!("{}:{} has trailing whitespace", file.path, at + 1));
            }
            if !tabs_allowed && line.contains('\t') {
                violations.push(format!("{}:{} has a tab", file.path, at + 1));
            }
        }
        if !file.text.is_empty() && !file.text.ends_with('\n') {
            violations.push(format!("{} does not end with a newline", file.path));
        }
    }
    assert_no_violations("Stray whitespace adds noise to reviews.", &violations);
    Ok(())
}

#[test]
fn files_contain_no_host_specific_paths() -> anyhow::Result<()> {
    let mut host_paths = vec![
        ["/ro", "ot/"].concat(),
        ["/ho", "me/"].concat(),
        ["/Us", "ers/"].concat(),
    ];
    let root = repo::root();
    // If the checkout is directly under `/`, its path is so short that it could match unrelated
    // text.
    host_paths.extend((root.components().count() > 2).then(|| root.display().to_string()));
    let mut violations = Vec::new();
    for file in repo::files_ending(&TEXT_FILE_SUFFIXES)? {
        for (at, line) in file.text.lines().enumerate() {
            violations.extend(
                host_paths
                    .iter()
                    .filter(|path| line.contains(*path))
                    .map(|path| format!("{}:{} has {path}", file.path, at + 1)),
            );
        }
    }
    assert_no_violations("Do not use paths that exist on only one host.", &violations);
    Ok(())
}

#[test]
fn markdown_links_point_to_existing_files_and_headings() -> anyhow::Result<()> {
    let mut violations = Vec::new();
    for file in repo::files_ending(&[".md"])? {
        let page = repo::root().join(&file.path);
        let dir = page.parent().context("a page has a directory")?;
        for (target, anchor) in text::local_links(&file.text) {
            let path = if target.is_empty() {
                page.clone()
            } else {
                dir.join(target)
            };
            if !path.exists() {
                violations.push(format!(
                    "{} links to {target}, which does not exist",
                    file.path
                ));
            } else if !anchor.is_empty()
                && path.extension().is_some_and(|extension| extension == "md")
            {
                let anchors = text::heading_anchors(&std::fs::read_to_string(&path)?);
                if !anchors.iter().any(|known| known == anchor) {
                    violations.push(format!(
                        "{} links to {target}#{anchor}, which is not a heading",
                        file.path
                    ));
                }
            }
        }
    }
    assert_no_violations("Fix these broken links.", &violations);
    Ok(())
}

#[test]
fn every_program_is_documented() -> anyhow::Result<()> {
    let pages: Vec<File> = repo::files_ending(&[".md"])?;
    let programs = manifest::crates()?
        .into_iter()
        .flat_map(|package| package.programs);
    let undocumented: Vec<_> = programs
        .filter(|name| {
            !pages
                .iter()
                .any(|page| page.text.contains(&format!("`{name}")))
        })
        .collect();
    assert_no_violations(
        "Mention every executable in the documentation.",
        &undocumented,
    );
    Ok(())
}

#[test]
fn failing_test_example_in_contributing_guide_still_applies() -> anyhow::Result<()> {
    let guide = std::fs::read_to_string(repo::root().join("CONTRIBUTING.md"))?;
    let (_, example) = guide
        .split_once("$ sed -i 's/")
        .context("CONTRIBUTING.md has no sed example")?;
    let (pattern, rest) = example
        .split_once('/')
        .context("the sed example has no pattern")?;
    let file = rest
        .split_whitespace()
        .find(|word| word.ends_with(".rs"))
        .context("the sed example names no file")?;
    let is_present = std::fs::read_to_string(repo::root().join(file))?.contains(pattern);
    assert!(
        is_present,
        "CONTRIBUTING.md replaces {pattern:?}, which is not in {file}: pick another line and check that a test fails"
    );
    Ok(())
}

#[test]
fn every_system_test_file_is_listed_in_the_docs() -> anyhow::Result<()> {
    let page = std::fs::read_to_string(repo::root().join("docs/internals/testing/system.md"))?;
    let rows: Vec<&str> = page.lines().filter(|line| line.starts_with("| ")).collect();
    let files = repo::files_ending(&[".rs"])?
        .into_iter()
        .filter_map(|file| Some(file.path.strip_prefix("tests/tests/system/")?.to_owned()));
    let missing: Vec<_> = files
        .filter(|name| {
            name != "main.rs" && !rows.iter().any(|row| row.contains(&format!("{name}`")))
        })
        .collect();
    assert_no_violations(
        "Add a row to docs/internals/testing/system.md that says which guarantees the file tests.",
        &missing,
    );
    Ok(())
}
