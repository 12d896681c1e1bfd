//! The settings for connecting to a broker that are not in the site configuration: the site's part
//! of client ids, this host's password, and the trusted certificates.

use crate::driver::DriverError;
use futures::future::{BoxFuture, ready};
use labkeeper_model::Name;
use std::path::PathBuf;
use std::sync::Arc;

/// Fetches the password, or returns an error message with a remedy. It is called at each connect,
/// so the password can change without a restart. The argument is the name of the secret in the site
/// configuration, if there is one.
pub type PasswordSource =
    Arc<dyn Fn(Option<Name>) -> BoxFuture<'static, Result<String, String>> + Send + Sync>;

/// A node's settings for connecting to brokers. Cheap to clone.
#[derive(Clone, Default)]
pub struct BrokerAccess {
    /// Identifies the site in client ids, and is the same on all of its nodes. Two labs that both
    /// have a segment "cryo" may share a broker.
    pub site: u32,
    /// If `None`, the client logs in with the user name only.
    pub password: Option<PasswordSource>,
    /// A file of CA certificates to trust instead of the host's.
    pub certificates: Option<PathBuf>,
}

impl BrokerAccess {
    /// Creates settings with a fixed password.
    pub fn with_password(password: String) -> Self {
        Self {
            password: Some(Arc::new(move |_| Box::pin(ready(Ok(password.clone()))))),
            ..Self::default()
        }
    }

    /// Returns the client id of a role. All nodes of the site use the same id for the same role.
    pub(super) fn client_id(&self, role: &str) -> String {
        format!("labkeeper:{:08x}:{role}", self.site)
    }

    /// Returns a random client id, which disconnects no other client.
    pub(super) fn unique_client_id() -> String {
        format!("labkeeper:guest:{:016x}", rand::random::<u64>())
    }

    /// Returns the password, or an empty string if there is none.
    pub(super) async fn password(&self, secret: Option<Name>) -> Result<String, DriverError> {
        let Some(fetch) = &self.password else {
            return Ok(String::new());
        };
        fetch(secret).await.map_err(DriverError::permanent)
    }
}
