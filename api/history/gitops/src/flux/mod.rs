//! The adapter for Flux: a Kustomization of the kustomize-controller, and a HelmRelease of the helm-controller.

mod records;
mod sources;
mod suspension;

use eventstore::{Key, Time};
use serde_json::Value;
use types::json::{entries, items, text};

use crate::adapter::{
    Adapter, Deviation, Listed, Lookup, Name, Pause, annotation, group_of, label,
};
use crate::manager::Manager;
use crate::source::Source;
pub(crate) use sources::{content, input_kind};

pub(crate) const KUSTOMIZATIONS: &str = "kustomize.toolkit.fluxcd.io/kustomizations";
pub(crate) const RELEASES: &str = "helm.toolkit.fluxcd.io/helmreleases";

/// The fields of a spec that say when and how it is applied, and not what.
const POLICY_FIELDS: [&str; 9] = [
    "suspend",
    "interval",
    "retryInterval",
    "timeout",
    "prune",
    "deletionPolicy",
    "wait",
    "dependsOn",
    "driftDetection",
];
/// The reasons for not being ready that a Kustomization gets only after it has applied its objects.
const AFTER_APPLY: [&str; 2] = ["HealthCheckFailed", "PruneFailed"];

pub(crate) struct Flux;

impl Adapter for Flux {
    fn tool(&self) -> &'static str {
        "Flux"
    }

    fn kind(&self, resource: &str) -> Option<&'static str> {
        match resource {
            KUSTOMIZATIONS => Some("Kustomization"),
            RELEASES => Some("HelmRelease"),
            _ => None,
        }
    }

    fn is_controller(&self, client: &str) -> bool {
        matches!(client, "kustomize-controller" | "helm-controller")
    }

    fn names(&self, object: &Value, _: &[String]) -> Vec<Name> {
        let keys = [RELEASES, KUSTOMIZATIONS].map(|resource| named(object, resource));
        let name = |key| Name {
            key,
            is_ambiguous: false,
        };
        keys.into_iter().flatten().map(name).collect()
    }

    fn listed(&self, manager: &Manager) -> Vec<Listed> {
        inventory(&manager.value)
    }

    fn records(&self, manager: &Manager) -> Vec<Key> {
        records::keys(manager)
    }

    fn inputs(&self, manager: &Manager) -> Vec<Key> {
        sources::inputs(manager)
    }

    fn lists(&self, manager: &Manager, object: &Value) -> bool {
        if records::includes(manager, object) {
            return true;
        }
        if is_release(manager) && manager.status()["inventory"].is_null() {
            return is_of_helm_release(manager, object);
        }
        self.listed(manager).iter().any(|it| it.is(object))
    }

    fn wants(&self, manager: &Manager, object: &Value) -> bool {
        self.lists(manager, object)
    }

    fn deploys_here(&self, manager: &Manager) -> bool {
        manager.spec()["kubeConfig"].is_null()
    }

    fn has_source(&self, _: &Manager) -> bool {
        true
    }

    fn is_syncing(&self, manager: &Manager) -> bool {
        // After a failure the condition stays, with the reason `ProgressingWithRetry`.
        condition(manager, "Reconciling")
            .is_some_and(|it| it["status"] == "True" && it["reason"] == "Progressing")
    }

    fn is_settled(&self, manager: &Manager) -> bool {
        condition(manager, "Reconciling").is_none()
            && condition(manager, "Ready").is_some_and(|it| it["status"] == "True")
            && manager.status()["observedGeneration"] == *manager.generation()
    }

    fn target(&self, manager: &Manager) -> Value {
        let mut spec = manager.spec().as_object().cloned().unwrap_or_default();
        spec.retain(|field, _| !POLICY_FIELDS.contains(&field.as_str()));
        Value::Object(spec)
    }

    fn attempted(&self, manager: &Manager, lookup: Lookup) -> Vec<Source> {
        let revision = text(&manager.status()["lastAttemptedRevision"]);
        Vec::from_iter(sources::at(manager, revision, lookup))
    }

    fn synced(&self, manager: &Manager, lookup: Lookup) -> Vec<Source> {
        let status = manager.status();
        let mut releases = items(&status["history"]).iter();
        let revision = match releases.find(|it| it["status"] == "deployed") {
            Some(release) if is_release(manager) => &release["chartVersion"],
            _ => &status["lastAppliedRevision"],
        };
        Vec::from_iter(sources::at(manager, text(revision), lookup))
    }

    fn pause(&self, manager: &Manager, lookup: Lookup, _: Time) -> Option<Pause> {
        if suspension::is_set(&manager.value) && self.resumed_by(manager, lookup).is_none() {
            return Some(Pause::Suspended);
        }
        if has_failed(manager, lookup) && !self.is_syncing(manager) {
            return Some(Pause::LastAttemptFailed);
        }

        // A Kustomization applies everything at each interval.
        let heals = !is_release(manager) || manager.spec()["driftDetection"]["mode"] == "enabled";
        (!heals).then_some(Pause::NextCommit)
    }

    fn resumed_by(&self, manager: &Manager, lookup: Lookup) -> Option<Key> {
        suspension::resumed_by(&manager.value, lookup)
    }

    fn takes_over(&self, manager: &Manager, entry: &Value) -> bool {
        !is_release(manager) && suspension::is_of_kubectl(entry)
    }

    fn corrects(&self, manager: &Manager, object: &Value, deviation: Deviation) -> bool {
        // Both controllers delete only what their last inventory or release had, so they prune an object once.
        if deviation == Deviation::Extra {
            return false;
        }
        if is_release(manager) {
            return !is_marked(object, "helm.toolkit.fluxcd.io/driftDetection", "disabled");
        }

        deviation == Deviation::Missing || !is_left_alone(object)
    }

    fn ignored(&self, manager: &Manager, object: &Value) -> Vec<String> {
        let rules = items(&manager.spec()["driftDetection"]["ignore"]).iter();
        let paths = rules
            .filter(|it| selects(&it["target"], object))
            .flat_map(|it| items(&it["paths"]));
        paths.map(|it| text(it).to_owned()).collect()
    }

    fn takes_along(&self, manager: &Manager, object: &Value) -> bool {
        let spec = manager.spec();
        if spec["suspend"] == true {
            return false;
        }
        if is_release(manager) {
            return annotation(object, "helm.sh/resource-policy") != "keep";
        }

        let deletes = match text(&spec["deletionPolicy"]) {
            "" | "MirrorPrune" => spec["prune"] == true,
            policy => policy != "Orphan",
        };
        deletes
            && !is_ignored(object)
            && !is_marked(object, "kustomize.toolkit.fluxcd.io/prune", "disabled")
    }
}

