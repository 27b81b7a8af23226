//! Benchmarks: the time and the memory from `reckon recover` to serving, and the time of an undo. `make bench-recovery` runs them, and
//! `RECKON_BENCH_OBJECTS` sets the size of the first.

use std::fs;
use std::ops::Range;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use http::Method;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, reckon};
use crate::harness::process::Process;

/// The objects of one namespace, which one request writes.
const BATCH: usize = 500;

#[test]
#[ignore = "benchmark"]
fn full_bench_recovery_of_a_cluster() {
    let objects =
        std::env::var("RECKON_BENCH_OBJECTS").map_or(100_000, |it| it.parse::<usize>().unwrap());
    let batches = objects.div_ceil(BATCH);
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers", "1"],
    });
    let mut moment = Value::Null;
    for batch in 0..batches {
        moment = write(&cluster, batch, 1..BATCH, "right");
    }
    for batch in 0..batches.div_ceil(10) {
        write(&cluster, batch, 1..BATCH, "wrong");
    }
    let url = format!("file://{}", cluster.path("backups").display());
    let passphrase = [("RECKON_BACKUP_PASSPHRASE", "correct horse")];
    cluster.environment(&passphrase);
    cluster.reckon_json(&["backup", "create", "--to", &url, "--include-ca"]);
    cluster.stop();

    let (data_dir, started) = (cluster.path("recovered"), Instant::now());
    let mut command = Command::new(reckon());
    command.args([
        "recover",
        "--backup",
        &url,
        "--at",
        &moment.to_string(),
        "--data-dir",
    ]);
    command
        .arg(&data_dir)
        .envs(passphrase)
        .stdout(Stdio::null());
    let (mut recover, mut peak) = (command.spawn().unwrap(), 0);
    while recover.try_wait().unwrap().is_none() {
        peak = peak_mib(recover.id()).unwrap_or(peak);
        std::thread::sleep(Duration::from_millis(5));
    }
    assert!(recover.wait().unwrap().success());
    let recovered = started.elapsed();
    let listen = format!("127.0.0.1:{}", cluster.port);
    let server = Process::start(
        &data_dir,
        &["--init", "--name", "server-1", "--listen", &listen],
    );
    cluster.wait_until_serving(1);
    let serving = started.elapsed();
    for batch in [0, batches - 1] {
        let path = format!("/api/v1/namespaces/n{batch}/configmaps/o1");
        assert_eq!(cluster.api(1).get(&path).body["data"]["version"], "right");
    }
    // The controllers look at every object once.
    std::thread::sleep(Duration::from_secs(10));
    println!(
        "{} objects: serving after {serving:.1?}; reckon recover took {recovered:.1?} and {peak} MiB at the peak, the server {} MiB",
        batches * BATCH,
        peak_mib(server.pid()).unwrap(),
    );
}

#[test]
#[ignore = "benchmark"]
fn full_bench_recovery_of_a_namespace_by_undo() {
    let cluster = Cluster::three_servers();
    for start in [0, 250, 500, 750] {
        write(&cluster, 0, start..start + 250, "right");
    }
    let deleted = cluster
        .api(1)
        .send(
            Method::DELETE,
            "/api/v1/namespaces/n0",
            "application/json",
            Vec::new(),
            30,
        )
        .unwrap();
    cluster.kubectl(&["wait", "--for=delete", "--timeout=120s", "namespace/n0"]);
    let started = Instant::now();
    let output = cluster.reckon(&[
        "undo",
        deleted.body["metadata"]["resourceVersion"]
            .as_str()
            .unwrap(),
    ]);
    let (elapsed, said) = (started.elapsed(), String::from_utf8(output.stdout).unwrap());
    assert!(output.status.success(), "{said}");
    let names = cluster.kubectl(&["get", "configmaps,secrets", "-n", "n0", "-o", "name"]);
    assert_eq!(names.matches("/o").count(), 1_000);
    println!("1000 objects: reckon undo took {elapsed:.2?} on three servers");
}

/// Writes a namespace with ConfigMaps and, one in ten, Secrets, of 1 KiB of data each. Returns the revision.
fn write(cluster: &Cluster, batch: usize, numbers: Range<usize>, version: &str) -> Value {
    let namespace = format!("n{batch}");
    let mut items =
        vec![json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})];
    for number in numbers {
        let (kind, field) = match number % 10 {
            0 => ("Secret", "stringData"),
            _ => ("ConfigMap", "data"),
        };
        let part = |part| {
            eventstore::Digest::of(&[format!("{batch} {number} {part}").as_bytes()]).to_string()
        };
        items.push(json!({
            "apiVersion": "v1", "kind": kind, "metadata": {"name": format!("o{number}"), "namespace": namespace},
            field: {"version": version, "text": (0..16).map(part).collect::<String>()},
        }));
    }
    let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
    let body = json!({"files": [{"name": "all.json", "text": list.to_string()}]});
    let path = "/reckon/v1/apply?fieldManager=benchmark";
    let answer = cluster
        .api(1)
        .send(
            Method::POST,
            path,
            "application/json",
            body.to_string().into(),
            60,
        )
        .unwrap();
    assert_eq!(answer.code, 200, "{answer:?}");
    answer.body["revision"].clone()
}

/// None once the process has ended.
fn peak_mib(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(line.trim().trim_end_matches(" kB").parse::<u64>().ok()? / 1024)
}
