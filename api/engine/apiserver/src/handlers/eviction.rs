//! `POST` of an Eviction: deletes a pod if its disruption budget allows it. The budget is charged in the same proposal.

use super::delete_options::DeleteRequest;
use super::subresources::schema;
use super::{body, commit, review};
use crate::registry::Plan;
use crate::request::options::WriteOptions;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use admission::write::Write;
use eventstore::{Intent, View};
use kinds::kind::Subresource;
use kinds::resources::core::pod::binding;
use kinds::resources::policy::eviction;
use serde_json::json;
use types::error::StatusError;
use types::json::text;
use types::write::Operation;

const BUDGETS: &str = "policy/poddisruptionbudgets";

pub(super) async fn serve(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    let accept = call.accept()?;
    let options = WriteOptions::read(call, "CreateOptions")?;
    let schema = schema("policy", "v1", "Eviction")?;
    let (mut sent, mut warnings) = body::decode_body(call, schema, options.validation)?;
    binding::eviction_options(&target.name, &sent)?;
    sent["metadata"]["namespace"] = json!(target.namespace);
    // This also waits until the server has seen every budget that was acknowledged: a proposal cannot expect that none exists.
    let admitting = review::unstored(
        call,
        target,
        Subresource::Eviction,
        &mut sent,
        Some(&options),
    );
    warnings.extend(admitting.await?);
    let request = DeleteRequest::from_value(&binding::eviction_options(&target.name, &sent)?)?;
    let dry_run = request.dry_run || options.dry_run;
    let mut planner =
        |view: &View| plan(call, target, &request.options, view, call.replica().now());
    let outcome = commit::commit(call, target, dry_run, &mut planner).await?;
    Ok(outcome.after_warnings(warnings).reply_created(accept))
}

pub(super) fn plan(
    call: &RequestContext,
    target: &Target,
    options: &types::deletion::DeleteOptions,
    view: &View,
    now: eventstore::Time,
) -> Result<Plan, StatusError> {
    let key = target.key();
    let pod = view.get(&key).ok_or_else(|| target.not_found())?.to_value();
    let now = now.to_string();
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
    let delete = Operation::Delete(options.clone());
    for operation in status.into_iter().chain([delete]) {
        writes.push(Write::new(&target.kind, key.clone(), operation));
    }
    // Policies and webhooks have seen the Eviction.
    writes
        .iter_mut()
        .for_each(|write| write.skips_review = true);
    let reason = format!("evicted by {}", call.user.name).as_str().into();
    Ok(Plan::new(Intent::Evict { reason }, writes))
}
