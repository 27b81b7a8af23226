//! Sends a client's write through the registry, and makes the object that the response shows.

use super::review;
use super::secret_reads::SecretReads;
use crate::conversion;
use crate::registry::{Committed, Planner, Writer};
use crate::request::negotiate::Accept;
use crate::request::options::WriteOptions;
use crate::request::{RequestContext, Target};
use crate::response::{Reply, ResponseObject};
use admission::write::{Effect, Origin, Written};
use eventstore::{Deletion, Intent, View};
use replica::Request;
use serde_json::{Value, json};
use types::error::StatusError;

/// What a client's write has left.
pub(super) struct Outcome {
    /// In the request's version.
    pub object: ResponseObject,
    pub is_removed: bool,
    /// The revision of the object's change or removal, or its present one if nothing was written. None for a dry run of a create.
    revision: Option<u64>,
    pub warnings: Vec<String>,
}

impl Outcome {
    /// The object in the form that the client accepts.
    pub fn reply(
        self,
        call: &RequestContext,
        target: &Target,
        code: u16,
    ) -> Result<Reply, StatusError> {
        // A create or an update answers with the values that it was sent.
        if let ("patch" | "delete", 200, Some(reads)) =
            (call.info.verb, code, SecretReads::of(call, target))
        {
            reads.record_keys([&target.key()]);
        }
        let reply = Reply::object(
            call.accept()?,
            &target.kind,
            code,
            &self.object,
            call.include()?,
            call.now_ms(),
        );
        Ok(reply.with_warnings(self.warnings))
    }

    /// The `Status` of a write whose response does not show the object.
    pub fn success(&self) -> Value {
        let mut status =
            json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"});
        if let Some(revision) = self.revision {
            status["metadata"]["resourceVersion"] = json!(revision.to_string());
        }
        status
    }

    /// The response to a `POST` to a subresource that has no object of its own to show.
    pub fn reply_created(self, accept: Accept) -> Reply {
        let mut status = self.success();
        status["code"] = json!(201);
        Reply::value(accept, 201, &status).with_warnings(self.warnings)
    }

    /// Puts the warnings about the request's body before those of admission.
    pub fn after_warnings(mut self, first: Vec<String>) -> Self {
        self.warnings.splice(..0, first);
        self
    }
}

/// Refuses a request whose response could not be rendered, before anything is written.
pub(super) fn check_reply(call: &RequestContext) -> Result<(), StatusError> {
    call.accept()?;
    call.include().map(drop)
}

/// The manager that will own the changed fields. An apply has recorded its ownership while merging.
pub(super) fn field_manager(options: &WriteOptions, intent: &Intent) -> Option<String> {
    (!matches!(intent, Intent::Apply { .. })).then(|| options.manager.clone())
}

pub(super) fn writer<'a>(
    call: &RequestContext,
    request: &'a mut Request,
    dry_run: bool,
) -> Writer<'a> {
    Writer {
        origin: Origin::Client,
        requester: Some(call.requester.clone()),
        request,
        deadline: call.deadline,
        dry_run,
    }
}

/// `planner` must plan the write of the target last.
pub(super) async fn commit(
    call: &RequestContext,
    target: &Target,
    dry_run: bool,
    planner: &mut Planner<'_>,
) -> Result<Outcome, StatusError> {
    let mut request = call.request();
    let mut with_options = |view: &View| {
        let mut plan = planner(view)?;
        if let Some(write) = plan.writes.last_mut() {
            write.options = review::options(call);
        }
        Ok(plan)
    };
    let result = call
        .registry()
        .write(writer(call, &mut request, dry_run), &mut with_options)
        .await;
    call.put_request(request);
    let mut committed = result?;
    let mut written = committed
        .written
        .pop()
        .expect("a client's plan has a write");
    let stored = match written.effect {
        Effect::Unchanged => written.previous.clone(),
        _ => committed.stored(&written.key).cloned(),
    };
    let (secrets, key) = (call.registry().secrets(), written.key.clone());
    let previous = written.previous.as_ref().map(|object| object.revision());
    Ok(Outcome {
        revision: committed.revision(&key).or(previous),
        is_removed: matches!(written.effect, Effect::Removed { .. }),
        warnings: std::mem::take(&mut written.warnings),
        object: match stored {
            Some(object) => match secrets.open(&object) {
                Ok(object) => {
                    ResponseObject::Stored(conversion::one_to_served(&target.kind, object).await?)
                }
                // The deletion of a Secret that cannot be opened has succeeded all the same.
                Err(_) => ResponseObject::Made(secrets.show(&object)),
            },
            None => {
                let object = unstored(call, &committed, written);
                ResponseObject::Made(secrets.show_value(&key, object))
            }
        },
    })
}

/// An object that the store does not have, after a dry run or a removal, with the stamps that apply would give it.
fn unstored(call: &RequestContext, committed: &Committed, written: Written) -> Value {
    let (mut object, now) = (written.object, call.replica().now());
    let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) else {
        return object;
    };
    if written.previous.is_none() {
        let uid = metadata.entry("uid");
        uid.or_insert_with(|| json!(call.replica().ids().uuid()));
        metadata.insert("creationTimestamp".into(), json!(now.to_string()));
    }
    let grace_s = match written.effect {
        Effect::Marked { grace_s } => Some(grace_s),
        Effect::Removed { marked } => marked.then_some(0),
        Effect::Unchanged | Effect::Stored => None,
    };
    if let Some(grace_s) = grace_s {
        let deleted_at = now.plus_ms(grace_s.max(0) * 1000);
        metadata.insert("deletionTimestamp".into(), json!(deleted_at.to_string()));
        if grace_s != Deletion::WITHOUT_GRACE {
            metadata.insert("deletionGracePeriodSeconds".into(), json!(grace_s));
        }
    }
    if let Some(removal) = committed.revision(&written.key) {
        metadata.insert("resourceVersion".into(), json!(removal.to_string()));
    }
    object
}
