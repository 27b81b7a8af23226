//! `POST /reckon/v1/plan`: makes a change in a copy of the state, and lets the controllers run ahead. See docs/history/plan.md.
//!
//! `sandbox` is the copy with the production reconcilers, admission and apply. `nodes` stands in for the agents, `change` makes the
//! user's requests, and `health` and `report` compare the end with the start.

mod change;
mod health;
mod nodes;
mod not_run;
mod report;
mod sandbox;
pub mod takeover;
pub(crate) mod trial;

use apiserver::Routes;
use apiserver::filters::authorization::authorize_confirmed;
use apiserver::filters::own_routes::{HISTORY, own};
use apiserver::handlers::atomic_apply;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, unavailable};
use audit::Viewer;
use eventstore::{Key, View};
use futures::future::BoxFuture;
use protocol::{Plan, PlanRequest};
use reconcilers::World;
use sandbox::Sandbox;
use seams::blocking;
use shares::Pool;
use std::collections::BTreeSet;
use std::time::Duration;
use types::error::StatusError;
use why::Worlds;

/// Each takes a core, and memory for what it changes.
const MAX_PLANS: usize = 2;
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Objects to delete and nodes to drain.
const MAX_TARGETS: usize = 2_000;

pub(crate) struct PlanRoutes {
    worlds: Worlds,
    running: Pool,
}

impl Routes for PlanRoutes {
    fn paths(&self) -> &'static [&'static str] {
        &["/reckon/v1/plan"]
    }

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
        Box::pin(async { Ok(Reply::json(200, &self.plan(call).await?)) })
    }
}

impl PlanRoutes {
    pub fn new(worlds: Worlds) -> Self {
        Self {
            worlds,
            running: Pool::new(MAX_PLANS),
        }
    }

    async fn start(
        &self,
        call: &RequestContext,
        request: &PlanRequest,
    ) -> Result<(u64, View, World), StatusError> {
        let store = call.replica().store();
        let Some(at) = &request.at else {
            let (view, world) = self.worlds.current(store).await;
            return Ok((view.revision, view, world));
        };
        authorize_confirmed(
            &call.api,
            &call.user,
            &own("get", HISTORY, call.query.text("namespace")),
        )
        .await?;
        let revision = audit::moment_or_now(call, at).await?.revision();
        let namespaces = namespaces(call, request)?;
        let scope = replay::Scope {
            catalog: &call.catalog,
            namespaces: &Vec::from_iter(namespaces.iter().map(String::as_str)),
        };
        let (view, world) = blocking(|| replay::state_at(store, revision, scope, call.deadline))?;
        Ok((revision, view, world))
    }

    async fn plan(&self, call: &RequestContext) -> Result<Plan, StatusError> {
        let turn =
            tokio::time::timeout(MAX_WAIT, self.running.take(call.user.share_holder(), 1)).await;
        let _turn = turn.map_err(|_| {
            StatusError::too_many_requests(
                "this server is busy with other plans; try again later",
                5,
            )
        })?;
        let request = parse(call)?;
        call.replica()
            .linearizable(call.deadline)
            .await
            .map_err(|error| unavailable(&error))?;
        let viewer = Viewer::of(call).await?;
        let (revision, view, world) = self.start(call, &request).await?;
        let past = request.at.is_some().then(|| view.clone());
        let mut sandbox = Sandbox::new(call.registry(), view, world);
        if let Some(since) = &request.since {
            let keys = change::apply(call, &mut sandbox, &request.files).await?;
            if let Some(refused) = sandbox
                .record
                .items
                .iter()
                .find(|item| item.consequence.is_problem())
            {
                return Err(StatusError::bad_request(refused.message.clone()));
            }
            loop {
                let plan =
                    audit::policy_check::run(call, &viewer, sandbox.view(), &keys, since).await;
                if !viewer.confirm().await {
                    return plan;
                }
            }
        }
        if request.at.is_some() {
            // Before a 404 can tell which names existed.
            let deleted = request.delete.iter().map(|it| key_of(call, it));
            check_past(&viewer, &Vec::from_iter(deleted), revision)?;
        }
        // What is under way already is no effect of the change.
        let before = blocking(|| sandbox.settle());
        change::make(call, &mut sandbox, &request).await?;
        if request.at.is_some() {
            check_past(&viewer, &sandbox.record.named, revision)?;
        }
        let assumed = BTreeSet::from_iter(request.assume.iter().map(|it| key_of(call, it)));
        loop {
            let mut plan =
                blocking(|| health::of(call, &viewer, revision, &before, &sandbox, &assumed))?;
            if let Some(past) = &past {
                blocking(|| mask_messages(&viewer, past, &sandbox.record.named, &mut plan));
            }
            if !viewer.confirm().await {
                return Ok(plan);
            }
        }
    }
}

