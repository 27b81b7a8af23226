//! `POST /reckon/v1/apply`: server-side apply of a set of manifests as one event. If any object is refused, nothing is written, and the
//! response lists the refusals.

mod documents;
mod local;
mod plan;

use crate::errors;
use crate::registry::{Answers, budget};
use crate::request::RequestContext;
use crate::request::options::WriteOptions;
use crate::response::Reply;
use crate::routes::Routes;
use eventstore::{Intent, Rejection};
use futures::future::BoxFuture;
pub use local::LocalApply;
pub use plan::{Failure, Plan};
use protocol::{ApplyRequest, ApplyResult, Manifest};
use replica::{ATTEMPTS_MAX, Draft, ProposeError};
use schema::decode::FieldValidation;
use serde_json::json;
use std::collections::BTreeSet;
use types::error::StatusError;

pub(crate) struct AtomicApply;

impl Routes for AtomicApply {
    fn paths(&self) -> &'static [&'static str] {
        &["/reckon/v1/apply"]
    }

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
        Box::pin(serve(call))
    }
}

async fn serve(call: &RequestContext) -> Result<Reply, StatusError> {
    if call.info.verb != "create" {
        return Err(StatusError::method_not_allowed());
    }
    let options = WriteOptions::read(call, "PatchOptions")?;
    authorize(call).await?;
    let body: ApplyRequest = serde_json::from_slice(&call.body).map_err(|error| {
        StatusError::bad_request(format!(
            r#"the body must be {{"files": [{{"name": …, "text": …}}]}}: {error}"#
        ))
    })?;
    let documents = documents::read(call, &body.files, options.validation)?;
    let intent = Intent::Apply {
        manager: options.manager.as_str().into(),
        force: call.query.flag("force"),
    };
    let (replica, mut request) = (call.replica(), call.request());
    let answers = Answers::until(call.deadline);
    for _ in 0..ATTEMPTS_MAX {
        let view = replica.linearizable(call.deadline).await;
        let view = view.map_err(|error| errors::unavailable(&error))?;
        let plan = plan::plan(call, call.registry(), &options, view, &documents, &answers).await;
        let Plan {
            prepared,
            objects,
            failures,
            ..
        } = plan;
        if !failures.is_empty() {
            return Err(refused(&failures));
        }
        let mut revision = None;
        if !options.dry_run && !prepared.changes.is_empty() {
            let draft = Draft::objects(intent.clone(), prepared.expectations, prepared.changes);
            budget::check(replica, &replica.view(), &request.actor, &draft)?;
            match replica.propose(&mut request, draft, call.deadline).await {
                Ok(event) => revision = Some(event.envelope.last),
                Err(ProposeError::Rejected(Rejection::Expectation { .. })) => continue,
                Err(error) => return Err(errors::propose(error)),
            }
        }
        let report = ApplyResult {
            revision,
            dry_run: options.dry_run,
            objects,
        };
        return Ok(Reply::json(200, &report));
    }
    let message = "the objects change faster than they could be applied, please try again";
    Err(StatusError::too_many_requests(message, 1))
}

async fn authorize(call: &RequestContext) -> Result<(), StatusError> {
    // Only the documents name their namespaces and kinds, so no more can be authorized before they are parsed.
    let authorizers = call.api.security().authorizers.clone();
    if authorizers
        .refuses_everywhere(call.replica(), &call.user, "patch")
        .await
    {
        let why = format!(
            "User {:?} cannot patch any resource, so nothing was applied",
            call.user.name
        );
        return Err(StatusError::forbidden("", "", "", &why));
    }
    Ok(())
}

/// Admits manifests in a sandbox. The result has the objects that were not refused.
pub async fn admit(
    call: &RequestContext,
    sandbox: &crate::registry::Registry,
    files: &[Manifest],
) -> Result<Plan, StatusError> {
    let options = WriteOptions::read(call, "PatchOptions")?;
    authorize(call).await?;
    let documents = documents::read(call, files, options.validation)?;
    Ok(plan::plan(
        call,
        sandbox,
        &options,
        sandbox.view(),
        &documents,
        &Answers::until(call.deadline),
    )
    .await)
}

/// The namespaces that manifests name, with the request's own.
pub fn namespaces(
    call: &RequestContext,
    files: &[Manifest],
) -> Result<BTreeSet<String>, StatusError> {
    let documents = documents::parse(call, files, FieldValidation::Ignore)?;
    let objects = documents.iter().filter_map(|it| it.object.as_ref().ok());
    let named = objects.filter_map(|it| {
        it["metadata"]["namespace"]
            .as_str()
            .filter(|name| !name.is_empty())
    });
    Ok(named
        .chain([call.query.text("namespace")])
        .map(str::to_owned)
        .collect())
}

fn refused(failures: &[Failure]) -> StatusError {
    let mut message = "nothing was applied:".to_owned();
    let mut causes = Vec::new();
    for Failure { source, error, .. } in failures {
        message.push_str(&format!(
            "\n  {source}: {}",
            error.message.replace('\n', "\n    ")
        ));
        causes.push(json!({"field": source, "reason": error.reason, "message": error.message}));
    }
    if failures.len() == plan::MAX_FAILURES {
        message.push_str("\n  further objects were not checked");
    }
    let decides_code = |failure: &&Failure| failure.is_unauthorized || failure.error.code == 413;
    let (code, reason) = match failures.iter().find(decides_code) {
        Some(Failure { error, .. }) => (error.code, error.reason),
        None => (422, "Invalid"),
    };
    StatusError::new(code, reason, message, json!({"causes": causes}))
}
