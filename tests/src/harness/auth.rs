//! Helpers for sites with authentication. They initialize the site and create users and tokens
//! through the command line, as an admin would.

use crate::harness::cli::{CliOutput, Program};
use crate::{Cluster, Lab, Setup};
use anyhow::Context as _;
use std::path::PathBuf;

/// The first admin.
pub const ADMIN: &str = "ann";
/// The password of every user that [`Cluster::add_user`] creates.
pub const PASSWORD: &str = "helium boils at 4.2";

/// An API token.
#[derive(Clone, Debug)]
pub struct Token {
    /// The id that the audit log and `token revoke` use.
    pub id: String,
    /// The secret, `lk_pat_...`.
    pub secret: String,
}

impl Cluster {
    /// Like [`Cluster::start`], with authentication on. The client of each node uses TLS and
    /// authenticates as [`ADMIN`].
    pub async fn start_with_auth(count: usize) -> anyhow::Result<Self> {
        Setup::new(count, Lab::for_nodes(count)?)
            .with_auth()
            .start()
            .await
    }

    /// Like [`Cluster::initialize`], with authentication on.
    pub async fn initialize_with_auth(&mut self) -> anyhow::Result<()> {
        self.run_on_admin_socket(0, &["cluster", "init", "--closed", "--admin", ADMIN])
            .await?
            .with_code(0)?;
        let to = self.nodes[0].peers.to_string();
        for node in 1..self.nodes.len() {
            let code = self
                .run_on_admin_socket(0, &["cluster", "invite", "--json"])
                .await?
                .with_code(0)?
                .text("code")?;
            self.run_on_admin_socket(node, &["cluster", "join", "--to", &to, "--code", &code])
                .await?
                .with_code(0)?;
        }
        self.use_credentials()?;
        self.wait_for_sessions().await
    }

    /// Makes the client of each node trust the site's current CA and send the token of [`ADMIN`].
    pub fn use_credentials(&mut self) -> anyhow::Result<()> {
        let ca = self.ca()?;
        let token = self.admin_token()?;
        for node in &mut self.nodes {
            node.client = node.client.with_ca(&ca)?.with_token(&token);
        }
        Ok(())
    }

    /// Returns the site's CA certificate in PEM format, read from the first running node.
    pub fn ca(&self) -> anyhow::Result<String> {
        let path = self
            .nodes
            .iter()
            .find(|node| node.is_running())
            .context("no node is running")?
            .data_dir()
            .join("keys/ca.crt");
        std::fs::read_to_string(&path).with_context(|| path.display().to_string())
    }

    /// Returns the path of a user's command-line credentials file.
    pub fn credentials_path(&self, name: &str) -> PathBuf {
        self.dir().join(format!("desks/{name}/credentials.toml"))
    }

    /// Returns the token in a user's credentials file.
    pub fn token_of(&self, name: &str) -> anyhow::Result<String> {
        let file: toml::Table = std::fs::read_to_string(self.credentials_path(name))?.parse()?;
        let token = file
            .get("site")
            .and_then(|sites| sites.get(0)?.get("token")?.as_str());
        Ok(token
            .with_context(|| format!("{name} has no token"))?
            .to_owned())
    }

    /// Returns the token of [`ADMIN`].
    pub fn admin_token(&self) -> anyhow::Result<String> {
        self.token_of(ADMIN)
    }

    /// Returns a command line that uses the credentials file of user `name`.
    pub fn cli_for(&self, name: &str) -> anyhow::Result<Program> {
        Ok(Program::under_test()?.with_env(
            "LABKEEPER_CREDENTIALS",
            &self.credentials_path(name).display().to_string(),
        ))
    }

    /// Runs a command as [`ADMIN`], with all nodes as endpoints.
    pub async fn run_as_admin(&self, args: &[&str]) -> anyhow::Result<CliOutput> {
        self.cli_for(ADMIN)?.run(&self.endpoints(), args).await
    }

    /// Runs a command through a node's `admin.sock`.
    pub async fn run_on_admin_socket(
        &self,
        node: usize,
        args: &[&str],
    ) -> anyhow::Result<CliOutput> {
        self.cli_for(ADMIN)?
            .run(&self.nodes[node].admin_sock().display().to_string(), args)
            .await
    }

    /// Creates a user with the password [`PASSWORD`].
    pub async fn add_user(&self, name: &str, grants: &[&str]) -> anyhow::Result<()> {
        self.cli_for(ADMIN)?
            .run_with_input(
                &self.endpoints(),
                &[&["user", "add", name], grants].concat(),
                PASSWORD,
            )
            .await?
            .with_code(0)
            .map(drop)
    }

    /// Logs in a user that [`Cluster::add_user`] created, and returns that user's command line.
    pub async fn log_in(&self, name: &str) -> anyhow::Result<Program> {
        let cli = self.cli_for(name)?;
        let fingerprint = self.fingerprint()?;
        cli.run_with_input(
            &self.endpoints(),
            &["login", name, "--fingerprint", &fingerprint],
            PASSWORD,
        )
        .await?
        .with_code(0)?;
        Ok(cli)
    }

    /// Returns the fingerprint of the site's CA certificate.
    pub fn fingerprint(&self) -> anyhow::Result<String> {
        Ok(labkeeper_keys::Ca::from_pem(&self.ca()?)?
            .fingerprint()
            .to_string())
    }

    /// Creates a token that belongs to the site, not to a user.
    pub async fn create_token(&self, label: &str, grants: &[&str]) -> anyhow::Result<Token> {
        let output = self
            .run_as_admin(&[&["token", "create", "--site", "--json", label], grants].concat())
            .await?
            .with_code(0)?;
        Ok(Token {
            id: output.text("id")?,
            secret: output.text("token")?,
        })
    }
}
