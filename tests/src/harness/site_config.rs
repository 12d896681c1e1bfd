//! Changes the active site configuration through the API: get it, modify it, apply it.

use crate::harness::client::Client;
use anyhow::Context as _;
use labkeeper_proto::v1;

/// Applies `change` to the active site configuration.
pub async fn reconfigure(
    client: &Client,
    change: impl FnOnce(&mut v1::Site) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let response = client
        .site()
        .get_site(v1::GetSiteRequest::default())
        .await?
        .into_inner();
    let mut site = response.site.context("the site has no configuration")?;
    change(&mut site)?;
    let request = v1::ApplySiteRequest {
        site: Some(site),
        expected_version: Some(response.version),
        actor: "tests".into(),
        reason: String::new(),
        accept_loss: false,
    };
    client.site().apply_site(request).await?;
    Ok(())
}

/// Returns the configuration of a tag, for modification.
pub fn tag<'a>(site: &'a mut v1::Site, device: &str, tag: &str) -> anyhow::Result<&'a mut v1::Tag> {
    let device = site
        .devices
        .get_mut(device)
        .with_context(|| format!("no device {device}"))?;
    device
        .tags
        .get_mut(tag)
        .with_context(|| format!("no tag {tag}"))
}
