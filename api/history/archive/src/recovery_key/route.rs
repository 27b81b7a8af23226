//! `POST /reckon/v1/recovery-key`: sets or replaces the public half of the recovery key, or records that the caller has the key.

use super::needed::secrets_key_id;
use super::{Holders, Keeper, NeededKey, Record, key};
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use apiserver::secrets::records::{self, State};
use apiserver::server_write;
use eventstore::View;
use protocol::{NewRecoveryKey, RecoveryKeyRequest};
use replica::Draft;
use serde_json::Value;
use types::error::StatusError;

pub async fn serve(call: &RequestContext, keeper: Option<&Keeper>) -> Result<Reply, StatusError> {
    if call.info.verb != "create" {
        return Err(StatusError::method_not_allowed());
    }
    let asked: RecoveryKeyRequest = serde_json::from_slice(&call.body)
        .map_err(|error| StatusError::bad_request(format!("invalid request body: {error}")))?;
    let public_key = key::validate(&asked.public_key).map_err(StatusError::bad_request)?;
    let conflict = |why: &str| StatusError::new(409, "Conflict", why, Value::Null);
    let holders = match keeper {
        Some(keeper) => Holders::ask(keeper).await,
        None => Holders::default(),
    };
    let mut given_up = Vec::new();
    let plan = |view: &View| match Record::of(view) {
        Some(record) if record.public_key == public_key => {
            let is_verified = call.query.flag("verified");
            Ok(keeper
                .filter(|_| is_verified)
                .and_then(|keeper| collected(keeper, view, record)))
        }
        Some(_) if !asked.replace => Err(conflict(
            "the cluster already has a recovery key; use 'reckon recovery-key replace' to replace it",
        )),
        record => {
            apiserver::filters::settings::require_master(call, "set the recovery key")?;
            let mut record = record.unwrap_or_default();
            // Only a server that has a key can encrypt it to the new recovery key.
            given_up = holders.lacking_without(&[]);
            let whole = keeper.and_then(|keeper| keeper.whole_record(view));
            given_up.retain(|key| whole.as_ref().is_some_and(|whole| whole.has(key)));
            if !given_up.is_empty() && !call.query.flag("force") {
                return Err(conflict(&format!(
                    "no reachable server has {}, and a new recovery key would delete the only copy from the backups. First start the \
                     server that has it, or put it back with 'reckon backup restore-keys'. To give it up, use --force",
                    NeededKey::list(&given_up)
                )));
            }
            for key in &given_up {
                record.bundles.retain(|_, entry| !key.is_in(entry));
            }
            record.public_key.clone_from(&public_key);
            record.custody = None;
            Ok(Some(record.draft(view, "set the recovery key")))
        }
    };
    server_write::hidden(call.replica(), &mut call.request(), call.deadline, plan).await?;
    let mut warnings = Vec::from_iter(shred_warning(&call.replica().view()));
    warnings.extend(given_up.iter().map(|key| {
        format!(
            "backups lose {key}, so the cluster is not recoverable; {}",
            key.remedy()
        )
    }));
    Ok(Reply::json(
        200,
        &NewRecoveryKey {
            key_id: key::id(&public_key),
            warnings,
        },
    ))
}

/// None: the key counts as collected already, or a member has its file and will see it go.
fn collected(keeper: &Keeper, view: &View, mut record: Record) -> Option<Draft> {
    let custody = record.custody.take()?;
    let needs_proof = custody.needs_proof(|id| keeper.has_member(id));
    needs_proof.then(|| record.draft(view, "record that the recovery key was verified"))
}

/// The new key gets the wrapping key in use, which opens every copy of the keyring since the last rotation.
fn shred_warning(view: &View) -> Option<String> {
    secrets_key_id(view)?;
    let rotated = view.get(&State::key())?.revision();
    (records::last_change(view) > rotated).then(|| {
        "Secrets were shredded since their key was last rotated, so this recovery key can open them with an earlier copy of a backup. \
         To prevent that, run 'reckon secrets rotate', and then replace the recovery key again"
            .to_owned()
    })
}
