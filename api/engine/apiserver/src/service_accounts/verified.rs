//! A token whose signature is verified, and the checks that each of its requests must still pass. Pure.

use super::claims::{Claims, LEGACY_ISSUER, LegacyClaims, Reference, user_name};
use super::keys::{self, PublicKey};
use super::signer::ALGORITHM;
use super::{ACCOUNTS, SECRETS, TokenSettings};
use encoding::go::go_quote;
use eventstore::{Key, Object, Time, View};
use jsonwebtoken::{DecodingKey, Validation};
use replica::membership::stored;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;
use types::access::User;

/// How far servers may disagree about the time of issue, and how long a token outlives its object's deletion timestamp.
const LEEWAY_S: i64 = 60;
const NO_KEY: &str = "invalid signature, no keys found";
const INVALIDATED: &str = "service account token has been invalidated";

pub(super) struct Verified {
    pub user: User,
    /// The object of the key that signed it.
    signing_key: Key,
    audiences: Vec<String>,
    /// In Unix seconds.
    valid: Range<i64>,
    account: Key,
    /// With its uid.
    bound_to: Option<(Key, String)>,
    pub legacy: Option<Legacy>,
}

pub(super) struct Legacy {
    pub secret: Key,
    /// The Secret's revision that is known to hold the token, and the day on which that was checked.
    pub checked: Mutex<(u64, i64)>,
}

pub(super) enum Refusal {
    Invalid(String),
    /// A server that lags behind might refuse a valid token for this reason.
    ByState(String),
}

impl Refusal {
    pub fn into_message(self) -> String {
        let (Self::Invalid(message) | Self::ByState(message)) = self;
        message
    }
}

/// Whether the token claims to be a service account's.
pub(super) fn has_own_issuer(token: &str, settings: &TokenSettings) -> bool {
    #[derive(Deserialize)]
    struct Issuer {
        iss: String,
    }
    let claims = jsonwebtoken::dangerous::insecure_decode_claims::<Issuer>(token);
    claims.is_ok_and(|Issuer { iss }| iss == LEGACY_ISSUER || settings.issuers.contains(&iss))
}

impl Verified {
    /// Verifies the signature of a token that passed [`has_own_issuer`].
    pub fn new(token: &str, settings: &TokenSettings, view: &View) -> Result<Self, Refusal> {
        let invalid = |error: &dyn std::error::Error| {
            Refusal::Invalid(format!("invalid service account token: {error}"))
        };
        let header = jsonwebtoken::decode_header(token).map_err(|error| invalid(&error))?;
        let object = header.kid.and_then(|id| keys::find(view, &id));
        let public = object.and_then(|object| stored::spec::<PublicKey>(object));
        let (Some(object), Some(public)) = (object, public) else {
            return Err(Refusal::ByState(NO_KEY.to_owned()));
        };
        // `check` tests the time and the audience, by the log's clock and for each request.
        let mut validation = Validation::new(ALGORITHM);
        validation.required_spec_claims.clear();
        validation.validate_exp = false;
        validation.validate_aud = false;
        let decoded = DecodingKey::from_jwk(&public.jwk)
            .and_then(|key| jsonwebtoken::decode::<Value>(token, &key, &validation));
        let claims = decoded.map_err(|error| invalid(&error))?.claims;
        let key = object.key.clone();
        let verified = if claims["iss"] == LEGACY_ISSUER {
            serde_json::from_value(claims).map(|it| Self::of_secret(it, key, settings))
        } else {
            serde_json::from_value(claims).map(|it| Self::of_request(it, key))
        };
        verified.map_err(|error| invalid(&error))
    }

