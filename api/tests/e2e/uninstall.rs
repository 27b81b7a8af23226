//! `reckon uninstall` on a temporary root, with a `systemctl` that records its calls and stops the test's own processes.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Output};

use nix::sys::signal::Signal;

use crate::doctor::{fake_program, on_root, path_with_fakes, write};
use crate::harness::cluster::{alone, run, said_by};
use crate::harness::disks::Disk;
use crate::harness::hosts::succeed;
use crate::harness::process::Process;
use crate::harness::site::{Site, admin_of, stdout};
use crate::harness::{image, wait};

const SERVER: &str = "root/var/lib/reckon";
const AGENT: &str = "root/var/lib/reckon-agent";
const PROGRAM: &str = "root/usr/local/bin/reckon";
/// `disable` waits until the process in `UNIT.pid` has closed its files.
const SYSTEMCTL: &str = r#"echo "$*" >>systemctl.log
[ "$1" != show ] || cat exit-status
[ "$1" = disable ] && [ -e "$3.pid" ] || exit 0
pid=$(cat "$3.pid") && rm "$3.pid" && kill "$pid"
while [ -n "$(ls /proc/"$pid"/task/*/fd | grep '^[0-9]')" ]; do sleep 0.1; done"#;

/// Runs the tarball's install script on a tarball with the real units.
fn installed() -> Site {
    let site = Site::new();
    let packaging = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../packaging");
    let read = |name: &str| fs::read_to_string(packaging.join(name)).unwrap();
    for role in ["server", "agent"] {
        let unit = format!("reckon-{role}.service");
        write(
            &site,
            &format!("tarball/lib/systemd/system/{unit}"),
            &read(&unit),
        );
        write(&site, &format!("tarball/etc/reckon/{role}.toml"), "");
    }
    for name in [
        "bin/reckon",
        "share/doc/reckon/start/install.md",
        "share/zsh/site-functions/_reckon",
    ] {
        write(&site, &format!("tarball/{name}"), "");
    }
    write(&site, "tarball/install", &read("install"));
    let mut install = site.command(Path::new("sh"), "tarball/install");
    stdout(run(install.env("DESTDIR", site.path("root")), ""));
    fs::create_dir_all(site.path("root/run/systemd/system")).unwrap();
    fake_program(&site, "systemctl", SYSTEMCTL);
    site
}

/// The files below a directory of the site.
fn files(site: &Site, directory: &str) -> Vec<String> {
    let mut find = site.command(Path::new("find"), &format!("{directory} ! -type d"));
    let mut files = Vec::from_iter(stdout(run(&mut find, "")).lines().map(str::to_owned));
    files.sort();
    files
}

fn uninstall(site: &Site, line: &str) -> Output {
    run(&mut on_root(site, "uninstall", line), "delete\n")
}

#[track_caller]
fn assert_says(output: &Output, succeeds: bool, parts: &[&str]) {
    let said = said_by(output);
    assert_eq!(output.status.success(), succeeds, "{said}");
    for part in parts {
        assert!(said.contains(part), "{part}: {said}");
    }
}

/// As its unit would.
fn start(site: &Site, role: &str, flags: &str) -> Process {
    let line = format!("{role} --config root/etc/reckon/{role}.toml {flags}");
    let log = site.path(&format!("{role}.log"));
    let process = Process::spawn(site.command(&site.program, &line), log);
    write(
        site,
        &format!("reckon-{role}.service.pid"),
        &process.pid().to_string(),
    );
    process
}

/// A directory that looks like a stopped server's.
fn stopped_server(site: &Site, directory: &str) {
    for name in ["node", "state/CURRENT", "pki/ca.key"] {
        write(site, &format!("{directory}/{name}"), "");
    }
}

/// Removes the agent's containers if the test fails before the command does.
struct Cleanup<'a>(&'a Site);

impl Drop for Cleanup<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.run(&format!("agent --remove --data-dir {AGENT}"));
        }
    }
}

