//! Connects to a driver host (ADR 0087). The node sends one line, and the host responds like a
//! gate.
//!
//! | host | transport | the node's line |
//! |---|---|---|
//! | paired | mutual TLS | `LABKEEPER-HOST/1 site=ID level=4 segment=cryo epoch=42 node=lab-a` |
//! | not paired | plain text | the same |
//! | before version 0.4 | plain text | the line for a gate, on a second connection, after the host has closed the first |
//!
//! A deployment sends `LABKEEPER-DEPLOY/1 JSON` and an archive instead. The host responds with
//! lines `INFO TEXT`, and then with `OK JSON` or `DOWN REASON`.

use crate::driver::DriverError;
use crate::gate::GateHandshake;
use crate::link::{CONNECT_TIMEOUT, Link};
use labkeeper_host::tls::{Verification, Verifier};
use std::error::Error;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, ClientConnection};

/// The longest silence of a host during a deployment. It sends a line at least every 10 s.
const DEPLOY_SILENCE_MAX: Duration = Duration::from_secs(60);
/// The longest line of a host during a deployment. The last line lists the tags, and this allows
/// 10,000 of them.
const LINE_BYTES_MAX: u64 = 3 << 20;
const PEER: &str = "driver host";

/// The start of the name of each secret that holds a pairing.
pub const PAIRING_PREFIX: &str = "host.";
/// The start of the name of each secret that holds an unused pairing code.
pub const PAIRING_CODE_PREFIX: &str = "host-code.";

/// What a node presents to a driver host. It does not implement `Debug`, which would print the key.
#[derive(Default)]
pub struct HostLogin {
    /// The id with which the site was first initialized.
    pub site: String,
    /// The site's feature level. From level 4, every node sends the site's id, so the host can
    /// refuse a node that does not.
    pub level: u32,
    /// For a paired host, as PEM: the host's certificate, the site's certificate for that host, and
    /// the key of the latter.
    pub keys: Option<String>,
    /// Returns whether the host has since been paired or unpaired. It is called every second, and
    /// must not block.
    pub has_changed: Option<Box<dyn Fn() -> bool + Send + Sync>>,
}

/// Opens a connection on which the host serves this node. For a paired host, it also returns the
/// state of TLS.
pub(super) async fn connect(
    link: &Link,
    login: &HostLogin,
) -> Result<(TcpStream, Option<ClientConnection>), DriverError> {
    let claim = link
        .gate
        .as_ref()
        .ok_or_else(|| DriverError::permanent("the device's fence is not its driver host"))?;

    let stream = Link {
        gate: None,
        ..link.clone()
    }
    .open()
    .await?;

    let response = timeout(CONNECT_TIMEOUT, present(claim, login, stream))
        .await
        .map_err(|_| silent(&link.address, CONNECT_TIMEOUT))?;
    match response? {
        Some(connection) => Ok(connection),
        None => Ok((link.open().await?, None)),
    }
}

/// Returns `None` if a host without keys closes the connection without a response.
async fn present(
    claim: &GateHandshake,
    login: &HostLogin,
    mut stream: TcpStream,
) -> Result<Option<(TcpStream, Option<ClientConnection>)>, DriverError> {
    let GateHandshake {
        address,
        segment,
        epoch,
        node,
    } = claim;
    let line = format!(
        "LABKEEPER-HOST/1 site={} level={} segment={segment} epoch={epoch} node={node}\n",
        login.site, login.level
    );

    let Some(keys) = &login.keys else {
        stream
            .write_all(line.as_bytes())
            .await
            .map_err(|error| lost(address, error))?;
        if !matches!(stream.peek(&mut [0]).await, Ok(1)) {
            return Ok(None);
        }
        claim.read_response(&mut stream, PEER).await?;
        return Ok(Some((stream, None)));
    };

    let mut stream = start_tls(address, keys, stream).await?;
    stream
        .write_all(line.as_bytes())
        .await
        .map_err(|error| lost(address, error))?;
    stream.flush().await.map_err(|error| lost(address, error))?;
    claim.read_response(&mut stream, PEER).await?;

    let (stream, tls) = stream.into_inner();
    Ok(Some((stream, Some(tls))))
}

