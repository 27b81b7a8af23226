//! An archive that is damaged, has a gap, or is not the same place on all servers.

use std::fs;

use super::lab::{ARCHIVE, Lab};

/// Flips a bit in the first event file after a revision, or deletes it.
fn damage(lab: &Lab, after: u64, deletes: bool) {
    let files = lab.sh("ls archive/*/events/*");
    let is_later = |path: &&str| {
        path.rsplit('/').next().unwrap()[..20]
            .parse::<u64>()
            .unwrap()
            > after
    };
    let file = lab.hosts.path(files.lines().find(is_later).unwrap());
    let mut bytes = fs::read(&file).unwrap();
    let at = bytes.len() * 3 / 4;
    bytes[at] ^= 1;
    if deletes {
        fs::remove_file(file)
    } else {
        fs::write(file, bytes)
    }
    .unwrap();
}

#[test]
#[ignore = "long"]
fn full_the_leader_repairs_a_flipped_bit_and_a_deleted_file() {
    let lab = Lab::new(1, ARCHIVE).form(1);
    for deletes in [false, true] {
        let early = lab.proved(1);
        for set in ["middle", "late"] {
            lab.write(1, &format!("{set}-{deletes}"), 5);
            lab.proved(1);
        }
        damage(&lab, early, deletes);
        lab.wait_for_status(1, "the damage", |it| {
            it["recovery"]["reason"]
                .to_string()
                .contains("the archive is damaged")
        });
        lab.proved(1);
        lab.sh(&format!(
            "reckon backup verify $BACKUP; reckon recover $BACKUP --dry-run --at {early}"
        ));
    }
    for command in ["reckon status", "reckon doctor -o json || true"] {
        lab.says(command, "can test the recovery key");
    }
    for metric in [
        "reckon_archive_proof_timestamp_seconds",
        "reckon_archive_fold_timestamp_seconds",
    ] {
        assert!(lab.api(1).metric(metric) > 0.0, "{metric}");
    }
}

#[test]
#[ignore = "system"]
fn a_moment_before_the_damage_is_recovered_with_the_revocations_after_it() {
    let lab = Lab::new(1, "").form(1);
    lab.sh("reckon kubeconfig --user former --group system:masters > former");
    let back_up = |set| {
        lab.write(1, set, 5);
        let revision = lab.status(1)["revision"].as_u64().unwrap();
        lab.sh("reckon backup create --to $URL");
        revision
    };
    back_up("first");
    let early = back_up("early");
    back_up("middle");
    lab.sh("reckon certificate revoke user/former");
    back_up("late");
    damage(&lab, early, false);

    lab.sh("cp -r archive repaired; reckon backup create --to file://$PWD/repaired; reckon backup verify --backup file://$PWD/repaired --live --max-age 1h");
    lab.write(1, "unsaved", 1);
    lab.refused(
        "sleep 2; reckon backup verify --backup file://$PWD/repaired --live --max-age 1s",
        "it is stale",
    );

    lab.refused(
        "reckon recover $BACKUP --data-dir other",
        "Choose an earlier revision or time with --at",
    );
    lab.refused(
        &format!("reckon recover $BACKUP --data-dir other --at {early}"),
        "--accept-unreadable",
    );
    lab.recover(&format!("--at {early} --accept-unreadable"));
    assert_eq!([lab.count(1, "early"), lab.count(1, "middle")], [5, 0]);
    lab.refused(
        "kubectl --kubeconfig former get secrets",
        "must be logged in",
    );
    lab.refused(
        "reckon backup verify --backup file://$PWD/repaired --live",
        "has no backup of cluster",
    );
}

#[test]
#[ignore = "long"]
fn full_a_moment_before_a_gap_keeps_later_revocations_shreds_and_keys() {
    let mut lab = Lab::new(1, "--history-retention 100revisions").form(1);
    lab.sh("reckon kubeconfig --user former --group system:masters > former; for name in db leaked; do kubectl create secret generic $name --from-literal=v=1; done");
    let moment = lab.status(1)["revision"].as_u64().unwrap();
    lab.sh("reckon backup create --to $URL");
    lab.write(1, "unarchived", 300);
    lab.wait_for_status(1, "the gap", |it| {
        it["horizon"].as_u64() > Some(moment + 50)
    });
    lab.stop(1);
    lab.flags = ARCHIVE.to_owned();
    lab.start(1);
    lab.proved(1);
    lab.eventually("reckon status", "the archive lacks revisions ");
    lab.sh("reckon certificate revoke user/former; kubectl delete secret leaked; reckon shred secret/leaked");
    lab.sh("reckon secrets new-key s1/data/pki/secrets.key; reckon secrets rotate; reckon recovery-key replace new.key; mv new.key recovery.key; sleep 3");
    lab.proved(1);
    lab.recover(&format!("--at {moment}"));
    lab.refused(
        "kubectl --kubeconfig former get secret db",
        "must be logged in",
    );
    lab.refused("kubectl get secret leaked", "not found");
    lab.says("kubectl get secret db -o yaml", "v: MQ==");
    lab.proved(1);
    lab.sh("reckon backup verify $BACKUP");
}

