//! Setup of a node that has no site yet. A user who can read `DATA/setup-code` can use it to reach
//! the node remotely. That connection uses TLS with a temporary CA, which is generated for this
//! purpose and lasts as long as the process.

use super::Keyring;
use crate::certificate::{self, Subject};
use crate::{Fingerprint, JoinCode, KeyError, authority, tls};
use labkeeper_disk::files;
use labkeeper_model::{NodeId, Timestamp};
use rustls::ServerConfig;
use std::sync::Arc;

/// The name of the setup code file in a data directory.
pub const SETUP_CODE: &str = "setup-code";

pub(super) struct Setup {
    pub(super) server_config: Arc<ServerConfig>,
    code: Fingerprint,
    requires_authentication: bool,
}

impl Keyring {
    /// Writes a new setup code. If `requires_authentication` is set, the node requires
    /// authentication from now on.
    pub fn begin_setup(
        &self,
        requires_authentication: bool,
        now: Timestamp,
    ) -> Result<(), KeyError> {
        let authority = authority::generate()?;
        let key = self.loaded().record.key.clone();
        let certificate = certificate::issue(
            &authority,
            &Subject {
                site: &[0; 16],
                node: NodeId(0),
                names: &[],
                key: &key,
            },
            now,
        )?;

        let code = JoinCode::new(Fingerprint::of(&authority.certificate))?;
        let server_config = tls::for_clients(
            tls::certified(vec![certificate, authority.certificate], &key)?,
            tls::HTTP2,
        );

        let path = self.0.data_dir.join(SETUP_CODE);
        files::write_private(&path, &[format!("{code}\n").as_bytes()])
            .map_err(|error| KeyError::at(&path, error))?;

        *self.0.setup.write() = Some(Setup {
            server_config,
            code: code.hash(),
            requires_authentication,
        });
        Ok(())
    }

    /// Returns whether this is the code that the node wrote, and the code is still valid.
    pub fn is_setup_code(&self, code: &JoinCode) -> bool {
        self.0
            .setup
            .read()
            .as_ref()
            .is_some_and(|setup| setup.code == code.hash())
    }

    /// Returns whether the node is waiting for a site, and its setup does not require
    /// authentication.
    pub fn allows_unauthenticated_setup(&self) -> bool {
        self.0
            .setup
            .read()
            .as_ref()
            .is_some_and(|setup| !setup.requires_authentication)
    }

    /// Invalidates the setup code, once the node belongs to a site.
    pub fn end_setup(&self) {
        if self.0.setup.write().take().is_some() {
            // If the file cannot be removed, its code is invalid anyway.
            let _ = std::fs::remove_file(self.0.data_dir.join(SETUP_CODE));
        }
    }

    /// Returns whether the node must require authentication regardless of its replicated state.
    /// That is the case if its setup requires authentication. It is also the case while the node is
    /// joining or initializing a site with keys, because it has not received the site's access
    /// settings yet.
    pub fn forces_authentication(&self) -> bool {
        self.is_entering()
            || self
                .0
                .setup
                .read()
                .as_ref()
                .is_some_and(|setup| setup.requires_authentication)
    }

    /// Returns whether the node is in the middle of initializing a site with authentication, or of
    /// joining a site with a join code.
    pub fn is_entering(&self) -> bool {
        self.loaded().record.entering
    }

    /// Sets [`Self::is_entering`]. The flag is stored, so it survives a crash.
    pub fn set_entering(&self, entering: bool) -> Result<(), KeyError> {
        self.change(|record| {
            record.entering = entering;
            Ok(())
        })
    }
}
