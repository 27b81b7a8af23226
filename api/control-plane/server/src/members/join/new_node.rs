//! Admits a node that shows an agent token: signs its key for a name that no other node has.
//!
//! A hidden claim ties the name to the key. It lets the same key ask again, and reserves the name until the agent has registered its Node.
//! From then on the Node holds the name, and deleting the Node frees it.

use super::super::tokens;
use super::super::{certificates, servers};
use super::forbidden;
use crate::members::Settings;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error};
use apiserver::server_write;
use eventstore::{Intent, Key, Time, View};
use protocol::{JoinedNode, JoiningNode, TokenRole};
use replica::membership::stored;
use replica::{Draft, Replica};
use security::authority::{NODE_USER_PREFIX, NODES_GROUP};
use security::node_addresses::Record;
use serde::{Deserialize, Serialize};
use types::error::StatusError;

/// Hidden from the API.
const CLAIMS: &str = eventstore::Hidden::NodeNames.name();
/// How long a name stays reserved for an agent that never registers.
const RESERVED_MS: i64 = 10 * 60_000;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Claim {
    /// Digest of the node's public key.
    key: String,
    /// The id of the token that it showed.
    token: String,
    reserved_until_ms: i64,
}

pub(super) async fn admit(
    call: &RequestContext,
    settings: &Settings,
    token: &str,
    certificate_request: &str,
    JoiningNode { name }: &JoiningNode,
) -> Result<Reply, StatusError> {
    if let Some(why) = types::names::subdomain(name).first() {
        return Err(StatusError::bad_request(format!(
            "{name:?} is not a valid node name: {why}"
        )));
    }
    let (user, groups) = (format!("{NODE_USER_PREFIX}{name}"), [NODES_GROUP.into()]);
    let signer = certificates::authority(call, settings)?;
    let key = security::authority::key_of(certificate_request);
    let key = key.map_err(certificates::invalid_request)?.to_string();
    let replica = call.replica();
    let (claim_key, node_key) = (
        Key::new(CLAIMS, "", name.as_str()),
        Key::new("nodes", "", name.as_str()),
    );
    server_write::hidden(replica, &mut call.request(), call.deadline, |view| {
        let token = tokens::verify(view, token, TokenRole::Agent, replica.now())?;
        certificates::ensure_unrevoked(settings, view, &key)?;
        let claim = view
            .get(&claim_key)
            .and_then(|object| Some((stored::spec::<Claim>(object)?, object.revision())));
        if claim.as_ref().is_some_and(|(claim, _)| claim.key == key) {
            return Ok(None);
        }
        ensure_free(replica, view, &node_key, claim)?;
        let intent = Intent::Reconcile {
            what: format!("node {name} joins with the token {}", token.id).into(),
        };
        let claim = Claim {
            key: key.clone(),
            token: token.id,
            reserved_until_ms: replica.now().ms() + RESERVED_MS,
        };
        let expectations = [&claim_key, &node_key, &Record::key(name)]
            .map(|key| stored::unchanged(view, key.clone()));
        let changes = vec![
            stored::put(claim_key.clone(), "NodeName", &claim),
            Record::joined_from(call.address.ip()).put(name),
        ];
        Ok(Some(Draft::objects(intent, expectations.into(), changes)))
    })
    .await?;
    let now = certificates::now(call, settings);
    let signed = signer
        .sign_client(certificate_request, &user, &groups, now, u64::MAX)
        .map_err(certificates::invalid_request)?;
    certificates::record_join(call, &signed.certificate_pem);
    let answer = JoinedNode {
        certificate: signed.certificate_pem,
        authority: settings.ca_pem(),
        servers: servers(replica),
    };
    Ok(Reply::json(200, &answer))
}

/// The digest of the key with which a node joined.
pub(in crate::members) fn key_of_node(view: &View, name: &str) -> Option<String> {
    let claim: Claim = stored::spec(view.get(&Key::new(CLAIMS, "", name))?)?;
    Some(claim.key)
}

/// `claim`: another key's, with its revision.
fn ensure_free(
    replica: &Replica,
    view: &View,
    node: &Key,
    claim: Option<(Claim, u64)>,
) -> Result<(), StatusError> {
    let name = &node.name;
    if view.get(node).is_some() {
        return Err(forbidden(format!(
            "the node {name} already exists: choose another --name, or run 'kubectl delete node {name}' if this machine replaces it"
        )));
    }
    let reserved = claim.filter(|(claim, revision)| {
        let stepped_ms = replica.view().settings.calendar.stepped_since_ms(*revision);
        claim.reserved_until_ms + stepped_ms > replica.now().ms()
    });
    let Some((claim, claimed_at)) = reserved else {
        return Ok(());
    };
    let last_change = replica.store().history(node, None, 1).map_err(past_error)?;
    if last_change
        .iter()
        .any(|deletion| deletion.revision > claimed_at)
    {
        return Ok(());
    }
    Err(forbidden(format!(
        "another machine is joining as {name}: choose another --name, or try again after {}",
        Time::from_ms(claim.reserved_until_ms)
    )))
}
