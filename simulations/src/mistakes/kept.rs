//! Every moment within the archive's retention, or under a hold, can be recovered. Ages are measured in true time.

use std::time::Duration;

use archive::{Archive, Chains, Moment, branches};
use futures::TryStreamExt;
use object_store::ObjectStore;
use object_store::memory::InMemory;
use tokio::time::Instant;

use super::proved::recover_at;
use crate::FaultCounts;
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::invariants::Violation;
use crate::invariants::retained::Retained;

/// How long the write of an expiry's mark may take after the leader has read the holds.
const IN_FLIGHT: Duration = Duration::from_secs(5);

pub(super) struct Kept {
    retention_s: Option<u64>,
    /// The latest base before which history has expired, and was allowed to.
    expired: u64,
    /// The earliest hold, and since when it is known.
    hold: Option<(u64, Instant)>,
}

fn violation(detail: impl ToString) -> Violation {
    Violation::new("every retained moment can be recovered", detail.to_string())
}

impl Kept {
    pub fn new(retention_s: Option<u64>) -> Self {
        Self {
            retention_s,
            expired: 0,
            hold: None,
        }
    }

    /// Judges a new mark of an expiry. Call it in each step.
    pub async fn check_expiry(
        &mut self,
        files: &InMemory,
        retained: &Retained,
        counts: &mut FaultCounts,
    ) -> Result<(), Violation> {
        if retained.hold() != self.hold.map(|(revision, _)| revision) {
            self.hold = retained.hold().map(|revision| (revision, Instant::now()));
        }
        let files: Vec<_> = files.list(None).try_collect().await.map_err(violation)?;
        let names = files.iter().map(|it| it.location.as_ref());
        let marks = names.filter_map(|name| name.split_once("/expired/")?.1.parse().ok());
        let Some(base) = marks.max().filter(|base| *base > self.expired) else {
            return Ok(());
        };
        let retention_s = self.retention_s;
        if !retention_s.is_some_and(|age_s| retained.may_have_age(base, age_s)) {
            return Err(violation(format!(
                "the history before revision {base} has expired within the retention of {retention_s:?} s"
            )));
        }
        if let Some((held, since)) = self.hold
            && held <= base
            && since.elapsed() > IN_FLIGHT
        {
            return Err(violation(format!(
                "the history before revision {base} has expired although revision {held} is held"
            )));
        }
        self.expired = base;
        counts.archives_expired += 1;
        counts.expiries_under_hold += u64::from(self.hold.is_some());
        Ok(())
    }

    /// Checks that the archive has each revision from the last expiry to `proved`, and recovers the oldest, the held or a random one.
    pub async fn check_moments(
        &self,
        cluster: &SimCluster,
        archive: &Archive,
        proved: u64,
        rng: &SimRng,
    ) -> Result<(), Violation> {
        let mut scans = Vec::new();
        for id in archive.clusters().await.map_err(violation)? {
            for branch in branches::all(archive, id).await.map_err(violation)? {
                let chains = Chains::of(&branch, id).await.map_err(violation)?;
                scans.push((branch, chains));
            }
        }
        // `check_expiry` judges a mark that it has not seen yet.
        let marks = scans.iter().map(|(_, chains)| chains.expired);
        let oldest = marks.max().unwrap_or(0).max(1);
        let branch_with = |revision| {
            let mut newest_first = scans.iter().rev();
            let found = newest_first.find(|(_, it)| it.holding(Moment::Revision(revision)).is_ok());
            let missing =
                || format!("the archive lacks revision {revision}, between {oldest} and {proved}");
            found
                .map(|(branch, _)| branch)
                .ok_or_else(|| violation(missing()))
        };
        (oldest..=proved).try_for_each(|revision| branch_with(revision).map(drop))?;
        let held = self
            .hold
            .map_or(oldest, |(revision, _)| revision.clamp(oldest, proved));
        let revision = rng.one_of(&[oldest, held, rng.between(oldest, proved)]);
        let spare = cluster.spare_machine(rng.below(u64::MAX), "spare");
        match recover_at(
            cluster,
            branch_with(revision)?,
            revision.to_string(),
            &spare.servers[0],
            rng,
        )
        .await
        {
            Ok(at) if at >= revision => Ok(()),
            result => Err(violation(format!(
                "the recovery of revision {revision} gave {result:?}"
            ))),
        }
    }
}
