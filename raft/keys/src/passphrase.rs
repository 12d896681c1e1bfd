//! Encrypts a site's keys with a passphrase, for backups.
//!
//! Layout: 16 bytes of salt, then a `SiteKeys` that is encrypted like a secret, with the Argon2id
//! hash of the passphrase as the key. The cost parameters are part of the format.

use crate::{KeyError, encryption, random};
use argon2::{Algorithm, Argon2, Params, Version};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1::SiteKeys;
use prost::Message as _;

/// An attacker who has the file can guess offline, so the passphrase needs at least three random
/// words.
const CHARS_MIN: usize = 12;
/// The Argon2id memory cost. Three passes over 64 MiB take a fraction of a second, and run once per
/// backup.
const MEMORY_KIB: u32 = 64 << 10;
const PASSES: u32 = 3;
const SALT_BYTES: usize = 16;
const PURPOSE: &str = "the keys in a backup";

/// Encrypts the keys.
///
/// # Errors
/// Fails if the passphrase is too short.
pub fn lock(keys: &SiteKeys, passphrase: &str) -> Result<Vec<u8>, KeyError> {
    if passphrase.chars().count() < CHARS_MIN {
        return Err(KeyError::new(
            ErrorCode::PassphraseWrong,
            format!("the passphrase has fewer than {CHARS_MIN} characters"),
        ));
    }

    let salt = random::<SALT_BYTES>()?;
    Ok([
        &salt[..],
        &encryption::encrypt(&derive(passphrase, &salt)?, PURPOSE, &keys.encode_to_vec())?,
    ]
    .concat())
}

/// Decrypts the output of [`lock`].
///
/// # Errors
/// Fails if the passphrase is wrong.
pub fn unlock(locked: &[u8], passphrase: &str) -> Result<SiteKeys, KeyError> {
    let wrong_passphrase = || {
        KeyError::new(
            ErrorCode::PassphraseWrong,
            "this passphrase does not decrypt the keys",
        )
    };

    let (salt, ciphertext) = locked.split_first_chunk().ok_or_else(wrong_passphrase)?;
    let plaintext = encryption::decrypt(&derive(passphrase, salt)?, PURPOSE, ciphertext)
        .ok_or_else(wrong_passphrase)?;
    SiteKeys::decode(&plaintext[..]).map_err(KeyError::unusable)
}

fn derive(passphrase: &str, salt: &[u8; SALT_BYTES]) -> Result<[u8; 32], KeyError> {
    let mut key = [0; 32];
    let params = Params::new(MEMORY_KIB, PASSES, 1, None).map_err(KeyError::unusable)?;

    let derived = Argon2::new(Algorithm::Argon2id, Version::V0x13, params).hash_password_into(
        passphrase.as_bytes(),
        salt,
        &mut key,
    );
    derived.map(|()| key).map_err(KeyError::unusable)
}
