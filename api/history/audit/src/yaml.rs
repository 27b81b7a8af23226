//! `GET /reckon/v1/yaml`: an object at a moment, as `reckon get -o yaml` prints it. A Secret's values are always masked.

use crate::compare::moment_or_now;
use crate::query::key_of;
use crate::resource::kind_at;
use crate::viewer::Viewer;
use apiserver::conversion::one_to_served;
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use kinds::mask;
use protocol::ObjectYaml;
use serde_json::Value;
use types::error::StatusError;

/// `?resource=&namespace=&name=[&at=&managedFields=]`
pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let moment = moment_or_now(call, call.query.text("at")).await?;
    let kind = kind_at(call, viewer, Some(moment.revision()))?;
    let key = key_of(call, &kind)?;
    viewer.require(&key).await?;
    viewer.require_moment(&key, moment.revision())?;

    let Some(stored) = moment.get(&key)? else {
        return Err(StatusError::not_found(&kind.group, &kind.plural, &key.name));
    };
    let served = one_to_served(&kind, stored).await?;
    let mut object = viewer.open(&served);
    mask::object(&kind, &mut object);
    if !call.query.flag("managedFields")
        && let Some(Value::Object(metadata)) = object.get_mut("metadata")
    {
        metadata.shift_remove("managedFields");
    }

    let answer = ObjectYaml {
        revision: moment.revision(),
        yaml: encoding::yaml::to_string_unsorted(&object),
    };
    Ok(Reply::json(200, &answer))
}
