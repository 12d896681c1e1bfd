//! Runs a private Mosquitto MQTT broker on loopback, with password authentication. Mosquitto's own
//! clients act as devices and subscribers.

use crate::harness::ports::Port;
use crate::harness::process::Process;
use crate::harness::wait;
use anyhow::{Context as _, ensure};
use std::net::SocketAddr;
use std::path::Path;
use tempfile::TempDir;
use tokio::process::Command;

/// The broker's only user.
pub const USER: &str = "lab";
/// The password of [`USER`].
pub const PASSWORD: &str = "s3cret word";

/// A broker process, killed on drop.
pub struct Mosquitto {
    folder: TempDir,
    port: Port,
    command_prefix: Vec<String>,
    process: Option<Process>,
}

impl Mosquitto {
    /// Starts a broker.
    pub async fn start() -> anyhow::Result<Self> {
        Self::start_at(Port::reserve()?, &[]).await
    }

    /// Starts a broker at `port`. The broker and its clients run under `command_prefix`, which can
    /// enter a network namespace.
    pub async fn start_at(port: Port, command_prefix: &[String]) -> anyhow::Result<Self> {
        let mut broker = Self {
            folder: TempDir::with_prefix("labkeeper-mosquitto-")?,
            port,
            command_prefix: command_prefix.to_vec(),
            process: None,
        };
        let passwords = broker.folder.path().join("passwords");
        let address = broker.address();
        std::fs::write(&passwords, format!("{USER}:{PASSWORD}\n"))?;
        ensure!(
            Command::new("mosquitto_passwd")
                .arg("-U")
                .arg(&passwords)
                .status()
                .await
                .context("package mosquitto")?
                .success()
        );
        // Started as root, Mosquitto would switch to a user that cannot read the folder.
        // `user root` has no effect for other users.
        let settings = format!(
            "user root\nlistener {} {}\npassword_file {}\n",
            address.port(),
            address.ip(),
            passwords.display()
        );
        std::fs::write(broker.folder.path().join("conf"), settings)?;
        broker.launch().await?;
        Ok(broker)
    }

    /// Starts or restarts the broker, with no retained messages.
    pub async fn launch(&mut self) -> anyhow::Result<()> {
        let args = [
            "-c",
            "PATH=$PATH:/usr/sbin exec mosquitto -c \"$0/conf\"",
            &self.folder.path().display().to_string(),
        ];
        self.process = Some(Process::start_with_prefix(
            "mosquitto",
            &self.command_prefix,
            Path::new("sh"),
            &args,
            &[],
            &self.folder.path().join("log"),
        )?);
        wait::until("the broker to respond", wait::SOON, || {
            self.retain("ready", "ready")
        })
        .await
    }

    /// Kills the broker with SIGKILL, to simulate a host crash.
    pub fn kill9(&mut self) -> anyhow::Result<()> {
        self.process
            .take()
            .context("the broker is not running")?
            .kill9()
    }

    /// Returns the broker's address.
    pub fn address(&self) -> SocketAddr {
        self.port.address()
    }

    fn client_args(&self) -> [String; 8] {
        [
            "-h",
            &self.address().ip().to_string(),
            "-p",
            &self.address().port().to_string(),
            "-u",
            USER,
            "-P",
            PASSWORD,
        ]
        .map(str::to_owned)
    }

    async fn client(&self, program: &str, args: &[&str]) -> anyhow::Result<String> {
        let argv: Vec<&str> = self
            .command_prefix
            .iter()
            .map(String::as_str)
            .chain([program])
            .collect();
        let output = Command::new(argv[0])
            .args(&argv[1..])
            .args(self.client_args())
            .args(args)
            .kill_on_drop(true)
            .output()
            .await?;
        ensure!(
            output.status.success(),
            "{program} {args:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
    }

    /// Publishes a retained message.
    pub async fn retain(&self, topic: &str, payload: &str) -> anyhow::Result<()> {
        self.client(
            "mosquitto_pub",
            &["-q", "1", "-r", "-t", topic, "-m", payload],
        )
        .await
        .map(drop)
    }

    /// Returns the retained message of `topic`, or an empty string if there is none.
    pub async fn retained(&self, topic: &str) -> anyhow::Result<String> {
        let first = self
            .client("mosquitto_sub", &["-t", topic, "-t", "ready", "-C", "1"])
            .await?;
        Ok(if first == "ready" {
            String::new()
        } else {
            first
        })
    }

    /// Starts a subscriber and waits until it has subscribed. Its log has the line `ready`, then
    /// one line per message.
    pub async fn subscribe(&self, topic: &str) -> anyhow::Result<Process> {
        let login = self.client_args();
        let log = self.folder.path().join(topic.replace('/', "-"));
        let args: Vec<_> = login
            .iter()
            .map(String::as_str)
            .chain(["-t", "ready", "-t", topic])
            .collect();
        let process = Process::start_with_prefix(
            "mosquitto_sub",
            &self.command_prefix,
            Path::new("mosquitto_sub"),
            &args,
            &[],
            &log,
        )?;
        wait::until("a subscription", wait::SOON, || async {
            process
                .log()
                .contains("ready\n")
                .then_some(())
                .context("not subscribed yet")
        })
        .await?;
        Ok(process)
    }
}
