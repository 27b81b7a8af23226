//! The prover's long checks: of the files before the newest base, and of the objects that the newest base and its events fold to.

use eventstore::{LEASES, Object, View};
use replica::Replica;
use tokio::sync::watch;
use tokio::time::timeout;

use super::context::Context;
use crate::chains::Heads;
use crate::defects::Gap;
use crate::reports::{Damage, MAX_GAPS};
use crate::{Archive, ArchiveError, Chain, Chains, Defect, Moment, StoredFile, holes, load};

/// One check goes back no further than the base before this many headers that it has not read yet. The next goes on from there.
const MAX_NEW_HEADERS: usize = 10_000;
const MAX_REPORTED_FILES: usize = 64;
/// How long a fold waits for the archive to reach this server's state.
const PROOF_TICKS: u32 = 300;

/// How a fold differed from the cluster.
#[derive(Clone, Debug)]
pub(super) struct Difference {
    /// A base after this revision replaces the files that had the difference.
    revision: u64,
    pub why: String,
}

impl Difference {
    pub fn concerns(&self, chain: &Chain) -> bool {
        chain.base.as_ref().map_or(0, |base| base.revision()) <= self.revision
    }
}

/// What is wrong with the files that the newest state does not need.
#[derive(Default)]
pub(super) struct OlderFinding {
    pub damage: Option<Damage>,
    pub gaps: Vec<Gap>,
    /// The check has not reached the oldest files.
    pub is_partial: bool,
}

/// Looks for damage and gaps that are not in the way of the newest state.
pub(super) async fn check_older(
    archive: &Archive,
    replica: &Replica,
) -> Result<OlderFinding, ArchiveError> {
    let cluster = replica.view().cluster;
    let contents = archive.listing(cluster).await?;
    let newest_first = contents.segments.iter().rev();
    let mut unread = newest_first.filter(|(_, file)| !archive.checked.has_head(file));
    let limit = unread
        .nth(MAX_NEW_HEADERS)
        .map_or(0, |(name, _)| name.first);
    let since = contents
        .bases
        .range(..=limit)
        .next_back()
        .map_or(0, |(revision, _)| *revision);
    let Some(chains) = Chains::find_since(archive, cluster, since, &mut Heads::new()).await? else {
        return Ok(OlderFinding::default());
    };
    let hole = holes::first(&chains, replica.store().horizon().max(since));
    let hole = hole
        .map(|(after, _)| Damage::because(format!("events after revision {after} are missing")));

    let mut gaps = chains.gaps();
    gaps.drain(..gaps.len().saturating_sub(MAX_GAPS));
    Ok(OlderFinding {
        damage: damage(&chains).or(hole),
        gaps,
        is_partial: since > chains.expired,
    })
}

pub(super) fn damage(chains: &Chains) -> Option<Damage> {
    let first = chains.lost().or(chains.wrong.first())?;
    let damaged = chains
        .wrong
        .iter()
        .filter(|it| it.damaged)
        .flat_map(|it| &it.files);
    let newest_base = chains.whole_bases().pop().map_or(0, |base| base.revision());
    let is_newest_base =
        |it: &Defect| it.last > newest_base && it.files.iter().any(StoredFile::is_page);
    Some(Damage {
        why: format!(
            "{}: {}",
            first
                .files
                .first()
                .map_or("the archive", |it| it.name.as_ref()),
            first.why
        ),
        files: damaged
            .take(MAX_REPORTED_FILES)
            .filter_map(|it| it.name.filename())
            .map(str::to_owned)
            .collect(),
        needs_base: chains.wrong.iter().any(is_newest_base),
    })
}

/// Folds the archive in memory, and compares the objects with this server's present ones. `proved` is the recovery point.
pub(super) async fn fold(
    archive: &Archive,
    context: &Context,
    mut proved: watch::Receiver<Option<u64>>,
) -> Result<Option<Difference>, ArchiveError> {
    let own = context.replica.view();
    let reached = proved.wait_for(|proved| *proved >= Some(own.revision));
    if !matches!(
        timeout(context.tick * PROOF_TICKS, reached).await,
        Ok(Ok(_))
    ) {
        let why = format!("the proof has not reached revision {}", own.revision);
        return Err(ArchiveError::Refused(why));
    }
    // The kept listing lacks the files that have extended the proof since.
    archive.checked.forget_listing();
    compare(archive, &own).await
}

async fn compare(archive: &Archive, own: &View) -> Result<Option<Difference>, ArchiveError> {
    let moment = Moment::Revision(own.revision);
    let chains = Chains::from_latest_base(archive, own.cluster, moment).await?;
    let chain = chains.holding(moment)?;
    let concerned = chain
        .base
        .as_ref()
        .map_or(0, |base| base.revision())
        .max(own.revision - 1);
    let difference = |why| Difference {
        revision: concerned,
        why,
    };
    let folded = match load::fold(archive, chain, own.revision).await {
        Err(error @ ArchiveError::Load { .. }) => return Ok(Some(difference(error.to_string()))),
        folded => folded?,
    };
    let left_out = chain.without();
    let is_in = |view: &View, object: &Object| {
        // Either side may lack a Lease's renewals.
        let is_same = |other: &Object| {
            (other.stamps, other.hash) == (object.stamps, object.hash)
                || object.key.resource == LEASES && other.uid() == object.uid()
        };
        left_out.contains(&object.key.resource)
            || view.get(&object.key).is_some_and(|it| is_same(it))
    };
    let differing = seams::blocking(|| {
        own.objects()
            .find(|it| !is_in(&folded, it))
            .or_else(|| folded.objects().find(|it| !is_in(own, it)))
    });
    // Readers of the status may have no right to see the object.
    let what = differing
        .map(|it| &*it.key.resource)
        .or((folded.digest != own.digest).then_some("the digest"));
    let revision = own.revision;
    let why =
        what.map(|what| format!("at revision {revision}, it differs from the cluster in {what}"));
    Ok(why.map(difference))
}
