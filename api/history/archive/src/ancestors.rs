//! Reads on from a recovered cluster's archive into those of its ancestors at the same URL.
//!
//! A recovery loads the history from a base on, so the new cluster's archive begins there. Up to the recovery both clusters have the same
//! revisions and digests, which prove where the two archives join.

use super::chain::Inherited;
use super::lineage::{self, Lineage};
use super::locate::envelopes;
use super::tail::Tail;
use super::{Archive, ArchiveError, BaseFiles, Chain, Chains, Moment, branches};
use eventstore::{Archived, Digest, Envelope, Time, View, decode};
use eventstore_disk::backup::{Omissions, Segment, SegmentHead};
use replica::membership::stored;
use uuid::Uuid;

/// The ancestors that have an archive at the URL, newest first.
#[derive(Default)]
struct Ancestors {
    clusters: Vec<Uuid>,
    /// The time of the last recovery, if that is recorded.
    replaced: Option<Time>,
}

impl Ancestors {
    async fn of(archive: &Archive, cluster: Uuid) -> Result<Self, ArchiveError> {
        let mut others = archive.clusters().await?;
        others.retain(|other| *other != cluster);
        if others.is_empty() {
            return Ok(Self::default());
        }

        let tail = Tail::read(archive, cluster, &[lineage::key()]).await?;
        let lineage: Option<Lineage> = tail.get(&lineage::key()).and_then(stored::spec);
        let recorded = lineage.iter().flat_map(|it| it.ancestors.iter().rev());
        let mut clusters = Vec::new();
        for id in tail.restored_from.iter().chain(recorded) {
            if others.contains(id) && !clusters.contains(id) {
                clusters.push(*id);
            }
        }
        Ok(Self {
            clusters,
            replaced: lineage.map(|it| Time::from_ms(it.restored_ms)),
        })
    }
}

/// The cluster whose archive is read for a moment of `cluster`'s history: that one, or an ancestor if its own archive begins later.
pub async fn cluster_at(
    archive: &Archive,
    cluster: Uuid,
    moment: Moment,
) -> Result<Uuid, ArchiveError> {
    if moment == Moment::End {
        return Ok(cluster);
    }
    let ancestors = Ancestors::of(archive, cluster).await?;
    // An ancestor that went on after the recovery has another history.
    if let Moment::Time(time) = moment
        && ancestors.replaced.is_some_and(|replaced| time >= replaced)
    {
        return Ok(cluster);
    }

    let mut found = cluster;
    for ancestor in ancestors.clusters {
        let chains = Chains::from_latest_base(archive, found, moment).await?;
        if chains
            .all
            .first()
            .and_then(|oldest| base_after(oldest, moment))
            .is_none()
        {
            break;
        }
        branches::require_one(archive, ancestor).await?;
        found = ancestor;
    }
    Ok(found)
}

impl Chains {
    /// Extends a load of the oldest chain back to `start`, as far as the ancestors' archives join it without a gap.
    pub async fn with_ancestors(
        mut self,
        archive: &Archive,
        start: Moment,
    ) -> Result<Self, ArchiveError> {
        let oldest = self.all.first_mut();
        let Some(mut chain) = oldest.filter(|chain| base_after(chain, start).is_some()) else {
            return Ok(self);
        };

        for ancestor in Ancestors::of(archive, self.cluster).await?.clusters {
            let Some(base) = base_after(chain, start) else {
                break;
            };
            let candidates = Self::from_latest_base(archive, ancestor, start).await?;
            if let Some(inherited) = leading_to(archive, candidates.all, base).await? {
                chain = &mut chain.inherited.insert(Box::new(inherited)).chain;
            }
        }
        Ok(self)
    }
}

/// The chain's base, if that is later than the moment.
fn base_after(chain: &Chain, moment: Moment) -> Option<&BaseFiles> {
    chain.base.as_ref().filter(|base| match moment {
        Moment::End => false,
        Moment::Revision(revision) => revision < base.revision(),
        Moment::Time(time) => time < base.head.beginning.clock,
    })
}

/// The chain whose events lead to a descendant's base. That base's event may be the recovery's first, which no ancestor has.
async fn leading_to(
    archive: &Archive,
    mut chains: Vec<Chain>,
    base: &BaseFiles,
) -> Result<Option<Inherited>, ArchiveError> {
    let (encoded, digest) = (&base.head.event, base.head.beginning.digest);
    let without_objects = decode::<Envelope>(encoded)
        .ok()
        .filter(|event| event.happened.changes().is_empty());
    chains.retain(|chain| chain.first() < base.first);
    for chain in chains {
        if digest_at(archive, &chain, base.revision()).await? == Some(digest) {
            let last = base.revision();
            return Ok(Some(Inherited { chain, last }));
        }

        let last = base.first - 1;
        if let Some(event) = &without_objects
            && let Some(before) = digest_at(archive, &chain, last).await?
            && event.chain(before, encoded) == digest
        {
            return Ok(Some(Inherited { chain, last }));
        }
    }
    Ok(None)
}

/// None if the chain does not reach the revision.
async fn digest_at(
    archive: &Archive,
    chain: &Chain,
    revision: u64,
) -> Result<Option<Digest>, ArchiveError> {
    if revision == chain.last() {
        return Ok(Some(chain.digest()));
    }
    let mut segments = chain.segments.iter();
    let Some((file, head)) = segments.find(|(_, head)| head.last >= revision) else {
        return Ok(None);
    };
    let mut events = envelopes(archive, file).await?.into_iter();
    let reached = events.rfind(|(event, _)| event.last <= revision);
    Ok(Some(reached.map_or(head.before, |(_, digest)| digest)))
}

/// The event of a descendant's base, as a segment that follows what was loaded. A loader that has the event already skips it.
pub(super) fn joint(cluster: Uuid, base: &BaseFiles, loaded: &View) -> Segment {
    let beginning = &base.head.beginning;
    Segment {
        head: SegmentHead {
            cluster,
            level: beginning.level,
            first: base.first,
            last: beginning.revision,
            events: 1,
            time: beginning.clock,
            before: loaded.digest,
            digest: beginning.digest,
            without: Vec::new(),
            omissions: Omissions::default(),
        },
        events: vec![Archived {
            envelope: base.head.event.clone(),
            bodies: Vec::new(),
        }],
    }
}
