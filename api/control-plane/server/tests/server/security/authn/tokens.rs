//! Bootstrap tokens, OIDC and the token webhook.

use super::fixture::{
    CREDENTIAL_ID, Handler, answer, await_answer, body_of, ca, configuration, create, file, flag,
    get, mock, send, start, whoami_with,
};
use crate::wiring::listener::fixture::ADMIN;
use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use rcgen::KeyPair;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
const SECRET: &str = "0123456789abcdef";
/// What precedes the PKCS #1 key in a 2048-bit PKCS #8 key.
const PKCS8_PREFIX_BYTES: usize = 26;

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_tokens_authenticate_sign_and_expire() {
    let server = start(Default::default()).await.unwrap();
    let (mut admin, mut client) = (server.http2(ADMIN).await, server.http2(None).await);
    let info =
        json!({"metadata": {"name": "cluster-info"}, "data": {"kubeconfig": "kind: Config"}});
    create(&server, "/api/v1/namespaces/kube-public/configmaps", info).await;
    let workers = json!([
        "system:bootstrappers",
        "system:bootstrappers:workers",
        "system:authenticated"
    ]);
    #[rustfmt::skip]
    let rows = [
        ("worker", "auth-extra-groups", "system:bootstrappers:workers", Ok(workers)),
        ("signer", "usage-bootstrap-signing", "true", Ok(json!(["system:bootstrappers", "system:authenticated"]))),
        ("master", "auth-extra-groups", "system:masters", Err(401)),
        ("unused", "usage-bootstrap-authentication", "false", Err(401)),
        ("wrong1", "token-secret", "aaaaaaaaaaaaaaaa", Err(401)),
        ("wrong2", "token-id", "worker", Err(401)),
        ("broken", "expiration", "tomorrow", Err(401)),
        ("lapsed", "expiration", "2001-01-01T00:00:00Z", Err(401)),
    ];
    for (id, field, value, groups) in rows {
        let mut data = json!({"token-id": id, "token-secret": SECRET, "usage-bootstrap-authentication": "true", "expiration": "2200-01-01T00:00:00Z"});
        data[field] = json!(value);
        let secret = json!({"metadata": {"name": format!("bootstrap-token-{id}")}, "type": "bootstrap.kubernetes.io/token", "stringData": data});
        create(&server, SECRETS, secret).await;
        let expected = groups
            .map(|groups| json!({"username": format!("system:bootstrap:{id}"), "groups": groups}));
        assert_eq!(
            whoami_with(&mut client, &format!("{id}.{SECRET}")).await,
            expected,
            "{id}"
        );
    }
    let lapsed = format!("{SECRETS}/bootstrap-token-lapsed");
    await_answer(&mut admin, &lapsed, &|code, _| code == 404).await;

    let info = "/api/v1/namespaces/kube-public/configmaps/cluster-info";
    let has_keys = |count| move |_, info: &Value| info["data"].as_object().unwrap().len() == count;
    let signed = await_answer(&mut admin, info, &has_keys(2)).await;
    assert_eq!(
        signed["data"]["jws-kubeconfig-signer"],
        "eyJhbGciOiJIUzI1NiIsImtpZCI6InNpZ25lciJ9..f8DdmrX5wOnd7j03xNEueredkX2XwqF8MzoZyEqnykM"
    );
    let line = format!("DELETE {SECRETS}/bootstrap-token-signer");
    assert_eq!(send(&mut admin, &line, &[], Value::Null).await.0, 200);
    assert_eq!(
        whoami_with(&mut client, &format!("signer.{SECRET}")).await,
        Err(401)
    );
    await_answer(&mut admin, info, &has_keys(1)).await;
}

struct SigningKey(Header, EncodingKey);

impl SigningKey {
    fn new(id: &str, algorithm: Algorithm) -> Self {
        let key = match algorithm {
            Algorithm::ES256 => EncodingKey::from_ec_der(
                &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
                    .unwrap()
                    .serialize_der(),
            ),
            Algorithm::HS256 => EncodingKey::from_secret(&[7; 32]).unwrap(),
            _ => {
                let pair = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
                EncodingKey::from_rsa_der(&pair.serialize_der()[PKCS8_PREFIX_BYTES..])
            }
        };
        let mut header = Header::new(algorithm);
        header.kid = Some(id.to_owned());
        Self(header, key)
    }

    fn jwk(&self) -> Value {
        let mut jwk = json!(Jwk::from_encoding_key(&self.1, self.0.alg).unwrap());
        jwk["kid"] = json!(self.0.kid);
        jwk
    }

