//! One session with an OPC UA server. After any error it must be dropped, which resets the
//! connection and discards queued requests.

use super::certificate::{IdentityFiles, fingerprint};
use super::node_id::Namespaces;
use super::stream::OpenStream;
use super::value::scalar;
use crate::array::ARRAY_BYTES_MAX;
use crate::driver::{DriverError, WriteError};
use crate::link::Link;
use crate::send_permit::SendPermit;
use crate::variable::{Login, no_response};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::Value;
use opcua::client::{Client, ClientBuilder, IdentityToken, Session};
use opcua::types::{
    AttributeId, BrowseDescription, BrowseDirection, BrowseResultMask, DataValue,
    EndpointDescription, Error, MessageSecurityMode, NodeId, ReadValueId, ReferenceDescription,
    ReferenceTypeId, StatusCode, TimestampsToReturn, VariableId, Variant,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The time for each step of connecting: finding the endpoints, and creating the session. A small
/// PLC needs seconds for its RSA operations.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a server keeps the session of a dead owner. PLCs allow only a few sessions, and would
/// otherwise refuse its successors.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// The lifetime that is requested for the keys of a secure channel. It is the usual one, and the
/// longest that many PLCs grant.
const CHANNEL_LIFETIME_MS: u32 = 3_600_000;
/// The library's default timeout of a request.
const LIBRARY_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval of the library's own reads, which keep an idle session alive.
const KEEP_ALIVE: Duration = Duration::from_secs(3);
/// The most nodes of one request, if the server states no limit of its own.
const NODES_PER_REQUEST_MAX: usize = 1_000;
/// The most references of one node. A server that never stops continuing would otherwise exhaust
/// the memory.
const REFERENCES_MAX: usize = 100_000;
/// The failures of a whole read that one of its values can cause.
const VALUE_FAILURES: [StatusCode; 5] = [
    StatusCode::BadDecodingError,
    StatusCode::BadEncodingError,
    StatusCode::BadEncodingLimitsExceeded,
    StatusCode::BadResponseTooLarge,
    StatusCode::BadInternalError,
];
/// The security policies that are accepted, best first. The older ones use SHA-1.
const POLICIES: [&str; 3] = [
    "#Aes256_Sha256_RsaPss",
    "#Aes128_Sha256_RsaOaep",
    "#Basic256Sha256",
];

pub(super) struct Connection {
    pub session: Arc<Session>,
    events: BoxFuture<'static, StatusCode>,
    pub stream: OpenStream,
    /// The fingerprint of the server's certificate. `None` if the session is not encrypted.
    pub fingerprint: Option<String>,
    pub namespaces: Namespaces,
    /// The most nodes that the server reads, browses or monitors in one request.
    pub nodes_per_request: usize,
    /// The timeout of each request.
    pub wait: Duration,
}

impl Connection {
    /// Connects. If `login` has neither a fingerprint nor `is_unencrypted`, as for a probe, the
    /// most secure endpoint is trusted.
    pub(super) async fn open(
        link: &Link,
        login: Login,
        wait: Duration,
    ) -> Result<Self, DriverError> {
        Self::open_for_call(link, login, wait, Duration::ZERO).await
    }

    /// Like [`Self::open`]. The session outlasts a call of this length, even if the server handles
    /// no keep-alive during it.
    pub(super) async fn open_for_call(
        link: &Link,
        login: Login,
        wait: Duration,
        call: Duration,
    ) -> Result<Self, DriverError> {
        let patience = wait.max(HANDSHAKE_TIMEOUT);
        let bundle = login.certificate.clone();
        let created = spawn_blocking(move || create_client(bundle.as_deref(), call)).await;
        let (client, _files) =
            created.map_err(|error| DriverError::permanent(error.to_string()))??;

        let url = format!("opc.tcp://{}/", link.address);
        let endpoints = timeout(
            patience,
            client.get_server_endpoints_from_url(OpenStream::new(link.open().await?, url.clone())),
        )
        .await;
        let endpoints = endpoints
            .map_err(|_| no_response(patience))?
            .map_err(|error| failure(error.status()))?;

        let mut endpoint = choose_endpoint(endpoints, &login)?;
        let fingerprint = (endpoint.security_mode != MessageSecurityMode::None)
            .then(|| fingerprint(endpoint.server_certificate.as_ref()));

        // The path may select a server. The host is often one that only the server itself can
        // resolve.
        endpoint.endpoint_url = format!(
            "{url}{}",
            endpoint
                .endpoint_url
                .as_ref()
                .splitn(4, '/')
                .nth(3)
                .unwrap_or_default()
        )
        .into();

        let stream = OpenStream::new(link.open().await?, endpoint.endpoint_url.to_string());
        let identity = login
            .options
            .user
            .clone()
            .map_or(IdentityToken::Anonymous, |user| {
                IdentityToken::UserName(user, login.password.clone().into())
            });

        let builder = client
            .session_builder()
            .with_connector(stream.clone())
            .connect_to_endpoint_directly(endpoint);
        let built = builder.and_then(|builder| {
            builder
                .user_identity_token(identity)
                .build(Arc::clone(client.certificate_store()))
        });
        let (session, events) = built.map_err(|error| failure(error.status()))?;
        session.disable_reconnects();

        let mut events: BoxFuture<'static, StatusCode> = Box::pin(events.run().fuse());
        tokio::select! {
            biased;
            status = &mut events => return Err(refusal(status, fingerprint.as_deref())),
            connected = timeout(patience, session.wait_for_connection()) => connected.map_err(|_| no_response(patience))?,
        };

        let namespaces = Namespaces::default();
        let mut connection = Self {
            session,
            events,
            stream,
            fingerprint,
            namespaces,
            nodes_per_request: 1,
            wait: patience,
        };

        connection.read_limits().await?;
        connection.read_namespaces().await?;
        Ok(Self { wait, ..connection })
    }

    async fn read_limits(&mut self) -> Result<(), DriverError> {
        let limits = [
            VariableId::Server_ServerCapabilities_OperationLimits_MaxNodesPerRead,
            VariableId::Server_ServerCapabilities_OperationLimits_MaxNodesPerBrowse,
            VariableId::Server_ServerCapabilities_OperationLimits_MaxMonitoredItemsPerCall,
        ];
        let limits = self
            .read(&limits.map(|limit| attribute(limit.into(), AttributeId::Value)))
            .await?;

        let stated = limits
            .iter()
            .filter_map(|limit| Some(scalar(limit.value.as_ref()?)?.as_f64()? as usize))
            .filter(|limit| *limit > 0);
        self.nodes_per_request = stated.fold(NODES_PER_REQUEST_MAX, usize::min);
        Ok(())
    }

    pub(super) async fn read_namespaces(&mut self) -> Result<(), DriverError> {
        let value = self
            .read(&[attribute(
                VariableId::Server_NamespaceArray.into(),
                AttributeId::Value,
            )])
            .await?
            .pop()
            .and_then(|read| read.value);

        let text = |uri| {
            if let Some(Value::Text(uri)) = scalar(uri) {
                uri
            } else {
                String::new()
            }
        };
        self.namespaces = Namespaces(if let Some(Variant::Array(uris)) = &value {
            uris.values.iter().map(text).collect()
        } else {
            vec![]
        });
        Ok(())
    }

    /// Runs the library until the connection ends. Cancel safe.
    pub(super) async fn run(&mut self) -> DriverError {
        failure((&mut self.events).await)
    }

    /// Performs one request. The inner error is the server's refusal of the whole request.
    pub(super) async fn request<T>(
        &mut self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<Result<T, StatusCode>, DriverError> {
        let wait = if self.stream.needs_renewal() {
            self.wait + self.wait.max(HANDSHAKE_TIMEOUT)
        } else {
            self.wait
        };

        tokio::select! {
            biased;
            response = timeout(wait, request) => Ok(response.map_err(|_| no_response(wait))?.map_err(|error| error.status())),
            ended = self.run() => Err(ended),
        }
    }

    /// Performs a request that changes the device. No byte leaves without the permit until the
    /// response has arrived.
    pub(super) async fn guarded<T>(
        &mut self,
        request: impl Future<Output = Result<T, Error>>,
        permit: &Arc<SendPermit>,
    ) -> Result<T, WriteError> {
        *self.stream.permit.lock() = Some(Arc::clone(permit));

        // The library reports its own failures like a server's refusals, so no such error proves
        // that the write had no effect.
        let response = self
            .request(request)
            .await
            .and_then(|response| response.map_err(failure));
        let response = response.map_err(|error| WriteError::interrupted(error, permit))?;

        *self.stream.permit.lock() = None;
        Ok(response)
    }

    /// Reads attributes, in as many requests as the server needs. An attribute that makes its whole
    /// request fail gets that status.
    pub(super) async fn read(
        &mut self,
        attributes: &[ReadValueId],
    ) -> Result<Vec<DataValue>, DriverError> {
        let session = Arc::clone(&self.session);
        let mut values = Vec::with_capacity(attributes.len());
        let mut batches: Vec<_> = attributes.chunks(self.nodes_per_request).rev().collect();

        while let Some(batch) = batches.pop() {
            let (first, second) = batch.split_at(batch.len() / 2);
            match self
                .request(session.read(batch, TimestampsToReturn::Source, 0.0))
                .await?
            {
                Ok(read) if read.len() == batch.len() => values.extend(read),
                Ok(_) => {
                    return Err(DriverError::protocol(
                        "the server returned a wrong number of values",
                    ));
                }
                // Some servers have a limit that they do not state.
                Err(StatusCode::BadTooManyOperations) if batch.len() > 1 => {
                    self.nodes_per_request = self.nodes_per_request.min(second.len());
                    batches.extend([second, first]);
                }
                Err(status) if !VALUE_FAILURES.contains(&status) => return Err(failure(status)),
                Err(_) if batch.len() > 1 => batches.extend([second, first]),
                Err(status) => values.push(DataValue {
                    status: Some(status),
                    ..DataValue::null()
                }),
            }
        }

        Ok(values)
    }

    /// Ends the session, so that the server can give its place to another client at once.
    pub(super) async fn close(mut self) {
        let session = Arc::clone(&self.session);
        // Ignore the result: the server also ends the session by itself, only later.
        let _ = self.request(session.disconnect()).await;
    }

    /// Returns the children and properties of a node, or the server's refusal.
    pub(super) async fn children(
        &mut self,
        node: &NodeId,
    ) -> Result<Result<Vec<ReferenceDescription>, StatusCode>, DriverError> {
        self.references(
            node,
            BrowseDirection::Forward,
            ReferenceTypeId::HierarchicalReferences,
        )
        .await
    }

    /// Returns the type from which a data type is derived.
    pub(super) async fn supertype(&mut self, node: &NodeId) -> Result<Option<NodeId>, DriverError> {
        let found = self
            .references(node, BrowseDirection::Inverse, ReferenceTypeId::HasSubtype)
            .await?;
        Ok(found
            .unwrap_or_default()
            .pop()
            .map(|parent| parent.node_id.node_id))
    }

    async fn references(
        &mut self,
        node: &NodeId,
        browse_direction: BrowseDirection,
        kind: ReferenceTypeId,
    ) -> Result<Result<Vec<ReferenceDescription>, StatusCode>, DriverError> {
        let description = BrowseDescription {
            node_id: node.clone(),
            browse_direction,
            reference_type_id: kind.into(),
            include_subtypes: true,
            node_class_mask: 0,
            result_mask: BrowseResultMask::All as u32,
        };

        let session = Arc::clone(&self.session);
        let mut children = vec![];
        let mut results = self
            .request(session.browse(&[description], 0, None))
            .await?
            .map_err(failure)?;

        while let Some(result) = results.pop() {
            if result.status_code.is_bad() {
                return Ok(Err(result.status_code));
            }

            let page = result.references.unwrap_or_default();
            let has_more = !page.is_empty()
                && !result.continuation_point.is_null_or_empty()
                && children.len() < REFERENCES_MAX;
            children.extend(
                page.into_iter()
                    .filter(|child| child.node_id.server_index == 0),
            );

            if has_more {
                results = self
                    .request(session.browse_next(false, &[result.continuation_point]))
                    .await?
                    .map_err(failure)?;
            }
        }

        Ok(Ok(children))
    }
}

pub(super) fn attribute(node_id: NodeId, attribute: AttributeId) -> ReadValueId {
    ReadValueId {
        node_id,
        attribute_id: attribute as u32,
        ..ReadValueId::default()
    }
}

/// Creates the library's client. It trusts any certificate, because [`choose_endpoint`] has
/// compared the fingerprint, and the library refuses a session whose certificate is not the
/// endpoint's. Its own checks would refuse one that lacks the address in use.
fn create_client(
    bundle: Option<&str>,
    call: Duration,
) -> Result<(Client, IdentityFiles), DriverError> {
    let files = IdentityFiles::create(bundle)?;
    let builder = ClientBuilder::new()
        .application_name("Labkeeper")
        .application_uri(files.application_uri.clone())
        .session_name("Labkeeper")
        .pki_dir(files.directory.path())
        .certificate_path(IdentityFiles::CERTIFICATE)
        .private_key_path(files.key_path())
        .trust_server_certs(true)
        .verify_server_certs(false)
        .session_retry_limit(0)
        .session_timeout(u32::try_from((SESSION_TIMEOUT + call).as_millis()).unwrap_or(u32::MAX))
        .request_timeout(LIBRARY_TIMEOUT + call)
        .channel_lifetime(CHANNEL_LIFETIME_MS)
        .keep_alive_interval(KEEP_ALIVE)
        // The clocks of PLCs are often wrong by hours.
        .ignore_clock_skew(true)
        // The largest array of doubles, with room for its envelope, in the smallest chunks that the
        // protocol allows.
        .max_array_length(ARRAY_BYTES_MAX / 8)
        .max_string_length(ARRAY_BYTES_MAX)
        .max_byte_string_length(ARRAY_BYTES_MAX)
        .max_message_size(ARRAY_BYTES_MAX + (1 << 20))
        .max_chunk_count(ARRAY_BYTES_MAX / 8_000);

    Ok((
        builder
            .client()
            .map_err(|problems| DriverError::permanent(problems.join(", ")))?,
        files,
    ))
}

fn choose_endpoint(
    endpoints: Vec<EndpointDescription>,
    login: &Login,
) -> Result<EndpointDescription, DriverError> {
    let endpoints = || {
        endpoints
            .iter()
            .filter(|endpoint| endpoint.endpoint_url.as_ref().starts_with("opc.tcp:"))
    };

    let plain = endpoints().find(|endpoint| endpoint.security_mode == MessageSecurityMode::None);
    let encrypted = POLICIES.iter().flat_map(|policy| {
        endpoints().filter(move |endpoint| endpoint.security_policy_uri.as_ref().ends_with(policy))
    });
    let encrypted: Vec<_> = encrypted
        .filter(|endpoint| endpoint.security_mode == MessageSecurityMode::SignAndEncrypt)
        .collect();

    let of = |endpoint: &EndpointDescription| fingerprint(endpoint.server_certificate.as_ref());
    let too_weak = "the server offers no endpoint that signs and encrypts with Basic256Sha256 or newer; enable one at the server";
    let chosen = match (&login.options.fingerprint, encrypted.first()) {
        _ if login.options.is_unencrypted => plain.ok_or_else(|| "the server requires security; use its fingerprint instead of security".to_owned()),
        (None, best) => best.copied().or(plain).ok_or_else(|| too_weak.to_owned()),
        (Some(_), None) => Err(too_weak.to_owned()),
        (Some(trusted), Some(best)) => encrypted.iter().copied().find(|endpoint| of(endpoint).eq_ignore_ascii_case(trusted)).ok_or_else(|| {
            format!("the server's certificate has the fingerprint {}, which is not trusted; if it was replaced on purpose, update fingerprint", of(best))
        }),
    };

    chosen.cloned().map_err(DriverError::permanent)
}

/// Explains why no session was created.
fn refusal(status: StatusCode, fingerprint: Option<&str>) -> DriverError {
    let server = fingerprint.map_or_else(
        || "the server".to_owned(),
        |fingerprint| format!("the server with the fingerprint {fingerprint}"),
    );
    let name = status.sub_code().to_string();
    let refused = |remedy: &str| format!("{server} refused the session with {name}; {remedy}");

    match status {
        StatusCode::BadTooManySessions => {
            DriverError::unreachable(refused("the sessions of previous owners end within 10 s"))
        }
        StatusCode::BadUserAccessDenied
        | StatusCode::BadIdentityTokenInvalid
        | StatusCode::BadIdentityTokenRejected => {
            DriverError::permanent(refused("check the user and the password"))
        }
        _ if fingerprint.is_none() => failure(status),
        _ if name.starts_with("BadCertificate") || name.starts_with("BadSecurity") => {
            DriverError::permanent(refused(
                "make the server trust the client certificate, and check the server's clock",
            ))
        }
        _ => DriverError::unreachable(refused(
            "check that the server runs, and that it trusts the client certificate",
        )),
    }
}

fn failure(status: StatusCode) -> DriverError {
    match status {
        StatusCode::BadTimeout => {
            DriverError::timeout("the server did not respond in time; check the server and timeout")
        }
        _ if status.is_good() => {
            DriverError::unreachable("the connection was closed; check the server and address")
        }
        _ => DriverError::unreachable(format!(
            "the connection failed with {}; check the server and address",
            status.sub_code()
        )),
    }
}
