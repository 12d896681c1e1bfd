//! `labkeeper restore`: creates a single-node site from a backup.

use super::{
    check_nodes_are_down, keys, refuse_rehearsal, warn_about_unreached_segments,
    write_recovered_site,
};
use crate::client::ClientArgs;
use crate::commands::cluster::{audit, backup};
use crate::commands::host::node::{Backup, LocalNodeArgs, NodeData, NodeProgram};
use crate::error::CliError;
use crate::output::consent::Consent;
use crate::output::loss::LossArgs;
use crate::output::note;
use labkeeper_config::NodeConfig;
use labkeeper_drivers::python::{PAIRING_CODE_PREFIX, PAIRING_PREFIX};
use labkeeper_machine::{FeatureLevel, Machine, RecoverySource};
use labkeeper_model::ErrorCode;
use labkeeper_model::loss::Loss;
use labkeeper_proto::convert::uuid_text;
use labkeeper_proto::v1::SiteKeys;
use std::path::{Path, PathBuf};

/// Restore a backup as a new site on the stopped local node
///
/// No setpoint is written to a device until you run `cluster confirm`.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArgs {
    /// Backup file
    file: PathBuf,
    /// If the data directory already belongs to a site, move its contents into a subdirectory
    #[arg(long)]
    set_aside: bool,
    /// Keep the backup's feature level, so that the older version can run again
    #[arg(long)]
    keep_level: bool,
    /// Use the keys in the backup, unless the data directory has newer ones. Without this option,
    /// the site's keys in the data directory are kept
    #[arg(long)]
    keys: bool,
    /// Only test the backup: the node never contacts a device or another host, and the real site
    /// may keep running
    #[arg(long, conflicts_with = "keep_level")]
    rehearsal: bool,
    #[command(flatten)]
    node: LocalNodeArgs,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    loss: LossArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// Explains the mistake of a user who wants to restore a preset. Its name has no dot or slash.
fn refuse_preset_name(file: &Path) -> Result<(), CliError> {
    let name = file.to_string_lossy();
    if name.contains(['.', '/']) || file.exists() {
        return Ok(());
    }
    Err(CliError::failed_with(
        ErrorCode::BackupFailed,
        format!(
            "this command restores the whole site from a backup file, and there is no file {name:?}"
        ),
        &format!("to restore a preset, use `labkeeper preset restore {name}`"),
    ))
}

/// Runs the command.
///
/// # Errors
/// Fails if the backup is invalid, the node is running or already has data, or a node of the site
/// responds.
pub(crate) async fn run(args: RestoreArgs, program: NodeProgram) -> Result<(), CliError> {
    refuse_preset_name(&args.file)?;
    let config = args.node.load()?;
    let backup = backup::read(&args.file, program)?;

    let data = (program.open)(&config)?;
    if !args.rehearsal {
        refuse_rehearsal(&*data, &config)?;
    }
    if let Some((_, site)) = data.identity().filter(|_| !args.set_aside) {
        return Err(CliError::failed(
            ErrorCode::DataDirNotEmpty,
            format!("{} belongs to site {site}", config.data_dir.display()),
        ));
    }

    let state = &backup.1;
    let level = if args.keep_level {
        state.feature_level()
    } else {
        FeatureLevel::NEWEST
    };

    if args.rehearsal {
        note(format!(
            "{} will show {}",
            config.name,
            backup::describe(&backup)
        ));
        note(format!(
            "{} is permanently marked as a rehearsal: the node controls no device and contacts no other host",
            config.data_dir.display()
        ));
    } else {
        let addresses = state
            .nodes()
            .values()
            .map(|node| &node.grpc)
            .chain(&config.seeds);
        check_nodes_are_down(addresses.map(String::as_str).collect(), &args.client).await?;
        note(format!(
            "{} will continue as the only node, from {}",
            config.name,
            backup::describe(&backup)
        ));
        note(
            "changes since the backup are lost; setpoints are held; the old site's other nodes stop when they contact this one",
        );
        note("a backup has no history or run data: if no node has them, restore their copies too");
        note("to test a backup without replacing the site, use --rehearsal");
        warn_about_unreached_segments(state, &data.node());

        if level > state.feature_level() {
            note(format!(
                "warning: the feature level rises from {} to {level}, so older versions cannot join. Keep this backup: --keep-level restores it for them",
                state.feature_level()
            ));
        }
    }

    if level < FeatureLevel::Two {
        note(
            "warning: at feature level 1 the other nodes do not stop, and safe values and heartbeats are written before any confirmation",
        );
    }
    if !state.access().users.is_empty() {
        note(
            "warning: passwords, grants and tokens revert to that point: repeat any later revocations",
        );
    }

    let keys = choose_keys(&args, &config, &*data, &backup)?;
    args.consent.require()?;

    let site_id = uuid::Uuid::new_v4().into_bytes();
    audit::archive::restore(&args.file, state, &config.data_dir, site_id);
    write_recovered_site(
        data,
        backup.1,
        site_id,
        (RecoverySource::Backup, level),
        keys,
        args.rehearsal,
        &args.client,
    )
    .await
}

