//! A user's deletion, cordon or eviction, authorized as the request would be, and admitted in a sandbox for `reckon plan`.

use crate::filters::authorization::authorize_confirmed;
use crate::registry::{Answers, Plan, Registry, Webhooks};
use crate::request::{RequestContext, Target};
use admission::write::{Origin, Overlay, Transaction};
use eventstore::{Intent, Key};
use replica::Draft;
use types::access::Access;
use types::deletion::{DeleteOptions, Propagation};
use types::error::StatusError;
use types::write::Operation;

#[derive(Clone, Copy)]
pub enum Action {
    Delete,
    Cordon,
    Evict,
}

/// The outer error is a missing right or object, and the inner one is admission's refusal.
pub async fn admit(
    call: &RequestContext,
    sandbox: &Registry,
    action: Action,
    key: &Key,
) -> Result<Result<Draft, StatusError>, StatusError> {
    let kind = call
        .catalog
        .by_resource(&key.resource)
        .ok_or_else(|| StatusError::bad_request(format!("unknown resource {:?}", key.resource)))?;
    let target = Target {
        kind: kind.clone(),
        namespace: key.namespace.to_string(),
        name: key.name.to_string(),
    };
    let key = &target.key();
    let (verb, resource) = match action {
        Action::Delete => ("delete", kind.plural.as_str()),
        Action::Cordon => ("patch", "nodes"),
        Action::Evict => ("create", "pods/eviction"),
    };
    let namespace = if key.resource == "namespaces" {
        &key.name
    } else {
        &key.namespace
    };
    authorize_confirmed(
        &call.api,
        &call.user,
        &Access::to(verb, &kind.group, resource, namespace, &key.name),
    )
    .await?;
    let view = sandbox.view();
    let object = view.get(key).ok_or_else(|| target.not_found())?;
    // As kubectl asks.
    let options = DeleteOptions {
        propagation: Some(Propagation::Background),
        ..DeleteOptions::default()
    };
    let single = |intent, operation| {
        Ok(Plan::new(
            intent,
            vec![sandbox.resolve(key.clone(), operation)?],
        ))
    };
    let plan = match action {
        Action::Delete => single(
            Intent::Delete {
                grace_s: None,
                propagation: "Background".into(),
            },
            Operation::Delete(options),
        ),
        Action::Cordon => {
            let mut node = object.to_value();
            node["spec"]["unschedulable"] = true.into();
            single(Intent::Update, Operation::Update(node))
        }
        Action::Evict => super::eviction::plan(call, &target, &options, &view, view.time()),
    };
    Ok(async { draft(call, sandbox, plan?).await }.await)
}

async fn draft(
    call: &RequestContext,
    sandbox: &Registry,
    plan: Plan,
) -> Result<Draft, StatusError> {
    let mut env = sandbox.environment(Origin::Client, &call.request().actor);
    env.requester = Some(call.requester.clone());
    let (mut transaction, answers) = (
        Transaction::new(&env, Overlay::new(sandbox.view())),
        Answers::until(call.deadline),
    );
    for write in plan.writes {
        let admitted = sandbox
            .admit(
                &mut transaction,
                write,
                Webhooks::Call {
                    deadline: call.deadline,
                },
                &answers,
            )
            .await;
        admitted.map_err(|refusal| *refusal.status)?;
    }
    let prepared = transaction.finish();
    Ok(Draft::objects(
        plan.intent,
        prepared.expectations,
        prepared.changes,
    ))
}
