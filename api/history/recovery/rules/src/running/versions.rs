//! Gives kept pods their ReplicaSets or ControllerRevisions, and says how their controller will go on.

use std::collections::BTreeSet;

use eventstore::Key;
use serde_json::{Value, json};
use types::json::{ensure_list, text};

use super::{
    DAEMON_SETS, DEPLOYMENTS, LastPod, Note, OpenSecret, Plan, REPLICA_SETS, STATEFUL_SETS, needs,
    owner_of,
};
use past::Read;

const REVISIONS: &str = "apps/controllerrevisions";
const DESIRED_REPLICAS: &str = "deployment.kubernetes.io/desired-replicas";

/// The object that has the pod's template.
fn version_of(workload: &Key, pod: &LastPod) -> Option<Key> {
    let label = text(&pod.value["metadata"]["labels"]["controller-revision-hash"]);
    let name = match workload.resource.as_str() {
        STATEFUL_SETS => label.to_owned(),
        DAEMON_SETS => format!("{}-{label}", workload.name),
        _ => return owner_of(&pod.value),
    };
    Some(Key::new(REVISIONS, workload.namespace.clone(), name))
}

pub(super) fn keep(plan: &mut Plan, workload: &Key, pods: &[&LastPod]) -> Read<()> {
    let end = plan.end;
    let versions = BTreeSet::from_iter(pods.iter().filter_map(|pod| version_of(workload, pod)));
    for version in versions.iter().filter_map(|key| end.get(key)) {
        if !plan.objects.contains_key(&version.key) {
            plan.put(version);
            link_to_owner(plan, &version.key)?;
        }
    }
    for pod in pods {
        link_to_owner(plan, &pod.object.key)?;
    }
    if workload.resource == DEPLOYMENTS {
        resize_replica_sets(plan, workload, pods)?;
    }
    Ok(())
}

/// An owner that was deleted and created again has another uid than at the moment.
fn link_to_owner(plan: &mut Plan, key: &Key) -> Read<()> {
    let owner = owner_of(&plan.objects[key].to_value());
    if let Some(uid) = owner.and_then(|owner| Some(plan.objects.get(&owner)?.uid())) {
        plan.edit(key, |object| {
            let references = ensure_list(&mut object["metadata"]["ownerReferences"]).iter_mut();
            references
                .filter(|it| it["controller"] == true)
                .for_each(|it| it["uid"] = json!(uid));
        })?;
    }
    Ok(())
}

/// The Deployment controller goes by these counts when it decides how many pods may stop.
fn resize_replica_sets(plan: &mut Plan, deployment: &Key, pods: &[&LastPod]) -> Read<()> {
    let desired = plan.objects[deployment].to_value()["spec"]["replicas"].to_string();
    for set in plan.list_in(REPLICA_SETS, &deployment.namespace) {
        if !past::desired::contains(&set, &deployment.name)
            || owner_of(&set.to_value()).as_ref() != Some(deployment)
        {
            continue;
        }
        let own = pods.iter().filter(|pod| {
            !pod.object.is_terminating() && owner_of(&pod.value).as_ref() == Some(&set.key)
        });
        let ready = own.clone().filter(|pod| pod.is_ready()).count();
        let all = own.count();
        plan.edit(&set.key, |set| {
            set["spec"]["replicas"] = json!(all);
            for (field, count) in [
                ("replicas", all),
                ("readyReplicas", ready),
                ("availableReplicas", ready),
            ] {
                if set["status"][field].as_u64().unwrap_or(0) != count as u64 {
                    set["status"][field] = json!(count);
                }
            }
            // With another number, the controller would first scale the kept version.
            if all > 0 {
                set["metadata"]["annotations"][DESIRED_REPLICAS] = json!(desired);
            }
        })?;
    }
    Ok(())
}

/// Without what controllers add to their copies.
fn template(object: &Value) -> Value {
    let mut template = object.get("data").unwrap_or(object)["spec"]["template"].clone();
    for (pointer, field) in [("", "$patch"), ("/metadata/labels", "pod-template-hash")] {
        if let Some(Value::Object(fields)) = template.pointer_mut(pointer) {
            fields.shift_remove(field);
        }
    }
    template
}

/// `pods` are the kept ones that are newer than the moment.
pub(super) fn note_rollout(plan: &mut Plan, workload: &Key, pods: &[&LastPod], open: OpenSecret) {
    let recovered = plan.objects[workload].to_value();
    let wanted = template(&recovered);
    let (current, outdated): (Vec<&LastPod>, Vec<&LastPod>) = pods.iter().partition(|pod| {
        let version = version_of(workload, pod).and_then(|key| plan.end.get(&key));
        version.is_some_and(|it| template(&it.to_value()) == wanted)
    });
    let note = |what: &str| Note {
        object: workload.to_string(),
        what: what.to_owned(),
    };
    if let Some(data) = current
        .iter()
        .find_map(|pod| needs::changed_data(plan, pod, open))
    {
        plan.notes.not_rolling.push(note(&format!(
            "its pods may have started with a newer {data}; restart them"
        )));
    }
    let spec = &recovered["spec"];
    let strategy = spec.get("updateStrategy").unwrap_or(&spec["strategy"]);
    let is_partitioned = strategy["rollingUpdate"]["partition"].as_i64() > Some(0);
    let notes = &mut plan.notes;
    match workload.resource.as_str() {
        _ if outdated.is_empty() => {}
        DEPLOYMENTS if spec["paused"] == true => {
            notes.not_rolling.push(note("it is paused; resume it"))
        }
        DEPLOYMENTS | STATEFUL_SETS if strategy["type"] == "Recreate" => {
            notes.interrupted.push(note("its strategy is Recreate"))
        }
        STATEFUL_SETS | DAEMON_SETS if strategy["type"] == "OnDelete" => notes
            .not_rolling
            .push(note("its strategy is OnDelete; delete its pods")),
        STATEFUL_SETS if is_partitioned => notes
            .not_rolling
            .push(note("the pods below its partition stay; delete them")),
        STATEFUL_SETS if spec["replicas"] == 1 => notes
            .interrupted
            .push(note("its only pod must be replaced")),
        DEPLOYMENTS | STATEFUL_SETS | DAEMON_SETS => {}
        _ => notes.not_rolling.push(note(
            "its controller replaces no running pod; delete its pods",
        )),
    }
}
