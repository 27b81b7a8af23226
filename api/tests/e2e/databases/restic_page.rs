//! Runs the manifests and commands of docs/operate/volume-data.md: PostgreSQL is copied on a schedule, loses its node, and returns on another.
//!
//! Only the address of S3 is substituted. The test shortens the schedule while it waits for a run.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use nix::sys::signal::Signal;

use super::*;
use crate::harness::cluster::free_ports;
use crate::harness::kubectl::program;
use crate::harness::process::Process;

const PAGE: &str = include_str!("../../../../docs/operate/volume-data.md");
const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples");
const PAGE_S3: &str = "https://s3.example.com";
/// The address that `.ci/isolated` gives the test's namespace. Pods on both nodes reach it.
const HOST: &str = "192.0.2.1";
const ROWS: &str = "select count(*), md5(string_agg(entry, '' order by id)) from log";
const ONE_VOLUME: &str = "Built-in volumes whose data is in no backup of Reckon's: 1.";

struct Site {
    cluster: Cluster,
    s3_url: String,
    _s3: Process,
}

impl Site {
    /// Two nodes, S3 with an empty bucket, and the example's database on `agent-1`.
    fn start(moto: &str) -> Self {
        let mut cluster = Cluster::prepare(Options {
            agents: 2,
            simulated_nodes: 0,
            flags: &["--servers", "1", "--no-restart"],
        });
        for example in ["postgres", "restic"] {
            let mut build = Command::new(format!("{EXAMPLES}/{example}/build-image"));
            let built = run(build.arg(cluster.path("images")), "");
            assert!(built.status.success(), "{}", said_by(&built));
        }
        cluster.up();

        let port = free_ports();
        let mut command = Command::new(moto);
        command.args(["-H", HOST, "-p", &port.to_string()]);
        let s3 = Process::spawn(command, cluster.path("s3.log"));
        let answer = wait::until("S3 to answer", 60, || create_bucket(port));
        assert!(answer.contains(" 200 "), "{answer}");

        let site = Self {
            cluster,
            s3_url: format!("http://{HOST}:{port}"),
            _s3: s3,
        };
        site.shell(&format!(
            "kubectl cordon agent-2
             kubectl apply -f '{EXAMPLES}/postgres/postgres.yaml'
             kubectl rollout status statefulset/postgres --timeout=3m
             kubectl uncordon agent-2"
        ));
        site
    }

    fn shell(&self, script: &str) {
        let home = self.cluster.path("");
        let mut command = Command::new("bash");
        command
            .arg("-ec")
            .arg(format!("kubectl() {{ command \"$0\" \"$@\"; }}\n{script}"))
            .arg(program())
            .current_dir(&home)
            .env("HOME", &home)
            .env("KUBECONFIG", self.cluster.kubeconfig())
            .env("RESTIC_PASSWORD", "swordfish")
            .env("AWS_ACCESS_KEY_ID", "test")
            .env("AWS_SECRET_ACCESS_KEY", "test");
        let output = run(&mut command, "");
        assert!(output.status.success(), "{script}\n{}", said_by(&output));
    }

    /// Runs a block of commands, or saves a manifest under the name in its first line.
    fn follow(&self, block: &str) {
        match block.split_once('\n').unwrap() {
            ("sh", script) => self.shell(&script.replace(PAGE_S3, &self.s3_url)),
            ("yaml", manifest) => {
                let name = manifest.lines().next().unwrap().strip_prefix("# ").unwrap();
                fs::write(self.cluster.path(name), manifest).unwrap();
            }
            (language, _) => panic!("a block of {language} is not run"),
        }
    }

    fn sql(&self, statement: &str) -> String {
        let psql = ["exec", "postgres-0", "--", "psql", "-At", "-c", statement];
        self.cluster.kubectl(&psql)
    }

    fn insert_1000_rows(&self) {
        self.sql("insert into log (entry) select random()::text from generate_series(1, 1000)");
    }

    fn database_node(&self) -> String {
        let node = "-o=jsonpath={.spec.nodeName}";
        self.cluster.kubectl(&["get", "pod", "postgres-0", node])
    }