    fn sign(&self, claims: &Value) -> String {
        jsonwebtoken::encode(&self.0, claims, &self.1).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn oidc_tokens_are_verified_and_keys_and_issuers_change_without_a_restart() {
    let [ec, rsa, hmac, forged, next] = [
        ("ec", Algorithm::ES256),
        ("rsa", Algorithm::RS256),
        ("hmac", Algorithm::HS256),
        ("ec", Algorithm::ES256),
        ("next", Algorithm::ES256),
    ]
    .map(|(id, algorithm)| SigningKey::new(id, algorithm));
    let mut unnamed = SigningKey(ec.0.clone(), ec.1.clone());
    unnamed.0.kid = Some(String::new());
    let p521 = EcdsaKeyPair::generate(&ECDSA_P521_SHA512_FIXED_SIGNING).unwrap();
    let (x, y) = p521.public_key().as_ref()[1..].split_at(66);
    let p521_jwk = json!({"kty": "EC", "crv": "P-521", "alg": "ES512", "x": BASE64.encode(x), "y": BASE64.encode(y)});
    let keys = Arc::new(Mutex::new(
        json!({"keys": [ec.jwk(), rsa.jwk(), hmac.jwk(), p521_jwk]}),
    ));
    let (issuer_ca, fetches) = (ca("issuer"), Arc::new(AtomicUsize::new(0)));
    let (served, counted) = (keys.clone(), fetches.clone());
    // Serves the issuers `/a` and `/b` with the same keys.
    let handler: Handler = Arc::new(move |request| {
        let base = format!("https://{}", request.headers()["host"].to_str().unwrap());
        let document = match request
            .uri()
            .path()
            .strip_suffix("/.well-known/openid-configuration")
        {
            Some(name) => {
                json!({"issuer": format!("{base}{name}"), "jwks_uri": format!("{base}/moved")})
            }
            None if request.uri().path() == "/moved" => {
                let mut moved = answer(302, &Value::Null);
                moved
                    .headers_mut()
                    .insert("location", "keys".parse().unwrap());
                return Box::pin(async { moved });
            }
            None => {
                counted.fetch_add(1, Ordering::Relaxed);
                served.lock().unwrap().clone()
            }
        };
        Box::pin(async move { answer(200, &document) })
    });
    let port = mock(&issuer_ca, "127.0.0.1", None, handler).await;
    let url = |name: &str| format!("https://127.0.0.1:{port}/{name}");
    let issuer = |name: &str| {
        json!({
            "issuer": {"url": url(name), "audiences": ["reckon"], "certificateAuthority": issuer_ca.pem()},
            "claimMappings": {"username": {"claim": "sub", "prefix": format!("{name}:")}, "groups": {"expression": "claims.?roles.orValue([])"}},
            "userValidationRules": [{"expression": "user.groups.all(group, !group.startsWith('system:'))"}],
        })
    };
    let config = file(configuration(json!({"jwt": [issuer("a")]})));
    let server = start(vec![flag("authentication-config", &config)]);
    let server = server.await.unwrap();
    let mut client = server.http2(None).await;
    let now = jsonwebtoken::get_current_timestamp();
    let claims = |field: &str, value: Value| {
        let mut claims = json!({"iss": url("a"), "aud": "reckon", "sub": "ann", "exp": now + 200, "jti": "1", "roles": ["dev"]});
        claims[field] = value;
        claims
            .as_object_mut()
            .unwrap()
            .retain(|_, value| !value.is_null());
        claims
    };
    let valid = claims("sub", json!("ann"));
    let ann = json!({"username": "a:ann", "groups": ["dev", "system:authenticated"], "extra": {CREDENTIAL_ID: ["JTI=1"]}});
    for (key, claims, is_accepted) in [
        (&ec, valid.clone(), true),
        (&rsa, valid.clone(), true),
        (&ec, claims("aud", json!(["other", "reckon"])), true),
        (&hmac, valid.clone(), false),
        (&forged, valid.clone(), false),
        (&ec, claims("exp", json!(now - 2)), false),
        (&ec, claims("exp", Value::Null), false),
        (&ec, claims("exp", json!((now + 200).to_string())), true),
        (&ec, claims("exp", json!("NaN")), false),
        (&ec, claims("nbf", json!(now + 50)), true),
        (&ec, claims("nbf", json!(now + 240)), false),
        (&unnamed, valid.clone(), true),
        (&ec, claims("aud", json!("other")), false),
        (&ec, claims("aud", Value::Null), false),
        (&ec, claims("iss", json!(url("b"))), false),
        (&ec, claims("roles", json!(["system:masters"])), false),
    ] {
        let expected = is_accepted.then(|| ann.clone()).ok_or(401);
        assert_eq!(
            whoami_with(&mut client, &key.sign(&claims)).await,
            expected,
            "{claims}"
        );
    }

    // Only a token for this cluster, with a valid signature, names its holder in history.
    for (key, holder, audience) in [
        (&ec, "bob", "reckon"),
        (&ec, "cat", "other"),
        (&forged, "dan", "reckon"),
    ] {
        let mut expired = claims("exp", json!(now - 2));
        expired["sub"] = json!(holder);
        expired["aud"] = json!(audience);
        assert_eq!(
            whoami_with(&mut client, &key.sign(&expired)).await,
            Err(401)
        );
    }
    let mut admin = server.http2(ADMIN).await;
    let (_, refusals) = get(&mut admin, "/reckon/v1/changes?verb=denied", &[]).await;
    let holders = types::json::items(&refusals["items"]).iter();
    let holders = BTreeSet::from_iter(holders.map(|it| it["actor"]["name"].as_str().unwrap()));
    assert_eq!(holders, BTreeSet::from(["a:ann", "a:bob"]));

    let message = |claims: &Value| {
        format!(
            "{}.{}",
            BASE64.encode(r#"{"alg":"ES512"}"#),
            BASE64.encode(claims.to_string())
        )
    };
    let signature = p521
        .sign(
            &aws_lc_rs::rand::SystemRandom::new(),
            message(&valid).as_bytes(),
        )
        .unwrap();
    for (claims, expected) in [(&valid, Ok(ann)), (&claims("sub", json!("bob")), Err(401))] {
        let token = format!("{}.{}", message(claims), BASE64.encode(signature.as_ref()));
        assert_eq!(whoami_with(&mut client, &token).await, expected);
    }

    let (before, started) = (fetches.load(Ordering::Relaxed), Instant::now());
    for _ in 0..30 {
        assert_eq!(whoami_with(&mut client, &next.sign(&valid)).await, Err(401));
    }
    let allowed = 1 + started.elapsed().as_secs() as usize / 2;
    assert!(fetches.load(Ordering::Relaxed) - before <= allowed);

    *keys.lock().unwrap() = json!({"keys": [next.jwk()]});
    std::fs::write(
        &config,
        configuration(json!({"jwt": [issuer("a"), issuer("b")]})),
    )
    .unwrap();
    let tokens = [
        next.sign(&valid),
        next.sign(&claims("iss", json!(url("b")))),
    ];
    for (token, name) in tokens.iter().zip(["a:ann", "b:ann"]) {
        while whoami_with(&mut client, token).await.is_err() {
            assert!(started.elapsed().as_secs() < 30, "{name}");
            sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(
            whoami_with(&mut client, token).await.unwrap()["username"],
            name
        );
    }
    assert_eq!(whoami_with(&mut client, &ec.sign(&valid)).await, Err(401));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_token_webhook_is_cached_and_its_failure_refuses() {
    const TTL: Duration = Duration::from_secs(3);
    let asked = Arc::new(Mutex::new(Vec::new()));
    let recorded = asked.clone();
    let handler: Handler = Arc::new(move |request| {
        let recorded = recorded.clone();
        Box::pin(async move {
            assert_eq!(request.headers()["authorization"], "Bearer of-the-server");
            let review = body_of(request).await;
            assert_eq!(review["apiVersion"], "authentication.k8s.io/v1");
            let token = review["spec"]["token"].as_str().unwrap();
            recorded.lock().unwrap().push(token.to_owned());
            let user =
                json!({"username": "ann", "uid": "7", "groups": ["dev"], "extra": {"k": ["v"]}});
            let (code, status) = match token {
                "good" => (200, json!({"authenticated": true, "user": user})),
                "elsewhere" => (
                    200,
                    json!({"authenticated": true, "user": user, "audiences": ["other"]}),
                ),
                "nameless" => (200, json!({"authenticated": true})),
                "failing" => (500, json!({"authenticated": true, "user": user})),
                _ => (200, json!({"authenticated": false, "user": user})),
            };
            answer(code, &json!({"status": status}))
        })
    });
    let hook_ca = ca("webhook");
    let (ca_file, port) = (
        file(hook_ca.pem()),
        mock(&hook_ca, "127.0.0.1", None, handler).await,
    );
    let kubeconfig = json!({
        "current-context": "hook",
        "contexts": [{"name": "hook", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": {"server": format!("https://127.0.0.1:{port}/review"), "certificate-authority": ca_file.path()}}],
        "users": [{"name": "u", "user": {"token": "of-the-server"}}],
    });
    let kubeconfig = file(kubeconfig.to_string());
    let server = start(vec![
        flag("authentication-token-webhook-config-file", &kubeconfig),
        "--authentication-token-webhook-version=v1".into(),
        format!("--authentication-token-webhook-cache-ttl={}", TTL.as_secs()),
    ]);
    let server = server.await.unwrap();
    let mut client = server.http2(None).await;
    let ann = json!({"username": "ann", "uid": "7", "groups": ["dev", "system:authenticated"], "extra": {"k": ["v"]}});
    let calls = |token: &str| {
        asked
            .lock()
            .unwrap()
            .iter()
            .filter(|one| *one == token)
            .count()
    };
    // Each token is sent twice. A transient failure is retried.
    for (token, expected, expected_calls) in [
        ("good", Ok(ann.clone()), 1),
        ("bad", Err(401), 1),
        ("elsewhere", Err(401), 1),
        ("nameless", Err(401), 2),
        ("failing", Err(401), 10),
    ] {
        for _ in 0..2 {
            assert_eq!(whoami_with(&mut client, token).await, expected, "{token}");
        }
        assert_eq!(calls(token), expected_calls, "{token}");
    }
    // The retries took longer than the TTL.
    assert_eq!(whoami_with(&mut client, "good").await, Ok(ann));
    assert_eq!(calls("good"), 2);
}
