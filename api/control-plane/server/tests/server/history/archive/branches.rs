//! The branch that a writer continues if it cannot compare all of them with its history.

use super::MAPS;
use crate::harness::server;
use archive::write::{Next, Source, write};
use archive::{Archive, ArchiveError, End, SEGMENT_BYTES, StoreSource, branches};
use async_trait::async_trait;
use bytes::Bytes;
use eventstore_disk::backup::Continue;
use serde_json::json;
use uuid::Uuid;

/// A history that is pruned before `horizon`, and that may be another one than any branch has after it.
struct Pruned<'a> {
    whole: &'a StoreSource,
    horizon: u64,
    has_diverged: bool,
}

#[async_trait]
impl Source for Pruned<'_> {
    async fn cluster(&self) -> Result<Uuid, ArchiveError> {
        self.whole.cluster().await
    }

    async fn end(&self) -> Result<End, ArchiveError> {
        self.whole.end().await
    }

    async fn base_page(&self, from: Option<Continue>) -> Result<Option<Bytes>, ArchiveError> {
        self.whole.base_page(from).await
    }

    async fn segment_after(&self, after: u64) -> Result<Next, ArchiveError> {
        if after < self.horizon {
            Ok(Next::Pruned)
        } else if self.has_diverged {
            Err(ArchiveError::Diverged("a copy wrote it".to_owned()))
        } else {
            self.whole.segment_after(after).await
        }
    }
}

#[tokio::test]
async fn a_pruned_branch_is_not_continued_once_a_newer_one_has_diverged() {
    let server = server().await;
    let whole = StoreSource {
        store: server.replica().store().clone(),
        segment_bytes: SEGMENT_BYTES,
    };
    let archive = Archive::in_memory();
    write(&archive, &whole, None, |_| {}).await.unwrap();
    let map = json!({"metadata": {"name": "later"}});
    assert_eq!(server.json("POST", MAPS, map).await.0, 201);
    let branch = archive.on_branch(Some("1"));
    let end = write(&branch, &whole, None, |_| {}).await.unwrap().revision;

    for (horizon, has_diverged, expected) in
        [(end, false, "1"), (end + 1, false, "1"), (end, true, "2")]
    {
        let source = Pruned {
            whole: &whole,
            horizon,
            has_diverged,
        };
        let chosen = branches::for_writing(&archive, &source).await.unwrap();
        assert_eq!(chosen.branch(), Some(expected), "{horizon} {has_diverged}");
    }
}
