//! The adapter for Argo CD. `application` and `set` read its two kinds of manager, `ignored` their ignored differences,
//! and `windows` a project's sync windows.

mod application;
mod ignored;
mod set;
mod windows;

use eventstore::{Key, Time};
use past::owners;
use serde_json::Value;
use types::json::{items, text};

use crate::adapter::{
    Adapter, Deviation, Listed, Lookup, Name, Pause, annotation, group_of, label,
};
use crate::manager::Manager;
use crate::source::Source;

pub(crate) const APPLICATIONS: &str = "argoproj.io/applications";
pub(crate) const SETS: &str = "argoproj.io/applicationsets";
pub(crate) const PROJECTS: &str = "argoproj.io/appprojects";

/// `APPLICATION:GROUP/KIND:NAMESPACE/NAME`.
const TRACKING_ID: &str = "argocd.argoproj.io/tracking-id";
/// The default, and the one that Argo CD's chart sets.
const TRACKING_LABELS: [&str; 2] = ["app.kubernetes.io/instance", "argocd.argoproj.io/instance"];

pub(crate) struct ArgoCd;

impl Adapter for ArgoCd {
    fn tool(&self) -> &'static str {
        "Argo CD"
    }

    fn kind(&self, resource: &str) -> Option<&'static str> {
        match resource {
            APPLICATIONS => Some("Application"),
            SETS => Some("ApplicationSet"),
            _ => None,
        }
    }

    fn is_controller(&self, client: &str) -> bool {
        matches!(
            client,
            "argocd-application-controller"
                | "argocd-controller"
                | "argocd-applicationset-controller"
                | "applicationset-controller"
        )
    }

    fn names(&self, object: &Value, label_keys: &[String]) -> Vec<Name> {
        let mut names = Vec::from_iter(owning_set(object));
        if let Some(instance) = tracked_by_annotation(object) {
            names.push(application_name(instance, false));
        }

        let keys = label_keys.iter().map(String::as_str).chain(TRACKING_LABELS);
        let instances = keys.map(|key| label(object, key));
        for instance in instances.filter(|it| !it.is_empty()) {
            let name = application_name(instance, true);
            if names.iter().all(|known| known.key != name.key) {
                names.push(name);
            }
        }
        names
    }

    fn listed(&self, manager: &Manager) -> Vec<Listed> {
        if is_set(manager) {
            return set::listed(manager);
        }
        application::listed(manager)
    }

    fn lists(&self, manager: &Manager, object: &Value) -> bool {
        if self.listed(manager).iter().any(|it| it.is(object)) {
            return true;
        }
        !is_set(manager) && application::last_sync_has(manager, object)
    }

    fn wants(&self, manager: &Manager, object: &Value) -> bool {
        // The result of the last sync does not count, because it also has what that sync pruned.
        let listed = self.listed(manager);
        listed.iter().any(|it| it.is(object) && it.is_wanted)
    }

    fn deploys_here(&self, manager: &Manager) -> bool {
        let destination = &manager.spec()["destination"];
        is_set(manager)
            || text(&destination["server"]).starts_with("https://kubernetes.default.svc")
            || destination["name"] == "in-cluster"
    }

    fn has_source(&self, manager: &Manager) -> bool {
        !is_set(manager) || !set::is_self_contained(manager)
    }

    fn is_syncing(&self, manager: &Manager) -> bool {
        // An ApplicationSet records no sync, and may write at any time.
        is_set(manager) || application::is_syncing(manager)
    }

    fn is_settled(&self, manager: &Manager) -> bool {
        !is_set(manager) && application::is_settled(manager)
    }

    fn target(&self, manager: &Manager) -> Value {
        let fields: &[&str] = if is_set(manager) {
            &["generators", "template", "templatePatch", "goTemplate"]
        } else {
            &["source", "sources", "sourceHydrator", "destination"]
        };
        fields.iter().map(|it| manager.spec()[it].clone()).collect()
    }

    fn attempted(&self, manager: &Manager, _: Lookup) -> Vec<Source> {
        if is_set(manager) {
            return Vec::new();
        }
        application::attempted(manager)
    }

    fn synced(&self, manager: &Manager, _: Lookup) -> Vec<Source> {
        if is_set(manager) {
            return Vec::new();
        }
        application::synced(manager)
    }

    fn pause(&self, manager: &Manager, lookup: Lookup, now: Time) -> Option<Pause> {
        if is_set(manager) {
            return set::pause(manager);
        }
        application::pause(manager, lookup, now)
    }

    fn corrects(&self, manager: &Manager, object: &Value, deviation: Deviation) -> bool {
        if is_set(manager) {
            return set::corrects(manager, deviation);
        }
        application::corrects(manager, object, deviation)
    }

    fn ignored(&self, manager: &Manager, object: &Value) -> Vec<String> {
        ignored::pointers(manager, object)
    }

    fn takes_along(&self, manager: &Manager, object: &Value) -> bool {
        // The garbage collector deletes an ApplicationSet's Applications.
        is_set(manager) || application::takes_along(manager, object)
    }
}

fn is_set(manager: &Manager) -> bool {
    manager.key.resource == SETS
}

/// The label that the ConfigMap `argocd-cm` chooses for tracking.
pub(crate) fn label_key(settings: &Value) -> Option<String> {
    let key = settings["data"]["application.instanceLabelKey"].as_str();
    key.map(str::to_owned)
}

fn owning_set(object: &Value) -> Option<Name> {
    let owner = owners::controller(object)?;
    if owner["kind"] != "ApplicationSet" || group_of(owner) != "argoproj.io" {
        return None;
    }

    let namespace = text(&object["metadata"]["namespace"]);
    Some(Name {
        key: Key::new(SETS, namespace, text(&owner["name"])),
        is_ambiguous: false,
    })
}

/// Controllers copy annotations to their dependents, so the id counts only if it names the object that has it.
fn tracked_by_annotation(object: &Value) -> Option<&str> {
    let (instance, rest) = annotation(object, TRACKING_ID).split_once(':')?;
    let (group_kind, place) = rest.split_once(':')?;
    let (group, kind) = group_kind.split_once('/')?;
    let (namespace, name) = place.split_once('/')?;

    let named = Listed {
        group: group.to_owned(),
        kind: kind.to_owned(),
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        is_wanted: true,
    };
    named.is(object).then_some(instance)
}

/// An Application outside Argo CD's own namespace is `NAMESPACE_NAME`.
fn application_name(instance: &str, is_ambiguous: bool) -> Name {
    let (namespace, name) = instance.split_once('_').unwrap_or(("", instance));
    Name {
        key: Key::new(APPLICATIONS, namespace, name),
        is_ambiguous,
    }
}

fn entry(resource: &Value) -> Listed {
    Listed {
        group: text(&resource["group"]).to_owned(),
        kind: text(&resource["kind"]).to_owned(),
        namespace: text(&resource["namespace"]).to_owned(),
        name: text(&resource["name"]).to_owned(),
        // A comparison that could not read the source marks every object for pruning.
        is_wanted: resource["requiresPruning"] != true || resource["status"] == "Unknown",
    }
}

fn conditions(manager: &Manager) -> &[Value] {
    items(&manager.status()["conditions"])
}
