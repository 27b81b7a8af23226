//! Keeps each bound claim's condition `Unused` up to date. It writes only when the claim gets its first pod or loses its last.

use crate::runtime::change::{unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::storage::{UNUSED, is_use_recorded, record_use};
use crate::world::{CachedObject, Delta, Index, PODS_BY_CLAIM, World, resource};
use eventstore::{Intent, Key, Time};
use types::conditions;

/// After an upgrade or an import, every claim lacks the condition. So many get it at once, and as many in each further second.
const FIRST_CONDITIONS_PER_SECOND: i64 = 100;

#[derive(Debug)]
pub struct VolumeClaimUsage;

/// How many claims of this round were found without the condition.
struct WithoutCondition(i64);

impl Reconciler for VolumeClaimUsage {
    fn name(&self) -> &'static str {
        "pvc-usage-controller"
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::PERSISTENT_VOLUME_CLAIMS)
            .only(|_, world| is_use_recorded(world))
            .watches(resource::PODS, claims_with_changed_use)
            .when(|_, world| is_use_recorded(world))
    }

    fn indexes(&self) -> Vec<Index> {
        vec![PODS_BY_CLAIM]
    }

    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision {
        let Some(claim) = world.get(key) else {
            return Decision::nothing();
        };
        let mut object = claim.object.to_value();
        let is_first = conditions::find(&object["status"], UNUSED).is_none();
        if !record_use(world, claim, &mut object["status"], now) {
            return Decision::nothing();
        }

        if is_first {
            let earlier = round.get_or_insert_with(|| WithoutCondition(0));
            let delay_s = earlier.0 / FIRST_CONDITIONS_PER_SECOND;
            earlier.0 += 1;
            if delay_s > 0 {
                return Decision::nothing().requeue(now.plus_ms(delay_s * 1_000));
            }
        }

        Decision::propose(Draft {
            intent: Intent::Status,
            expectations: vec![unchanged(claim)],
            writes: vec![update_status(claim, object)],
        })
    }
}

/// The claims of a pod that was created, has finished or is gone. Its other changes wake nothing.
fn claims_with_changed_use(delta: &Delta, _: &World) -> Vec<Key> {
    let user = |cached: &CachedObject| {
        let pod = cached.pod()?;
        (!pod.finished()).then(|| cached.object.uid())
    };
    if delta.before.as_deref().and_then(user) == delta.after.as_deref().and_then(user) {
        return Vec::new();
    }

    let pods = delta.versions().filter_map(|cached| cached.pod());
    let claims = pods.flat_map(|pod| &pod.claims);
    claims.map(|claim| claim.key(&delta.key)).collect()
}
