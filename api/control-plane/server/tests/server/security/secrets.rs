//! Encrypted Secrets on whole servers: opting in, members without the key, a member that misses a shred, the archive, and the readers.

use crate::harness::{Place, Server, Setup, cluster_of, cluster_on, server_with, start};
use apiserver::secrets::{KeyFile, Keyring, KeyringHeader, SECRETS, is_sealed};
use archive::{Archive, keyring};
use eventstore::Key;
use http_body_util::BodyExt;
use seams::{MemoryHub, SystemEntropy};
use security::authority::SERVERS_GROUP;
use serde_json::{Value, json};
use server::config::Joined;
use std::path::Path;
use std::time::Duration;

const PATH: &str = "/api/v1/namespaces/default/secrets";
const ENCRYPTION: &str = "/reckon/v1/encryption";
const SHRED: &str = "/reckon/v1/shred?namespace=default&name=a";

fn setup(key_file: &Path) -> Setup {
    let mut setup = Setup::default();
    setup.encryption.key_file = Some(KeyFile::Path(key_file.to_owned()));
    setup
}

fn new_key(paths: &[&Path]) {
    let line = KeyFile::new_line(&SystemEntropy);
    for path in paths {
        let old = std::fs::read_to_string(path).unwrap_or_default();
        std::fs::write(path, line.clone() + &old).unwrap();
    }
}

fn secret(name: &str, value: &str) -> Value {
    json!({"kind": "Secret", "apiVersion": "v1", "metadata": {"name": name}, "data": {"k": value}})
}

/// Returns the path of the new version, as of its revision.
async fn write(server: &Server, method: &str, name: &str, value: &str) -> String {
    let own = format!("{PATH}/{name}");
    let path = if method == "POST" { PATH } else { &own };
    let (code, written) = server.json(method, path, secret(name, value)).await;
    assert!(code < 300 && written["data"]["k"] == value, "{written}");
    format!(
        "/at/{}{own}",
        written["metadata"]["resourceVersion"].as_str().unwrap()
    )
}

async fn post(server: &Server, path: &str, expected: u16) -> Value {
    let (code, answer) = server.json("POST", path, json!({})).await;
    assert_eq!(code, expected, "{answer}");
    answer
}