/// Returns the keys of the restored site, or `None` if it needs none or gets new ones.
fn choose_keys(
    args: &RestoreArgs,
    config: &NodeConfig,
    data: &dyn NodeData,
    backup: &Backup,
) -> Result<Option<SiteKeys>, CliError> {
    let (record, state) = backup;
    let dir = config.data_dir.display();

    // Damaged keys count as missing.
    let local = keys::local_keys(config).ok().flatten();
    let is_secured = state.keys().is_secured();
    if !is_secured && local.is_some() && !data.is_rehearsal() {
        let reason = "the backup is of a site without TLS: use a later one";
        args.loss.check(&[Loss::new(keys::SITE_KEYS, reason)])?;
    }

    let chosen = if args.keys {
        Some(keys::keys_for_restore(config, backup)?)
    } else {
        let local_site = data.identity().map(|(_, site)| site);
        let is_same_site = local_site == state.site_id().map(uuid_text);
        local.filter(|local| is_secured && keys::belong_to(local, state, is_same_site))
    };
    if !is_secured {
        return Ok(chosen);
    }

    // Keys that come from the backup, or have superseded those, are certainly the site's.
    let has_saved_keys = !record.sealed_keys.is_empty();
    let reason = match &chosen {
        Some(chosen) if !has_saved_keys && keys::are_of_another_site(chosen, state) => {
            format!("the keys in {dir} are not those of the backup")
        }
        Some(_) => {
            note("the site keeps its CA and its secrets");
            return Ok(chosen);
        }
        None if has_saved_keys => "the backup has the keys: add --keys".to_owned(),
        None => {
            format!("{dir} has no matching keys: first restore a backup that has them, with --keys")
        }
    };

    if args.rehearsal {
        note(format!(
            "the rehearsal has another CA ({reason}); use admin.sock, or give clients the new ca.crt"
        ));
        return Ok(chosen);
    }

    args.loss.check(&[Loss::new(keys::SITE_KEYS, &reason)])?;
    note(
        "warning: give clients the new ca.crt. The other nodes do not trust it and cannot be told to stop, so rejoin them before you start them",
    );
    warn_about_lost_secrets(state);
    Ok(chosen)
}

/// Lists the secrets that the new keys cannot decrypt, each with the command that replaces it.
fn warn_about_lost_secrets(state: &Machine) {
    for secret in state.access().secrets.keys() {
        let is_configured = state.site().secrets().any(|name| name == secret);
        let has_prefix = |prefix: &str| !is_configured && secret.as_str().starts_with(prefix);
        if has_prefix(PAIRING_PREFIX) {
            note(format!(
                "warning: pair the driver host of the secret {secret} again: labkeeper driver invite HOST:PORT"
            ));
        } else if !has_prefix(PAIRING_CODE_PREFIX) {
            note(format!(
                "warning: set this secret again: labkeeper secret set {secret}"
            ));
        }
    }

    if let Some(provider) = state
        .access()
        .oidc_provider
        .as_ref()
        .filter(|provider| !provider.encrypted_secret.is_empty())
    {
        note(format!(
            "warning: no user of {} can log in until you set its client secret again: labkeeper oidc set",
            provider.issuer
        ));
    }
}