async fn start_tls(
    address: &str,
    keys: &str,
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>, DriverError> {
    let failed = |cause: &dyn Display| {
        DriverError::unreachable(format!(
            "the driver host at {address} did not prove its pairing with this site; pair it again with `labkeeper driver invite`, or run \
             `labkeeper driver unpair` ({cause})"
        ))
    };

    let config = tls_config(keys).map_err(|cause| failed(&cause))?;
    // The name is not checked, because only one certificate is trusted.
    let name = ServerName::try_from("host.labkeeper.internal").map_err(|cause| failed(&cause))?;
    TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await
        .map_err(|cause| failed(&cause))
}

fn tls_config(keys: &str) -> Result<ClientConfig, Box<dyn Error + Send + Sync>> {
    let certificates =
        CertificateDer::pem_slice_iter(keys.as_bytes()).collect::<Result<Vec<_>, _>>()?;
    let [host, site] = <[_; 2]>::try_from(certificates)
        .map_err(|_| "the site's secret for this host is not a pairing")?;

    let mut config = Verifier::new(Verification::Issuer, vec![host], |_| false).into_config();
    let identity = CertifiedKey::from_der(
        vec![site],
        PrivateKeyDer::from_pem_slice(keys.as_bytes())?,
        config.crypto_provider(),
    )?;
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(identity));
    Ok(config)
}

fn lost(address: &str, cause: impl Display) -> DriverError {
    DriverError::unreachable(format!(
        "lost the connection to the driver host at {address}: {cause}"
    ))
}

fn silent(address: &str, duration: Duration) -> DriverError {
    DriverError::unreachable(format!(
        "the driver host at {address} did not respond within {duration:?}"
    ))
}

/// The code that a paired host is asked to install.
pub struct HostPackage {
    pub digest: String,
    pub class: String,
    /// If it is empty, the host only reports the tags of code that it has.
    pub archive: Vec<u8>,
    /// Whether to reinstall code that the host already has.
    pub again: bool,
}

/// A report of a host during a deployment.
pub enum HostProgress {
    /// A line of output.
    Output(String),
    /// The host has the code. Its class declares these tags, as JSON.
    Installed(String),
}

/// A deployment to a paired host.
pub struct HostDeployment {
    address: String,
    stream: BufReader<TlsStream<TcpStream>>,
}

impl HostDeployment {
    /// Sends the package to the host at `address`, from the local address `source`.
    ///
    /// # Errors
    /// Fails if the host is unreachable, or does not have the other half of `keys`.
    pub async fn start(
        address: String,
        source: Option<IpAddr>,
        keys: &str,
        package: HostPackage,
    ) -> Result<Self, DriverError> {
        let stream = Link {
            address: address.clone(),
            source,
            write_timeout: DEPLOY_SILENCE_MAX,
            gate: None,
        }
        .open()
        .await?;
        let started = timeout(CONNECT_TIMEOUT, start_tls(&address, keys, stream)).await;
        let mut stream = started.map_err(|_| silent(&address, CONNECT_TIMEOUT))??;

        let HostPackage {
            digest,
            class,
            archive,
            again,
        } = package;
        let header = serde_json::json!({ "digest": digest, "class": class, "again": again, "bytes": archive.len() });
        let line = format!("LABKEEPER-DEPLOY/1 {header}\n");

        let send = async {
            stream.write_all(line.as_bytes()).await?;
            stream.write_all(&archive).await?;
            stream.flush().await
        };
        send.await.map_err(|error| lost(&address, error))?;

        Ok(Self {
            address,
            stream: BufReader::new(stream),
        })
    }

    /// Waits for the host's next report.
    ///
    /// # Errors
    /// Returns a permanent error if the installation has failed, and an unreachable error if the
    /// connection is lost.
    pub async fn progress(&mut self) -> Result<HostProgress, DriverError> {
        let Self { address, stream } = self;
        let mut limited = stream.take(LINE_BYTES_MAX);
        let mut line = String::new();
        let read = timeout(DEPLOY_SILENCE_MAX, limited.read_line(&mut line)).await;
        read.map_err(|_| silent(address, DEPLOY_SILENCE_MAX))?
            .map_err(|error| lost(address, error))?;

        match line
            .strip_suffix('\n')
            .and_then(|line| line.split_once(' '))
        {
            Some(("INFO", text)) => Ok(HostProgress::Output(text.to_owned())),
            Some(("OK", tags)) => Ok(HostProgress::Installed(tags.to_owned())),
            Some(("DOWN", reason)) => Err(DriverError::permanent(format!(
                "the driver host at {address} reports: {reason}"
            ))),
            _ => Err(lost(address, "its response is incomplete")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sites store this format in their secrets, so the file must never change. No host has its
    /// keys.
    #[test]
    fn stored_pairing_is_usable() {
        assert_eq!(
            tls_config(include_str!("pairing.v7"))
                .err()
                .map(|error| error.to_string()),
            None
        );
    }
}