async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    for _ in 0..600 {
        if holds().await {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("timed out waiting for {what}");
}

async fn until_code(server: &Server, path: &str, code: u16) {
    until(path, async || server.get(path).await.0 == code).await;
}

fn stored_is_sealed(server: &Server, name: &str) -> bool {
    let view = server.replica().view();
    is_sealed(view.get(&Key::new(SECRETS, "default", name)).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_cluster_opts_in_once_every_member_has_the_key() {
    let folder = tempfile::tempdir().unwrap();
    let files = ["1", "2", "3"].map(|name| folder.path().join(name));
    let servers = cluster_of(files.iter().map(|file| setup(file)).collect()).await;
    let (server, enable) = (&servers[0], format!("{ENCRYPTION}/enable"));
    let unencrypted = write(server, "POST", "a", "MQ==").await;
    post(server, SHRED, 409).await;

    new_key(&[&files[0], &files[1]]);
    let refused = post(server, &enable, 409).await;
    assert!(
        refused["message"]
            .to_string()
            .contains("server-3: failed to read"),
        "{refused}"
    );
    assert!(!stored_is_sealed(server, "a"));
    std::fs::copy(&files[0], &files[2]).unwrap();
    let enabled = post(server, &enable, 200).await;
    assert_eq!(
        (&enabled["state"], &enabled["unencryptedSecrets"]),
        (&json!("on"), &json!(0))
    );
    assert!(stored_is_sealed(server, "a"));
    for server in &servers {
        assert_eq!(
            server.get(&format!("{PATH}/a")).await.1["data"]["k"],
            "MQ=="
        );
    }

    let shredded = post(server, SHRED, 200).await;
    assert_eq!(
        (
            &shredded["shreddedVersions"],
            &shredded["unencryptedVersions"]
        ),
        (&json!(1), &json!(1))
    );
    assert_eq!(server.get(&unencrypted).await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn a_member_without_the_key_is_not_ready_until_it_gets_it() {
    let folder = tempfile::tempdir().unwrap();
    let (shared, own) = (folder.path().join("shared"), folder.path().join("own"));
    new_key(&[&shared]);
    new_key(&[&own]);
    // Whichever leads, only the shared key is on a majority.
    let servers = cluster_of(vec![setup(&shared), setup(&shared), setup(&own)]).await;
    crate::harness::lead(&servers, 0).await;
    until_code(&servers[0], "/readyz", 200).await;
    write(&servers[0], "POST", "a", "MQ==").await;
    write(&servers[0], "POST", "b", "MQ==").await;

    let (without, path) = (&servers[2], format!("{PATH}/a"));
    until("the reason", async || {
        let (code, checks) = without.get("/readyz").await;
        code == 500 && checks.to_string().contains("does not have the key ")
    })
    .await;
    assert_eq!(without.get(&path).await.0, 503);
    assert_eq!(without.get(PATH).await.0, 503);
    assert_eq!(without.json("POST", PATH, secret("c", "MQ==")).await.0, 503);
    assert_eq!(
        without
            .json("DELETE", &format!("{PATH}/b"), json!({}))
            .await
            .0,
        200
    );
    std::fs::copy(&shared, &own).unwrap();
    until_code(without, "/readyz", 200).await;
    assert_eq!(without.get(&path).await.1["data"]["k"], "MQ==");
}

#[tokio::test(start_paused = true)]
async fn a_joining_server_advises_a_restore_only_once_it_has_caught_up() {
    const ADVICE: &str = "no other member has the keyring; restore the cluster from a backup";
    let folder = tempfile::tempdir().unwrap();
    let (file, hub) = (folder.path().join("key"), MemoryHub::default());
    new_key(&[&file]);
    let first = cluster_on(&hub, vec![setup(&file)]).await.remove(0);
    until_code(&first, "/readyz", 200).await;

    // With an empty file, the only other member answers that it has no keyring.
    let directory = &first.replica().seams().directory;
    let keyring = directory.read_file(Keyring::FILE).unwrap().unwrap();
    directory.write_file(Keyring::FILE, b"").unwrap();

    let invitation = json!({"name": "server-2", "address": "server-2:6443"});
    let (code, added) = first.json("POST", "/reckon/v1/members", invitation).await;
    assert_eq!(code, 201, "{added}");
    let caller = Some(("server-2", SERVERS_GROUP));
    let (code, answer) = first.post_as(caller, "/reckon/v1/join", json!({})).await;
    assert_eq!(code, 200, "{answer}");
    let joining = start(Place {
        joined: Some(Joined {
            id: answer["id"].as_u64().unwrap(),
            cluster: answer["cluster"].as_str().unwrap().to_owned(),
        }),
        setup: setup(&file),
        ..Place::first("server-2", &[], &hub)
    })
    .await;

    let (replica, secrets) = (joining.replica(), joining.api.registry().secrets());
    let fault = || secrets.fault(&replica.view()).unwrap_or_default();
    until("the first attempt", async || {
        fault().contains("no other member")
    })
    .await;
    assert!(fault().contains("still catching up"), "{}", fault());

    until("the advice", async || fault().ends_with(ADVICE)).await;
    assert!(replica.has_caught_up());

    directory.write_file(Keyring::FILE, &keyring).unwrap();
    until("the keyring", async || fault().is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_shred_reaches_the_archive_and_a_member_that_was_away() {
    let folder = tempfile::tempdir().unwrap();
    let (file, url) = (
        folder.path().join("key"),
        format!("file://{}/archive", folder.path().display()),
    );
    new_key(&[&file]);
    let archive = Archive::begin(&url).unwrap();
    let (hub, mut setup) = (MemoryHub::default(), setup(&file));
    setup.archive = Some(url);
    let servers = cluster_on(&hub, vec![setup; 3]).await;
    crate::harness::lead(&servers, 0).await;
    let server = &servers[0];
    until_code(server, "/readyz", 200).await;
    let first = write(server, "POST", "a", "MQ==").await;
    assert_eq!(
        server
            .json("DELETE", &format!("{PATH}/a"), json!({}))
            .await
            .0,
        200
    );
    until_code(&servers[2], &first, 200).await;
    let archived = async || {
        let copies = keyring::load(&archive, server.replica().view().cluster)
            .await
            .unwrap();
        Vec::from_iter(
            copies
                .iter()
                .map(|copy| KeyringHeader::read(copy).unwrap().revision),
        )
    };
    until("a keyring in the archive", async || {
        archived().await.len() == 1
    })
    .await;

    hub.cut("server-3", true);
    let shredded = post(server, SHRED, 200).await;
    let erased = [0, 1, 2].map(|index| shredded["members"][index]["erased"] == true);
    assert_eq!(erased, [true, true, false], "{shredded}");
    new_key(&[&file]);
    post(server, &format!("{ENCRYPTION}/rotate"), 409).await;
    hub.cut("server-3", false);
    until_code(&servers[2], &first, 410).await;
    let revision = shredded["revision"].as_u64().unwrap();
    until("only the new keyring", async || {
        archived().await == [revision]
    })
    .await;
    write(&servers[2], "POST", "a", "Mg==").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_verb_sees_plaintext_and_controllers_clean_up() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("key");
    new_key(&[&file]);
    let server = server_with(setup(&file)).await;
    until_code(&server, "/readyz", 200).await;
    write(&server, "POST", "a", "MQ==").await;
    let from = server.replica().view().revision;
    let mut watch = server
        .open(&format!("{PATH}?watch=1&fieldSelector=type=Opaque"))
        .await;
    let mut next_value = async || {
        let frame = watch.frame().await.unwrap().unwrap().into_data().unwrap();
        serde_json::from_slice::<Value>(&frame).unwrap()["object"]["data"]["k"].take()
    };
    assert_eq!(next_value().await, "MQ==");
    let path = format!("{PATH}/a?fieldManager=test");
    for (media_type, patch, expected) in [
        (
            "merge-patch+json",
            json!({"data": {"k": "Mg=="}, "sealed": "1:0:0:AA=="}),
            "Mg==",
        ),
        (
            "json-patch+json",
            json!([{"op": "test", "path": "/data/k", "value": "Mg=="}, {"op": "add", "path": "/immutable", "value": false}]),
            "Mg==",
        ),
        (
            "apply-patch+yaml",
            json!({"kind": "Secret", "apiVersion": "v1", "metadata": {"name": "a"}, "data": {"other": "Mw=="}}),
            "Mg==",
        ),
    ] {
        let media_type = format!("application/{media_type}");
        let (code, patched) = server
            .send("PATCH", &path, &media_type, patch.to_string().into())
            .await;
        assert!(
            code == 200 && patched["data"]["k"] == expected && patched.get("sealed").is_none(),
            "{patched}"
        );
        assert_eq!(next_value().await, expected);
    }
    assert_eq!(
        server.get(PATH).await.1["items"][0]["data"]["other"],
        "Mw=="
    );

    // A client that resumes from before a shred must list again.
    post(&server, SHRED, 200).await;
    let mut late = server
        .open(&format!("{PATH}?watch=1&resourceVersion={from}"))
        .await;
    let frame = late.frame().await.unwrap().unwrap().into_data().unwrap();
    assert_eq!(
        serde_json::from_slice::<Value>(&frame).unwrap()["object"]["code"],
        410
    );

    // The garbage collector orphans one dependent, which keeps its data, and deletes another.
    for (policy, code) in [("Orphan", 200), ("Background", 404)] {
        let name = policy.to_lowercase();
        let maps = "/api/v1/namespaces/default/configmaps";
        let (_, owner) = server
            .json("POST", maps, crate::harness::map(&name, ""))
            .await;
        let mut owned = secret(&name, "MQ==");
        owned["metadata"]["ownerReferences"] = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": owner["metadata"]["uid"]}]);
        assert_eq!(server.json("POST", PATH, owned).await.0, 201);
        server
            .json(
                "DELETE",
                &format!("{maps}/{name}"),
                json!({"propagationPolicy": policy}),
            )
            .await;
        until(policy, async || {
            let (found, secret) = server.get(&format!("{PATH}/{name}")).await;
            found == code && secret["metadata"]["ownerReferences"].is_null()
        })
        .await;
    }
    assert_eq!(
        server.get(&format!("{PATH}/orphan")).await.1["data"]["k"],
        "MQ=="
    );
    assert!(stored_is_sealed(&server, "orphan"));
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_follow_the_key_of_a_kms() {
    let folder = tempfile::tempdir().unwrap();
    let (endpoint, keys) = crate::harness::kms::serve(&folder.path().join("kms"));
    let setups = [(); 3].map(|()| {
        let mut setup = Setup::default();
        setup.encryption.kms_endpoint = Some(endpoint.clone());
        setup
    });
    let wrappers = security::encryption::wrappers(&setups[0].encryption).unwrap();
    let servers = cluster_of(setups.into()).await;
    until_code(&servers[0], "/readyz", 200).await;
    let first = write(&servers[0], "POST", "a", "MQ==").await;
    assert!(stored_is_sealed(&servers[0], "a"));

    let rotate = format!("{ENCRYPTION}/rotate");
    keys.send_modify(|keys| keys.in_status = "key-2");
    let refused = post(&servers[0], &rotate, 409).await;
    assert!(
        refused["message"]
            .to_string()
            .contains("but its status names"),
        "{refused}"
    );

    keys.send_modify(|keys| keys.encrypting = "key-2");
    let file = |server: &Server| {
        server
            .replica()
            .seams()
            .directory
            .read_file(Keyring::FILE)
            .unwrap()
            .unwrap()
    };
    let has_rotated = |server| {
        KeyringHeader::read(&file(server))
            .unwrap()
            .active
            .wrapped
            .key_id
            == "key-2"
    };
    until("the rotation", async || servers.iter().all(has_rotated)).await;
    keys.send_modify(|keys| keys.destroyed = "key-1");
    // A script that rotates by hand still succeeds.
    post(&servers[0], &rotate, 200).await;
    write(&servers[1], "PUT", "a", "Mg==").await;
    for server in &servers {
        assert_eq!(server.get(&first).await.1["data"]["k"], "MQ==");
        assert_eq!(
            Keyring::read(&file(server), &wrappers)
                .await
                .unwrap()
                .header()
                .active
                .number,
            2
        );
    }
}
