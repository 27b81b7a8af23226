//! Creates the PersistentVolume of a claim that the volume controller has handed to the built-in provisioner, on the node that the
//! scheduler selected. It also tells a bound claim when its directory is not there.

use super::{wait, warn};
use crate::runtime::change::{absent, create, unchanged, update};
use crate::runtime::events::record_event;
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::storage::annotation::{
    BIND_COMPLETED, CLASS, PROVISIONED_BY, SELECTED_NODE, STORAGE_PROVISIONER,
};
use crate::world::{CachedObject, Delta, Index, World, resource};
use eventstore::{Intent, Key, Text, Time};
use serde_json::{Value, json};
use types::events::{EventSpec, Severity};
use types::json::{ensure_map, entries, items, text};
use types::local_volume::{
    self, FINALIZER, KEEP_ANNOTATION, KEEP_PARAMETER, LocalVolume, NAME_PREFIX, PROVISIONER, State,
};

const HOSTNAME: &str = "kubernetes.io/hostname";

/// The unbound claims of this provisioner, all under the empty key, and each under its selected node.
const UNBOUND: Index = Index {
    resource: resource::PERSISTENT_VOLUME_CLAIMS,
    name: "local-unbound",
    keys: |claim| {
        if is_ours(claim) && claim.meta.annotation(BIND_COMPLETED).is_none() {
            let node = claim.meta.annotation(SELECTED_NODE).map(Text::from);
            node.into_iter().chain([Text::default()]).collect()
        } else {
            Vec::new()
        }
    },
};

fn is_ours(claim: &CachedObject) -> bool {
    claim.meta.annotation(STORAGE_PROVISIONER) == Some(PROVISIONER)
}

#[derive(Debug)]
pub struct LocalProvisioner;

impl Reconciler for LocalProvisioner {
    fn name(&self) -> &'static str {
        "local-volume-provisioner"
    }

    fn triggers(&self) -> Triggers {
        let unbound = |world: &World, node: &str| -> Vec<Key> {
            let claims = world.lookup(&UNBOUND, node);
            claims.map(|claim| claim.object.key.clone()).collect()
        };
        Triggers::for_resource(resource::PERSISTENT_VOLUME_CLAIMS)
            .watches(resource::PERSISTENT_VOLUMES, claim_of_volume)
            .when(|delta, _| delta.versions().any(|it| it.meta.has_finalizer(FINALIZER)))
            .watches(resource::STORAGE_CLASSES, move |_, world| {
                unbound(world, "")
            })
            .watches(resource::NODES, move |delta, world| {
                unbound(world, &delta.key.name)
            })
            .when(|delta, _| delta.update().is_none() || delta.labels_changed())
            .watches_sessions(move |node, world| unbound(world, node))
    }

    fn indexes(&self) -> Vec<Index> {
        vec![UNBOUND]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key).filter(|it| !it.object.is_terminating()) else {
            return Decision::nothing();
        };
        let claim = cached.object.to_value();
        match text(&claim["spec"]["volumeName"]) {
            "" if is_ours(cached) => provision(world, cached, claim, now),
            volume => check_directory(world, cached, volume, now),
        }
    }
}

fn claim_of_volume(delta: &Delta, _: &World) -> Vec<Key> {
    let claim = |volume: Value| {
        let claim = &volume["spec"]["claimRef"];
        let (namespace, name) = (claim["namespace"].as_str()?, claim["name"].as_str()?);
        Some(Key::new(
            resource::PERSISTENT_VOLUME_CLAIMS,
            namespace,
            name,
        ))
    };
    let latest = delta.versions().last();
    Vec::from_iter(latest.and_then(|volume| claim(volume.object.to_value())))
}

fn check_directory(world: &World, claim: &CachedObject, name: &str, now: Time) -> Decision {
    let volume = world.get(&Key::new(resource::PERSISTENT_VOLUMES, "", name));
    let volume = volume.and_then(|volume| LocalVolume::read(&volume.object.to_value()));
    let Some(LocalVolume { node, state, .. }) = volume else {
        return Decision::nothing();
    };
    match state {
        State::Missing => {
            let why = format!(
                "the data of volume {name} is gone from node {node}; put its directory back, or delete the claim to start empty"
            );
            warn(world, claim, "VolumeDataLost", why, now)
        }
        State::Requested => wait(format!(
            "the agent of node {node} has not created the directory of volume {name} yet"
        )),
        State::Present | State::Deleting | State::Deleted => Decision::nothing(),
    }
}

