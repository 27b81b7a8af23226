//! Binding conditions (KEP-5007): a pod is bound only once the driver has reported them for its devices.
//!
//! The wait is stored in the claim, as its allocation with a timestamp, so it needs no memory and survives a change of leader.

use eventstore::{Text, Time};

use super::claim::{Allocated, Allocation, Claim, DeviceCondition, DeviceStatus};
use super::{claim_keys, has_all_features};
use crate::runtime::{Waiting, truncated};
use crate::world::{CachedObject, World};

/// Kubernetes' default for `bindingTimeout`.
const TIMEOUT_MS: i64 = 10 * 60 * 1_000;

/// The first device of an allocation whose binding conditions do not all hold.
pub struct Unmet {
    device: Text,
    conditions: Vec<String>,
}

impl Unmet {
    pub fn of(allocation: &Allocation, reports: &[DeviceStatus]) -> Option<Self> {
        allocation.devices.results.iter().find_map(|result| {
            let conditions = result.binding_conditions.iter();
            let unmet = conditions.filter(|it| reported(result, reports, it).is_none());
            let conditions = Vec::from_iter(unmet.map(ToString::to_string));
            (!conditions.is_empty()).then(|| Self {
                device: result.id(),
                conditions,
            })
        })
    }

    pub fn waiting(self, node: &str) -> Waiting {
        Waiting::DeviceBinding {
            node: node.to_owned(),
            device: self.device.to_string(),
            conditions: self.conditions,
        }
    }
}

/// The driver's report that a condition of the device is true.
fn reported<'a>(
    result: &Allocated,
    reports: &'a [DeviceStatus],
    name: &str,
) -> Option<&'a DeviceCondition> {
    let report = reports.iter().find(|it| it.is_about(result))?;
    let mut conditions = report.conditions.iter();
    conditions.find(|it| it.name == name && it.status == "True")
}

/// When a pod stops waiting for an allocation that was made now.
pub fn deadline_from(now: Time) -> Time {
    now.plus_ms(TIMEOUT_MS)
}

/// When pods stop waiting for the claim's devices. None if its allocation has no timestamp.
pub fn deadline(world: &World, cached: &CachedObject, claim: &Claim, now: Time) -> Option<Time> {
    let allocation = claim.status.allocation.as_ref()?;
    let allocated = Time::parse(allocation.allocation_timestamp.as_ref()?)?;
    Some(deadline_from(world.rebase(allocated, cached, now)))
}

/// Why no pod can be bound with the claim's allocation. It continues a sentence about the claim.
pub fn failure(world: &World, cached: &CachedObject, claim: &Claim, now: Time) -> Option<String> {
    let allocation = (claim.status.allocation.as_ref()).filter(|_| has_all_features(world))?;
    let reports = &claim.status.devices;
    for result in claim.results() {
        let mut names = result.binding_failure_conditions.iter();
        if let Some(failed) = names.find_map(|it| reported(result, reports, it)) {
            let (device, name, message) = (result.id(), &failed.name, &failed.message);
            let why = format!("failed to bind the device {device}: {name}: {message}");
            return Some(truncated(why.trim_end_matches([':', ' ']).to_owned()));
        }
    }

    let Unmet { device, conditions } = Unmet::of(allocation, reports)?;
    (deadline(world, cached, claim, now)? <= now).then(|| {
        let conditions = conditions.join(", ");
        format!("timed out waiting for the binding conditions of the device {device}: {conditions}")
    })
}

/// The claims that are reserved for the pod.
fn reserved_claims<'a>(world: &'a World, pod: &'a CachedObject) -> impl Iterator<Item = Claim> {
    let keys = claim_keys(pod).filter(|_| has_all_features(world));
    keys.filter_map(|key| Claim::read(world.get(&key)?).ok())
        .filter(|it| it.is_reserved_for(pod))
}

/// Whether the pod has been given a device with binding conditions, which may hold by now.
pub fn has_conditions(world: &World, pod: &CachedObject) -> bool {
    reserved_claims(world, pod).any(|claim| {
        let mut results = claim.results().iter();
        results.any(|it| !it.binding_conditions.is_empty())
    })
}

/// The binding conditions that a nominated pod waits for.
pub fn awaited_conditions(world: &World, pod: &CachedObject) -> Option<Waiting> {
    let node = pod.pod()?.nominated.as_ref()?;
    let unmet = reserved_claims(world, pod)
        .find_map(|it| Unmet::of(it.status.allocation.as_ref()?, &it.status.devices));
    Some(unmet?.waiting(node))
}
