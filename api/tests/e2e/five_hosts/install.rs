//! Carries out the numbered steps of docs/start/install.md on five hosts. Only addresses, tokens and directories are substituted.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::symlink;
use std::path::Path;

use crate::harness::cluster::{reckon, run, said_by};
use crate::harness::hosts::{Host, Hosts};
use crate::harness::wait;

const PAGE: &str = include_str!("../../../../docs/start/install.md");
pub const SERVERS: [&str; 3] = ["server-1", "server-2", "server-3"];
pub const AGENTS: [&str; 2] = ["agent-1", "agent-2"];
/// Stands for the page's 10.0.0.10.
pub const VIRTUAL_IP: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 10);
/// The name under which each host runs its one process.
pub const PROCESS: &str = "reckon";

/// Returns once all servers vote and both nodes are ready. The agents import the archives in `images`.
pub fn follow_the_page(hosts: &Hosts, images: &Path) {
    let steps = steps();
    let places: Vec<&str> = steps.iter().map(|(place, _)| *place).collect();
    assert_eq!(places, [&SERVERS[..], &AGENTS, &["any server"]].concat());

    for (place, command) in &steps[..5] {
        let host = hosts.host(place);
        if AGENTS.contains(place) {
            fs::create_dir(host.path("data")).unwrap();
            symlink(images, host.path("data/images")).unwrap();
        }
        host.start(PROCESS, &command_line(hosts, host, command));
    }
    wait::until("the check of the last step to pass", 120, || {
        check(hosts.host("server-3"), steps[5].1)
    });
}

/// The content of a file in a server's data directory, once it exists.
pub fn data_file(host: &Host, name: &str) -> String {
    wait::until(&format!("{name} on {}", host.name), 60, || {
        let output = run(
            host.command("cat").arg(host.path(&format!("data/{name}"))),
            "",
        );
        if output.stdout.is_empty() {
            return Err(said_by(&output));
        }
        Ok(String::from_utf8(output.stdout).unwrap())
    })
}

/// Each "On PLACE:" of the numbered sections, with the shell block that follows it.
fn steps() -> Vec<(&'static str, &'static str)> {
    let numbered = |section: &&str| section.starts_with(|first: char| first.is_ascii_digit());
    let sections = PAGE.split("\n## ").filter(numbered);
    let steps = sections.flat_map(|section| section.split("\nOn ").skip(1));
    steps
        .map(|step| {
            let (place, rest) = step.split_once(":\n\n```sh\n").unwrap();
            (place.trim_matches('`'), rest.split("```").next().unwrap())
        })
        .collect()
}

fn command_line(hosts: &Hosts, host: &Host, command: &str) -> Vec<String> {
    let first = hosts.host("server-1");
    let words = command.split_whitespace().map(|word| match word {
        "reckon" => reckon().to_string(),
        "\"$SERVER_TOKEN\"" => data_file(first, "server-token").trim().to_string(),
        "\"$AGENT_TOKEN\"" => data_file(first, "agent-token").trim().to_string(),
        _ => word.replace("10.0.0.10", &VIRTUAL_IP.to_string()),
    });
    let directory = ["--data-dir".to_string(), host.path("data")];
    words.chain(directory).collect()
}

fn check(host: &Host, script: &str) -> Result<(), String> {
    let kubectl = crate::harness::kubectl::program();
    let script = format!(
        "reckon() {{ '{}' \"$@\"; }}; kubectl() {{ HOME='{}' command '{kubectl}' \"$@\"; }}\n{}",
        reckon(),
        host.path(""),
        script.replace("/var/lib/reckon", &host.path("data")),
    );
    let output = run(host.command("bash").args(["-ec", &script]), "");
    let printed = String::from_utf8_lossy(&output.stdout);
    let second_column = |name: &str| {
        let row = printed.lines().find(|row| row.starts_with(name));
        row.and_then(|row| row.split_whitespace().nth(1))
    };
    let mut roles = SERVERS.map(second_column);
    roles.sort();
    let complete = output.status.success()
        && roles == ["follower", "follower", "leader"].map(Some)
        && AGENTS.map(second_column) == [Some("Ready"); 2];
    complete.then_some(()).ok_or_else(|| said_by(&output))
}
