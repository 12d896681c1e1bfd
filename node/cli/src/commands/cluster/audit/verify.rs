//! `labkeeper audit verify`: verifies the hash chain of an exported file or of every node. Also
//! compares the nodes with each other.

use super::super::status;
use super::row::{self, AuditRow};
use super::{Pages, VerifyArgs};
use crate::client::Client;
use crate::client::connection::is_socket;
use crate::error::CliError;
use crate::output::{JsonLayout, note};
use labkeeper_audit::BLOCK_ENTRIES;
use labkeeper_machine::{AUDIT_MAX, chain};
use labkeeper_model::ErrorCode;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;

/// Maps an entry number to the first node that returned the entry, and to the entry's hash on that
/// node.
type Seen = BTreeMap<u64, (String, Option<String>)>;

/// The verification result of one file or node. Its keys are stable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
struct VerifyResult {
    /// The file or the node.
    place: String,
    entries: usize,
    first: Option<u64>,
    last: Option<u64>,
    /// The hash of the newest entry. Users should store it elsewhere.
    hash: Option<String>,
    /// The problem that was found, or `null` if there is none.
    error: Option<String>,
    /// Whether the node responded.
    asked: bool,
    /// Whether the node was left out because it requires a login.
    #[serde(skip)]
    needs_login: bool,
    /// The hash that the next entry must continue.
    #[serde(skip)]
    anchor: Option<chain::Hash>,
}

impl VerifyResult {
    fn new(place: String) -> Self {
        Self {
            place,
            asked: true,
            ..Self::default()
        }
    }

    /// Verifies the next entry. Only the first problem is kept.
    fn add(&mut self, row: &AuditRow) -> Result<(), CliError> {
        let file_error = |message: String| {
            CliError::failed(
                ErrorCode::BadAuditFile,
                format!("{}: {message}", self.place),
            )
        };
        let anchor = self
            .anchor
            .map_or_else(|| row.previous_hash(), Ok)
            .map_err(file_error)?;
        let entry = row.entry().map_err(file_error)?;

        let number = self.last.map_or(row.number, |last| last.saturating_add(1));
        let out_of_order = chain::ChainBreak {
            number,
            kind: chain::ChainBreakKind::OutOfOrder { found: row.number },
        };
        let problem = if row.number == number {
            chain::verify(anchor, [&entry]).err()
        } else {
            Some(out_of_order)
        };
        self.report(problem.map(|problem| problem.to_string()));

        self.anchor = Some(entry.hash.unwrap_or(anchor));
        self.entries += 1;
        self.first = self.first.or(Some(row.number));
        self.last = Some(row.number);
        self.hash.clone_from(&row.hash);
        Ok(())
    }

    fn report(&mut self, problem: Option<String>) {
        self.error = self.error.take().or(problem);
    }
}

/// Runs the command.
pub(super) async fn run(args: &VerifyArgs) -> Result<(), CliError> {
    let output = args.client.output();
    let results = match &args.file {
        Some(file) => vec![verify_file(file, args.from)?],
        None => verify_all_nodes(&Client::new(&args.client)?, args.from).await?,
    };

    if output.json {
        output.json(&results, JsonLayout::Document)?;
    } else {
        results
            .iter()
            .try_for_each(|result| output.line(describe(result)))?;
    }

    let problems: Vec<String> = results
        .iter()
        .filter_map(|v| {
            v.error
                .as_ref()
                .map(|error| format!("{}: {error}", v.place))
        })
        .collect();
    if let Some(warning) = incomplete_warning(&results)? {
        note(warning);
    }

    if problems.is_empty() {
        Ok(())
    } else {
        Err(CliError::failed(
            ErrorCode::AuditBroken,
            problems.join(", "),
        ))
    }
}

