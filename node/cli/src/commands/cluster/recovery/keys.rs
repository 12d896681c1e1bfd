//! Encrypts a site's keys for a backup, and decrypts them on restore. The keys are read from the
//! local disk, because no node gives them to a client.

use crate::commands::host::node::Backup;
use crate::error::CliError;
use crate::output::{note, prompt};
use labkeeper_config::NodeConfig;
use labkeeper_keys::{KeyError, Keyring, passphrase};
use labkeeper_machine::Machine;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1::SiteKeys;

/// What a site loses with its keys.
pub(super) const SITE_KEYS: &str = "the CA that clients trust, and the key of the secrets";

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

/// Decrypts the keys in a backup. If the backup has none, or retired ones, returns
/// the local node's keys.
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

    let password = prompt::read_secret("password of the keys in this backup")?;
    let saved = passphrase::unlock(&record.sealed_keys, &password).map_err(key_error)?;

    // Damaged local keys may be the reason for this restore.
    match local_keys(config).ok().flatten() {
        Some(local) if supersede(&local, &saved) => {
            note(
                "`cluster rekey` has retired the CA in the backup, so the newer CA in the data directory is kept",
            );
            Ok(local)
        }
        _ => {
            note(
                "the CA in the backup is used: if you ran `cluster rekey` after the backup, repeat it",
            );
            Ok(saved)
        }
    }
}

/// Returns whether a `cluster rekey`, finished or not, has led from `saved` to `local`.
fn supersede(local: &SiteKeys, saved: &SiteKeys) -> bool {
    let Some(signer) = saved.authorities.first() else {
        return false;
    };

    let is_demoted = local.authorities.iter().skip(1).any(|ca| ca == signer);
    local.retired_seals.contains(&signer.seal) || (is_demoted && local.step > saved.step)
}

/// Returns whether the keys in a data directory are known to be those of the site of `state`.
/// `is_same_site` says whether the directory has that site's id.
pub(super) fn belong_to(keys: &SiteKeys, state: &Machine, is_same_site: bool) -> bool {
    let is_later = is_same_site && keys.step > state.keys().step;
    has_site_ca(keys, state) || (is_later && !keys.retired_seals.is_empty())
}

/// Returns whether the keys cannot be those of the site of `state`, not even after a later
/// `cluster rekey`.
pub(super) fn are_of_another_site(keys: &SiteKeys, state: &Machine) -> bool {
    !belong_to(keys, state, true)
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

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_proto::v1::AuthorityKeys;

    fn keys(step: u64, trusted: &[u8], retired: &[u8]) -> SiteKeys {
        let authority = |seal: &u8| AuthorityKeys {
            seal: vec![*seal],
            ..Default::default()
        };
        SiteKeys {
            authorities: trusted.iter().map(authority).collect(),
            retired_seals: retired.iter().map(|seal| vec![*seal]).collect(),
            step,
            ..Default::default()
        }
    }

    #[test]
    fn only_a_later_rekey_supersedes_the_keys_of_a_backup() {
        let first = keys(1, &[1], &[]);
        let changing = keys(3, &[2, 1], &[]);
        let second = keys(4, &[2], &[1]);
        let foreign = keys(9, &[8], &[7]);

        assert!(supersede(&second, &first));
        assert!(supersede(&changing, &first));
        assert!(!supersede(&first, &second));
        assert!(!supersede(&first, &first));
        assert!(!supersede(&foreign, &first));
    }
}
