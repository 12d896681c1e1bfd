//! A gRPC and HTTP client for one node. It uses only the public API.

use crate::harness::web::{HttpClient, HttpResponse, Socket};
use anyhow::Context as _;
use labkeeper_keys::{Ca, Route, Tls};
use labkeeper_proto::v1::{
    self, cluster_service_client::ClusterServiceClient,
    command_service_client::CommandServiceClient, site_service_client::SiteServiceClient,
    tag_service_client::TagServiceClient,
};
use std::net::SocketAddr;
use std::time::Duration;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Endpoint;
use tonic_types::StatusExt as _;

/// Timeout for one response. It is twice the node's own default wait for a command (5 s), to allow
/// for a busy host.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The transport of all gRPC clients. It adds the bearer token to each call.
pub type Channel = InterceptedService<tonic::transport::Channel, Bearer>;

/// The `authorization` header to send with every call, if any.
#[derive(Clone, Debug, Default)]
pub struct Bearer(Option<String>);

impl Interceptor for Bearer {
    fn call(
        &mut self,
        mut request: tonic::Request<()>,
    ) -> Result<tonic::Request<()>, tonic::Status> {
        if let Some(bearer) = &self.0 {
            request.metadata_mut().insert(
                "authorization",
                bearer.parse().map_err(|_| {
                    tonic::Status::internal("the token is not a valid header value")
                })?,
            );
        }
        Ok(request)
    }
}

/// A client for one node. It is cheap to clone, and reconnects automatically after the node
/// restarts.
#[derive(Clone, Debug)]
pub struct Client {
    grpc: SocketAddr,
    ca: Option<String>,
    channel: tonic::transport::Channel,
    web: HttpClient,
    bearer: Bearer,
    timeout: Duration,
}

impl Client {
    /// Creates a client for the node at these addresses. It connects on the first request.
    pub fn new(grpc: SocketAddr, http: SocketAddr) -> anyhow::Result<Self> {
        Self::build(grpc, http, None, Bearer::default(), RESPONSE_TIMEOUT)
    }

    fn build(
        grpc: SocketAddr,
        http: SocketAddr,
        ca: Option<&str>,
        bearer: Bearer,
        timeout: Duration,
    ) -> anyhow::Result<Self> {
        let route = ca
            .map(Ca::from_pem)
            .transpose()?
            .map_or(Route::Plaintext, |ca| Route::Tls(Tls::trusting(&ca)));
        let endpoint = Endpoint::from_shared(format!("http://{grpc}"))?.tcp_nodelay(true);
        // The kernel accepts a TCP connection at once, but a TLS handshake has to wait for the
        // node, which may be busy.
        let channel = route.connect_lazy(
            endpoint
                .connect_timeout(Duration::from_secs(if ca.is_some() { 5 } else { 1 }))
                .timeout(timeout),
        );
        Ok(Self {
            grpc,
            ca: ca.map(str::to_owned),
            channel,
            web: HttpClient::new(http, ca)?,
            bearer,
            timeout,
        })
    }

    /// Returns a copy that uses TLS and trusts the given CA certificate.
    pub fn with_ca(&self, ca: &str) -> anyhow::Result<Self> {
        Self::build(
            self.grpc,
            self.web.address,
            Some(ca),
            self.bearer.clone(),
            self.timeout,
        )
    }

    /// Returns a copy that does not use TLS.
    pub fn without_tls(&self) -> Self {
        Self::build(
            self.grpc,
            self.web.address,
            None,
            self.bearer.clone(),
            self.timeout,
        )
        .expect("the addresses were validated when the client was created")
    }

    /// Returns a copy that opens its own connections.
    pub fn with_new_connections(&self) -> Self {
        Self::build(
            self.grpc,
            self.web.address,
            self.ca.as_deref(),
            self.bearer.clone(),
            self.timeout,
        )
        .expect("the settings were validated when the client was created")
    }