fn provision(world: &World, cached: &CachedObject, mut claim: Value, now: Time) -> Decision {
    let id = cached.object.uid().to_string();
    let name = format!("{NAME_PREFIX}{id}");
    let key = Key::new(resource::PERSISTENT_VOLUMES, "", name.as_str());
    if world.get(&key).is_some() {
        return Decision::nothing();
    }
    let class_name = cached.meta.annotation(CLASS);
    let class_name = class_name.unwrap_or(text(&claim["spec"]["storageClassName"]));
    let refuse = |why: &str| {
        let why = format!("failed to provision volume with StorageClass {class_name:?}: {why}");
        warn(world, cached, "ProvisioningFailed", why, now)
    };
    // The volume controller reports a class that is missing, and hands the claim on if the class has another provisioner now.
    let class = world.get(&Key::new(resource::STORAGE_CLASSES, "", class_name));
    let class = class.map(|class| class.object.to_value());
    let Some(class) = class.filter(|class| class["provisioner"] == PROVISIONER) else {
        return Decision::nothing();
    };
    if let Some(why) = unsupported(&claim["spec"], &class) {
        return refuse(why);
    }
    let Some(node_name) = cached.meta.annotation(SELECTED_NODE) else {
        return if class["volumeBindingMode"] == "WaitForFirstConsumer" {
            Decision::nothing()
        } else {
            refuse("the class must have volumeBindingMode: WaitForFirstConsumer")
        };
    };
    let Some((node, _)) = world.node(node_name) else {
        ensure_map(&mut claim["metadata"]["annotations"]).shift_remove(SELECTED_NODE);
        let what = format!("select another node, because {node_name} is gone").into();
        return Decision::propose(Draft {
            intent: Intent::Reconcile { what },
            expectations: vec![unchanged(cached)],
            writes: vec![update(cached, claim)],
        });
    };
    if world.session(node_name).is_none() {
        return refuse(&format!("node {node_name} has no Reckon agent"));
    }
    let Some(hostname) = node.meta.labels.get(HOSTNAME) else {
        return refuse(&format!("node {node_name} lacks the label {HOSTNAME}"));
    };
    let mut volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume",
        "metadata": {
            "name": name, "annotations": {PROVISIONED_BY: PROVISIONER}, "finalizers": [FINALIZER],
        },
        "spec": {
            "capacity": {"storage": claim["spec"]["resources"]["requests"]["storage"]},
            "csi": local_volume::source(&id, node_name),
            "accessModes": claim["spec"]["accessModes"],
            "claimRef": {
                "kind": "PersistentVolumeClaim", "namespace": &*cached.object.key.namespace, "name": &*cached.object.key.name,
                "uid": id, "apiVersion": "v1",
            },
            "persistentVolumeReclaimPolicy": class["reclaimPolicy"].as_str().unwrap_or("Delete"),
            "storageClassName": class_name,
            "volumeMode": "Filesystem",
            "nodeAffinity": {"required": {"nodeSelectorTerms": [
                {"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": [&**hostname]}]},
            ]}},
        },
    });
    State::Requested.write_to(&mut volume);
    if let Some(period) = class["parameters"].get(KEEP_PARAMETER) {
        volume["metadata"]["annotations"][KEEP_ANNOTATION] = period.clone();
    }
    let event = EventSpec {
        component: PROVISIONER,
        severity: Severity::Normal,
        reason: "ProvisioningSucceeded",
        message: format!("Successfully provisioned volume {name}"),
    };
    let mut writes = vec![create(&key, volume)];
    writes.extend(record_event(world, cached, &event, now));
    let what = format!("provision a volume on {node_name}").into();
    Decision::propose(Draft {
        intent: Intent::Reconcile { what },
        expectations: vec![unchanged(cached), absent(&key)],
        writes,
    })
}

/// What a claim or its class asks for that a directory on one node cannot give.
fn unsupported(spec: &Value, class: &Value) -> Option<&'static str> {
    let has_mode = |mode: &str| items(&spec["accessModes"]).iter().any(|it| it == mode);
    let rows = [
        (
            spec["volumeMode"] == "Block",
            "volumeMode Block is not supported, because the volume is a directory",
        ),
        (
            has_mode("ReadWriteMany") || has_mode("ReadOnlyMany"),
            "the access modes ReadWriteMany and ReadOnlyMany are not supported, because the volume is on one node; use ReadWriteOnce",
        ),
        (
            !spec["dataSource"].is_null() || !spec["dataSourceRef"].is_null(),
            "a data source is not supported",
        ),
        (
            !spec["selector"].is_null(),
            "a selector is not supported; it only chooses among existing volumes",
        ),
        (
            !text(&spec["volumeAttributesClassName"]).is_empty(),
            "a volume attributes class is not supported",
        ),
        (
            entries(&class["parameters"]).any(|(name, _)| name != KEEP_PARAMETER),
            "the class has an unknown parameter; the provisioner takes only keepAfterRelease",
        ),
        (
            !items(&class["mountOptions"]).is_empty(),
            "the class has mountOptions, which are not supported",
        ),
    ];
    rows.into_iter().find(|row| row.0).map(|row| row.1)
}
