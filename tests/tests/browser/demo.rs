//! Runs a spec against `labkeeper demo`, which injects its own faults.

use anyhow::ensure;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::wait;
use labkeeper_tests::repo::root;
use rustix::process::Signal;
use std::time::Duration;
use tempfile::TempDir;

/// The demo's nodes and devices use this many ports.
const PORTS: u16 = 120;
/// The index of the first node's HTTP port among them.
const HTTP_PORT: usize = 80;
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn run(spec: &str) -> anyhow::Result<()> {
    let folder = TempDir::with_prefix("labkeeper-demo-")?;
    let ports = Port::reserve_range(PORTS)?;
    let dir = folder.path().join("demo").display().to_string();
    let base_port = ports[0].address().port().to_string();
    let url = format!("http://{}", ports[HTTP_PORT].address());

    let args = ["demo", "--dir", &dir, "--base-port", &base_port];
    let log = folder.path().join("demo.log");
    let mut demo = Process::labkeeper("demo", &args, &log)?;
    wait::until("the demo's address", STARTUP_TIMEOUT, || async {
        let printed = std::fs::read_to_string(&log)?;
        ensure!(printed.contains(&url), "{printed}");
        Ok(())
    })
    .await?;

    let status = tokio::process::Command::new("npm")
        .args(["test", "--prefix"])
        .arg(root().join("tests/browser"))
        .env("LABKEEPER_HTTP", &url)
        .env("LABKEEPER_SPEC", spec)
        .kill_on_drop(true)
        .status()
        .await?;
    ensure!(status.success(), "the browser test failed: {status}");

    demo.signal(Signal::INT)?;
    demo.wait_for_exit(wait::SOON).await?;
    demo.ensure_no_panic()
}
