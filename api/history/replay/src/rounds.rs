//! A cursor over the recorded rounds, which decides each again and compares it with its record.

use super::past_world::PastWorld;
use super::sessions::Method;
use super::{PAGE_EVENTS, ReplayError, Source};
use eventstore::{Envelope, LEASES, Round, RoundDigest};
use eventstore_disk::ReadError;
use reconcilers::{Comparison, Config, LOGIC, Reconcilers, Replayed, World};
use std::collections::{BTreeSet, VecDeque};

/// How many events after a round without a digest are searched for its own. A round has about 5,000 proposals at most.
const MAX_LOOK_AHEAD_EVENTS: usize = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Equal,
    /// It has no digest, and its events have the intents and keys of the replayed drafts.
    EqualByEvents,
    Different,
    NotComparable(Reason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// A part of the state that it read is no longer in the history.
    Pruned,
    /// Another version of the controllers decided it, and this one does not reproduce its digest.
    OtherLogic,
    /// The log has no readable configuration for it.
    NoConfiguration,
    /// It has no digest, and not every draft has an event.
    NoDigest,
}

pub struct ReplayedRound {
    /// Of the round's event.
    pub revision: u64,
    pub round: Round,
    pub recorded: Option<RoundDigest>,
    pub verdict: Verdict,
    /// The positions of the decisions that do not match the record.
    pub mismatches: BTreeSet<usize>,
    /// The world and the decisions. None if the round could not be decided again.
    pub replayed: Option<(World, Replayed)>,
}

#[derive(Default)]
pub struct Rounds {
    /// The last revision that was searched for rounds.
    scanned: u64,
    found: VecDeque<Envelope>,
    world: Option<PastWorld>,
    /// With the revision of the configuration that they were built from.
    reconcilers: Option<(u64, Reconcilers)>,
    /// The horizon, if rounds before it were asked for and are gone.
    pub pruned_before: Option<u64>,
}

impl Rounds {
    pub fn starting_at(revision: u64) -> Self {
        Self {
            scanned: revision.saturating_sub(1),
            ..Self::default()
        }
    }

    /// Replays the next round, or returns None if there is none up to revision `to`. It blocks on the disk.
    pub fn next(&mut self, source: Source, to: u64) -> Result<Option<ReplayedRound>, ReplayError> {
        let Some(event) = self.find(source, to)? else {
            return Ok(None);
        };
        let (round, recorded) = event.happened.round().expect("only rounds are kept");
        let mut result = ReplayedRound {
            revision: event.last,
            round: round.clone(),
            recorded: recorded.cloned(),
            verdict: Verdict::NotComparable(Reason::OtherLogic),
            mismatches: BTreeSet::new(),
            replayed: None,
        };
        let is_own_logic = round.logic == LOGIC;
        // Only a digest can prove that another version decided the same.
        if is_own_logic || recorded.is_some() {
            result.verdict = match self.judge(source, &mut result) {
                Err(ReplayError::Read(ReadError::Compacted { .. })) => {
                    Verdict::NotComparable(Reason::Pruned)
                }
                Ok(verdict) if verdict != Verdict::Equal && !is_own_logic => {
                    Verdict::NotComparable(Reason::OtherLogic)
                }
                // The heartbeat monitor reads the revisions of renewals.
                Ok(Verdict::Different) if reads_expired_renewals(source, round) => {
                    Verdict::NotComparable(Reason::Pruned)
                }
                verdict => verdict?,
            };
        }
        Ok(Some(result))
    }

