//! The recorded changes that wait for an audit record. A cloud's records can come hours later, also after a restart.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::{Actor, Envelope, Hidden, Intent, Key, LEASES, Mirrored};
use replica::Replica;
use seams::Order;

use super::{Action, Authors, Explanation, Observation, Timing};
use crate::mirror::order::HOLD_MS;

const MAX_WAITING: usize = 20_000;
/// The newest revisions that a start searches for them.
const MAX_SEARCHED: u64 = 200_000;
const BATCH_BYTES: usize = 1 << 20;

#[derive(Default)]
pub struct Unexplained {
    by_revision: BTreeMap<u64, Observation>,
    has_new: bool,
}

impl Unexplained {
    pub fn is_wanted(key: &Key, author: &Mirrored) -> bool {
        author.user.is_empty()
            && !author.is_component
            && !matches!(&*key.resource, LEASES | "events")
    }

    pub fn load(replica: &Replica) -> Self {
        let (view, mut waiting) = (replica.view(), Self::default());
        let mut next = view
            .revision
            .saturating_sub(MAX_SEARCHED)
            .max(view.retention.horizon())
            + 1;
        while next <= view.revision
            && let Ok(batch) = replica.store().scan_events(
                None,
                next..=view.revision,
                Order::Ascending,
                BATCH_BYTES,
            )
            && let Some(last) = batch.events.last()
        {
            next = last.envelope.last + 1;
            for event in batch.events.iter().map(|it| &it.envelope) {
                match event.happened.changes().first() {
                    Some(named) if named.key.resource == Hidden::MirrorAuthors.name() => drop(
                        waiting
                            .by_revision
                            .remove(&named.key.name.parse().unwrap_or(0)),
                    ),
                    _ => observation(event)
                        .into_iter()
                        .for_each(|it| waiting.push(event.last, it)),
                }
            }
        }
        waiting
    }

    pub fn push(&mut self, revision: u64, seen: Observation) {
        self.has_new |= seen.timing != Timing::Prompt;
        self.by_revision.insert(revision, seen);
        if self.by_revision.len() > MAX_WAITING {
            self.by_revision.pop_first();
        }
    }

    /// Takes out those that have a record by now.
    pub fn explain(&mut self, authors: &Authors) -> BTreeMap<u64, Explanation> {
        let (mut found, mut late) = (BTreeMap::new(), BTreeMap::<&Key, BTreeSet<u64>>::new());
        let unchecked = authors.lock().audit.unchecked;
        if !std::mem::take(&mut self.has_new) && unchecked == 0 {
            return found;
        }
        for (revision, seen) in &self.by_revision {
            match authors.lock().audit.explain(seen) {
                Some(request) => found.extend([(*revision, request)]),
                None if seen.timing == Timing::Late => {
                    late.entry(&seen.key).or_default().extend([revision])
                }
                None => {}
            }
        }
        for revisions in late.into_values() {
            let changes = Vec::from_iter(revisions.iter().map(|it| &self.by_revision[it]));
            found.extend(
                revisions
                    .into_iter()
                    .zip(authors.lock().audit.explain_in_order(&changes)),
            );
        }
        let audit = &mut authors.lock().audit;
        self.has_new = audit.is_full();
        audit.unchecked -= unchecked;
        self.by_revision
            .retain(|revision, _| !found.contains_key(revision));
        found
    }
}

fn observation(event: &Envelope) -> Option<Observation> {
    let (Actor::Mirrored(author), [change]) = (&event.actor, event.happened.changes()) else {
        return None;
    };
    let arrival = event.time.plus_ms(-HOLD_MS);
    let (timing, period) = match (&event.intent, event.cause.facts.read().source_time) {
        (Intent::Listed { .. }, period) => (Timing::Listed, period?),
        (_, Some(period)) => (Timing::Late, period),
        (_, None) => (Timing::Prompt, (arrival, arrival)),
    };
    let action = match event.intent {
        _ if change.before == 0 => Action::Create,
        _ if change.hash.is_none() && change.deletion.is_some() => Action::Finalize,
        _ if change.hash.is_none() => Action::Delete,
        Intent::Delete { .. } => Action::Delete,
        Intent::Status => Action::Status,
        _ => Action::Update,
    };
    Unexplained::is_wanted(&change.key, author).then(|| Observation {
        key: change.key.clone(),
        version: author.source_version.clone(),
        uid: change.uid.to_string().into(),
        action,
        is_removal: change.hash.is_none(),
        timing,
        period,
        ..Observation::default()
    })
}