#[test]
#[ignore = "long"]
fn full_a_directory_on_each_servers_own_disk_is_not_recoverable() {
    let mut lab = Lab::new(3, ARCHIVE);
    lab.sh("mkdir archive s{1,2,3}/archive");
    lab.prelude = "[ ! -d $HOSTNAME/archive ] || mount --bind $HOSTNAME/archive archive".to_owned();
    let lab = lab.form(3);
    for (machine, reason) in [
        (1, "is not the same place"),
        (2, "no longer has this cluster's archive"),
    ] {
        lab.lead(machine);
        lab.write(machine, &format!("set-{machine}"), 5);
        lab.wait_for_status(machine, "the verdict", |it| {
            it["recovery"]["reason"].to_string().contains(reason)
        });
    }
    lab.refused(
        "sleep 2; reckon backup verify --backup file://$PWD/s1/archive --live --max-age 1s",
        "it is stale",
    );
}

#[test]
#[ignore = "long"]
fn full_a_restart_does_not_create_an_unmounted_directory() {
    let lab = Lab::new(1, ARCHIVE).form(1);
    lab.proved(1);
    lab.stop(1);
    lab.sh("mv archive away");
    lab.start(1);
    lab.eventually("reckon status", "no longer exists");
    lab.sh("test ! -e archive; mv away archive");
    lab.proved(1);
}

#[test]
#[ignore = "long"]
fn full_a_restart_does_not_create_the_unmounted_directory_of_a_moved_archive() {
    let mut lab = Lab::new(1, ARCHIVE).form(1);
    lab.proved(1);
    lab.stop(1);
    lab.sh("mv archive moved");
    lab.flags = "--archive file://$PWD/moved".to_owned();
    lab.start(1);
    lab.proved(1);
    lab.stop(1);
    lab.sh("mv moved away");
    lab.start(1);
    lab.eventually("reckon status", "no longer exists");
    lab.sh("test ! -e moved");
}

#[test]
#[ignore = "long"]
fn full_an_empty_mount_point_is_left_alone_and_the_retention_flag_waits() {
    let lab = Lab::new(1, "--archive $URL --history-retention 100revisions").form(1);
    let archived = lab.proved(1);
    lab.stop(1);
    lab.sh("mv archive disk; mkdir archive");
    lab.start(1);
    lab.eventually("reckon status", "no longer has this cluster's archive");

    lab.write(1, "early", 10);
    let moment = lab.status(1)["revision"].as_u64().unwrap();
    lab.write(1, "late", 300);
    // Pruning has a pass every 10 s, and the archive an attempt every 5 s.
    let failures = lab.status(1)["archive"]["failures"].as_u64().unwrap();
    let status = lab.wait_for_status(1, "more attempts", |it| {
        it["archive"]["failures"].as_u64() > Some(failures + 4)
    });
    assert!(status["horizon"].as_u64() <= Some(archived), "{status}");
    lab.says("reckon status", "The cluster is not recoverable");

    lab.sh("rmdir archive; mv disk archive");
    lab.proved(1);
    lab.sh(&format!("reckon recover $BACKUP --dry-run --at {moment}"));
    lab.wait_for_status(1, "the pruning", |it| it["horizon"].as_u64() > Some(moment));
    assert!(!lab.sh("reckon status").contains("the archive lacks"));
}

#[test]
#[ignore = "long"]
fn full_archiving_resumes_after_the_command_that_the_status_prints() {
    let lab = Lab::new(1, ARCHIVE).form(1);
    lab.proved(1);
    lab.stop(1);
    lab.sh("rm -r archive/*");
    lab.start(1);
    let status = lab.wait_for_status(1, "the advice", |it| {
        it["recovery"]["reason"]
            .to_string()
            .contains("backup create")
    });

    let reason = status["recovery"]["reason"].as_str().unwrap();
    let command = reason
        .split('\'')
        .find(|it| it.starts_with("reckon backup create"));
    lab.sh(command.unwrap());
    lab.write(1, "afterwards", 1);
    lab.proved(1);
    lab.sh("reckon backup verify $BACKUP");
}
