//! Kinds that are questions: answered from what the server knows, and never stored.

use super::{access_reviews, body, subresources};
use crate::registry::read_at::Moment;
use crate::request::options::WriteOptions;
use crate::request::request_info::ResourcePath;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use kinds::kind::VirtualKind;
use schema::SchemaSet;
use serde_json::{Value, json};
use types::error::StatusError;

pub(crate) async fn serve(
    call: &RequestContext,
    kind: &VirtualKind,
    path: &ResourcePath,
    moment: Option<&Moment>,
) -> Result<Reply, StatusError> {
    if call.info.verb != "create"
        || !path.name.is_empty()
        || kind.namespaced == path.namespace.is_empty()
    {
        return Err(StatusError::method_not_allowed());
    }
    let accept = call.accept()?;
    let options = WriteOptions::read(call, "CreateOptions")?;
    let schema = SchemaSet::builtin()
        .of_kind(kind.group, kind.version, kind.kind)
        .ok_or_else(|| StatusError::internal(&format!("there is no schema of {}", kind.kind)))?;
    let (mut object, warnings) = body::decode_body(call, schema, options.validation)?;
    let status = match kind.kind {
        "Binding" => return bind(call, path, &object).await,
        "SelfSubjectReview" => {
            object["metadata"]["creationTimestamp"] = json!(call.replica().now().to_string());
            json!({"userInfo": call.user.to_value()})
        }
        "TokenReview" => super::token_review::status(call, &object).await?,
        "SelfSubjectAccessReview" | "SubjectAccessReview" | "LocalSubjectAccessReview" => {
            access_reviews::access(call, kind.kind, &path.namespace, &mut object, moment).await?
        }
        "SelfSubjectRulesReview" => access_reviews::rules(call, &mut object, moment).await?,
        other => {
            return Err(StatusError::internal(&format!(
                "{other} is listed and not answered"
            )));
        }
    };
    object["status"] = status;
    Ok(Reply::value(accept, 201, &object).with_warnings(warnings))
}

/// `POST …/bindings`: the same as to the pod it names.
async fn bind(
    call: &RequestContext,
    path: &ResourcePath,
    binding: &Value,
) -> Result<Reply, StatusError> {
    let pods = call
        .catalog
        .by_resource("pods")
        .cloned()
        .ok_or_else(StatusError::no_such_path)?;
    let name = binding["metadata"]["name"]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    subresources::bind(
        call,
        &Target {
            kind: pods,
            namespace: path.namespace.clone(),
            name,
        },
    )
    .await
}
