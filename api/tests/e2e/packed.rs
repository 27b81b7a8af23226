//! History that is packed, pruned and expired in the background, on the real program: nothing is lost with kill -9, and checkpoints hold.

use std::collections::BTreeMap;
use std::time::Duration;

use http::Method;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, said_by};
use crate::harness::wait;

const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases/lock";
const MAP: &str = "/api/v1/namespaces/default/configmaps/inventory";
const LEASE_MANIFEST: &str =
    "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: lock, namespace: default}}";

/// The acknowledged versions of the ConfigMap and the holders of the Lease, by revision.
#[derive(Default)]
struct Written {
    maps: BTreeMap<u64, Value>,
    holders: BTreeMap<u64, String>,
    step: u64,
}

impl Written {
    /// Renews the Lease `renewals` times, and changes the ConfigMap after every third. The first write changes the holder.
    fn write(&mut self, cluster: &Cluster, renewals: u64) {
        let api = cluster.api(1);
        let patch = |path: &str, body: Value| {
            let answer = wait::until("a write", 60, || {
                match api.send(
                    Method::PATCH,
                    path,
                    "application/merge-patch+json",
                    body.to_string().into(),
                    10,
                ) {
                    Ok(answer) if answer.code == 200 => Ok(answer.body),
                    other => Err(other),
                }
            });
            (
                answer["metadata"]["resourceVersion"]
                    .as_str()
                    .unwrap()
                    .parse::<u64>()
                    .unwrap(),
                answer,
            )
        };
        let holder = format!("holder-{}", self.step);
        for _ in 0..renewals {
            self.step += 1;
            let time = format!("2030-01-01T00:00:00.{:06}Z", self.step);
            let (revision, _) = patch(
                LEASE,
                json!({"spec": {"holderIdentity": holder, "renewTime": time}}),
            );
            self.holders.insert(revision, holder.clone());
            if self.step.is_multiple_of(3) {
                let (name, value) = (
                    format!("line-{}", self.step % 200),
                    self.step.to_string().repeat(20),
                );
                self.maps
                    .extend([patch(MAP, json!({"data": {name: value}}))]);
            }
        }
    }

    fn check(&self, cluster: &Cluster, server: u16, from: u64) {
        let api = cluster.api(server);
        for (revision, map) in self.maps.range(from..).step_by(3) {
            assert_eq!(&api.get(&format!("/at/{revision}{MAP}")).body, map);
        }
        for (revision, holder) in self.holders.range(from..).step_by(11) {
            let lease = api.get(&format!("/at/{revision}{LEASE}"));
            assert_eq!(lease.body["spec"]["holderIdentity"], *holder, "{lease:?}");
        }
    }
}

fn start() -> Cluster {
    let cluster = Cluster::three_servers();
    cluster.kubectl(&["create", "configmap", "inventory"]);
    cluster.apply(LEASE_MANIFEST);
    cluster.reckon_json(&["retention", "set", "--renewals", "1s"]);
    cluster
}

fn succeed(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = cluster.reckon(arguments);
    assert!(
        output.status.success(),
        "{arguments:?}: {}",
        said_by(&output)
    );
    String::from_utf8(output.stdout).unwrap()
}

#[test]
#[ignore = "system"]
fn renewals_expire_and_checkpoints_and_backups_hold() {
    expire(false);
}

/// A backup keeps what it has read from expiring for a minute.
#[test]
#[ignore = "long"]
fn full_a_backup_continues_after_a_renewal_that_has_expired() {
    expire(true);
}

fn expire(has_earlier_backup: bool) {
    let (cluster, mut written) = (start(), Written::default());
    let url = format!("file://{}", cluster.path("backups").display());
    written.write(&cluster, 20);
    // The checkpoint and the backup end at a renewal, which then expires.
    let checkpoint = cluster.path("checkpoint.json");
    std::fs::write(&checkpoint, succeed(&cluster, &["checkpoint"])).unwrap();
    let checkpoint = checkpoint.to_str().unwrap();
    if has_earlier_backup {
        succeed(&cluster, &["backup", "create", "--to", &url, "--new-base"]);
    }
    let (end, holder) = written
        .holders
        .last_key_value()
        .map(|(at, holder)| (*at, holder.clone()))
        .unwrap();
    let renewal = json!({"spec": {"renewTime": "2030-01-02T00:00:00.000000Z"}}).to_string();
    let renewed = cluster.api(1).send(
        Method::PATCH,
        LEASE,
        "application/merge-patch+json",
        renewal.into(),
        30,
    );
    assert_eq!(renewed.unwrap().code, 200);
    written.write(&cluster, 120);
    let (taken_over, _) = written.holders.range(end + 1..).next().unwrap();

    let history = "/reckon/v1/history?resource=coordination.k8s.io/leases&namespace=default&name=lock&limit=500";
    for server in 1..=3 {
        wait::until("the renewals to expire", 120, || {
            let page = cluster
                .api(server)
                .get(&format!("{history}&before={}", taken_over + 1))
                .body;
            // Its creation, the first holder, that holder's last renewal, and the second holder.
            let versions = page["items"].as_array().map(Vec::len);
            (versions == Some(4)).then_some(()).ok_or(versions)
        });
        written.check(&cluster, server, 0);
    }
    assert_eq!(
        cluster.api(1).get(&format!("/at/{end}{LEASE}")).body["spec"]["holderIdentity"],
        holder
    );
    succeed(&cluster, &["verify", "--checkpoint", checkpoint]);
    succeed(
        &cluster,
        &["verify", "--checkpoint", checkpoint, "--incremental"],
    );
    succeed(&cluster, &["backup", "create", "--to", &url]);
    succeed(&cluster, &["backup", "verify", "--backup", &url]);
    succeed(
        &cluster,
        &["verify", "--checkpoint", checkpoint, "--backup", &url],
    );
}

#[test]
#[ignore = "long"]
fn full_kill_9_during_packing_pruning_and_expiry_loses_nothing() {
    let (cluster, mut written) = (start(), Written::default());
    cluster.reckon_json(&["retention", "set", "--all", "1500revisions"]);
    for round in 0..6_u64 {
        written.write(&cluster, 450);
        // The background work follows the writes within two seconds, and the horizons move within ten.
        std::thread::sleep(Duration::from_millis(700 * round));
        match round % 3 {
            0 => cluster.kill_9(&["server-1", "server-2", "server-3"]),
            1 => cluster.kill_9(&[&cluster.leader()]),
            _ => cluster.kill_9(&["server-2", "server-3"]),
        }
        std::thread::sleep(Duration::from_millis(500));
        cluster.wait_until_back();
    }
    let newest = *written.holders.last_key_value().unwrap().0;
    wait::until("history to be pruned", 60, || {
        let status = cluster.status();
        (status["members"][0]["horizon"].as_u64() > Some(1_000))
            .then_some(())
            .ok_or(status)
    });
    for server in 1..=3 {
        cluster.wait_until_serving(server);
        written.check(&cluster, server, newest - 1_200);
    }
    succeed(&cluster, &["verify"]);
}
