//! What a server presents to an admission webhook.

use super::fixture::{Handler, answer, body_of, ca, create, file, mock};
use crate::wiring::listener::fixture::{ADMIN, Server, limits};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{CertificateParams, KeyPair};
use serde_json::json;
use server::config::Config;
use std::sync::Arc;

#[tokio::test(flavor = "multi_thread")]
async fn a_validating_webhook_gets_credentials_and_the_uid_of_a_new_object() {
    let (sender, mut calls) = tokio::sync::mpsc::channel(8);
    let handler: Handler = Arc::new(move |request| {
        let sender = sender.clone();
        Box::pin(async move {
            let token = request.headers()["authorization"].clone();
            let mut review = body_of(request).await;
            sender
                .send((token, review["request"]["object"]["metadata"].take()))
                .await
                .unwrap();
            review["response"] = json!({"uid": review["request"]["uid"], "allowed": true});
            answer(200, &review)
        })
    });
    let (ca, key) = (
        ca("webhooks"),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    let host = format!(
        "127.0.0.1:{}",
        mock(&ca, "127.0.0.1", Some(&ca.pem()), handler).await
    );
    let certificate = CertificateParams::default().signed_by(&key, &ca).unwrap();
    let user = json!({"token": "own", "client-certificate-data": STANDARD.encode(certificate.pem()), "client-key-data": STANDARD.encode(key.serialize_pem())});
    let users = file(
        json!({"users": [{"name": "*", "user": {"token": "other"}}, {"name": host, "user": user}]})
            .to_string(),
    );
    let version = "apiserver.config.k8s.io/v1";
    let plugin = json!({"apiVersion": version, "kind": "WebhookAdmissionConfiguration", "kubeConfigFile": users.path()});
    let plugins = json!([{"name": "ValidatingAdmissionWebhook", "configuration": plugin}]);
    let admission = file(
        json!({"apiVersion": version, "kind": "AdmissionConfiguration", "plugins": plugins})
            .to_string(),
    );
    let configure = |config: &mut Config| {
        let flag = super::fixture::flag("admission-control-config-file", &admission);
        config.settings = server::config::SettingsSource::of_arguments([flag]);
    };
    let server = Server::start_with(limits(), &configure).await.unwrap();

    let configuration = json!({"metadata": {"name": "a"}, "webhooks": [{
        "name": "a.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"], "objectSelector": {"matchLabels": {"a": "b"}},
        "clientConfig": {"url": format!("https://{host}/"), "caBundle": STANDARD.encode(ca.pem())},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}],
    }]});
    let (group, maps) = (
        "/apis/admissionregistration.k8s.io/v1",
        "/api/v1/namespaces/default/configmaps",
    );
    let chosen = "11111111-1111-4111-8111-111111111111";
    let map = json!({"metadata": {"generateName": "m-", "uid": chosen, "labels": {"a": "b"}}});
    create(
        &server,
        &format!("{group}/validatingwebhookconfigurations"),
        configuration.clone(),
    )
    .await;
    let (code, created) = server.post(ADMIN, maps, map.clone()).await;
    assert_eq!(code, 201, "{created}");
    let (token, mut seen) = calls.recv().await.unwrap();
    let uid = seen["uid"].take();
    let [shown, stored] = [&seen, &created["metadata"]]
        .map(|it| eventstore::Time::parse(it["creationTimestamp"].as_str().unwrap()).unwrap());
    assert!(stored.since_ms(shown).abs() < 30_000, "{seen}");
    assert_eq!(token, "Bearer own");
    assert_eq!(uid, created["metadata"]["uid"]);
    assert_ne!(uid, chosen);

    // The other plugin has no certificate.
    create(
        &server,
        &format!("{group}/mutatingwebhookconfigurations"),
        configuration,
    )
    .await;
    assert_eq!(server.post(ADMIN, maps, map).await.0, 500);
}