/// Returns a warning that names the nodes that did not respond, if there are any.
///
/// # Errors
/// Fails if none of the nodes responded, because nothing was verified.
fn incomplete_warning(results: &[VerifyResult]) -> Result<Option<String>, CliError> {
    let missing: Vec<&str> = results
        .iter()
        .filter(|result| !result.asked)
        .map(|result| result.place.as_str())
        .collect();
    let names = missing.join(", ");

    match results.len() - missing.len() {
        _ if missing.is_empty() => Ok(None),
        0 => Err(CliError::failed(
            ErrorCode::NodeUnreachable,
            format!("no audit log was verified; unreachable: {names}"),
        )),
        checked => Ok(Some(format!(
            "warning: only {checked} of {} nodes responded; not verified or compared: {names}",
            results.len()
        ))),
    }
}

fn verify_file(file: &Path, from: u64) -> Result<VerifyResult, CliError> {
    let file_error = |message: String| {
        CliError::usage(
            ErrorCode::BadAuditFile,
            format!("{}: {message}", file.display()),
            ErrorCode::BadAuditFile.remedy(),
        )
    };
    let input = std::fs::File::open(file).map_err(|error| file_error(error.to_string()))?;

    let mut result = VerifyResult::new(file.display().to_string());
    for row in row::read(std::io::BufReader::new(input)) {
        let row = row.map_err(file_error)?;
        if result.entries > 0 || !(1..from).contains(&row.number) {
            result.add(&row)?;
        }
    }
    Ok(result)
}

async fn verify_all_nodes(client: &Client, from: u64) -> Result<Vec<VerifyResult>, CliError> {
    let status = status::fetch(client).await?;
    // admin.sock needs no login, but reaches only its own node.
    let is_at_socket = client.single_endpoint().is_ok_and(is_socket);

    let mut seen = Seen::new();
    let mut results = vec![];
    for node in status.nodes {
        let remote = Client::with_endpoints(vec![node.grpc], client.timeout())?;
        let is_local = is_at_socket && node.name == status.answered_by;
        let mut result = VerifyResult::new(node.name.clone());

        match verify_node(
            Pages::new(if is_local { client } else { &remote }, from),
            &mut result,
            &mut seen,
        )
        .await
        {
            Ok(()) => {}
            Err(error) if error.is_access_error() && (is_local || !is_at_socket) => {
                return Err(error);
            }
            Err(error)
                if result.error.is_some()
                    || error.has_code(ErrorCode::DataDirUnusable)
                    || error.has_code(ErrorCode::BadAuditFile) =>
            {
                result.report(Some(error.to_string()));
            }
            Err(error) => {
                result = VerifyResult {
                    place: node.name,
                    needs_login: error.is_access_error(),
                    ..VerifyResult::default()
                }
            }
        }
        results.push(result);
    }

    Ok(results)
}

async fn verify_node(
    mut pages: Pages<'_>,
    result: &mut VerifyResult,
    seen: &mut Seen,
) -> Result<(), CliError> {
    while !pages.is_done {
        let (gap, mut rows) = pages.fetch().await?;
        result.report(gap);
        rows.iter().try_for_each(|row| result.add(row))?;

        // A hash covers all earlier entries, so one for each file is enough to compare archives.
        let recent_from = pages.end.unwrap_or(0).saturating_sub(AUDIT_MAX as u64);
        rows.retain(|row| row.number >= recent_from || row.number.is_multiple_of(BLOCK_ENTRIES));
        let difference = first_difference(seen, &result.place, &rows);
        result.report(difference);
    }
    Ok(())
}

/// Finds the first entry whose hash differs from another node's. A recomputed chain is valid in
/// itself, but differs from the other nodes' chains.
fn first_difference(seen: &mut Seen, node: &str, rows: &[AuditRow]) -> Option<String> {
    let mut found = None;
    for row in rows {
        let (other, hash) = seen
            .entry(row.number)
            .or_insert_with(|| (node.to_owned(), row.hash.clone()));
        if *hash != row.hash && found.is_none() {
            found = Some(format!(
                "entry {} differs from the one on {other}",
                row.number
            ));
        }
    }
    found
}

