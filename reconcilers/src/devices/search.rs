//! Chooses devices on one node for all unallocated claims of a pod: a depth-first search over requests, their alternatives, and sets of
//! devices. It is bounded by steps and not by time, so that a replay gives the same result.

mod look_ahead;

use std::borrow::Cow;
use std::collections::BTreeMap;

use eventstore::Text;

use super::choice::{Choice, Rule};
use super::extended;
use super::inventory::Inventory;
use super::supply::{Draw, Shortage};
use crate::world::CachedObject;

/// Devices tried for one pod on one node.
const MAX_STEPS: usize = 10_000;
/// The API's limit for one claim.
const MAX_RESULTS: usize = 32;
/// Of one pod. They bound the depth.
pub const MAX_REQUESTS: usize = 64;
const MAX_DEVICES: usize = 256;

const NO_ALLOCATION: &str = "cannot allocate all claims";

pub type Reason = Cow<'static, str>;

#[derive(Clone, Copy)]
pub struct Pick<'a> {
    pub choice: &'a Choice,
    pub device: usize,
}

pub fn on_node<'a>(
    inventory: &'a Inventory,
    requests: &'a [Vec<Choice>],
    node: &CachedObject,
) -> Result<Vec<Pick<'a>>, Reason> {
    let mut search = Search::new(inventory, node);
    if search.satisfy(requests)? {
        return Ok(search.picks);
    }

    Err(match (search.obstacle, search.shortage) {
        (Some(obstacle), _) => obstacle.into(),
        (None, Some(shortage)) => format!("{NO_ALLOCATION} ({shortage})").into(),
        (None, None) => NO_ALLOCATION.into(),
    })
}

/// Whether a selector fails for any device of the cluster.
pub fn has_selector_errors(requests: &[Vec<Choice>]) -> bool {
    requests.iter().flatten().any(|it| it.matches.has_errors)
}

/// Whether the search on this node ends at a device for which a selector fails.
pub fn meets_selector_error(
    inventory: &Inventory,
    requests: &[Vec<Choice>],
    node: &CachedObject,
) -> bool {
    let mut search = Search::new(inventory, node);
    search.satisfy(requests).is_err() && search.met_selector_error
}

struct Search<'a, 'n> {
    inventory: &'a Inventory,
    node: &'n CachedObject,
    reachable: Vec<usize>,
    picks: Vec<Pick<'a>>,
    /// What the picks take, by supply.
    drawn: BTreeMap<usize, i128>,
    steps: usize,
    has_backtracked: bool,
    /// Of a device that would have matched.
    obstacle: Option<&'static str>,
    /// The first that left a request without enough devices.
    shortage: Option<Shortage<'a>>,
    met_selector_error: bool,
}

/// The devices of the node that one choice could have, whatever the picks are.
struct Candidates<'a> {
    free: Vec<usize>,
    /// How many it needs.
    count: usize,
    /// Of the selectors, for the device after the last of `free`.
    error: Option<&'a Text>,
    /// A capacity that a selected device is too small in.
    lacking: Option<Shortage<'a>>,
}

impl<'a, 'n> Search<'a, 'n> {
    fn new(inventory: &'a Inventory, node: &'n CachedObject) -> Self {
        Self {
            inventory,
            node,
            reachable: inventory.reachable(node),
            picks: Vec::new(),
            drawn: BTreeMap::new(),
            steps: 0,
            has_backtracked: false,
            obstacle: None,
            shortage: None,
            met_selector_error: false,
        }
    }

    /// As in Kubernetes, a selector's error counts only for a free device, and only if the devices before it do not suffice.
    fn satisfy(&mut self, requests: &'a [Vec<Choice>]) -> Result<bool, Reason> {
        let Some((choices, rest)) = requests.split_first() else {
            return Ok(true);
        };
        if self.is_served_by_node(choices) {
            return self.satisfy(rest);
        }

        for choice in choices {
            let found = self.candidates(choice);
            if found.count > found.free.len() {
                let shortage = self.shortage.or(found.lacking);
                self.shortage = shortage.or_else(|| self.spent_counter(choice));
            } else if self.exceeds_limits(choice, found.count) {
                self.obstacle = Some("a claim can have 32 devices, and a pod 256 new ones");
            } else if self.pick(choice, &found.free, found.count, rest)? {
                return Ok(true);
            }

            if let Some(why) = found.error {
                self.met_selector_error = true;
                return Err(format!("request {}: CEL runtime error: {why}", choice.name).into());
            }
        }
        Ok(false)
    }

    fn is_served_by_node(&self, choices: &[Choice]) -> bool {
        let resource = choices.first().and_then(|it| it.resource.as_ref());
        resource.is_some_and(|it| extended::is_on_node(it, self.node))
    }

    fn candidates(&mut self, choice: &'a Choice) -> Candidates<'a> {
        let (devices, asked) = (&self.inventory.devices, &choice.asked);
        let wants_all = asked.allocation_mode == "All";
        let (mut free, mut matching) = (Vec::new(), 0);
        let (mut error, mut lacking) = (None, None);
        for number in &self.reachable {
            let device = &devices[*number];
            match &choice.matches.by_device[*number] {
                Ok(true)
                    if (asked.capacity.is_some() || device.is_shared())
                        && let Some(name) = device.lacking_capacity(asked) =>
                {
                    lacking = lacking.or(Some(Shortage::Capacity(name)));
                }
                Ok(true) => {
                    matching += 1;
                    self.obstacle = self.obstacle.or(device.obstacle);
                    free.extend(choice.may_have(device).then_some(*number));
                }
                Err(why) if wants_all || !device.is_taken || asked.admin_access => {
                    error = Some(why);
                    break;
                }
                Ok(false) | Err(_) => {}
            }
        }
        self.steps += self.reachable.len() / MAX_RESULTS;

        if wants_all && error.is_some() {
            free.clear();
        }
        let count = if wants_all { matching } else { asked.count };
        Candidates {
            free,
            count: count.max(1),
            error,
            lacking,
        }
    }

    /// A counter that has too little left for another partition like those that the choice selects and other claims have.
    fn spent_counter(&self, choice: &Choice) -> Option<Shortage<'a>> {
        if self.inventory.supplies.is_empty() {
            return None;
        }

        let selected =
            (self.reachable.iter()).filter(|it| choice.matches.by_device[**it] == Ok(true));
        selected
            .map(|it| &self.inventory.devices[*it])
            .filter(|it| it.is_taken)
            .find_map(|it| self.first_shortage(it.counters.iter().copied()))
    }