    fn of_request(claims: Claims, signing_key: Key) -> Self {
        let binding = claims.kubernetes;
        let (namespace, account) = (binding.namespace.as_str(), binding.serviceaccount);
        let mut extra = BTreeMap::new();
        let mut add = |name: &str, value: &str| {
            if !value.is_empty() {
                let name = format!("authentication.kubernetes.io/{name}");
                extra.insert(name, vec![value.to_owned()]);
            }
        };
        add("credential-id", &format!("JTI={}", claims.jti));
        for (what, reference) in [("pod", &binding.pod), ("node", &binding.node)] {
            if let Some(Reference { name, uid }) = reference {
                add(&format!("{what}-name"), name);
                add(&format!("{what}-uid"), uid);
            }
        }
        let bound_to = match (binding.pod, binding.secret, binding.node) {
            (Some(pod), _, _) => Some((Key::new("pods", namespace, pod.name), pod.uid)),
            (_, Some(secret), _) => Some((Key::new(SECRETS, namespace, secret.name), secret.uid)),
            (_, _, node) => node.map(|node| (Key::node_object(node.name), node.uid)),
        };
        Self {
            user: User {
                extra,
                ..user(namespace, &account.name, account.uid)
            },
            signing_key,
            audiences: claims.aud,
            valid: claims.nbf.saturating_sub(LEEWAY_S)..claims.exp,
            account: Key::new(ACCOUNTS, namespace, account.name),
            bound_to,
            legacy: None,
        }
    }

    fn of_secret(claims: LegacyClaims, signing_key: Key, settings: &TokenSettings) -> Self {
        let namespace = claims.namespace.as_str();
        Self {
            user: user(namespace, &claims.account, claims.account_uid),
            signing_key,
            audiences: settings.audiences(),
            valid: i64::MIN..i64::MAX,
            account: Key::new(ACCOUNTS, namespace, claims.account),
            bound_to: None,
            legacy: Some(Legacy {
                secret: Key::new(SECRETS, namespace, claims.secret),
                checked: Mutex::default(),
            }),
        }
    }

    /// Those of the `wanted` audiences that the token is valid for now.
    pub fn check(&self, wanted: &[String], view: &View, now: Time) -> Result<Vec<String>, Refusal> {
        let audiences = wanted.iter().filter(|one| self.audiences.contains(one));
        let audiences: Vec<String> = audiences.cloned().collect();
        if audiences.is_empty() {
            let list =
                |all: &[String]| Vec::from_iter(all.iter().map(|one| go_quote(one))).join(" ");
            return Err(Refusal::Invalid(format!(
                "token audiences [{}] is invalid for the target audiences [{}]",
                list(&self.audiences),
                list(wanted)
            )));
        }
        if now.s() >= self.valid.end {
            let why = "service account token has expired";
            return Err(Refusal::Invalid(why.to_owned()));
        }
        self.check_state(view, now).map_err(Refusal::ByState)?;
        Ok(audiences)
    }

    fn check_state(&self, view: &View, now: Time) -> Result<(), String> {
        if now.s() < self.valid.start {
            return Err("service account token is not valid yet".to_owned());
        }
        view.get(&self.signing_key).ok_or(NO_KEY)?;
        let (namespace, name) = (&self.account.namespace, &self.account.name);
        let missing = || format!("serviceaccounts {} not found", go_quote(name));
        let account = view.get(&self.account).ok_or_else(missing)?;
        if !has_uid(account, &self.user.uid) {
            let (own, claim) = (account.uid(), &self.user.uid);
            return Err(format!(
                "service account UID ({own}) does not match claim ({claim})"
            ));
        }
        if is_past_grace(view, account, now) || (self.legacy.is_some() && account.is_terminating())
        {
            return Err(format!(
                "service account {namespace}/{name} has been deleted"
            ));
        }
        let Some((key, uid)) = &self.bound_to else {
            return Ok(());
        };
        let object = view.get(key).ok_or(INVALIDATED)?;
        if !has_uid(object, uid) {
            let (kind, own) = (key.resource.trim_end_matches('s'), object.uid());
            return Err(format!(
                "{kind} UID ({own}) does not match service account {kind} ref claim ({uid})"
            ));
        }
        if is_past_grace(view, object, now) {
            Err(INVALIDATED.to_owned())
        } else {
            Ok(())
        }
    }
}

fn user(namespace: &str, account: &str, uid: String) -> User {
    User {
        name: user_name(namespace, account),
        uid,
        groups: vec![
            "system:serviceaccounts".to_owned(),
            format!("system:serviceaccounts:{namespace}"),
        ],
        ..User::default()
    }
}

fn has_uid(object: &Object, uid: &str) -> bool {
    uid.parse() == Ok(object.uid())
}

fn is_past_grace(view: &View, object: &Object, now: Time) -> bool {
    let deleted = view.settings.calendar.deletion_time(&object.stamps, now);
    deleted.is_some_and(|deleted| deleted.s() < now.s() - LEEWAY_S)
}
