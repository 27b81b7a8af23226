//! The public keys that verify tokens: one hidden object for each, in a namespace that is its server's name.
//!
//! A superseded key still verifies, but no longer signs. Retiring a key removes its object, and no server publishes a key twice.

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::PublicKeyComponents;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use eventstore::{Change, Intent, Key, Object, Time, View};
use jsonwebtoken::jwk::Jwk;
use replica::membership::stored::{self, WriteError};
use replica::{Draft, Replica, Request};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use tokio::time::Instant;
use types::error::StatusError;

pub const RESOURCE: &str = eventstore::Hidden::TokenKeys.name();
/// A rotation is refused once the cluster has this many keys.
pub const KEYS_MAX: usize = 64;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PublicKey {
    pub jwk: Jwk,
    /// By the log's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub superseded_ms: Option<i64>,
}

pub(super) fn key(server: &str, id: &str) -> Key {
    Key::new(RESOURCE, server, id)
}

pub(super) fn put(key: Key, public: &PublicKey) -> Change {
    stored::put(key, "TokenKey", public)
}

/// An RSA JWK as a SubjectPublicKeyInfo.
pub fn public_der(jwk: &serde_json::Value) -> Option<Vec<u8>> {
    let number = |name: &str| URL_SAFE_NO_PAD.decode(jwk[name].as_str()?).ok();
    Some(
        PublicKeyComponents {
            n: number("n")?,
            e: number("e")?,
        }
        .as_der()
        .ok()?
        .as_ref()
        .to_vec(),
    )
}

/// The only id under which kube-apiserver finds this key, so that its tokens outlast an export.
pub fn kubernetes_id(jwk: &serde_json::Value) -> Option<String> {
    Some(URL_SAFE_NO_PAD.encode(Sha256::digest(public_der(jwk)?)))
}

/// Makes a key of the cluster that this one took over verify its tokens. `jwk` is from that cluster's key set.
pub fn imported(jwk: &serde_json::Value, now: Time) -> Option<Change> {
    let id = jwk["kid"]
        .as_str()
        .filter(|id| !id.is_empty() && jwk["kty"] == "RSA")?;
    let public = PublicKey {
        jwk: Jwk::deserialize(jwk).ok()?,
        superseded_ms: Some(now.ms()),
    };
    Some(put(key("imported", id), &public))
}

/// Each key with its object, whose name is the key's id.
pub fn all(view: &View) -> impl Iterator<Item = (&Arc<Object>, PublicKey)> {
    let objects = view.list(RESOURCE, None);
    objects.filter_map(|object| Some((object, stored::spec(object)?)))
}

pub fn find<'a>(view: &'a View, id: &str) -> Option<&'a Arc<Object>> {
    let mut objects = view.list(RESOURCE, None);
    objects.find(|object| object.key.name == id)
}

/// Supersedes the signing keys of one server, or of all.
pub fn supersede(view: &View, server: Option<&str>, now: Time) -> Vec<Change> {
    let signing = all(view).filter(|(object, public)| {
        public.superseded_ms.is_none() && server.is_none_or(|name| object.key.namespace == name)
    });
    let changes = signing.map(|(object, mut public)| {
        public.superseded_ms = Some(now.ms());
        put(object.key.clone(), &public)
    });
    changes.collect()
}

/// Proposes the changes that `plan` makes of a linearizable view, and plans again after a conflict.
pub async fn write(
    replica: &Replica,
    request: &mut Request,
    deadline: Instant,
    intent: Intent,
    plan: &mut (dyn FnMut(&View) -> Result<Vec<Change>, StatusError> + Send),
) -> Result<(), StatusError> {
    let written = stored::write(replica, request, deadline, |view| {
        let changes = plan(view)?;
        let keys = changes.iter().map(|change| change.key.clone());
        let expectations = keys.map(|key| stored::unchanged(view, key)).collect();
        Ok((!changes.is_empty()).then(|| Draft::objects(intent.clone(), expectations, changes)))
    });
    written.await.map(drop).map_err(|error| match error {
        WriteError::Plan(error) => error,
        WriteError::Read(error) => crate::errors::unavailable(&error),
        WriteError::Propose(error) => crate::errors::propose(error),
        WriteError::Contended => {
            StatusError::too_many_requests("too many concurrent changes of token keys", 1)
        }
    })
}
