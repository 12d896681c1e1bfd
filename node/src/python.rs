//! Node-level support for Python drivers. Reports the installed drivers to the site, so that no
//! segment is assigned to a node that cannot control it. Also gives Python programs their
//! connection settings.

use crate::program_credentials::{CredentialIssuer, report_token_file};
use labkeeper_config::NodeConfig;
use labkeeper_drivers::python::{
    InstalledDrivers, Launcher, PythonAccess, StartPriority, TokensInUse,
};
use labkeeper_field::segment::context::OwnerContext;
use labkeeper_host::task::spawn_blocking;
use labkeeper_machine::{DRIVER_DIGESTS_MAX, FeatureLevel, LogCommand, NodeInfo};
use labkeeper_raft::Cluster;
use labkeeper_supervision::{ChildError, Context};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The interval between scans of the driver directory, and the timeout for reporting the result. It
/// is shorter than the time that a user needs between running `install` and running the next
/// command.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the node's settings for Python drivers. `lease_remaining` and `start_priority` are
/// placeholders that are replaced for each bus.
pub(crate) fn access(config: &NodeConfig, cluster: Cluster) -> PythonAccess {
    let issuer = CredentialIssuer::new(config, cluster.clone());
    let reader = issuer.clone();
    let installed = InstalledDrivers::at(config.drivers.dir.clone());

    PythonAccess {
        host_login: Arc::new(move |address| labkeeper_api::driver_hosts::login(&cluster, address)),
        launcher: Launcher::new(installed.clone(), config.drivers.launcher.clone()),
        installed,
        start_priority: StartPriority::Ordinary,
        credentials: Arc::new(move |device| Box::pin(issuer.clone().issue(device.clone()))),
        read_token_file: Arc::new(move || Box::pin(reader.clone().read_token_file())),
        tokens_in_use: TokensInUse::default(),
        crashed_programs: Arc::default(),
        lease_remaining: Arc::new(|| Duration::ZERO),
    }
}

/// Returns the absolute path of the directory in which the node looks for drivers.
pub(crate) fn drivers_dir(config: &NodeConfig) -> String {
    let installed = InstalledDrivers::at(config.drivers.dir.clone());

    std::path::absolute(installed.dir())
        .map(|dir| dir.display().to_string())
        .unwrap_or_default()
}

/// Keeps the site's record of this node's installed drivers and of its `token_file` in sync with the
/// disk, until the task is cancelled.
pub(crate) async fn report_installed_code(
    context: OwnerContext,
    ctx: Context,
) -> Result<(), ChildError> {
    ctx.ready();

    let mut last_error = None;
    loop {
        ctx.progress();
        let Some(result) = ctx
            .token()
            .run_until_cancelled(report_if_changed(&context))
            .await
        else {
            return Ok(());
        };

        let previous_error =
            std::mem::replace(&mut last_error, result.err().map(|error| error.to_string()));
        if last_error.is_some() && last_error != previous_error {
            tracing::warn!(
                why = last_error,
                "cannot report this node's installed Python drivers or its token_file to the site"
            );
        }

        ctx.token().run_until_cancelled(sleep(SCAN_INTERVAL)).await;
    }
}

async fn report_if_changed(context: &OwnerContext) -> Result<(), ChildError> {
    let token = report_token(context).await;
    report_digests(context).await.and(token)
}

/// A file that cannot be read may be in the middle of a change, so the last report stays.
async fn report_token(context: &OwnerContext) -> Result<(), ChildError> {
    let token = (context.python.read_token_file)().await?;
    Ok(report_token_file(&context.cluster, &token).await?)
}

async fn report_digests(context: &OwnerContext) -> Result<(), ChildError> {
    let installed = context.python.installed.clone();
    let digests = spawn_blocking(move || installed.digests()).await??;
    if digests.len() > DRIVER_DIGESTS_MAX {
        return Err(format!("more than {DRIVER_DIGESTS_MAX} versions are installed; delete the directories of old ones").into());
    }

    let recorded = context.cluster.read(|machine| {
        machine
            .nodes()
            .get(&context.me)
            .filter(|_| machine.feature_level() >= FeatureLevel::Two)
            .cloned()
    });

    if let Some(recorded) = recorded.filter(|recorded| recorded.driver_digests != digests) {
        let command = LogCommand::UpdateNode {
            id: context.me,
            node: NodeInfo {
                driver_digests: digests,
                ..recorded
            },
        };
        context
            .cluster
            .propose(command, Instant::now() + SCAN_INTERVAL)
            .await?
            .reply
            .map_err(|rejection| rejection.to_string())?;
    }

    Ok(())
}
