//! Authorizes a client's measurement of tags with `measure_needs_operate`. Reading such a tag has a
//! side effect, such as an exposure.

use crate::auth::caller;
use crate::commit::{Proposals, authorize_via_log_at};
use crate::error::ApiError;
use labkeeper_field::computed::inputs_of;
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Name, Scope, TagPath};
use labkeeper_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Checks the caller's permission and the control lock of each device with a restricted tag, and
/// writes one audit entry for each.
pub(crate) async fn authorize(
    proposals: &Proposals,
    readings: &[v1::TagReading],
) -> Result<(), ApiError> {
    let site = proposals.read(|machine| Arc::clone(machine.site()));
    let restricted = restricted_tags(&site, readings);
    // An unauthenticated measurement has no user name to compare with a lock's holder.
    if !restricted.is_empty() && caller().is_authenticated() {
        // A lock may just have been taken through another node.
        proposals.auth().catch_up().await?;
        for (name, tag) in &restricted {
            proposals.auth().require_permission(
                Permission::Operate,
                &AccessTarget::Scope(Scope::Device(name.clone())),
            )?;

            let Some((device, _)) = site.tag(tag) else {
                continue;
            };
            let allowed = proposals.read(|machine| {
                machine.check_control_for_any_value(tag, device, &caller().name(""))
            });
            allowed.map_err(|(code, message)| {
                ApiError::new(code, format!("{tag} was not measured: {message}"))
            })?;
        }
    }

    for (name, tag) in restricted {
        let target = AccessTarget::Scope(Scope::Device(name));
        authorize_via_log_at(
            proposals,
            Permission::Operate,
            target,
            "MeasureTags",
            tag.as_str(),
            "",
        )
        .await?;
    }

    Ok(())
}

/// Returns one restricted tag for each device on which the measurement reads one, directly or as an
/// input of a computed tag.
fn restricted_tags(site: &SiteSpec, readings: &[v1::TagReading]) -> BTreeMap<Name, TagPath> {
    let mut pending: Vec<TagPath> = readings
        .iter()
        .filter_map(|reading| TagPath::parse(&reading.tag).ok())
        .collect();
    let mut visited = BTreeSet::new();
    let mut restricted = BTreeMap::new();

    while let Some(tag) = pending.pop() {
        pending.extend(
            inputs_of(site, &tag)
                .into_iter()
                .filter(|input| visited.insert(input.clone())),
        );

        if site
            .tag(&tag)
            .is_some_and(|(_, spec)| spec.measure_needs_operate)
            && let Ok(device) = Name::new(tag.device())
        {
            restricted.insert(device, tag);
        }
    }

    restricted
}
