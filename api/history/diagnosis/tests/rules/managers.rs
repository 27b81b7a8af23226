//! Plays the controllers of Argo CD and Flux: what they write to a manager before and after they apply its objects.
//!
//! Flux's order and clients are those that kustomize-controller 1.10.3 and helm-controller 1.7.3 were seen to have.

use eventstore::{Change, Command, Intent, Mutation};
use kinds::catalog::{Catalog, Definitions};
use past::operation::HelmRecord;
use serde_json::{Value, json};
use types::definition::DEFINITIONS;
use types::json::{items, text};

use crate::cluster::Cluster;

const REPOSITORY: &str = "https://git.example.com/shop";
const KINDS: [(&str, &str, &str); 6] = [
    ("argoproj.io", "Application", "applications"),
    ("argoproj.io", "ApplicationSet", "applicationsets"),
    ("argoproj.io", "AppProject", "appprojects"),
    (
        "kustomize.toolkit.fluxcd.io",
        "Kustomization",
        "kustomizations",
    ),
    ("helm.toolkit.fluxcd.io", "HelmRelease", "helmreleases"),
    (
        "source.toolkit.fluxcd.io",
        "GitRepository",
        "gitrepositories",
    ),
];

/// The client of a script's user, and the intent of its request. The helm-controller leaves a chart's objects to Helm's library, which
/// applies them under the controller's field manager, and sets no client name.
pub fn request(who: &str, intent: Intent, command: &Command) -> (&'static str, Intent) {
    let is_of_chart =
        |it: &Change| !gitops::is_manager(&it.key.resource) && HelmRecord::of(&it.key).is_none();
    let change = match command {
        Command::Objects(changes) if who == "sa:helm" => changes.iter().find(|it| is_of_chart(it)),
        _ => None,
    };

    let apply = Intent::Apply {
        manager: client(who).into(),
        force: true,
    };
    match change.map(|it| &it.what) {
        None => (client(who), intent),
        Some(Mutation::Remove) => ("Go-http-client", intent),
        Some(_) => ("Go-http-client", apply),
    }
}

fn client(who: &str) -> &'static str {
    match who {
        "sa:argo" => "argocd-application-controller",
        "sa:set" => "argocd-applicationset-controller",
        "sa:flux" => "kustomize-controller",
        "sa:helm" => "helm-controller",
        _ => "client",
    }
}

/// The user that writes for a manager.
pub fn controller(manager: &str) -> &'static str {
    match manager.split_once('/').unwrap().0 {
        "applications" => "sa:argo",
        "applicationsets" => "sa:set",
        "kustomizations" => "sa:flux",
        _ => "sa:helm",
    }
}

/// The fields with which a new manager syncs and heals by itself, from the folder or the chart of its name.
pub fn defaults(kind: &str, name: &str) -> Value {
    let spec = match kind {
        "Application" => json!({
            "project": "default",
            "source": {"repoURL": REPOSITORY, "path": name},
            "destination": {"server": "https://kubernetes.default.svc"},
            "syncPolicy": {"automated": {"prune": true, "selfHeal": true}},
        }),
        "Kustomization" => {
            json!({"path": name, "prune": true, "sourceRef": {"kind": "GitRepository", "name": "shop"}})
        }
        "HelmRelease" => {
            json!({"chart": {"spec": {"chart": name}}, "driftDetection": {"mode": "enabled"}})
        }
        "GitRepository" => json!({"url": REPOSITORY}),
        _ => return json!({}),
    };
    json!({"spec": spec})
}

/// The labels or the annotation by which an object names its manager.
pub fn marks(manager: &Value, object: &Value) -> Value {
    let name = text(&manager["metadata"]["name"]);
    let tool = group(manager);
    if manager["kind"] == "Application" {
        let place = format!("default/{}", text(&object["metadata"]["name"]));
        let id = format!(
            "default_{name}:{}/{}:{place}",
            group(object),
            text(&object["kind"])
        );
        return json!({"metadata": {"annotations": {"argocd.argoproj.io/tracking-id": id}}});
    }
    json!({"metadata": {"labels": {format!("{tool}/name"): name, format!("{tool}/namespace"): "default"}}})
}

fn group(object: &Value) -> &str {
    let version = text(&object["apiVersion"]).split_once('/');
    version.map_or("", |(group, _)| group)
}

/// What a manager is applying.
pub struct Sync {
    pub manager: String,
    revision: String,
    /// As in an Application's status.
    resources: Vec<Value>,
}

impl Cluster {
    pub fn install_tools(&mut self) {
        for (group, kind, plural) in KINDS {
            self.define(group, kind, plural);
        }
        self.line("controller create gitrepositories/shop");
    }

