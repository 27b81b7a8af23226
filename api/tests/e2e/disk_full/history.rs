//! History fills all disks at once, and the operator recovers as docs/operate/disks.md says, without a larger disk.

use serde_json::json;

use super::MAPS;
use super::small_cluster::{SmallCluster, create, noise, patch, revision_of};
use crate::harness::api::{Answer, Api};
use crate::harness::wait;

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
const WRITE_BYTES: usize = 100_000;
const WRITES_MAX: usize = 10_000;
const RECOVERY_S: u64 = 120;

fn start(servers: u16, mib: u64) -> SmallCluster {
    let small = SmallCluster::start(servers, mib, "--disk-reserve 20%");
    small.reckon("retention set --max-size off --namespace-budget off");
    for collection in [MAPS, LEASES] {
        create(&small.cluster.api(1), collection, "a");
    }
    small
}

fn write(api: &Api, collection: &str, bytes: usize) -> Answer {
    let annotated = json!({"metadata": {"annotations": {"v": noise(bytes)}}});
    patch(api, &format!("{collection}/a"), &annotated)
}

/// Writes until the answer is 507 with `message`. Returns the revisions of the accepted writes.
fn fill(small: &SmallCluster, collection: &str, message: &str) -> Vec<u64> {
    let (api, mut revisions) = (small.cluster.api(1), Vec::new());
    for _ in 0..WRITES_MAX {
        let answer = write(&api, collection, WRITE_BYTES);
        match answer.code {
            200 => revisions.push(revision_of(&answer)),
            507 => {
                let said = answer.body["message"].as_str().unwrap();
                assert!(said.contains(message), "{said}");
                return revisions;
            }
            429 => {}
            _ => panic!("{answer:?}"),
        }
    }
    panic!("no write was refused");
}

fn fill_to_reserve(small: &SmallCluster) -> Vec<u64> {
    fill(small, MAPS, "not enough disk space for")
}

fn fill_to_floor(small: &SmallCluster) {
    let renewals = fill(small, LEASES, "including those of Leases");
    assert!(!renewals.is_empty(), "Leases stopped at the reserve");
}

/// Every server answers a linearizable read, and still has the version of this revision.
fn check_reads(small: &SmallCluster, revision: u64) {
    for api in small.apis() {
        wait::until("a read", 30, || match api.get(&format!("{MAPS}/a")) {
            answer if answer.code == 200 => Ok(()),
            answer => Err(answer),
        });
        let past = api.get(&format!("/at/{revision}{MAPS}/a"));
        assert_eq!((past.code, revision_of(&past)), (200, revision));
    }
}

/// Keeps `revisions` of history. Every server then takes writes, and gets at least `freed` bytes above its reserve, and its ballast back.
fn recover(small: &SmallCluster, revisions: u64, freed: usize) {
    small.reckon(&format!("retention set --all {revisions}revisions"));
    for (api, disk) in small.apis().iter().zip(&small.disks) {
        wait::until("space to be freed", RECOVERY_S, || {
            let free = api.metric("reckon_disk_free_bytes");
            let spare = free - api.metric("reckon_disk_reserve_bytes");
            let is_freed = spare >= freed as f64 && disk.0.join("ballast").exists();
            is_freed.then_some(()).ok_or(spare)
        });
    }
    for api in small.apis() {
        wait::until("a write", 30, || match write(&api, MAPS, 1_000) {
            answer if answer.code == 200 => Ok(()),
            answer => Err(answer),
        });
    }
    small.reckon("verify");
}

/// The controllers run again, and the node is not lost.
fn check_controllers(small: &SmallCluster) {
    let cluster = &small.cluster;
    cluster.kubectl(&["create", "deployment", "web", "--image=web"]);
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=60s"]);
}

#[test]
#[ignore = "long"]
fn full_prompt_pruning_at_the_reserve_frees_the_disks() {
    let mut small = start(3, 256);
    let written = fill_to_reserve(&small);
    assert_eq!(write(&small.cluster.api(1), LEASES, 1_000).code, 200);
    recover(&small, 100, written.len() * WRITE_BYTES / 2);
    small.cluster.stop();
}

#[test]
#[ignore = "long"]
fn full_pruning_a_part_of_the_history_frees_that_part() {
    let mut small = start(3, 256);
    let written = fill_to_reserve(&small);
    let kept = written.len() * 6 / 10;
    recover(&small, kept as u64, written.len() * WRITE_BYTES / 4);
    assert_eq!(
        small
            .cluster
            .api(1)
            .get(&format!("/at/{}{MAPS}/a", written[0]))
            .code,
        410
    );
    check_reads(&small, written[written.len() - kept / 2]);
    small.cluster.stop();
}

#[test]
#[ignore = "long"]
fn full_late_pruning_works_at_the_floor_and_after_a_restart_there() {
    let mut small = start(3, 256);
    let written = fill_to_reserve(&small);
    fill_to_floor(&small);
    check_reads(&small, written[0]);
    small.cluster.kill_9(&["server-1", "server-2", "server-3"]);
    small.cluster.kill_up();
    small.cluster.up();
    check_reads(&small, written[0]);
    recover(&small, 100, written.len() * WRITE_BYTES / 2);
    check_controllers(&small);
    small.cluster.wait_until_level();
    small.cluster.stop();
}

#[test]
#[ignore = "long"]
fn full_a_server_at_the_floor_serves_reads_and_prunes() {
    let mut small = start(1, 128);
    let written = fill_to_reserve(&small);
    fill_to_floor(&small);
    check_reads(&small, written[0]);
    recover(&small, 50, written.len() * WRITE_BYTES / 2);
    check_controllers(&small);
    small.cluster.stop();
}

/// Another program takes the last block of a stopped server's disk: first beside the ballast, and then after its release.
#[test]
#[ignore = "long"]
fn full_a_stopped_server_is_rescued_on_a_disk_without_a_free_block() {
    let mut small = start(1, 256);
    let written = fill_to_reserve(&small);
    let data = small.disks[0].0.clone();
    for has_ballast in [true, false] {
        small.cluster.kill_9(&["server-1"]);
        small.cluster.kill_up();
        assert_eq!(data.join("ballast").exists(), has_ballast);
        small.disks[0].fill_up();
        if !has_ballast {
            let remove = "rm -rf ballast living log/*.spare snapshot-*";
            let mut shell = std::process::Command::new("sh");
            let removed = shell.args(["-c", remove]).current_dir(&data).status();
            assert!(removed.unwrap().success());
            // The caches may have been empty, so the other program returns the documented minimum.
            let filler = std::fs::File::options()
                .write(true)
                .open(data.join("filler"));
            let filler = filler.unwrap();
            let len = filler.metadata().unwrap().len();
            filler.set_len(len - (256 << 20) / 32).unwrap();
        }
        small.cluster.up();
        check_reads(&small, written[0]);
    }
    recover(&small, 100, 1);
    small.cluster.stop();
}
