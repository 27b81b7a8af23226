//! Chooses among several clusters at one URL: the newest descendant, if all of them are related.

use super::lineage::{self, Lineage};
use super::tail::Tail;
use super::{Archive, ArchiveError, branches};
use eventstore::Time;
use replica::membership::stored;
use std::collections::BTreeSet;
use uuid::Uuid;

/// The cluster that a command reads.
pub struct Choice {
    pub cluster: Uuid,
    /// For the user, if it was chosen among several.
    pub note: Option<String>,
    /// Why a recovery must not rely on this choice.
    pub ambiguity: Option<String>,
}

struct Candidate {
    id: Uuid,
    ancestors: Vec<Uuid>,
    end: Option<(Time, u64)>,
    /// When it was recovered, if that is recorded.
    start: Option<Time>,
    is_drill: bool,
}

impl Candidate {
    /// A recovery from a disk keeps the first half of the id, and may have left no other trace.
    fn family(&self) -> impl Iterator<Item = u64> {
        let ids = self.ancestors.iter().chain([&self.id]);
        ids.map(|id| id.as_u64_pair().0)
    }

    fn describe(&self) -> String {
        match self.end {
            Some((time, revision)) => {
                format!("{} (up to {}, revision {revision})", self.id, time.milli())
            }
            None => format!("{} (no readable history)", self.id),
        }
    }
}

pub(super) async fn newest(archive: &Archive, clusters: &[Uuid]) -> Result<Choice, ArchiveError> {
    let mut candidates = Vec::new();
    for &id in clusters {
        let mut tail = Tail::default();
        for branch in branches::all(archive, id).await? {
            let other = Tail::read(&branch, id, &[lineage::key()]).await?;
            if other.end > tail.end {
                tail = other;
            }
        }
        let lineage: Lineage = tail
            .get(&lineage::key())
            .and_then(stored::spec)
            .unwrap_or_default();
        candidates.push(Candidate {
            id,
            start: lineage
                .predecessor
                .filter(|it| it.successor == id)
                .map(|it| Time::from_ms(it.replaced_ms)),
            is_drill: lineage.is_drill,
            ancestors: [lineage.ancestors, tail.restored_from].concat(),
            end: tail.end,
        });
    }
    if candidates.iter().any(|it| !it.is_drill) {
        candidates.retain(|it| !it.is_drill);
    }
    candidates.sort_by_key(|it| it.end);
    choose(&candidates).ok_or_else(|| {
        ArchiveError::Refused(format!(
            "{} has backups of several clusters that are not all related; choose one with --cluster: {}",
            archive.url(),
            Vec::from_iter(candidates.iter().map(Candidate::describe)).join(", ")
        ))
    })
}

/// `all` is sorted by the end of their backups.
fn choose(all: &[Candidate]) -> Option<Choice> {
    let is_ancestor = |one: &Candidate| all.iter().any(|it| it.ancestors.contains(&one.id));
    let chosen = all.iter().rfind(|it| !is_ancestor(it))?;
    let (mut family, mut rest) = (BTreeSet::from_iter(chosen.family()), Vec::from_iter(all));
    while !rest.is_empty() {
        let related = rest
            .iter()
            .position(|it| it.family().any(|id| family.contains(&id)))?;
        family.extend(rest.swap_remove(related).family());
    }
    let mut note = format!(
        "Using cluster {}, the newest descendant among {} related clusters; --cluster chooses another.",
        chosen.describe(),
        all.len()
    );
    let start = chosen.start.or(chosen.end.map(|(time, _)| time));
    let rival = all
        .iter()
        .rfind(|it| it.id != chosen.id && it.end.map(|(time, _)| time) > start);
    if let Some(later) = rival {
        note += &format!(
            " Warning: the older cluster {} has later changes.",
            later.describe()
        );
    }
    let ambiguity = rival.map(|it| format!("cluster {} went on after cluster {} was recovered, so either may be the one in use; choose with --cluster", it.describe(), chosen.describe()));
    Some(Choice {
        cluster: chosen.id,
        note: Some(note),
        ambiguity,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_related_clusters_have_a_default() {
        // A capital letter is the recovery from a disk of the small one.
        let id =
            |letter: u8| Uuid::from_u64_pair(letter.to_ascii_lowercase().into(), letter.into());
        // Each cluster followed by its ancestors, in the order in which their backups end; the choice, and whether it warns.
        for (clusters, expected) in [
            ("a ba", Some((b'b', false))),
            ("a A", Some((b'A', false))),
            ("a ba cb", Some((b'c', false))),
            ("ca ba", Some((b'b', false))),
            ("ba a", Some((b'b', true))),
            ("a b", None),
            ("x a ba", None),
        ] {
            let all = clusters.split(' ').zip(1..).map(|(ids, end)| Candidate {
                id: id(ids.as_bytes()[0]),
                ancestors: ids.bytes().skip(1).map(id).collect(),
                end: Some((Time::from_s(end), 1)),
                start: None,
                is_drill: false,
            });
            let chosen = choose(&Vec::from_iter(all))
                .map(|it| (it.cluster, it.note.unwrap().contains("Warning")));
            assert_eq!(
                chosen,
                expected.map(|(letter, warns)| (id(letter), warns)),
                "{clusters}"
            );
        }
    }
}
