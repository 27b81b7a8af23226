//! `POST /reckon/v1/recovery-key`: sets or replaces the public half of the recovery key.

use super::{Record, Sources, key};
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use apiserver::secrets::records::{self, State};
use apiserver::server_write;
use eventstore::{VERSION_RECOVERY, View};
use protocol::{NewRecoveryKey, RecoveryKeyRequest};
use serde_json::Value;
use types::error::StatusError;

pub async fn serve(call: &RequestContext) -> Result<Reply, StatusError> {
    if call.info.verb != "create" {
        return Err(StatusError::method_not_allowed());
    }
    let asked: RecoveryKeyRequest = serde_json::from_slice(&call.body)
        .map_err(|error| StatusError::bad_request(format!("invalid request body: {error}")))?;
    let public_key = key::validate(&asked.public_key).map_err(StatusError::bad_request)?;
    let conflict = |why: &str| StatusError::new(409, "Conflict", why, Value::Null);
    let plan = |view: &View| match Record::of(view) {
        _ if view.level < VERSION_RECOVERY => Err(conflict(
            "the format level has not been raised yet; upgrade every server, run 'reckon upgrade finish', and try again",
        )),
        Some(record) if record.public_key == public_key => Ok(None),
        Some(_) if !asked.replace => Err(conflict(
            "the cluster already has a recovery key; use 'reckon recovery-key replace' to replace it",
        )),
        record => {
            let record = Record {
                public_key: public_key.clone(),
                ..record.unwrap_or_default()
            };
            Ok(Some(record.draft(view, "set the recovery key")))
        }
    };
    server_write::hidden(call.replica(), &mut call.request(), call.deadline, plan).await?;
    let warnings = Vec::from_iter(shred_warning(&call.replica().view()));
    Ok(Reply::json(
        200,
        &NewRecoveryKey {
            key_id: key::id(&public_key),
            warnings,
        },
    ))
}

/// The new key gets the wrapping key in use, which opens every copy of the keyring since the last rotation.
fn shred_warning(view: &View) -> Option<String> {
    Sources::needed_secrets_key(State::of(view))?;
    let rotated = view.get(&State::key())?.revision();
    (records::last_change(view) > rotated).then(|| {
        "Secrets were shredded since their key was last rotated, so this recovery key can open them with an earlier copy of a backup. \
         To prevent that, run 'reckon secrets rotate', and then replace the recovery key again"
            .to_owned()
    })
}
