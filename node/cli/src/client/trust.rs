//! Decides whether to connect to a node with TLS, without TLS or not at all, and which token to
//! send.
//!
//! A site is identified by its certificate authority (CA), not by an address. One login therefore
//! works at all of its nodes, and no other site receives the token. An address that was once
//! contacted with TLS is never contacted without it again. Loopback is the exception, because demos
//! and tunnels reuse addresses there.

use crate::client::credentials::{self, SiteCredentials, credentials_error, env_var};
use crate::client::failure::{Failure, FailureKind};
use crate::error::CliError;
use labkeeper_keys::Ca;
use labkeeper_model::ErrorCode;
use std::net::SocketAddr;

/// The CAs that this process trusts, and its tokens.
#[derive(Default)]
pub(crate) struct Trust {
    /// If set, the only trusted CA. It overrides `sites`.
    pub(crate) ca: Option<Ca>,
    /// If set, this token is sent instead of those in `sites`.
    pub(crate) token: Option<String>,
    pub(crate) sites: Vec<SiteCredentials>,
    /// Whether the requests contain a password or a secret.
    pub(crate) confidential: bool,
}

/// The TLS setting and the token for a connection to one node.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ConnectionSecurity<'t> {
    pub(crate) tls: bool,
    pub(crate) token: Option<&'t str>,
}

impl std::fmt::Debug for Trust {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trust").finish_non_exhaustive()
    }
}

impl Trust {
    /// Loads the settings from the environment and `credentials.toml`.
    pub(crate) fn load() -> Result<Self, CliError> {
        if cfg!(test) {
            // Unit tests must not use the developer's own logins.
            return Ok(Self::default());
        }

        let no_certificate = |_| {
            credentials_error(
                "LABKEEPER_CA_FILE",
                "does not contain a PEM certificate",
                "copy keys/ca.crt from a node's data directory",
            )
        };
        let ca = read_file_from_env("LABKEEPER_CA_FILE")?
            .map(|pem| Ca::from_pem(&pem).map_err(no_certificate))
            .transpose()?;

        let token = match env_var("LABKEEPER_TOKEN") {
            Some(text) => Some(parse_token("LABKEEPER_TOKEN", &text.to_string_lossy())?),
            None => read_file_from_env("LABKEEPER_TOKEN_FILE")?
                .map(|text| parse_token("LABKEEPER_TOKEN_FILE", &text))
                .transpose()?,
        };

        Ok(Self {
            ca,
            token,
            sites: credentials::sites()?,
            confidential: false,
        })
    }

    /// Checks whether there is nothing to trust or to protect. No connection then uses TLS, and no
    /// certificate needs to be fetched.
    pub(crate) const fn is_empty(&self) -> bool {
        self.ca.is_none() && self.token.is_none() && self.sites.is_empty() && !self.confidential
    }

    /// Returns the stored site that has this CA. A restored site has a new id and the CA of the
    /// original. Each login moves its site to the end, so the last match has the latest token.
    pub(crate) fn site_by_ca(&self, presented: &Ca) -> Option<&SiteCredentials> {
        self.sites
            .iter()
            .rfind(|site| Ca::from_pem(&site.ca).is_ok_and(|ca| is_same_ca(&ca, presented)))
    }

    /// Returns the stored site that was last contacted at this address.
    pub(crate) fn site_by_endpoint(&self, endpoint: &str) -> Option<&SiteCredentials> {
        self.sites
            .iter()
            .find(|site| site.endpoints.iter().any(|known| known == endpoint))
    }

    /// Checks whether this CA is trusted.
    pub(crate) fn trusts(&self, presented: &Ca) -> bool {
        self.ca.as_ref().map_or_else(
            || self.site_by_ca(presented).is_some(),
            |ca| is_same_ca(ca, presented),
        )
    }

    /// Checks whether a specific CA is expected at an address.
    pub(crate) fn expects_ca_at(&self, endpoint: &str) -> bool {
        self.ca.is_some() || self.site_by_endpoint(endpoint).is_some()
    }

    /// Chooses the TLS setting and the token for a node. `presented` is the node's CA, or `None` if
    /// the node does not support TLS.
    ///
    /// # Errors
    /// Fails if connecting to the node would not be safe.
    pub(crate) fn security_for(
        &self,
        endpoint: &str,
        presented: Option<&Ca>,
    ) -> Result<ConnectionSecurity<'_>, Failure> {
        let expected = self.expects_ca_at(endpoint);
        let is_local = is_loopback(endpoint);
        let would_leak = !is_local && (self.token.is_some() || self.confidential);

        match presented {
            Some(ca) if self.trusts(ca) => {
                let stored = self
                    .site_by_ca(ca)
                    .map(|site| site.token.as_str())
                    .filter(|token| !token.is_empty());
                Ok(ConnectionSecurity {
                    tls: true,
                    token: self.token.as_deref().or(stored),
                })
            }
            Some(ca) if expected || would_leak => Err(untrusted(endpoint, ca, expected)),
            Some(_) => Ok(ConnectionSecurity {
                tls: false,
                token: self.token.as_deref(),
            }),
            // A node that crashes during the handshake looks like one without TLS, so report it as
            // unreachable and try the others.
            None if would_leak => Err(Failure::unreachable(
                endpoint,
                "does not support TLS, which sending a token, password or secret requires",
            )),
            None if expected && !is_local => Err(Failure::unreachable(
                endpoint,
                "does not support TLS (if that is intended, run `labkeeper logout --forget` and unset LABKEEPER_CA_FILE)",
            )),
            None => Ok(ConnectionSecurity::default()),
        }
    }
}

