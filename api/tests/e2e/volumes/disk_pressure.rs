//! A full disk costs the oldest released volume, and no pod. The disk is a tmpfs of 400 MiB.

use std::time::Duration;

use super::*;
use crate::harness::disks::Disk;

#[test]
#[ignore = "long"]
fn full_disk_pressure_deletes_the_oldest_kept_volume_and_evicts_no_pod() {
    for mount_point in ["agent-1", "agent-1/volumes"] {
        let mut cluster = Cluster::prepare(Options {
            agents: 1,
            simulated_nodes: 0,
            flags: &["--servers", "1"],
        });
        let _disk = Disk::in_memory(cluster.path(mount_point));
        cluster.environment(&[("RECKON_EVICTION_HARD", "nodefs.available<150Mi")]);
        image::provide(&cluster, "v1");
        cluster.up();
        let fill = |name: &str| {
            apply(&cluster, &[claim(name), pod(name)]);
            shell(
                &cluster,
                name,
                "dd if=/dev/zero of=/data/file bs=1M count=90",
            );
            (volume_of(&cluster, name), directory_of(&cluster, name))
        };
        let [older, newer] = ["older", "newer"].map(|name| {
            let filled = fill(name);
            cluster.kubectl(&["delete", "pod,pvc", name]);
            wait_until_kept(&cluster, &filled.0);
            filled
        });
        fill("running");
        wait_for_event(&cluster, &older.0, "node agent-1 has disk pressure");
        // Long enough for the agent's next step, if it took one.
        std::thread::sleep(Duration::from_secs(6));
        assert!(!older.1.exists() && newer.1.join("file").exists());
        assert_eq!(shell(&cluster, "running", "ls /data"), "file\n");
        // A separate disk of volumes sets no condition.
        if mount_point == "agent-1" {
            let why = said_by(&cluster.reckon(&["why", "node/agent-1"]));
            assert!(why.contains("(claim default/running) "), "{why}");
            assert!(why.contains(&format!("volume {}", newer.0)), "{why}");
        }
        cluster.stop();
        assert!(newer.1.exists(), "the agent unmounted {mount_point}");
    }
}
