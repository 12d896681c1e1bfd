//! The credentials for the mail server. The site configuration names the user. The password comes
//! from an encrypted secret or a local file, and never appears in logs, responses or `Debug`
//! output.
//!
//! The file is read again for every mail, so the password can be changed without a restart.

use crate::secret;
use labkeeper_model::Name;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::commands::Auth;
use std::path::Path;

/// The key in `node.toml` that names the password file.
const KEY: &str = "node.mail_password_file";

/// A user name and a password.
pub(super) struct Login {
    credentials: Credentials,
    /// The password in every encoding in which it is sent.
    secrets: Vec<String>,
}

impl Login {
    /// Reads the password for `user` from `file`. `me` is this node's name, for error messages.
    ///
    /// # Errors
    /// Fails if no file is configured or the file is unusable. The message names the node, the key
    /// and the remedy.
    pub(super) async fn read(user: &str, file: Option<&Path>, me: &Name) -> Result<Self, String> {
        let missing = |message: String| format!("{me} has no password for {user}: {message}");
        let Some(file) = file else {
            return Err(missing(format!(
                "{KEY} is not in its node.toml; name a file there that holds the password, on every node"
            )));
        };

        let password = secret::run_blocking(file, secret::read_password)
            .await
            .map_err(|reason| missing(format!("{KEY}: {reason}")))?;
        Ok(Self::new(user, password))
    }

    pub(super) fn new(user: &str, password: String) -> Self {
        let credentials = Credentials::new(user.to_owned(), password.clone());
        let encoded_secret = |mechanism, challenge: Option<&str>| {
            let command = Auth::new(mechanism, credentials.clone(), challenge.map(str::to_owned))
                .ok()?
                .to_string();
            command.split_whitespace().last().map(str::to_owned)
        };

        let encoded = [
            encoded_secret(Mechanism::Plain, None),
            encoded_secret(Mechanism::Login, Some("Password")),
        ];
        let secrets = encoded.into_iter().flatten().chain([password]).collect();
        Self {
            credentials,
            secrets,
        }
    }

    /// Returns the credentials for SMTP authentication.
    pub(super) fn credentials(&self) -> Credentials {
        self.credentials.clone()
    }

    /// Returns the password in every encoding in which it is sent. Used to detect a password
    /// change.
    pub(super) fn secrets(&self) -> &[String] {
        &self.secrets
    }

    /// Removes the server's text from an error message if it contains the password. Some servers
    /// echo what they receive.
    pub(super) fn redact(&self, message: String) -> String {
        let has_secret = |message: &str| self.secrets.iter().any(|secret| message.contains(secret));
        if !has_secret(&message) {
            return message;
        }

        // The error's kind and code precede the server's text.
        let kind = message
            .split(": ")
            .next()
            .filter(|kind| !has_secret(kind))
            .unwrap_or("the server rejected the request");
        format!("{kind}; the server's message is omitted because it contains the password")
    }
}

#[cfg(test)]
#[path = "login_tests.rs"]
mod tests;