fn describe(result: &VerifyResult) -> String {
    let place = &result.place;
    if result.needs_login {
        return format!(
            "{place}: not verified or compared; run `labkeeper login` as an engineer, or use that node's admin.sock"
        );
    }
    if !result.asked {
        return format!("{place}: unreachable, so its audit log was not verified or compared");
    }

    let range = result
        .first
        .zip(result.last)
        .map_or("no entries".to_owned(), |(first, last)| {
            format!("entries {first} to {last}")
        });
    let hash = result.hash.as_deref().unwrap_or("none");
    match &result.error {
        None => format!("{place}: {range} verified; the newest has hash {hash}"),
        Some(error) => format!("{place}: {range}: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::CommandId;
    use labkeeper_proto::v1;

    /// Returns `count` entries with a valid hash chain.
    fn rows(count: u64) -> Vec<AuditRow> {
        let mut before = chain::GENESIS;
        let mut rows = vec![];
        for number in 1..=count {
            let mut wire = v1::AuditEntry {
                number,
                log_index: 2 * number,
                time_unix_ns: 1_772_366_400_123_456_789,
                actor: "ann".into(),
                action: "setpoint".into(),
                target: "cryo/a/t".into(),
                detail: "a \"quote\", a comma\nand a line".into(),
                before: "4".into(),
                command_id: CommandId([7; 16]).to_string(),
                refused: if number == 2 {
                    "LAB3005".into()
                } else {
                    String::new()
                },
                proof: if number == 3 {
                    "password".into()
                } else {
                    String::new()
                },
                from: if number >= 3 {
                    "10.0.0.7".into()
                } else {
                    String::new()
                },
                ..v1::AuditEntry::default()
            };
            let entry = AuditRow::new(&before, wire.clone())
                .entry()
                .expect("an entry");
            let hash = chain::hash_of(&before, &entry);
            wire.hash = hash.to_vec();
            rows.push(AuditRow::new(&before, wire));
            before = hash;
        }
        rows
    }

    fn verify_chain(place: String, rows: &[AuditRow]) -> Result<VerifyResult, CliError> {
        let mut result = VerifyResult::new(place);
        rows.iter().try_for_each(|row| result.add(row))?;
        Ok(result)
    }

    fn error_of(rows: &[AuditRow]) -> Option<String> {
        verify_chain("f".into(), rows).expect("a result").error
    }

    #[test]
    fn credential_is_hashed_and_its_column_is_omitted_if_unused() {
        for write in [row::to_jsonl, row::to_csv] {
            assert!(!write(&rows(2)).expect("a text").contains("proof"));
            let forged = row::parse(
                &write(&rows(4))
                    .expect("a text")
                    .replace("password", "local"),
            )
            .expect("rows");
            assert!(error_of(&forged).is_some_and(|error| error.starts_with("entry 3 ")));
        }
    }

    #[test]
    fn export_round_trips_and_verifies_in_both_formats() {
        let rows = rows(4);
        for text in [row::to_jsonl(&rows), row::to_csv(&rows)] {
            let back = row::parse(&text.expect("a text")).expect("rows");
            assert_eq!(back, rows);
            assert_eq!((error_of(&back), error_of(&back[2..])), (None, None));
        }
    }

    #[test]
    fn csv_escapes_formulas_and_still_verifies_with_or_without_the_escapes() {
        let wire = v1::AuditEntry {
            number: 1,
            actor: "=1+1".into(),
            target: "@cell".into(),
            detail: "-5 -> -6.5 A".into(),
            before: "-5".into(),
            after: "-6.5".into(),
            reason: "'quoted".into(),
            from: "+1".into(),
            ..v1::AuditEntry::default()
        };
        let hash = chain::hash_of(
            &chain::GENESIS,
            &AuditRow::new(&[], wire.clone()).entry().expect("an entry"),
        )
        .to_vec();
        let rows = [AuditRow::new(&[], v1::AuditEntry { hash, ..wire })];
        let text = row::to_csv(&rows).expect("a text");
        assert!(
            text.contains(",'=1+1,,'@cell,'-5 -> -6.5 A,-5,-6.5,''quoted,")
                && text.ends_with(",'+1\n"),
            "{text}"
        );
        for export in [text.clone(), text.replace(",'", ",")] {
            assert_eq!(row::parse(&export).expect("rows"), rows);
        }
        assert!(error_of(&row::parse(&text.replace("=1+1", "=1+2")).expect("rows")).is_some());
    }

    #[test]
    fn changed_removed_or_reordered_entry_is_detected() {
        let text = row::to_jsonl(&rows(4)).expect("a text");
        let edited = |change: &dyn Fn(&mut Vec<String>)| {
            let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
            change(&mut lines);
            error_of(&row::parse(&lines.join("\n")).expect("rows")).expect("a verification error")
        };
        let changed = edited(&|lines| lines[1] = lines[1].replace("\"ann\"", "\"bob\""));
        assert!(
            changed.starts_with("entry 2 does not match its hash"),
            "{changed}"
        );
        assert_eq!(
            edited(&|lines| drop(lines.remove(2))),
            "entry 3 is missing: found entry 4 instead"
        );
        assert_eq!(
            edited(&|lines| lines.swap(1, 2)),
            "entry 2 is missing: found entry 3 instead"
        );
        let forged = edited(&|lines| {
            let before = lines[0].clone();
            lines[0] = before.replace("\"4\"", "\"9\"");
        });
        assert!(
            forged.starts_with("entry 1 does not match its hash"),
            "{forged}"
        );
    }

    #[test]
    fn recomputed_chain_is_detected_by_comparing_nodes() {
        let mut seen = BTreeMap::new();
        assert_eq!(first_difference(&mut seen, "lab-a", &rows(3)), None);
        assert_eq!(
            first_difference(&mut seen, "lab-b", &rows(4)),
            None,
            "a node that is ahead has not diverged"
        );
        let mut forged = rows(3);
        forged[1].hash = forged[0].hash.clone();
        assert_eq!(
            first_difference(&mut seen, "lab-c", &forged),
            Some("entry 2 differs from the one on lab-a".into())
        );
    }

    #[test]
    fn unreachable_nodes_are_named_and_verifying_none_is_an_error() {
        let node = |name: &str, asked| VerifyResult {
            asked,
            ..verify_chain(name.into(), &[]).expect("a result")
        };
        assert_eq!(
            incomplete_warning(&[node("a", true), node("b", true)]),
            Ok(None)
        );
        let warning = incomplete_warning(&[node("a", true), node("b", false), node("c", false)])
            .expect("no error");
        assert_eq!(
            warning.as_deref(),
            Some("warning: only 1 of 3 nodes responded; not verified or compared: b, c")
        );
        let error = incomplete_warning(&[node("a", false)])
            .expect_err("an error")
            .to_string();
        assert!(
            error
                .starts_with("LAB4009 node_unreachable: no audit log was verified; unreachable: a"),
            "{error}"
        );
    }

    #[test]
    fn entry_keys_are_stable() {
        let keys = row::to_csv(&rows(1))
            .expect("a text")
            .lines()
            .next()
            .expect("a header")
            .to_owned();
        assert_eq!(
            keys,
            "number,log_index,time,by,action,target,detail,before,after,reason,command_id,refused,hash_before,hash"
        );
    }

    #[test]
    fn invalid_export_is_rejected_with_its_line_number() {
        assert!(
            row::parse("{\"number\":1}\n")
                .expect_err("an error")
                .starts_with("line 1: missing field")
        );
        assert!(row::parse("a,b\n1,2\n").is_err());
        assert_eq!(row::parse(""), Ok(vec![]));
    }
}
