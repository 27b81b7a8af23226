//! Makes the planned change in the sandbox. The caller needs the rights that the real change would need.

use super::report::item;
use super::sandbox::Sandbox;
use apiserver::filters::authorization::authorize_confirmed;
use apiserver::handlers::atomic_apply;
use apiserver::handlers::planned::{self, Action};
use apiserver::request::RequestContext;
use eventstore::{Command, Intent, Key};
use protocol::{Consequence, Manifest, PlanItem, PlanRequest};
use replica::Draft;
use seams::blocking;
use types::access::Access;
use types::conditions::{self, Condition};
use types::error::StatusError;
use types::selector::LabelSelector;
use types::write::Operation;

pub(super) async fn make(
    call: &RequestContext,
    sandbox: &mut Sandbox,
    request: &PlanRequest,
) -> Result<(), StatusError> {
    if !request.files.is_empty() {
        let keys = apply(call, sandbox, &request.files).await?;
        sandbox.record.named.extend(keys);
    }
    let deletions = request.delete.iter().map(|key| {
        (
            Action::Delete,
            Key::new(&key.resource, &key.namespace, &key.name),
        )
    });
    let cordons = request
        .drain
        .iter()
        .map(|name| (Action::Cordon, Key::node_object(name)));
    for (action, key) in Vec::from_iter(deletions.chain(cordons)) {
        let refusal = act(call, sandbox, action, &key).await?;
        sandbox
            .record
            .named
            .extend(matches!(action, Action::Delete).then(|| key.clone()));
        sandbox
            .record
            .items
            .extend(refusal.map(|error| item(Consequence::Refused, &key, error.message)));
    }
    let record = &mut sandbox.record;
    record.written.extend(
        record
            .named
            .iter()
            .filter(|it| record.changed.contains_key(it))
            .cloned(),
    );
    if let Some(selector) = &request.lose {
        lose(call, sandbox, selector).await?;
    }
    blocking(|| sandbox.run());
    if !request.drain.is_empty() {
        drain(call, sandbox, &request.drain).await?;
    }
    Ok(())
}

/// As kubectl does, it goes on past a refused object. Returns the keys of all objects.
pub(super) async fn apply(
    call: &RequestContext,
    sandbox: &mut Sandbox,
    files: &[Manifest],
) -> Result<Vec<Key>, StatusError> {
    let applied = atomic_apply::admit(call, &sandbox.registry, files).await?;
    if let Some(failure) = applied
        .failures
        .iter()
        .find(|failure| failure.is_unauthorized || failure.error.code == 413)
    {
        return Err(failure.error.clone());
    }
    let refusals = applied
        .failures
        .iter()
        .map(|it| (Consequence::Refused, &it.source, &it.error.message));
    let warnings = applied.objects.iter().flat_map(|it| {
        it.warnings
            .iter()
            .map(|warning| (Consequence::Warning, &it.source, warning))
    });
    let items = refusals
        .chain(warnings)
        .map(|(consequence, source, text)| PlanItem {
            consequence,
            message: format!("{source}: {text}"),
            ..PlanItem::default()
        });
    sandbox.record.items.extend(items);
    append(
        call,
        sandbox,
        Draft::objects(
            Intent::Update,
            applied.prepared.expectations,
            applied.prepared.changes,
        ),
    )?;
    Ok(applied.keys)
}

fn append(call: &RequestContext, sandbox: &mut Sandbox, draft: Draft) -> Result<(), StatusError> {
    if draft.command.changes().is_empty()
        || sandbox.append(vec![(call.request().actor, draft)]) == 1
    {
        Ok(())
    } else {
        Err(StatusError::bad_request(
            "the changes conflict with each other; plan them one at a time",
        ))
    }
}

