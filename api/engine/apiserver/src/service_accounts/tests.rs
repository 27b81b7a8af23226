//! Issues tokens from one view, and checks them against another.

use super::cache::{Cache, ENTRIES_MAX};
use super::issue::claims;
use super::keys::PublicKey;
use super::signer::{KeyGeneration, PrivateKey};
use super::verified::{Refusal, Verified, has_own_issuer};
use super::{BoundObject, TokenSettings, TokenSpec};
use eventstore::{Body, Deletion, Key, Object, Salt, Stamps, State, Time, View};
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::time::timeout;
use uuid::Uuid;

const NOW_S: i64 = 1_000_000;
const POD: Bound = Some(("Pod", "web", 0));

/// A kind, a name, and a uid or 0.
type Bound = Option<(&'static str, &'static str, u128)>;

/// `key`: `resource/namespace/name`.
pub(crate) fn object(key: &str, uid: u128, mut value: Value) -> Object {
    let parts: Vec<&str> = key.rsplitn(3, '/').collect();
    value["metadata"]["name"] = json!(parts[0]);
    let stamps = Stamps {
        uid: Uuid::from_u128(uid),
        revision: 1,
        created: Time::default(),
        deletion: None,
    };
    let key = Key::new(parts[2], parts[1], parts[0]);
    Object::stamp(key, &Body::cut(&value).unwrap(), stamps, Salt::default())
}

pub(crate) fn view(objects: &[Object]) -> View {
    let objects = objects.iter().map(|object| object.at_revision(1));
    let state = State::restore(View::default(), objects, [], [], Default::default());
    state.view().clone()
}

pub(crate) fn spec(bound: Bound, audiences: &[&str], expiration_s: i64) -> TokenSpec {
    TokenSpec {
        namespace: "shop".to_owned(),
        account: "robot".to_owned(),
        audiences: audiences.iter().map(ToString::to_string).collect(),
        expiration_s,
        bound_to: bound.map(|(kind, name, uid)| BoundObject {
            api_version: "v1".to_owned(),
            kind: kind.to_owned(),
            name: name.to_owned(),
            uid: match uid {
                0 => String::new(),
                uid => Uuid::from_u128(uid).to_string(),
            },
        }),
    }
}

fn new_key() -> PrivateKey {
    PrivateKey::from_pkcs8(&PrivateKey::generate_pkcs8().unwrap()).unwrap()
}

fn objects(key: Option<&PrivateKey>) -> Vec<Object> {
    let pod = |account| json!({"spec": {"serviceAccountName": account, "nodeName": "n1"}});
    let mut objects = vec![
        object("serviceaccounts/shop/robot", 1, json!({})),
        object("pods/shop/web", 2, pod("robot")),
        object("secrets/shop/lease", 3, json!({})),
        object("nodes//n1", 4, json!({})),
        object("pods/shop/other", 5, pod("default")),
    ];
    objects.extend(key.map(|key| {
        let public = PublicKey {
            jwk: key.jwk.clone(),
            superseded_ms: Some(1),
        };
        let name = format!("~token-keys/server-1/{}", key.id);
        object(&name, 6, json!({"spec": public}))
    }));
    objects
}

fn payload(settings: &TokenSettings, spec: &TokenSpec) -> Result<Value, (u16, String)> {
    let (view, now) = (view(&objects(None)), Time::from_s(NOW_S));
    let claims = claims(settings, &view, spec, now, "id".to_owned());
    let claims = claims.map_err(|error| (error.code, error.message))?;
    Ok(json!(claims))
}

fn verdict(token: &str, audience: &str, view: &View, after_s: i64) -> String {
    let settings = TokenSettings::default();
    if !has_own_issuer(token, &settings) {
        return "another issuer".to_owned();
    }
    let now = Time::from_s(NOW_S + after_s);
    let verified = Verified::new(token, &settings, view);
    match verified.and_then(|verified| verified.check(&[audience.to_owned()], view, now)) {
        Ok(_) => "accepted".to_owned(),
        Err(Refusal::Invalid(why)) => format!("at once: {why}"),
        Err(Refusal::ByState(why)) => format!("after a read index: {why}"),
    }
}

