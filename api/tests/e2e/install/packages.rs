//! The Debian package, the tarball and `cargo install`: outside the checkout, each one's `reckon up` runs a pod and serves the console.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::cluster::{run, said_by};
use crate::harness::site::{Site, stdout};
use crate::harness::{image, wait};

/// Builds the packages of the program under test, and returns the one whose name ends so.
fn build(site: &Site, suffix: &str) -> PathBuf {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../packaging/build");
    let mut build = Command::new(script);
    let built = stdout(run(build.arg(&site.program).arg(site.path("out")), ""));
    built
        .lines()
        .find(|path| path.ends_with(suffix))
        .unwrap()
        .into()
}

fn tool(site: &Site, program: &str, line: &str) -> String {
    stdout(run(&mut site.command(Path::new(program), line), ""))
}

/// Checks the files that were installed below `root/` with this prefix, and returns the program.
fn check_files(site: &Site, prefix: &str) -> PathBuf {
    let read = |file: &str| site.read(&format!("root{prefix}/{file}"));
    assert!(read("share/bash-completion/completions/reckon").contains("--tls-san"));
    assert!(read("share/doc/reckon/start/install.md").contains("--init"));
    assert_eq!(
        read("share/doc/reckon/VERSION").trim(),
        tool(site, &site.program.to_string_lossy(), "version --client").trim()
    );
    let program = site.path(&format!("root{prefix}/bin/reckon"));
    let dump = format!("--string-dump .gnu_debuglink {}", program.display());
    // The section ends with a checksum, which need not be UTF-8.
    let link = said_by(&run(&mut site.command(Path::new("readelf"), &dump), ""));
    let debug = link
        .split_whitespace()
        .find(|it| it.ends_with(".debug"))
        .expect(&link);
    assert!(site.path("out").join(debug).is_file());
    for role in ["server", "agent"] {
        assert!(site.path(&format!("root/etc/reckon/{role}.toml")).is_file());
        let name = format!("reckon-{role}.service");
        let unit = read(&format!("lib/systemd/system/{name}"));
        assert!(unit.contains("\nAfter=network-online.target time-sync.target\n"));
        let start =
            format!("\nExecStart={prefix}/bin/reckon {role} --config /etc/reckon/{role}.toml\n");
        assert!(unit.contains(&start), "{unit}");
        // It checks that the program exists.
        let unit = unit.replace(
            "ExecStart=",
            &format!("ExecStart={}", site.path("root").display()),
        );
        fs::write(site.path(&name), unit).unwrap();
        let mut verify = site.command(Path::new("systemd-analyze"), &format!("verify ./{name}"));
        match verify.output() {
            Ok(output) => {
                let said = said_by(&output);
                assert!(output.status.success() && !said.contains(&name), "{said}");
            }
            Err(error) => eprintln!("{name} is not verified: systemd-analyze: {error}"),
        }
    }
    let agent = read("lib/systemd/system/reckon-agent.service");
    for line in ["KillMode=process", "Delegate=yes", "OOMScoreAdjust=-999"] {
        assert!(agent.lines().any(|found| found == line), "{line}");
    }
    program
}

fn runs_a_pod(site: &Site) {
    let reference = image::reference("1");
    fs::create_dir_all(site.path("reckon-data/images")).unwrap();
    let web = agent::runtime::images::busybox_image(&reference, "1").unwrap();
    agent::runtime::images::build_archive(&web, &site.path("reckon-data/images/web.tar")).unwrap();
    let up = site.start("up", "up");
    up.wait_for_line(&["ready:"]);
    let admin = "--kubeconfig reckon-data/admin.kubeconfig";
    let command = "--command -- httpd -f -p 8080 -h /www";
    stdout(site.kubectl(&format!("run web {admin} --image {reference} {command}")));
    site.wait_for_kubectl(&format!("get pod web {admin}"), "Running");
    let address = stdout(site.kubectl(&format!(
        "get pod web {admin} -o jsonpath={{.status.podIP}}"
    )));
    let version = wait::until("the pod to answer", 30, || image::version_at(&address));
    assert_eq!(version, "1");

    let fetch = |path: &str| stdout(site.kubectl(&format!("get {admin} --raw {path}")));
    assert!(fetch("/console/").contains("console.js"));
    assert!(fetch("/console/console.js").contains("/reckon/v1/"));
}

#[test]
#[ignore = "long"]
fn full_deb_runs_a_pod() {
    let mut site = Site::new();
    fs::rename(build(&site, ".deb"), site.path("reckon.deb")).unwrap();
    let depends = tool(&site, "dpkg-deb", "--field reckon.deb Depends");
    for package in [
        "libc6",
        "containerd",
        "containernetworking-plugins",
        "nftables",
        "busybox-static",
    ] {
        assert!(depends.contains(package), "{depends}");
    }
    let fields = tool(&site, "dpkg-deb", "--field reckon.deb Version Commit");
    let expected = format!(
        "Version: {}\nCommit: {}",
        env!("CARGO_PKG_VERSION"),
        crate::version::commit()
    );
    assert!(fields.starts_with(&expected), "{fields}");
    let conffiles = tool(&site, "dpkg-deb", "--info reckon.deb conffiles");
    assert_eq!(
        conffiles,
        "/etc/reckon/agent.toml\n/etc/reckon/server.toml\n"
    );
    tool(&site, "dpkg-deb", "--extract reckon.deb root");
    site.program = check_files(&site, "/usr");
    runs_a_pod(&site);
}

#[test]
#[ignore = "long"]
fn full_tarball_runs_a_pod() {
    let mut site = Site::new();
    fs::rename(build(&site, ".tar.gz"), site.path("reckon.tar.gz")).unwrap();
    tool(
        &site,
        "tar",
        "-xzf reckon.tar.gz --strip-components=1 --one-top-level=unpacked",
    );
    let install = || {
        let mut install = site.command(&site.path("unpacked/install"), "");
        stdout(run(install.env("DESTDIR", site.path("root")), ""));
    };
    install();
    fs::write(site.path("root/etc/reckon/server.toml"), "init = true").unwrap();
    install();
    assert_eq!(site.read("root/etc/reckon/server.toml"), "init = true");
    site.program = check_files(&site, "/usr/local");
    runs_a_pod(&site);
}

#[test]
#[ignore = "long"]
fn full_cargo_install_runs_a_pod() {
    let Some(installed) = prerequisites::build("installed", "RECKON_INSTALLED") else {
        return;
    };
    let mut site = Site::new();
    site.program = fs::canonicalize(installed).unwrap();
    runs_a_pod(&site);
    // Either the seed determines the run, or the program says that it does not.
    let [one, two] = [(); 2].map(|()| site.run("simulate --seed 7 --steps 20"));
    let has_warned = said_by(&one).contains("seeds are not reproducible in this build");
    let (one, two) = (stdout(one), stdout(two));
    assert!(
        one.contains("1 seeds passed") && (has_warned || one == two),
        "{one}{two}"
    );
}
