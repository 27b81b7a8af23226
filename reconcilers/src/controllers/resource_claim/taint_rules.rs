//! Keeps the condition EvictionInProgress of each DeviceTaintRule. With the effect None, it says once how many pods NoExecute would evict.

use std::collections::BTreeSet;

use eventstore::{Intent, Key, Time};
use serde_json::json;
use types::conditions::{self, Condition};
use types::json::text;

use super::taints::{NO_EXECUTE, running_pods, selected_claims, tolerated_s};
use crate::devices::claim::Claim;
use crate::devices::taint_rule::{RULES, TaintRule};
use crate::devices::{self, CLAIMS, HOLDERS, USERS};
use crate::runtime::change::{unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::{Delta, Index, World, resource};

const CONDITION: &str = "EvictionInProgress";

#[derive(Debug)]
pub struct TaintRules;

impl Reconciler for TaintRules {
    fn name(&self) -> &'static str {
        "device-taint-rule-controller"
    }

    fn triggers(&self) -> Triggers {
        let all = |_: &Delta, world: &World| {
            world
                .list(RULES, None)
                .map(|it| it.object.key.clone())
                .collect()
        };
        Triggers::for_resource(RULES)
            .watches(CLAIMS, all)
            .watches(resource::PODS, all)
            .when(|delta, _| {
                delta
                    .versions()
                    .any(|it| devices::claim_keys(it).next().is_some())
            })
    }

    fn indexes(&self) -> Vec<Index> {
        vec![HOLDERS, USERS]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        let (rule, mut object, generation) = (
            TaintRule::read(cached),
            cached.object.to_value(),
            cached.meta.generation,
        );
        let is_current = conditions::find(&object["status"], CONDITION)
            .is_some_and(|it| it["observedGeneration"] == generation);
        let (status, reason, message) = match text(&rule.taint["effect"]) {
            NO_EXECUTE => match count_victims(world, &rule) {
                0 => ("False", "Completed", "no pod is left to evict".to_owned()),
                left => (
                    "True",
                    "PodsPendingEviction",
                    format!("pods left to evict: {left}"),
                ),
            },
            _ if is_current => return Decision::nothing(),
            "None" => (
                "False",
                "NoEffect",
                format!(
                    "pods that NoExecute would have evicted at {now}: {}",
                    count_victims(world, &rule)
                ),
            ),
            _ => (
                "False",
                "OtherEffect",
                "only NoExecute evicts pods".to_owned(),
            ),
        };
        if !conditions::set(
            &mut object["status"],
            &Condition::new(CONDITION, status, reason, message),
            &json!({"observedGeneration": generation}),
            now,
        ) {
            return Decision::nothing();
        }
        Decision::propose(Draft {
            intent: Intent::Status,
            expectations: vec![unchanged(cached)],
            writes: vec![update_status(cached, object)],
        })
    }
}

fn count_victims(world: &World, rule: &TaintRule) -> usize {
    let mut pods = BTreeSet::new();
    for cached in selected_claims(world, rule) {
        let claim = Claim::read(cached).unwrap_or_default();
        if claim.results().iter().any(|it| {
            rule.selects(&it.driver, &it.pool, &it.device) && tolerated_s(it, &rule.taint).is_some()
        }) {
            pods.extend(running_pods(world, &cached.object.key, &claim).map(|it| &it.object.key));
        }
    }
    pods.len()
}
