//! What a node does for drivers in Python besides running them: it tells the site which code it has, so that no segment is
//! given to a node that could not drive it, and it tells programs how to enter the site.

use crate::secret;
use labkeeper_config::NodeConfig;
use labkeeper_drivers::python::{Access, Entry, Installed};
use labkeeper_field::ownership::context::OwnerContext;
use labkeeper_machine::{CODES_MAX, Command, Level, NodeInfo};
use labkeeper_raft::Cluster;
use labkeeper_supervision::{ChildError, Context};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often the directory is looked at, and how long telling may take: less than a person needs from `install` to the next command.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// What drivers get of this node; the lease is put in for each ownership.
pub(crate) fn access(config: &NodeConfig, cluster: Cluster) -> Access {
    let (endpoint, token_file) = (config.advertise_grpc.clone(), config.drivers.token_file.clone());
    Access {
        installed: Installed::at(config.drivers.dir.clone()),
        launcher: config.drivers.launcher.clone(),
        entry: Arc::new(move || {
            let authority = cluster.keyring().ca().map(|ca| ca.pem()).unwrap_or_default();
            let (mut entry, token_file) = (Entry { endpoint: endpoint.clone(), authority, token: String::new() }, token_file.clone());
            Box::pin(async move {
                if let Some(file) = token_file {
                    entry.token = secret::aside(&file, secret::password).await.map_err(|why| format!("drivers.token_file: {why}"))?;
                }
                Ok(entry)
            })
        }),
        lease: Arc::new(|| Duration::ZERO),
    }
}

/// Keeps the site's record of this node's code as the disk has it, until it is told to end.
pub(crate) async fn tell_code(context: OwnerContext, actor: Context) -> Result<(), ChildError> {
    actor.ready();
    let mut complaint = None;
    loop {
        actor.progress();
        let Some(told) = actor.token().run_until_cancelled(tell(&context)).await else { return Ok(()) };
        let before = std::mem::replace(&mut complaint, told.err().map(|error| error.to_string()));
        if complaint.is_some() && complaint != before {
            tracing::warn!(why = complaint, "the site is not told which code of drivers this node has");
        }
        actor.token().run_until_cancelled(sleep(LOOK_EVERY)).await;
    }
}

async fn tell(context: &OwnerContext) -> Result<(), ChildError> {
    let installed = context.python.installed.clone();
    let codes = tokio::task::spawn_blocking(move || installed.digests()).await??;
    if codes.len() > CODES_MAX {
        return Err(format!("more than {CODES_MAX} versions are installed; delete the directories of old ones").into());
    }
    let known = context.cluster.read(|machine| machine.nodes().get(&context.me).filter(|_| machine.level() >= Level::Two).cloned());
    if let Some(known) = known.filter(|known| known.codes != codes) {
        let command = Command::UpdateNode { id: context.me, node: NodeInfo { codes, ..known } };
        context.cluster.propose(command, Instant::now() + LOOK_EVERY).await?.reply.map_err(|rejection| rejection.to_string())?;
    }
    Ok(())
}
