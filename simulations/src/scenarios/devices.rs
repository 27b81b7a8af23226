//! More pods than devices, under drawn deletions, undos, restores and failovers, and again after a recovery. No device is overcommitted,
//! and in the end as many pods run as the pool has room for.

use std::sync::Arc;
use std::time::Duration;

use archive::Archive;
use http::Method;
use object_store::memory::InMemory;
use serde_json::{Value, json};
use tokio::time::sleep;
use types::quota::RESOURCE_CLAIMS;

use super::{Harness, cluster, done, run_scenario};
use crate::fakes::SimRng;
use crate::history::HistoryChecker;
use crate::invariants::devices;
use crate::mistakes::proved;
use crate::workload::ClientLog;

const GROUP: &str = "/apis/resource.k8s.io/v1";
/// How many pods each pool has room for.
const DEVICES: usize = 3;
/// Each is a ReplicaSet of one pod. The first ones have a claim of that name, and the others a template.
const APPS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const WITH_CLAIM: usize = 3;

#[derive(Clone, Copy)]
enum Pool {
    Whole,
    /// One counter has room for half of the devices, and another for one of a pair.
    Partitioned,
    /// A partition with room for two shares, and a pair of overlapping partitions.
    Shared,
}

impl Pool {
    /// What each of its slices has.
    fn slices(self) -> Vec<(&'static str, Value)> {
        let counters = |value: &str| json!({"memory": {"value": value}});
        let partition = |name: &str, set: &str| json!({"name": name, "consumesCounters": [{"counterSet": set, "counters": counters("1Gi")}]});
        let mut devices = vec![partition("left", "pair"), partition("right", "pair")];
        match self {
            Self::Whole => {
                let devices = (0..DEVICES).map(|it| json!({"name": format!("gpu-{it}")}));
                return vec![("devices", devices.collect())];
            }
            Self::Partitioned => {
                devices.extend(["a", "b", "c", "d"].map(|it| partition(it, "gpu")))
            }
            Self::Shared => {
                let mut shared = partition("shared", "gpu");
                let policy = json!({"default": "400m", "validRange": {"min": "400m"}});
                shared["capacity"] = json!({"cores": {"value": "1", "requestPolicy": policy}});
                shared["allowMultipleAllocations"] = true.into();
                devices.push(shared);
            }
        }
        let sets = json!([{"name": "gpu", "counters": counters("2Gi")}, {"name": "pair", "counters": counters("1Gi")}]);
        vec![("sharedCounters", sets), ("devices", devices.into())]
    }
}

async fn post(harness: &Harness, path: &str, body: Value) -> Value {
    done(harness.call(0, Method::POST, path, Some(&body)).await)
}

async fn install(harness: &Harness, pool: Pool) {
    let create = async |path: &str, name: &str, spec: Value| {
        post(
            harness,
            path,
            json!({"metadata": {"name": name}, "spec": spec}),
        )
        .await
    };
    let wanted =
        json!({"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpu"}}]}});
    create(&format!("{GROUP}/deviceclasses"), "gpu", json!({})).await;
    let slices = pool.slices();
    for (field, content) in &slices {
        let pool = json!({"name": "rack", "resourceSliceCount": slices.len()});
        let spec = json!({"driver": "gpu.test", "allNodes": true, "pool": pool, *field: content});
        create(
            &format!("{GROUP}/resourceslices"),
            &field.to_lowercase(),
            spec,
        )
        .await;
    }
    for (number, app) in APPS.into_iter().enumerate() {
        let (plural, field, spec) = if number < WITH_CLAIM {
            ("resourceclaims", "resourceClaimName", wanted.clone())
        } else {
            (
                "resourceclaimtemplates",
                "resourceClaimTemplateName",
                json!({"spec": wanted}),
            )
        };
        create(&format!("{GROUP}/namespaces/default/{plural}"), app, spec).await;
        let pod = json!({"metadata": {"labels": {"app": app}}, "spec": {"resourceClaims": [{"name": "gpu", field: app}], "containers": [{"name": "c", "image": "app:1"}]}});
        create(
            "/apis/apps/v1/namespaces/default/replicasets",
            app,
            json!({"selector": {"matchLabels": {"app": app}}, "template": pod}),
        )
        .await;
    }
}