fn is_release(manager: &Manager) -> bool {
    manager.key.resource == RELEASES
}

fn condition<'a>(manager: &'a Manager, name: &str) -> Option<&'a Value> {
    let mut conditions = items(&manager.status()["conditions"]).iter();
    conditions.find(|it| it["type"] == name)
}

/// Whether its last attempt applied nothing, although it had the present spec and the newest revision.
fn has_failed(manager: &Manager, lookup: Lookup) -> bool {
    let Some(ready) = condition(manager, "Ready") else {
        return false;
    };
    if ready["status"] == "True" || AFTER_APPLY.contains(&text(&ready["reason"])) {
        return false;
    }

    // The status itself has a new generation only after a success.
    let tried = &ready["observedGeneration"];
    let has_new_spec = tried.is_number() && tried != manager.generation();
    let has_new_revision = !is_release(manager) && sources::has_moved_on(manager, lookup);
    !has_new_spec && !has_new_revision
}

/// Whether the target of an ignore rule has the object. Patterns and selectors are not understood, and select nothing.
fn selects(target: &Value, object: &Value) -> bool {
    entries(target).all(|(field, wanted)| {
        let actual = match field.as_str() {
            "group" => group_of(object),
            "version" => text(&object["apiVersion"]).rsplit('/').next().unwrap_or(""),
            "kind" => text(&object["kind"]),
            "name" | "namespace" => text(&object["metadata"][field]),
            _ => "",
        };
        *wanted == "" || *wanted == actual
    })
}

/// The manager of this resource that the object's labels name.
fn named(object: &Value, resource: &str) -> Option<Key> {
    let (group, _) = resource.split_once('/')?;
    let name = label(object, &format!("{group}/name"));
    let namespace = label(object, &format!("{group}/namespace"));
    (!name.is_empty() && !namespace.is_empty()).then(|| Key::new(resource, namespace, name))
}

fn inventory(manager: &Value) -> Vec<Listed> {
    let all = items(&manager["status"]["inventory"]["entries"]).iter();
    all.filter_map(|it| inventory_entry(text(&it["id"])))
        .collect()
}

/// `NAMESPACE_NAME_GROUP_KIND`, where `__` stands for a colon in the name of a role.
fn inventory_entry(id: &str) -> Option<Listed> {
    let (namespace, rest) = id.split_once('_')?;
    let (rest, kind) = rest.rsplit_once('_')?;
    let (name, group) = rest.rsplit_once('_')?;
    Some(Listed {
        group: group.to_owned(),
        kind: kind.to_owned(),
        namespace: namespace.to_owned(),
        name: name.replace("__", ":"),
        is_wanted: true,
    })
}

/// An older helm-controller keeps no inventory. Helm marks each object with its release, and the status has the releases' records.
fn is_of_helm_release(release: &Manager, object: &Value) -> bool {
    let name = annotation(object, "meta.helm.sh/release-name");
    let namespace = annotation(object, "meta.helm.sh/release-namespace");
    let mut records = items(&release.status()["history"]).iter();
    records.any(|it| it["name"] == name && it["namespace"] == namespace)
}

/// Whether a Kustomization does not change the object while it exists.
fn is_left_alone(object: &Value) -> bool {
    is_ignored(object) || is_marked(object, "kustomize.toolkit.fluxcd.io/ssa", "IfNotPresent")
}

fn is_ignored(object: &Value) -> bool {
    is_marked(object, "kustomize.toolkit.fluxcd.io/reconcile", "disabled")
        || is_marked(object, "kustomize.toolkit.fluxcd.io/ssa", "Ignore")
}

/// By a label or an annotation.
fn is_marked(object: &Value, name: &str, value: &str) -> bool {
    label(object, name).eq_ignore_ascii_case(value)
        || annotation(object, name).eq_ignore_ascii_case(value)
}
