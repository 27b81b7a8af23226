//! Plays the controllers of Argo CD and Flux: their writes to a manager and to its objects, in the order in which they send them.
//!
//! Call [`install`] first. A manifest needs `apiVersion`, `kind`, a name and, unless it is cluster-scoped, a namespace.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use serde_json::{Value, json};
use types::json::{items, text};

use crate::harness::{Server, caller_as};

pub const REPOSITORY: &str = "https://git.example.com/shop.git";
pub const CHARTS: &str = "https://charts.example.com";

const ARGO_CD: &str = "argoproj.io/v1alpha1";
const KUSTOMIZE: &str = "kustomize.toolkit.fluxcd.io/v1";
const HELM: &str = "helm.toolkit.fluxcd.io/v2";
const SOURCES: &str = "source.toolkit.fluxcd.io/v1";

/// A user with all rights, and its client.
#[derive(Clone, Copy)]
pub struct Writer<'a> {
    server: &'a Server,
    user: &'a str,
    client: &'a str,
}

impl<'a> Writer<'a> {
    pub fn new(server: &'a Server, user: &'a str, client: &'a str) -> Self {
        Self {
            server,
            user,
            client,
        }
    }

    pub fn person(server: &'a Server, user: &'a str) -> Self {
        Self::new(server, user, "kubectl/v1.37.0")
    }

    pub fn argo_cd(server: &'a Server) -> Self {
        let user = "system:serviceaccount:argocd:argocd-application-controller";
        Self::new(
            server,
            user,
            "argocd-application-controller/v0.0.0 (linux/amd64)",
        )
    }

    /// Creates the object, or merges the manifest into it. Returns the object's revision.
    pub async fn apply(&self, manifest: &Value) -> u64 {
        let path = path(manifest);
        let answer = if self.server.get(&path).await.0 == 404 {
            let (collection, _) = path.rsplit_once('/').unwrap();
            self.send("POST", collection, manifest).await
        } else {
            self.send("PATCH", &path, manifest).await
        };
        revision(&answer)
    }

    /// A server-side apply that takes over conflicting fields.
    async fn force(&self, manifest: &Value, field_manager: &str) {
        let path = format!("{}?fieldManager={field_manager}&force=true", path(manifest));
        self.send_as("PATCH", "application/apply-patch+yaml", &path, manifest)
            .await;
    }

    /// A merge patch. Returns the object's revision.
    pub async fn patch(&self, object: &Value, patch: Value) -> u64 {
        revision(&self.send("PATCH", &path(object), &patch).await)
    }

    /// Returns the revision at which the deletion began, if the object has a finalizer.
    pub async fn delete(&self, object: &Value) -> Option<u64> {
        let answer = self.send("DELETE", &path(object), &json!({})).await;
        text(&answer["metadata"]["resourceVersion"]).parse().ok()
    }

    async fn report(&self, object: &Value, status: Value) {
        let path = format!("{}/status", path(object));
        self.send("PATCH", &path, &json!({"status": status})).await;
    }

    async fn read(&self, object: &Value) -> Value {
        self.server.get(&path(object)).await.1
    }

    async fn send(&self, method: &str, path: &str, body: &Value) -> Value {
        let content_type = match method {
            "PATCH" => "application/merge-patch+json",
            _ => "application/json",
        };
        self.send_as(method, content_type, path, body).await
    }

    async fn send_as(&self, method: &str, content_type: &str, path: &str, body: &Value) -> Value {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", content_type)
            .header("user-agent", self.client)
            .body(Full::new(Bytes::from(body.to_string())));

        let caller = caller_as(Some((self.user, "system:masters")));
        let (code, _, answer) = self.server.ask(request.unwrap(), caller).await;
        assert!(code < 300, "{method} {path}: {answer}");
        answer
    }
}

