//! The client against a mock plugin on a socket in a temporary directory.

use super::mock::{MockPlugin, State};
use super::proto::{DecryptRequest, EncryptResponse, StatusResponse};
use super::{KmsClient, KmsHealth};
use crate::config::EncryptionConfig;
use apiserver::secrets::{KeyFile, KeyWrapper, Keyring};
use prost::Message;
use seams::SystemEntropy;
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;

fn client(timeout: Duration) -> (TempDir, PathBuf, KmsClient) {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("kms.sock");
    let client = KmsClient::new(&format!("unix://{}", socket.display()), timeout).unwrap();
    (folder, socket, client)
}

const PATIENCE: Duration = Duration::from_secs(20);

#[tokio::test]
async fn keys_unwrap_after_a_key_change_and_a_restart_of_the_plugin() {
    let ((_folder, socket, client), plugin) = (client(PATIENCE), MockPlugin::default());
    let error = client.key_id().await.unwrap_err();
    assert!(error.contains("kms.sock failed: No such file"), "{error}");
    let serving = plugin.serve(&socket);
    let first = client.wrap(b"first").await.unwrap();

    serving.abort();
    plugin.state().key_id = "key-2".to_owned();
    plugin.serve(&socket);
    assert_eq!(client.key_id().await.unwrap(), "key-2");
    let mut second = client.wrap(b"second").await.unwrap();
    assert_eq!((&*first.key_id, &*second.key_id), ("key-1", "key-2"));
    assert_eq!(client.unwrap(&first).await.unwrap(), b"first");
    assert_eq!(client.unwrap(&second).await.unwrap(), b"second");
    second.annotations.clear();
    let error = client.unwrap(&second).await.unwrap_err();
    assert!(error.ends_with("InvalidArgument: unknown key"), "{error}");
}

#[tokio::test]
async fn bad_answers_and_silence_are_errors() {
    type Fault = fn(&mut State);
    let rows: [(Fault, &str); 5] = [
        (|it| it.version = "v1".into(), "its version is \"v1\""),
        (|it| it.healthz = "sealed".into(), "unhealthy: sealed"),
        (|it| it.key_id.clear(), "key id has 0 bytes"),
        (|it| it.annotation = "mock".into(), "fully qualified"),
        (|it| it.hangs = true, "no answer in 200ms"),
    ];
    for (fault, expected) in rows {
        let plugin = MockPlugin::default();
        fault(&mut plugin.state());
        let hangs = plugin.state().hangs;
        let timeout = if hangs { PATIENCE / 100 } else { PATIENCE };
        let (_folder, socket, client) = client(timeout);
        plugin.serve(&socket);
        let error = match client.key_id().await {
            Ok(_) => client.wrap(b"key").await.unwrap_err(),
            Err(error) => error,
        };
        assert!(error.contains(expected), "{error}");
    }
    for endpoint in [
        "/run/kms.sock",
        "unix://kms.sock",
        "tcp://kms:1",
        "unix:///",
    ] {
        assert!(KmsClient::new(endpoint, PATIENCE).is_err(), "{endpoint}");
    }
}

#[tokio::test]
async fn health_follows_the_plugins_status() {
    let ((_folder, socket, client), plugin) = (client(PATIENCE), MockPlugin::default());
    plugin.state().healthz = "sealed".to_owned();
    plugin.serve(&socket);
    let health = KmsHealth::start(client, &mut Vec::new());
    let until = async |is_met: fn(Option<String>) -> bool| {
        while !is_met(health.fault()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let unhealthy = until(|fault| fault.is_some_and(|fault| fault.ends_with("sealed")));
    tokio::time::timeout(PATIENCE, unhealthy).await.unwrap();
    plugin.state().healthz = "ok".to_owned();
    let healthy = until(|fault| fault.is_none());
    tokio::time::timeout(PATIENCE, healthy).await.unwrap();
}

/// The mock shares the client's definitions, so only fixed bytes show a wrong field number.
#[test]
fn the_field_numbers_are_those_of_kubernetes() {
    let status = StatusResponse::decode(&b"\x0a\x02v2\x12\x02ok\x1a\x01k"[..]).unwrap();
    assert_eq!(
        [status.version, status.healthz, status.key_id],
        ["v2", "ok", "k"]
    );
    let answer = b"\x0a\x01c\x12\x01k\x1a\x06\x0a\x01a\x12\x01b";
    let answer = EncryptResponse::decode(&answer[..]).unwrap();
    let request = DecryptRequest {
        ciphertext: answer.ciphertext,
        uid: "u".to_owned(),
        key_id: answer.key_id,
        annotations: answer.annotations,
    };
    let expected = b"\x0a\x01c\x12\x01u\x1a\x01k\x22\x06\x0a\x01a\x12\x01b";
    assert_eq!(request.encode_to_vec(), expected);
}

#[tokio::test]
async fn a_keyring_moves_from_a_key_file_to_the_kms() {
    let ((_folder, socket, _), plugin) = (client(PATIENCE), MockPlugin::default());
    plugin.serve(&socket);
    let key_file = Some(KeyFile::Text(KeyFile::new_line(&SystemEntropy)));
    let kms_endpoint = Some(format!("unix://{}", socket.display()));
    let wrappers = |key_file: &Option<KeyFile>, kms_endpoint: &Option<String>| {
        let config = EncryptionConfig {
            key_file: key_file.clone(),
            kms_endpoint: kms_endpoint.clone(),
        };
        crate::encryption::wrappers(&config).unwrap()
    };
    let (before, both) = (
        wrappers(&key_file, &None),
        wrappers(&key_file, &kms_endpoint),
    );
    let mut keyring = Keyring::generate(1, &before, &SystemEntropy).await.unwrap();
    let next = Keyring::generate(2, &both, &SystemEntropy).await.unwrap();
    keyring.merge(&next);
    keyring
        .activate(&next.header().active, &both)
        .await
        .unwrap();

    let file = keyring.to_file(&SystemEntropy);
    let read = Keyring::read(&file, &wrappers(&None, &kms_endpoint)).await;
    assert_eq!(read.unwrap().generations(), keyring.generations());
    let error = Keyring::read(&file, &before).await.err().unwrap();
    assert_eq!(error, "no KMS is configured (--kms-endpoint)");
}
