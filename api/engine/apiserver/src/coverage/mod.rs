//! Compares a question with the log's record of what was recorded, and names what the answer lacks. See docs/reference/audit.md.
//!
//! `changes` reads a mirror's gaps, and `access_log::coverage` the servers' own records. A period without a record is unknown, and never complete.

mod changes;

use eventstore::{Key, View};
use protocol::{Unseen, UnseenReason};

pub use crate::access_log::coverage::{AccessQuestion, MAX_DELAY_MS};
pub use changes::{Point, gaps};

use crate::access_log::coverage as accesses;
use crate::registry::mirror::Origin;

/// For each reason. The rest are counted.
const MAX_NAMED: usize = 5;

pub struct Question<'a> {
    /// An empty part stands for all.
    pub objects: &'a Key,
    /// The first and the last moment, if it is about changes.
    pub changes: Option<[Point; 2]>,
    pub accesses: Option<&'a AccessQuestion>,
}

/// Grouped by reason.
pub fn missing(view: &View, question: &Question) -> Vec<Unseen> {
    let origin = Origin::of(view);
    let mut all = Vec::new();
    let mut add = |reason: UnseenReason, mut parts: Vec<String>| {
        if parts.len() > MAX_NAMED {
            let more = parts.drain(MAX_NAMED..).count();
            parts.push(format!("{more} more"));
        }
        all.extend(parts.into_iter().map(|what| Unseen {
            reason: reason.clone(),
            what,
        }));
    };
    let accesses = question.accesses.map(|it| accesses::missing(view, it));
    let accesses = accesses.unwrap_or_default();
    let mut lost = Vec::new();
    if let Some(origin) = &origin {
        let mut outside = Vec::new();
        if let Some(period) = question.changes {
            outside = origin.scope.missing(question.objects);
            let gaps = gaps(view, question.objects, &[period]).into_iter();
            // The changes of any other gap were only recorded late.
            let gaps = gaps.filter(|gap| gap.is_lossy || gap.to.is_none());
            lost.extend(gaps.map(|gap| match gap.to {
                Some((to, _)) => format!("changes from {} to {to}", gap.from.0),
                None => format!("changes since {}", gap.from.0),
            }));
            lost.extend(origin.omitted_of(&question.objects.resource).cloned());
        }
        if question.accesses.is_some() {
            outside.push("accesses and refusals in its source".to_owned());
        }
        add(UnseenReason::Scope, outside);
    }
    lost.extend(accesses.lost);
    add(UnseenReason::Gap, lost);
    add(UnseenReason::Unrecorded, accesses.turned_off);
    add(UnseenReason::Unknown, Vec::from_iter(accesses.unknown));
    all
}
