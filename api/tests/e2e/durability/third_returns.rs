//! Two servers are restored from disk backups while the third is off. They serve, and then the third returns with the lost history.

use hyper::Method;
use serde_json::json;

use super::lab::{Lab, MAPS, call, noise};

const LOST_WRITES: usize = 40;

/// What happens between the backups and the restore, besides the lost writes.
#[derive(Default)]
struct LostHistory {
    has_early_writes: bool,
    leader_changes: u8,
    is_purged: bool,
}

/// Ends with s1 fenced, and checks that the majority has only its own history.
fn check(lost: LostHistory) -> Lab {
    let lab = Lab::new(3, "").form(3);
    lab.write(1, "early", 3);
    lab.sh("sleep 3");
    lab.snapshot(2, "backup2");
    lab.snapshot(3, "backup3");
    let common = lab.status(1)["revision"].as_u64().unwrap();
    if lost.has_early_writes {
        lab.write(1, "first", 30);
    }
    for change in 1..=lost.leader_changes {
        lab.lead(change % 3 + 1);
    }
    lab.write(1, "lost", LOST_WRITES);
    if lost.is_purged {
        for number in 0..10 {
            let name = format!("large-{number}");
            let body = json!({"metadata": {"name": name}, "data": {"v": noise(600_000)}});
            assert_eq!(call(&lab.api(1), Method::POST, MAPS, &body).code, 201);
        }
        // A clean stop purges a long log.
        lab.stop(1);
    } else {
        lab.sh("sleep 3");
        lab.kill(1);
    }
    for machine in [2, 3] {
        lab.kill(machine);
        lab.sh(&format!(
            "rm -r s{machine}/data; mv backup{machine} s{machine}/data"
        ));
    }
    lab.start(2);
    lab.start(3);
    lab.write(2, "new", 10);
    let term = lab.status(2)["term"].clone();

    lab.start(1);
    let status = lab.wait_for_status(1, "the fence", |it| it["fenced"] == true);
    let fault = status["fault"].as_str().unwrap();
    let (_, range) = fault.split_once("Only it has revisions ").expect(fault);
    let first: u64 = range.split(' ').next().unwrap().parse().unwrap();
    // Leases are renewed meanwhile.
    assert!(first.abs_diff(common) < 10, "{common}: {fault}");
    assert!(
        range.contains(&format!(" to {},", status["revision"])),
        "{fault}"
    );
    assert_eq!(lab.get(1, &format!("{MAPS}?resourceVersion=0")).code, 503);
    lab.write(3, "later", 1);
    for machine in [2, 3] {
        let counts = ["early", "new", "first", "lost"].map(|set| lab.count(machine, set));
        assert_eq!(counts, [3, 10, 0, 0], "s{machine}");
        assert_eq!(lab.status(machine)["term"], term, "s{machine}");
    }
    let said = lab.sh("reckon status");
    assert!(said.contains("s1 has diverged from a majority"), "{said}");
    for wrong in [
        "no majority",
        "No majority",
        "--recover-from-disk",
        "has caught up",
    ] {
        assert!(!said.contains(wrong), "{said}");
    }
    lab
}

#[test]
#[ignore = "long"]
fn full_the_lost_history_had_no_new_leader() {
    check(LostHistory::default());
}

#[test]
#[ignore = "system"]
fn both_histories_have_had_one_election_and_the_lost_one_can_be_read() {
    let lab = check(LostHistory {
        leader_changes: 1,
        ..LostHistory::default()
    });
    lab.stop(1);
    let page = include_str!("../../../../docs/operate/damaged-servers.md");
    let (_, section) = page.split_once("## Read a diverged server").unwrap();
    let (_, block) = section.split_once("```sh\n").unwrap();
    let (block, _) = block.split_once("```").unwrap();
    let block = block.replace("/var/lib/reckon", "$PWD/s1/data");
    lab.sh(&block.replace("/var/tmp", "$PWD").replace("server-1", "s1"));
    lab.says(
        "reckon recover --backup file://$PWD/lost-history --recovery-key-file recovery.key --dry-run | grep configmaps",
        &format!(" {} configmaps", configmaps(&lab) - 11 + LOST_WRITES),
    );

    lab.sh("reckon member remove s1 --server https://198.51.100.2:6443");
    lab.sh("reckon token create server --server https://198.51.100.2:6443 > token; rm -r s1/data");
    lab.start_with(1, "--join https://198.51.100.2:6443 --token-file token");
    assert_eq!([lab.count(1, "new"), lab.count(1, "lost")], [10, 0]);
}

/// In all namespaces of the majority's history.
fn configmaps(lab: &Lab) -> usize {
    let all = lab.get(2, "/api/v1/configmaps").body;
    all["items"].as_array().unwrap().len()
}

#[test]
#[ignore = "long"]
fn full_the_lost_history_has_later_terms() {
    check(LostHistory {
        has_early_writes: true,
        leader_changes: 3,
        is_purged: false,
    });
}

#[test]
#[ignore = "long"]
fn full_the_lost_history_has_later_terms_and_a_purged_log() {
    check(LostHistory {
        has_early_writes: false,
        leader_changes: 3,
        is_purged: true,
    });
}