#[test]
#[ignore = "system"]
fn a_server_and_an_agent_with_a_pod_leave_nothing() {
    let (_alone, site) = (alone(), installed());
    let config = format!(
        "init = true\nname = 'server-1'\nlisten = '{}'",
        site.address(1)
    );
    write(&site, "root/etc/reckon/server.toml", &config);
    let _server = start(&site, "server", &format!("--data-dir {SERVER}"));
    let token = site.read(&format!("{SERVER}/agent-token"));
    let config = format!(
        "name = 'worker'\nserver = ['{}']\ntoken = '{token}'",
        site.url(1)
    );
    write(&site, "root/etc/reckon/agent.toml", &config);
    fs::create_dir_all(site.path(&format!("{AGENT}/images"))).unwrap();
    let web = agent::runtime::images::busybox_image(&image::reference("1"), "1").unwrap();
    agent::runtime::images::build_archive(&web, &site.path(&format!("{AGENT}/images/web.tar")))
        .unwrap();
    let _cleanup = Cleanup(&site);
    let _agent = start(&site, "agent", &format!("--data-dir {AGENT}"));
    let admin = format!("--kubeconfig {SERVER}/admin.kubeconfig");
    let manifest = format!(
        "apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: data}}
spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Mi}}}}}}
---
apiVersion: v1
kind: Pod
metadata: {{name: web}}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: data}}}}]
  containers:
  - {{name: web, image: '{}', command: [httpd, -f, -p, '8080', -h, /www], ports: [{{containerPort: 8080, hostPort: 8080}}], volumeMounts: [{{name: data, mountPath: /data}}]}}
",
        image::reference("1")
    );
    write(&site, "web.yaml", &manifest);
    site.wait_for_kubectl(&format!("get serviceaccounts {admin}"), "default");
    stdout(site.kubectl(&format!("apply -f web.yaml {admin}")));
    site.wait_for_kubectl(&format!("get pod web {admin}"), "Running");
    let address = stdout(site.kubectl(&format!(
        "get pod web {admin} -o jsonpath={{.status.podIP}}"
    )));
    wait::until("the pod to answer", 30, || image::version_at(&address));
    write(&site, "root/etc/systemd/logind.conf.d/zz-reckon.conf", "");
    write(&site, "root/usr/local/bin/other", "");

    let expected = [
        "server-1 is the cluster's only server",
        "the data of persistent volumes (1)",
        "kubectl drain worker",
        "Would stop and disable reckon-agent.service",
        "Would delete the server's data",
    ];
    assert_says(
        &uninstall(&site, "--dry-run --delete-data"),
        true,
        &expected,
    );
    assert!(site.path(PROGRAM).exists() && !site.path("systemctl.log").exists());
    wait::until("the pod to answer", 30, || image::version_at(&address));

    let output = uninstall(&site, "--delete-data");
    assert_says(
        &output,
        true,
        &["the recovery key of the cluster's backups"],
    );
    assert_eq!(
        files(&site, "root"),
        [
            "root/usr/local/bin/other",
            &format!("{SERVER}/pki/recovery.key")
        ],
        "{}",
        said_by(&output)
    );
    for directory in [AGENT, "root/etc/reckon", "root/usr/local/share/doc/reckon"] {
        assert!(!site.path(directory).exists(), "{directory}");
    }
    let calls =
        "disable --now reckon-agent.service\ndisable --now reckon-server.service\ndaemon-reload";
    assert_eq!(site.read("systemctl.log"), calls);
    let script = "ip link; ip route; nft list ruleset; iptables-save; ls /run/netns /etc/cni/net.d";
    let network = succeed(Command::new("sh").args(["-c", script]), "");
    let words = ["reckon", "veth", "cni-", "8080"];
    assert!(!words.iter().any(|it| network.contains(it)), "{network}");
    let folder = site.path("root").display().to_string();
    let mounts = fs::read_to_string("/proc/mounts").unwrap();
    assert!(
        !mounts.contains(&folder) && !mounts.contains("kubelet/pods"),
        "{mounts}"
    );
    let processes = succeed(Command::new("ps").args(["-eww", "-o", "args"]), "");
    assert!(!processes.contains(&folder), "{processes}");
}