/// The definitions of both tools, their namespaces, and Flux's sources `shop` and `charts`.
pub async fn install(server: &Server) {
    let admin = Writer::person(server, "admin");
    for name in ["argocd", "flux-system"] {
        admin.apply(&namespace(name)).await;
    }

    let kinds = [
        (ARGO_CD, "Application"),
        (KUSTOMIZE, "Kustomization"),
        (HELM, "HelmRelease"),
        (SOURCES, "GitRepository"),
        (SOURCES, "HelmRepository"),
    ];
    for (api_version, kind) in kinds {
        admin.apply(&definition(api_version, kind)).await;
    }
    for (api_version, kind) in kinds {
        let path = format!("/apis/{api_version}/{}", plural(kind));
        for _ in 0..600 {
            if server.get(&path).await.0 == 200 {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    for (kind, name, url) in [
        ("GitRepository", "shop", REPOSITORY),
        ("HelmRepository", "charts", CHARTS),
    ] {
        let mut source = object(SOURCES, kind, "flux-system", name);
        source["spec"] = json!({"url": url});
        admin.apply(&source).await;
    }
}

/// The source of every Kustomization.
pub fn git_repository() -> Value {
    object(SOURCES, "GitRepository", "flux-system", "shop")
}

/// A commit's hash that repeats one digit.
pub fn commit(digit: char) -> String {
    digit.to_string().repeat(40)
}

pub fn object(api_version: &str, kind: &str, namespace: &str, name: &str) -> Value {
    let mut object = json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}});
    if !namespace.is_empty() {
        object["metadata"]["namespace"] = json!(namespace);
    }
    object
}

pub fn namespace(name: &str) -> Value {
    object("v1", "Namespace", "", name)
}

pub fn config_map(namespace: &str, name: &str, value: &str) -> Value {
    let mut map = object("v1", "ConfigMap", namespace, name);
    map["data"] = json!({"k": value});
    map
}

/// A source of an Application.
pub fn git(path: &str) -> Value {
    json!({"repoURL": REPOSITORY, "path": path, "targetRevision": "main"})
}

/// How Argo CD marks the objects of an Application.
#[derive(Clone, Copy)]
pub enum Tracking {
    Annotation,
    Label,
}

/// An Application in the namespace `argocd`, which syncs, heals and prunes by itself.
pub struct Application<'a> {
    pub manifest: Value,
    pub tracking: Tracking,
    controller: Writer<'a>,
    revisions: Vec<String>,
    wanted: Vec<Value>,
    extra: Vec<Value>,
}

impl<'a> Application<'a> {
    /// It writes nothing: a person or another Application applies `manifest`.
    pub fn new(server: &'a Server, name: &str, sources: &[Value]) -> Self {
        let mut manifest = object(ARGO_CD, "Application", "argocd", name);
        manifest["metadata"]["finalizers"] = json!(["resources-finalizer.argocd.argoproj.io"]);
        manifest["spec"] = json!({
            "project": "default",
            "destination": {"server": "https://kubernetes.default.svc", "namespace": name},
            "syncPolicy": {"automated": {"prune": true, "selfHeal": true}},
        });
        match sources {
            [source] => manifest["spec"]["source"] = source.clone(),
            several => manifest["spec"]["sources"] = json!(several),
        }

        Self {
            manifest,
            tracking: Tracking::Annotation,
            controller: Writer::argo_cd(server),
            revisions: Vec::new(),
            wanted: Vec::new(),
            extra: Vec::new(),
        }
    }

    /// A whole sync. `revisions` has one for each source, at which the sources have these objects.
    pub async fn sync(&mut self, revisions: &[&str], objects: &[Value]) {
        self.begin(revisions, objects).await;
        self.apply().await;
        self.finish().await;
    }

    /// The comparison finds a difference, and an operation is requested and taken up.
    pub async fn begin(&mut self, revisions: &[&str], objects: &[Value]) {
        self.revisions = revisions.iter().map(ToString::to_string).collect();
        self.extra = left_over(&self.wanted, objects);
        self.wanted = objects.to_vec();
        self.compare("OutOfSync").await;

        let sync = self.record().await;
        let operation = json!({"sync": sync, "initiatedBy": {"automated": true}});
        self.patch(json!({"operation": operation})).await;
        let state = json!({"phase": "Running", "operation": operation, "syncResult": null});
        self.patch(json!({"status": {"operationState": state}}))
            .await;
    }

