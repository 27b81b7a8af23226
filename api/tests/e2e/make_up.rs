//! `make up` and `reckon up` on machines that cannot run containers.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use crate::harness::cluster::{reckon, run, said_by};
use crate::script::TESTS;

#[test]
#[ignore = "system"]
fn reckon_up_names_what_the_machine_lacks_before_it_starts_anything() {
    let folder = tempfile::tempdir().unwrap();
    for (restriction, reason) in [
        (
            "setpriv --bounding-set -sys_admin",
            "CAP_SYS_ADMIN is not available",
        ),
        (
            "setpriv --bounding-set -net_admin",
            "CAP_NET_ADMIN is not available",
        ),
        (
            "mount -t tmpfs -o ro tmpfs /sys/fs/cgroup &&",
            "/sys/fs/cgroup is missing or read-only",
        ),
        (
            "mount --bind /bin/false $(command -v nft) &&",
            "failed to use nftables",
        ),
    ] {
        let script = format!("{restriction} timeout 60 \"$0\" up");
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "sh", "-c", &script, reckon()])
            .current_dir(&folder);
        let output = run(&mut command, "");
        let said = said_by(&output);
        assert_eq!(
            (output.status.code(), said.lines().count()),
            (Some(1), 1),
            "{said}"
        );
        assert!(
            said.contains(reason) && said.contains("--agents 0 --simulated-nodes 3"),
            "{said}"
        );
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
    }
}

/// Every program that `.ci/up` calls is a script that prints its name, and fails as the row's variables say.
#[test]
fn make_up_decides_before_it_builds_and_asks_for_sudo_only_if_that_can_help() {
    let clone = tempfile::tempdir().unwrap();
    for (name, script) in [
        (
            "api/programs/cli/src/up/check-containers.sh",
            "echo the reason; exit ${CHECK:-0}",
        ),
        (".ci/sudo", "echo password; exit ${PASSWORD:-0}"),
        (".ci/packages", "echo $1 packages; exit ${PACKAGES:-0}"),
        (".ci/fetch", "[ $1 = containerd ]"),
        ("bin/sudo", r#"CHECK=${AS_ROOT:-0} SUDO=sudo exec "$@""#),
        ("bin/make", "echo $1"),
        ("bin/reckon", r#"echo $SUDO "$@""#),
    ] {
        let path = clone.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    fs::copy(format!("{TESTS}/../../.ci/up"), clone.path().join(".ci/up")).unwrap();
    let (real, simulated) = (
        "up --agents 1 --simulated-nodes 0",
        "up --agents 0 --simulated-nodes 3",
    );
    for (variables, flags, before_the_build, started) in [
        ("", "", &["build packages", "run packages"][..], real),
        (
            "CHECK=2",
            "",
            &["password", "build packages", "run packages"],
            &format!("sudo {real}"),
        ),
        ("CHECK=1", "", &["(the reason)"], simulated),
        (
            "CHECK=2 PASSWORD=1",
            "",
            &["password", "sudo is missing or refused"],
            simulated,
        ),
        (
            "CHECK=2 AS_ROOT=1",
            "",
            &["password", "(the reason)"],
            simulated,
        ),
        (
            "PACKAGES=1",
            "",
            &["build packages", "could not be installed"],
            simulated,
        ),
        (
            "CHECK=2",
            "--agents 0",
            &[],
            "up --agents 0 --simulated-nodes 0",
        ),
        (
            "CHECK=1",
            "--servers 1 --agents=2 --simulated-nodes 9",
            &["(the reason)"],
            "up --agents 0 --simulated-nodes 9 --servers 1",
        ),
    ] {
        let script = format!("PATH=$PWD/bin:$PATH {variables} bash .ci/up bin/reckon {flags}");
        let output = run(
            Command::new("sh").args(["-c", &script]).current_dir(&clone),
            "",
        );
        let printed = String::from_utf8_lossy(&output.stdout);
        let before = Vec::from_iter(printed.lines().take_while(|line| *line != "build"));
        assert_eq!(
            (before.len(), printed.lines().last()),
            (before_the_build.len(), Some(started)),
            "{script}: {}",
            said_by(&output)
        );
        for (line, part) in before.iter().zip(before_the_build) {
            assert!(line.contains(part), "{script}: {printed}");
        }
    }
}
