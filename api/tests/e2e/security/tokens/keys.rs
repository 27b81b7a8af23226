//! The signing keys: discovery, rotation and retirement, a server that is cut off, and a restore.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::Signal;
use serde_json::Value;

use super::{Bearer, ISSUER, MAPS, create_token, wait_until_refused};
use crate::harness::cluster::{Cluster, said_by};
use crate::harness::wait;

/// The ids of the keys that sign, once every server has one.
fn signing_keys(cluster: &Cluster) -> Vec<String> {
    wait::until("a key for each server", 30, || {
        let listed = cluster.reckon_json(&["token-key", "list"]);
        let keys = listed["keys"].as_array().unwrap().iter();
        let signing = keys.filter(|key| key["state"] == "Signing");
        let ids = Vec::from_iter(signing.map(|key| key["id"].as_str().unwrap().to_owned()));
        (ids.len() == 3).then_some(ids).ok_or(listed)
    })
}

pub fn rotate_and_retire(cluster: &Cluster, token: &str) {
    let old = signing_keys(cluster);
    let file = cluster.path("server-1/token-signing.key").metadata();
    assert_eq!(file.unwrap().permissions().mode() & 0o777, 0o600);
    cluster.reckon_json(&["token-key", "rotate"]);
    let mut new = signing_keys(cluster);
    assert!(new.iter().all(|id| !old.contains(id)), "{old:?} {new:?}");
    assert_eq!(Bearer::new(cluster, 1).code(token, MAPS, None), 200);
    for id in &old {
        cluster.reckon_json(&["token-key", "retire", id]);
    }
    wait_until_refused(cluster, token);
    let again = cluster.reckon(&["token-key", "retire", &old[0]]);
    assert!(said_by(&again).contains("there is no token key"));

    let api = cluster.api(2);
    let document = api.get("/.well-known/openid-configuration").body;
    assert_eq!(document["issuer"], ISSUER);
    assert_eq!(document["jwks_uri"], format!("{ISSUER}/openid/v1/jwks"));
    let set = api.get("/openid/v1/jwks").body;
    let keys = set["keys"].as_array().unwrap();
    let is_public =
        |key: &Value| key["alg"] == "RS256" && key["n"].is_string() && key["d"].is_null();
    assert!(keys.iter().all(is_public), "{set}");
    let mut published = Vec::from_iter(keys.iter().map(|key| key["kid"].as_str().unwrap()));
    published.sort_unstable();
    new.sort_unstable();
    assert_eq!(published, new);
    assert_eq!(
        Bearer::new(cluster, 2).code("", "/openid/v1/jwks", None),
        403
    );
}

pub fn cut_off_and_restore(cluster: &mut Cluster) {
    let (token, before) = (create_token(cluster, &[]), signing_keys(cluster));
    let killed = cluster.pid("server-3");
    cluster.kill_9(&["server-3"]);
    wait::until("the server to restart", 30, || {
        let pid = cluster.pid("server-3");
        (pid != killed).then_some(()).ok_or(pid)
    });
    cluster.wait_until_serving(3);
    let others = ["server-1", "server-2"].map(|name| cluster.pid(name).unwrap());
    let signal = |signal| others.iter().for_each(|pid| cluster.signal(*pid, signal));
    signal(Signal::SIGSTOP);
    // Such a read needs no majority, but the server cannot know whether the token has been revoked.
    let (stale, client) = (format!("{MAPS}?resourceVersion=0"), Bearer::new(cluster, 3));
    let by_token = client
        .send(&token, &stale, None, 1)
        .map(|answer| answer.status());
    let by_certificate = cluster.api(3).get(&stale).code;
    signal(Signal::SIGCONT);
    assert!(by_token.is_none_or(|code| code == 401), "{by_token:?}");
    assert_eq!(by_certificate, 200);
    assert_eq!(client.code(&token, &stale, None), 200);
    assert_eq!(cluster.api(3).get("/openid/v1/jwks").code, 200);
    assert_eq!(signing_keys(cluster), before, "a restart keeps the key");

    let place = tempfile::tempdir().unwrap();
    let url = format!("file://{}", place.path().join("backup").display());
    cluster.reckon_json(&["backup", "create", "--to", &url]);
    cluster.stop();
    let root = cluster.path("");
    let kept = ["pki/ca.crt", "pki/ca.key", "pki/secrets.key"].map(|name| root.join(name));
    let kept = kept.map(|path| (fs::read(&path).ok(), path));
    fs::remove_dir_all(&root).unwrap();
    fs::create_dir_all(root.join("pki")).unwrap();
    for (content, path) in kept {
        if let Some(content) = content {
            fs::write(&path, content).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
        }
    }
    cluster.reckon_json(&[
        "recover",
        "--without-nodes",
        "--backup",
        &url,
        "--data-dir",
        root.to_str().unwrap(),
    ]);
    cluster.set("--agents", "0");
    cluster.up();
    assert_eq!(Bearer::new(cluster, 1).code(&token, MAPS, None), 200);
    cluster.stop();
}
