//! Lists an archive for the planner.

use std::collections::BTreeMap;

use archive_planner::{Base, BaseState, Inventory};
use uuid::Uuid;

use super::{Archive, ArchiveError, SegmentName, StoredFile, expired};

/// What one listing has found.
pub(crate) struct Listed {
    from: u64,
    segments: BTreeMap<SegmentName, StoredFile>,
    bases: BTreeMap<u64, Base>,
    expired: u64,
}

/// What to list.
#[derive(Clone, Copy, Default)]
pub(crate) struct Extent {
    pub events_from: u64,
    pub bases_from: u64,
    /// Otherwise only the newest whole base is read, which is enough unless history expires.
    pub needs_all_bases: bool,
}

/// All event files, and the newest base.
pub(crate) async fn of(archive: &Archive, cluster: Uuid) -> Result<Inventory, ArchiveError> {
    let mut inventory = Inventory::default();
    let listed = list(archive, cluster, Extent::default()).await?;
    listed.update(&mut inventory, 0);
    Ok(inventory)
}

pub(crate) async fn list(
    archive: &Archive,
    cluster: Uuid,
    extent: Extent,
) -> Result<Listed, ArchiveError> {
    let from = extent.events_from;
    let mut listed = Listed {
        from,
        segments: archive.segments_from(cluster, from).await?,
        bases: BTreeMap::new(),
        expired: 0,
    };
    let bases = archive.bases_from(cluster, extent.bases_from).await?;
    if from == 0 {
        listed.expired = expired::revision(archive, cluster).await?;
        let pages = bases.values().flat_map(BTreeMap::values);
        archive
            .checked
            .retain(listed.segments.values().chain(pages));
    }
    for (revision, pages) in bases.iter().rev() {
        if let Some(base) = whole_base(archive, pages).await? {
            listed.bases.insert(*revision, base);
            if !extent.needs_all_bases {
                break;
            }
        }
    }
    Ok(listed)
}

/// None: a page is missing, or the last one is damaged.
async fn whole_base(
    archive: &Archive,
    pages: &BTreeMap<u32, StoredFile>,
) -> Result<Option<Base>, ArchiveError> {
    let Some(last) = pages.values().next_back() else {
        return Ok(None);
    };
    let head = match archive.base_head(last).await {
        Ok(head) => head,
        Err(ArchiveError::File { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    let is_whole = head.next.is_none() && head.page as usize + 1 == pages.len();
    Ok(is_whole.then(|| Base {
        bytes: pages.values().map(|page| page.bytes).sum(),
        time: head.beginning.clock,
        state: BaseState::Listed,
    }))
}

impl Listed {
    pub fn update(self, inventory: &mut Inventory, now_s: u64) {
        let segments = self.segments.into_iter();
        let sizes = segments.map(|(name, file)| (name, file.bytes));
        inventory.record_listing(now_s, self.from, sizes);
        inventory.bases.extend(self.bases);
        inventory.expired = inventory.expired.max(self.expired);
    }
}