    fn exceeds_limits(&self, choice: &Choice, count: usize) -> bool {
        let of_claim = (self.picks.iter()).filter(|it| it.choice.claim == choice.claim);
        count + of_claim.count() > MAX_RESULTS || count + self.picks.len() > MAX_DEVICES
    }

    /// Adds `count` of the `free` devices, and then the other requests.
    fn pick(
        &mut self,
        choice: &'a Choice,
        free: &[usize],
        count: usize,
        rest: &'a [Vec<Choice>],
    ) -> Result<bool, Reason> {
        if count == 0 {
            return self.satisfy(rest);
        }

        let (mut shortage, mut any_fits) = (None, false);
        for position in 0..(free.len() + 1).saturating_sub(count) {
            self.steps += 1;
            if self.steps > MAX_STEPS {
                return Err("the search for devices reached its limit".into());
            }

            let device = free[position];
            let pick = Pick { choice, device };
            if let Some(found) = self.shortage_for(pick) {
                shortage = shortage.or(Some(found));
                continue;
            }
            if !self.suits_picks(pick) {
                continue;
            }
            any_fits = true;
            if self.is_hopeless(choice, &free[position..], count, rest) {
                break;
            }

            self.draw(pick, 1);
            self.picks.push(pick);
            if self.pick(choice, &free[position + 1..], count - 1, rest)? {
                return Ok(true);
            }
            self.picks.pop();
            self.draw(pick, -1);
            self.has_backtracked = true;
        }

        if !any_fits {
            self.shortage = self.shortage.or(shortage);
        }
        Ok(false)
    }

    /// Whether the device is still to be had beside the picks, and the claim's constraints hold with it.
    fn suits_picks(&self, Pick { choice, device }: Pick<'a>) -> bool {
        let may_share = |other: &Choice| {
            self.inventory.devices[device].is_shared()
                || other.claim != choice.claim
                    && (other.asked.admin_access || choice.asked.admin_access)
        };
        let mut picks = self.picks.iter();
        picks.all(|it| it.device != device || may_share(it.choice))
            && (choice.rules.iter()).all(|rule| self.obeys(choice.claim, rule, device))
    }

    fn obeys(&self, claim: usize, rule: &Rule, device: usize) -> bool {
        let attribute = |device: usize| self.inventory.devices[device].attribute(&rule.attribute);
        let Some(own) = attribute(device) else {
            return false;
        };

        let is_bound = |choice: &Choice| {
            choice.claim == claim && choice.rules.iter().any(|it| it.number == rule.number)
        };
        let others = || {
            let picks = self.picks.iter().filter(|it| is_bound(it.choice));
            picks.filter_map(|it| attribute(it.device))
        };
        let mut values = own.values.iter();
        if rule.is_distinct {
            !values.any(|value| others().any(|it| it.has(own, value)))
        } else {
            values.any(|value| others().all(|it| it.has(own, value)))
        }
    }

    /// The counters that a further pick consumes. A shared device consumes its own only with its first share.
    fn counters_for(&self, Pick { choice, device }: Pick<'a>) -> &'a [Draw] {
        let published = &self.inventory.devices[device];
        let has_share = |it: &Pick| it.device == device && !it.choice.asked.admin_access;
        let is_consumed =
            published.is_shared() && (published.is_held() || self.picks.iter().any(has_share));
        if choice.asked.admin_access || is_consumed {
            &[]
        } else {
            &published.counters
        }
    }

    fn draws_for(&self, pick: Pick<'a>) -> impl Iterator<Item = Draw> + use<'a> {
        let share = self.inventory.devices[pick.device].share_draws(&pick.choice.asked);
        self.counters_for(pick).iter().copied().chain(share)
    }

    fn shortage_for(&self, pick: Pick<'a>) -> Option<Shortage<'a>> {
        if self.inventory.supplies.is_empty() {
            return None;
        }
        self.first_shortage(self.draws_for(pick))
    }

    fn first_shortage(&self, mut draws: impl Iterator<Item = Draw>) -> Option<Shortage<'a>> {
        let draw = draws.find(|it| it.amount > self.left(it.supply))?;
        Some(self.inventory.supplies.get(draw.supply).shortage())
    }

    fn left(&self, supply: usize) -> i128 {
        let drawn = self.drawn.get(&supply).copied().unwrap_or(0);
        let left = self.inventory.supplies.get(supply).left;
        left.saturating_sub(drawn)
    }

    /// Takes what a pick needs with the sign 1, and gives it back with -1. The pick itself must not be among `picks`.
    fn draw(&mut self, pick: Pick<'a>, sign: i128) {
        if self.inventory.supplies.is_empty() {
            return;
        }
        for draw in self.draws_for(pick) {
            *self.drawn.entry(draw.supply).or_default() += draw.amount * sign;
        }
    }
}
