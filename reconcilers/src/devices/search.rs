//! Chooses devices on one node for all unallocated claims of a pod: a depth-first search over requests, their alternatives, and sets of
//! devices. It is bounded by steps and not by time, so that a replay gives the same result.

use std::borrow::Cow;

use cel::Budget;
use eventstore::{Key, Text};
use serde::Deserialize;
use serde_json::Value;
use types::json::{items, text};
use types::toleration::Toleration;

use super::CLASSES;
use super::claim::{Alternative, Class, Wanted};
use super::inventory::{Device, Inventory, Matches};
use crate::world::{CachedObject, World};

/// Devices tried for one pod on one node.
const MAX_STEPS: usize = 10_000;
/// The API's limit for one claim.
const MAX_RESULTS: usize = 32;
/// Of one pod. They bound the depth.
pub const MAX_REQUESTS: usize = 64;
const MAX_DEVICES: usize = 256;

pub type Reason = Cow<'static, str>;

/// One way to satisfy a request.
#[derive(Clone, Debug)]
pub struct Choice {
    /// The number of its claim among the pod's.
    pub claim: usize,
    /// Its position in `firstAvailable`.
    pub rank: usize,
    /// `REQUEST` or `REQUEST/SUBREQUEST`.
    pub name: String,
    pub asked: Alternative,
    pub class_config: Vec<Value>,
    matches: Matches,
    tolerations: Vec<Toleration>,
    /// The number of each constraint that applies, with its attribute.
    constraints: Vec<(usize, Text)>,
}

#[derive(Clone, Copy)]
pub struct Pick<'a> {
    pub choice: &'a Choice,
    pub device: usize,
}

/// Whether a name in a constraint or a configuration means the choice of this name.
pub fn refers_to(reference: &str, choice: &str) -> bool {
    reference == choice || choice.split('/').next() == Some(reference)
}

/// The choices for each request of a claim.
pub fn choices(
    world: &World,
    inventory: &mut Inventory,
    (claim, wanted): (usize, &Wanted),
    budget: &mut Budget,
) -> Result<Vec<Vec<Choice>>, String> {
    let attributes = Option::<Vec<_>>::from_iter(
        wanted
            .constraints
            .iter()
            .map(|it| it.match_attribute.clone()),
    );
    let attributes = attributes.ok_or("constraints other than matchAttribute are not supported")?;
    let mut choice = |request: &str, rank, asked: &Alternative| {
        let (name, class) = (
            format!("{request}/{}", asked.name)
                .trim_end_matches('/')
                .to_owned(),
            &asked.device_class_name,
        );
        if !asked.capacity.is_null() {
            return Err(format!(
                "request {name}: requests for capacity are not supported"
            ));
        }
        let class = world
            .get(&Key::new(CLASSES, "", class.clone()))
            .ok_or_else(|| format!("request {name}: device class {class} does not exist"))?;
        let class = class
            .decode::<Class>(|json| serde_json::from_slice(json))?
            .spec;
        let expressions = class
            .selectors
            .iter()
            .chain(&asked.selectors)
            .map(|it| text(&it["cel"]["expression"]).to_owned());
        let applies = |requests: &[Text]| {
            requests.is_empty() || requests.iter().any(|it| refers_to(it, &name))
        };
        Ok(Choice {
            claim,
            rank,
            matches: inventory
                .matching(expressions.collect(), budget)
                .map_err(|why| format!("request {name}: {why}"))?,
            tolerations: asked
                .tolerations
                .iter()
                .flat_map(Toleration::deserialize)
                .collect(),
            constraints: attributes
                .iter()
                .cloned()
                .enumerate()
                .filter(|(number, _)| applies(&wanted.constraints[*number].requests))
                .collect(),
            name,
            asked: asked.clone(),
            class_config: class.config,
        })
    };
    wanted
        .requests
        .iter()
        .map(|request| {
            request
                .exactly
                .iter()
                .chain(&request.first_available)
                .enumerate()
                .map(|(rank, it)| choice(&request.name, rank, it))
                .collect()
        })
        .collect()
}

pub fn on_node<'a>(
    inventory: &'a Inventory,
    requests: &'a [Vec<Choice>],
    node: &CachedObject,
) -> Result<Vec<Pick<'a>>, Reason> {
    let mut search = Search::new(inventory, node);
    if search.satisfy(requests)? {
        Ok(search.picks)
    } else {
        Err(search
            .obstacle
            .unwrap_or("cannot allocate all claims")
            .into())
    }
}

