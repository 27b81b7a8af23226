//! Turns candidates into the changes that an answer lists.

use past::diff;
use past::operation::HelmRecord;
use protocol::{ChangeType, Link};

use crate::candidates::{self, Candidate};
use crate::graph::Relation;
use crate::managed::Managed;
use crate::records::Records;
use crate::scene::Scene;
use crate::walk::Hop;

pub const MAX_LISTED: usize = 5;

pub fn link(scene: Scene, candidate: &Candidate) -> Link {
    let reader = scene.reader;
    Link {
        managed: Managed::of_candidate(reader, candidate).map(|it| it.report(reader)),
        ..change(reader.records, candidate)
    }
}

/// Without its manager.
pub fn change(records: &dyn Records, candidate: &Candidate) -> Link {
    Link {
        event: records.describe(&candidate.event),
        key: Some(candidate.key().into()),
        change_revision: Some(candidate.version.record.revision),
        change: Some(candidate.change.clone()),
        helm_record: HelmRecord::of(candidate.key()).is_some(),
        diff: Some(
            candidate
                .lines
                .iter()
                .chain(&candidate.other_lines)
                .take(diff::LINES_MAX)
                .cloned()
                .collect(),
        ),
        ..Link::default()
    }
}

pub fn newest(scene: Scene, mut candidates: Vec<Candidate>) -> Vec<Link> {
    candidates.sort_by_key(|it| std::cmp::Reverse(it.event.last));
    candidates.dedup_by_key(|it| it.event.last);
    if candidates.len() > MAX_LISTED {
        scene.reader.miss(
            &protocol::UnseenReason::Limit,
            format!("{} more changes", candidates.len() - MAX_LISTED),
        );
    }
    candidates
        .iter()
        .take(MAX_LISTED)
        .map(|it| link(scene, it))
        .collect()
}

/// The last hour's changes of all that some healthy objects depend on, since their own creation.
pub fn recent(scene: Scene, hops: &[Hop]) -> Vec<Link> {
    let of_hop = |hop: &Hop| {
        let mut found = candidates::of(scene, hop);
        let created = hop.object.as_ref().map(|it| it.stored.stamps.created);
        found.retain(|it| !it.is_unlikely);
        found.retain(|it| {
            it.change != ChangeType::Created || (!it.is_own() && Some(it.event.time) > created)
        });
        found
    };
    newest(scene, hops.iter().flat_map(of_hop).collect())
}

/// Of the changes since the onset, newest first: all that users made to a failing object, and the newest others that can matter.
pub fn later(scene: Scene, candidates: Vec<Candidate>) -> Vec<Link> {
    let (own, mut others): (Vec<_>, Vec<_>) =
        candidates.into_iter().partition(Candidate::is_own_later);
    others.retain(|it| !it.is_unlikely && it.dependency.relation != Some(Relation::SharesRoomWith));

    let mut links = Vec::from_iter(own.iter().map(|it| link(scene, it)));
    links.extend(newest(scene, others));
    links.sort_by_key(|it| std::cmp::Reverse(it.event.revision));
    links.dedup_by_key(|it| it.event.revision);
    links
}

/// Keeps the first few. Helm's records count apart, because the text leaves them out.
pub fn truncate(links: &mut Vec<Link>) {
    let (mut records, mut others) = (0, 0);
    links.retain(|link| {
        let count = if link.helm_record {
            &mut records
        } else {
            &mut others
        };
        *count += 1;
        *count <= MAX_LISTED
    });
}
