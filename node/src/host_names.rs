//! Looks up the names of the other nodes and of the devices before a failover needs them. The
//! addresses are saved in the data directory, because a node may start before its name server does.

use labkeeper_disk::files;
use labkeeper_drivers::capabilities;
use labkeeper_host::resolver;
use labkeeper_host::task::spawn_blocking;
use labkeeper_machine::Machine;
use labkeeper_model::NodeId;
use labkeeper_model::site::Fencing;
use labkeeper_raft::Cluster;
use labkeeper_supervision::{ChildError, Context};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

const FILE: &str = "host-addresses";
/// How soon a new name is looked up. A new node or device is in service for longer than this before
/// it needs a failover.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Loads the saved addresses. A node works without them, so a missing or unreadable file is not an
/// error.
pub(crate) fn load(data_dir: &Path) {
    resolver::import(&std::fs::read_to_string(data_dir.join(FILE)).unwrap_or_default());
}

/// Returns the names to which this node may have to connect.
pub(crate) fn configured(machine: &Machine, me: NodeId) -> BTreeSet<String> {
    let nodes = machine
        .nodes()
        .iter()
        .filter(|(id, _)| **id != me)
        .map(|(_, node)| &node.grpc);
    let devices = machine.site().devices.values().filter(|device| {
        machine.is_in_reach(me, &device.segment) && capabilities(device).has_address
    });
    let devices = devices.map(|device| {
        if let Fencing::Gate { address } = &device.fencing {
            address
        } else {
            &device.address
        }
    });

    nodes
        .chain(devices)
        .filter_map(|address| resolver::name_and_port(address))
        .map(|(name, _)| name.to_owned())
        .collect()
}

/// Returns the names whose addresses are saved. The only voter calls its own name before its
/// election, to detect a clone.
fn to_save(machine: &Machine, me: NodeId) -> BTreeSet<String> {
    let own = machine
        .nodes()
        .get(&me)
        .and_then(|node| resolver::name_and_port(&node.grpc));
    configured(machine, me)
        .into_iter()
        .chain(own.map(|(name, _)| name.to_owned()))
        .collect()
}

/// Refreshes and saves the addresses until the task is cancelled.
pub(crate) async fn run(
    cluster: Cluster,
    data_dir: PathBuf,
    ctx: Context,
) -> Result<(), ChildError> {
    ctx.ready();

    let mut saved = String::new();
    let mut has_warned = false;
    while ctx
        .token()
        .run_until_cancelled(sleep(CHECK_INTERVAL))
        .await
        .is_some()
    {
        let Some(me) = cluster.identity() else {
            continue;
        };

        let names = cluster.read(|machine| to_save(machine, me.node_id));
        for name in &names {
            resolver::refresh(name);
        }
        let text = resolver::export(&names);
        // Without a leader, the state may lack names whose saved addresses are still needed.
        if text == saved || cluster.status().leader.is_none() {
            continue;
        }

        let path = data_dir.join(FILE);
        match spawn_blocking(move || files::write(&path, &[text.as_bytes()]).map(|()| text)).await?
        {
            Ok(text) => (saved, has_warned) = (text, false),
            Err(_) if has_warned => {}
            Err(error) => {
                tracing::warn!(%error, "cannot write {FILE} in the data directory; will retry");
                has_warned = true;
            }
        }
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_machine::{EntryStamp, FeatureLevel, LogCommand, NodeInfo};
    use labkeeper_model::{Name, Timestamp};

    #[test]
    fn own_name_is_saved_but_raises_no_alarm() {
        let name = Name::new("a").unwrap();
        let grpc = "a:7600".into();
        let http = "http://a:7680".into();
        let node = NodeInfo {
            name,
            instance: [1; 16],
            grpc,
            http,
            reach: vec!["*".into()],
            driver_digests: [].into(),
        };
        let mut machine = Machine::new();
        let initialize = LogCommand::InitializeSite {
            site_id: [1; 16],
            node,
            level: FeatureLevel::Four,
        };
        machine
            .apply(
                EntryStamp {
                    index: 1,
                    time: Timestamp(1),
                    term: 1,
                },
                initialize,
            )
            .reply
            .unwrap();
        assert!(
            to_save(&machine, NodeId(1)).contains("a")
                && configured(&machine, NodeId(1)).is_empty()
        );
    }
}