#[test]
fn a_pods_token_has_the_claims_and_the_user_of_kubernetes() {
    let (settings, uid) = (TokenSettings::default(), |n| Uuid::from_u128(n).to_string());
    let payload = payload(&settings, &spec(POD, &[], 600)).unwrap();
    let expected = json!({
        "aud": [TokenSettings::ISSUER], "iss": TokenSettings::ISSUER, "jti": "id", "sub": "system:serviceaccount:shop:robot",
        "iat": NOW_S, "nbf": NOW_S, "exp": NOW_S + 600,
        "kubernetes.io": {
            "namespace": "shop", "serviceaccount": {"name": "robot", "uid": uid(1)},
            "pod": {"name": "web", "uid": uid(2)}, "node": {"name": "n1", "uid": uid(4)},
        },
    });
    assert_eq!(payload, expected);
    let key = new_key();
    let (token, view) = (key.sign(&payload).unwrap(), view(&objects(Some(&key))));
    let verified = Arc::new(Verified::new(&token, &settings, &view).ok().unwrap());
    let expected = json!({
        "username": "system:serviceaccount:shop:robot", "uid": uid(1),
        "groups": ["system:serviceaccounts", "system:serviceaccounts:shop"],
        "extra": {
            "authentication.kubernetes.io/credential-id": ["JTI=id"],
            "authentication.kubernetes.io/pod-name": ["web"], "authentication.kubernetes.io/pod-uid": [uid(2)],
            "authentication.kubernetes.io/node-name": ["n1"], "authentication.kubernetes.io/node-uid": [uid(4)],
        },
    });
    assert_eq!(verified.user.to_value(), expected);

    // The cache forgets an idle token and keeps one that is in use.
    let cache = Cache::default();
    let digest = |number: usize| std::array::from_fn(|at| number.to_le_bytes()[at % 4]);
    for number in 0..=2 * ENTRIES_MAX {
        cache.insert(digest(number), verified.clone());
        assert!(cache.get(&digest(0)).is_some());
    }
    assert!(cache.get(&digest(1)).is_none());
}

#[test]
fn only_the_automatic_token_is_extended_and_none_beyond_the_maximum() {
    for (bound, audiences, asked, max, expected) in [
        (POD, &[][..], 3_607, None, (365 * 86_400, Some(3_607))),
        (POD, &[], 3_607, Some(7_200), (7_200, Some(3_607))),
        (POD, &[], 3_607, Some(3_600), (3_600, None)),
        (POD, &["vault"], 3_607, None, (3_607, None)),
        (None, &[], 3_607, None, (3_607, None)),
        (None, &[], 86_400, Some(7_200), (7_200, None)),
    ] {
        let settings = TokenSettings {
            max_expiration_s: max,
            ..TokenSettings::default()
        };
        let payload = payload(&settings, &spec(bound, audiences, asked)).unwrap();
        let after = |time: &Value| time.as_i64().map(|time| time - NOW_S);
        let warning = after(&payload["kubernetes.io"]["warnafter"]);
        assert_eq!((after(&payload["exp"]).unwrap(), warning), expected);
    }
}

#[test]
fn a_wrong_binding_is_refused() {
    for (bound, code, expected) in [
        (("Pod", "absent", 0), 404, "pods \"absent\" not found"),
        (("Pod", "other", 0), 400, "different serviceaccount name"),
        (("Secret", "lease", 9), 409, "on Secret \"lease\": the UID"),
        (("ConfigMap", "a", 0), 400, "of type /v1, Kind=ConfigMap"),
    ] {
        let found = payload(&TokenSettings::default(), &spec(Some(bound), &[], 600));
        let (found, message) = found.unwrap_err();
        assert!(found == code && message.contains(expected), "{message}");
    }
}

