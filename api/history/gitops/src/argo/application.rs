//! An Application of Argo CD. The rules of `pause` and `corrects` are those of its controller's automated sync.

use eventstore::{Key, Time};
use past::owners;
use serde_json::Value;
use types::json::{items, text};

use super::{PROJECTS, conditions, entry, windows};
use crate::adapter::{Deviation, Listed, Lookup, Pause, annotation};
use crate::manager::Manager;
use crate::source::{Source, SourceKind};

/// It may be followed by `/background` or `/foreground`.
const FINALIZER: &str = "resources-finalizer.argocd.argoproj.io";
/// With these, an Application cannot tell what its source has.
const ERRORS: [&str; 3] = ["ComparisonError", "InvalidSpecError", "UnknownError"];

pub(super) fn listed(application: &Manager) -> Vec<Listed> {
    let resources = items(&application.status()["resources"]);
    resources.iter().map(entry).collect()
}

/// Whether the result of the running or last sync has the object. A hook, or an object that was pruned at once, may be nowhere else.
pub(super) fn last_sync_has(application: &Manager, object: &Value) -> bool {
    let resources = items(&operation_state(application)["syncResult"]["resources"]);
    resources.iter().any(|it| entry(it).is(object))
}

pub(super) fn is_syncing(application: &Manager) -> bool {
    application.value["operation"]["sync"].is_object() || is_running(application)
}

pub(super) fn is_settled(application: &Manager) -> bool {
    let sync = &application.status()["sync"];
    let compared = &sync["comparedTo"];
    !is_syncing(application)
        && sync["status"] == "Synced"
        && declared(compared) == declared(application.spec())
        && has_same_destination(&compared["destination"], &application.spec()["destination"])
}

pub(super) fn attempted(application: &Manager) -> Vec<Source> {
    // Until a sync that was requested with kubectl has ended, the result is that of the sync before.
    let requested = &application.value["operation"]["sync"];
    if requested.is_object() {
        return sources(application, requested);
    }

    let state = operation_state(application);
    let result = sources(application, &state["syncResult"]);
    if result.iter().all(Source::is_resolved) {
        return result;
    }
    sources(application, &state["operation"]["sync"])
}

pub(super) fn synced(application: &Manager) -> Vec<Source> {
    // `revisionHistoryLimit: 0` leaves no history.
    let record = match items(&application.status()["history"]).last() {
        Some(newest) => newest,
        None => &operation_state(application)["syncResult"],
    };
    let mut found = sources(application, record);
    found.retain(Source::is_resolved);
    found
}

pub(super) fn pause(application: &Manager, lookup: Lookup, now: Time) -> Option<Pause> {
    let automated = &application.spec()["syncPolicy"]["automated"];
    let skip = annotation(&application.value, "argocd.argoproj.io/skip-reconcile");
    if ["true", "True", "TRUE", "t", "T", "1"].contains(&skip) {
        return Some(Pause::Suspended);
    }
    if !automated.is_object() || automated["enabled"] == false {
        return Some(Pause::Manual);
    }
    if project(application, lookup).is_some_and(|it| windows::forbid(&it, application, now)) {
        return Some(Pause::SyncWindow);
    }

    // After an error, the status has no revision that could be untried.
    let has_error = |it: &Value| ERRORS.contains(&text(&it["type"]));
    let has_tried = has_tried_newest(application);
    let has_failed = conditions(application).iter().any(has_error)
        || has_tried && ["Failed", "Error"].contains(&text(&operation_state(application)["phase"]));
    if has_failed {
        return (!is_syncing(application)).then_some(Pause::LastAttemptFailed);
    }

    // A revision that it has not tried yet is synced at the first deviation, even without `selfHeal`.
    if !has_tried {
        return None;
    }
    (automated["selfHeal"] != true).then_some(Pause::NextCommit)
}