    pub async fn apply(&self) {
        for object in &self.extra {
            self.controller.delete(object).await;
        }
        for object in &self.wanted {
            self.controller.apply(&self.tracked(object)).await;
        }
    }

    /// The history gets an entry, the operation ends, and the next comparison finds no difference.
    pub async fn finish(&mut self) {
        let mut result = self.record().await;
        let stored = self.controller.read(&self.manifest).await;
        let mut history = items(&stored["status"]["history"]).to_vec();
        history.push(result.clone());
        self.patch(json!({"status": {"history": history}})).await;

        result["resources"] = self
            .wanted
            .iter()
            .chain(&self.extra)
            .map(resource)
            .collect();
        let state = json!({"phase": "Succeeded", "syncResult": result});
        self.patch(json!({"operation": null, "status": {"operationState": state}}))
            .await;

        self.extra.clear();
        self.compare("Synced").await;
    }

    /// After the Application's deletion has begun: deletes its objects, and removes the finalizer.
    pub async fn finalize(&self) {
        for object in self.wanted.iter().rev() {
            self.controller.delete(object).await;
        }
        self.patch(json!({"metadata": {"finalizers": null}})).await;
    }

    /// The object with the mark of this Application.
    pub fn tracked(&self, object: &Value) -> Value {
        let name = text(&self.manifest["metadata"]["name"]);
        let mut tracked = object.clone();
        let metadata = &mut tracked["metadata"];
        match self.tracking {
            Tracking::Label => metadata["labels"]["app.kubernetes.io/instance"] = json!(name),
            Tracking::Annotation => {
                // A cluster-scoped object gets the destination's namespace.
                let namespace = metadata["namespace"].as_str().unwrap_or(name);
                let place = format!("{namespace}/{}", text(&metadata["name"]));
                let id = format!("{name}:{}/{}:{place}", group(object), text(&object["kind"]));
                metadata["annotations"]["argocd.argoproj.io/tracking-id"] = json!(id);
            }
        }
        tracked
    }

    async fn compare(&self, verdict: &str) {
        let mut resources = Vec::from_iter(self.wanted.iter().map(resource));
        for object in &self.extra {
            let mut extra = resource(object);
            extra["requiresPruning"] = json!(true);
            resources.push(extra);
        }

        let record = self.record().await;
        let spec = &self.controller.read(&self.manifest).await["spec"];
        let compared = json!({"source": spec["source"], "sources": spec["sources"], "destination": spec["destination"]});
        let sync = json!({"status": verdict, "comparedTo": compared, "revision": record["revision"], "revisions": record["revisions"]});
        self.patch(json!({"status": {"sync": sync, "resources": resources}}))
            .await;
    }

    /// The present sources with their revisions, as an operation, its result and the history have them.
    async fn record(&self) -> Value {
        let spec = &self.controller.read(&self.manifest).await["spec"];
        if spec["sources"].is_array() {
            return json!({"sources": spec["sources"], "revisions": self.revisions});
        }
        json!({"source": spec["source"], "revision": self.revisions[0]})
    }

    /// An Application has no status subresource.
    async fn patch(&self, patch: Value) {
        self.controller.patch(&self.manifest, patch).await;
    }
}

/// A Kustomization or a HelmRelease in the namespace `flux-system`. The order of its requests and their clients are those that
/// kustomize-controller 1.10.3 and helm-controller 1.7.3 were seen to have.
pub struct Flux<'a> {
    pub manifest: Value,
    /// An older helm-controller keeps none.
    pub has_inventory: bool,
    controller: Writer<'a>,
    applied: Vec<Value>,
    /// The number of Helm's newest record.
    version: usize,
}

impl<'a> Flux<'a> {
    /// It writes nothing: a person or another manager applies `manifest`. Its folder has its name.
    pub fn kustomization(server: &'a Server, name: &str) -> Self {
        let mut manifest = object(KUSTOMIZE, "Kustomization", "flux-system", name);
        let source = json!({"kind": "GitRepository", "name": "shop"});
        manifest["spec"] = json!({"interval": "10m", "path": format!("./{name}"), "prune": true, "sourceRef": source});
        let user = "system:serviceaccount:flux-system:kustomize-controller";
        Self::new(
            manifest,
            Writer::new(server, user, "kustomize-controller/v0.0.0"),
        )
    }

