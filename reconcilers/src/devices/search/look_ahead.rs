//! Cuts the branches of a search that cannot succeed. A node's partitions are many and alike, so without this a request for one more
//! than fits would try all their combinations. Every test here is a necessary condition, so no allocation is lost.

use std::collections::BTreeSet;

use super::{Pick, Search};
use crate::devices::choice::Choice;
use crate::devices::supply::{Draw, Shortage};

/// Checking this many devices counts as one step.
const DEVICES_PER_STEP: usize = 8;

impl<'a> Search<'a, '_> {
    /// Whether the picks leave too few devices: fewer than `count` of `free`, or too few for a later request.
    ///
    /// A search that has not gone back yet pays nothing for this. Neither does one for whole devices, which so takes the same steps as
    /// in the rounds that earlier releases recorded.
    pub(super) fn is_hopeless(
        &mut self,
        choice: &'a Choice,
        free: &[usize],
        count: usize,
        rest: &'a [Vec<Choice>],
    ) -> bool {
        let has_distinct = || choice.rules.iter().any(|it| it.is_distinct);
        if !self.has_backtracked || (self.inventory.supplies.is_empty() && !has_distinct()) {
            return false;
        }
        !self.may_get(choice, free, count) || !rest.iter().all(|it| self.may_satisfy(it))
    }

    /// A selector's error is left for the search to find.
    fn may_satisfy(&mut self, choices: &'a [Choice]) -> bool {
        self.is_served_by_node(choices)
            || choices.iter().any(|choice| {
                let found = self.candidates(choice);
                found.error.is_some() || self.may_get(choice, &found.free, found.count)
            })
    }

    fn may_get(&mut self, choice: &'a Choice, free: &[usize], count: usize) -> bool {
        self.steps += 1 + free.len() / DEVICES_PER_STEP;
        let (mut fitting, mut shortage) = (Vec::new(), None);
        for device in free.iter().copied() {
            let pick = Pick { choice, device };
            match self.shortage_for(pick) {
                Some(found) => shortage = shortage.or(Some(found)),
                None if self.suits_picks(pick) => fitting.push(pick),
                None => {}
            }
        }

        let (excess, tightest) = self.excess(&fitting);
        if fitting.len() - excess < count {
            self.shortage = self.shortage.or(tightest).or(shortage);
            return false;
        }
        self.has_distinct_values(choice, &fitting, count)
    }

    /// At least how many of these picks the counters rule out, although each fits alone, and a counter that does so.
    ///
    /// Each device is counted in one of its counter sets. A set loses as many devices as its tightest counter cannot serve.
    fn excess(&self, picks: &[Pick<'a>]) -> (usize, Option<Shortage<'a>>) {
        let supplies = &self.inventory.supplies;
        let set_of = |draw: &Draw| supplies.get(draw.supply).set;
        let mut draws = Vec::new();
        for pick in picks {
            let counters = self.counters_for(*pick);
            let set = counters.first().and_then(set_of);
            draws.extend(counters.iter().copied().filter(|it| set_of(it) == set));
        }
        draws.sort_unstable();

        let (mut excess, mut tightest) = (0, None);
        for of_set in draws.chunk_by(|one, next| set_of(one) == set_of(next)) {
            let counters = of_set.chunk_by(|one, next| one.supply == next.supply);
            let worst = counters.map(|it| (self.unserved(it), it[0].supply)).max();
            if let Some((unserved @ 1.., supply)) = worst {
                excess += unserved;
                tightest = tightest.or(Some(supplies.get(supply).shortage()));
            }
        }
        (excess, tightest)
    }

    /// How many of one counter's draws, which are sorted, it cannot serve even if the smallest come first.
    fn unserved(&self, draws: &[Draw]) -> usize {
        let mut left = self.left(draws[0].supply);
        let served = draws.iter().take_while(|it| {
            left = left.saturating_sub(it.amount);
            left >= 0
        });
        draws.len() - served.count()
    }

    /// Devices without a common value differ in their first ones.
    fn has_distinct_values(&self, choice: &Choice, picks: &[Pick<'a>], count: usize) -> bool {
        let mut rules = choice.rules.iter().filter(|it| it.is_distinct);
        rules.all(|rule| {
            let firsts = picks.iter().filter_map(|it| {
                let attribute = self.inventory.devices[it.device].attribute(&rule.attribute)?;
                Some((attribute.kind, attribute.values.first()?.to_string()))
            });
            BTreeSet::from_iter(firsts).len() >= count
        })
    }
}
