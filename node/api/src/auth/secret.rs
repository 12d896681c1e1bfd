//! Generates and recognizes token strings. A token is a prefix and 256 random bits. The prefix
//! shows its kind to users and to secret scanners.

use labkeeper_model::Name;
use ring::hmac;
use ring::rand::{SystemRandom, generate};

const SESSION_PREFIX: &str = "lk_s_";
const TOKEN_PREFIX: &str = "lk_pat_";
const PROGRAM_PREFIX: &str = "lk_p_";
const TICKET_PREFIX: &str = "lk_t_";
const RANDOM_BYTES: usize = 32;

/// The credentials of the Python processes that one node starts. A device has the same one until the
/// node restarts, so it does not matter in which order its starts are committed.
pub struct ProgramTokens(hmac::Key);

impl Default for ProgramTokens {
    fn default() -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, &random()))
    }
}

impl ProgramTokens {
    /// Returns the credential of a device's process.
    pub fn of(&self, device: &Name) -> String {
        let tag = hmac::sign(&self.0, device.as_str().as_bytes());
        format!("{PROGRAM_PREFIX}{}", hex::encode(tag))
    }
}

/// Generates an API token for a program.
pub(crate) fn token() -> String {
    with_prefix(TOKEN_PREFIX)
}

pub(crate) fn session() -> String {
    with_prefix(SESSION_PREFIX)
}

/// Returns the session token with these bytes, which must be as hard to guess as random ones.
pub(crate) fn session_from(bytes: &[u8; RANDOM_BYTES]) -> String {
    format!("{SESSION_PREFIX}{}", hex::encode(bytes))
}

pub(crate) fn ticket() -> String {
    with_prefix(TICKET_PREFIX)
}

pub(crate) fn random() -> [u8; RANDOM_BYTES] {
    generate(&SystemRandom::new())
        .expect("the kernel's random source blocks instead of failing")
        .expose()
}

fn with_prefix(prefix: &str) -> String {
    format!("{prefix}{}", hex::encode(random()))
}

/// Returns the API token or session token that `text` starts with, if any.
pub(crate) fn leading_token(text: &str) -> Option<&str> {
    let prefix = [SESSION_PREFIX, TOKEN_PREFIX, PROGRAM_PREFIX]
        .into_iter()
        .find(|prefix| text.starts_with(prefix))?;
    text.get(..prefix.len() + 2 * RANDOM_BYTES).filter(|token| {
        token[prefix.len()..]
            .bytes()
            .all(|byte| byte.is_ascii_hexdigit())
    })
}