    /// Returns a copy with its own connections and a different response timeout.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout,
            ..self.clone()
        }
        .with_new_connections()
    }

    /// Returns a copy that authenticates with `token`.
    pub fn with_token(&self, token: &str) -> Self {
        Self {
            bearer: Bearer(Some(format!("Bearer {token}"))),
            ..self.clone()
        }
    }

    /// Returns a copy that sends no token.
    pub fn without_token(&self) -> Self {
        Self {
            bearer: Bearer::default(),
            ..self.clone()
        }
    }

    /// Returns the gRPC channel, for services that have no accessor here.
    pub fn channel(&self) -> Channel {
        Channel::new(self.channel.clone(), self.bearer.clone())
    }

    /// Returns a client for the cluster service, which handles membership and status.
    pub fn cluster(&self) -> ClusterServiceClient<Channel> {
        ClusterServiceClient::new(self.channel())
    }

    /// Returns a client for the command service.
    pub fn commands(&self) -> CommandServiceClient<Channel> {
        CommandServiceClient::new(self.channel())
    }

    /// Returns a client for the tag service, which serves live values.
    pub fn tags(&self) -> TagServiceClient<Channel> {
        TagServiceClient::new(self.channel())
    }

    /// Returns a client for the site configuration service.
    pub fn site(&self) -> SiteServiceClient<Channel> {
        SiteServiceClient::new(self.channel())
    }

    /// Returns the cluster status as this node sees it.
    pub async fn status(&self) -> anyhow::Result<v1::GetClusterStatusResponse> {
        let response = self
            .cluster()
            .get_cluster_status(v1::GetClusterStatusRequest::default())
            .await;
        Ok(response.map_err(status_to_error)?.into_inner())
    }

    /// Checks that the node responds. An error with a LAB code counts as a response.
    pub(crate) async fn ping(&self) -> anyhow::Result<()> {
        match self
            .cluster()
            .get_cluster_status(v1::GetClusterStatusRequest::default())
            .await
        {
            Err(status) if lab_code(&status).is_empty() => Err(status_to_error(status)),
            _ => Ok(()),
        }
    }

    /// Returns the readings that match `selector`, from this node's local replica.
    pub async fn readings(&self, selector: &str) -> anyhow::Result<Vec<v1::TagReading>> {
        let request = v1::GetTagsRequest {
            selectors: vec![selector.to_owned()],
            linearizable: false,
            ..Default::default()
        };
        // The response for the largest site is 10 MB.
        Ok(self
            .tags()
            .max_decoding_message_size(usize::MAX)
            .get_tags(request)
            .await
            .map_err(status_to_error)?
            .into_inner()
            .tags)
    }

    /// Returns the reading of one tag, from this node's local replica.
    pub async fn reading(&self, tag: &str) -> anyhow::Result<v1::TagReading> {
        self.readings(tag)
            .await?
            .into_iter()
            .next()
            .with_context(|| format!("no tag {tag}"))
    }

    /// Sends a setpoint and returns the command as this node reports it.
    ///
    /// # Errors
    /// Returns the node's error. If the node does not respond, the outcome is unknown.
    pub async fn set(&self, request: v1::SetSetpointRequest) -> Result<v1::Command, tonic::Status> {
        let response = self.commands().set_setpoint(request).await?.into_inner();
        response
            .command
            .ok_or_else(|| tonic::Status::internal("the response contains no command"))
    }

    /// Returns the node's record of a command.
    pub async fn command(&self, id: &str) -> anyhow::Result<v1::Command> {
        let request = v1::GetCommandRequest {
            id: id.to_owned(),
            wait: 0,
            wait_ms_max: 0,
        };
        let response = self
            .commands()
            .get_command(request)
            .await
            .map_err(status_to_error)?
            .into_inner();
        response.command.context("the response contains no command")
    }

    /// Returns the URL of `path` on the node's HTTP port.
    pub fn url(&self, path: &str) -> String {
        self.web.url(path)
    }

    /// Sends an HTTP request. It carries the client's token unless `headers` has its own
    /// `authorization`.
    pub async fn request(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<String>,
    ) -> anyhow::Result<HttpResponse> {
        let headers: Vec<_> = self
            .bearer
            .0
            .as_deref()
            .map(|bearer| ("authorization", bearer))
            .iter()
            .chain(headers)
            .copied()
            .collect();
        tokio::time::timeout(
            self.timeout,
            self.web.request(method, path, &headers, body.into()),
        )
        .await?
    }

    /// Opens a WebSocket. The handshake carries no token, because browsers send it as the first
    /// message.
    pub async fn socket(&self, path: &str, headers: &[(&str, &str)]) -> anyhow::Result<Socket> {
        tokio::time::timeout(self.timeout, self.web.socket(path, headers)).await?
    }

    /// Sends an HTTP GET and returns the status and body.
    pub async fn get(&self, path: &str) -> anyhow::Result<(u16, String)> {
        let response = self.request("GET", path, &[], "").await?;
        Ok((response.status, response.body))
    }

    /// Sends an HTTP GET with an `accept` header and returns the status, content type and body.
    pub async fn get_as(&self, path: &str, accept: &str) -> anyhow::Result<(u16, String, String)> {
        let response = self.request("GET", path, &[("accept", accept)], "").await?;
        Ok((
            response.status,
            response.header("content-type").to_owned(),
            response.body,
        ))
    }

    /// Posts JSON and returns the status and body.
    pub async fn post(
        &self,
        path: &str,
        json: &serde_json::Value,
    ) -> anyhow::Result<(u16, String)> {
        let response = self
            .request(
                "POST",
                path,
                &[("content-type", "application/json")],
                json.to_string(),
            )
            .await?;
        Ok((response.status, response.body))
    }

    /// Posts text and returns the status and body.
    pub async fn post_text(&self, path: &str, text: String) -> anyhow::Result<(u16, String)> {
        let response = self.request("POST", path, &[], text).await?;
        Ok((response.status, response.body))
    }
}

