//! Chooses the cluster and the chain that a restore reads.
//!
//! A revision or time is answered only by a chain that provably contains it. One that falls into a gap is refused.

use super::chains::reach;
use super::descendant::{self, Choice};
use super::{Archive, ArchiveError, Chain, Chains, Defect};
use eventstore::Time;
use std::cmp::Ordering;
use uuid::Uuid;

/// What is asked for: the end, the event that holds a revision, or the last one stamped at or before a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    End,
    Revision(u64),
    Time(Time),
}

impl Moment {
    pub fn parse(at: Option<&str>) -> Result<Self, ArchiveError> {
        let Some(at) = at else { return Ok(Self::End) };
        let revision = at.parse().ok().map(Self::Revision);
        let moment = revision.or_else(|| Time::parse(at).map(Self::Time));
        moment.ok_or_else(|| {
            ArchiveError::Refused(format!(
                "'{at}' is neither a revision nor a time; use a value such as 120 or 2026-01-31T12:00:00Z"
            ))
        })
    }
}

/// The id that [`choose_cluster`] finds.
pub async fn select_cluster(
    archive: &Archive,
    cluster: Option<Uuid>,
) -> Result<Uuid, ArchiveError> {
    Ok(choose_cluster(archive, cluster).await?.cluster)
}

/// The cluster that is named, or the only one, or the newest descendant among related ones.
pub async fn choose_cluster(
    archive: &Archive,
    cluster: Option<Uuid>,
) -> Result<Choice, ArchiveError> {
    let only = |cluster| Choice {
        cluster,
        note: None,
        ambiguity: None,
    };
    let clusters = archive.clusters().await?;
    let choice = match (cluster, &clusters[..]) {
        (Some(cluster), _) if clusters.contains(&cluster) => Ok(only(cluster)),
        (Some(cluster), _) => Err(ArchiveError::Refused(format!(
            "{} has no backup of cluster {cluster}",
            archive.url()
        ))),
        (None, []) => Err(ArchiveError::Refused(format!(
            "{} has no backup; create one with 'reckon backup create --backup {}'",
            archive.url(),
            archive.url()
        ))),
        (None, [one]) => Ok(only(*one)),
        (None, many) => descendant::newest(archive, many).await,
    }?;
    super::branches::require_one(archive, choice.cluster).await?;
    Ok(choice)
}

impl Chains {
    /// The chain of which a moment is. An error says what can be had instead.
    pub fn holding(&self, moment: Moment) -> Result<&Chain, ArchiveError> {
        let newest = self.newest().ok_or_else(|| {
            let why: Vec<String> = self.wrong.iter().map(Defect::to_string).collect();
            let why = match &why[..] {
                [] => "its only base is incomplete".to_owned(),
                why => why.join("; "),
            };
            let cluster = self.cluster;
            ArchiveError::Refused(format!("cluster {cluster} cannot be restored: {why}"))
        })?;
        let holds = |chain: &&Chain| match moment {
            Moment::End => chain.last() == newest.last(),
            Moment::Revision(revision) => (chain.first()..=chain.last()).contains(&revision),
            Moment::Time(time) => self.holds(chain, time),
        };
        match (moment, self.lost()) {
            (Moment::End, Some(lost)) => Err(self.refused(&format!(
                "the end of the archive cannot be restored: {lost}. Choose an earlier revision or time with --at"
            ))),
            _ => {
                let holding = self.all.iter().filter(holds);
                let holding = holding.max_by_key(|chain| reach(chain));
                holding.ok_or_else(|| self.refused(&self.why_not(moment, newest)))
            }
        }
    }

    /// Whether the last event at or before a time is surely one of this chain's.
    fn holds(&self, chain: &Chain, time: Time) -> bool {
        let begun = chain.begins().is_none_or(|begins| begins <= time);
        let next = self.all.iter().find(|next| next.adjoins(chain));
        let nothing_between = || {
            next.and_then(Chain::begins)
                .is_some_and(|begins| time < begins)
        };
        begun
            && match time.cmp(&chain.time()) {
                Ordering::Less => true,
                // What is missing may have been stamped in the same millisecond.
                Ordering::Equal => nothing_between() || self.highest <= chain.last(),
                Ordering::Greater => nothing_between(),
            }
    }

    fn why_not(&self, moment: Moment, newest: &Chain) -> String {
        let whole = self.highest <= newest.last();
        match moment {
            Moment::Revision(revision) if revision > newest.last() && whole => {
                let ends = newest.last();
                format!("the archive ends at revision {ends}, before revision {revision}")
            }
            Moment::Revision(revision) if self.all.iter().all(|chain| revision < chain.first()) => {
                let first = self.all.iter().map(Chain::first).min().unwrap_or_default();
                format!("the archive begins at revision {first}, after revision {revision}")
            }
            Moment::Revision(revision) => format!("the archive does not have revision {revision}"),
            Moment::Time(time) if time > newest.time() && whole => {
                let (ends, time) = (newest.time().milli(), time.milli());
                format!("the archive ends at {ends}, before {time}")
            }
            Moment::Time(time) => {
                let before = |chain: &Chain| chain.begins().is_some_and(|begins| time < begins);
                let at = time.milli();
                if self.all.iter().all(before) {
                    return format!("the archive has nothing from before {at}");
                }
                let ends = self.all.iter().find(|chain| chain.time() == time);
                match ends.map(Chain::last) {
                    Some(last) => format!(
                        "the archive has a gap that starts at {at}, so events of that millisecond may be missing; use revision {last} instead"
                    ),
                    None => format!("{at} falls into a gap in the archive"),
                }
            }
            Moment::End => "the archive has no restorable range".to_owned(),
        }
    }

    fn refused(&self, why: &str) -> ArchiveError {
        let stretches: Vec<String> = self.all.iter().map(Chain::to_string).collect();
        let stretches = stretches.join("; ");
        ArchiveError::Refused(format!("{why}. Restorable ranges: {stretches}"))
    }
}
