//! Authenticates and authorizes a live socket. Browsers cannot set custom headers on a WebSocket,
//! so the token is sent as the first message.

use super::socket::{Disconnected, LiveSocket, encode_response};
use crate::http::middleware::HttpAuthContext;
use crate::http::read_only::ReadOnlyApi;
use axum::extract::ws::Message;
use labkeeper_api::auth::{AUTH_TIMEOUT, AuthorizedCall, Caller, LimiterSlot};
use labkeeper_api::error::ApiError;
use labkeeper_machine::access::digest;
use labkeeper_proto::v1;
use labkeeper_proto::v1::live_response::Kind;
use prost::Message as _;
use tokio::time::timeout;

pub(super) struct SocketAuth {
    pub(super) context: HttpAuthContext,
    /// On a site without authentication, this is `None` until the client's first message, which may
    /// be a token.
    authorized: Option<AuthorizedCall>,
    _viewer_slot: Option<LimiterSlot<()>>,
}

impl SocketAuth {
    /// Admits a socket. If the port requires a token, nothing is sent before the token is checked.
    pub(super) async fn new(
        context: HttpAuthContext,
        api: &ReadOnlyApi,
        socket: &mut LiveSocket,
    ) -> Result<Self, Disconnected> {
        context.credentials.connection.disable_idle_timeout();
        let mut auth = Self {
            context,
            authorized: None,
            _viewer_slot: None,
        };

        if auth.context.requires_token() {
            let has_token = auth.context.credentials.token.is_some();
            let token = if has_token {
                None
            } else {
                timeout(AUTH_TIMEOUT, receive_token(socket))
                    .await
                    .unwrap_or(Ok(None))?
            };
            auth.authorize(token.as_deref(), socket).await?;
        }

        Ok(Self {
            _viewer_slot: close_on_error(api.acquire_viewer_slot(), socket).await?,
            ..auth
        })
    }

    /// Authorizes the socket with a new token. Without a token, authorizes it only if that has not
    /// happened yet.
    pub(super) async fn authorize(
        &mut self,
        token: Option<&str>,
        socket: &mut LiveSocket,
    ) -> Result<(), Disconnected> {
        if token.is_some() || self.authorized.is_none() {
            self.context.credentials.token = token.map(digest).or(self.context.credentials.token);
            self.authorized = Some(
                close_on_error(
                    self.context.authorize_call(super::CALL, false).await,
                    socket,
                )
                .await?,
            );
        }
        Ok(())
    }

    /// Authorizes the socket again, and returns its current caller.
    pub(super) async fn reauthorize(
        &self,
        socket: &mut LiveSocket,
    ) -> Result<Option<Caller>, Disconnected> {
        close_on_error(
            self.authorized
                .as_ref()
                .map(AuthorizedCall::reauthorize)
                .transpose(),
            socket,
        )
        .await
    }
}

async fn receive_token(socket: &mut LiveSocket) -> Result<Option<String>, Disconnected> {
    loop {
        match socket.websocket.recv().await {
            Some(Ok(Message::Binary(bytes))) => {
                let Some(v1::live_request::Kind::Token(token)) = v1::LiveRequest::decode(bytes)
                    .map_err(|_| Disconnected)?
                    .kind
                else {
                    return Ok(None);
                };
                return Ok(Some(token));
            }
            Some(Ok(Message::Close(_)) | Err(_)) | None => return Err(Disconnected),
            Some(Ok(_)) => {}
        }
    }
}

/// On an error, sends it as the socket's last message and closes the socket.
async fn close_on_error<T>(
    result: Result<T, ApiError>,
    socket: &mut LiveSocket,
) -> Result<T, Disconnected> {
    match result {
        Ok(value) => Ok(value),
        Err(error) => {
            let error = error.with_exact_code();
            socket
                .send(encode_response(Kind::Refused(error.to_wire())))
                .await?;
            socket.close().await;
            Err(Disconnected)
        }
    }
}
