//! Lists a cluster's archive files, and parses their names.

use super::{Archive, ArchiveError};
use futures::TryStreamExt;
use object_store::ObjectMeta;
use object_store::path::Path;
use std::collections::BTreeMap;
use std::fmt;
use url::Url;
use uuid::Uuid;

/// A file, by its name, and how long it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredFile {
    pub name: Path,
    pub bytes: u64,
}

impl StoredFile {
    /// Whether it is a page of a base.
    pub(super) fn is_page(&self) -> bool {
        self.name.as_ref().rsplit('/').nth(1) == Some(BASES)
    }
}

/// What there is of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The pages of each base, by its revision.
    pub bases: BTreeMap<u64, BTreeMap<u32, StoredFile>>,
    /// In the order of their first revisions.
    pub segments: BTreeMap<SegmentName, StoredFile>,
}

impl Contents {
    pub fn into_files(self) -> Vec<StoredFile> {
        self.bases
            .into_values()
            .flat_map(BTreeMap::into_values)
            .chain(self.segments.into_values())
            .collect()
    }

    /// Drops the files that a load from the base at this revision does not need. True if there were any.
    pub(super) fn retain_since(&mut self, base: u64) -> bool {
        let files = self.bases.len() + self.segments.len();
        // A short name does not tell whether its segment goes on after the base.
        let is_continued = self.segments.keys().any(|name| name.first == base + 1);
        let last_before = self.segments.keys().rfind(|name| name.first <= base);
        let may_span = last_before.filter(|name| name.merged.is_none() && !is_continued);
        let may_span = may_span.copied();
        self.bases.retain(|revision, _| *revision >= base);
        self.segments
            .retain(|name, _| name.reaches() > base || Some(*name) == may_span);
        self.bases.len() + self.segments.len() < files
    }
}

/// What a segment's name tells: `<first>`, or `<first>-<last>-<bytes>` where several became one, or where a damaged file has the short name.
/// Both sort by the first revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName {
    pub first: u64,
    pub merged: Option<Merged>,
}

/// What only the names of merged segments tell, so that nobody has to read them to know whether they may grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Merged {
    pub last: u64,
    /// Before compression.
    pub bytes: u64,
}

impl SegmentName {
    pub fn of_first(first: u64) -> Self {
        Self {
            first,
            merged: None,
        }
    }

    /// The last revision that the name tells of.
    pub fn reaches(&self) -> u64 {
        self.merged.map_or(self.first, |merged| merged.last)
    }

    pub fn parse(name: &str) -> Option<Self> {
        let mut numbers = name.split('-').map(|number| number.parse().ok());
        let first = numbers.next()??;
        let merged = match (numbers.next(), numbers.next(), numbers.next()) {
            (None, None, None) => None,
            (Some(last), Some(bytes), None) => Some(Merged {
                last: last?,
                bytes: bytes?,
            }),
            _ => return None,
        };
        Some(Self { first, merged })
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}", self.first)?;
        match self.merged {
            Some(Merged { last, bytes }) => write!(f, "-{last:020}-{bytes}"),
            None => Ok(()),
        }
    }
}

impl Archive {
    pub async fn contents(&self, cluster: Uuid) -> Result<Contents, ArchiveError> {
        self.contents_from(cluster, 0).await
    }

    /// Only what begins at a revision or behind it: the rest is not listed, where the store can do that.
    pub async fn contents_from(
        &self,
        cluster: Uuid,
        revision: u64,
    ) -> Result<Contents, ArchiveError> {
        let mut contents = Contents {
            segments: self.segments_from(cluster, revision, usize::MAX).await?,
            ..Contents::default()
        };
        self.each(cluster, BASES, revision, |name, stored| {
            if let Some((revision, page)) = name.split_once('-')
                && let (Ok(revision), Ok(page)) = (revision.parse(), page.parse())
            {
                let pages = contents.bases.entry(revision).or_default();
                pages.insert(page, stored);
            }
            true
        })
        .await?;
        Ok(contents)
    }

    /// The first so many segments from a revision on.
    pub async fn segments_from(
        &self,
        cluster: Uuid,
        revision: u64,
        most: usize,
    ) -> Result<BTreeMap<SegmentName, StoredFile>, ArchiveError> {
        let (mut segments, by_name) = (BTreeMap::new(), self.lists_by_name());
        self.each(cluster, SEGMENTS, revision, |name, stored| {
            if let Some(name) = SegmentName::parse(name) {
                segments.insert(name, stored);
            }
            if segments.len() > most {
                segments.pop_last();
            }
            !by_name || segments.len() < most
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

    /// Until `take` wants no more.
    async fn each(
        &self,
        cluster: Uuid,
        kind: &str,
        revision: u64,
        mut take: impl FnMut(&str, StoredFile) -> bool,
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
            if !take(&name, stored) {
                break;
            }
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

const SEGMENTS: &str = "events";
const BASES: &str = "base";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_segments() {
        let check = |text: &str, first: u64, merged: Option<(u64, u64)>| {
            let merged = merged.map(|(last, bytes)| Merged { last, bytes });
            let name = SegmentName { first, merged };
            assert_eq!(SegmentName::parse(text), Some(name), "{text}");
            assert_eq!(name.to_string(), text);
        };
        check("00000000000000000012", 12, None);
        check(
            "00000000000000000012-00000000000000000340-8000",
            12,
            Some((340, 8_000)),
        );
        for other in ["", "x", "12-", "12-13", "12-13-x", "12-13-14-15", "12.tmp"] {
            assert_eq!(SegmentName::parse(other), None, "{other}");
        }
    }
}
