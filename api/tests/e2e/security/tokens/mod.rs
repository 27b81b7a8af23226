//! Service account tokens in one cluster: requested, projected into a pod, stored in a Secret, rotated, revoked and restored.

mod bearer;
mod in_pod;
mod keys;
mod requests;

use std::time::Instant;

use bearer::Bearer;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::{image, wait};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const ISSUER: &str = "https://issuer.example.com";
const ACCOUNT: &str = "
apiVersion: v1
kind: ServiceAccount
metadata: {name: robot}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: maps}
rules: [{apiGroups: [''], resources: [configmaps], verbs: [get, list, watch, create]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: maps}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: maps}
subjects: [{kind: ServiceAccount, name: robot, namespace: default}]
";

#[test]
#[ignore = "long"]
fn full_a_pod_uses_its_token_until_it_is_deleted() {
    let issuer = format!("--service-account-issuer={ISSUER}");
    let longest = "--service-account-max-token-expiration=2h";
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[&issuer, "--api-audiences=api,other", longest],
    });
    image::provide(&cluster, "v1");
    let started = Instant::now();
    let done = |what: &str| println!("{what} after {:?}", started.elapsed());
    cluster.up();
    cluster.apply(ACCOUNT);
    in_pod::start(&cluster);
    let first = in_pod::check_access(&cluster);
    done("used the pod's token");
    keys::rotate_and_retire(&cluster, &first);
    done("retired its key");
    requests::request_and_review(&cluster);
    requests::connection_gets_a_users_limits(&cluster);
    requests::token_in_a_secret(&cluster);
    done("used other tokens");
    in_pod::check_replacement_and_deletion(&cluster, &first);
    done("deleted the pod");
    keys::cut_off_and_restore(&mut cluster);
    done("restored the cluster");
}

fn create_token(cluster: &Cluster, flags: &[&str]) -> String {
    let token = cluster.kubectl(&[&["create", "token", "robot"], flags].concat());
    token.trim().to_owned()
}

/// The status of a TokenReview.
fn review(cluster: &Cluster, token: &str, audiences: &[&str]) -> Value {
    let spec = json!({"token": token, "audiences": audiences});
    let review =
        json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": spec});
    let path = "/apis/authentication.k8s.io/v1/tokenreviews";
    let output = cluster.kubectl_with(&["create", "--raw", path, "-f-"], &review.to_string());
    assert!(output.status.success(), "{}", said_by(&output));
    serde_json::from_slice::<Value>(&output.stdout).unwrap()["status"].take()
}

/// A follower may take a moment to learn of a revocation.
fn wait_until_refused(cluster: &Cluster, token: &str) {
    for server in 1..=3 {
        let client = Bearer::new(cluster, server);
        wait::until("the token to be refused", 5, || {
            match client.code(token, MAPS, None) {
                401 => Ok(()),
                code => Err(code),
            }
        });
    }
}