    /// A namespaced kind without a status subresource.
    pub fn define(&mut self, group: &str, kind: &str, plural: &str) {
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}});
        let names = json!({"kind": kind, "plural": plural});
        let spec =
            json!({"group": group, "scope": "Namespaced", "names": names, "versions": [version]});
        let definition = json!({"spec": spec, "status": {"acceptedNames": names}});
        self.line(&format!(
            "controller create customresourcedefinitions/{plural}.{group} {definition}"
        ));

        let stored = Vec::from_iter(self.memory.state.view().list(DEFINITIONS, None).cloned());
        let catalog = Catalog::builtin().with_kinds(Definitions::fold(&stored, &[]).all());
        self.memory.catalog = catalog.into();
    }

    /// `line` is `MANAGER REVISION [OBJECT…]`. A revision of one digit is a commit's hash that repeats it.
    pub fn begin_sync(&mut self, line: &str) {
        let mut words = line.split(' ');
        let manager = words.next().unwrap().to_owned();
        let revision = words.next().unwrap();
        let revision = revision.repeat(if revision.len() == 1 { 40 } else { 1 });
        let resources = Vec::from_iter(words.map(|it| self.resource(it)));

        let stored = self.get(&manager);
        if stored["kind"] == "Application" {
            let mut all = resources.clone();
            for listed in items(&stored["status"]["resources"]) {
                if !resources.contains(listed) {
                    all.push(listed.clone());
                    all.last_mut().unwrap()["requiresPruning"] = json!(true);
                }
            }
            let operation = json!({"sync": {"revision": revision}});
            let state = json!({"phase": "Running", "operation": operation, "syncResult": null});
            let sync = json!({"status": "OutOfSync", "revision": revision});
            let status = json!({"sync": sync, "resources": all, "operationState": state});
            self.report(&manager, &json!({"operation": operation, "status": status}));
        } else {
            self.begin_flux_sync(&manager, &revision);
        }
        self.sync = Some(Sync {
            manager,
            revision,
            resources,
        });
    }

    /// Flux patches its conditions first, and the rest of its status in another request.
    fn begin_flux_sync(&mut self, manager: &str, revision: &str) {
        let stored = self.get(manager);
        let working = json!([{"type": "Reconciling", "status": "True", "reason": "Progressing"}]);
        self.report(manager, &json!({"status": {"conditions": working}}));

        let mut attempt = json!({"lastAttemptedRevision": flux_revision(&stored, revision)});
        if stored["kind"] != "HelmRelease" {
            return self.report(manager, &json!({"status": attempt}));
        }
        attempt["storageNamespace"] = json!("default");
        self.report(manager, &json!({"status": attempt}));

        let name = text(&stored["metadata"]["name"]);
        let version = next_version(&stored);
        self.line(&format!(
            "sa:helm create secrets/sh.helm.release.v1.{name}.v{version}"
        ));
    }

    /// Flux lists a new object only now.
    pub fn end_sync(&mut self) {
        let Sync {
            manager,
            revision,
            resources,
        } = self.sync.take().unwrap();
        let stored = self.get(&manager);
        let spec = &stored["spec"];

        if stored["kind"] == "Application" {
            let result = json!({"source": spec["source"], "revision": revision});
            let compared = json!({"source": spec["source"], "destination": spec["destination"]});
            let status = json!({
                "history": [result],
                "operationState": {"phase": "Succeeded", "syncResult": result},
                "sync": {"status": "Synced", "comparedTo": compared},
                "resources": resources,
            });
            return self.report(&manager, &json!({"operation": null, "status": status}));
        }

        let entry = |it: &Value| json!({"id": (["namespace", "name", "group", "kind"].map(|field| text(&it[field])).join("_"))});
        let inventory = json!({"entries": Vec::from_iter(resources.iter().map(entry))});
        let mut rest = json!({"observedGeneration": stored["metadata"]["generation"]});
        if stored["kind"] == "HelmRelease" {
            let snapshot = json!({"name": stored["metadata"]["name"], "version": next_version(&stored), "chartVersion": revision, "status": "deployed"});
            let result = json!({"history": [snapshot], "inventory": inventory});
            self.report(&manager, &json!({"status": result}));
        } else {
            rest["lastAppliedRevision"] = json!(flux_revision(&stored, &revision));
            rest["inventory"] = inventory;
        }

        let ready = json!([{"type": "Ready", "status": "True"}]);
        self.report(&manager, &json!({"status": {"conditions": ready}}));
        self.report(&manager, &json!({"status": rest}));
    }

    fn resource(&self, object: &str) -> Value {
        let (plural, name) = object.split_once('/').unwrap();
        let kind = self.memory.catalog.by_word(plural).unwrap();
        json!({"group": kind.group, "kind": kind.kind, "namespace": "default", "name": name})
    }

    /// An Application has no status subresource.
    fn report(&mut self, manager: &str, patch: &Value) {
        let verb = if manager.starts_with("applications/") {
            "patch"
        } else {
            "status"
        };
        self.line(&format!("{} {verb} {manager} {patch}", controller(manager)));
    }
}

fn next_version(release: &Value) -> u64 {
    let newest = release["status"]["history"][0]["version"].as_u64();
    newest.unwrap_or(0) + 1
}

fn flux_revision(manager: &Value, revision: &str) -> String {
    if manager["kind"] == "HelmRelease" {
        return revision.to_owned();
    }
    format!("main@sha1:{revision}")
}
