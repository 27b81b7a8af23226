//! `POST` of an Eviction: deletes a pod if its disruption budget allows it. The budget is charged in the same proposal.

use super::delete_options::DeleteRequest;
use super::subresources::schema;
use super::{body, commit, update};
use crate::errors;
use crate::registry::Plan;
use crate::request::options::WriteOptions;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use eventstore::{Intent, View};
use kinds::error::StatusError;
use kinds::resources::core::pod::binding;
use kinds::resources::policy::eviction;
use kinds::write::Write;
use types::json::text;
use types::write::Operation;

const BUDGETS: &str = "policy/poddisruptionbudgets";

pub(super) async fn serve(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    let accept = call.accept()?;
    let options = WriteOptions::read(call, "CreateOptions")?;
    let schema = schema("policy", "v1", "Eviction")?;
    let (sent, warnings) = body::decode_body(call, schema, options.validation)?;
    let request = DeleteRequest::from_value(&binding::eviction_options(&target.name, &sent)?)?;
    // A proposal cannot expect that no budget exists, so this server must first see every budget that was acknowledged.
    let caught_up = call.replica().linearizable(call.deadline).await;
    caught_up.map_err(|error| errors::unavailable(&error))?;
    let dry_run = request.dry_run || options.dry_run;
    let mut planner = |view: &View| plan(call, target, &request, view);
    let outcome = commit::commit(call, target, dry_run, &mut planner).await?;
    Ok(Reply::value(accept, 201, &update::created_status())
        .with_warnings(outcome.after_warnings(warnings).warnings))
}

fn plan(
    call: &RequestContext,
    target: &Target,
    request: &DeleteRequest,
    view: &View,
) -> Result<Plan, StatusError> {
    let key = target.key();
    let pod = view.get(&key).ok_or_else(|| target.not_found())?.to_value();
    let now = call.replica().now().to_string();
    let budgets = view.list(BUDGETS, Some(&target.namespace));
    let charged = eviction::charge(&pod, budgets.map(|budget| budget.to_value()), &now)?;
    let mut writes = Vec::new();
    if let Some((budget, kind)) = charged.zip(call.catalog.by_resource(BUDGETS)) {
        let name = text(&budget["metadata"]["name"]);
        let key = eventstore::Key::new(BUDGETS, target.namespace.as_str(), name);
        let pods = view.list("pods", Some(&target.namespace));
        let others = pods.filter(|other| other.key.name != *target.name);
        writes.push(Write {
            expectations: eviction::remaining_pods(&budget, &pod, others.map(AsRef::as_ref))?,
            ..Write::new(kind, key, Operation::Status(budget))
        });
    }
    let status = eviction::with_disruption_target(pod, &now).map(Operation::Status);
    let delete = Operation::Delete(request.options.clone());
    for operation in status.into_iter().chain([delete]) {
        writes.push(Write::new(&target.kind, key.clone(), operation));
    }
    let reason = format!("evicted by {}", call.user.name).as_str().into();
    Ok(Plan::new(Intent::Evict { reason }, writes))
}
