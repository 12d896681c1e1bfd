//! The calls that read and change a site's documents. All reads are linearizable.

use crate::client::{Client, Retry};
use crate::error::CliError;
use labkeeper_machine::documents::DocumentKind;
use labkeeper_model::time::max_transfer_time;
use labkeeper_proto::v1;
use labkeeper_proto::v1::document_service_client::DocumentServiceClient;
use labkeeper_proto::v1::screen_service_client::ScreenServiceClient;
use prost::Message as _;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// The documents of one kind in a site.
#[derive(Clone, Copy)]
pub(crate) struct Remote<'a> {
    pub(crate) client: &'a Client,
    pub(crate) kind: DocumentKind,
}

impl Remote<'_> {
    /// Returns the current revision of each document, by name.
    pub(crate) async fn list(self) -> Result<BTreeMap<String, v1::DocumentRevision>, CliError> {
        let request = v1::ListDocumentsRequest {
            kind: self.kind.to_string(),
            linearizable: true,
        };
        let call = async |channel, _| {
            DocumentServiceClient::new(channel)
                .list_documents(request.clone())
                .await
        };

        Ok(self
            .client
            .call(Retry::Idempotent, call)
            .await?
            .into_inner()
            .documents)
    }

    /// Returns a revision of a document; the last one for the number 0.
    pub(crate) async fn get(
        self,
        name: &str,
        revision: u64,
    ) -> Result<v1::GetDocumentResponse, CliError> {
        let request = v1::GetDocumentRequest {
            kind: self.kind.to_string(),
            name: name.to_owned(),
            revision,
            linearizable: true,
        };
        let call = async |channel, _| {
            DocumentServiceClient::new(channel)
                .get_document(request.clone())
                .await
        };

        Ok(self
            .client
            .call(Retry::Idempotent, call)
            .await?
            .into_inner())
    }

    pub(crate) async fn image(self, hash: &str) -> Result<Vec<u8>, CliError> {
        let request = v1::GetImageRequest {
            hash: hash.to_owned(),
        };
        let call = async |channel, _| {
            ScreenServiceClient::new(channel)
                .get_image(request.clone())
                .await
        };

        Ok(self
            .client
            .call(Retry::Idempotent, call)
            .await?
            .into_inner()
            .data)
    }

    /// Saves a document from its TOML text. It fills in the request's kind and request id.
    pub(crate) async fn save(
        self,
        request: v1::SaveDocumentRequest,
    ) -> Result<v1::SaveDocumentResponse, CliError> {
        let request = v1::SaveDocumentRequest {
            kind: self.kind.to_string(),
            id: uuid::Uuid::now_v7().to_string(),
            ..request
        };
        let call = async |channel, _| {
            DocumentServiceClient::new(channel)
                .save_document(request.clone())
                .await
        };

        // The images travel to a node, to the leader, and to the followers.
        let deadline =
            Instant::now() + self.client.timeout() + max_transfer_time(request.encoded_len()) * 3;
        Ok(self
            .client
            .call_until(deadline, Retry::Idempotent, call)
            .await?
            .into_inner())
    }

    pub(crate) async fn delete(
        self,
        name: &str,
        actor: &str,
        reason: &str,
    ) -> Result<(), CliError> {
        let request = v1::DeleteDocumentRequest {
            kind: self.kind.to_string(),
            name: name.to_owned(),
            expected_revision: None,
            id: uuid::Uuid::now_v7().to_string(),
            actor: actor.to_owned(),
            reason: reason.to_owned(),
        };
        let call = async |channel, _| {
            DocumentServiceClient::new(channel)
                .delete_document(request.clone())
                .await
        };

        self.client.call(Retry::Idempotent, call).await?;
        Ok(())
    }
}