/// Whether a selector fails for any device of the cluster.
pub fn has_selector_errors(requests: &[Vec<Choice>]) -> bool {
    requests
        .iter()
        .flatten()
        .any(|it| it.matches.iter().any(Result::is_err))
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

struct Search<'a> {
    devices: &'a [Device],
    reachable: Vec<usize>,
    picks: Vec<Pick<'a>>,
    steps: usize,
    /// Of a device that would have matched.
    obstacle: Option<&'static str>,
    met_selector_error: bool,
}

impl<'a> Search<'a> {
    fn new(inventory: &'a Inventory, node: &CachedObject) -> Self {
        Self {
            devices: &inventory.devices,
            reachable: inventory.reachable(node),
            picks: Vec::new(),
            steps: 0,
            obstacle: None,
            met_selector_error: false,
        }
    }

    /// As in Kubernetes, a selector's error counts only for a free device, and only if the devices before it do not suffice.
    fn satisfy(&mut self, requests: &'a [Vec<Choice>]) -> Result<bool, Reason> {
        let Some((choices, rest)) = requests.split_first() else {
            return Ok(true);
        };
        for choice in choices {
            let wants_all = choice.asked.allocation_mode == "All";
            let (mut free, mut matching, mut error) = (Vec::new(), 0, None);
            for number in &self.reachable {
                let device = &self.devices[*number];
                match &choice.matches[*number] {
                    Ok(true) => {
                        matching += 1;
                        self.obstacle = self.obstacle.or(device.obstacle);
                        free.extend(choice.may_have(device).then_some(*number));
                    }
                    Err(why) if wants_all || !device.is_taken || choice.asked.admin_access => {
                        error = Some(why);
                        break;
                    }
                    Ok(false) | Err(_) => {}
                }
            }
            if wants_all && error.is_some() {
                free.clear();
            }
            self.steps += self.reachable.len() / MAX_RESULTS;
            let count = if wants_all {
                matching
            } else {
                choice.asked.count
            }
            .max(1);
            if count <= free.len()
                && (count
                    + self
                        .picks
                        .iter()
                        .filter(|it| it.choice.claim == choice.claim)
                        .count()
                    > MAX_RESULTS
                    || count + self.picks.len() > MAX_DEVICES)
            {
                self.obstacle = Some("a claim can have 32 devices, and a pod 256 new ones");
            } else if self.pick(choice, &free, count, rest)? {
                return Ok(true);
            }
            if let Some(why) = error {
                self.met_selector_error = true;
                return Err(format!("request {}: CEL runtime error: {why}", choice.name).into());
            }
        }
        Ok(false)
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
        for (position, device) in free
            .iter()
            .copied()
            .enumerate()
            .take((free.len() + 1).saturating_sub(count))
        {
            self.steps += 1;
            if self.steps > MAX_STEPS {
                return Err("the search for devices reached its limit".into());
            }
            if self.fits(choice, device) {
                self.picks.push(Pick { choice, device });
                if self.pick(choice, &free[position + 1..], count - 1, rest)? {
                    return Ok(true);
                }
                self.picks.pop();
            }
        }
        Ok(false)
    }

    fn fits(&self, choice: &Choice, device: usize) -> bool {
        let may_share = |other: &Choice| {
            other.claim != choice.claim && (other.asked.admin_access || choice.asked.admin_access)
        };
        self.picks
            .iter()
            .all(|it| it.device != device || may_share(it.choice))
            && choice.constraints.iter().all(|constraint| {
                let value = |device: usize| self.devices[device].attribute(&constraint.1);
                let first = self.picks.iter().find(|it| {
                    it.choice.claim == choice.claim && it.choice.constraints.contains(constraint)
                });
                value(device).is_some() && first.is_none_or(|it| value(it.device) == value(device))
            })
    }
}

impl Choice {
    fn may_have(&self, device: &Device) -> bool {
        let is_tolerated = |taint: &Value| {
            let [key, value, effect] = ["key", "value", "effect"].map(|it| text(&taint[it]));
            !matches!(effect, "NoSchedule" | "NoExecute")
                || self
                    .tolerations
                    .iter()
                    .any(|it| it.tolerates(key, value, effect))
        };
        device.obstacle.is_none()
            && (!device.is_taken || self.asked.admin_access)
            && (!device.has_taints || items(&device.json["taints"]).iter().all(is_tolerated))
    }
}
