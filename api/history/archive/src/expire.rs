//! `reckon backup expire` and `--archive-retention`: deletes one cluster's events and bases before a base. Its keys always stay.
//!
//! The steps are to verify that base, to mark it as the beginning (`expired`), and to delete. An interruption leaves either the whole
//! archive, or ignored files that the next run deletes.

mod check;
mod holds;

use super::chains::{Heads, MAX_SCANS};
use super::{Archive, ArchiveError, BaseFiles, Chains, StoredFile, expired};
use eventstore::{Calendar, Text, Time, VERSION_RECOVERY};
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
}

impl Plan {
    /// Keeps at least `retention_s` seconds before the archive's newest event. `hold` is the cluster's earliest, if the caller knows it:
    /// the archive may not have it yet. Changes nothing.
    pub async fn new(
        archive: &Archive,
        cluster: Uuid,
        retention_s: u64,
        hold: Option<(Text, u64)>,
    ) -> Result<Self, ArchiveError> {
        let (mut heads, mut scans) = (Heads::new(), 1);
        loop {
            let Some(chains) = Chains::find(archive, cluster, &mut heads).await? else {
                return Ok(Self::default());
            };
            match Self::of(archive, &chains, retention_s, hold.clone()).await {
                // Another writer has merged or expired files meanwhile.
                Err(error) if error.is_not_found() && scans < MAX_SCANS => scans += 1,
                plan => return plan,
            }
        }
    }

    async fn of(
        archive: &Archive,
        chains: &Chains,
        retention_s: u64,
        hold: Option<(Text, u64)>,
    ) -> Result<Self, ArchiveError> {
        if let Some(lost) = chains.lost() {
            return Err(ArchiveError::Refused(format!(
                "the end of the archive cannot be restored, so its holds are unknown: {lost}"
            )));
        }
        let mut plan = Self {
            cluster: chains.cluster,
            ..Self::default()
        };
        let mut bases = chains.whole_bases();
        // An interrupted expiry is finished whatever the retention and the holds are now.
        let is_marked = |base: &BaseFiles| base.revision() == chains.expired;
        let calendar = chains.calendar(archive).await?;
        bases.retain(|base| {
            let is_old = age_s(base, chains.latest, &calendar) >= retention_s;
            is_marked(base) || is_old && has_all_resources(chains, base)
        });
        if bases.iter().any(|base| !is_marked(base)) {
            let archived = holds::at_end(archive, chains).await?;
            let hold = archived.into_iter().chain(hold).min_by_key(|hold| hold.1);
            let (held, unheld) = (hold.as_ref().map_or(u64::MAX, |hold| hold.1), bases.len());
            // A base lacks the changes of its own event, so it must precede the held revision.
            bases.retain(|base| is_marked(base) || base.revision() < held);
            plan.hold = hold.filter(|_| bases.len() < unheld);
        }
        let Some(base) = bases.pop() else {
            return Ok(plan);
        };
        let mut contents = archive.contents(chains.cluster).await?;
        plan.files = expired::take_files(archive, &mut contents, base.revision()).await?;
        if !plan.files.is_empty() {
            check_level(chains)?;
            check::base(archive, chains, base).await?;
            plan.base = Some((base.revision(), base.head.beginning.clock));
        }
        Ok(plan)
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

/// Earlier releases do not know the mark, and the cluster can go back to one until its level has risen.
fn check_level(chains: &Chains) -> Result<(), ArchiveError> {
    match chains
        .whole_bases()
        .pop()
        .map_or(0, |base| base.head.beginning.level)
    {
        VERSION_RECOVERY.. => Ok(()),
        level => Err(ArchiveError::Refused(format!(
            "expiry needs format level {VERSION_RECOVERY}, and the newest base has level {level}; upgrade every server, then run \
             'reckon upgrade finish' and 'reckon backup create --new-base'"
        ))),
    }
}

/// The age of a base when the archive's newest event was written, on the continuous clock: neither a step nor this machine's clock counts.
fn age_s(base: &BaseFiles, newest: Time, calendar: &Calendar) -> u64 {
    let stepped_ms = calendar.stepped_since_ms(base.revision());
    (newest.since_ms(base.head.beginning.clock) - stepped_ms).max(0) as u64 / 1_000
}

/// A base that was written late may lack resources with a short retention. Starting from it would lose their later history too.
fn has_all_resources(chains: &Chains, base: &BaseFiles) -> bool {
    let is_subset = |chain: &super::Chain| base.without.is_subset(&chain.without());
    base.without.is_empty() || chains.leading_to(base).is_none_or(is_subset)
}
