//! Servers on small disks, with the default bound on the size of history.

use hyper::Method;
use serde_json::json;

use super::lab::{ARCHIVE, Lab, MAPS, call, noise};
use crate::harness::disks::Disk;

fn on_disks(servers: u8, mebibytes: u64, flags: &str) -> (Lab, Vec<Disk>) {
    let lab = Lab::new(servers.into(), &format!("--disk-reserve 5% {flags}"));
    let disks = (1..=servers)
        .map(|it| Disk::in_memory_of(mebibytes << 20, lab.host(it).path("data").into()))
        .collect();
    let lab = lab.form(servers);
    lab.write(1, "big", 4);
    lab.sh("reckon retention set --namespace-budget off");
    (lab, disks)
}

/// False if writes are refused for 25 s.
fn fill(lab: &Lab, mebibytes: usize) -> bool {
    let api = lab.api(1);
    (0..mebibytes * 2).all(|number| {
        let body = json!({"data": {"v": noise(1_000_000)}});
        (0..100).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(250));
            call(
                &api,
                Method::PATCH,
                &format!("{MAPS}/big-{}", number % 4),
                &body,
            )
            .code
                == 200
        })
    })
}

#[test]
#[ignore = "long"]
fn full_an_absent_or_damaged_server_returns_when_history_is_at_its_bound() {
    let (lab, _disks) = on_disks(3, 256, "");
    while lab.status(1)["horizons"]["configmaps"].is_null() {
        assert!(fill(&lab, 5));
    }
    lab.stop(3);
    assert!(fill(&lab, 45));
    lab.start(3);
    assert_eq!(lab.count(3, "big"), 4);

    lab.sh("f=$(ls -S s3/data/{state,received-*}/*.blob 2>/dev/null | head -1); for at in $(seq 1000 100000 $(stat -c%s $f)); do printf damage | dd of=$f bs=1 seek=$at conv=notrunc; done");
    lab.eventually(
        "reckon verify --kubeconfig s3/data/admin.kubeconfig || true; cat s3/server.log",
        "rebuilt the damaged state",
    );
}

#[test]
#[ignore = "long"]
fn full_writes_resume_without_a_gap_when_the_archive_returns() {
    let (lab, _disks) = on_disks(1, 96, ARCHIVE);
    lab.proved(1);
    lab.sh("mv archive away");
    assert!(!fill(&lab, 260));
    lab.sh("mv away archive");
    assert!((0..4).any(|_| fill(&lab, 1)));
    lab.proved(1);
    assert!(!lab.sh("reckon backup verify $BACKUP").contains("Gap"));
}
