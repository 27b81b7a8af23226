//! `GET /reckon/v1/status`: this server's state, with warnings about its archive and the keys of its Secrets.

use crate::archive;
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use apiserver::secrets::records::State;
use serde_json::json;
use types::error::StatusError;

/// An archive that is behind by so much is late, though nothing has failed.
const LATE_S: u64 = 30;

/// This server's own state, as it stands: it answers though no leader is known.
pub(crate) fn serve(
    call: &RequestContext,
    archiving: &archive::SharedStatus,
) -> Result<Reply, StatusError> {
    let replica = call.replica();
    let mut status = serde_json::to_value(replica.status())
        .map_err(|error| StatusError::internal(&error.to_string()))?;
    status["clock"] = json!(replica.now().milli());
    let view = replica.view();
    status["horizon"] = json!(view.retention.horizon());
    let horizons = view.retention.resources();
    status["horizons"] = horizons
        .map(|(resource, at)| (resource.to_string(), json!(at)))
        .collect();
    status["level"] = json!(view.level);
    status["cluster"] = json!(view.cluster);
    let encryption = State::of(&view);
    status["secrets"] = json!({"state": encryption.name()});
    if let State::On(active) = encryption {
        status["secrets"]["provider"] = json!(active.provider);
        status["secrets"]["key"] = json!(active.wrapped.key_id);
    }
    let fault = call.registry().secrets().fault(&view);
    if let (Some(fault), Some(warnings)) = (fault, status["warnings"].as_array_mut()) {
        warnings.push(json!(format!("{} is not ready: {fault}", replica.name())));
    }
    if let Some(archive) = archive::status(replica, archiving) {
        let why = match &archive.error {
            Some(error) => Some(error.as_str()),
            None if archive.lag_s >= LATE_S => Some("an upload has not finished"),
            None => None,
        };
        if let (Some(why), Some(warnings)) = (why, status["warnings"].as_array_mut()) {
            let late = match archive.revision {
                Some(_) if archive.lag_s == 0 => "the archive is unusable".to_owned(),
                Some(_) => format!("history has not been archived for {} s", archive.lag_s),
                None => "the last archived revision is unknown".to_owned(),
            };
            warnings.push(json!(format!("{late}: {why}")));
        }
        status["archive"] = json!(archive);
    }
    Ok(Reply::json(200, &status))
}
