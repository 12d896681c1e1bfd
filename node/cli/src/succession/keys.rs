//! A site's keys on their way into a backup and out of it. They are taken from this machine's disk: no node hands them to a client.

use crate::error::CliError;
use crate::node::Backup;
use crate::prompt;
use labkeeper_config::NodeConfig;
use labkeeper_keys::{KeyError, Keyring, passphrase};
use labkeeper_machine::Machine;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1::SiteKeys;

/// The site's keys in a node's data directory, if it has any.
pub(super) fn own(config: &NodeConfig) -> Result<Option<SiteKeys>, CliError> {
    let keyring = Keyring::open(&config.data_dir, Vec::new()).map_err(failed)?;
    keyring.ca().map(|_| keyring.share().map_err(failed)).transpose()
}

/// This node's keys, under a passphrase that is asked for. They must be those of the state's site.
pub(crate) fn locked(config: &NodeConfig, state: &Machine) -> Result<Vec<u8>, CliError> {
    let is_its = |keys: &SiteKeys| {
        keys.authorities.iter().any(|own| state.keys().authorities.contains(&labkeeper_keys::Fingerprint::of(&own.certificate).0))
    };
    let keys = own(config)?.filter(is_its).ok_or_else(|| none(format!("{} has no keys of this site", config.data_dir.display())))?;
    passphrase::lock(&keys, &prompt::new_password("the keys in this backup")?).map_err(failed)
}

/// The keys in a backup; for one without, those that this node has.
pub(super) fn unlocked(config: &NodeConfig, (record, _): &Backup) -> Result<SiteKeys, CliError> {
    if record.sealed_keys.is_empty() {
        return own(config)?.ok_or_else(|| none(format!("neither the backup nor {} has keys", config.data_dir.display())));
    }
    passphrase::unlock(&record.sealed_keys, &prompt::hidden("password of the keys in this backup")?).map_err(failed)
}

fn none(what: String) -> CliError {
    CliError::failed_with(ErrorCode::KeysUnusable, what, "do it on a machine of a site that has keys, or leave out --keys")
}

fn failed(error: KeyError) -> CliError {
    CliError::failed(error.code, error.message)
}
