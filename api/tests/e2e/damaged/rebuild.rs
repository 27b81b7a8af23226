//! Damage in old history, on running servers: the background check finds it, a damaged leader hands over, and the server rebuilds itself.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use nix::sys::statvfs::statvfs;
use serde_json::{Value, json};

use super::{MAPS, address, database, files, find, flip, put, text, wait_for_text};
use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::disks::Disk;
use crate::harness::process::Process;
use crate::harness::wait;
use crate::harness::writes::Writes;
use crate::members::wait_for;

/// State reaches its files soon, and a pass begins every 10 s.
const CHECKED: [&str; 2] = ["--snapshot-log-bytes=65536", "--scrub-rate=1Gi"];
/// Packing would read old versions, and move them to other files.
const UNPACKED: &str = "--no-packing";
const REBUILT: &str = "reckon_rebuilds_total{result=\"succeeded\"}";

fn prepare(flags: &[&str]) -> Cluster {
    Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 0,
        flags,
    })
}

fn folder(cluster: &Cluster, server: u16) -> PathBuf {
    cluster.path(&format!("server-{server}"))
}

/// Writes versions of one object, 80 kB each, that differ entirely.
fn write_large_versions(cluster: &Cluster, versions: u64) {
    for version in 1..=versions {
        let parts = (0..20).map(|part| text(100 * version + part));
        put(cluster, "large", &String::from_iter(parts));
    }
    put(cluster, "large", "short");
}

/// A version that only a read of the past needs.
struct OldVersion {
    text: String,
    path: String,
}

impl OldVersion {
    fn write(cluster: &Cluster) -> Self {
        let text = text(7);
        let written = put(cluster, "past", &text);
        put(cluster, "past", "short");
        // Enough log for a snapshot, which flushes it.
        write_large_versions(cluster, 2);
        let revision = written.body["metadata"]["resourceVersion"].as_str();
        let path = format!("/at/{}{MAPS}/past", revision.unwrap());
        Self { text, path }
    }

    fn damage(&self, cluster: &Cluster, server: u16) {
        let folder = folder(cluster, server);
        wait_for_text(&folder, &self.text);
        let (file, at) = find(&folder, &self.text).unwrap();
        flip(&file, at);
    }

    fn check_readable(&self, cluster: &Cluster, server: u16) {
        let answer = cluster.api(server).get(&self.path);
        assert_eq!(answer.body["data"]["text"], self.text, "{answer:?}");
    }
}

fn status(cluster: &Cluster, server: u16) -> Value {
    let api = cluster.api(server);
    let answer = api.send(http::Method::GET, "/reckon/v1/status", "", Vec::new(), 5);
    answer.map_or_default(|answer| answer.body)
}

fn wait_for_warning(cluster: &Cluster, server: u16, parts: &[&str]) {
    wait::until(&format!("a warning with {parts:?}"), 60, || {
        let warnings = status(cluster, server)["warnings"].to_string();
        let complete = parts.iter().all(|part| warnings.contains(part));
        complete.then_some(()).ok_or(warnings)
    });
}

pub(super) fn wait_until_rebuilt(cluster: &Cluster, server: u16) {
    let api = cluster.api(server);
    wait::until("the rebuild", 90, || {
        let rebuilt = api.metric(REBUILT) >= 1.0 && api.metric("reckon_damaged") == 0.0;
        rebuilt.then_some(()).ok_or_else(|| status(cluster, server))
    });
}

/// Until the server has one database and one snapshot, and no marker.
fn wait_until_cleaned_up(cluster: &Cluster, server: u16) {
    let folder = folder(cluster, server);
    wait::until("the damaged files to be removed", 60, || {
        let paths = fs::read_dir(&folder).unwrap().map(|it| it.unwrap().path());
        let databases = Vec::from_iter(paths.filter(|path| path.join("CURRENT").exists()));
        let marker = fs::read(folder.join("damaged")).unwrap();
        let clean = databases.len() == 2 && !marker.starts_with(b"{");
        clean.then_some(()).ok_or(databases)
    });
}

/// `reckon up` starts it again.
fn kill_9(cluster: &Cluster, server: u16) {
    let name = format!("server-{server}");
    let before = cluster.pid(&name);
    cluster.kill_9(&[&name]);
    wait::until("a new process", 60, || match cluster.pid(&name) {
        pid if pid.is_some() && pid != before => Ok(()),
        pid => Err(pid),
    });
}

fn check_verifies(cluster: &Cluster) {
    cluster.wait_until_level();
    let verified = cluster.reckon_json(&["verify"]);
    let servers = verified["servers"].as_array().map_or(0, Vec::len);
    assert_eq!((&verified["ok"], servers), (&true.into(), 3), "{verified}");
}

