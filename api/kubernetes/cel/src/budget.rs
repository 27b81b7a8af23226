//! The runtime cost limits. Work is charged before it is done and memory before it is allocated, so the limits bound both.
//!
//! Limits are in Kubernetes' units, and charges in ticks, which are tenths of a unit. Unlike in Kubernetes nothing is free:
//! a constant costs a tick, and a function pays for the size of its result.

use super::error::{Error, failed};
use super::pattern::Pattern;
use regex::Regex;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The cost limit of one evaluation.
pub const MAX_EXPRESSION_COST: u64 = 1_000_000;
/// The cost limit of all evaluations for one object.
pub const MAX_OBJECT_COST: u64 = 10_000_000;

/// Ticks in a unit of cost, which is the price of a variable, a field or a call. A byte of a string costs one tick.
pub(super) const UNIT: usize = 10;
/// Ticks for an element of a new list.
pub(super) const ELEMENT: usize = 5;
/// Ticks for an entry of a new map.
pub(super) const ENTRY: usize = 40;

/// A regular expression is compiled within the first of these sizes (bytes) that holds it, and pays for each attempt (units).
const REGEX_SIZES: [(usize, usize); 3] = [(16 << 10, 500), (256 << 10, 8_000), (16 << 20, 400_000)];
const REGEX_SEARCH_CACHE_BYTES: usize = 256 << 10;
const MAX_CACHED_REGEX_BYTES: usize = 24 << 20;

/// What the evaluations for one object share: their remaining cost, and their compiled regular expressions.
pub struct Budget {
    object_ticks: u64,
    expression_ticks: u64,
    regexes: BTreeMap<String, Rc<Matcher>>,
    regex_bytes: usize,
}

pub(super) struct Matcher {
    pub regex: Regex,
    pub ticks_per_byte: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(MAX_OBJECT_COST)
    }
}

impl Budget {
    pub fn new(cost: u64) -> Self {
        Self {
            object_ticks: cost.saturating_mul(UNIT as u64),
            expression_ticks: MAX_EXPRESSION_COST * UNIT as u64,
            regexes: BTreeMap::new(),
            regex_bytes: 0,
        }
    }

    pub(super) fn begin_expression(&mut self) {
        self.expression_ticks = MAX_EXPRESSION_COST * UNIT as u64;
    }

    /// Runs an expression that another one needs, under a limit of its own.
    pub(super) fn nested<T>(&mut self, run: impl FnOnce(&mut Self) -> T) -> T {
        let outer = self.expression_ticks;
        self.begin_expression();
        let result = run(self);
        self.expression_ticks = outer;
        result
    }

    pub(super) fn charge(&mut self, ticks: usize) -> Result<(), Error> {
        let left = self.expression_ticks.checked_sub(ticks as u64);
        self.expression_ticks = left.ok_or(Error::ExpressionCost)?;
        self.charge_object(ticks)
    }

    pub(super) fn charge_each(&mut self, count: usize, ticks: usize) -> Result<(), Error> {
        self.charge(count.saturating_mul(ticks))
    }

    /// For comparing or counting bytes, which is much quicker than building a string of them.
    pub(super) fn charge_scan(&mut self, bytes: usize) -> Result<(), Error> {
        self.charge(bytes / 32)
    }

    /// For work between evaluations.
    pub(super) fn charge_object(&mut self, ticks: usize) -> Result<(), Error> {
        let left = self.object_ticks.checked_sub(ticks as u64);
        self.object_ticks = left.ok_or(Error::BudgetSpent)?;
        Ok(())
    }

    pub(super) fn matcher(&mut self, pattern: &str) -> Result<Rc<Matcher>, Error> {
        self.charge_scan(pattern.len())?;
        if let Some(matcher) = self.regexes.get(pattern) {
            return Ok(matcher.clone());
        }
        self.charge_each(pattern.len(), UNIT)?;
        let measured = Pattern::new(pattern).map_err(failed)?;
        for (bytes, cost) in REGEX_SIZES {
            self.charge_each(cost.saturating_add(measured.parse_cost()), UNIT)?;
            let built = measured.build(bytes, REGEX_SEARCH_CACHE_BYTES);
            let Some(regex) = built.map_err(failed)? else {
                continue;
            };
            let held = bytes + REGEX_SEARCH_CACHE_BYTES;
            if self.regex_bytes + held > MAX_CACHED_REGEX_BYTES {
                self.regexes.clear();
                self.regex_bytes = 0;
            }
            self.regex_bytes += held;
            // Kubernetes counts only the pattern's length, which hides the states of `a{1000}`.
            let ticks_per_byte = (pattern.len() / 4 + 1).max(measured.states / 8);
            let matcher = Rc::new(Matcher {
                regex,
                ticks_per_byte,
            });
            self.regexes.insert(pattern.to_owned(), matcher.clone());
            return Ok(matcher);
        }
        Err(failed("error parsing regexp: expression too large"))
    }
}
