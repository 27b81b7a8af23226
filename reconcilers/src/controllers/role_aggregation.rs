//! ClusterRole aggregation: a role with an `aggregationRule` gets the rules of the roles that its selectors match.
//!
//! A selected role that is itself aggregated contributes what it selects, not its stored rules. So nested roles are complete after one
//! decision, and roles that select each other neither loop nor keep a rule alive whose source is gone.

use crate::runtime::change::{unchanged, update};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, Index, World, resource};
use eventstore::{Intent, Key, Time};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{entries, items, or_default};
use types::selector::LabelSelector;

pub const NAME: &str = "clusterrole-aggregation-controller";

/// The roles with an aggregation rule, under the empty key.
const AGGREGATED: Index = Index {
    resource: resource::CLUSTER_ROLES,
    name: "aggregated",
    keys: |cached| {
        Vec::from_iter(
            Role::read(cached)
                .ok()
                .and_then(Role::selectors)
                .map(|_| "".into()),
        )
    },
};

#[derive(Debug)]
pub struct RoleAggregation;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Role {
    #[serde(default, deserialize_with = "or_default")]
    rules: Vec<Value>,
    aggregation_rule: Option<AggregationRule>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AggregationRule {
    #[serde(default, deserialize_with = "or_default")]
    cluster_role_selectors: Vec<LabelSelector>,
}

impl Role {
    fn read(cached: &CachedObject) -> Result<Self, String> {
        cached.decode(|json| serde_json::from_slice(json))
    }

    fn selectors(self) -> Option<Vec<LabelSelector>> {
        Some(self.aggregation_rule?.cluster_role_selectors)
    }
}

impl Reconciler for RoleAggregation {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        let aggregated = |_: &Delta, world: &World| {
            let roles = world.lookup(&AGGREGATED, "");
            roles.map(|role| role.object.key.clone()).collect()
        };
        Triggers::for_resource(resource::CLUSTER_ROLES)
            .only(|cached, _| !(AGGREGATED.keys)(cached).is_empty())
            .watches(resource::CLUSTER_ROLES, aggregated)
    }

    fn indexes(&self) -> Vec<Index> {
        vec![AGGREGATED]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, _: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        match Role::read(cached).map(Role::selectors) {
            Ok(Some(_)) => {}
            Ok(None) => return Decision::nothing(),
            Err(why) => return Decision::wait(Waiting::Unreadable { why }),
        }
        let (rules, mut object) = (collect_rules(world, cached), cached.object.to_value());
        if (rules.iter().map(identity)).eq(items(&object["rules"]).iter().map(identity)) {
            return Decision::nothing();
        }
        object["rules"] = (!rules.is_empty()).then_some(rules).into();
        Decision::propose(Draft {
            intent: Intent::Reconcile {
                what: "aggregate the rules of the selected roles".into(),
            },
            expectations: vec![unchanged(cached)],
            writes: vec![update(cached, object)],
        })
    }
}

/// Depth first, by selector and then by name. Each role is visited once, and each rule is kept once.
fn collect_rules(world: &World, root: &CachedObject) -> Vec<Value> {
    let (mut rules, mut kept, mut visited) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    let mut stack = vec![root];
    while let Some(cached) = stack.pop() {
        if !visited.insert(&cached.object.key.name) {
            continue;
        }
        let Ok(role) = Role::read(cached) else {
            continue;
        };
        let Some(aggregation) = role.aggregation_rule else {
            let own = role.rules.into_iter();
            rules.extend(own.filter(|rule| kept.insert(identity(rule))));
            continue;
        };
        let below = stack.len();
        for selector in aggregation.cluster_role_selectors {
            let roles = world.list(resource::CLUSTER_ROLES, None);
            let selected = roles.filter(|role| selector.matches(&role.meta.labels));
            stack.extend(selected.map(|role| &**role));
        }
        stack[below..].reverse();
    }
    rules
}

/// Equal for rules that differ only in the order of their fields or in empty lists.
fn identity(rule: &Value) -> BTreeSet<String> {
    let fields = entries(rule).filter(|(_, list)| !items(list).is_empty());
    fields
        .map(|(field, list)| format!("{field}{list}"))
        .collect()
}
