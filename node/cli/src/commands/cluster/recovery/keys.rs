//! Encrypts a site's keys for a backup, and decrypts them on restore. The keys are read from the
//! local disk, because no node gives them to a client.

use crate::commands::host::node::Backup;
use crate::error::CliError;
use crate::output::prompt;
use labkeeper_config::NodeConfig;
use labkeeper_keys::{KeyError, Keyring, passphrase};
use labkeeper_machine::Machine;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1::SiteKeys;

/// Returns the site's keys from a node's data directory, if it has any.
pub(super) fn local_keys(config: &NodeConfig) -> Result<Option<SiteKeys>, CliError> {
    let keyring = Keyring::open(&config.data_dir, Vec::new()).map_err(key_error)?;
    keyring
        .ca()
        .map(|_| keyring.export_site_keys().map_err(key_error))
        .transpose()
}

/// Prompts for a passphrase and encrypts the local node's keys with it. The keys must belong to the
/// site of `state`.
pub(crate) fn encrypt_for_backup(
    config: &NodeConfig,
    state: &Machine,
) -> Result<Vec<u8>, CliError> {
    let keys = local_keys(config)?
        .filter(|keys| has_site_ca(keys, state))
        .ok_or_else(|| {
            missing_keys_error(format!(
                "{} has no keys of this site",
                config.data_dir.display()
            ))
        })?;
    passphrase::lock(&keys, &prompt::new_password("the keys in this backup")?).map_err(key_error)
}

/// Decrypts the keys in a backup. If the backup has none, returns the local node's keys.
pub(super) fn keys_for_restore(
    config: &NodeConfig,
    (record, _): &Backup,
) -> Result<SiteKeys, CliError> {
    if record.sealed_keys.is_empty() {
        return local_keys(config)?.ok_or_else(|| {
            missing_keys_error(format!(
                "neither the backup nor {} has keys",
                config.data_dir.display()
            ))
        });
    }
    passphrase::unlock(
        &record.sealed_keys,
        &prompt::read_secret("password of the keys in this backup")?,
    )
    .map_err(key_error)
}

/// Returns whether the keys cannot be those of the site of `state`, not even after a later
/// `cluster rekey`.
pub(super) fn are_of_another_site(keys: &SiteKeys, state: &Machine) -> bool {
    !has_site_ca(keys, state) && keys.retired_seals.is_empty()
}

fn has_site_ca(keys: &SiteKeys, state: &Machine) -> bool {
    keys.authorities.iter().any(|authority| {
        state
            .keys()
            .authorities
            .contains(&labkeeper_keys::Fingerprint::of(&authority.certificate).0)
    })
}

fn missing_keys_error(message: String) -> CliError {
    CliError::failed_with(
        ErrorCode::KeysUnusable,
        message,
        "run this on a node of a site that has keys, or omit --keys",
    )
}

fn key_error(error: KeyError) -> CliError {
    CliError::failed(error.code, error.message)
}
