//! The files of one cluster's archive, as a listing names them.

use crate::error::ArchiveError;
use archive_planner::SegmentName;
use eventstore_disk::backup::FileError;
use object_store::path::Path;
use std::collections::BTreeMap;

pub(crate) const SEGMENTS: &str = "events";
pub(crate) const BASES: &str = "base";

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
        self.files().cloned().collect()
    }

    /// In the order of their names.
    pub(crate) fn files(&self) -> impl Iterator<Item = &StoredFile> + Clone {
        let pages = self.bases.values().flat_map(BTreeMap::values);
        pages.chain(self.segments.values())
    }

    /// The files that a load from the base at this revision needs.
    pub(crate) fn since(&self, base: u64) -> Self {
        let next = SegmentName::of_first(base + 1);
        // A short name does not tell whether its segment goes on after the base.
        let is_continued = self
            .segments
            .range(next..)
            .next()
            .is_some_and(|(it, _)| it.first == next.first);
        let last_before = self
            .segments
            .range(..next)
            .next_back()
            .map(|(name, _)| *name);
        let may_span = last_before.filter(|name| name.merged.is_none() && !is_continued);
        let segments = self.segments.iter();
        let needed = segments.filter(|(name, _)| name.reaches() > base || Some(**name) == may_span);
        let bases = self.bases.range(base..);
        Self {
            bases: bases
                .map(|(revision, pages)| (*revision, pages.clone()))
                .collect(),
            segments: needed.map(|(name, file)| (*name, file.clone())).collect(),
        }
    }
}

pub(crate) fn file_error(file: &StoredFile) -> impl FnOnce(FileError) -> ArchiveError {
    let file = file.name.to_string();
    move |error| ArchiveError::File { file, error }
}