/// Waits until the pool is full.
async fn settle(harness: &Harness) {
    harness
        .until("a full pool, whose pods run", 600, async || {
            let view = harness.replica(0).view();
            let [claims, slices, mut pods] = [RESOURCE_CLAIMS, devices::SLICES, "pods"]
                .map(|it| Vec::from_iter(view.list(it, None).map(|it| it.to_value())));
            let is_complete = pods.len() == APPS.len();
            pods.retain(|it| it["spec"]["nodeName"].is_string());
            for pod in &pods {
                assert!(
                    claims
                        .iter()
                        .any(|it| it["status"]["allocation"].is_object()
                            && types::json::items(&it["status"]["reservedFor"])
                                .iter()
                                .any(|it| it["uid"] == pod["metadata"]["uid"])),
                    "{pod} has no device"
                );
            }
            pods.retain(|it| {
                it["status"]["phase"] == "Running" && it["metadata"]["deletionTimestamp"].is_null()
            });
            let held = devices::count(&Vec::from_iter(claims.iter().chain(&slices))).unwrap();
            (held == DEVICES && pods.len() == DEVICES && is_complete).then_some(())
        })
        .await;
}

async fn disturb(harness: &mut Harness, rng: &SimRng, rounds: u32) {
    for round in 0..rounds {
        settle(harness).await;
        let (before, claim) = (
            harness.replica(0).view().revision,
            rng.one_of(&APPS[..WITH_CLAIM]),
        );
        let deleted = format!("{GROUP}/namespaces/default/resourceclaims/{claim}");
        done(
            harness
                .call_as("careless", 0, Method::DELETE, &deleted, None)
                .await,
        );
        for app in [claim, rng.one_of(&APPS)] {
            done(
                harness
                    .call(
                        0,
                        Method::DELETE,
                        &format!("/api/v1/namespaces/default/pods?labelSelector=app%3D{app}"),
                        None,
                    )
                    .await,
            );
        }
        sleep(Duration::from_millis(rng.one_of(&[0, 20, 500, 5_000]))).await;
        if harness.cluster.servers.len() > 1 && rng.below(2) == 0 {
            harness.fail_over(&format!("failover-{round}")).await;
        }
        let mut request = if rng.below(2) == 0 {
            json!({"at": before.to_string()})
        } else {
            json!({"undo": {"user": "careless", "since": (before + 1).to_string()}})
        };
        request["namespace"] = "default".into();
        let result = post(harness, "/reckon/v1/restore", request).await;
        assert_eq!(result["exitCode"], 0, "{result}");
    }
    settle(harness).await;
}

fn check(seed: u64, pool: Pool) {
    println!("seed {seed}");
    run_scenario(async {
        let (rng, archive, mut cluster) = (
            SimRng::new(seed, 0),
            Archive::in_store("memory:///", Arc::new(InMemory::new())),
            cluster(3),
        );
        cluster.archive = Some(archive.clone());
        let mut harness = Harness::from_cluster(cluster, 2).await;
        install(&harness, pool).await;
        let installed = harness.replica(0).view().revision;
        disturb(&mut harness, &rng, 12).await;
        let store = harness.replica(0).store();
        HistoryChecker::new(eventstore::Retain::Forever)
            .check(store, &store.view(), &ClientLog::default())
            .unwrap();

        let spare = harness
            .until("a recovery point", 600, async || {
                sleep(Duration::from_secs(30)).await;
                let spare = harness.cluster.spare_machine(seed, "spare");
                (proved::recover(&harness.cluster, &archive, &spare.servers[0], &rng)
                    .await?
                    .unwrap()
                    > installed)
                    .then_some(spare)
            })
            .await;
        (0..3).for_each(|it| harness.cluster.crash(it));
        drop(harness);
        disturb(&mut Harness::from_cluster(spare, 2).await, &rng, 4).await;
    });
}

#[test]
fn no_device_is_given_out_twice() {
    check(1, Pool::Whole);
}

#[test]
fn no_counter_or_capacity_is_overcommitted() {
    check(1, Pool::Shared);
}

#[test]
#[ignore = "long"]
fn full_no_device_is_given_out_twice() {
    (2..12).for_each(|seed| check(seed, Pool::Whole));
}

#[test]
#[ignore = "long"]
fn full_no_counter_or_capacity_is_overcommitted() {
    for seed in 2..7 {
        check(seed, Pool::Partitioned);
        check(seed, Pool::Shared);
    }
}
