//! A join code provides mutual authentication between a caller and a node that do not know each
//! other yet. It contains a secret and a prefix of a CA's fingerprint. The secret may be sent only
//! to nodes of that CA. A checksum distinguishes a copying mistake from a code that the site does
//! not know.

use crate::fingerprint::Fingerprint;
use crate::{KeyError, random};
use hex::FromHex as _;
use labkeeper_model::ErrorCode;
use std::fmt;
use std::str::FromStr;

const PREFIX: &str = "lkj_";
/// The secret, the fingerprint prefix and the CRC-32, at two hex digits per byte.
const DIGITS: usize = 2 * (16 + 16 + 4);

/// A code from `cluster invite`, or from a node's `setup-code` file. `Display` prints the whole
/// code, and `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinCode {
    secret: [u8; 16],
    pub(crate) pin: [u8; 16],
}

impl JoinCode {
    /// Generates a code for the nodes of the CA with this fingerprint.
    pub fn new(authority: Fingerprint) -> Result<Self, KeyError> {
        Ok(Self {
            secret: random()?,
            pin: std::array::from_fn(|at| authority.0[at]),
        })
    }

    /// Returns the secret. Send it only after the other side has been authenticated.
    pub const fn secret(&self) -> &[u8] {
        &self.secret
    }

    /// Returns the whole code with the prefix of a driver host's code, so that users can tell the
    /// two kinds apart.
    pub fn for_driver_host(&self) -> String {
        self.to_string().replacen(PREFIX, "lkh_", 1)
    }

    /// Returns the hash of the secret, which the other side stores.
    pub fn hash(&self) -> Fingerprint {
        Fingerprint::of(&self.secret)
    }
}

impl fmt::Display for JoinCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let code_bytes = [self.secret, self.pin].concat();
        write!(
            f,
            "{PREFIX}{}{:08x}",
            hex::encode(&code_bytes),
            crc32fast::hash(&code_bytes)
        )
    }
}

impl fmt::Debug for JoinCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinCode(..)")
    }
}

impl FromStr for JoinCode {
    type Err = KeyError;

    /// Accepts upper case, and the spaces and line breaks that a terminal or an email inserts into
    /// a long string.
    fn from_str(text: &str) -> Result<Self, KeyError> {
        let garbled = |message: String| KeyError::new(ErrorCode::JoinCodeGarbled, message);

        let text = text
            .split_whitespace()
            .collect::<String>()
            .to_ascii_lowercase();
        let digits = text
            .strip_prefix(PREFIX)
            .ok_or_else(|| garbled(format!("the code does not begin with {PREFIX}")))?;

        let count = digits.chars().count();
        if count != DIGITS {
            return Err(garbled(format!(
                "the code has {count} characters after {PREFIX}, not {DIGITS}"
            )));
        }

        let parse_16_bytes = |at: usize| <[u8; 16]>::from_hex(digits.get(at..at + 32)?).ok();
        let code = parse_16_bytes(0)
            .zip(parse_16_bytes(32))
            .map(|(secret, pin)| Self { secret, pin });
        // Formatting the code again checks its checksum.
        code.filter(|code| code.to_string() == text).ok_or_else(|| {
            garbled("a character of the code is wrong: its checksum does not match".into())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    #[test]
    fn parsing_tolerates_reformatting_and_detects_every_typo() {
        for seed in 0..500 {
            let mut rng = StdRng::seed_from_u64(seed);
            let code = JoinCode {
                secret: rng.random(),
                pin: rng.random(),
            };
            let text = code.to_string();
            let (before, rest) = text.split_at(rng.random_range(0..text.len()));
            assert_eq!(
                format!(" {before}\r\n  {}\n", rest.to_uppercase()).parse(),
                Ok(code),
                "seed {seed}"
            );
            let others = "0123456789abcdef+-_gö€"
                .chars()
                .filter(|other| !rest.starts_with(*other));
            let typos = others.flat_map(|other| {
                [
                    format!("{before}{other}{}", &rest[1..]),
                    format!("{before}{other}{rest}"),
                ]
            });
            for typo in typos.chain([before.to_owned()]) {
                assert_eq!(
                    typo.parse::<JoinCode>().map_err(|error| error.code),
                    Err(ErrorCode::JoinCodeGarbled),
                    "seed {seed}: {typo}"
                );
            }
        }
    }
}
