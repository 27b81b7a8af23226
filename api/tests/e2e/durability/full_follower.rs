//! Another program fills a follower's disk, and every verdict on what the cluster can lose names that.

use super::lab::Lab;
use crate::harness::disks::Disk;

#[test]
#[ignore = "long"]
fn full_a_follower_with_a_full_disk_does_not_count() {
    let lab = Lab::new(3, "").form(1);
    let disk = Disk::in_memory(lab.hosts.path("s3/data"));
    lab.join(2);
    lab.join(3);
    lab.lead(1);
    lab.eventually("reckon status", "The cluster can lose s1, s2 or s3.");

    lab.sh(&format!(
        "fallocate -l {} s3/data/other",
        disk.free() - (4 << 20)
    ));
    let reason = "s3 does not count, because its free disk space is below the reserve";
    let verdict = format!(
        "The cluster can lose s3.\nThe cluster cannot lose s1 or s2: writes would stop.\n{reason}."
    );
    lab.eventually("reckon status", &verdict);
    lab.eventually("reckon doctor --kubeconfig kubeconfig", reason);
    lab.eventually("reckon upgrade status", reason);
    lab.refused("reckon member can-stop s2", "s3 does not count");
    let metric = r#"reckon_raft_voter_not_counted{voter="s3",reason="LowOnSpace"}"#;
    assert_eq!(lab.api(1).metric(metric), 1.0);

    lab.sh("rm s3/data/other");
    lab.eventually("reckon status", "The cluster can lose s1, s2 or s3.");
    lab.sh("reckon member can-stop s2 --wait 1m");
    lab.stop(2);
    lab.write(1, "without-s2", 1);
}
