//! `reckon backup expire` and `--archive-retention`: deletes one cluster's events and bases before a base. Its keys always stay.
//!
//! The steps are to verify that base, to mark it as the beginning (`expired`), and to delete. An interruption leaves either the whole
//! archive, or ignored files that the next run deletes.

mod check;
mod holds;

use super::chains::{Heads, MAX_SCANS};
use super::{Archive, ArchiveError, BaseFiles, Chain, Chains, StoredFile, expired};
use archive_planner::expiry::{self, Limits};
use archive_planner::{Base, BaseState, Inventory, Point};
use eventstore::{Text, Time};
use uuid::Uuid;

/// What an expiry deletes. Its base has been verified.
#[derive(Debug, Default)]
pub struct Plan {
    cluster: Uuid,
    /// The revision and time of the base with which the archive then begins. None: there is nothing to delete.
    pub base: Option<(u64, Time)>,
    pub files: Vec<StoredFile>,
    /// The name and revision of the hold without which more would expire.
    pub hold: Option<(Text, u64)>,
    /// It finishes an interrupted expiry.
    pub(crate) is_marked: bool,
}

impl Plan {
    /// Keeps at least `retention_s` seconds before the archive's newest event, and what the holds in the archive keep. Changes nothing.
    pub async fn new(
        archive: &Archive,
        cluster: Uuid,
        retention_s: u64,
    ) -> Result<Self, ArchiveError> {
        let mut heads = Heads::new();
        let mut scans = 1;
        loop {
            let Some(chains) = Chains::find(archive, cluster, &mut heads).await? else {
                return Ok(Self::default());
            };
            match Self::for_retention(archive, &chains, retention_s).await {
                // Another writer has merged or expired files meanwhile.
                Err(error) if error.is_not_found() && scans < MAX_SCANS => scans += 1,
                plan => return plan,
            }
        }
    }

    async fn for_retention(
        archive: &Archive,
        chains: &Chains,
        retention_s: u64,
    ) -> Result<Self, ArchiveError> {
        check_end(chains)?;
        let mut inventory = Inventory {
            expired: chains.expired,
            ..Inventory::default()
        };
        for files in chains.whole_bases() {
            let base = Base {
                bytes: files.pages.iter().map(|page| page.bytes).sum(),
                time: files.head.beginning.clock,
                state: state(chains, files),
            };
            inventory.bases.insert(files.revision(), base);
        }
        let mut limits = Limits {
            retention_s,
            hold: None,
            newest: Point {
                revision: chains.highest,
                time: chains.latest,
            },
            calendar: &chains.calendar(archive).await?,
        };
        let unheld = expiry::base(&inventory, &limits);
        let mut hold = None;
        if unheld.is_some_and(|base| base != chains.expired) {
            let holds = holds::at_end(archive, chains).await?;
            hold = holds.into_iter().min_by_key(|(_, revision)| *revision);
            limits.hold = hold.as_ref().map(|(_, revision)| *revision);
        }
        let base = expiry::base(&inventory, &limits);
        let plan = match base {
            Some(base) => Self::before(archive, chains, base).await?,
            None => None,
        };
        Ok(Self {
            hold: hold.filter(|_| base != unheld),
            ..plan.unwrap_or_default()
        })
    }

    /// Verifies the base at this revision, and finds the files before it. None: the archive must not begin with that base.
    pub(crate) async fn before(
        archive: &Archive,
        chains: &Chains,
        revision: u64,
    ) -> Result<Option<Self>, ArchiveError> {
        check_end(chains)?;
        let mut bases = chains.whole_bases().into_iter();
        let base = bases.find(|base| base.revision() == revision);
        let Some(base) = base.filter(|base| state(chains, base) == BaseState::Listed) else {
            return Ok(None);
        };
        let mut contents = archive.contents(chains.cluster).await?;
        let mut plan = Self {
            cluster: chains.cluster,
            files: expired::take_files(archive, &mut contents, revision).await?,
            is_marked: revision == chains.expired,
            ..Self::default()
        };
        if !plan.files.is_empty() {
            check::base(archive, chains, base).await?;
            plan.base = Some((revision, base.head.beginning.clock));
        }
        Ok(Some(plan))
    }

    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }

    pub async fn execute(&self, archive: &Archive) -> Result<(), ArchiveError> {
        if let Some((base, _)) = self.base {
            expired::mark(archive, self.cluster, base).await?;
            archive.remove(self.files.clone()).await?;
        }
        Ok(())
    }
}

fn check_end(chains: &Chains) -> Result<(), ArchiveError> {
    match chains.lost() {
        None => Ok(()),
        Some(lost) => Err(ArchiveError::Refused(format!(
            "the end of the archive cannot be restored, so its holds are unknown: {lost}"
        ))),
    }
}

fn state(chains: &Chains, base: &BaseFiles) -> BaseState {
    let is_subset = |chain: &Chain| base.without.is_subset(&chain.without());
    let is_marked = base.revision() == chains.expired;
    if is_marked || base.without.is_empty() || chains.leading_to(base).is_none_or(is_subset) {
        BaseState::Listed
    } else {
        BaseState::Unsuitable
    }
}
