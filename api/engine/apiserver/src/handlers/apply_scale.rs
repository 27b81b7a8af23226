//! Server-side apply of a Scale. It becomes an apply of the object's replica count, so that it conflicts with that field's other owners.

use super::update::{self, Part, Updated};
use super::{apply, body};
use crate::request::options::WriteOptions;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use encoding::yaml;
use eventstore::Intent;
use kinds::patch::apply::{Apply, apply as merge};
use kinds::resources::scale;
use schema::Schema;
use schema::decode::{Body, decode};
use serde_json::{Value, json};
use types::error::StatusError;
use types::json::take_from;

pub(super) async fn serve(
    call: &RequestContext,
    target: &Target,
    schema: &Schema,
    options: &WriteOptions,
) -> Result<Reply, StatusError> {
    apply::require_manager(options)?;
    let (kind, force) = (&target.kind, call.query.flag("force"));
    let (sent, warnings) = decode(schema, Body::Yaml(&call.body), options.validation)?;
    body::check_name(target, &sent)?;
    super::subresources::validate_scale(target, &sent)?;
    // Decoding drops a count of 0, which here differs from none.
    let has_count =
        yaml::parse(&call.body).is_ok_and(|(raw, _)| !raw["spec"]["replicas"].is_null());
    let mut config = json!({"apiVersion": kind.api_version(), "kind": kind.kind, "metadata": {"name": target.name}});
    scale::apply(kind, &sent, &mut config)?;
    let config = config.to_string();
    let modify = |old: &Value, now: &str| {
        let how = Apply {
            manager: &options.manager,
            force,
            subresource: "scale",
            now,
            validation: options.validation,
        };
        let mut new = if has_count {
            merge(kind, Some(old), config.as_bytes(), how)?.0
        } else {
            old.clone()
        };
        take_from(&sent["metadata"], &mut new["metadata"], "resourceVersion");
        let manager = options.manager.as_str().into();
        Ok(Updated {
            new,
            intent: Intent::Apply { manager, force },
            warnings: warnings.clone(),
        })
    };
    let outcome = update::change(call, target, Part::Scale, options, &modify).await?;
    let scale = scale::of(kind, &outcome.object.to_value())?;
    Ok(Reply::value(call.accept()?, 200, &scale).with_warnings(outcome.warnings))
}