    fn find(&mut self, source: Source, to: u64) -> Result<Option<Envelope>, ReplayError> {
        while self.found.is_empty() && self.scanned < to {
            match source.envelopes(self.scanned + 1, to) {
                Ok(page) => {
                    self.scanned = page.last().map_or(to, |event| event.last);
                    let rounds = page
                        .into_iter()
                        .filter(|event| event.happened.round().is_some());
                    self.found.extend(rounds);
                }
                Err(ReplayError::Read(ReadError::Compacted { horizon, .. })) => {
                    (self.scanned, self.pruned_before) = (horizon - 1, Some(horizon));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(self.found.pop_front())
    }

    /// Searches outside the range for sessions and the level only if their estimate does not give the recorded digest.
    fn judge(
        &mut self,
        source: Source,
        result: &mut ReplayedRound,
    ) -> Result<Verdict, ReplayError> {
        // At the start of history, the search is a single read.
        if result.recorded.is_some() && result.round.world > PAGE_EVENTS as u64 {
            let verdict = self.compare(source, result, Method::Estimate)?;
            let method = self.world.as_ref().map(|past| past.method);
            if verdict == Verdict::Equal || method == Some(Method::Search) {
                return Ok(verdict);
            }
            (result.mismatches, result.replayed) = (BTreeSet::new(), None);
        }
        self.world.take_if(|past| past.method == Method::Estimate);
        self.compare(source, result, Method::Search)
    }

    /// Fills in the decisions and their mismatches. `method` applies if the world must be built.
    fn compare(
        &mut self,
        source: Source,
        result: &mut ReplayedRound,
        method: Method,
    ) -> Result<Verdict, ReplayError> {
        let round = &result.round;
        let mut past = match self.world.take() {
            Some(past) if past.can_reach(source, round.world) => past,
            _ => PastWorld::build(source, round.world, method)?,
        };
        past.fold_to(source, round.world)?;
        let (world, is_complete) = (past.world.clone(), past.is_complete());
        self.world = Some(past);
        let Some(reconcilers) = self.reconcilers_of(&world) else {
            return Ok(Verdict::NotComparable(Reason::NoConfiguration));
        };
        let replayed = reconcilers::replay(reconcilers, &world, round);
        let comparison = match &result.recorded {
            Some(recorded) => replayed.compare_with_digest(recorded),
            None => replayed.compare_with_events(round, &events_of(source, result.revision)?),
        };
        result.replayed = Some((world, replayed));
        Ok(match comparison {
            Comparison::Equal if result.recorded.is_some() => Verdict::Equal,
            Comparison::Equal => Verdict::EqualByEvents,
            Comparison::Inconclusive => Verdict::NotComparable(Reason::NoDigest),
            Comparison::Different(mismatches) => {
                result.mismatches = mismatches;
                // Over an incomplete world, a match is still proof, but a mismatch is not.
                if is_complete {
                    Verdict::Different
                } else {
                    Verdict::NotComparable(Reason::Pruned)
                }
            }
        })
    }

    fn reconcilers_of(&mut self, world: &World) -> Option<&Reconcilers> {
        let stored = world.config()?;
        let revision = stored.revision();
        if self
            .reconcilers
            .as_ref()
            .is_none_or(|(built_from, _)| *built_from != revision)
        {
            self.reconcilers = Some((revision, reconcilers::all(&Config::read(stored)?)));
        }
        self.reconcilers
            .as_ref()
            .map(|(_, reconcilers)| reconcilers)
    }
}

/// The events that a round caused, up to the next round. Those that a webhook delayed may come later.
fn events_of(source: Source, round: u64) -> Result<Vec<Envelope>, ReplayError> {
    let (mut events, mut reached, mut searched) = (Vec::new(), round, 0);
    while searched < MAX_LOOK_AHEAD_EVENTS {
        let page = source.envelopes(reached + 1, u64::MAX)?;
        let Some(last) = page.last() else { break };
        (reached, searched) = (last.last, searched + page.len());
        for event in page {
            if event.happened.round().is_some() {
                return Ok(events);
            }
            if event.cause.round == round {
                events.push(event);
            }
        }
    }
    Ok(events)
}

fn reads_expired_renewals(source: Source, round: &Round) -> bool {
    round.world < source.store.view().retention.renewals_horizon()
        && round.decided.iter().any(|(_, key)| key.resource == LEASES)
}
