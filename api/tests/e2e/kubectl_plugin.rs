//! `kubectl-reckon`, run by kubectl as its plugin, against a cluster.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use serde_json::Value;

use crate::harness::answers::without_search_time;
use crate::harness::cluster::{Cluster, Options, reckon, run, said_by};

/// What RECKON_CLIENT names (the release build, in `make verify`), or else the one beside the program under test.
fn client() -> PathBuf {
    let beside = || Path::new(reckon()).with_file_name("kubectl-reckon");
    let path = std::env::var_os("RECKON_CLIENT").map_or_else(beside, PathBuf::from);
    assert!(
        path.is_file(),
        "{} is missing; run 'make build'",
        path.display()
    );
    path
}

/// kubectl, with `folder` first on its PATH.
fn plugin(cluster: &Cluster, folder: &Path, line: &str) -> Command {
    let mut kubectl = cluster.kubectl_command(&["reckon"]);
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").unwrap());
    kubectl.args(line.split(' ')).env("PATH", path);
    kubectl
}

fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{}", said_by(&output));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
#[ignore = "system"]
fn investigates_and_repairs_through_kubectl() {
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &[],
    });
    let folder = client().parent().unwrap().to_owned();
    let attempt = |line: &str| run(&mut plugin(&cluster, &folder, line), "");
    let ask = |line: &str| stdout(attempt(line));
    let kubectl = |line: &str| cluster.kubectl(&Vec::from_iter(line.split(' ')));
    let colour = || kubectl("get configmap paint -n shop -o jsonpath={.data.colour}");
    let revision = "-o jsonpath={.metadata.resourceVersion}";
    kubectl("create namespace shop");
    let red = kubectl(&format!(
        "create configmap paint -n shop --from-literal=colour=red {revision}"
    ));
    let blue = kubectl(&format!(
        r#"patch configmap paint -n shop -p {{"data":{{"colour":"blue"}}}} {revision}"#
    ));
    cluster.wait_until_level();

    for (line, expected) in [
        ("history configmap/paint -n shop -o json".to_owned(), "blue"),
        (
            format!("-n shop diff configmap/paint --since {red} --until {blue}"),
            "blue",
        ),
        (
            format!("get configmap paint -n shop --at {red} -o yaml"),
            "colour: red",
        ),
        ("export configmaps/paint -n shop".to_owned(), "blue"),
    ] {
        let full = stdout(cluster.reckon(&Vec::from_iter(line.split(' '))));
        assert!(full.contains(expected), "{line}: {full}");
        assert_eq!(
            without_search_time(&ask(&line)),
            without_search_time(&full),
            "{line}"
        );
    }
    for (line, expected) in [
        ("why configmap/paint -n shop", "paint"),
        ("status", "leader"),
        ("upgrade status", env!("CARGO_PKG_VERSION")),
        ("secrets status", "Secrets are encrypted"),
        ("replay -o json", "\"different\":0"),
        ("version --client", crate::version::commit()),
    ] {
        let text = ask(line);
        assert!(text.contains(expected), "{line}: {text}");
    }

    ask(&format!("undo {blue}"));
    assert_eq!(colour(), "red");
    kubectl("delete configmap paint -n shop");
    ask(&format!("restore -n shop --at {blue}"));
    assert_eq!(colour(), "blue");

    let checkpoint = cluster.path("checkpoint.json");
    std::fs::write(&checkpoint, ask("checkpoint -o json")).unwrap();
    cluster.wait_until_level();
    let verify = format!("verify --checkpoint {}", checkpoint.display());
    assert_eq!(ask(&verify).matches("are unchanged since").count(), 3);
    let mut forged: Value = serde_json::from_slice(&std::fs::read(&checkpoint).unwrap()).unwrap();
    forged["revision"] = 1.into();
    std::fs::write(&checkpoint, forged.to_string()).unwrap();

    for (line, expected) in [
        (verify.as_str(), "its signature does not match"),
        ("--as mallory history configmap/paint -n shop", "mallory"),
        ("status --context absent", "absent"),
        (
            "restore --backup file:///backup -n shop",
            "needs the full program",
        ),
    ] {
        let output = attempt(line);
        let said = said_by(&output);
        assert!(
            output.status.code() == Some(1) && said.contains(expected),
            "{line}: {said}"
        );
    }
    serves_the_console(plugin(&cluster, &folder, "console --no-browser --port 0"));
}

fn serves_the_console(mut command: Command) {
    let mut console = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    let mut lines = BufReader::new(console.stdout.take().unwrap());
    lines.read_line(&mut line).unwrap();
    let address = line.split('/').nth(2).unwrap_or_default();
    let page = run(
        Command::new("curl").args(["-fsS", &format!("http://{address}/console/")]),
        "",
    );
    console.kill().unwrap();
    console.wait().unwrap();
    assert!(stdout(page).contains("console.js"), "{line}");
}

#[test]
#[ignore = "long"]
fn full_tarball_has_a_plugin_that_kubectl_runs() {
    let (cluster, folder) = (Cluster::three_servers(), tempfile::tempdir().unwrap());
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../packaging/build-client"
    );
    let tarball = stdout(run(
        Command::new(script).arg(client()).arg(folder.path()),
        "",
    ));
    let mut tar = Command::new("tar");
    stdout(run(
        tar.args(["-xzf", tarball.trim(), "-C"]).arg(folder.path()),
        "",
    ));
    assert!(folder.path().join("LICENSE").is_file());
    let version = stdout(run(&mut plugin(&cluster, folder.path(), "version"), ""));
    assert!(
        version.contains(concat!("server ", env!("CARGO_PKG_VERSION"))),
        "{version}"
    );
}