    /// The same for the chart of this name, whose release and records are in the namespace of this name.
    pub fn helm_release(server: &'a Server, name: &str) -> Self {
        let mut manifest = object(HELM, "HelmRelease", "flux-system", name);
        let chart =
            json!({"chart": name, "sourceRef": {"kind": "HelmRepository", "name": "charts"}});
        manifest["spec"] = json!({"interval": "10m", "chart": {"spec": chart}, "releaseName": name, "targetNamespace": name, "storageNamespace": name});
        let user = "system:serviceaccount:flux-system:helm-controller";
        Self::new(
            manifest,
            Writer::new(server, user, "helm-controller/v0.0.0"),
        )
    }

    fn new(mut manifest: Value, controller: Writer<'a>) -> Self {
        manifest["metadata"]["finalizers"] = json!(["finalizers.fluxcd.io"]);
        Self {
            manifest,
            has_inventory: true,
            controller,
            applied: Vec::new(),
            version: 0,
        }
    }

    /// One reconciliation of a commit or a chart's version. The status lists a new object only at its end.
    pub async fn sync(&mut self, revision: &str, objects: &[Value]) {
        self.begin(revision).await;
        if self.is_release() {
            self.version += 1;
            self.controller.apply(&self.record(self.version)).await;
        }

        let (field_manager, _) = self.controller.client.split_once('/').unwrap();
        for object in objects {
            let tracked = self.tracked(object);
            self.applier().force(&tracked, field_manager).await;
        }
        for object in left_over(&self.applied, objects) {
            self.applier().delete(&object).await;
        }
        self.applied = objects.to_vec();

        self.finish(revision).await;
    }

    /// A reconciliation that applies nothing.
    pub async fn fail(&self, revision: &str, reason: &str) {
        self.begin(revision).await;
        let failed = [
            condition("Reconciling", "True", "ProgressingWithRetry"),
            condition("Ready", "False", reason),
        ];
        self.report(json!({"conditions": failed})).await;
    }

    /// After the manager's deletion has begun: deletes its objects and Helm's records, and removes the finalizer.
    pub async fn finalize(&self) {
        for object in self.applied.iter().rev() {
            self.applier().delete(object).await;
        }
        for version in 1..=self.version {
            self.controller.delete(&self.record(version)).await;
        }

        let patch = json!({"metadata": {"finalizers": null}});
        self.controller.patch(&self.manifest, patch).await;
    }

    /// Helm's record of a version of the release.
    pub fn record(&self, version: usize) -> Value {
        let name = text(&self.manifest["metadata"]["name"]);
        let key = format!("sh.helm.release.v1.{name}.v{version}");
        let mut record = object("v1", "Secret", name, &key);
        record["metadata"]["labels"] = json!({"owner": "helm", "name": name, "version": version.to_string(), "status": "deployed"});
        record["type"] = json!("helm.sh/release.v1");
        record["stringData"] = json!({"release": "x"});
        record
    }

    /// Flux patches its conditions first, and the rest of its status in another request.
    async fn begin(&self, revision: &str) {
        let working = [condition("Reconciling", "True", "Progressing")];
        self.report(json!({"conditions": working})).await;

        let attempt = if self.is_release() {
            json!({"lastAttemptedRevision": revision, "storageNamespace": self.manifest["metadata"]["name"]})
        } else {
            json!({"lastAttemptedRevision": format!("main@sha1:{revision}")})
        };
        self.report(attempt).await;
    }

