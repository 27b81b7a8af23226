//! The adapter for Flux: a Kustomization of the kustomize-controller, and a HelmRelease of the helm-controller.

mod sources;

use eventstore::{Key, Time};
use serde_json::Value;
use types::json::{items, text};

use crate::adapter::{Adapter, Deviation, Listed, Lookup, Name, Pause, annotation, label};
use crate::manager::Manager;
use crate::source::Source;

const KUSTOMIZATIONS: &str = "kustomize.toolkit.fluxcd.io/kustomizations";
const RELEASES: &str = "helm.toolkit.fluxcd.io/helmreleases";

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
/// The reasons for not being ready with which nothing is applied.
const BLOCKED: [&str; 6] = [
    "ArtifactFailed",
    "BuildFailed",
    "DependencyNotReady",
    "AccessDenied",
    "SourceNotReady",
    "ValuesError",
];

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
        let named = |resource: &str| {
            let (group, _) = resource.split_once('/')?;
            let name = label(object, &format!("{group}/name"));
            let namespace = label(object, &format!("{group}/namespace"));
            (!name.is_empty() && !namespace.is_empty()).then(|| Name {
                key: Key::new(resource, namespace, name),
                is_ambiguous: false,
            })
        };
        [RELEASES, KUSTOMIZATIONS]
            .into_iter()
            .filter_map(named)
            .collect()
    }

    fn listed(&self, manager: &Manager) -> Vec<Listed> {
        let entries = items(&manager.status()["inventory"]["entries"]).iter();
        entries
            .filter_map(|it| inventory_entry(text(&it["id"])))
            .collect()
    }

    fn lists(&self, manager: &Manager, object: &Value) -> bool {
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
            && manager.status()["observedGeneration"] == manager.value["metadata"]["generation"]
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

    fn pause(&self, manager: &Manager, _: Lookup, _: Time) -> Option<Pause> {
        if manager.spec()["suspend"] == true {
            return Some(Pause::Suspended);
        }

        let is_stalled = condition(manager, "Stalled").is_some_and(|it| it["status"] == "True");
        let is_blocked = condition(manager, "Ready")
            .is_some_and(|it| it["status"] == "False" && BLOCKED.contains(&text(&it["reason"])));
        if is_stalled || is_blocked {
            return Some(Pause::UnableToSync);
        }

        // A Kustomization applies everything at each interval.
        let heals = !is_release(manager) || manager.spec()["driftDetection"]["mode"] == "enabled";
        (!heals).then_some(Pause::NextCommit)
    }

    fn corrects(&self, manager: &Manager, object: &Value, deviation: Deviation) -> bool {
        // Both controllers delete only what their last inventory or release had, so they prune an object once.
        if deviation == Deviation::Extra {
            return false;
        }
        if is_release(manager) {
            return !is_marked(object, "helm.toolkit.fluxcd.io/driftDetection", "disabled");
        }

        let only_creates = is_marked(object, "kustomize.toolkit.fluxcd.io/ssa", "IfNotPresent");
        deviation == Deviation::Missing || !(is_ignored(object) || only_creates)
    }

    fn ignored(&self, manager: &Manager, object: &Value) -> Vec<String> {
        let is_about_object = |rule: &&Value| {
            let agrees = |field: &str, value: &Value| {
                rule["target"][field].is_null() || rule["target"][field] == *value
            };
            agrees("kind", &object["kind"]) && agrees("name", &object["metadata"]["name"])
        };
        let rules = items(&manager.spec()["driftDetection"]["ignore"]).iter();
        let paths = rules
            .filter(is_about_object)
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

fn is_ignored(object: &Value) -> bool {
    is_marked(object, "kustomize.toolkit.fluxcd.io/reconcile", "disabled")
        || is_marked(object, "kustomize.toolkit.fluxcd.io/ssa", "Ignore")
}

/// By a label or an annotation.
fn is_marked(object: &Value, name: &str, value: &str) -> bool {
    label(object, name).eq_ignore_ascii_case(value)
        || annotation(object, name).eq_ignore_ascii_case(value)
}
