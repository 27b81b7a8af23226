//! The API outlives controllers that hang, panic or are turned off, and a disk can be recovered to before a bad change.

use super::lab::Lab;

fn with_injection(servers: u8) -> Lab {
    let mut lab = Lab::new(servers.into(), "");
    lab.prelude = "export RECKON_FAIL_TASKS=$PWD".to_owned();
    lab.form(servers)
}

fn append_undecodable_entry(lab: &Lab) {
    let directory = raft_storage::FileDirectory::open(lab.hosts.path("s1/data")).unwrap();
    let database = replica::current_database(&directory).unwrap();
    let (state, membership) =
        eventstore_disk::Store::read_state(&directory, &database, &Default::default()).unwrap();
    let eventstore::Position { term, index } = state.view().position;
    let applied = raft::Applied {
        position: Some(raft::Position { term, index }),
        membership,
    };
    raft::Offline::open(std::sync::Arc::new(directory))
        .unwrap()
        .recover(&applied, vec!["garbage".into()], &seams::SystemEntropy)
        .unwrap();
}

fn only_the_controllers_are_unhealthy(lab: &Lab) {
    assert_eq!(
        ["/livez", "/readyz", "/healthz", "/healthz/controllers"].map(|path| lab.get(1, path).code),
        [200, 200, 200, 500]
    );
    assert_eq!(lab.api(1).metric("reckon_controllers_healthy"), 0.0);
}

#[test]
#[ignore = "long"]
fn full_a_hung_decision_is_set_aside_and_another_server_leads() {
    let lab = with_injection(3);
    lab.lead(1);
    lab.sh("printf deployments/default/stuck > hang; kubectl create deployment stuck --image=web:1; sleep 2; kubectl create deployment web --image=web:1");
    lab.eventually("reckon status", "a controller of s1 hangs");
    only_the_controllers_are_unhealthy(&lab);
    lab.eventually("kubectl get replicasets", "web-");
    lab.wait_for_status(1, "the transfer", |it| it["role"] == "follower");
    lab.says("reckon status", "default/stuck is set aside");
    lab.says("reckon why deployment/stuck", "set aside");
    lab.sh("rm hang");
    lab.eventually("kubectl get --raw /healthz/controllers", "ok");
}

#[test]
#[ignore = "system"]
fn a_panic_in_the_fold_stops_only_the_controllers_until_the_object_is_gone() {
    let lab = with_injection(1);
    lab.sh("printf poison > panic; kubectl create configmap poison");
    lab.eventually(
        "reckon status",
        "after a panic on configmaps/default/poison",
    );
    lab.kill(1);
    lab.start(1);
    lab.wait_until_ready(1);
    lab.eventually(
        "reckon status",
        "after a panic on configmaps/default/poison",
    );
    only_the_controllers_are_unhealthy(&lab);
    let why = lab.sh("kubectl create deployment web --image=web:1; reckon why deployment/web");
    assert!(
        why.contains("the controllers of s1 have stopped") && !why.contains("undo"),
        "{why}"
    );
    lab.sh("kubectl delete configmap poison");
    lab.eventually("kubectl get replicasets", "web-");

    lab.stop(1);
    lab.start_with(1, "--init --no-controllers");
    lab.wait_until_ready(1);
    only_the_controllers_are_unhealthy(&lab);
    lab.says("kubectl create deployment idle --image=web:1; sleep 2; kubectl get replicasets -l app=idle", "No resources found");
    lab.says("reckon why deployment/idle", "--no-controllers");
}

#[test]
#[ignore = "system"]
fn the_watchdog_is_fed_without_controllers() {
    let mut lab = Lab::new(1, "--no-controllers");
    let socket = std::os::unix::net::UnixDatagram::bind(lab.hosts.path("notify")).unwrap();
    socket
        .set_read_timeout(Some(std::time::Duration::from_secs(60)))
        .unwrap();
    lab.prelude =
        "export NOTIFY_SOCKET=$PWD/notify WATCHDOG_USEC=1000000 WATCHDOG_PID=$$".to_owned();
    lab.start_with(1, "--init");
    let (mut message, mut pings) = ([0; 1024], 0);
    while pings < 5 {
        let length = socket.recv(&mut message).unwrap();
        pings += usize::from(message[..length].starts_with(b"WATCHDOG=1"));
    }
}

#[test]
#[ignore = "system"]
fn a_disk_is_recovered_to_an_earlier_moment() {
    let lab = Lab::new(2, "").form(1);
    lab.sh("reckon kubeconfig --user former --group system:masters > former");
    lab.write(1, "kept", 5);
    let uids = || lab.sh("kubectl get configmaps -o custom-columns=:metadata.name,:metadata.uid");
    lab.eventually("kubectl get configmaps", "kube-root-ca.crt");
    let (moment, before) = (lab.status(1)["revision"].clone(), uids());
    lab.sh("reckon certificate revoke user/former");
    // After a crash the later entries are only in the log, and after a clean stop in the state too.
    for signal in ["KILL", "TERM"] {
        lab.sh("kubectl delete configmaps -l set=kept; kubectl create configmap bad");
        lab.host(1).stop("server", signal);
        if signal == "TERM" {
            append_undecodable_entry(&lab);
            lab.refused(
                "reckon server --recover-from-disk --data-dir s1/data",
                "failed to decode log entry",
            );
        }
        lab.refused(
            "reckon server --recover-from-disk --data-dir s1/data --at 999999999999",
            "in the future",
        );
        let mut recovery =
            format!("reckon server --recover-from-disk --data-dir s1/data --at {moment}");
        if signal == "TERM" {
            lab.refused(&recovery, "add --accept-unreadable");
            recovery += " --accept-unreadable";
        }
        lab.says(&recovery, &format!("as of revision {moment}"));
        lab.start(1);
        lab.wait_until_ready(1);
        assert_eq!(uids(), before);
        lab.refused(
            "kubectl --kubeconfig former get secrets",
            "must be logged in",
        );
    }
    lab.sh("reckon verify; reckon token create server | tail -1 > s1/data/server-token");
    lab.join(2);
    assert_eq!(lab.count(2, "kept"), 5);
}
