//! Starts a database with an HTTP API, and sends requests to it.

use anyhow::ensure;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::wait;
use labkeeper_tests::harness::web::plain_client;
use reqwest::{Client, Method, Url};
use std::path::Path;
use std::time::{Duration, Instant};

/// A running database, killed on drop.
pub(super) struct Server {
    _process: Process,
    port: Port,
    client: Client,
}

impl Server {
    /// Starts a program that listens on `port`, and waits until its `health` path responds.
    pub(super) async fn start(
        program: &str,
        args: &[&str],
        port: Port,
        log: &Path,
        health: &str,
    ) -> anyhow::Result<Self> {
        let process = Process::start(program, Path::new(program), args, log)?;
        let server = Self {
            _process: process,
            port,
            client: plain_client(),
        };
        wait::until(program, wait::SOON, || {
            server.request(Method::GET, health, &[], Vec::new())
        })
        .await?;
        Ok(server)
    }

    /// Posts the bodies sequentially, and returns the total duration.
    pub(super) async fn post_all(
        &self,
        path: &str,
        query: &[(&str, &str)],
        bodies: Vec<Vec<u8>>,
    ) -> anyhow::Result<Duration> {
        let mut took = Duration::ZERO;
        for body in bodies {
            took += self.request(Method::POST, path, query, body).await?.0;
        }
        Ok(took)
    }

    /// Sends a request and reads the complete response. Returns the duration and the body.
    pub(super) async fn request(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Vec<u8>,
    ) -> anyhow::Result<(Duration, Vec<u8>)> {
        let url = Url::parse_with_params(&format!("http://{}{path}", self.port.address()), query)?;
        let request = self.client.request(method, url).body(body).build()?;
        let started = Instant::now();
        let response = self.client.execute(request).await?;
        let status = response.status();
        let text = response.bytes().await?.to_vec();
        let took = started.elapsed();
        ensure!(
            status.is_success(),
            "{path}: {status}: {}",
            String::from_utf8_lossy(&text)
        );
        Ok((took, text))
    }
}