/// Builds a request that sets `tag` to `value` under a new request id and waits for the commit.
pub fn setpoint(tag: &str, value: v1::value::Kind) -> v1::SetSetpointRequest {
    v1::SetSetpointRequest {
        id: uuid::Uuid::now_v7().to_string(),
        tag: tag.to_owned(),
        value: Some(v1::Value { kind: Some(value) }),
        actor: "test".into(),
        wait: v1::WaitLevel::Committed.into(),
        ..Default::default()
    }
}

/// Returns the quality of a reading.
pub fn quality(reading: &v1::TagReading) -> v1::Quality {
    reading
        .sample
        .as_ref()
        .map_or(v1::Quality::Unspecified, v1::Sample::quality)
}

/// Returns the value of a reading, if it has one.
pub fn value(reading: &v1::TagReading) -> Option<v1::value::Kind> {
    reading.sample.as_ref()?.value.as_ref()?.kind.clone()
}

/// Returns the time at which a command reached `state`, in Unix nanoseconds, or `None` if it has
/// not.
pub fn state_time_ns(command: &v1::Command, state: v1::CommandState) -> Option<i64> {
    command
        .steps
        .iter()
        .find(|step| step.state() == state)
        .map(|step| step.time_unix_ns)
}

/// Returns the LAB code of an error, or an empty string if it has none.
pub fn lab_code(status: &tonic::Status) -> String {
    status
        .get_details_error_info()
        .map(|info| info.reason)
        .unwrap_or_default()
}

/// Returns the remedy of an error, or an empty string if it has none.
pub fn remedy(status: &tonic::Status) -> String {
    status
        .get_details_error_info()
        .and_then(|mut info| info.metadata.remove("remedy"))
        .unwrap_or_default()
}

/// Converts a gRPC status to a one-line error.
fn status_to_error(status: tonic::Status) -> anyhow::Error {
    anyhow::anyhow!(
        "{:?} {} {}",
        status.code(),
        lab_code(&status),
        status.message()
    )
}
