//! The web page in a real browser, over a real cluster: `tests/browser` drives it, this starts what it looks at, and does to it what its
//! tests ask for.

mod lab;
mod stage;

use anyhow::ensure;
use labkeeper_tests::ports::Port;
use labkeeper_tests::repo::root;
use labkeeper_tests::{Cluster, Lab, Setup, page, released};
use stage::Stage;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::SystemTime;
use tokio::task::JoinSet;

/// Files of tests that need another site than the lab.
const MEMBERS: &str = "members";
const CLOSED: &str = "closed";
const BUDGETS: &str = "budgets";

/// Each file has a new lab: alarms remember for minutes how often they came, and would chatter and flood by what others did.
/// `LABKEEPER_SPECS=alarms,flood` chooses files.
#[tokio::test]
async fn an_operator_works_with_the_lab_through_its_page() -> anyhow::Result<()> {
    let specs = std::env::var("LABKEEPER_SPECS").map_or_else(|_| specs(), |chosen| Ok(chosen.split(',').map(str::to_owned).collect()))?;
    let mut failed = vec![];
    for spec in specs {
        failed.extend(in_a_new_lab(&spec).await.err().map(|error| format!("{spec}: {error:#}")));
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}

fn specs() -> anyhow::Result<BTreeSet<String>> {
    let mut specs = BTreeSet::new();
    for entry in std::fs::read_dir(root().join("tests/browser"))? {
        specs.extend(entry?.file_name().to_string_lossy().strip_suffix(".spec.ts").map(str::to_owned));
    }
    ensure!([MEMBERS, CLOSED, BUDGETS].iter().all(|other| specs.remove(*other)), "these are not the browser's tests: {specs:?}");
    Ok(specs)
}

async fn in_a_new_lab(spec: &str) -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, lab::site()?).uninitialised().await?;
    // Turned before anybody reads it: the day begins without an alarm.
    lab::calm(&cluster).await?;
    cluster.found().await?;
    // From then on the nodes record what they read.
    let began = SystemTime::now();
    cluster.apply().await?;
    cluster.settled().await?;
    lab::remember(&cluster, began).await?;
    lab::set(&cluster).await?;
    browse(&mut cluster, spec, &[]).await?;
    cluster.finish()
}

#[tokio::test]
async fn people_log_in_at_a_closed_site_and_guests_look_on() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, lab::guarded()?).with_clocks().uninitialised().await?;
    let (view, node) = (Port::reserve()?, &mut cluster.nodes[2]);
    node.stop().await?;
    let listen = format!("[listen]\nview = \"{}\"\nview_for = \"token\"\n", view.address());
    std::fs::write(node.config(), std::fs::read_to_string(node.config())?.replace("[listen]\n", &listen))?;
    node.start().await?;
    lab::calm(&cluster).await?;
    cluster.found_closed().await?;
    cluster.apply().await?;
    cluster.settled().await?;
    let ca = cluster.nodes[0].data_dir().join("keys/ca.crt").display().to_string();
    let (token, view) = (cluster.admin_token()?, format!("https://{}", view.address()));
    browse(&mut cluster, CLOSED, &[("LABKEEPER_TOKEN", &token), ("LABKEEPER_VIEW", &view), ("NODE_EXTRA_CA_CERTS", &ca)]).await?;
    cluster.finish()
}

/// Begins with the released program, where there is one.
#[tokio::test]
async fn nodes_are_upgraded_added_and_removed_under_its_eyes() -> anyhow::Result<()> {
    let mut setup = Setup::new(3, Lab::standard()?).with_clocks();
    if let Some(released) = released::program() {
        setup = setup.run_by(&released);
    }
    let mut cluster = setup.start().await?;
    browse(&mut cluster, MEMBERS, &[]).await?;
    cluster.finish()
}

/// `LABKEEPER_WRITE=docs/benchmarks.md` writes the figures there.
#[tokio::test]
#[ignore = "it measures, for minutes: `make budgets`"]
async fn the_page_keeps_within_its_budgets() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, lab::ten_thousand()?).start().await?;
    let mut counting = JoinSet::new();
    cluster.lab().devices().into_iter().for_each(|device| drop(counting.spawn(lab::count(device))));
    let figures = cluster.dir().join("figures");
    browse(&mut cluster, BUDGETS, &[("LABKEEPER_FIGURES", &figures.display().to_string())]).await?;
    let report = lab::report(&std::fs::read_to_string(figures)?);
    println!("{report}");
    if let Some(path) = std::env::var_os("LABKEEPER_WRITE") {
        page::write_section(Path::new(&path), "page", &report)?;
    }
    cluster.finish()
}

/// Runs the browser's tests of one file, and does what they ask for meanwhile. `LABKEEPER_ONLY` chooses among them by title.
async fn browse(cluster: &mut Cluster, spec: &str, environment: &[(&str, &str)]) -> anyhow::Result<()> {
    let mut stage = Stage::open().await?;
    let urls: Vec<String> = cluster.nodes.iter().map(|node| node.client.url("")).collect();
    let mut browser = tokio::process::Command::new("npm")
        .args(["test", "--prefix"])
        .arg(root().join("tests/browser"))
        .env("LABKEEPER_HTTP", urls.join(","))
        .env("LABKEEPER_STAGE", stage.url())
        .env("LABKEEPER_SPEC", spec)
        .envs(environment.iter().copied())
        .kill_on_drop(true)
        .spawn()?;
    let status = loop {
        tokio::select! {
            status = browser.wait() => break status?,
            // Carried out here and not where it came in: a process ends with the task that has started it.
            order = stage.next() => order?.carry_out(cluster).await,
        }
    };
    ensure!(status.success(), "the browser test: {status}");
    Ok(())
}
