//! The HTTP response with the site configuration. Every page of the web UI requests it.
//!
//! A tag's protobuf message takes over a kilobyte, and the allocator keeps that memory for each
//! thread that has served a request. The tags are therefore converted one at a time, while the JSON
//! is written.

use super::HttpState;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use labkeeper_api::auth::caller;
use labkeeper_model::Name;
use labkeeper_model::access::Permission;
use labkeeper_model::site::{DeviceSpec, SiteSpec, TagMap, TagSpec};
use labkeeper_proto::v1;
use labkeeper_raft::run_blocking;
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;

/// Returns the same content as [`labkeeper_api::site::get`] without pages.
pub(crate) async fn get(State(state): State<HttpState>) -> Response {
    let (version, site) = state
        .services
        .cluster
        .read(|machine| (machine.site_version(), machine.site().clone()));
    let may_see_secrets = caller().has_permission(Permission::Configure);
    run_blocking(|| Json(ResponseJson::new(version, &site, may_see_secrets)).into_response())
}

#[derive(Serialize)]
struct ResponseJson<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    site: Option<SiteJson<'a>>,
    #[serde(flatten)]
    other_fields: v1::GetSiteResponse,
}

#[derive(Serialize)]
struct SiteJson<'a> {
    #[serde(flatten)]
    other_fields: v1::Site,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    devices: BTreeMap<&'a str, DeviceJson<'a>>,
}

#[derive(Serialize)]
struct DeviceJson<'a> {
    #[serde(flatten)]
    other_fields: v1::Device,
    #[serde(
        skip_serializing_if = "BTreeMap::is_empty",
        serialize_with = "serialize_tags"
    )]
    tags: &'a BTreeMap<Name, TagSpec>,
}

fn serialize_tags<S: Serializer>(
    tags: &BTreeMap<Name, TagSpec>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(
        tags.iter()
            .map(|(name, tag)| (name.as_str(), v1::Tag::from(tag))),
    )
}

impl<'a> ResponseJson<'a> {
    fn new(version: u64, site: &'a SiteSpec, may_see_secrets: bool) -> Self {
        let shown = if may_see_secrets {
            without_tags(site)
        } else {
            without_tags(site).redacted()
        };
        let mut other_fields = v1::Site::from(&shown);
        let devices = std::mem::take(&mut other_fields.devices);

        let with_tags = site.devices.iter().filter_map(|(name, device)| {
            Some((
                name.as_str(),
                DeviceJson {
                    other_fields: devices.get(name.as_str())?.clone(),
                    tags: &device.tags,
                },
            ))
        });
        let capabilities = labkeeper_api::site::capabilities(site).collect();
        let site = (version != 0).then(|| SiteJson {
            other_fields,
            devices: with_tags.collect(),
        });

        Self {
            site,
            other_fields: v1::GetSiteResponse {
                version,
                capabilities,
                ..Default::default()
            },
        }
    }
}

/// Copies the configuration without its tags.
fn without_tags(site: &SiteSpec) -> SiteSpec {
    let devices = site.devices.iter().map(|(name, device)| {
        (
            name.clone(),
            DeviceSpec {
                tags: TagMap::default(),
                ..device.clone()
            },
        )
    });

    SiteSpec {
        name: site.name.clone(),
        failback: site.failback,
        timezone: site.timezone.clone(),
        phone_writes: site.phone_writes,
        resume_within: site.resume_within,
        resume_unattended: site.resume_unattended,
        browser_editing: site.browser_editing,
        segments: site.segments.clone(),
        devices: devices.collect(),
        groups: site.groups.clone(),
        conditions: site.conditions.clone(),
        interlocks: site.interlocks.clone(),
        classes: site.classes.clone(),
        routes: site.routes.clone(),
        mail: site.mail.clone(),
        watchdog: site.watchdog.clone(),
        sinks: site.sinks.clone(),
        publish: site.publish.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{json, to_value};

    #[test]
    fn json_equals_that_of_the_whole_message() -> Result<(), Box<dyn std::error::Error>> {
        let tag = json!({"register": "holding:0", "type": "u16", "unit": "K", "scale": 0.5});
        let device = |tags| json!({"segment": "hall", "driver": "modbus-tcp", "address": "127.0.0.1:502", "tags": tags});
        let site: v1::Site = serde_json::from_value(json!({
            "name": "Lab",
            "segments": {"hall": {}},
            "devices": {"oven": device(json!({"left": tag, "right": tag})), "spare": device(json!({}))},
            "routes": {"pager": {"webhook": "https://pager.example/key", "minPriority": "low"}},
        }))?;
        let site = SiteSpec::try_from(site)?;
        let whole = |site: &SiteSpec| {
            to_value(v1::GetSiteResponse {
                site: Some(site.into()),
                version: 7,
                ..Default::default()
            })
        };
        assert_eq!(to_value(ResponseJson::new(7, &site, true))?, whole(&site)?);
        assert_eq!(
            to_value(ResponseJson::new(7, &site, false))?,
            whole(&site.clone().redacted())?
        );
        assert_ne!(whole(&site)?, whole(&site.clone().redacted())?);
        assert_eq!(
            to_value(ResponseJson::new(0, &SiteSpec::default(), true))?,
            json!({})
        );
        Ok(())
    }
}
