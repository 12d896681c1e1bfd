//! Tests the web UI in a real browser against a real cluster. The specs in `tests/browser` control
//! the browser. This program starts the cluster and injects the faults that the specs request.

mod control_server;
mod demo;
mod lab;
mod site_with_users;

use anyhow::ensure;
use control_server::ControlServer;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::released;
use labkeeper_tests::repo::root;
use labkeeper_tests::{Cluster, Lab, Setup, doc_section, skip};
use libtest_mimic::{Arguments, Trial};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::SystemTime;
use tokio::task::JoinSet;

/// Spec files that need their own site instead of the default lab.
const MEMBERS_SPEC: &str = "members";
const AUTH_SPEC: &str = "closed";
const BUDGETS_SPEC: &str = "budgets";
const DEMO_SPEC: &str = "demo";
/// Spec files that neither kill nor freeze a node, and so get the long lease.
const SPECS_WITHOUT_NODE_FAULTS: [&str; 10] = [
    "alarms", "colours", "flood", "live", "look", "page", "past", "setpoint", "tags", "trends",
];

/// Makes each spec file one test, so that the runner can time, select and overlap them.
fn main() -> anyhow::Result<ExitCode> {
    let tests = specs()?.into_iter().map(|spec| {
        // The budgets are a benchmark that takes minutes: `make budgets`.
        let is_ignored = spec == BUDGETS_SPEC;
        Trial::test(spec.clone(), move || {
            run(&spec).map_err(|error| format!("{error:#}").into())
        })
        .with_ignored_flag(is_ignored)
    });
    Ok(libtest_mimic::run(&Arguments::from_args(), tests.collect()).exit_code())
}

/// Returns the names of all spec files, or those that `LABKEEPER_SPECS=alarms,flood` selects.
fn specs() -> anyhow::Result<BTreeSet<String>> {
    if let Ok(chosen) = std::env::var("LABKEEPER_SPECS") {
        return Ok(chosen.split(',').map(str::to_owned).collect());
    }
    let mut specs = BTreeSet::new();
    for entry in std::fs::read_dir(root().join("tests/browser"))? {
        specs.extend(
            entry?
                .file_name()
                .to_string_lossy()
                .strip_suffix(".spec.ts")
                .map(str::to_owned),
        );
    }
    ensure!(
        [MEMBERS_SPEC, AUTH_SPEC, BUDGETS_SPEC, DEMO_SPEC]
            .iter()
            .all(|spec| specs.contains(*spec)),
        "a spec file is missing: {specs:?}"
    );
    Ok(specs)
}

fn has_chromium() -> bool {
    Command::new(root().join("tests/browser/chromium.sh"))
        .arg("--version")
        .output()
        .is_ok_and(|output| output.status.success())
}

#[tokio::main(flavor = "current_thread")]
async fn run(spec: &str) -> anyhow::Result<()> {
    if !has_chromium() {
        skip::missing("it needs Chromium; install it, or set LABKEEPER_CHROMIUM to its path");
        return Ok(());
    }

    match spec {
        AUTH_SPEC => login_and_read_only_view_work_with_authentication().await,
        MEMBERS_SPEC => web_ui_follows_node_upgrades_additions_and_removals().await,
        BUDGETS_SPEC => web_ui_stays_within_its_performance_budgets().await,
        DEMO_SPEC => demo::run(DEMO_SPEC).await,
        _ if site_with_users::file_of(spec).exists() => site_with_users::run(spec).await,
        _ => run_spec_in_new_lab(spec).await,
    }
}

/// Each spec file gets a fresh lab. Alarms count their activations for minutes, so earlier specs
/// would trigger chatter and flood detection.
async fn run_spec_in_new_lab(spec: &str) -> anyhow::Result<()> {
    let mut setup = Setup::new(3, lab::site()?);
    if SPECS_WITHOUT_NODE_FAULTS.contains(&spec) {
        setup = setup.with_long_lease();
    }
    let mut cluster = setup.uninitialised().await?;
    // Set normal values before the first poll, so that the test starts without alarms.
    lab::reset_inputs(&cluster).await?;
    cluster.initialize().await?;
    // The nodes record their own readings from this time on.
    let started_at = SystemTime::now();
    cluster.apply().await?;
    cluster.wait_settled().await?;
    lab::import_history(&cluster, started_at).await?;
    lab::write_initial_setpoints(&cluster).await?;
    run_spec(&mut cluster, spec, &[]).await?;
    cluster.finish()
}

