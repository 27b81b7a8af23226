//! Starts from the newest base at or before a moment, so that the files before that base are not read.
//!
//! Such a base is only a shortcut. The whole chain is loaded instead if the base is damaged, or if a hold asks for earlier history.

use super::chains::Heads;
use super::load::load_until;
use super::{Archive, ArchiveError, Chain, Chains, Loaded, Moment, Progress, StoredFile};
use seams::Directory;
use std::collections::BTreeMap;
use uuid::Uuid;

/// Bases that are tried before the whole archive is scanned. One is incomplete if its writer was stopped.
const MAX_TRIED_BASES: usize = 3;

/// Where a load ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    Moment,
    EndOfChain,
}

impl Chains {
    /// The part of the archive from the newest base at or before `moment` on. Without such a base, or with a defect after it, this is
    /// [`Chains::of`].
    pub async fn from_latest_base(
        archive: &Archive,
        cluster: Uuid,
        moment: Moment,
    ) -> Result<Self, ArchiveError> {
        let bases = match archive.checked.listing() {
            Some(listing) => listing.contents.bases.clone(),
            None => archive.bases_from(cluster, 0).await?,
        };
        let (mut heads, mut tried) = (Heads::new(), 0);
        for (revision, pages) in bases.iter().rev() {
            if tried == MAX_TRIED_BASES {
                break;
            }
            if !is_at_or_before(archive, *revision, pages, moment).await? {
                continue;
            }
            tried += 1;
            let found = Self::find_since(archive, cluster, *revision, &mut heads).await?;
            if let Some(chains) = found.filter(|chains| chains.is_enough_for(moment)) {
                return Ok(chains);
            }
        }
        Self::of(archive, cluster).await
    }

    fn is_enough_for(&self, moment: Moment) -> bool {
        let chain = self.holding(moment);
        chain.is_ok_and(|chain| self.wrong.iter().all(|wrong| wrong.last <= chain.last()))
    }

    /// Loads the chain that contains `moment` into a new database. Returns the chains that were used in the end.
    pub async fn load(
        self,
        archive: &Archive,
        (moment, until): (Moment, Until),
        directory: &dyn Directory,
        database: &str,
        on_progress: impl Fn(Progress),
    ) -> Result<(Self, Loaded), ArchiveError> {
        let chain = self.holding(moment)?;
        let last = match until {
            Until::Moment => chain.revision_at(archive, moment).await?,
            Until::EndOfChain => chain.last(),
        };
        let loaded = load_until(archive, chain, last, directory, database, &on_progress).await;
        let why = why_insufficient(chain, &loaded).filter(|_| self.omits_earlier_files);
        let Some(why) = why else {
            return Ok((self, loaded?));
        };
        let whole = Self::of(archive, self.cluster).await?;
        let longer = whole.holding(moment).ok();
        let Some(longer) = longer.filter(|longer| longer.first() < chain.first()) else {
            return Ok((self, loaded?));
        };
        tracing::warn!(why, "loading the history before the newest base too");
        let removed = directory.remove(database);
        removed.map_err(|error| ArchiveError::Source(error.to_string()))?;
        let loaded = load_until(archive, longer, last, directory, database, &on_progress).await?;
        Ok((whole, loaded))
    }
}

fn why_insufficient(chain: &Chain, loaded: &Result<Loaded, ArchiveError>) -> Option<String> {
    match loaded {
        Ok(loaded) => {
            let held = loaded.view.retention.floor();
            let held = held.filter(|held| *held < chain.first())?;
            Some(format!("a hold keeps the history from revision {held}"))
        }
        Err(error @ (ArchiveError::File { file, .. } | ArchiveError::Load { file, .. })) => {
            let mut pages = chain.base.iter().flat_map(|base| &base.pages);
            let is_page = pages.any(|page| page.name.as_ref() == file);
            is_page.then(|| error.to_string())
        }
        Err(_) => None,
    }
}

async fn is_at_or_before(
    archive: &Archive,
    revision: u64,
    pages: &BTreeMap<u32, StoredFile>,
    moment: Moment,
) -> Result<bool, ArchiveError> {
    match (moment, pages.values().next()) {
        (Moment::End, _) => Ok(true),
        (Moment::Revision(asked), _) => Ok(revision <= asked),
        (Moment::Time(_), None) => Ok(false),
        (Moment::Time(time), Some(page)) => match archive.base_head(page).await {
            Ok(head) => Ok(head.beginning.clock <= time),
            Err(ArchiveError::File { .. }) => Ok(false),
            // It has expired meanwhile.
            Err(error) if error.is_not_found() => Ok(false),
            Err(error) => Err(error),
        },
    }
}
