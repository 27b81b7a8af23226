//! Chooses the pods that make room for a critical pod. Pure.
//!
//! As with the kubelet, Guaranteed pods go only if all others are not enough, and Burstable ones only if the BestEffort ones are not.
//! Within a class, the pod that covers most of what is missing goes first, and of equals the smaller.

use std::sync::Arc;

use types::pod::{Pod, QosClass};
use types::resources::Resources;

use super::fit::Shortage;
use super::{Rejection, demand, is_critical};

pub(super) fn victims<'a>(
    preemptor: &Pod,
    admitted: impl Iterator<Item = &'a Arc<Pod>>,
    shortages: &[Shortage],
) -> Result<Vec<Arc<Pod>>, Rejection> {
    let missing = shortages.iter();
    let missing = missing.map(|shortage| (shortage.resource.as_str().into(), shortage.missing()));
    let missing = Resources(missing.collect());
    let is_preemptable =
        |pod: &&Arc<Pod>| !is_critical(pod) || pod.spec.priority < preemptor.spec.priority;
    let mut spared: Vec<Arc<Pod>> = admitted.filter(is_preemptable).cloned().collect();
    let unmet = still_missing(&missing, &spared);
    if !unmet.0.is_empty() {
        let listed = unmet.0.iter();
        let listed = listed.map(|(name, amount)| format!("(res: {name}, q: {amount}), "));
        let message = format!(
            "Unexpected error while attempting to recover from admission failure: preemption: error finding a set of pods to \
             preempt: no set of running pods found to reclaim resources: [{}]",
            Vec::from_iter(listed).concat()
        );
        return Err(Rejection::new("UnexpectedAdmissionError", message));
    }
    let mut victims = Vec::new();
    for class in [
        QosClass::Guaranteed,
        QosClass::Burstable,
        QosClass::BestEffort,
    ] {
        let (mut candidates, lower): (Vec<_>, Vec<_>) =
            (spared.into_iter()).partition(|pod| pod.spec.qos_class() == class);
        spared = lower;
        let mut needed = still_missing(&still_missing(&missing, &spared), &victims);
        while !needed.0.is_empty()
            && let Some(index) = best(&candidates, &needed)
        {
            let victim = candidates.swap_remove(index);
            needed = still_missing(&needed, std::slice::from_ref(&victim));
            victims.push(victim);
        }
    }
    Ok(victims)
}

fn still_missing(missing: &Resources, gone: &[Arc<Pod>]) -> Resources {
    let mut left = missing.clone();
    gone.iter().for_each(|pod| left.subtract(&demand(pod)));
    left.0.retain(|_, amount| *amount > 0);
    left
}

fn best(candidates: &[Arc<Pod>], needed: &Resources) -> Option<usize> {
    let ranks = candidates.iter().map(|pod| {
        let freed = demand(pod);
        let shares = needed.0.iter().map(|(name, amount)| {
            amount.saturating_sub(freed.get(name)).max(0) as f64 / *amount as f64
        });
        let distance: f64 = shares.map(|share| share * share).sum();
        (distance, (freed.get("memory"), freed.get("cpu")))
    });
    let ranks = ranks.enumerate();
    let best = ranks.min_by(|(_, a), (_, b)| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
    best.map(|(index, _)| index)
}
