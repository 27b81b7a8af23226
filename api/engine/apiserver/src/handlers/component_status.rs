//! ComponentStatus, which is computed for each request and never stored.
//!
//! The store, the scheduler and the controllers all run in the leader, so they are healthy when a majority confirms it.

use crate::request::negotiate::Form;
use crate::request::{RequestContext, Target};
use crate::response::{Reply, ResponseObject, list_value};
use kinds::kind::Kind;
use kinds::resources::core::componentstatus;
use kinds::selector::FieldSelector;
use kinds::table;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;
use types::error::StatusError;
use types::selector::LabelSelector;

const LEADER_WAIT: Duration = Duration::from_secs(2);

pub(crate) fn is_for(kind: &Kind) -> bool {
    kind.group.is_empty() && kind.plural == componentstatus::KIND.plural
}

pub(crate) async fn serve(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    let (accept, include, kind) = (call.accept()?, call.include()?, &target.kind);
    if !matches!(call.info.verb, "get" | "list") {
        return Err(StatusError::method_not_allowed());
    }
    if call.info.at.is_some() {
        return Err(StatusError::bad_request(
            "componentstatuses are not stored, and so are not available under /at/",
        ));
    }
    let deadline = call.deadline.min(Instant::now() + LEADER_WAIT);
    let fault = call.replica().linearizable(deadline).await.err();
    let mut all = componentstatus::all(fault.map(|error| error.to_string()).as_deref());
    let name = |object: &Value| object["metadata"]["name"].as_str().map(str::to_owned);
    if call.info.verb == "get" {
        let found = all
            .into_iter()
            .find(|one| name(one).as_ref() == Some(&target.name));
        let found = ResponseObject::Made(found.ok_or_else(|| target.not_found())?);
        return Ok(Reply::object(accept, kind, 200, &found, include, 0));
    }
    let labels = LabelSelector::parse(call.query.text("labelSelector"))?;
    let fields = FieldSelector::parse(call.query.text("fieldSelector"))?;
    fields.check(kind)?;
    all.retain(|one| {
        labels.matches(&one["metadata"]["labels"])
            && fields.matches(|field| name(one).filter(|_| field == "metadata.name"))
    });
    let list = match accept.form {
        Form::Whole => list_value(kind, json!({}), all),
        Form::Table => table::table(kind, &all, json!({}), include, true, 0),
        Form::Partial => table::partial_list(&all, json!({})),
    };
    Ok(Reply::value(accept, 200, &list))
}
