//! Sends the steps of a plan to the source. Each write names the version that its guard has checked.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use http::Method;
use kinds::patch::ownership;
use protocol::{Key, NewUids, SourcePlan, SourceStep};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use types::definition::{DEFINITIONS, name_of};
use types::json::{ensure_map, entries, text};
use types::write::STUB_ANNOTATION;

use super::patch;
use crate::commands::resource::escape;
use crate::rest::{RequestError, Server};

/// Of one write, while others keep changing the object.
const MAX_TRIES: usize = 20;
/// For a deletion to finish, or for what a new object needs.
const MAX_WAIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const BUSY: &str = "others keep changing it";

pub struct Writer<'a> {
    server: &'a Server,
    plan: &'a SourcePlan,
    is_dry_run: bool,
    deletes_volume_data: bool,
    uids: NewUids,
    pub done: Vec<Done>,
    /// The number of finished steps.
    pub finished: usize,
}

#[derive(Serialize)]
pub struct Done {
    action: &'static str,
    key: Key,
}

impl std::fmt::Display for Done {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.action, eventstore::Key::from(&self.key))
    }
}

/// In the version of `object`.
pub fn path(key: &Key, object: &Value) -> String {
    format!("{}/{}", collection(key, object), escape(&key.name))
}

fn collection(key: &Key, object: &Value) -> String {
    let (root, plural) = key
        .resource
        .split_once('/')
        .map_or(("api", &*key.resource), |(_, plural)| ("apis", plural));
    let namespace = if key.namespace.is_empty() {
        String::new()
    } else {
        format!("namespaces/{}/", key.namespace)
    };
    format!(
        "/{root}/{}/{namespace}{plural}",
        text(&object["apiVersion"])
    )
}

impl<'a> Writer<'a> {
    pub fn new(
        server: &'a Server,
        plan: &'a SourcePlan,
        is_dry_run: bool,
        deletes_volume_data: bool,
    ) -> Self {
        Self {
            server,
            plan,
            is_dry_run,
            deletes_volume_data,
            uids: plan.new_uids(),
            done: Vec::new(),
            finished: 0,
        }
    }

    pub async fn run(&mut self) -> Result<()> {
        // Each with what was sent for it, which lacks the references to later objects.
        let mut unlinked: Vec<(&SourceStep, Value)> = Vec::new();
        for step in &self.plan.steps {
            let (key, wanted) = (&step.key, self.uids.resolve(&step.wanted));
            match (&step.recorded, &wanted) {
                (_, Value::Null) => self.delete(step).await,
                (Value::Null, _) => self.create(key, &wanted).await,
                (recorded, _) => self.update(key, recorded, &wanted, "updated").await,
            }
            .with_context(|| eventstore::Key::from(key).to_string())?;
            for (earlier, sent) in &mut unlinked {
                let linked = self.resolved(&earlier.wanted);
                if linked != *sent {
                    self.update(&earlier.key, sent, &linked, "linked")
                        .await
                        .with_context(|| eventstore::Key::from(&earlier.key).to_string())?;
                    *sent = linked;
                }
            }
            unlinked.extend((wanted != step.wanted).then(|| (step, self.resolved(&step.wanted))));
            self.finished += 1;
        }
        Ok(())
    }

    /// Also with the object's own new uid.
    fn resolved(&self, wanted: &Value) -> Value {
        let mut object = self.uids.resolve(wanted);
        if let Some(uid) = self.uids.0.get(text(&wanted["metadata"]["uid"])) {
            object["metadata"]["uid"] = uid.clone();
        }
        object
    }

    pub async fn find(&self, path: &str) -> Result<Option<Value>, RequestError> {
        match self.server.call(Method::GET, path, &Value::Null).await {
            Err(error) if error.code() == Some(404) => Ok(None),
            answer => answer.map(Some),
        }
    }

