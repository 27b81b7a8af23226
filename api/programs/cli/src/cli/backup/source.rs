//! Reads backup files from a server's API, for `reckon backup create` and `reckon fork`.

use archive::recovery_key::BundleSet;
use archive::{ArchiveError, End, Next, Source};
use async_trait::async_trait;
use bytes::Bytes;
use eventstore_disk::backup::{Base, Continue};
use http::StatusCode;
use protocol::Status;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::cli::progress::Progress;
use client::rest::{Client, RequestError};

pub struct ApiSource<'a> {
    pub client: &'a Client,
    /// Told of each page of a base, whose length is not known in advance.
    pub progress: &'a Progress,
}

#[async_trait]
impl Source for ApiSource<'_> {
    async fn cluster(&self) -> Result<Uuid, ArchiveError> {
        let status: Status = self
            .client
            .read("/reckon/v1/status")
            .await
            .map_err(failed)?;
        status
            .cluster
            .ok_or_else(|| ArchiveError::Source("the server's status has no cluster id".to_owned()))
    }

    async fn end(&self) -> Result<End, ArchiveError> {
        let Status {
            revision, digest, ..
        } = self.client.current_status().await.map_err(failed)?;
        Ok(End { revision, digest })
    }

    async fn base_page(&self, from: Option<Continue>) -> Result<Option<Bytes>, ArchiveError> {
        let from = from.map_or_default(|from| json!(from).to_string());
        let path = format!(
            "/reckon/v1/backup/base?format=2&continue={}",
            encoded(&from)
        );
        let page = file(self.client.bytes(&path).await.map_err(failed)?);
        if let Some(Ok(head)) = page.as_deref().map(Base::read_head) {
            self.progress.doing(&format!(
                "Copying the objects as of revision {}: page {}",
                head.beginning.revision,
                head.page + 1
            ));
        }
        Ok(page)
    }

    async fn segment_after(&self, after: u64) -> Result<Next, ArchiveError> {
        let path = format!("/reckon/v1/backup/events?format=2&after={after}");
        match self.client.bytes(&path).await {
            Ok(answer) => Ok(file(answer).map_or(Next::Nothing, Next::Segment)),
            Err(RequestError::Rejected { code, .. }) if code == StatusCode::GONE => {
                Ok(Next::Pruned)
            }
            // The server has asked the others whether it is behind before it says so.
            Err(failure) if failure.is_future_revision() => Err(ArchiveError::ahead(after)),
            Err(failure) => Err(failed(failure)),
        }
    }

    async fn bundles_after(&self, after: u64) -> Result<Option<BundleSet>, ArchiveError> {
        let path = format!("/reckon/v1/backup/recovery?after={after}");
        let answer = self.client.bytes(&path).await.map_err(failed)?;
        let set = file(answer)
            .map(|file| eventstore::decode(&file))
            .transpose();
        set.map_err(|error| {
            ArchiveError::Source(format!("the server sent invalid recovery bundles: {error}"))
        })
    }

    async fn keyring_after(&self, after: u64) -> Result<Option<Bytes>, ArchiveError> {
        let path = format!("/reckon/v1/backup/keys?after={after}");
        Ok(file(self.client.bytes(&path).await.map_err(failed)?))
    }
}

/// A JSON response says that there is no file.
fn file(answer: Bytes) -> Option<Bytes> {
    let is_json = serde_json::from_slice::<Value>(&answer).is_ok();
    (!is_json).then_some(answer)
}

pub(super) fn failed(failure: RequestError) -> ArchiveError {
    ArchiveError::Source(failure.to_string())
}

fn encoded(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