#[test]
#[ignore = "system"]
fn unread_damage_is_found_and_repaired_once_the_copy_fits() {
    const RESERVE: u64 = 100 << 20;
    let reserve = format!("--disk-reserve={RESERVE}");
    let mut cluster = prepare(&[&CHECKED[..], &[UNPACKED, &reserve]].concat());
    let disk = Disk::in_memory(folder(&cluster, 3));
    cluster.up();
    let old = OldVersion::write(&cluster);
    let identity = fs::read(disk.0.join("node")).unwrap();
    wait::until("a complete pass", 30, || {
        let scrub = status(&cluster, 3)["scrub"].take();
        scrub["lastPass"].is_string().then_some(()).ok_or(scrub)
    });
    let api = cluster.api(3);
    assert!(api.metric("reckon_scrub_last_pass_timestamp_seconds") > 0.0);
    assert!(api.metric("reckon_scrub_last_pass_bytes") > 0.0);

    let space = statvfs(&disk.0).unwrap();
    let filler = space.blocks_available() * space.fragment_size() - RESERVE / 2;
    let mut file = File::create(disk.0.join("filler")).unwrap();
    file.write_all(&vec![0; filler as usize]).unwrap();
    drop(file);
    old.damage(&cluster, 3);
    let blocked = [
        "the disk of server-3 is damaged",
        "cannot rebuild yet, because the copy needs",
        "enlarge the disk",
    ];
    wait_for_warning(&cluster, 3, &blocked);
    assert_eq!(api.metric("reckon_damaged"), 1.0);
    assert!(api.metric("reckon_damaged_reads_total{of=\"state\"}") >= 1.0);
    let said = said_by(&cluster.reckon(&["status"]));
    for part in ["server-3: last complete pass at", "; damaged", blocked[1]] {
        assert!(said.contains(part), "{part:?} is not in {said}");
    }

    // It serves all else, and remembers the damage.
    kill_9(&cluster, 3);
    cluster.wait_until_serving(3);
    assert!(status(&cluster, 3)["scrub"]["damage"].is_string());
    assert_eq!(cluster.api(3).get(&format!("{MAPS}/past")).code, 200);
    assert_eq!(cluster.api(3).get(&old.path).code, 500);
    let refused = said_by(&cluster.reckon(&["member", "transfer-leader", "server-3"]));
    assert!(refused.contains("damaged"), "{refused}");

    let writes = Writes::start(&cluster, "meanwhile");
    fs::remove_file(disk.0.join("filler")).unwrap();
    wait_until_rebuilt(&cluster, 3);
    wait_until_cleaned_up(&cluster, 3);
    old.check_readable(&cluster, 3);
    assert_eq!(fs::read(disk.0.join("node")).unwrap(), identity);
    cluster.lead("server-3");
    writes.check_go_on("led by the rebuilt server");
    writes.finish().check_present(&cluster);
    check_verifies(&cluster);
    cluster.stop();
}

#[test]
fn a_server_joins_although_the_leaders_old_history_is_damaged() {
    let mut cluster = prepare(&[
        "--servers=2",
        "--snapshot-log-bytes=1Mi",
        "--snapshot-keep-entries=5",
        // So that sending the snapshot finds the damage.
        "--scrub-rate=0",
    ]);
    cluster.up();
    write_large_versions(&cluster, 50);
    cluster.lead("server-1");
    let blobs = wait::until("large files, and a purged log", 60, || {
        let mut blobs = files(&database(&folder(&cluster, 1)), "blob");
        blobs.retain(|file| file.metadata().is_ok_and(|it| it.len() > 500_000));
        let purged = cluster.api(1).metric("reckon_raft_log_purged_index");
        (purged > 0.0 && !blobs.is_empty())
            .then_some(blobs)
            .ok_or(purged)
    });
    blobs.iter().for_each(|file| flip(file, 400_000));

    let address = address(&cluster, 3);
    let added = cluster.reckon_json(&["member", "add", "server-3", &address, "--promote"]);
    let _joined = Process::join(&cluster, "server-3", &address, &added);
    wait_for(&cluster, "server-3", "voter");
    cluster.wait_until_serving(3);
    wait_until_rebuilt(&cluster, 1);
    let log = fs::read_to_string(cluster.path("server-1.log")).unwrap();
    assert!(
        log.contains("transferred leadership because this server's data is damaged"),
        "{log}"
    );
    check_verifies(&cluster);
    cluster.stop();
}

