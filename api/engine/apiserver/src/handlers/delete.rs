//! `DELETE` of one object. `types::deletion` has the rules for whether it is removed or only marked.

use super::commit::{self, Outcome};
use super::delete_options::DeleteRequest;
use crate::registry::Plan;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use admission::write::Write;
use eventstore::{Intent, View};
use serde_json::{Value, json};
use types::error::StatusError;
use types::write::Operation;

pub(crate) async fn serve(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    commit::check_reply(call)?;
    let request = DeleteRequest::read(call)?;
    let outcome = delete(call, target, &request, request.intent(target)).await?;
    let outcome = outcome.after_warnings(warnings(target, &request));
    if !outcome.is_removed || target.kind.returns_deleted {
        return outcome.reply(call, target, 200);
    }

    let mut status = outcome.success();
    status["details"] = details(target, &outcome.object.to_value());
    Ok(Reply::value(call.accept()?, 200, &status).with_warnings(outcome.warnings))
}

pub(super) async fn delete(
    call: &RequestContext,
    target: &Target,
    request: &DeleteRequest,
    intent: Intent,
) -> Result<Outcome, StatusError> {
    let write = Write::new(
        &target.kind,
        target.key(),
        Operation::Delete(request.options.clone()),
    );
    let mut planner = |_: &View| Ok(Plan::new(intent.clone(), vec![write.clone()]));
    commit::commit(call, target, request.dry_run, &mut planner).await
}

pub(super) fn warnings(target: &Target, request: &DeleteRequest) -> Vec<String> {
    let warning = target.kind.strategy.default_propagation_warning();
    let warning = warning.filter(|_| request.options.propagation.is_none());
    warning.map(str::to_owned).into_iter().collect()
}

fn details(target: &Target, removed: &Value) -> Value {
    let mut details = json!({"name": target.name});
    if !target.kind.group.is_empty() {
        details["group"] = json!(target.kind.group);
    }
    details["kind"] = json!(target.kind.plural);
    details["uid"] = removed["metadata"]["uid"].clone();
    details
}
