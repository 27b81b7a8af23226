//! The cross-built program for arm64: its package, and three of its servers on the released data under QEMU.

use std::fs;
use std::process::Command;

use crate::harness::hosts::succeed;
use crate::script::{TESTS, long_tests, passes};

const PARTS: usize = 3;

fn program() -> Option<String> {
    prerequisites::build("arm64", "RECKON_ARM64")
}

/// The mount ends with the probe's namespaces.
fn has_private_binfmt() -> bool {
    let probe = "--map-root-user --mount mount -t binfmt_misc none /proc/sys/fs/binfmt_misc";
    let status = Command::new("unshare").args(probe.split(' ')).status();
    let found = status.unwrap().success().then_some(());
    let advice = "a user namespace must be able to mount binfmt_misc, as from Linux 6.7 on";
    prerequisites::require("binfmt", found, advice).is_some()
}

fn opens_released_data(part: usize) {
    if has_private_binfmt()
        && let Some(program) = program()
    {
        let files = fs::read_dir(format!("{TESTS}/data/released")).unwrap();
        let mut archives = Vec::from_iter(files.map(|it| it.unwrap().path().display().to_string()));
        archives.retain(|it| it.ends_with(".tar.xz"));
        archives.sort();

        let mut arguments = vec![program.as_str()];
        arguments.extend(
            archives
                .iter()
                .skip(part)
                .step_by(PARTS)
                .map(String::as_str),
        );
        passes("compatibility/arm64", &arguments);
    }
}

long_tests! {
    full_released_data_opens_1: opens_released_data(0),
    full_released_data_opens_2: opens_released_data(1),
    full_released_data_opens_3: opens_released_data(2),
}

#[test]
#[ignore = "long"]
fn full_the_deb_depends_on_no_package_of_the_cross_build() {
    let Some(program) = program() else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let mut build = Command::new(format!("{TESTS}/../../packaging/build"));
    let built = succeed(build.arg(program).arg(folder.path()), "");

    let deb = built.lines().find(|it| it.ends_with("_arm64.deb")).unwrap();
    let depends = succeed(
        Command::new("dpkg-deb").args(["--field", deb, "Depends"]),
        "",
    );
    assert!(
        depends.contains("libc6") && !depends.contains("arm64"),
        "{depends}"
    );
}