#[test]
#[ignore = "long"]
fn full_two_damaged_servers_keep_serving_and_rebuild_one_after_the_other() {
    let mut cluster = prepare(&[&CHECKED[..], &[UNPACKED]].concat());
    cluster.up();
    let old = OldVersion::write(&cluster);
    write_large_versions(&cluster, 50);
    cluster.lead("server-3");
    let healthy = cluster.pid("server-3").unwrap();
    cluster.signal(healthy, Signal::SIGSTOP);
    old.damage(&cluster, 1);
    old.damage(&cluster, 2);
    for (server, other) in [(1, "server-2 is damaged"), (2, "server-1 is damaged")] {
        let parts = [other, "server-3 does not answer", "reckon recover --backup"];
        wait_for_warning(&cluster, server, &parts);
    }
    // Without a healthy server, a damaged one is elected.
    for server in [1, 2] {
        kill_9(&cluster, server);
        cluster.wait_until_serving(server);
    }
    put(&cluster, "led-by-a-damaged-server", "short");

    cluster.signal(healthy, Signal::SIGCONT);
    let writes = Writes::start(&cluster, "meanwhile");
    let mut steps = Vec::new();
    for server in [1, 2] {
        wait_until_rebuilt(&cluster, server);
        wait_until_cleaned_up(&cluster, server);
        old.check_readable(&cluster, server);
        let log = fs::read_to_string(cluster.path(&format!("server-{server}.log"))).unwrap();
        let is_step = |line: &&str| {
            let verbs = ["rebuilding", "rebuilt", "failed to rebuild"];
            verbs
                .iter()
                .any(|verb| line.contains(&format!("{verb} the damaged")))
        };
        steps.extend(
            log.lines()
                .filter(is_step)
                .map(|line| (line.to_owned(), server)),
        );
    }
    // Each line begins with its time. An attempt may have failed, because its donor did not know of its own damage yet.
    steps.sort();
    let alone = |attempt: &[(String, u16)]| matches!(attempt, [begin, end] if begin.1 == end.1);
    assert!(steps.len() >= 4 && steps.chunks(2).all(alone), "{steps:#?}");
    writes.finish().check_present(&cluster);
    check_verifies(&cluster);
    cluster.stop();
}

#[test]
#[ignore = "long"]
fn full_kill_9_at_each_step_of_a_rebuild_loses_nothing() {
    // The log is purged soon, unless it is retained for the copy.
    let flags = [
        CHECKED[0],
        "--snapshot-keep-entries=5",
        "--scrub-rate=0",
        UNPACKED,
    ];
    let mut cluster = prepare(&flags);
    cluster.up();
    let old = OldVersion::write(&cluster);
    write_large_versions(&cluster, 200);
    cluster.wait_until_level();
    let folder = folder(&cluster, 3);
    let damaged = database(&folder);
    old.damage(&cluster, 3);
    assert_eq!(cluster.api(3).get(&old.path).code, 500);

    let switched = || database(&folder) != damaged;
    let mut copies = vec![damaged.clone()];
    // RocksDB writes LOG when the copy is opened to be verified.
    for (step, file) in [("copying", ""), ("verifying", "LOG"), ("switched", "never")] {
        let deadline = Instant::now() + Duration::from_secs(120);
        let new_copy = || {
            let mut paths = fs::read_dir(&folder).unwrap().map(|it| it.unwrap().path());
            paths.find(|path| {
                let name = path.file_name().unwrap().to_string_lossy();
                let is_copy = name.starts_with("received-") && path.extension().is_none();
                is_copy && !copies.contains(path) && path.join(file).exists()
            })
        };
        let copy = loop {
            let copy = new_copy();
            if copy.is_some() || switched() {
                break copy;
            }
            assert!(Instant::now() < deadline, "{step}: {}", status(&cluster, 3));
            std::thread::sleep(Duration::from_millis(1));
        };
        copies.extend(copy);
        kill_9(&cluster, 3);
        println!("killed while {step}; switched: {}", switched());
        assert!(
            switched() || find(&folder, &old.text[1_000..]).is_some(),
            "the old state is kept"
        );
        assert!(step != "copying" || !switched());
    }
    cluster.wait_until_serving(3);
    wait_until_cleaned_up(&cluster, 3);
    assert_eq!(status(&cluster, 3)["warnings"], json!([]));
    old.check_readable(&cluster, 3);

    // Again under load, and the donor is killed.
    old.damage(&cluster, 3);
    cluster.lead("server-1");
    let writes = Writes::start(&cluster, "meanwhile");
    assert_eq!(cluster.api(3).get(&old.path).code, 500);
    wait_for_warning(&cluster, 3, &["is rebuilding from"]);
    kill_9(&cluster, 2);
    wait::until("a readable past", 120, || {
        let answer = cluster.api(3).get(&old.path);
        (answer.code == 200).then_some(()).ok_or(answer)
    });
    cluster.wait_until_serving(2);
    writes.finish().check_present(&cluster);
    check_verifies(&cluster);
    cluster.stop();
}

#[test]
#[ignore = "long"]
fn full_the_check_keeps_to_its_rate_and_continues_after_kill_9() {
    const RATE: u64 = 32 << 10;
    let mut cluster = prepare(&["--servers=1", "--scrub-rate", "0", UNPACKED]);
    cluster.up();
    write_large_versions(&cluster, 100);
    cluster.stop();
    cluster.set("--scrub-rate", &RATE.to_string());
    let started = Instant::now();
    cluster.up();
    let checked = || status(&cluster, 1)["scrub"]["checkedBytes"].as_u64();
    let before = wait::until("progress", 90, || {
        checked().filter(|bytes| *bytes > 16 * RATE).ok_or(())
    });
    // A step ends with a whole record.
    let allowed = (started.elapsed().as_secs() + 1) * RATE + 100_000;
    assert!(before <= allowed, "{before} > {allowed}");
    kill_9(&cluster, 1);
    let after = wait::until("a status", 30, || checked().ok_or(()));
    assert!(after >= before / 2, "{after} bytes after {before}");
    wait::until("further progress", 60, || {
        checked().filter(|bytes| *bytes > before).ok_or(())
    });
    cluster.stop();
}
