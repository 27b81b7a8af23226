//! Issues a token for an account, optionally bound to a Pod, a Secret or a Node.

use super::claims::{Binding, Claims, Reference, user_name};
use super::{ACCOUNTS, SECRETS, ServiceAccounts, TokenSettings};
use encoding::go::go_quote;
use eventstore::{Key, Time, View};
use serde_json::json;
use tokio::time::Instant;
use types::error::StatusError;
use types::json::text;

/// The lifetime that admission gives the automatic token. Some clients never read that file again, so such a token lasts a year, or
/// until its pod is deleted.
const AUTOMATIC_S: i64 = 3_607;
const EXTENDED_S: i64 = 365 * 86_400;

#[derive(Clone, Debug)]
pub struct TokenSpec {
    pub namespace: String,
    pub account: String,
    /// Empty: the API server's.
    pub audiences: Vec<String>,
    pub expiration_s: i64,
    pub bound_to: Option<BoundObject>,
}

#[derive(Clone, Debug)]
pub struct BoundObject {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    /// Empty: any.
    pub uid: String,
}

pub struct Issued {
    pub token: String,
    /// The `jti` claim.
    pub id: String,
    pub key_id: String,
    pub audiences: Vec<String>,
    pub issued_at: Time,
    /// The requested lifetime, or the configured maximum if that is shorter.
    pub expiration_s: i64,
}

impl ServiceAccounts {
    /// `view` must be linearizable, so that a missing object is really missing.
    pub async fn issue(
        &self,
        view: &View,
        spec: &TokenSpec,
        deadline: Instant,
    ) -> Result<Issued, StatusError> {
        let replica = self.registry.replica();
        let (now, id) = (replica.now(), replica.ids().uuid().to_string());
        let claims = claims(&self.rules().settings, view, spec, now, id)?;
        let (token, key_id) = self.signer.sign(json!(claims), deadline).await?;
        Ok(Issued {
            token,
            key_id,
            issued_at: now,
            expiration_s: claims.kubernetes.warnafter.unwrap_or(claims.exp) - claims.iat,
            id: claims.jti,
            audiences: claims.aud,
        })
    }
}

pub(super) fn claims(
    settings: &TokenSettings,
    view: &View,
    spec: &TokenSpec,
    now: Time,
    id: String,
) -> Result<Claims, StatusError> {
    let mut binding = binding(view, spec)?;
    let audiences = if spec.audiences.is_empty() {
        settings.audiences()
    } else {
        spec.audiences.clone()
    };
    let longest_s = settings.max_expiration_s.map_or(i64::MAX, |s| s as i64);
    let mut lifetime_s = spec.expiration_s.min(longest_s);
    let is_own = |audience| settings.own_audiences().contains(audience);
    if binding.pod.is_some() && lifetime_s == AUTOMATIC_S && audiences.iter().all(is_own) {
        binding.warnafter = Some(now.s() + lifetime_s);
        lifetime_s = EXTENDED_S.min(longest_s);
    }
    Ok(Claims {
        aud: audiences,
        exp: now.s().saturating_add(lifetime_s),
        iat: now.s(),
        iss: settings.issuer().to_owned(),
        jti: id,
        kubernetes: binding,
        nbf: now.s(),
        sub: user_name(&spec.namespace, &spec.account),
    })
}

fn binding(view: &View, spec: &TokenSpec) -> Result<Binding, StatusError> {
    let find = |resource: &str, namespace: &str, name: &str| {
        let object = view.get(&Key::new(resource, namespace, name));
        object.ok_or_else(|| StatusError::not_found("", resource, name))
    };
    let mut binding = Binding {
        namespace: spec.namespace.clone(),
        node: None,
        pod: None,
        secret: None,
        serviceaccount: Reference::to(find(ACCOUNTS, &spec.namespace, &spec.account)?),
        warnafter: None,
    };
    let Some(bound) = &spec.bound_to else {
        return Ok(binding);
    };
    let version = bound.api_version.as_str();
    let (group, version) = version.split_once('/').unwrap_or(("", version));
    let reference = match (group, bound.kind.as_str()) {
        ("", "Pod") => {
            let pod = find("pods", &spec.namespace, &bound.name)?;
            let pod_spec = pod.to_value()["spec"].take();
            if pod_spec["serviceAccountName"] != *spec.account {
                return Err(StatusError::bad_request(format!(
                    "cannot bind token for serviceaccount {} to pod running with different serviceaccount name.",
                    go_quote(&spec.account)
                )));
            }
            let node = text(&pod_spec["nodeName"]);
            let uid = find("nodes", "", node).map(|node| node.uid().to_string());
            binding.node = (!node.is_empty()).then(|| Reference {
                name: node.to_owned(),
                uid: uid.unwrap_or_default(),
            });
            binding.pod.insert(Reference::to(pod))
        }
        ("", "Secret") => {
            let secret = find(SECRETS, &spec.namespace, &bound.name)?;
            binding.secret.insert(Reference::to(secret))
        }
        ("", "Node") => {
            let node = find("nodes", "", &bound.name)?;
            binding.node.insert(Reference::to(node))
        }
        (_, kind) => {
            return Err(StatusError::bad_request(format!(
                "cannot bind token to object of type {group}/{version}, Kind={kind}"
            )));
        }
    };
    if !bound.uid.is_empty() && bound.uid != reference.uid {
        let why = format!(
            "the UID in the bound object reference ({}) does not match the UID in record. The object might have been deleted and then recreated",
            bound.uid
        );
        return Err(StatusError::conflict("", &bound.kind, &bound.name, &why));
    }
    Ok(binding)
}
