//! Runs the Python scripts for the EPICS comparisons. They communicate over loopback, on reserved
//! ports.

use anyhow::{Context as _, ensure};
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::repo::root;
use std::path::PathBuf;
use std::process::Stdio;
use tokio::process::{Child, Command};

/// Runs the scripts in `benches/python`.
pub(crate) struct Python {
    program: PathBuf,
    scripts: PathBuf,
    environment: Vec<(&'static str, String)>,
}

impl Python {
    /// Sets up the environment, with unused ports.
    pub(crate) fn new() -> anyhow::Result<Self> {
        let program = root().join("benches/.venv/bin/python");
        ensure!(
            program.exists(),
            "{} is missing: run scripts/setup-epics.sh",
            program.display()
        );
        // A reservation is a UDP socket, and EPICS needs UDP. So keep only the port numbers, and
        // drop the reservations.
        let ports: Vec<u16> = Port::reserve_range(4)?
            .iter()
            .map(|port| port.address().port())
            .collect();
        let port = |n: usize| ports[n].to_string();
        let loopback = || "127.0.0.1".to_owned();
        let environment = vec![
            ("EPICS_PVA_SERVER_PORT", port(0)),
            ("EPICS_PVA_BROADCAST_PORT", port(1)),
            ("EPICS_PVA_ADDR_LIST", loopback()),
            ("EPICS_PVA_AUTO_ADDR_LIST", "NO".to_owned()),
            ("EPICS_PVAS_INTF_ADDR_LIST", loopback()),
            ("EPICS_CA_SERVER_PORT", port(2)),
            ("EPICS_CAS_SERVER_PORT", port(2)),
            ("EPICS_CA_REPEATER_PORT", port(3)),
            ("EPICS_CA_ADDR_LIST", loopback()),
            ("EPICS_CA_AUTO_ADDR_LIST", "NO".to_owned()),
            ("EPICS_CAS_INTF_ADDR_LIST", loopback()),
        ];
        Ok(Self {
            program,
            scripts: root().join("benches/python"),
            environment,
        })
    }

    /// Starts a script that runs until the child is dropped.
    pub(crate) fn spawn(&self, script: &str, arguments: &[&str]) -> anyhow::Result<Child> {
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL"])
            .arg(&self.program)
            .arg(self.scripts.join(script))
            .args(arguments);
        command.envs(self.environment.iter().map(|(key, value)| (key, value)));
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true);
        command.spawn().with_context(|| script.to_owned())
    }

    /// Runs a script to completion, and returns the last line of its output.
    pub(crate) async fn run(&self, script: &str, arguments: &[&str]) -> anyhow::Result<String> {
        let mut command = Command::new(&self.program);
        command
            .arg(self.scripts.join(script))
            .args(arguments)
            .kill_on_drop(true);
        let output = command
            .envs(self.environment.iter().map(|(key, value)| (key, value)))
            .output()
            .await?;
        ensure!(
            output.status.success(),
            "{script}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?
            .lines()
            .last()
            .context("the script printed no results")?
            .to_owned())
    }
}
