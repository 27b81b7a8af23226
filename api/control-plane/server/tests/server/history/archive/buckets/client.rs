//! A bucket's client is kept for as long as its credentials, and its errors name their cause.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use archive::Archive;
use archive::opener::Opener;
use rustls_pki_types::PrivateKeyDer;
use tokio::net::TcpListener;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;

use super::store::{Condition, Store, URL};
use super::{assert_complete, start_archiver, write_and_prove};
use crate::harness::server;

#[tokio::test(flavor = "multi_thread")]
async fn archiving_goes_on_with_one_client_while_the_issuer_is_down() {
    let (server, store) = (server().await, Store::start(Condition::Enforced).await);
    // A refused deletion is no reason for new credentials.
    store.state().bucket.refuses_deletion = true;
    let _archiver = start_archiver(&server, store.opener());
    write_and_prove(&server).await;

    store.state().is_issuer_down = true;
    for _ in 0..10 {
        write_and_prove(&server).await;
    }

    let state = store.state();
    assert_eq!(state.issued, 1);
    let (connections, requests) = (state.connections, state.requests);
    assert!(connections * 4 < requests, "{connections} for {requests}");
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_credentials_are_replaced_and_nothing_is_lost() {
    let (server, store) = (server().await, Store::start(Condition::Enforced).await);
    let archiver = start_archiver(&server, store.opener());
    write_and_prove(&server).await;

    store.state().revoked_up_to = 1;
    let revision = write_and_prove(&server).await;
    assert_eq!(store.state().issued, 2);

    drop(archiver);
    assert_complete(&server, &store.archive(), revision).await;
}

#[tokio::test]
async fn a_kept_client_renews_credentials_that_expire() {
    let store = Store::start(Condition::Enforced).await;
    let opener = store.opener();
    store.state().credentials_last_s = 60;
    opener.archive().await.unwrap().clusters().await.unwrap();

    // object_store asks for credentials at most every 100 ms.
    store.state().credentials_last_s = 3_600;
    for _ in 0..2 {
        sleep(Duration::from_millis(150)).await;
        opener.archive().await.unwrap().clusters().await.unwrap();
        assert_eq!(store.state().issued, 2);
    }
}

#[tokio::test]
async fn only_a_refusal_of_the_credentials_replaces_the_client() {
    for (code, issued) in [(400, 2), (401, 2), (403, 2), (404, 1), (501, 1)] {
        let store = Store::start(Condition::Enforced).await;
        let opener = store.opener();
        store.state().fails_with = Some(code);
        opener
            .archive()
            .await
            .unwrap()
            .clusters()
            .await
            .unwrap_err();

        store.state().fails_with = None;
        opener.archive().await.unwrap().clusters().await.unwrap();
        assert_eq!(store.state().issued, issued, "after {code}");
    }
}

/// Returns the URL of a port whose certificate no machine trusts.
async fn untrusted_endpoint() -> String {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key)
        .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            drop(acceptor.accept(stream).await);
        }
    });
    endpoint
}

#[tokio::test]
async fn an_unknown_ca_is_named_and_the_cas_are_read_again() {
    let issuer = Store::start(Condition::Enforced).await;
    let mut environment = issuer.environment();
    let endpoint = untrusted_endpoint().await;
    environment.retain(|(name, _)| name != "AWS_ENDPOINT");
    environment.push(("AWS_ENDPOINT".into(), endpoint.into()));

    let opens = Arc::new(AtomicUsize::new(0));
    let counted = opens.clone();
    let opener = Opener::of(move || {
        counted.fetch_add(1, Ordering::Relaxed);
        Archive::open_with(URL, environment.clone())
    });

    let archive = opener.archive().await.unwrap();
    let error = archive.clusters().await.unwrap_err().to_string();
    for expected in ["invalid peer certificate", "unknown CA", "SSL_CERT_FILE"] {
        assert_eq!(error.matches(expected).count(), 1, "{expected}: {error}");
    }

    opener.archive().await.unwrap();
    assert_eq!(opens.load(Ordering::Relaxed), 2);
}
