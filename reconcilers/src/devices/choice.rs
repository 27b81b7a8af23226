//! The requests of a claim, resolved against their classes and the inventory, as the search takes them.

use std::sync::Arc;

use cel::Budget;
use eventstore::{Key, Text};
use serde::Deserialize;
use serde_json::Value;
use types::json::{items, text};
use types::toleration::Toleration;

use super::claim::{Alternative, Class, Wanted};
use super::device::Device;
use super::inventory::{Inventory, Matches};
use super::{CLASSES, has_all_features};
use crate::world::World;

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
    /// The extended resource that it stands for. On a node that has this resource itself, the request needs no device.
    pub resource: Option<Text>,
    pub(super) matches: Arc<Matches>,
    /// Those that apply to it.
    pub(super) rules: Vec<Rule>,
    tolerations: Vec<Toleration>,
}

/// A constraint of a claim.
#[derive(Clone, Debug)]
pub(super) struct Rule {
    /// Its position in the claim.
    pub number: usize,
    pub attribute: Text,
    /// Whether no two devices may have a value in common. Otherwise all must have one.
    pub is_distinct: bool,
}

/// Whether a name in a constraint or a configuration means the choice of this name.
pub fn refers_to(reference: &str, choice: &str) -> bool {
    reference == choice || choice.split('/').next() == Some(reference)
}

/// The choices for each request of a claim.
pub fn of_claim(
    world: &World,
    inventory: &mut Inventory,
    (claim, wanted): (usize, &Wanted),
    budget: &mut Budget,
) -> Result<Vec<Vec<Choice>>, String> {
    let rules = rules(world, wanted)?;
    let mut choice = |request: &str, rank, asked: &Alternative| {
        let name = format!("{request}/{}", asked.name);
        let name = name.trim_end_matches('/').to_owned();
        let failed = |why: String| format!("request {name}: {why}");
        check_capacity(world, asked).map_err(failed)?;

        let class = &asked.device_class_name;
        let class = world
            .get(&Key::new(CLASSES, "", class.clone()))
            .ok_or_else(|| failed(format!("device class {class} does not exist")))?;
        let class = class
            .decode::<Class>(|json| serde_json::from_slice(json))?
            .spec;
        let selectors = class.selectors.iter().chain(&asked.selectors);
        let expressions = selectors.map(|it| text(&it["cel"]["expression"]).to_owned());
        let matches = inventory
            .matching(expressions.collect(), budget)
            .map_err(failed)?;

        let applies = |rule: &&Rule| {
            let requests = &wanted.constraints[rule.number].requests;
            requests.is_empty() || requests.iter().any(|it| refers_to(it, &name))
        };
        let tolerations = asked.tolerations.iter().flat_map(Toleration::deserialize);
        Ok(Choice {
            claim,
            rank,
            matches,
            tolerations: tolerations.collect(),
            rules: rules.iter().filter(applies).cloned().collect(),
            name,
            asked: asked.clone(),
            class_config: class.config,
            resource: None,
        })
    };

    let requests = wanted.requests.iter().map(|request| {
        let alternatives = request.exactly.iter().chain(&request.first_available);
        alternatives
            .enumerate()
            .map(|(rank, it)| choice(&request.name, rank, it))
            .collect()
    });
    requests.collect()
}

fn rules(world: &World, wanted: &Wanted) -> Result<Vec<Rule>, &'static str> {
    let rules = wanted.constraints.iter().enumerate().map(|(number, it)| {
        let distinct = (it.distinct_attribute.as_ref()).filter(|_| has_all_features(world));
        Some(Rule {
            number,
            attribute: it.match_attribute.as_ref().or(distinct)?.clone(),
            is_distinct: it.match_attribute.is_none(),
        })
    });
    Option::from_iter(rules).ok_or("constraints other than matchAttribute are not supported")
}

fn check_capacity(world: &World, asked: &Alternative) -> Result<(), String> {
    let Some(capacity) = &asked.capacity else {
        return Ok(());
    };
    if !has_all_features(world) {
        return Err("requests for capacity are not supported".to_owned());
    }

    match capacity.requests.iter().find(|(_, it)| it.sign() < 0) {
        Some((name, _)) => Err(format!("its request for the capacity {name} is negative")),
        None => Ok(()),
    }
}

impl Choice {
    pub(super) fn may_have(&self, device: &Device) -> bool {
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