    /// Waits until a Job that the schedule starts from now on has succeeded.
    fn await_scheduled_copy(&self) {
        let jobs = |filter: &str| {
            let names = format!("-o=jsonpath={{.items[{filter}].metadata.name}}");
            let names = self.cluster.kubectl(&["get", "jobs", &names]);
            Vec::from_iter(names.split_whitespace().map(str::to_owned))
        };
        let earlier = jobs("*");
        self.shell(
            r#"kubectl patch cronjob postgres-backup -p '{"spec": {"schedule": "* * * * *"}}'"#,
        );

        wait::until("a scheduled copy", 240, || {
            let succeeded = jobs("?(@.status.succeeded==1)");
            let has_new = succeeded.iter().any(|it| !earlier.contains(it));
            has_new.then_some(()).ok_or(succeeded)
        });

        self.shell("kubectl apply -f backup.yaml");
        wait::until("no copy to run", 120, || {
            let active = jobs("?(@.status.active==1)");
            active.is_empty().then_some(()).ok_or(active)
        });
    }

    /// Ends `agent-1` with its containers, and erases its volumes.
    fn lose_first_node(&self) {
        let cluster = &self.cluster;
        cluster.signal(cluster.pid("agent-1").unwrap(), Signal::SIGUSR1);
        wait::until("the agent to end", 100, || {
            cluster.pid("agent-1").map_or(Ok(()), Err)
        });
        fs::remove_dir_all(cluster.path("agent-1/volumes")).unwrap();

        self.shell("kubectl wait node/agent-1 --for=condition=Ready=Unknown --timeout=2m");
    }

    /// Repeats one of Reckon's commands until it prints this text, and returns its output.
    fn prints(&self, arguments: &[&str], text: &str) -> String {
        wait::until(&format!("{arguments:?} to print {text:?}"), 90, || {
            let output = said_by(&self.cluster.reckon(arguments));
            if output.contains(text) {
                Ok(output)
            } else {
                Err(output)
            }
        })
    }

    fn check_recover_counts_the_volume(&self) {
        let backup = format!("file://{}", self.cluster.path("backup").display());
        self.cluster
            .reckon_json(&["backup", "create", "--to", &backup]);

        let recover = [
            "recover",
            "--backup",
            &backup,
            "--dry-run",
            "--without-secrets",
        ];
        assert_eq!(
            self.cluster.reckon_json(&recover)["volumesWithoutBackup"],
            1
        );
        self.prints(&recover, ONE_VOLUME);
    }
}

fn create_bucket(port: u16) -> std::io::Result<String> {
    let mut connection = TcpStream::connect((HOST, port))?;
    let request = "PUT /backups HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    connection.write_all(request.as_bytes())?;

    let mut answer = String::new();
    connection.read_to_string(&mut answer)?;
    Ok(answer)
}

/// The code blocks of a section, each with its language in the first line.
fn blocks(heading: &str) -> Vec<&'static str> {
    let section = PAGE.split("\n## ").find(|it| it.starts_with(heading));
    section.unwrap().split("```").skip(1).step_by(2).collect()
}

#[test]
#[ignore = "long"]
fn full_a_database_is_copied_on_a_schedule_and_restored_on_another_node() {
    let [Some(_), Some(_), Some(moto)] = ["postgres", "restic", "moto"].map(prerequisites::program)
    else {
        return;
    };
    let mut site = Site::start(&moto);
    assert_eq!(site.database_node(), "agent-1");
    site.sql("create table log (id serial, entry text)");
    site.insert_1000_rows();

    for block in blocks("Copy it on a schedule") {
        site.follow(block);
    }
    site.insert_1000_rows();
    site.await_scheduled_copy();
    let rows = site.sql(ROWS);
    assert!(rows.starts_with("2000|"), "{rows}");
    site.prints(&["status"], ONE_VOLUME);
    site.check_recover_counts_the_volume();

    site.lose_first_node();
    let restore = blocks("Restore it on another node");
    site.follow(restore[0]);
    let missing = "Missing: the data of persistentvolumeclaims/default/data-postgres-0, which was only on the node agent-1";
    for object in ["statefulset/postgres", "pvc/data-postgres-0"] {
        let answer = site.prints(&["why", object], missing);
        assert!(answer.contains("Health:  failed"), "{answer}");
        assert!(!answer.contains("reckon undo"), "{answer}");
    }

    for block in &restore[1..] {
        site.follow(block);
    }
    assert_eq!(site.database_node(), "agent-2");
    assert_eq!(site.sql(ROWS), rows);
    site.prints(&["why", "pvc/data-postgres-0"], "Health:  as asked");

    // The restored database survives a restart, and is copied again.
    site.shell("kubectl delete pod postgres-0");
    wait::until("the database to answer again", 120, || {
        let psql = ["exec", "postgres-0", "--", "psql", "-At", "-c", ROWS];
        let output = site.cluster.kubectl_with(&psql, "");
        let has_rows = output.stdout == rows.as_bytes();
        has_rows.then_some(()).ok_or(output)
    });
    site.await_scheduled_copy();
    site.cluster.stop();
}