/// Builds the failure for a node whose CA is not trusted.
pub(crate) fn untrusted(endpoint: &str, presented: &Ca, another_is_expected: bool) -> Failure {
    let problem = if another_is_expected {
        "is not the expected one"
    } else {
        "is not trusted"
    };
    let message = format!(
        "{endpoint}: its certificate authority (fingerprint {}) {problem}",
        presented.fingerprint()
    );
    let mut failure = Failure::new(FailureKind::Final, ErrorCode::UntrustedCertificate, message);
    "Compare the fingerprint with the output of `labkeeper whoami` on a node, then pass it to `labkeeper login --fingerprint`; or \
     set LABKEEPER_CA_FILE to a copy of that node's keys/ca.crt."
        .clone_into(&mut failure.error.remedy);
    failure
}

/// Extracts a token from text, removing the white space and byte order mark that editors add.
///
/// # Errors
/// Fails if the text is not a token. The error does not quote the text.
pub(crate) fn parse_token(source: &str, text: &str) -> Result<String, CliError> {
    let token = text.trim_start_matches('\u{feff}').trim();
    if token.starts_with("lk_") && token.chars().all(|c| c.is_ascii_graphic()) {
        return Ok(token.to_owned());
    }
    Err(credentials_error(
        source,
        "does not contain a token",
        "use the token that `labkeeper token create` printed; it begins with lk_",
    ))
}

fn read_file_from_env(name: &str) -> Result<Option<String>, CliError> {
    let Some(path) = env_var(name) else {
        return Ok(None);
    };
    // Do not print the path. If the user has mixed up `LABKEEPER_TOKEN` and `LABKEEPER_TOKEN_FILE`,
    // the path is the token itself.
    std::fs::read_to_string(path).map(Some).map_err(|error| {
        credentials_error(
            name,
            error,
            "check the path in this variable and the file's permissions",
        )
    })
}

fn is_same_ca(one: &Ca, other: &Ca) -> bool {
    one.fingerprint() == other.fingerprint()
}

fn is_loopback(endpoint: &str) -> bool {
    endpoint.starts_with("localhost:")
        || endpoint
            .parse::<SocketAddr>()
            .is_ok_and(|address| address.ip().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::credentials::tests::site;

    fn ca(site: &SiteCredentials) -> Ca {
        Ca::from_pem(&site.ca).expect("a certificate")
    }

    #[test]
    fn latest_login_is_used_at_a_restored_site() {
        let original = site("original", &[]);
        let restored = SiteCredentials {
            ca: original.ca.clone(),
            ..site("restored", &["a:1"])
        };
        let presented = ca(&original);
        let trust = Trust {
            sites: vec![original, restored],
            ..Trust::default()
        };

        let security = trust.security_for("b:1", Some(&presented));

        assert_eq!(
            security.map(|chosen| chosen.token),
            Ok(Some("lk_s_restored"))
        );
    }

    #[test]
    fn stored_token_is_sent_only_to_nodes_of_its_site() {
        let own_site = site("ours", &["a:1", "127.0.0.1:1"]);
        let second = site("second", &[]);
        let foreign = ca(&site("foreign", &[]));
        let trust = Trust {
            sites: vec![second, own_site.clone()],
            ..Trust::default()
        };
        assert_eq!(
            trust.security_for("b:1", Some(&ca(&own_site))),
            Ok(ConnectionSecurity {
                tls: true,
                token: Some("lk_s_ours")
            })
        );
        for (endpoint, presented) in [
            ("b:1", Some(&foreign)),
            ("b:1", None),
            ("127.0.0.1:1", None),
            ("127.0.0.1:2", Some(&foreign)),
        ] {
            assert_eq!(
                trust.security_for(endpoint, presented),
                Ok(ConnectionSecurity::default()),
                "{endpoint}"
            );
        }
        assert_eq!(
            trust
                .security_for("a:1", Some(&foreign))
                .map_err(|failure| failure.code()),
            Err(Some(ErrorCode::UntrustedCertificate))
        );
        assert_eq!(
            trust
                .security_for("a:1", None)
                .map_err(|failure| failure.kind),
            Err(FailureKind::Unreachable),
            "never downgraded from TLS"
        );
    }

    #[test]
    fn no_token_or_password_is_sent_to_an_untrusted_remote_host() {
        let foreign = ca(&site("foreign", &[]));
        for trust in [
            Trust {
                token: Some("lk_pat_x".into()),
                ..Trust::default()
            },
            Trust {
                confidential: true,
                ..Trust::default()
            },
        ] {
            assert!(!trust.is_empty());
            for endpoint in ["a:1", "localhost.example.org:1", "127.0.0.1.example.org:1"] {
                assert!(
                    trust.security_for(endpoint, None).is_err()
                        && trust.security_for(endpoint, Some(&foreign)).is_err(),
                    "{endpoint}"
                );
            }
            assert_eq!(
                trust.security_for("[::1]:1", Some(&foreign)),
                Ok(ConnectionSecurity {
                    tls: false,
                    token: trust.token.as_deref()
                })
            );
        }
    }

    #[test]
    fn environment_variables_override_the_credentials_file() {
        let own_site = site("ours", &[]);
        let second = site("second", &[]);
        let sites = vec![own_site.clone(), second.clone()];
        let trust = Trust {
            ca: Some(ca(&own_site)),
            token: Some("lk_pat_x".into()),
            sites,
            confidential: false,
        };
        assert_eq!(
            trust.security_for("a:1", Some(&ca(&own_site))),
            Ok(ConnectionSecurity {
                tls: true,
                token: Some("lk_pat_x")
            })
        );
        assert!(trust.security_for("a:1", Some(&ca(&second))).is_err());
    }
}