    async fn write(
        &self,
        method: Method,
        path: &str,
        manager: &str,
        body: &Value,
    ) -> Result<Value, RequestError> {
        let dry_run = if self.is_dry_run { "&dryRun=All" } else { "" };
        self.server
            .call(
                method,
                &format!(
                    "{path}?fieldManager={}&fieldValidation=Strict{dry_run}",
                    escape(manager)
                ),
                body,
            )
            .await
    }

    /// None if the object is no longer at the version of `live`.
    async fn patch(
        &self,
        path: &str,
        manager: &str,
        live: &Value,
        mut operations: Vec<Value>,
    ) -> Result<Option<Value>, RequestError> {
        operations.push(json!({"op": "replace", "path": "/metadata/resourceVersion", "value": live["metadata"]["resourceVersion"]}));
        unless_conflict(
            self.write(Method::PATCH, path, manager, &operations.into())
                .await,
        )
    }

    fn note(&mut self, action: &'static str, key: &Key) {
        self.done.push(Done {
            action,
            key: key.clone(),
        });
    }

    async fn find_same(&self, path: &str, known: &Value) -> Result<Option<Value>> {
        let live = self.find(path).await?;
        ensure!(
            live.as_ref()
                .is_none_or(|it| it["metadata"]["uid"] == known["metadata"]["uid"]),
            "it has been deleted and created again"
        );
        Ok(live)
    }

    pub async fn update(
        &mut self,
        key: &Key,
        recorded: &Value,
        wanted: &Value,
        action: &'static str,
    ) -> Result<()> {
        let (path, manager) = (&path(key, wanted), patch::manager(recorded, wanted));
        for _ in 0..MAX_TRIES {
            let mut live = self
                .find_same(path, recorded)
                .await?
                .context("it has been deleted")?;
            let operations = patch::operations(recorded, wanted, &live)
                .map_err(|field| anyhow!("{field} no longer has the recorded value"))?;
            if operations.is_empty() {
                return Ok(());
            }
            if let Some(stored) = self.patch(path, manager, &live, operations).await? {
                self.note(action, key);
                ownership::shift(&mut live, recorded, wanted);
                self.return_fields(path, manager, &stored, &live).await?;
                let other = patch::operations(recorded, wanted, &stored)
                    .map_or_else(Some, |rest| Some(text(&rest.first()?["path"]).to_owned()));
                return other.map_or(Ok(()), |field| {
                    Err(anyhow!(
                        "the source's defaults or webhooks give {field} another value"
                    ))
                });
            }
        }
        bail!(BUSY)
    }

    /// Kubernetes gives each changed field to the writer, as an update, with which its next server-side apply would conflict. Only a write
    /// that changes no value can set the owners to those of `goal`.
    async fn return_fields(
        &self,
        path: &str,
        manager: &str,
        stored: &Value,
        goal: &Value,
    ) -> Result<()> {
        let mut live = stored.clone();
        for _ in 0..MAX_TRIES {
            if self.is_dry_run
                || !ownership::shift(&mut live, stored, goal)
                || live["metadata"]["managedFields"].is_null()
            {
                return Ok(());
            }
            let owners = json!({"op": "add", "path": "/metadata/managedFields", "value": live["metadata"]["managedFields"]});
            if self
                .patch(path, manager, &live, vec![owners])
                .await
                .context("failed to set its field managers")?
                .is_some()
            {
                return Ok(());
            }
            live = self
                .find_same(path, stored)
                .await?
                .context("it has been deleted")?;
        }
        bail!("failed to set its field managers: {BUSY}")
    }

