//! A server's disk goes back to a snapshot.

use super::lab::{ARCHIVE, Lab, MAPS};

const RELEASE: &str = "kubectl get configmap shop -o jsonpath={.data.release}";

/// s3's snapshot has an old manifest. s1 leads.
fn with_snapshot() -> Lab {
    let lab = Lab::new(3, "").form(3);
    for version in ["first", "second"] {
        let manifest = format!(
            "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: shop}}, data: {{release: {version}}}}}"
        );
        lab.sh(&format!("for d in s?/data; do mkdir -p $d/manifests; echo '---\n{manifest}' > $d/manifests/shop.yaml; done; sleep 4"));
        lab.eventually(RELEASE, version);
        lab.snapshot(3, version);
    }
    lab.lead(1);
    lab
}

fn roll_back(lab: &Lab) {
    lab.kill(3);
    lab.sh("rm -r s3/data; mv first s3/data");
    lab.start(3);
}

#[test]
#[ignore = "system"]
fn a_follower_is_named_catches_up_and_applies_no_old_manifest() {
    let lab = with_snapshot();
    lab.write(1, "acknowledged", 50);
    roll_back(&lab);
    assert_eq!(lab.count(3, "acknowledged"), 50);
    lab.says("reckon status", "s3's disk was rolled back");
    lab.stop(2);
    lab.write(1, "last", 1);
    lab.eventually("cat s3/server.log", "this copy is not in effect");
    lab.says(RELEASE, "second");
}

#[test]
#[ignore = "long"]
fn full_writes_survive_when_only_a_restarted_leader_still_has_them() {
    let lab = with_snapshot();
    lab.stop(2);
    lab.write(1, "acknowledged", 50);
    lab.kill(3);
    lab.stop(1);
    lab.start(1);
    lab.wait_for_status(1, "s1 answers", |it| it["name"] == "s1");
    roll_back(&lab);
    assert_eq!(lab.count(3, "acknowledged"), 50);
    lab.says("reckon status || true", "s3's disk was rolled back");
    lab.kill(1);
    lab.start(2);
    assert_eq!(lab.count(2, "acknowledged"), 50);
}

#[test]
#[ignore = "long"]
fn full_after_a_rollback_that_no_peer_saw_only_the_majority_serves() {
    let lab = with_snapshot();
    lab.stop(2);
    lab.write(1, "acknowledged", 50);
    lab.kill(3);
    lab.stop(1);
    roll_back(&lab);
    lab.start(2);
    lab.write(2, "later", 5);
    lab.start(1);
    lab.wait_for_status(1, "the fence", |it| it["fenced"] == true);
    assert_eq!(lab.get(1, &format!("{MAPS}?resourceVersion=0")).code, 503);
    assert_eq!([2, 3].map(|machine| lab.count(machine, "later")), [5, 5]);
}

#[test]
#[ignore = "long"]
fn full_an_agent_and_the_archive_warn_of_the_only_servers_rollback() {
    let lab = Lab::new(2, ARCHIVE).form(1);
    lab.start_agent(2);
    lab.proved(1);
    lab.snapshot(1, "snapshot");
    lab.write(1, "undone", 400);
    let run_pod = |name: &str| {
        lab.sh(&format!("kubectl run {name} --image=reckon.local/pause:1 --image-pull-policy=Never; kubectl wait pod/{name} --for=condition=Ready --timeout=100s"))
    };
    run_pod("idle");
    lab.proved(1);
    lab.kill(1);
    lab.sh("rm -r s1/data; mv snapshot s1/data");
    lab.start(1);
    lab.write(1, "first", 1);
    for evidence in [
        "node s2 has seen revision",
        "the archive also has another history",
    ] {
        lab.eventually(
            &format!("reckon status 2>&1 | grep '{evidence}'"),
            "--recover-from-disk",
        );
    }
    lab.proved(1);
    lab.refused("reckon recover $BACKUP --dry-run", "choose a branch");
    lab.says("reckon backup list --backup $URL", "#branch=1");
    lab.says("reckon recover --backup $URL#branch=main --recovery-key-file recovery.key --dry-run | grep configmaps", " 40");
    lab.sh("reckon backup verify --backup $URL#branch=1 --recovery-key-file recovery.key --live");
    lab.refused(
        "reckon backup verify --backup $URL#branch=main --live",
        "another history",
    );
    lab.kill(1);
    lab.sh("reckon server --recover-from-disk --data-dir s1/data");
    lab.start(1);
    lab.proved(1);
    run_pod("fresh");
    lab.sh("reckon recover $BACKUP --dry-run");
}
