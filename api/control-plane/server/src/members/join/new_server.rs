//! Admits a server that shows a server token: one step invites it, signs its key and marks it to become a voter.
//!
//! The answer includes the authority's private key, so that the new server can admit others after the first one is lost, and the key
//! file of the Secrets.

use super::super::tokens;
use super::super::{certificates, ensure_available, next_id, validate_address, validate_name};
use super::{forbidden, join_response, sign, wait_until_member};
use crate::members::{Settings, write};
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use eventstore::{Actor, Cause, Intent};
use protocol::{JoiningServer, TokenRole};
use replica::membership::record::{self, Invitation, Joined, Record, Wanted};
use security::authority;
use types::error::StatusError;

pub(super) async fn admit(
    call: &RequestContext,
    settings: &Settings,
    token: &str,
    certificate_request: &str,
    JoiningServer { name, address }: &JoiningServer,
) -> Result<Reply, StatusError> {
    validate_name(name)?;
    validate_address(address)?;
    let signer = certificates::authority(call, settings)?;
    let key = authority::key_of(certificate_request).map_err(certificates::invalid_request)?;
    let joined = Some(Joined {
        key: Some(key.to_string()),
    });
    let replica = call.replica();
    let actor = Actor::Server {
        name: name.as_str().into(),
    };
    let id = token.split('.').next().unwrap_or_default();
    let intent = Intent::Reconcile {
        what: format!("{name} joins with the token {id}").into(),
    };
    let mut request = replica.request(actor, Cause::default());
    let mut admitted = None;
    write::member(replica, &mut request, intent, call.deadline, |view| {
        let token = tokens::verify(view, token, TokenRole::Server, replica.now())?;
        certificates::ensure_unrevoked(settings, view, &key.to_string())?;
        // The same key asks again when an answer was lost, but not with an id that another disk has used.
        admitted = record::all(view).into_iter().find(|record| {
            record.is_wanted()
                && (&record.name, &record.address, &record.joined) == (name, address, &joined)
                && !replica.node().knows_disk(record.id)
        });
        if admitted.is_some() {
            return Ok(None);
        }
        ensure_available(replica, view, name, address)
            .map_err(|conflict| forbidden(conflict.message))?;
        admitted = Some(Record {
            id: next_id(replica, view),
            name: name.clone(),
            address: address.clone(),
            wanted: Wanted::Voter,
            invitation: Some(Invitation {
                digest: token.digest,
                expires_ms: token.expires_ms,
            }),
            joined: joined.clone(),
            lead: None,
        });
        Ok(admitted.clone())
    })
    .await?;
    let record = admitted.ok_or_else(|| StatusError::internal("no member was recorded"))?;
    let signed = sign(call, settings, certificate_request, &record)?;
    wait_until_member(call, record.id).await?;
    let mut answer = join_response(call, settings, &record, Some(signed));
    answer.authority_key = Some(signer.key_pem());
    answer.secrets_key = Some(settings.secrets_key());
    Ok(Reply::json(200, &answer))
}
