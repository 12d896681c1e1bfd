//! Reads screens and their images. On the read-only port, reads are local and do not name the
//! authors.

use super::ReadOnlyApi;
use labkeeper_api::documents::{local, screens};
use labkeeper_api::error::ApiError;
use labkeeper_proto::v1;

impl ReadOnlyApi {
    pub(in crate::http) async fn screens(
        &self,
        min_version: u64,
        unless_version: Option<u64>,
    ) -> Result<v1::ListScreensResponse, ApiError> {
        let store = screens::read_at_least(
            &self.services.cluster,
            if self.is_redacted() { 0 } else { min_version },
        )
        .await?;

        let mut response = screens::list(&store, unless_version);
        self.redact_authors(
            response
                .screens
                .iter_mut()
                .filter_map(|summary| summary.current.as_mut()),
        );
        Ok(response)
    }

    /// Returns a screen. Viewers get only the current revision, because an earlier one may have
    /// content that was removed on purpose.
    pub(in crate::http) async fn screen(
        &self,
        name: &str,
        revision: u64,
        min_version: u64,
    ) -> Result<v1::GetScreenResponse, ApiError> {
        let (revision, min_version) = if self.is_redacted() {
            (0, 0)
        } else {
            (revision, min_version)
        };

        let store = screens::read_at_least(&self.services.cluster, min_version).await?;
        let mut response = screens::get(&self.services.cluster, &store, name, revision)?;
        self.redact_authors(response.revisions.iter_mut());
        Ok(response)
    }

    pub(in crate::http) async fn image(
        &self,
        hash: &str,
    ) -> Result<v1::GetImageResponse, ApiError> {
        let cluster = &self.services.cluster;
        let store = if self.is_redacted() {
            local(cluster)
        } else {
            screens::read_with_image(cluster, hash).await?
        };
        screens::image(&store, hash)
    }

    fn redact_authors<'a>(&self, revisions: impl Iterator<Item = &'a mut v1::DocumentRevision>) {
        for revision in revisions.filter(|_| self.is_redacted()) {
            revision.author.clear();
        }
    }
}
