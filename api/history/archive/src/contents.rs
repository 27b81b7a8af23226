//! Lists a cluster's event files and bases.

use super::files::{BASES, SEGMENTS};
use super::{Archive, ArchiveError, Contents, SegmentName, StoredFile};
use futures::TryStreamExt;
use object_store::ObjectMeta;
use object_store::path::Path;
use std::collections::BTreeMap;
use std::sync::Arc;
use url::Url;
use uuid::Uuid;

impl Archive {
    pub async fn contents(&self, cluster: Uuid) -> Result<Contents, ArchiveError> {
        self.contents_from(cluster, 0).await
    }

    /// The listing that a prover keeps, or else a new one.
    pub(crate) async fn listing(&self, cluster: Uuid) -> Result<Arc<Contents>, ArchiveError> {
        match self.checked.listing() {
            Some(listing) => Ok(listing.contents),
            None => self.contents(cluster).await.map(Arc::new),
        }
    }

    /// Only what begins at a revision or behind it: the rest is not listed, where the store can do that.
    pub async fn contents_from(
        &self,
        cluster: Uuid,
        revision: u64,
    ) -> Result<Contents, ArchiveError> {
        Ok(Contents {
            segments: self.segments_from(cluster, revision).await?,
            bases: self.bases_from(cluster, revision).await?,
        })
    }

    /// The pages of each base from a revision on.
    pub(crate) async fn bases_from(
        &self,
        cluster: Uuid,
        revision: u64,
    ) -> Result<BTreeMap<u64, BTreeMap<u32, StoredFile>>, ArchiveError> {
        let mut bases = BTreeMap::<u64, BTreeMap<_, _>>::new();
        self.each(cluster, BASES, revision, |name, stored| {
            if let Some((revision, page)) = name.split_once('-')
                && let (Ok(revision), Ok(page)) = (revision.parse(), page.parse())
            {
                bases.entry(revision).or_default().insert(page, stored);
            }
        })
        .await?;
        Ok(bases.split_off(&revision))
    }

    /// The event files that begin at a revision or after it.
    pub async fn segments_from(
        &self,
        cluster: Uuid,
        revision: u64,
    ) -> Result<BTreeMap<SegmentName, StoredFile>, ArchiveError> {
        let mut segments = BTreeMap::new();
        self.each(cluster, SEGMENTS, revision, |name, stored| {
            if let Some(name) = SegmentName::parse(name).filter(|it| it.first >= revision) {
                segments.insert(name, stored);
            }
        })
        .await?;
        Ok(segments)
    }

    /// Object stores list by name, a thousand files a request, so that who wants the first need not ask for the rest. Directories don't, nor do
    /// S3's directory buckets, which are known by how they are named.
    pub(super) fn lists_by_name(&self) -> bool {
        let by_name = |url: Url| {
            let bucket = url.host_str().unwrap_or_default();
            let is_directory = bucket.ends_with("--x-s3") || bucket.ends_with("--xa-s3");
            url.scheme() != "file" && !is_directory
        };
        Url::parse(&self.url).is_ok_and(by_name)
    }

    async fn each(
        &self,
        cluster: Uuid,
        kind: &str,
        revision: u64,
        mut take: impl FnMut(&str, StoredFile),
    ) -> Result<(), ArchiveError> {
        let folder = self.folder(cluster).join(kind);
        let mut files = match revision.checked_sub(1) {
            // What is longer than the name of the revision before comes behind that.
            Some(before) => {
                let before = folder.clone().join(format!("{before:020}"));
                self.store.list_with_offset(Some(&folder), &before)
            }
            None => self.store.list(Some(&folder)),
        };
        while let Some(file) = files.try_next().await.map_err(self.failed())? {
            let ObjectMeta { location, size, .. } = file;
            let Some(name) = location.filename().map(str::to_owned) else {
                continue;
            };
            let stored = StoredFile {
                name: location,
                bytes: size,
            };
            take(&name, stored);
        }
        Ok(())
    }

    pub fn segment_name(&self, cluster: Uuid, name: SegmentName) -> Path {
        self.folder(cluster).join(SEGMENTS).join(name.to_string())
    }

    pub(super) fn base_name(&self, cluster: Uuid, revision: u64, page: u32) -> Path {
        self.folder(cluster)
            .join(BASES)
            .join(format!("{revision:020}-{page:06}"))
    }
}
