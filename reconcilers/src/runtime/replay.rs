//! Decides a recorded round again, and compares the result with the round's digest or, below format level 4, with its events.

use super::digest::Digester;
use super::round::decide;
use super::{Decision, Draft, Reconcilers, RoundState, Waiting};
use crate::world::World;
use eventstore::{Actor, Digest, Envelope, Intent, Key, Round, RoundDigest};
use std::collections::{BTreeMap, BTreeSet};

/// A round's decisions, made again.
#[derive(Clone, Debug)]
pub struct Replayed {
    /// One for each entry of `Round::decided`.
    pub decisions: Vec<Decision>,
    pub digest: Digest,
    short_digests: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Comparison {
    Equal,
    /// With the positions of the decisions that differ, as far as they can be told.
    Different(BTreeSet<usize>),
    /// A draft has no event. Admission or apply may have dropped it, and neither leaves a record.
    Inconclusive,
}

/// Decides the round's keys in order. `world` must be as of `round.world`, and `reconcilers` built from its configuration. The result
/// says something about the recorded round only if `round.logic` is `LOGIC`.
pub fn replay(reconcilers: &Reconcilers, world: &World, round: &Round) -> Replayed {
    let (mut state, mut digester) = (RoundState::default(), Digester::default());
    let decisions = round.decided.iter().map(|(name, key)| {
        let decision = match reconcilers.iter().find(|each| each.name() == name.as_str()) {
            Some(reconciler) => decide(reconciler, world, key, &mut state, round.clock),
            None => Decision::wait(Waiting::Broken {
                why: format!("the configuration has no controller named {name}"),
            }),
        };
        (digester.add(&decision), decision)
    });
    let (short_digests, decisions) = decisions.unzip();
    Replayed {
        decisions,
        digest: digester.finish(),
        short_digests,
    }
}

impl Replayed {
    /// Compares bit for bit.
    pub fn compare_with_digest(&self, recorded: &RoundDigest) -> Comparison {
        if self.digest == recorded.all {
            return Comparison::Equal;
        }
        let pairs = self.short_digests.iter().zip(&recorded.decisions);
        let different = pairs
            .enumerate()
            .filter(|(_, (short, recorded))| **short != recorded.digest);
        Comparison::Different(different.map(|(position, _)| position).collect())
    }

    /// Compares with the events that name the round as their cause: by controller, intent and changed keys. Bodies are not compared,
    /// because admission has changed them.
    pub fn compare_with_events(&self, round: &Round, events: &[Envelope]) -> Comparison {
        // The drafts that have no event yet, by controller and by each key that they write.
        let mut unmatched: BTreeMap<(usize, usize), &Draft> = BTreeMap::new();
        let mut by_key: BTreeMap<(&str, &Key), Vec<(usize, usize)>> = BTreeMap::new();
        for (position, (decision, (name, _))) in
            self.decisions.iter().zip(&round.decided).enumerate()
        {
            for (number, draft) in decision.drafts.iter().enumerate() {
                unmatched.insert((position, number), draft);
                for (key, _) in &draft.writes {
                    by_key
                        .entry((name.as_str(), key))
                        .or_default()
                        .push((position, number));
                }
            }
        }
        let mut unexplained = Vec::new();
        for event in events {
            let Actor::Reconciler { name, .. } = &event.actor else {
                continue;
            };
            let changed = event.happened.changes().iter().map(|change| &change.key);
            let changed = Vec::from_iter(changed.filter(|key| !key.hidden()));
            let Some(first) = changed.first() else {
                continue;
            };
            let candidates = by_key.get(&(name.as_str(), *first));
            let candidates = candidates.map_or(&[][..], Vec::as_slice);
            let explains = |draft: &&Draft| {
                let written = BTreeSet::from_iter(draft.writes.iter().map(|(key, _)| key));
                draft.intent == event.intent && changed.iter().all(|key| written.contains(key))
            };
            match candidates
                .iter()
                .find(|id| unmatched.get(*id).is_some_and(explains))
            {
                Some(id) => {
                    unmatched.remove(id);
                }
                None => unexplained.push((&event.intent, candidates)),
            }
        }
        // A refused draft has no event, and is followed by a report that no decision contains.
        if !unmatched.is_empty() {
            unexplained.retain(|(intent, _)| !may_report_refusal(intent));
        }
        if !unexplained.is_empty() {
            let suspects = unexplained.iter().flat_map(|(_, candidates)| *candidates);
            Comparison::Different(suspects.map(|(position, _)| *position).collect())
        } else if unmatched.is_empty() {
            Comparison::Equal
        } else {
            Comparison::Inconclusive
        }
    }
}

/// A report is a Warning Event or a condition in a status.
fn may_report_refusal(intent: &Intent) -> bool {
    *intent == Intent::Status
        || eventstore::sentences::decode(intent) == Some(eventstore::Operation::Report)
}
