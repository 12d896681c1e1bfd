//! Encrypts secrets for the Raft log with ChaCha20-Poly1305. The secret's name is the associated
//! data, so one secret cannot be substituted for another.
//!
//! Layout: a random 12-byte nonce, the ciphertext, and a 16-byte tag. Random nonces are safe for
//! 2^32 secrets under one key.

use crate::{KeyError, random};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

pub(crate) fn encrypt(key: &[u8], name: &str, secret: &[u8]) -> Result<Vec<u8>, KeyError> {
    let nonce = random::<NONCE_LEN>()?;
    let mut buffer = secret.to_vec();
    let encrypted = cipher(key).and_then(|key| {
        key.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(name),
            &mut buffer,
        )
        .ok()
    });

    encrypted
        .map(|()| [&nonce[..], &buffer].concat())
        .ok_or_else(|| KeyError::unusable("the encryption key for secrets is corrupt"))
}

/// Returns `None` unless the secret was encrypted with this key and this name, and is unmodified.
pub(crate) fn decrypt(key: &[u8], name: &str, encrypted: &[u8]) -> Option<Vec<u8>> {
    let (nonce, buffer) = encrypted.split_first_chunk()?;
    Some(
        cipher(key)?
            .open_in_place(
                Nonce::assume_unique_for_key(*nonce),
                Aad::from(name),
                &mut buffer.to_vec(),
            )
            .ok()?
            .to_vec(),
    )
}

fn cipher(key: &[u8]) -> Option<LessSafeKey> {
    UnboundKey::new(&CHACHA20_POLY1305, key)
        .ok()
        .map(LessSafeKey::new)
}
