//! Compares a question with a mirror's record of its scope and its gaps, and names what the answer lacks. See docs/reference/audit.md.

mod changes;

use eventstore::{Key, View};
use protocol::{Unseen, UnseenReason};

pub use changes::{Point, gaps};

use crate::registry::mirror::{Gap, Origin};

/// For each reason. The rest are counted.
const MAX_NAMED: usize = 5;

/// What a mirror knows of its own recording.
pub struct Recording {
    pub origin: Origin,
    /// The closed ones first, from the oldest.
    pub gaps: Vec<Gap>,
}

impl Recording {
    /// None unless the state is a mirror's.
    pub fn of(view: &View) -> Option<Self> {
        Some(Self {
            origin: Origin::of(view)?,
            gaps: Gap::all(view).collect(),
        })
    }

    /// The gaps in which changes of these objects may be missing. Those of any other gap were only recorded late.
    pub fn lossy_gaps(&self, objects: &Key, [first, last]: [Point; 2]) -> Vec<&Gap> {
        let lossy = self.gaps.iter().filter(|it| it.is_lossy || it.to.is_none());
        lossy
            .filter(|gap| gap.overlaps(objects) && changes::affects(gap, first, last))
            .collect()
    }

    /// An empty part of `objects` stands for all.
    pub fn missing(&self, objects: &Key, period: [Point; 2]) -> Vec<Unseen> {
        let gaps = self.lossy_gaps(objects, period).into_iter();
        let mut lost = Vec::from_iter(gaps.map(|gap| match gap.to {
            Some((to, _)) => format!("changes from {} to {to}", gap.from.0),
            None => format!("changes since {}", gap.from.0),
        }));
        lost.extend(self.origin.omitted_of(&objects.resource).cloned());

        let mut all = unseen(&UnseenReason::Scope, self.origin.scope.missing(objects));
        all.extend(unseen(&UnseenReason::Gap, lost));
        all
    }
}

/// Names the first few parts, and counts the others.
pub fn unseen(reason: &UnseenReason, mut parts: Vec<String>) -> Vec<Unseen> {
    if parts.len() > MAX_NAMED {
        let more = parts.drain(MAX_NAMED..).count();
        parts.push(format!("{more} more"));
    }
    let all = parts.into_iter().map(|what| Unseen {
        reason: reason.clone(),
        what,
    });
    all.collect()
}