    async fn create(&mut self, key: &Key, wanted: &Value) -> Result<()> {
        let (mut body, manager, deadline) = (
            wanted.clone(),
            patch::manager(&Value::Null, wanted),
            Instant::now() + MAX_WAIT,
        );
        ensure_map(&mut body["metadata"])
            .retain(|field, _| field != "uid" && field != "managedFields");
        let stored = loop {
            match self
                .write(Method::POST, &collection(key, wanted), manager, &body)
                .await
            {
                Ok(stored) => {
                    self.note("created", key);
                    break stored;
                }
                Err(error) if self.is_dry_run && self.needs_earlier_step(key, &error) => {
                    self.note("unchecked", key);
                    return Ok(());
                }
                // A controller makes it as soon as the namespace exists.
                Err(error)
                    if error.code() == Some(409)
                        && key.resource == "serviceaccounts"
                        && key.name == "default" =>
                {
                    let live = self
                        .find(&path(key, wanted))
                        .await?
                        .context("it has been deleted")?;
                    let empty = json!({"metadata": {"uid": live["metadata"]["uid"]}});
                    return self.update(key, &empty, wanted, "updated").await;
                }
                Err(error) if Instant::now() < deadline && self.needs_earlier_step(key, &error) => {
                    sleep(POLL_INTERVAL).await
                }
                Err(error) => return Err(error.into()),
            }
        };
        if !self.is_dry_run {
            self.uids.0.insert(
                text(&wanted["metadata"]["uid"]).to_owned(),
                stored["metadata"]["uid"].clone(),
            );
        }
        self.return_fields(&path(key, wanted), manager, &stored, wanted)
            .await
    }

    /// Whether the refusal can be due to a step that has not taken effect yet.
    fn needs_earlier_step(&self, key: &Key, error: &RequestError) -> bool {
        self.plan.steps[..self.finished].iter().any(|step| {
            match (error.code(), &*step.key.resource) {
                (Some(409), _) => step.key == *key,
                _ if !step.recorded.is_null() => false,
                (Some(403 | 404), "namespaces") => {
                    step.key.name == key.namespace && (self.is_dry_run || key.resource == "pods")
                }
                (Some(404), DEFINITIONS) => {
                    name_of(&key.resource).is_some_and(|it| it == step.key.name)
                }
                (Some(404), role) => {
                    role.ends_with("roles") && key.resource.ends_with("rolebindings")
                }
                (Some(403), "serviceaccounts") => key.resource == "pods",
                _ => false,
            }
        })
    }

    async fn delete(&mut self, step: &SourceStep) -> Result<()> {
        let path = &path(&step.key, &step.recorded);
        for _ in 0..MAX_TRIES {
            let live = self.find_same(path, &step.recorded).await?;
            let Some(live) = live.filter(|it| it["metadata"]["deletionTimestamp"].is_null()) else {
                return Ok(());
            };
            ensure!(
                is_unchanged(&step.recorded, &live),
                "it is not deleted, because it has changed since it was recorded"
            );
            if !self.deletes_volume_data {
                self.retain_volumes(step).await?;
            }
            let options = json!({
            "apiVersion": "v1", "kind": "DeleteOptions",
            "preconditions": {"uid": live["metadata"]["uid"], "resourceVersion": live["metadata"]["resourceVersion"]},
            "propagationPolicy": if step.orphans { "Orphan" } else { "Background" },
            "dryRun": Vec::from_iter(self.is_dry_run.then_some("All")),
            });
            if unless_conflict(self.server.call(Method::DELETE, path, &options).await)?.is_some() {
                self.note("deleted", &step.key);
                return Ok(());
            }
        }
        bail!(BUSY)
    }
}

fn unless_conflict(answer: Result<Value, RequestError>) -> Result<Option<Value>, RequestError> {
    match answer {
        Err(error) if error.code() == Some(409) => Ok(None),
        answer => answer.map(Some),
    }
}

fn is_unchanged(recorded: &Value, live: &Value) -> bool {
    if let Some(version) = recorded["metadata"]["annotations"].get(STUB_ANNOTATION) {
        return *version == live["metadata"]["resourceVersion"];
    }
    entries(recorded).chain(entries(live)).all(|(field, _)| {
        field == "metadata" || field == "status" || recorded[field] == live[field]
    }) && ["labels", "annotations"]
        .iter()
        .all(|field| recorded["metadata"][field] == live["metadata"][field])
}
