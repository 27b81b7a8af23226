//! Admits a server that shows a server token: one step invites it, signs its key and marks it to become a voter.
//!
//! The answer includes the authority's private key, so that the new server can admit others after the first one is lost.

use super::super::record::{self, Invitation, Joined, Record, Wanted};
use super::super::tokens::{self, Role};
use super::super::{certificates, free, next_id, well_named, well_placed};
use super::{no, sign, taken_in, told};
use crate::authority;
use crate::http::{Call, Reply};
use eventstore::{Actor, Cause, Intent};
use kinds::error::StatusError;
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Candidate {
    name: String,
    /// `host:port`
    address: String,
}

pub(super) async fn admit(
    call: &Call,
    token: &str,
    certificate_request: &str,
    Candidate { name, address }: &Candidate,
) -> Result<Reply, StatusError> {
    well_named(name)?;
    well_placed(address)?;
    let signer = certificates::authority(call)?;
    let key = authority::key_of(certificate_request).map_err(certificates::invalid_request)?;
    let joined = Some(Joined {
        key: Some(key.to_string()),
    });
    let core = call.core();
    let actor = Actor::Server {
        name: name.as_str().into(),
    };
    let id = token.split('.').next().unwrap_or_default();
    let intent = Intent::Reconcile {
        what: format!("{name} joins with the token {id}").into(),
    };
    let mut request = core.request(actor, Cause::default());
    let mut admitted = None;
    record::write(core, &mut request, intent, call.deadline, |view| {
        let token = tokens::verify(view, token, Role::Server, core.now())?;
        // The same key asks again when an answer was lost, but not with an id that another disk has used.
        admitted = record::all(view).into_iter().find(|record| {
            record.is_wanted()
                && (&record.name, &record.address, &record.joined) == (name, address, &joined)
                && !core.node().knows_disk(record.id)
        });
        if admitted.is_some() {
            return Ok(None);
        }
        free(core, view, name, address).map_err(|conflict| no(conflict.message))?;
        admitted = Some(Record {
            id: next_id(core, view),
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
    let signed = sign(call, certificate_request, &record)?;
    taken_in(call, record.id).await?;
    let mut answer = told(call, &record, Some(signed));
    answer["authorityKey"] = json!(signer.key_pem());
    answer["flags"] = json!(call.api.settings().flags);
    Ok(Reply::json(200, &answer))
}
