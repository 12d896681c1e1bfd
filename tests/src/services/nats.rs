//! Runs a private NATS server with JetStream on loopback.

use crate::harness::ports::Port;
use crate::harness::process::Process;
use crate::harness::wait;
use anyhow::Context as _;
use async_nats::jetstream::consumer::pull::OrderedConfig;
use async_nats::jetstream::{self, Context};
use futures::StreamExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;

/// The server's only user.
pub const USER: &str = "lab";
/// The password of [`USER`].
pub const PASSWORD: &str = "s3cret \"word\"";

/// A server process, killed on drop.
pub struct Nats {
    folder: TempDir,
    port: Port,
    process: Option<Process>,
    is_encrypted: bool,
}

impl Nats {
    /// Starts a server. `settings` are additional lines for its configuration file.
    pub async fn start(settings: &str) -> anyhow::Result<Self> {
        let mut server = Self::prepare(settings, false)?;
        server.launch().await?;
        Ok(server)
    }

    /// Starts a server with JetStream and TLS, using a new self-signed certificate.
    pub async fn start_encrypted() -> anyhow::Result<Self> {
        let mut server = Self::prepare(
            &format!(
                "{}tls {{ cert_file: cert.pem, key_file: key.pem }}\n",
                Self::jetstream()
            ),
            true,
        )?;
        let self_signed = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()])?;
        std::fs::write(server.certificate(), self_signed.cert.pem())?;
        std::fs::write(
            server.folder.path().join("key.pem"),
            self_signed.signing_key.serialize_pem(),
        )?;
        server.launch().await?;
        Ok(server)
    }

    fn prepare(settings: &str, is_encrypted: bool) -> anyhow::Result<Self> {
        let server = Self {
            folder: TempDir::with_prefix("labkeeper-nats-")?,
            port: Port::reserve()?,
            process: None,
            is_encrypted,
        };
        let address = server.port.address();
        let password = PASSWORD.replace('"', "\\\"");
        let login = format!("authorization {{ user: {USER}, password: \"{password}\" }}\n");
        std::fs::write(
            server.folder.path().join("server.conf"),
            format!("listen: \"{address}\"\n{login}{settings}"),
        )?;
        Ok(server)
    }

    /// Returns the settings that enable JetStream with its defaults.
    pub const fn jetstream() -> &'static str {
        "jetstream { store_dir: \".\" }\n"
    }

    /// Starts or restarts the server.
    pub async fn launch(&mut self) -> anyhow::Result<()> {
        let folder = self.folder.path().display().to_string();
        // The server resolves the paths in its configuration relative to its working directory.
        let script = "cd \"$0\" && exec \"$1\" -c server.conf";
        let args = ["-c", script, &folder, &program()?.display().to_string()];
        self.process = Some(Process::start(
            "nats-server",
            Path::new("sh"),
            &args,
            &self.folder.path().join("log"),
        )?);
        wait::until("the NATS server to respond", wait::SOON, || async {
            self.client().await.map(drop)
        })
        .await
    }

    /// Kills the server with SIGKILL, to simulate a host crash.
    pub fn kill9(&mut self) -> anyhow::Result<()> {
        self.process
            .take()
            .context("the NATS server is not running")?
            .kill9()
    }

    /// Returns the server's URL, without the password.
    pub fn url(&self) -> String {
        format!(
            "{}://{USER}@{}",
            if self.is_encrypted { "tls" } else { "nats" },
            self.port.address()
        )
    }

    /// Returns the path of the server's PEM certificate, for a trust store.
    pub fn certificate(&self) -> PathBuf {
        self.folder.path().join("cert.pem")
    }

    /// Returns the directory in which the server stores a stream.
    pub fn stream_dir(&self, stream: &str) -> PathBuf {
        self.folder.path().join("jetstream/$G/streams").join(stream)
    }

    /// Connects an independent JetStream client.
    pub async fn client(&self) -> anyhow::Result<Context> {
        let mut options = async_nats::ConnectOptions::with_user_and_password(
            USER.to_owned(),
            PASSWORD.to_owned(),
        );
        if self.is_encrypted {
            options = options.add_root_certificates(self.certificate());
        }
        Ok(jetstream::new(options.connect(self.url()).await?))
    }

    /// Returns the subject and payload of every message in `stream` that matches `subject`, in
    /// order.
    pub async fn messages(
        &self,
        stream: &str,
        subject: &str,
    ) -> anyhow::Result<Vec<(String, serde_json::Value)>> {
        let stream = self.client().await?.get_stream(stream).await?;
        let config = OrderedConfig {
            filter_subject: subject.to_owned(),
            ..OrderedConfig::default()
        };
        let consumer = stream.create_consumer(config).await?;
        let mut pending = consumer.cached_info().num_pending;
        let mut received = vec![];
        let mut messages = consumer.messages().await?;
        while pending > 0 {
            let message = tokio::time::timeout(Duration::from_secs(10), messages.next())
                .await?
                .context("the message stream ended")??;
            pending = message.info().map_err(anyhow::Error::from_boxed)?.pending;
            received.push((
                message.subject.to_string(),
                serde_json::from_slice(&message.payload)?,
            ));
        }
        Ok(received)
    }
}

/// Finds `nats-server`. Debian installs it in `/usr/sbin`, which may not be in a user's `PATH`.
fn program() -> anyhow::Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain([PathBuf::from("/usr/sbin")]);
    let found = folders
        .map(|folder| folder.join("nats-server"))
        .find(|program| program.exists());
    found.context("nats-server is not installed (package nats-server)")
}
