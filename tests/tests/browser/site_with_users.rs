//! Starts a site with authentication, for a spec that has a file in `tests/browser/sites`. That
//! file is appended to the default lab, unless it has its own `[site]` table.
//! `tests/browser/users.ts` adds the users and the Python devices.

use crate::{lab, run_spec};
use labkeeper_tests::harness::process::program;
use labkeeper_tests::repo::root;
use labkeeper_tests::{Lab, Setup};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use tempfile::{NamedTempFile, TempDir};

/// The lease outlasts the start of several Python processes on a busy host. A spec that kills a
/// node still waits only seconds for it.
const TIMING: &str = "\n[timing]\nlease = \"4s\"\nheartbeat = \"150ms\"\nelection_timeout = [\"600ms\", \"1200ms\"]\nrenew = \"400ms\"\n";

/// Returns the path of the spec's site file.
pub(crate) fn file_of(spec: &str) -> PathBuf {
    root().join(format!("tests/browser/sites/{spec}.toml"))
}

pub(crate) async fn run(spec: &str) -> anyhow::Result<()> {
    let text = |path: &Path| path.display().to_string();
    let own_text = std::fs::read_to_string(file_of(spec))?;
    let has_default_lab = !own_text.lines().any(|line| line == "[site]");
    let site = if has_default_lab {
        lab::site_text()? + &own_text
    } else {
        own_text
    };
    let drivers = TempDir::new()?;
    // Only its owner can read this file, as a node requires.
    let mut token_file = NamedTempFile::new()?;
    let drivers_table = format!(
        "\n[drivers]\ndir = {:?}\ntoken_file = {:?}\n",
        text(drivers.path()),
        text(token_file.path())
    );
    let setup = Setup::new(3, Lab::on_reserved_ports(&site)?)
        .with_node_toml(&drivers_table)
        .with_node_toml(TIMING);
    let mut cluster = setup.uninitialised().await?;
    lab::reset_inputs(&cluster).await?;
    cluster.initialize_with_auth().await?;
    token_file.write_all(
        cluster
            .create_token("programs", &["operator"])
            .await?
            .secret
            .as_bytes(),
    )?;
    let started_at = SystemTime::now();
    cluster.apply().await?;
    cluster.wait_settled().await?;
    if has_default_lab {
        lab::import_history(&cluster, started_at).await?;
    }
    let token = cluster.admin_token()?;
    let endpoints = cluster.endpoints();
    let ca = text(&cluster.nodes[0].data_dir().join("keys/ca.crt"));
    let binary = text(&program()?);
    let python = text(&root().join("python/.venv/bin/python"));
    let drivers_dir = text(drivers.path());
    let environment = [
        ("NODE_EXTRA_CA_CERTS", ca.as_str()),
        ("LABKEEPER_CA_FILE", &ca),
        ("LABKEEPER_TOKEN", &token),
        ("LABKEEPER_ENDPOINTS", &endpoints),
        ("LABKEEPER_BIN", &binary),
        ("LABKEEPER_PYTHON", &python),
        ("LABKEEPER_DRIVERS", &drivers_dir),
    ];
    run_spec(&mut cluster, spec, &environment).await?;
    cluster.finish()
}
