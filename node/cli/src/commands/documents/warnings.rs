//! Finds the faults of a pushed document that a node does not report when it saves the document.

use super::remote::Remote;
use crate::client::Retry;
use crate::error::CliError;
use labkeeper_config::documents::screen;
use labkeeper_machine::documents::DocumentKind;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::preset_service_client::PresetServiceClient;
use std::collections::BTreeSet;

/// The refusals that a row's value or unit causes. Others, such as a control lock, depend on the
/// time of the restore.
const VALUE_ERRORS: [ErrorCode; 4] = [
    ErrorCode::WrongUnit,
    ErrorCode::WrongType,
    ErrorCode::OutOfLimits,
    ErrorCode::OutOfRange,
];

/// Returns the warnings for a saved document. A failed query is also a warning, because the push
/// has succeeded.
pub(super) async fn find(remote: Remote<'_>, name: &str, text: &str) -> Vec<String> {
    let found = match remote.kind {
        DocumentKind::Screen => unknown_documents(remote, name, text).await,
        DocumentKind::Preset => refused_values(remote, name).await,
    };
    found.unwrap_or_else(|error| vec![format!("could not be compared with the site: {error}")])
}

async fn unknown_documents(
    remote: Remote<'_>,
    name: &str,
    text: &str,
) -> Result<Vec<String>, CliError> {
    let cards = screen::parse(name, text)?.cards;
    let presets: BTreeSet<&str> = cards.iter().map(|card| card.preset.as_str()).collect();
    let links: BTreeSet<&str> = cards
        .iter()
        .flat_map(|card| &card.items)
        .map(|item| item.screen.as_str())
        .collect();

    let mut warnings = Vec::new();
    for (kind, mut targets) in [
        (DocumentKind::Preset, presets),
        (DocumentKind::Screen, links),
    ] {
        targets.remove("");
        if !targets.is_empty() {
            let known = Remote {
                client: remote.client,
                kind,
            }
            .list()
            .await?;
            targets.retain(|target| !known.contains_key(*target));
            warnings.extend(
                targets
                    .into_iter()
                    .map(|target| format!("{kind} {target} does not exist")),
            );
        }
    }

    Ok(warnings)
}

async fn refused_values(remote: Remote<'_>, name: &str) -> Result<Vec<String>, CliError> {
    let request = v1::ComparePresetRequest {
        name: name.to_owned(),
        cached: true,
        ..Default::default()
    };
    let call = async |channel, _| {
        PresetServiceClient::new(channel)
            .compare_preset(request.clone())
            .await
    };
    let rows = remote
        .client
        .call(Retry::Idempotent, call)
        .await?
        .into_inner()
        .rows;

    let codes = VALUE_ERRORS.map(|code| code.to_string());
    let refusals = rows.into_iter().flat_map(|row| row.refusals);
    Ok(refusals
        .filter(|refusal| codes.contains(&refusal.code))
        .map(|refusal| refusal.message)
        .collect())
}
