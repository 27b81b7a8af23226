//! `POST` of an object, and the create that a `PUT` or an apply falls back to.

use super::body;
use super::commit::{self, Outcome};
use crate::filters::authorization;
use crate::registry::Plan;
use crate::request::options::WriteOptions;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use admission::write::Write;
use eventstore::{Intent, View};
use serde_json::Value;
use types::error::StatusError;
use types::json::text;
use types::write::Operation;

pub(crate) async fn serve(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    commit::check_reply(call)?;
    let options = WriteOptions::read(call, "CreateOptions")?;
    let (mut object, warnings) = body::decode_body(call, target.kind.schema(), options.validation)?;
    body::put_in_namespace(target, &mut object)?;
    let created = create(call, target, object, &options, Intent::Create).await?;
    created.after_warnings(warnings).reply(call, target, 201)
}

pub(super) fn names_a_version(object: &Value) -> bool {
    !matches!(text(&object["metadata"]["resourceVersion"]), "" | "0")
}

/// Creates an object that is decoded and has the path's namespace. A `PUT` or an apply also needs the right to create.
pub(super) async fn create(
    call: &RequestContext,
    target: &Target,
    object: Value,
    options: &WriteOptions,
    intent: Intent,
) -> Result<Outcome, StatusError> {
    if call.info.verb != "create" {
        let mut asked = authorization::access_of(&call.info);
        asked.verb = "create".to_owned();
        authorization::authorize(&call.api, &call.user, &asked).await?;
    }
    let key = target.key_of(text(&object["metadata"]["name"]));
    let mut request = call.request();
    let writer = commit::writer(call, &mut request, options.dry_run);
    call.registry()
        .wait_if_early(&writer, &target.kind, &key, &object)
        .await;
    let mut planner = |_: &View| {
        let write = Write {
            manager: commit::field_manager(options, &intent),
            has_stray_version: call.info.verb == "create" && names_a_version(&object),
            ..Write::new(&target.kind, key.clone(), Operation::Create(object.clone()))
        };
        Ok(Plan::new(intent.clone(), vec![write]))
    };
    commit::commit(call, target, options.dry_run, &mut planner).await
}
