//! How many pods a budget expects, and how many of them must stay healthy.
//!
//! A whole number in `minAvailable` counts the selected pods. Every other form needs the scale of the pods' controllers.

use crate::controllers::served_kinds::ESTABLISHED;
use crate::world::{CachedObject, World, resource};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use types::json::{or_default, text};

#[derive(Debug, Default)]
pub struct Expected {
    pub pods: i64,
    pub desired_healthy: i64,
    /// Some pods have no controller, and so add nothing to `pods`.
    pub ignores_unmanaged_pods: bool,
}

/// The error is Kubernetes' message.
pub fn of(world: &World, spec: &Value, pods: &[&CachedObject]) -> Result<Expected, String> {
    let (min_available, max_unavailable) = (&spec["minAvailable"], &spec["maxUnavailable"]);
    if let Some(desired_healthy) = min_available.as_i64() {
        return Ok(Expected {
            pods: pods.len() as i64,
            desired_healthy,
            ignores_unmanaged_pods: false,
        });
    }
    if min_available.is_null() && max_unavailable.is_null() {
        return Ok(Expected::default());
    }
    let total = total_scale(world, pods)?;
    Ok(Expected {
        pods: total,
        desired_healthy: match max_unavailable {
            Value::Null => share(min_available, total),
            _ => (total - share(max_unavailable, total)).max(0),
        },
        ignores_unmanaged_pods: pods.iter().any(|pod| pod.meta.controller().is_none()),
    })
}

/// A number, or a percentage of `total` rounded up.
fn share(amount: &Value, total: i64) -> i64 {
    amount.as_i64().unwrap_or_else(|| {
        let percent: u8 = text(amount).trim_end_matches('%').parse().unwrap_or(0);
        (total * i64::from(percent) + 99) / 100
    })
}

fn total_scale(world: &World, pods: &[&CachedObject]) -> Result<i64, String> {
    let (mut scales, mut seen) = (BTreeMap::new(), BTreeSet::new());
    for pod in pods {
        if pod
            .meta
            .controller()
            .is_none_or(|owner| !seen.insert(owner.uid))
        {
            continue;
        }
        let name = pod.object.key.name.as_str();
        let owner = world.controller_of(pod);
        let owner = owner.ok_or_else(|| format!("found no controllers for pod {name:?}"))?;
        // During a rollout the ReplicaSets of a Deployment together have more pods than it wants.
        let deployment = world.controller_of(owner).filter(|above| {
            owner.object.key.resource == resource::REPLICA_SETS
                && above.object.key.resource == resource::DEPLOYMENTS
        });
        let owner = deployment.unwrap_or(owner);
        scales.insert(owner.object.uid(), scale(world, owner)?);
    }
    Ok(scales.values().sum::<i64>().min(i32::MAX.into()))
}

fn scale(world: &World, owner: &CachedObject) -> Result<i64, String> {
    let resource = &*owner.object.key.resource;
    let path = match resource {
        resource::DEPLOYMENTS
        | resource::REPLICA_SETS
        | resource::REPLICATION_CONTROLLERS
        | resource::STATEFUL_SETS => Some(".spec.replicas".to_owned()),
        _ => custom_replicas_path(world, owner),
    };
    let Some(path) = path else {
        let name = match resource.split_once('/') {
            Some((group, plural)) => format!("{plural}.{group}"),
            None => resource.to_owned(),
        };
        return Err(format!("{name} does not implement the scale subresource"));
    };
    let object = owner.object.to_value();
    let replicas = path
        .split('.')
        .skip(1)
        .fold(&object, |at, field| &at[field]);
    let replicas = replicas.as_i64();
    let replicas =
        replicas.ok_or_else(|| format!("the spec replicas field {path:?} does not exist"))?;
    Ok(replicas.clamp(0, i32::MAX.into()))
}

/// `specReplicasPath` of the version that a custom resource is stored in, or else of any version.
fn custom_replicas_path(world: &World, owner: &CachedObject) -> Option<String> {
    #[derive(Deserialize)]
    struct Definition {
        spec: Spec,
    }
    #[derive(Deserialize)]
    struct Spec {
        #[serde(default, deserialize_with = "or_default")]
        versions: Vec<Version>,
    }
    #[derive(Deserialize)]
    struct Version {
        name: String,
        #[serde(default)]
        subresources: Value,
    }
    let definition = world
        .lookup(&ESTABLISHED, &owner.object.key.resource)
        .next()?;
    let definition: Definition = definition
        .decode(|json| serde_json::from_slice(json))
        .ok()?;
    let (_, stored) = owner.meta.api_version.split_once('/')?;
    let mut versions = definition.spec.versions;
    versions.sort_by_key(|version| version.name != stored);
    let path = |version: &Version| {
        let path = version.subresources["scale"]["specReplicasPath"].as_str();
        path.map(str::to_owned)
    };
    versions.iter().find_map(path)
}
