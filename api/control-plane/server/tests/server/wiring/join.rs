//! Who is let in, and what those are told who are not.

use crate::harness::{Place, Server, Setup, server_with, start};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use seams::MemoryHub;
use security::authority::{SERVERS_GROUP, ends_s};
use serde_json::{Value, json};
use server::config::Joined;
use std::time::Duration;
use tokio::time::sleep;

const MEMBERS: &str = "/reckon/v1/members";
const JOIN: &str = "/reckon/v1/join";

/// A request for a certificate, for a key of its own.
pub(crate) fn request() -> String {
    let request = CertificateParams::default()
        .serialize_request(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    request.unwrap().pem().unwrap()
}

/// The only server of a cluster, which signs.
pub(crate) async fn signing(folder: &std::path::Path) -> (Server, MemoryHub, String) {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca_pem = params.self_signed(&key).unwrap().pem();
    let key_file = folder.join("ca.key");
    std::fs::write(&key_file, key.serialize_pem()).unwrap();
    let hub = MemoryHub::default();
    let place = Place {
        authority: (ca_pem.clone(), Some(key_file)),
        ..Place::first("server-1", &["server-1"], &hub)
    };
    let server = start(place).await;
    server.founded().await;
    (server, hub, ca_pem)
}

async fn add(server: &Server, name: &str, ttl_s: u64) -> Value {
    let asked = json!({"name": name, "address": format!("{name}:6443"), "ttlSeconds": ttl_s});
    let (code, added) = server.json("POST", MEMBERS, asked).await;
    assert_eq!(code, 201, "{added}");
    added
}

async fn remove(server: &Server, name: &str) {
    let path = format!("{MEMBERS}/{name}/remove");
    let (code, removed) = server.json("POST", &path, json!({})).await;
    assert_eq!(code, 200, "{removed}");
}

#[track_caller]
fn refused((code, answer): (u16, Value), says: &str) {
    assert_eq!((code, &answer["message"]), (403, &json!(says)), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invitation_has_only_the_flags_that_are_not_inherited() {
    let backups = tempfile::tempdir().unwrap();
    let url = format!("file://{}", backups.path().display());
    let setup = Setup {
        archive: Some(url),
        flags: [
            "--history-retention=90s",
            "--disk-reserve=0",
            "--listen=0.0.0.0:1",
        ]
        .map(String::from)
        .into(),
        ..Setup::default()
    };
    let server = server_with(setup).await;
    let added = add(&server, "server-2", 60).await;
    let flags = ["--history-retention=90s", "--disk-reserve=0"];
    assert_eq!(added["flags"], json!(flags));
}

#[tokio::test(start_paused = true)]
async fn a_token_is_good_for_one_key_until_it_expires() {
    let folder = tempfile::tempdir().unwrap();
    let (server, _hub, _) = signing(folder.path()).await;
    let join = async |body: Value| server.post_as(None, JOIN, body).await;
    let added = add(&server, "server-2", 60).await;
    let token = &added["token"];
    let (first, second) = (request(), request());

    let wrong = token.as_str().unwrap().replacen("2.", "2.0", 1);
    for (body, says) in [
        (
            json!({}),
            "joining requires a token from 'reckon member add', or a certificate with O=system:reckon:servers",
        ),
        (
            json!({"token": "no"}),
            "invalid token: expected one from 'reckon member add'",
        ),
        (
            json!({"token": wrong, "certificateRequest": first}),
            "the token is invalid or was revoked: 'reckon member list' shows the invited servers",
        ),
    ] {
        refused(join(body).await, says);
    }
    // The answer may be lost: the same key asks again.
    for _ in 0..2 {
        let (code, place) = join(json!({"token": token, "certificateRequest": first})).await;
        assert_eq!((code, &place["id"]), (200, &json!(2)), "{place}");
        let certificate = place["certificate"].as_str().unwrap();
        assert!(certificate.starts_with("-----BEGIN CERTIFICATE-----"));
    }
    for body in [
        json!({"token": token, "certificateRequest": second}),
        json!({"token": token}),
    ] {
        refused(
            join(body).await,
            "server-2 has already joined with another key: run 'reckon member remove server-2', and add it again",
        );
    }

    let late = add(&server, "server-3", 1).await;
    sleep(Duration::from_millis(1_500)).await;
    refused(
        join(json!({"token": late["token"], "certificateRequest": second})).await,
        "the token of server-3 has expired: run 'reckon member remove server-3', and add it again",
    );
    // What they are told to do lets them in, under ids of their own.
    for (name, id) in [("server-2", 4), ("server-3", 5)] {
        remove(&server, name).await;
        let added = add(&server, name, 60).await;
        let (code, place) =
            join(json!({"token": added["token"], "certificateRequest": second})).await;
        assert_eq!((code, &place["id"]), (200, &json!(id)), "{place}");
    }
}

/// And what is signed lasts as long as the authority does.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_came_with_a_token_gets_another_certificate_while_it_is_a_members() {
    let folder = tempfile::tempdir().unwrap();
    let (server, _hub, ca_pem) = signing(folder.path()).await;
    let join = async |body: Value| server.post_as(None, JOIN, body).await;
    let added = add(&server, "server-2", 60).await;
    let (own, strange) = (request(), request());
    let first = json!({"token": added["token"], "certificateRequest": own});
    let again = json!({"certificateRequest": own});
    let unknown = "no member has joined with this key: see 'reckon member list'";
    refused(join(again.clone()).await, unknown);
    for body in [&first, &again] {
        let (code, place) = join(body.clone()).await;
        assert_eq!((code, &place["id"]), (200, &json!(2)), "{place}");
        assert_eq!(place["authority"], json!(ca_pem));
        let certificate = place["certificate"].as_str().unwrap();
        let ends = ends_s(certificate.as_bytes()).unwrap();
        assert_eq!(ends, ends_s(ca_pem.as_bytes()).unwrap());
    }
    refused(join(json!({"certificateRequest": strange})).await, unknown);
    remove(&server, "server-2").await;
    refused(join(again).await, unknown);
}

#[tokio::test(start_paused = true)]
async fn a_certificate_joins_when_it_is_invited_and_with_one_disk() {
    let folder = tempfile::tempdir().unwrap();
    let (server, hub, ca_pem) = signing(folder.path()).await;
    let join = async |name: &str, organization: &str| {
        let who = Some((name, organization));
        server.post_as(who, JOIN, json!({})).await
    };
    refused(
        join("server-2", SERVERS_GROUP).await,
        "server-2 is not invited: run 'reckon member add server-2 HOST:PORT' first",
    );
    refused(
        join("server-2", "system:masters").await,
        "joining requires a token from 'reckon member add', or a certificate with O=system:reckon:servers",
    );
    refused(
        join("server-1", SERVERS_GROUP).await,
        "server-1 is already member 1, with another disk: run 'reckon member remove server-1', and add it again \
         with 'reckon member add server-1 server-1:6443'",
    );

    add(&server, "server-2", 60).await;
    let mut id = 2;
    for again in [false, true] {
        let (code, place) = join("server-2", SERVERS_GROUP).await;
        assert_eq!((code, &place["id"]), (200, &json!(id)), "{place}");
        if again {
            break;
        }
        let joined = Joined {
            id,
            cluster: place["cluster"].as_str().unwrap().to_owned(),
        };
        let newcomer = start(Place {
            joined: Some(joined),
            authority: (ca_pem.clone(), None),
            ..Place::first("server-2", &[], &hub)
        });
        let _newcomer = newcomer.await;
        for _ in 0..400 {
            if server.replica().node().knows_disk(id) {
                break;
            }
            sleep(Duration::from_millis(50)).await;
        }
        refused(
            join("server-2", SERVERS_GROUP).await,
            "server 2 (server-2) previously joined with another disk: run 'reckon member remove server-2', and add it again",
        );
        remove(&server, "server-2").await;
        add(&server, "server-2", 60).await;
        id = 3;
    }
}
