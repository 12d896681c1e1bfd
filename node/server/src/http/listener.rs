//! Adapts a port to axum's `Listener`, and applies the authenticator's connection limits.

use super::HttpPortKind;
use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use labkeeper_api::auth::{Authenticator, ConnectionState, LimitedConnection};
use labkeeper_keys::Port;
use std::sync::Arc;

/// The socket's send buffer size. The kernel doubles it, and the result holds half a second of data
/// on a 4 Mbit/s link. By default the buffer would grow to megabytes, and a browser on a slow link
/// would show data that is half a minute old.
const SEND_BUFFER_BYTES: usize = 128 * 1024;

pub(super) struct HttpListener {
    pub(super) port: Port,
    pub(super) auth: Arc<Authenticator>,
    pub(super) kind: HttpPortKind,
}

impl Listener for HttpListener {
    type Io = LimitedConnection;
    type Addr = ();

    async fn accept(&mut self) -> (LimitedConnection, ()) {
        loop {
            let connection = self.port.accept().await;
            if let Some(tcp) = connection.tcp() {
                // A failure can be ignored, because it only delays live data.
                let _ = rustix::net::sockopt::set_socket_send_buffer_size(tcp, SEND_BUFFER_BYTES);
                // Without keepalive, the idle connections of hosts that have gone away would
                // accumulate until the port is full.
                let _ = rustix::net::sockopt::set_socket_keepalive(tcp, true);
            }

            if let Some(accepted) = self.auth.accept_connection(
                connection,
                matches!(self.kind, HttpPortKind::ReadOnly { .. }),
            ) {
                return (accepted, ());
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<()> {
        Ok(())
    }
}

/// The connection on which a request arrived.
#[derive(Clone)]
pub(super) struct HttpConnection(pub(super) ConnectionState);

impl Connected<IncomingStream<'_, HttpListener>> for HttpConnection {
    fn connect_info(stream: IncomingStream<'_, HttpListener>) -> Self {
        Self(tonic::transport::server::Connected::connect_info(
            stream.io(),
        ))
    }
}
