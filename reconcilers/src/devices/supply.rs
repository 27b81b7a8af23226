//! What is left of each amount that allocations use up: the counters of pools, and the capacities of shared devices.

use std::collections::BTreeMap;
use std::fmt;

use eventstore::Text;

use crate::world::{CounterSet, DeviceAmounts, DeviceSlice};

/// A counter or a capacity of which too little is left. It names no pool or device, so that nodes have few distinct reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage<'a> {
    Counter(&'a str),
    Capacity(&'a str),
}

#[derive(Clone, Debug)]
pub struct Supply {
    name: Text,
    /// For a counter: a number that only the counters of its set have.
    pub set: Option<usize>,
    /// In billionths. Negative if a driver has lowered the amount below what is allocated.
    pub left: i128,
}

/// An amount that is taken from one supply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Draw {
    pub supply: usize,
    /// In billionths, and never negative.
    pub amount: i128,
}

/// Numbered for one round.
#[derive(Clone, Debug, Default)]
pub struct Supplies(Vec<Supply>);

/// The number of each counter of one pool, by the names of its set and its own.
pub struct PoolCounters<'a>(BTreeMap<&'a str, BTreeMap<&'a str, usize>>);

impl fmt::Display for Shortage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Counter(name) => write!(f, "insufficient counter {name}"),
            Self::Capacity(name) => write!(f, "insufficient capacity {name}"),
        }
    }
}

impl Supply {
    pub fn shortage(&self) -> Shortage<'_> {
        match self.set {
            Some(_) => Shortage::Counter(&self.name),
            None => Shortage::Capacity(&self.name),
        }
    }
}

impl Supplies {
    pub fn get(&self, number: usize) -> &Supply {
        &self.0[number]
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// None if the pool has two sets of one name.
    pub fn add_counters<'a>(&mut self, slices: &[&'a DeviceSlice]) -> Option<PoolCounters<'a>> {
        let mut sets = BTreeMap::new();
        for set in slices.iter().flat_map(|it| &it.shared_counters) {
            let first = self.0.len();
            self.0.extend(set.counters.iter().map(|(name, it)| Supply {
                name: name.clone(),
                set: Some(first),
                left: it.value.nanos(),
            }));

            let numbers = set.counters.keys().map(|it| it.as_str()).zip(first..);
            if sets.insert(set.name.as_str(), numbers.collect()).is_some() {
                return None;
            }
        }
        Some(PoolCounters(sets))
    }

    /// Returns the number of the first capacity. The others follow in the order of their names.
    pub fn add_capacities(&mut self, device: &DeviceAmounts) -> usize {
        let first = self.0.len();
        self.0
            .extend(device.capacity.iter().map(|(name, it)| Supply {
                name: name.clone(),
                set: None,
                left: it.value.nanos(),
            }));
        first
    }

    /// Takes the amounts with the sign 1, and gives them back with -1.
    pub fn draw(&mut self, draws: &[Draw], sign: i8) {
        for draw in draws {
            let left = &mut self.0[draw.supply].left;
            *left = left.saturating_sub(draw.amount * i128::from(sign));
        }
    }
}

impl PoolCounters<'_> {
    /// None if the pool lacks one of the counters, or an amount is negative.
    pub fn draws(&self, consumed: &[CounterSet]) -> Option<Vec<Draw>> {
        let mut draws = Vec::new();
        for set in consumed {
            let numbers = self.0.get(set.name.as_str())?;
            for (name, counter) in &set.counters {
                draws.push(Draw {
                    supply: *numbers.get(name.as_str())?,
                    amount: Some(counter.value.nanos()).filter(|it| *it >= 0)?,
                });
            }
        }
        Some(draws)
    }
}
