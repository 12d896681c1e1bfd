//! `labkeeper doctor`: checks this host and its site, and prints each problem with its remedy. It
//! changes nothing. It connects to no device, because a second connection could disconnect the
//! owner.

mod host;
mod routes;
mod site;

use super::node::LocalNodeArgs;
use crate::client::local_node;
use crate::commands::alarms;
use crate::commands::cluster::access::authentication::{
    NO_USERS, NO_USERS_REMEDY, is_closed_without_users,
};
use crate::commands::cluster::{health, status};
use crate::commands::site::notify;
use crate::error::CliError;
use crate::output::{JsonLayout, Output, row};
use labkeeper_config::NodeConfig;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use serde::Serialize;

/// Check this host and its site for problems
///
/// Checks the host's ports, clock and disk, and the health of the site. Exits with status 1 if it
/// finds a fault.
#[derive(Debug, clap::Args)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    node: LocalNodeArgs,
    /// Print JSON with stable keys
    #[arg(long)]
    json: bool,
}

/// The result of one check. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Finding {
    check: &'static str,
    /// "ok", "warning" or "fault".
    verdict: &'static str,
    text: String,
    remedy: String,
    #[serde(skip)]
    code: Option<ErrorCode>,
}

impl Finding {
    fn ok(check: &'static str, text: impl Into<String>) -> Self {
        Self {
            check,
            verdict: "ok",
            text: text.into(),
            remedy: String::new(),
            code: None,
        }
    }

    /// Creates a finding for a problem that does not prevent operation yet.
    fn warning(check: &'static str, text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            verdict: "warning",
            remedy: remedy.into(),
            ..Self::ok(check, text)
        }
    }

    fn fault(
        check: &'static str,
        code: ErrorCode,
        text: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            verdict: "fault",
            code: Some(code),
            ..Self::warning(check, text, remedy)
        }
    }
}

/// Runs the command.
pub(crate) async fn run(args: DoctorArgs) -> Result<(), CliError> {
    let path = args.node.path();
    let output = Output { json: args.json };
    if path.try_exists().is_ok_and(|exists| !exists) {
        let missing = Finding::warning(
            "configuration",
            format!("{} does not exist", path.display()),
            "run `labkeeper setup` to create it",
        );
        return print_findings(
            output,
            &[
                vec![missing],
                before_setup(&super::setup::default_config()?),
            ]
            .concat(),
        );
    }

    let config = NodeConfig::load(path)?;
    let mut findings = vec![Finding::ok(
        "configuration",
        format!("{} configures node {}", path.display(), config.name),
    )];

    let client = local_node::client(&config)?;
    let status = status::fetch(&client).await;
    findings.extend(host::findings(
        &config,
        status.as_ref().is_ok_and(|status| {
            !health::own_stall(status).is_empty() || health::is_starved(status)
        }),
    ));

    match status {
        Ok(status) if status.answered_by == config.name.as_str() => {
            // A node without a site may list no alarms. The status shows that problem.
            let listed = alarms::fetch(&client, v1::ListAlarmsRequest::default())
                .await
                .unwrap_or_default();
            findings.extend(site::other_sites(&status, &listed.alarms));
            findings.extend(site::findings(
                &status,
                labkeeper_host::clock::host_time().as_millis(),
            ));
            findings.extend(listed.alarms.iter().filter_map(site::lost_service));
            let deliveries = notify::fetch(&client).await.unwrap_or_default();
            findings.extend(routes::findings(&deliveries));
            if status.initialised && is_closed_without_users(&client).await {
                findings.push(Finding::warning("users", NO_USERS, NO_USERS_REMEDY));
            }
        }
        other => {
            let reason = other.map_or_else(
                |failure| failure.error.message,
                |status| {
                    format!(
                        "a different node, {}, responds at its address",
                        status.answered_by
                    )
                },
            );
            let remedy =
                "run this as root; if the node is not running, `journalctl -u labkeeper` shows why";
            findings.push(Finding::fault(
                "node",
                ErrorCode::NodeUnreachable,
                reason,
                remedy,
            ));
            findings.extend(host::ports(&config));
        }
    }

    print_findings(output, &findings)
}

/// Runs the checks that apply to a node that has never run.
pub(crate) fn before_setup(config: &NodeConfig) -> Vec<Finding> {
    [
        host::findings(config, false),
        host::ports(config),
        host::seeds(config),
    ]
    .concat()
}

/// Prints the findings.
pub(crate) fn print_findings(output: Output, findings: &[Finding]) -> Result<(), CliError> {
    if output.json {
        output.json(&findings, JsonLayout::Document)?;
    } else {
        let rows = findings.iter().flat_map(|finding| {
            [
                row([finding.verdict, finding.check, &finding.text]),
                row(["", "", &finding.remedy]),
            ]
        });
        output.table(&rows.filter(|row| !row[2].is_empty()).collect::<Vec<_>>())?;
    }

    findings
        .iter()
        .find_map(|finding| {
            Some(CliError::failed_with(
                finding.code?,
                &finding.text,
                &finding.remedy,
            ))
        })
        .map_or(Ok(()), Err)
}