    async fn finish(&self, revision: &str) {
        let stored = self.controller.read(&self.manifest).await;
        let entries = Vec::from_iter(self.applied.iter().map(inventory_entry));
        let inventory = self.has_inventory.then(|| json!({"entries": entries}));

        let mut rest = json!({"observedGeneration": stored["metadata"]["generation"]});
        if self.is_release() {
            let name = &stored["metadata"]["name"];
            let snapshot = json!({"name": name, "namespace": name, "version": self.version, "chartVersion": revision, "status": "deployed"});
            self.report(json!({"history": [snapshot], "inventory": inventory}))
                .await;
        } else {
            rest["lastAppliedRevision"] = json!(format!("main@sha1:{revision}"));
            rest["inventory"] = json!(inventory);
        }

        let ready = [condition("Ready", "True", "Succeeded")];
        self.report(json!({"conditions": ready})).await;
        self.report(rest).await;
    }

    /// Helm's library, inside the helm-controller, sets no client name.
    fn applier(&self) -> Writer<'a> {
        if !self.is_release() {
            return self.controller;
        }
        Writer {
            client: "Go-http-client/2.0",
            ..self.controller
        }
    }

    fn tracked(&self, object: &Value) -> Value {
        let (group, name) = (group(&self.manifest), &self.manifest["metadata"]["name"]);
        let mut tracked = object.clone();
        let metadata = &mut tracked["metadata"];
        metadata["labels"][format!("{group}/name")] = name.clone();
        metadata["labels"][format!("{group}/namespace")] = json!("flux-system");
        if self.is_release() {
            metadata["annotations"]["meta.helm.sh/release-name"] = name.clone();
            metadata["annotations"]["meta.helm.sh/release-namespace"] = name.clone();
        }
        tracked
    }

    fn is_release(&self) -> bool {
        self.manifest["kind"] == "HelmRelease"
    }

    async fn report(&self, status: Value) {
        self.controller.report(&self.manifest, status).await;
    }
}

fn definition(api_version: &str, kind: &str) -> Value {
    let (group, version) = api_version.split_once('/').unwrap();
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let mut version = json!({"name": version, "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}});
    if api_version != ARGO_CD {
        version["subresources"] = json!({"status": {}});
    }

    let name = format!("{}.{group}", plural(kind));
    let mut definition = object(
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        "",
        &name,
    );
    let names = json!({"plural": plural(kind), "kind": kind});
    definition["spec"] =
        json!({"group": group, "scope": "Namespaced", "names": names, "versions": [version]});
    definition
}

pub fn path(object: &Value) -> String {
    let api_version = text(&object["apiVersion"]);
    let root = if api_version == "v1" { "api" } else { "apis" };
    let scope = match text(&object["metadata"]["namespace"]) {
        "" => String::new(),
        namespace => format!("/namespaces/{namespace}"),
    };
    let (plural, name) = (
        plural(text(&object["kind"])),
        text(&object["metadata"]["name"]),
    );
    format!("/{root}/{api_version}{scope}/{plural}/{name}")
}

fn plural(kind: &str) -> String {
    let kind = kind.to_lowercase();
    match kind.strip_suffix('y') {
        Some(stem) => format!("{stem}ies"),
        None => format!("{kind}s"),
    }
}

fn group(object: &Value) -> &str {
    let group = text(&object["apiVersion"]).split_once('/');
    group.map_or("", |(group, _)| group)
}

fn revision(object: &Value) -> u64 {
    text(&object["metadata"]["resourceVersion"])
        .parse()
        .unwrap()
}

fn left_over(applied: &[Value], wanted: &[Value]) -> Vec<Value> {
    let is_extra = |object: &&Value| wanted.iter().all(|it| path(it) != path(object));
    applied.iter().filter(is_extra).cloned().collect()
}

fn resource(object: &Value) -> Value {
    let metadata = &object["metadata"];
    json!({"group": group(object), "kind": object["kind"], "namespace": text(&metadata["namespace"]), "name": metadata["name"]})
}

fn inventory_entry(object: &Value) -> Value {
    let entry = resource(object);
    let parts = ["namespace", "name", "group", "kind"].map(|field| text(&entry[field]));
    json!({"id": parts.join("_"), "v": "v1"})
}

fn condition(name: &str, status: &str, reason: &str) -> Value {
    json!({"type": name, "status": status, "reason": reason})
}