/// The namespaces whose objects a request names. An empty name stands for all.
fn namespaces(
    call: &RequestContext,
    request: &PlanRequest,
) -> Result<BTreeSet<String>, StatusError> {
    let mut names = atomic_apply::namespaces(call, &request.files)?;
    for target in &request.delete {
        names.insert(match target.resource.as_str() {
            "namespaces" => target.name.clone(),
            _ => target.namespace.clone(),
        });
    }
    Ok(names)
}

fn key_of(call: &RequestContext, target: &protocol::PlanTarget) -> Key {
    let kind = call.catalog.by_resource(&target.resource);
    if kind.is_none_or(|kind| kind.namespaced) {
        Key::new(&target.resource, &target.namespace, &target.name)
    } else {
        Key::new(&target.resource, "", &target.name)
    }
}

/// A refusal can quote a past object, and a new policy's message any past Secret.
fn check_past<'a>(
    viewer: &Viewer,
    named: impl IntoIterator<Item = &'a Key>,
    revision: u64,
) -> Result<(), StatusError> {
    let is_allowed = |key: &Key| {
        viewer.sees_at(key, revision)
            && !key.resource.contains("admissionpolic")
            && key.resource != "secrets"
    };
    match named
        .into_iter()
        .find(|key| !viewer.is_administrator() && !is_allowed(key))
    {
        Some(key) => Err(StatusError::forbidden(
            "",
            "",
            "",
            &format!("you may not plan a change of {key} in the past"),
        )),
        None => Ok(()),
    }
}

/// A refusal can quote the past version of an object that the request names, or of the item's own.
fn mask_messages(viewer: &Viewer, past: &View, named: &BTreeSet<Key>, plan: &mut Plan) {
    let mut keys = named.clone();
    let own = plan
        .items
        .iter()
        .flat_map(|it| it.key.iter().chain(&it.owner));
    keys.extend(own.map(Key::from));

    for object in keys.iter().filter_map(|key| past.get(key)) {
        if let Some(mask) = viewer.removed_values(&object.key) {
            let messages = plan.items.iter_mut().map(|it| &mut it.message);
            mask.mask_messages(object.to_value(), messages);
        }
    }
}

fn parse(call: &RequestContext) -> Result<PlanRequest, StatusError> {
    if call.info.verb != "create" {
        return Err(StatusError::method_not_allowed());
    }
    let request: PlanRequest = serde_json::from_slice(&call.body)
        .map_err(|error| StatusError::bad_request(format!("invalid plan request: {error}")))?;
    let fault =
        match request.delete.len() + request.drain.len() + usize::from(request.lose.is_some()) {
            0 if request.files.is_empty() => {
                "there is nothing to plan: give files, delete, drain or lose".to_owned()
            }
            _ if request.since.is_some() && request.at.is_some() => {
                "since and at exclude each other".to_owned()
            }
            1.. if request.since.is_some() => "since goes only with files".to_owned(),
            ..=MAX_TARGETS => return Ok(request),
            _ => format!("a plan takes at most {MAX_TARGETS} objects to delete and nodes to drain"),
        };
    Err(StatusError::bad_request(fault))
}