/// Returns admission's refusal, if there is one.
async fn act(
    call: &RequestContext,
    sandbox: &mut Sandbox,
    action: Action,
    key: &Key,
) -> Result<Option<StatusError>, StatusError> {
    match planned::admit(call, &sandbox.registry, action, key).await? {
        Ok(draft) => append(call, sandbox, draft).map(|()| None),
        Err(refusal) => Ok(Some(refusal)),
    }
}

async fn lose(call: &RequestContext, sandbox: &mut Sandbox, text: &str) -> Result<(), StatusError> {
    // Without a name, because a node may patch only itself.
    for verb in ["patch", "list"] {
        let access = Access::to(verb, "", "nodes", "", "");
        authorize_confirmed(&call.api, &call.user, &access).await?;
    }
    let selector = LabelSelector::parse(text)?;
    let nodes = sandbox
        .world
        .list("nodes", None)
        .filter(|node| node.object.key.name == text || selector.matches(&node.meta.labels));
    let nodes = Vec::from_iter(nodes.map(|node| node.object.clone()));
    if nodes.is_empty() {
        return Err(StatusError::bad_request(format!(
            "no node has the name or the labels {text:?}"
        )));
    }
    for node in nodes {
        if let Some(session) = sandbox.view().session(&node.key.name) {
            let command = Command::LoseSession {
                node: node.key.name.clone(),
                epoch: session.epoch,
            };
            sandbox.append(vec![(
                sandbox.server(),
                Draft {
                    intent: Intent::Session,
                    expectations: Vec::new(),
                    command,
                },
            )]);
        } else {
            let (mut object, unknown) = (
                node.to_value(),
                Condition::new(
                    "Ready",
                    "Unknown",
                    "NodeStatusUnknown",
                    "The plan assumes that the node is lost.",
                ),
            );
            conditions::set(
                &mut object["status"],
                &unknown,
                &serde_json::json!({}),
                sandbox.view().time(),
            );
            sandbox.write(&node.key, Operation::Status(object));
        }
    }
    Ok(())
}

/// Evicts as `kubectl drain --ignore-daemonsets --force` does, and tries again for as long as that frees the nodes of another pod.
async fn drain(
    call: &RequestContext,
    sandbox: &mut Sandbox,
    nodes: &[String],
) -> Result<(), StatusError> {
    authorize_confirmed(
        &call.api,
        &call.user,
        &Access::to("list", "", "pods", "", ""),
    )
    .await?;
    let mut left = std::collections::BTreeMap::new();
    for (cached, _) in nodes.iter().flat_map(|node| sandbox.world.pods_on(node)) {
        let is_mirror =
            !cached.object.to_value()["metadata"]["annotations"]["kubernetes.io/config.mirror"]
                .is_null();
        if !is_mirror
            && cached
                .meta
                .controller()
                .is_none_or(|owner| owner.kind != "DaemonSet")
        {
            left.insert(cached.object.key.clone(), (cached.object.uid(), None));
        }
    }
    loop {
        let count = left.len();
        for (key, (uid, _)) in std::mem::take(&mut left) {
            let stays = sandbox
                .view()
                .get(&key)
                .is_some_and(|pod| pod.uid() == uid && !pod.is_terminating());
            if stays
                && sandbox.is_within_bounds()
                && let Some(refusal) = act(call, sandbox, Action::Evict, &key).await?
            {
                left.insert(key, (uid, Some(refusal)));
            }
            tokio::task::yield_now().await;
        }
        if left.len() == count {
            break;
        }
        blocking(|| sandbox.run());
    }
    for (key, refusal) in left
        .into_iter()
        .filter_map(|(key, (_, refusal))| Some((key, refusal?)))
    {
        sandbox.record.items.push(
            match refusal.details["causes"][0]["message"]
                .as_str()
                .filter(|_| refusal.code == 429)
            {
                Some(budget) => item(Consequence::Blocked, &key, budget),
                None => item(Consequence::Refused, &key, refusal.message),
            },
        );
    }
    Ok(())
}