async fn login_and_read_only_view_work_with_authentication() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, lab::site_with_two_person_tag()?)
        .with_clocks()
        .uninitialised()
        .await?;
    let view = Port::reserve()?;
    let node = &mut cluster.nodes[2];
    node.stop().await?;
    let listen = format!(
        "[listen]\nview = \"{}\"\nview_for = \"token\"\n",
        view.address()
    );
    std::fs::write(
        node.config(),
        std::fs::read_to_string(node.config())?.replace("[listen]\n", &listen),
    )?;
    node.start().await?;
    lab::reset_inputs(&cluster).await?;
    cluster.initialize_with_auth().await?;
    cluster.apply().await?;
    cluster.wait_settled().await?;
    let ca = cluster.nodes[0]
        .data_dir()
        .join("keys/ca.crt")
        .display()
        .to_string();
    let token = cluster.admin_token()?;
    let view = format!("https://{}", view.address());
    run_spec(
        &mut cluster,
        AUTH_SPEC,
        &[
            ("LABKEEPER_TOKEN", &token),
            ("LABKEEPER_VIEW", &view),
            ("NODE_EXTRA_CA_CERTS", &ca),
        ],
    )
    .await?;
    cluster.finish()
}

/// Starts with the released binary if one is available.
async fn web_ui_follows_node_upgrades_additions_and_removals() -> anyhow::Result<()> {
    let mut setup = Setup::new(3, Lab::standard()?).with_clocks();
    if let Some(released) = released::program() {
        setup = setup.with_program(&released);
    }
    let mut cluster = setup.start().await?;
    run_spec(&mut cluster, MEMBERS_SPEC, &[]).await?;
    cluster.finish()
}

/// `LABKEEPER_WRITE=benches/results.md` writes the results to that file.
async fn web_ui_stays_within_its_performance_budgets() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, lab::site_with_10k_tags()?).start().await?;
    let mut counters = JoinSet::new();
    cluster
        .lab()
        .devices()
        .into_iter()
        .for_each(|device| drop(counters.spawn(lab::run_counter(device))));
    let results_file = cluster.dir().join("figures");
    run_spec(
        &mut cluster,
        BUDGETS_SPEC,
        &[("LABKEEPER_FIGURES", &results_file.display().to_string())],
    )
    .await?;
    let report = lab::report(&std::fs::read_to_string(results_file)?);
    println!("{report}");
    if let Some(path) = std::env::var_os("LABKEEPER_WRITE") {
        doc_section::write_section(Path::new(&path), "page", &report)?;
    }
    cluster.finish()
}

/// Runs one spec file and serves its control requests until it finishes. `LABKEEPER_ONLY` selects
/// tests by title.
async fn run_spec(
    cluster: &mut Cluster,
    spec: &str,
    environment: &[(&str, &str)],
) -> anyhow::Result<()> {
    let mut server = ControlServer::start().await?;
    let urls: Vec<String> = cluster
        .nodes
        .iter()
        .map(|node| node.client.url(""))
        .collect();
    let mut browser = tokio::process::Command::new("npm")
        .args(["test", "--prefix"])
        .arg(root().join("tests/browser"))
        .env("LABKEEPER_HTTP", urls.join(","))
        .env("LABKEEPER_STAGE", server.url())
        .env("LABKEEPER_SPEC", spec)
        .envs(environment.iter().copied())
        .kill_on_drop(true)
        .spawn()?;
    let status = loop {
        tokio::select! {
            status = browser.wait() => break status?,
            // Execute the request here, not in the HTTP handler: a child process is killed when the
            // task that started it ends.
            request = server.next() => request?.execute(cluster).await,
        }
    };
    ensure!(status.success(), "the browser test failed: {status}");
    Ok(())
}