pub(super) fn corrects(application: &Manager, object: &Value, deviation: Deviation) -> bool {
    // A hook runs with a sync, and never causes one.
    if !annotation(object, "argocd.argoproj.io/hook").is_empty() {
        return false;
    }
    if deviation != Deviation::Extra {
        return true;
    }

    let compare_options = annotation(object, "argocd.argoproj.io/compare-options");
    application.spec()["syncPolicy"]["automated"]["prune"] == true
        && !owners::is_owned(object)
        && !compare_options.contains("IgnoreExtraneous")
        && !matches!(
            option(application, object, "Prune="),
            Some("false" | "confirm")
        )
}

pub(super) fn takes_along(application: &Manager, object: &Value) -> bool {
    let mut finalizers = items(&application.value["metadata"]["finalizers"]).iter();
    finalizers.any(|it| text(it).starts_with(FINALIZER))
        && object["kind"] != "CustomResourceDefinition"
        && annotation(object, "helm.sh/resource-policy") != "keep"
        && option(application, object, "Delete=") != Some("false")
}

fn operation_state(application: &Manager) -> &Value {
    &application.status()["operationState"]
}

fn is_running(application: &Manager) -> bool {
    ["Running", "Terminating"].contains(&text(&operation_state(application)["phase"]))
}

/// Whether the last sync had the spec's sources, at the revisions that the last comparison found.
fn has_tried_newest(application: &Manager) -> bool {
    let result = &operation_state(application)["syncResult"];
    let compared = &application.status()["sync"];
    result.is_object()
        && declared(result) == declared(application.spec())
        && revisions(result) == revisions(compared)
}

fn project(application: &Manager, lookup: Lookup) -> Option<Value> {
    let namespace = application.status()["controllerNamespace"].as_str();
    let namespace = namespace.unwrap_or(&application.key.namespace);
    lookup(&Key::new(
        PROJECTS,
        namespace,
        text(&application.spec()["project"]),
    ))
}

/// The value of a sync option: the object's own, or else the Application's.
fn option<'a>(application: &'a Manager, object: &'a Value, prefix: &str) -> Option<&'a str> {
    let own = annotation(object, "argocd.argoproj.io/sync-options").split(',');
    let shared = items(&application.spec()["syncPolicy"]["syncOptions"]);
    let mut options = own.chain(shared.iter().map(text));
    options.find_map(|it| it.trim().strip_prefix(prefix))
}

/// A comparison fills in the one of `server` and `name` that the spec leaves out.
fn has_same_destination(compared: &Value, wanted: &Value) -> bool {
    let agrees = |field: &str| wanted[field].is_null() || wanted[field] == compared[field];
    agrees("server") && agrees("name") && text(&wanted["namespace"]) == text(&compared["namespace"])
}

/// The sources in a spec, an operation, a result or an entry of the history. `sources` overrides `source`.
fn declared(record: &Value) -> &[Value] {
    match items(&record["sources"]) {
        [] if record["source"].is_object() => std::slice::from_ref(&record["source"]),
        several => several,
    }
}

fn revisions(record: &Value) -> Vec<&str> {
    match items(&record["revisions"]) {
        [] => vec![text(&record["revision"])],
        several => several.iter().map(text).collect(),
    }
}

fn sources(application: &Manager, record: &Value) -> Vec<Source> {
    let own = declared(record);
    let is_own = own.iter().any(|it| !text(&it["repoURL"]).is_empty());
    let declared = if is_own {
        own
    } else {
        declared(application.spec())
    };

    let revisions = revisions(record);
    let source = |(index, source): (usize, &Value)| {
        let url = text(&source["repoURL"]);
        let revision = revisions.get(index).copied().unwrap_or_default();
        match text(&source["chart"]) {
            "" if url.starts_with("oci://") => {
                Source::new(SourceKind::Artifact, url, text(&source["path"]), revision)
            }
            "" => Source::new(SourceKind::Git, url, text(&source["path"]), revision),
            chart => Source::new(SourceKind::Chart, url, chart, revision),
        }
    };
    declared.iter().enumerate().map(source).collect()
}