#[test]
fn a_token_ends_with_its_time_its_objects_or_its_key() {
    enum Change {
        Nothing,
        Remove(&'static str),
        Recreate(&'static str),
        Terminate(&'static str),
    }
    use Change::*;
    let (secret, node) = (Some(("Secret", "lease", 3)), Some(("Node", "n1", 0)));
    let invalidated = "after a read index: service account token has been invalidated";
    let key = new_key();
    #[rustfmt::skip]
    let rows = [
        (None, Nothing, 599, "accepted"),
        (None, Nothing, 600, "at once: service account token has expired"),
        (None, Nothing, -60, "accepted"),
        (None, Nothing, -61, "after a read index: service account token is not valid yet"),
        (None, Remove("~token-keys"), 0, "after a read index: invalid signature, no keys found"),
        (None, Remove("serviceaccounts"), 0, "after a read index: serviceaccounts \"robot\" not found"),
        (None, Recreate("serviceaccounts"), 0, "after a read index: service account UID"),
        (None, Terminate("serviceaccounts"), 61, "after a read index: service account shop/robot has been deleted"),
        (None, Remove("pods"), 0, "accepted"),
        (POD, Remove("pods"), 0, invalidated),
        (POD, Recreate("pods"), 0, "after a read index: pod UID"),
        (POD, Terminate("pods"), 60, "accepted"),
        (POD, Terminate("pods"), 61, invalidated),
        (POD, Remove("nodes"), 0, "accepted"),
        (secret, Nothing, 0, "accepted"),
        (secret, Remove("secrets"), 0, invalidated),
        (node, Nothing, 0, "accepted"),
        (node, Recreate("nodes"), 0, "after a read index: node UID"),
    ];
    for (row, (bound, change, after_s, expected)) in rows.into_iter().enumerate() {
        let payload = payload(&TokenSettings::default(), &spec(bound, &["a"], 600));
        let token = key.sign(&payload.unwrap()).unwrap();
        let mut objects = objects(Some(&key));
        objects.retain_mut(|object| {
            match change {
                Remove(resource) if object.key.resource == resource => return false,
                Recreate(resource) if object.key.resource == resource => {
                    object.stamps.uid = Uuid::max();
                }
                Terminate(resource) if object.key.resource == resource => {
                    let (at, grace_s) = (Time::from_s(NOW_S), 0);
                    object.stamps.deletion = Some(Deletion { at, grace_s });
                }
                _ => {}
            }
            true
        });
        let found = verdict(&token, "a", &view(&objects), after_s);
        assert!(found.starts_with(expected), "row {row}: {found}");
    }
}

#[test]
fn a_token_needs_the_right_signature_issuer_and_audience() {
    let (key, mut stranger) = (new_key(), new_key());
    stranger.id = key.id.clone();
    let view = view(&objects(Some(&key)));
    let payload = payload(&TokenSettings::default(), &spec(None, &["a"], 600)).unwrap();
    let mut foreign = payload.clone();
    foreign["iss"] = json!("https://example.com");
    let mut header = Header::new(Algorithm::HS256);
    header.kid = Some(key.id.clone());
    let secret = EncodingKey::from_secret(json!(key.jwk).to_string().as_bytes()).unwrap();
    let symmetric = jsonwebtoken::encode(&header, &payload, &secret).unwrap();
    let valid = key.sign(&payload).unwrap();
    let unsigned = valid[..=valid.rfind('.').unwrap()].to_owned();
    let invalid = "at once: invalid service account token";
    let wrong = r#"at once: token audiences ["a"] is invalid for the target audiences ["b"]"#;
    for (token, audience, expected) in [
        (valid.clone(), "a", "accepted"),
        (valid, "b", wrong),
        (stranger.sign(&payload).unwrap(), "a", invalid),
        (symmetric, "a", invalid),
        (unsigned, "a", invalid),
        (key.sign(&foreign).unwrap(), "a", "another issuer"),
        ("abcdef.0123456789abcdef".to_owned(), "a", "another issuer"),
    ] {
        let found = verdict(&token, audience, &view, 0);
        assert!(found.starts_with(expected), "{found}");
    }
}

#[tokio::test]
async fn a_key_that_outlasts_its_request_goes_to_the_next_one_only() {
    let generation = KeyGeneration::default();
    let (finish, finished) = mpsc::channel();
    let slow = generation.resume_or_start(move || Ok(finished.recv().unwrap()));
    assert!(timeout(Duration::from_millis(1), slow).await.is_err());
    finish.send(vec![1].into()).unwrap();

    let next = || generation.resume_or_start(|| Ok(vec![2].into()));
    assert_eq!(*next().await.unwrap(), [1]);
    assert_eq!(*next().await.unwrap(), [2]);
}
