//! Builds the status of the site's keys.

use labkeeper_keys::{Fingerprint, Keyring};
use labkeeper_machine::Machine;
use labkeeper_proto::v1;

/// Returns the site's key status, or `None` if the site has never had keys.
pub(crate) fn status(machine: &Machine, keyring: &Keyring) -> Option<v1::KeyStatus> {
    let keys = machine.keys();
    (keys.step > 0).then(|| v1::KeyStatus {
        stage: keys.stage.as_str().to_owned(),
        waits_for: machine.nodes_awaited_for_keys(),
        authorities: keys
            .authorities
            .iter()
            .map(|authority| Fingerprint(*authority).to_string())
            .collect(),
        nodes: keys
            .node_keys
            .iter()
            .map(|(id, key)| (machine.node_name(*id), Fingerprint(*key).to_string()))
            .collect(),
        own: keyring.key().to_string(),
    })
}
