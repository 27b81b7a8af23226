//! A server that stood still for longer than the log reaches back: it is rebuilt from a snapshot, slows nobody meanwhile, and what it
//! was rebuilt to is what it has when it is killed and started again.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use crate::harness::cluster::{Cluster, Options};
use crate::harness::wait;
use crate::harness::writes::Writes;

/// A snapshot every 64 KiB of log; 50 entries are kept behind it.
const FLAGS: &[&str] = &[
    "--snapshot-log-bytes",
    "65536",
    "--snapshot-keep-entries",
    "50",
];

/// For so long one stands still at the least, and whoever waited for it would wait for all of that time.
const STILL: Duration = Duration::from_secs(12);
/// No write takes so long, on a machine and disks that are busy.
const GAP_MAX: Duration = Duration::from_secs(6);

#[test]
#[ignore = "long"]
fn full_it_is_rebuilt_from_a_snapshot() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 3,
        flags: FLAGS,
    });
    cluster.apply(
        "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 5, selector: {matchLabels: {app: web}}, \
         template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: none}]}}}}",
    );
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    let leader = cluster.leader();
    let behind = ["server-3", "server-2"]
        .into_iter()
        .find(|name| *name != leader)
        .unwrap();
    let number: u16 = behind.trim_start_matches("server-").parse().unwrap();
    let pointer = cluster.path(behind).join("state.current");
    assert!(!pointer.exists(), "it has what it was founded with");

    // As whoever leads knows it.
    let lag = || {
        let listed = cluster.reckon_json(&["member", "list"]);
        let members = listed["members"].as_array().unwrap();
        let member = members.iter().find(|member| member["name"] == behind);
        member.unwrap()["lag"].as_u64().unwrap()
    };
    cluster.signal(cluster.pid(behind).unwrap(), Signal::SIGSTOP);
    let stands_since = Instant::now();
    let writes = Writes::start(&cluster, "meanwhile");
    let definition = crate::custom_resources::DEFINITION;
    let defined = cluster.kubectl_with(&["--context", &leader, "apply", "-f", "-"], definition);
    assert!(defined.status.success(), "{defined:?}");
    let others: Vec<u16> = (1..=3).filter(|other| *other != number).collect();
    // 5,000 bytes a write or so with what it brings along: a few hundred are far more than what is kept.
    wait::until("the log to be cut off beyond it", 60, || {
        let purged: Vec<f64> = others
            .iter()
            .map(|server| cluster.api(*server).metric("reckon_raft_log_purged_index"))
            .collect();
        if purged.iter().all(|purged| *purged > 400.0) {
            Ok(())
        } else {
            Err(purged)
        }
    });
    let lags = lag();
    assert!(lags > 300, "{lags}");
    std::thread::sleep(STILL.saturating_sub(stands_since.elapsed()));
    let acknowledged = writes.finish();
    println!(
        "{} writes were acknowledged while {behind} stood still, longest gap {:.2} s",
        acknowledged.count,
        acknowledged.longest_gap.as_secs_f32()
    );
    let asked = Instant::now();
    let status = cluster.status();
    let hangs = &status["members"][usize::from(number - 1)];
    assert!(hangs["error"].is_string(), "{status}");
    assert!(asked.elapsed() < Duration::from_secs(10), "{status}");
    assert!(
        acknowledged.longest_gap < GAP_MAX,
        "a write took {:?} while {behind} stood still",
        acknowledged.longest_gap
    );

    let writes = Writes::start(&cluster, "beside");
    writes.check_go_on("before it goes on");
    cluster.signal(cluster.pid(behind).unwrap(), Signal::SIGCONT);
    let api = cluster.api(number);
    wait::until("it to be rebuilt", 60, || {
        let installed = api.metric("reckon_raft_snapshots_installed_total");
        (installed >= 1.0).then_some(()).ok_or(installed)
    });
    writes.check_go_on("when it is rebuilt");
    let beside = writes.finish();
    println!(
        "{} writes were acknowledged while {behind} was rebuilt, longest gap {:.2} s",
        beside.count,
        beside.longest_gap.as_secs_f32()
    );
    beside.check_nothing_stopped();

    cluster.wait_until_level();
    assert!(pointer.exists(), "{behind} caught up from the log alone");
    acknowledged.check_present(&cluster);
    beside.check_present(&cluster);
    let lags = lag();
    assert!(lags < 50, "{lags}");
    // Its history is whole: from before it stood still, and of what it was not there for.
    let history =
        api.get("/reckon/v1/history?resource=deployments.apps&namespace=default&name=web");
    assert_eq!(history.code, 200, "{history:?}");
    assert_eq!(api.get("/apis/example.com/v1/widgets").code, 200);
    let verified = cluster.reckon_json(&["verify"]);
    let servers = verified["servers"].as_array().map_or(0, Vec::len);
    assert_eq!((&verified["ok"], servers), (&true.into(), 3), "{verified}");

    let before = cluster.pid(behind);
    cluster.kill_9(&[behind]);
    wait::until("it to be started again", 30, || match cluster.pid(behind) {
        pid if pid.is_some() && pid != before => Ok(()),
        pid => Err(pid),
    });
    cluster.wait_until_serving(number);
    cluster.wait_until_level();
    acknowledged.check_present(&cluster);
    beside.check_present(&cluster);
    cluster.reckon_json(&["verify"]);
    cluster.stop();
}
