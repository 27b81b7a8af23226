//! An archive in an object store, which the leader keeps while servers die and the store hangs.

use std::fs;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::harness::cluster::{Cluster, Options, free_ports, reckon, said_by};
use crate::harness::wait;
use crate::harness::writes::Writes;

/// A real S3 server in a process of its own.
struct S3 {
    port: u16,
    server: Child,
    _folder: TempDir,
}

impl S3 {
    /// `None` if the user has waived it.
    fn start() -> Option<Self> {
        let moto = prerequisites::program("moto")?;
        let folder = tempfile::tempdir().unwrap();
        let port = free_ports();
        let server = Command::new(moto)
            .args(["-H", "127.0.0.1", "-p", &port.to_string()])
            .current_dir(folder.path())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let s3 = Self {
            port,
            server,
            _folder: folder,
        };
        wait::until("the S3 server to take a bucket", 30, || s3.put("/backups"));
        Some(s3)
    }

    fn put(&self, path: &str) -> Result<(), String> {
        use std::io::{Read, Write};
        let mut connection = std::net::TcpStream::connect(("127.0.0.1", self.port))
            .map_err(|error| error.to_string())?;
        let request = format!(
            "PUT {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
        );
        let sent = connection.write_all(request.as_bytes());
        sent.map_err(|error| error.to_string())?;
        let mut answer = String::new();
        let read = connection.read_to_string(&mut answer);
        read.map_err(|error| error.to_string())?;
        if answer.contains(" 200 ") {
            Ok(())
        } else {
            Err(answer)
        }
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        drop(self.server.kill());
        drop(self.server.wait());
    }
}

/// Beside what the servers archive: whole at first, then what is new.
fn made_by_hand(cluster: &Cluster, last: u64) {
    let url = "s3://backups/by-hand";
    let create = || cluster.reckon_json(&["backup", "create", "--to", url]);
    let first = create();
    assert!(
        first["files"].as_u64() > Some(0) && first["revision"].as_u64() >= Some(last),
        "{first}"
    );
    cluster.kubectl(&["create", "configmap", "since"]);
    let second = create();
    assert!(
        second["files"].as_u64() > Some(0) && second["bytes"].as_u64() < first["bytes"].as_u64(),
        "only what is new: {first} then {second}"
    );
    let verified = cluster.reckon_json(&["backup", "verify", "--backup", url]);
    assert_eq!(
        (&verified["last"], &verified["digest"]),
        (&second["revision"], &second["digest"])
    );
}

#[test]
#[ignore = "system"]
fn an_archive_in_s3_follows_and_outlives_the_leader() {
    let Some(s3) = S3::start() else { return };
    let url = "s3://backups/reckon";
    let mut cluster = Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers", "3", "--archive", url],
    });
    cluster.environment(&[
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "test"),
        ("AWS_REGION", "us-east-1"),
        ("AWS_ENDPOINT", &format!("http://127.0.0.1:{}", s3.port)),
        ("AWS_ALLOW_HTTP", "true"),
    ]);
    cluster.up();
    let writes = Writes::start(&cluster, "archived");
    let archived = |cluster: &Cluster, revision: u64| {
        wait::until("the archive to reach that", 60, || {
            let status = cluster.status();
            let members = status["members"].as_array().cloned().unwrap_or_default();
            let reached = members
                .iter()
                .filter_map(|member| member["archive"]["revision"].as_u64());
            match reached.max() {
                Some(reached) if reached >= revision => Ok(reached),
                _ => Err(status),
            }
        })
    };
    let some = archived(&cluster, 50);
    let leader = cluster.leader();
    cluster.kill_9(&[&leader]);
    archived(&cluster, some + 200);
    let acknowledged = writes.finish();
    let status = cluster.wait_until_level();
    let last = status["members"][0]["revision"].as_u64().unwrap();
    archived(&cluster, last);
    let verified = cluster.reckon_json(&["backup", "verify", "--backup", url]);
    assert!(verified["last"].as_u64() >= Some(last), "{verified}");
    let listed = said_by(&cluster.reckon(&["backup", "list", "--backup", url]));
    assert!(listed.contains("CLUSTER"), "{listed}");
    made_by_hand(&cluster, last);

    // An S3 that does not answer is said, and stops nobody.
    let pid = Pid::from_raw(s3.server.id() as i32);
    kill(pid, Signal::SIGSTOP).unwrap();
    cluster.kubectl(&["create", "configmap", "while-it-hangs"]);
    // Who leads archives; the others say 0.
    let lag_s = || {
        let lags = (1..=3).map(|server| cluster.api(server).metric("reckon_archive_lag_seconds"));
        lags.fold(0.0, f64::max)
    };
    wait::until("the lag to be told", 25, || match lag_s() {
        lag_s if lag_s >= 8.0 => Ok(()),
        lag_s => Err(lag_s),
    });
    cluster.kubectl(&["create", "configmap", "while-it-still-hangs"]);
    kill(pid, Signal::SIGCONT).unwrap();
    let last = cluster.wait_until_level()["members"][0]["revision"].as_u64();
    archived(&cluster, last.unwrap());
    wait::until("the lag to be gone", 60, || match lag_s() {
        lag_s if lag_s < 8.0 => Ok(()),
        lag_s => Err(lag_s),
    });

    cluster.stop();
    let directory = cluster.path("server-1").to_string_lossy().into_owned();
    fs::remove_dir_all(cluster.path("")).unwrap();
    let output = cluster.reckon(&[
        "recover",
        "--without-nodes",
        "--backup",
        url,
        "--data-dir",
        &directory,
        "--revision-gap",
        "5000",
    ]);
    let said = said_by(&output);
    assert!(output.status.success(), "{said}");
    assert!(
        said.contains("The next 5000 revisions are skipped"),
        "{said}"
    );
    cluster.set("--servers", "1");
    cluster.up();
    let maps = cluster.kubectl(&["get", "configmaps", "-o", "name"]);
    let lost: Vec<_> = acknowledged
        .names
        .iter()
        .filter(|name| !maps.contains(&format!("configmap/{name}\n")))
        .collect();
    assert!(lost.is_empty(), "{lost:?} of {}", acknowledged.names.len());
    cluster.stop();
}

/// They are looked for where a cloud's machine has them, and here nobody listens.
#[test]
#[ignore = "system"]
fn a_store_without_conditional_writes_takes_backups() {
    let Some(s3) = S3::start() else { return };
    let mut cluster = Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &[],
    });
    cluster.environment(&[
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "test"),
        ("AWS_REGION", "us-east-1"),
        ("AWS_ENDPOINT", &format!("http://127.0.0.1:{}", s3.port)),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_CONDITIONAL_PUT", "disabled"),
    ]);
    cluster.up();
    made_by_hand(&cluster, 1);
}

#[test]
fn without_credentials_it_says_what_to_set() {
    let output = Command::new(reckon())
        .args(["backup", "list", "--backup", "s3://backups/reckon"])
        .env_clear()
        .env(
            "AWS_METADATA_ENDPOINT",
            format!("http://127.0.0.1:{}", free_ports()),
        )
        .output()
        .unwrap();
    let said = said_by(&output);
    assert!(
        !output.status.success()
            && said.contains("No credentials were found: set AWS_ACCESS_KEY_ID"),
        "{said}"
    );
}
