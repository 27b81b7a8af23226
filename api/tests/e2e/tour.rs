//! The commands of docs/start/tutorial.md and of the README's outage, with the output that those pages show, and `reckon demo-image`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Output};

use crate::harness::cluster::{Cluster, Options, reckon, run, said_by};
use crate::harness::{image, wait};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

#[test]
#[ignore = "system"]
fn the_tutorial_and_the_readme_can_be_pasted() {
    let cluster = Cluster::start(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[],
    });
    let clone = tempfile::tempdir().unwrap();
    prepare_clone(&cluster, clone.path());
    let images = cluster.path("images").display().to_string();
    let demo = cluster.reckon(&["demo-image", "web:7", "--to", &images]);
    assert!(demo.status.success(), "{}", said_by(&demo));

    follow_the_tutorial(&cluster, clone.path());
    follow_the_outage(&cluster, clone.path());

    cluster.kubectl(&["run", "web", "--image=reckon.local/web:7"]);
    let version = wait::until("the demo image to answer", 60, || {
        image::version_at(&cluster.kubectl(&[
            "get",
            "pod",
            "web",
            "-o",
            "jsonpath={.status.podIP}",
        ]))
    });
    assert_eq!(version, "7");
}

fn follow_the_tutorial(cluster: &Cluster, clone: &Path) {
    let page = page("docs/start/tutorial.md");
    // The first section is `make up`, for which the test's cluster stands in.
    let steps = page.splitn(3, "\n## ").nth(2).unwrap();
    let output = shell(clone, &blocks(steps, "sh").concat());
    let said = said_by(&output);
    assert_eq!(shows(&output, &blocks(steps, "text").concat()), Ok(()));

    let printed = String::from_utf8_lossy(&output.stdout);
    let has = |text: &str| assert!(printed.contains(text), "'{text}' is not in:\n{said}");
    has("Logbook version 1, served by logbook-");
    // The first entry is printed by the write, by redis-cli, and by the write after the rollout and the leader's death.
    assert_eq!(printed.matches("Z Left port at dawn").count(), 3, "{said}");
    has("Z Lost the captain, holding course");
    // The past has three pods of version 1, the history has the change of image, and the chain of causes ends at the user.
    let past = |row: &str| row.contains(" 3/3 ") && row.contains("reckon.local/logbook:1");
    assert!(printed.lines().any(past), "{said}");
    has("reckon.local/logbook:1 → reckon.local/logbook:2");
    let caused_by_user = |line: &str| line.starts_with("because ") && line.ends_with("by kubectl");
    assert!(printed.lines().any(caused_by_user), "{said}");
    assert_eq!(ready_pods(cluster, "logbook"), "3 reckon.local/logbook:1");
    assert!(
        printed.matches("all digests verified").count() >= 2,
        "one server may still be starting, not two:\n{said}"
    );
}

/// The README's revision is that of another run, so `reckon undo` gets the one that `reckon why` prints here.
fn follow_the_outage(cluster: &Cluster, clone: &Path) {
    let page = page("README.md");
    let session = format!("\n{}", blocks(&page, "console")[0]);
    let run_line = |line: &str| {
        let exports =
            "export KUBECONFIG=$PWD/reckon-data/admin.kubeconfig PATH=$PWD/target/debug:$PATH";
        shell(clone, &format!("{exports}\n{line}"))
    };
    let (mut suggested, mut undone) = (String::new(), false);
    for step in session.split("\n$ ").skip(1) {
        let (command, shown) = step.split_once('\n').unwrap_or((step, ""));
        if command.starts_with("reckon why ") {
            let output = wait::until("the README's diagnosis", 120, || {
                let output = run_line(command);
                shows(&output, shown).map(|()| output)
            });
            let printed = String::from_utf8(output.stdout).unwrap();
            let undo = printed.lines().find_map(|line| line.strip_prefix("Undo:"));
            suggested = undo.unwrap().to_owned();
        } else if command.starts_with("reckon undo ") {
            assert_eq!(stable_words(command), stable_words(&suggested));
            assert_eq!(shows(&run_line(&suggested), shown), Ok(()));
            undone = true;
        } else {
            assert_eq!(shows(&run_line(command), shown), Ok(()));
        }
    }
    assert!(undone, "the README has no 'reckon undo'");
    assert_eq!(ready_pods(cluster, "redis"), "1 reckon.local/redis:1");
}

/// The clone's folder, as `make up` leaves it.
fn prepare_clone(cluster: &Cluster, clone: &Path) {
    symlink(cluster.path(""), clone.join("reckon-data")).unwrap();
    symlink(format!("{REPOSITORY}/examples"), clone.join("examples")).unwrap();
    let programs = clone.join("target/debug");
    fs::create_dir_all(&programs).unwrap();
    symlink(reckon(), programs.join("reckon")).unwrap();
    let kubectl = std::env::var("RECKON_KUBECTL").unwrap_or_default();
    if kubectl.contains('/') {
        symlink(kubectl, programs.join("kubectl")).unwrap();
    }
}

fn page(path: &str) -> String {
    fs::read_to_string(format!("{REPOSITORY}/{path}")).unwrap()
}

/// The contents of the fenced blocks of one language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let fenced = page.split("```").skip(1).step_by(2);
    let contents = fenced.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    contents.collect()
}

/// Runs a script in the clone. It must succeed.
fn shell(clone: &Path, script: &str) -> Output {
    let mut bash = Command::new("bash");
    bash.args(["-xeuo", "pipefail", "-c", script])
        .current_dir(clone)
        .env("HOME", clone)
        .env_remove("KUBECONFIG");
    let output = run(&mut bash, "");
    println!("{}", said_by(&output));
    assert!(output.status.success(), "{}", said_by(&output));
    output
}

/// Fails with the first line that a page shows and the commands did not print.
fn shows(output: &Output, shown: &str) -> Result<(), String> {
    let streams = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    let lines = streams.iter().flat_map(|stream| stream.lines());
    let printed = Vec::from_iter(lines.map(stable_words));
    let mut expected = shown.lines().filter(|line| !matches!(*line, "" | "…"));
    match expected.find(|line| !printed.contains(&stable_words(line))) {
        Some(line) => Err(format!("not printed: {line}")),
        None => Ok(()),
    }
}

/// The words without a digit, because revisions, times, digests and pods' names differ between runs.
fn stable_words(line: &str) -> Vec<&str> {
    let words = line.split_whitespace();
    Vec::from_iter(words.filter(|word| !word.contains(|it: char| it.is_ascii_digit())))
}

/// The number of a Deployment's ready pods, and its image.
fn ready_pods(cluster: &Cluster, deployment: &str) -> String {
    let format = "jsonpath={.status.readyReplicas} {.spec.template.spec.containers[0].image}";
    cluster.kubectl(&["get", "deployment", deployment, "-o", format])
}
