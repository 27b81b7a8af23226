//! `kubectl exec`, `cp` and `port-forward` to one pod of the front end, through the server that the kubeconfig names.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

use super::traffic::{DATA, READ, get};
use crate::harness::cluster::{run, said_by};
use crate::harness::hosts::Hosts;

pub fn exec(hosts: &Hosts, pod: &str) {
    let arguments = ["exec", "-i", pod, "--", "sh", "-c", "hostname; cat; exit 7"];
    let output = run(&mut hosts.kubectl_command(&arguments), "input");
    assert_eq!(
        (output.status.code(), output.stdout.as_slice()),
        (Some(7), format!("{pod}\ninput").as_bytes()),
        "{}",
        said_by(&output)
    );
}

pub fn copy(hosts: &Hosts, pod: &str) {
    let content: Vec<u8> = (0..250_000_u32).flat_map(u32::to_le_bytes).collect();
    let [sent, received] = ["sent", "received"].map(|name| hosts.path(name).display().to_string());
    fs::write(&sent, &content).unwrap();
    let remote = format!("{pod}:/tmp/copy");
    hosts.kubectl(&["cp", &sent, &remote]);
    hosts.kubectl(&["cp", &remote, &received]);
    assert!(fs::read(&received).unwrap() == content, "the copy differs");
    fs::remove_file(received).unwrap();
}

pub fn port_forward(hosts: &Hosts, pod: &str) {
    let mut kubectl = hosts.kubectl_command(&["port-forward", "--address=127.0.0.1", pod, ":80"]);
    let mut kubectl = KillOnDrop(kubectl.stdout(Stdio::piped()).spawn().unwrap());
    // It stays open, because kubectl prints a line for each connection.
    let mut printed = BufReader::new(kubectl.0.stdout.take().unwrap());
    let mut line = String::new();
    printed.read_line(&mut line).unwrap();
    let address = line.strip_prefix("Forwarding from ");
    let address = address.and_then(|rest| rest.split(' ').next()?.parse().ok());
    let address = address.unwrap_or_else(|| panic!("kubectl port-forward printed {line:?}"));
    assert_eq!(get(address, READ, DATA).as_deref(), Ok(pod));
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
