//! A real informer behind a TCP load balancer, while its server is stale and while no server has a majority.

use std::net::Ipv4Addr;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Runtime;

use crate::harness::cluster::{Cluster, run, said_by};
use crate::harness::process::Process;
use crate::harness::wait;

/// The address that the balancer dials from, which the firewall lets through.
const BALANCER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);
const MAP: &str = "/api/v1/namespaces/default/configmaps/progress";

/// Gives each connection to the next server, from the first. It has no health check, and closes nothing.
struct Balancer {
    _runtime: Runtime,
    url: String,
}

impl Balancer {
    fn start(first_port: u16) -> Self {
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());

        runtime.spawn(async move {
            for port in (first_port..first_port + 3).cycle() {
                let (mut client, _) = listener.accept().await.unwrap();
                let socket = TcpSocket::new_v4().unwrap();
                socket.bind((BALANCER, 0).into()).unwrap();
                let server = socket.connect((Ipv4Addr::LOCALHOST, port).into());
                let mut server = server.await.unwrap();
                tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
            }
        });
        Self {
            _runtime: runtime,
            url,
        }
    }
}

fn nft(script: &str) {
    let output = run(Command::new("nft").args(["-f", "-"]), script);
    assert!(output.status.success(), "{}", said_by(&output));
}

/// Only the balancer reaches these ports from now on.
fn block(ports: &str) {
    nft(&format!(
        "table ip stale {{ chain input {{ type filter hook input priority 0; ip saddr != {BALANCER} tcp dport {ports} drop; }}; }}"
    ));
}

fn set_step(cluster: &Cluster, step: &str) {
    let patch = json!({"data": {"step": step}}).to_string().into_bytes();
    wait::until("a write", 60, || {
        let (method, kind) = (http::Method::PATCH, "application/merge-patch+json");
        let answer = cluster.api(2).send(method, MAP, kind, patch.clone(), 10);
        match answer {
            Ok(answer) if answer.code == 200 => Ok(()),
            other => Err(other),
        }
    });
}

/// `kubectl wait` runs client-go's informer. Returns once that watches.
fn start_informer(cluster: &Cluster, balancer: &Balancer, step: &str) -> Process {
    let command = cluster.kubectl_command(&[
        "wait",
        "configmap/progress",
        &format!("--for=jsonpath={{.data.step}}={step}"),
        &format!("--server={}", balancer.url),
        "--timeout=5m",
        "-v=6",
    ]);
    let informer = Process::spawn(command, cluster.path(&format!("{step}.log")));
    informer.wait_for_line(&["watch=true", "200 OK"]);
    // client-go lists again after a watch that ends within a second.
    std::thread::sleep(Duration::from_secs(1));
    informer
}

/// Waits for the informer to see its step, and returns how often it listed after its first watch.
fn later_lists(informer: Process) -> usize {
    let (has_seen, log) = informer.end(90);
    assert!(has_seen, "{log}");

    let requests = log.lines().filter(|line| line.contains("/configmaps?"));
    let later = requests.skip_while(|line| !line.contains("watch=true"));
    let is_list =
        |line: &&str| !line.contains("watch=true") || line.contains("sendInitialEvents=true");
    later.skip(1).filter(is_list).count()
}

#[test]
#[ignore = "long"]
fn full_an_informer_moves_off_a_stale_server_and_outlasts_a_lost_majority() {
    let cluster = Cluster::three_servers();
    cluster.lead("server-2");
    cluster.kubectl(&["create", "configmap", "progress"]);

    let balancer = Balancer::start(cluster.port);
    let informer = start_informer(&cluster, &balancer, "moved");
    block(&cluster.port.to_string());
    let blocked = Instant::now();
    set_step(&cluster, "moved");
    assert_eq!(later_lists(informer), 0);
    let took = blocked.elapsed();
    assert!((5..25).contains(&took.as_secs()), "{took:?}");
    nft("delete table ip stale");
    cluster.wait_until_serving(1);

    let informer = start_informer(&cluster, &balancer, "resumed");
    block(&format!("{}-{}", cluster.port, cluster.port + 2));
    std::thread::sleep(Duration::from_secs(70));
    assert!(informer.log().contains("429"), "{}", informer.log());
    nft("delete table ip stale");
    set_step(&cluster, "resumed");
    assert_eq!(later_lists(informer), 0);
}