#[test]
#[ignore = "system"]
fn data_is_deleted_only_on_request() {
    // What is typed on a terminal, if there is one. Whether the program stays, and whether the data does.
    for (typed, flags, keeps_program, keeps_data) in [
        (None, "", false, true),
        (None, "--delete-data", false, false),
        (Some("delete\n"), "", false, false),
        (Some("delete\n"), "--keep-data", false, true),
        (Some("keep\n"), "", false, true),
        (Some("y\n"), "", true, true),
        (Some("\n"), "", true, true),
    ] {
        let site = installed();
        stopped_server(&site, SERVER);
        let output = typed.map_or_else(
            || uninstall(&site, flags),
            |typed| {
                let mut script = site.command(Path::new("script"), "--quiet --return --command");
                script.args([
                    &format!(r#""$RECKON" uninstall --root root {flags}"#),
                    "/dev/null",
                ]);
                script.env("SHELL", "/bin/sh").env("RECKON", &site.program);
                run(script.env("PATH", path_with_fakes(&site)), typed)
            },
        );
        assert_says(&output, !keeps_program, &["may still be a member"]);
        let paths = [
            PROGRAM,
            "root/var/lib/reckon/pki/ca.key",
            "root/etc/reckon/server.toml",
        ];
        let found = paths.map(|path| site.path(path).exists());
        assert_eq!(
            found,
            [keeps_program, keeps_data, keeps_data],
            "{}",
            said_by(&output)
        );
        assert_eq!(
            site.read("systemctl.log").contains("disable"),
            !keeps_program
        );
    }
}

#[test]
#[ignore = "system"]
fn mounts_links_and_other_files_are_not_deleted() {
    let site = installed();
    write(&site, "root/etc/reckon/server.toml", "data-dir = '/srv'");
    let _own_disk = Disk::in_memory(site.path("root/srv"));
    stopped_server(&site, "root/srv");
    let _other_disk = Disk::in_memory(site.path("root/srv/state/a disk"));
    let kept = [
        "root/etc/reckon/notes",
        "root/srv/backups/base",
        "root/srv/snapshot-of-mine",
        "root/srv/state/a disk/file",
        "root/target/file",
        "root/var/lib/reckon-agent/pods/file",
    ];
    kept.iter().for_each(|name| write(&site, name, "kept"));
    for link in ["root/srv/log", "root/srv/state/link"] {
        symlink(site.path("root/target"), site.path(link)).unwrap();
    }

    let before = files(&site, "root");
    let other = uninstall(&site, "--delete-data --server-data-dir root/target");
    assert_says(
        &other,
        false,
        &["not the data directory of a Reckon server"],
    );
    let list = "root/usr/local/share/reckon/installed-files";
    let listed = site.read(list);
    for line in ["../../target/file", "bin"] {
        write(&site, list, &format!("{listed}\n{line}"));
        assert_says(
            &uninstall(&site, "--delete-data"),
            false,
            &["not a file below"],
        );
    }
    write(&site, list, &listed);
    fake_program(&site, "systemctl", "echo no bus >&2; exit 1");
    assert_says(&uninstall(&site, "--delete-data"), false, &["no bus"]);
    assert_eq!(files(&site, "root"), before);

    fake_program(&site, "systemctl", SYSTEMCTL);
    let open = fs::File::open(site.path("root/srv/state/CURRENT")).unwrap();
    assert_says(
        &uninstall(&site, "--delete-data"),
        false,
        &["has files in root/srv open"],
    );
    assert_eq!(files(&site, "root"), before);
    drop(open);
    let expected = [
        "a disk is a mount",
        "not Reckon's: backups, snapshot-of-mine",
        "in which no Reckon agent has started",
    ];
    assert_says(&uninstall(&site, "--delete-data"), true, &expected);
    assert_eq!(files(&site, "root"), kept);
}

#[test]
#[ignore = "system"]
fn a_member_is_named_and_a_debian_package_is_left_to_apt() {
    let site = Site::new();
    let of_dpkg = [
        "root/etc/reckon/server.toml",
        "root/usr/bin/reckon",
        "root/usr/lib/systemd/system/reckon-server.service",
        "root/var/lib/dpkg/info/reckon.list",
    ];
    of_dpkg.iter().for_each(|name| write(&site, name, ""));
    fs::create_dir_all(site.path("root/run/systemd/system")).unwrap();
    fake_program(&site, "systemctl", SYSTEMCTL);
    let _first = site.server(1, "--init");
    site.read("server-1/server-token");
    let join = format!("--join {} --token-file server-1/server-token", site.url(1));
    let mut second = site.server(2, &join);
    site.wait_for_voters(1, 2);
    site.wait_for_kubectl(&format!("get namespaces {}", admin_of(2)), "default");

    let line = "--server-data-dir server-2 --delete-data";
    let expected = [
        "'reckon member remove server-2'",
        "still one of 2 members",
        "is still running as",
    ];
    assert_says(&uninstall(&site, line), false, &expected);
    assert!(site.path("server-2/node").exists());

    site.admin(1, "member remove server-2");
    second.stop(Signal::SIGTERM);
    write(&site, "exit-status", "3");
    let output = uninstall(&site, line);
    assert_says(&output, true, &["apt-get purge reckon"]);
    assert!(!said_by(&output).contains("member"), "{}", said_by(&output));
    assert!(!site.path("server-2").exists(), "{}", said_by(&output));
    assert_eq!(files(&site, "root"), of_dpkg);
}
