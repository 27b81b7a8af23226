//! An empty disk, old servers, a clone and a drill: none of them takes the place of the cluster in use, and none stops it.

use super::lab::{ARCHIVE, Lab, VIRTUAL_IP};
use crate::harness::wait;

const REPLACED: &str = "its former members cannot rejoin";

fn holds_virtual_ip(lab: &Lab, machine: u8) -> bool {
    lab.host(machine)
        .run(&["ip", "-brief", "address"])
        .contains(VIRTUAL_IP)
}

#[test]
#[ignore = "system"]
fn an_empty_disk_neither_founds_a_cluster_at_the_virtual_ip_nor_takes_it() {
    let mut lab = Lab::new(3, &format!("{ARCHIVE} --virtual-ip {VIRTUAL_IP}")).form(3);
    lab.write(1, "app", 5);
    lab.kill(1);
    lab.sh("rm -r s1/data");
    // During the failover, and after it.
    lab.start(1);
    lab.wait_for_exit(1, "already answers at the virtual IP");
    lab.eventually("kubectl --request-timeout=3s get configmaps", "app-4");
    lab.start(1);
    lab.wait_for_exit(1, "already answers at the virtual IP");

    lab.flags.clear();
    lab.start(1);
    lab.eventually("ls s1/data", "agent-token");
    lab.stop(1);
    lab.start_with(1, &format!("--init --virtual-ip {VIRTUAL_IP}"));
    lab.eventually(
        "cat s1/server.log",
        "another cluster answers at the virtual IP",
    );
    assert!(!holds_virtual_ip(&lab, 1));
    lab.proved(2);
    lab.sh("kubectl get configmap app-0; reckon backup verify $BACKUP");
}

/// Three servers have lost power, and the cluster is recovered on one machine.
fn recovered_on(machine: u8, flags: &str) -> Lab {
    let lab = Lab::new(4, flags).form(3);
    lab.write(1, "app", 5);
    lab.sh("sleep 3; reckon backup create --to $URL");
    (1..=3).for_each(|old| lab.kill(old));
    lab.sh(&format!(
        "rm -r s1/data; reckon recover $BACKUP --data-dir s{machine}/data"
    ));
    lab.start_with(machine, "--init");
    lab.write(machine, "new", 5);
    lab
}

fn old_servers_stay_out(lab: &Lab) {
    (2..=3).for_each(|old| lab.start(old));
    (2..=3).for_each(|old| lab.wait_for_exit(old, REPLACED));
}

#[test]
#[ignore = "long"]
fn full_old_servers_stay_out_also_while_the_recovered_server_reboots() {
    let virtual_ip = format!("--virtual-ip {VIRTUAL_IP}");
    // They ask an old address, they ask the virtual IP, or they are told.
    for (machine, flags) in [(1, ""), (4, &*virtual_ip), (4, ARCHIVE)] {
        let mut lab = recovered_on(machine, flags);
        if flags == ARCHIVE {
            lab.sh("sleep 20");
            // They cannot read its marker.
            lab.prelude =
                "case $HOSTNAME in s2 | s3) mount -t tmpfs tmpfs archive ;; esac".to_owned();
        } else if flags == virtual_ip {
            wait::until("the virtual IP", 30, || {
                holds_virtual_ip(&lab, machine)
                    .then_some(())
                    .ok_or("it is not held")
            });
        }
        old_servers_stay_out(&lab);
        lab.stop(machine);
        old_servers_stay_out(&lab);
    }
}

#[test]
#[ignore = "long"]
fn full_a_marker_keeps_old_servers_out_but_stops_no_serving_cluster() {
    let mut lab = recovered_on(4, ARCHIVE);
    lab.eventually("ls archive/*/successor/", "1844");
    lab.kill(4);
    old_servers_stay_out(&lab);

    lab.flags = format!("{ARCHIVE} --ignore-other-cluster");
    (2..=3).for_each(|old| lab.start(old));
    lab.write(2, "overridden", 1);
    lab.sh("cp s2/data/admin.kubeconfig kubeconfig");
    lab.eventually("reckon status", "that was recovered from this one");
    lab.flags = ARCHIVE.to_owned();
    lab.lead(2);
    lab.kill(3);
    lab.start(3);
    lab.write(3, "rejoined", 1);

    // A marker whose content does not match its signature counts for nothing.
    (2..=3).for_each(|old| lab.kill(old));
    lab.sh(r#"sed -i 's/"revision":0/"revision":1/' archive/*/successor/*"#);
    (2..=3).for_each(|old| lab.start(old));
    lab.write(2, "unsigned", 1);
}

#[test]
#[ignore = "long"]
fn full_a_stale_marker_only_warns() {
    let mut lab = recovered_on(4, ARCHIVE);
    lab.eventually("ls archive/*/successor/", "1844");
    lab.kill(4);
    lab.prelude = "export LD_PRELOAD=$(ls /usr/lib/*/faketime/libfaketimeMT.so.1) FAKETIME=+1h FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned();
    (2..=3).for_each(|old| lab.start(old));
    lab.wait_until_ready(2);
    lab.wait_for_status(2, "the warning", |it| {
        it["warnings"].to_string().contains("was serving at")
    });
}

#[test]
#[ignore = "long"]
fn full_a_clone_does_not_get_the_archive() {
    let lab = Lab::new(2, ARCHIVE).form(1);
    lab.write(1, "app", 10);
    lab.proved(1);
    lab.snapshot(1, "s2/data");
    lab.start_with(2, "--init --tls-san 198.51.100.2");
    lab.wait_until_ready(2);
    lab.sh("kubectl --server https://198.51.100.2:6443 delete configmaps -l set=app; sleep 45");
    lab.wait_for_status(2, "the refusal", |it| {
        it["archive"]["error"]
            .to_string()
            .contains("owns the archive")
    });
    lab.kill(2);
    lab.write(1, "later", 40);
    lab.proved(1);
    lab.recover("");
    assert_eq!([lab.count(1, "app"), lab.count(1, "later")], [10, 40]);
}

#[test]
#[ignore = "long"]
fn full_a_drill_changes_nothing_and_an_undeclared_one_demands_a_choice() {
    let lab = Lab::new(3, ARCHIVE).form(1);
    lab.write(1, "early", 5);
    lab.proved(1);
    lab.sh("reckon recover $BACKUP --data-dir s2/data --drill");
    lab.spawn(
        2,
        "server",
        "exec reckon server --config s2/data/settings/s1/server.toml",
    );
    lab.eventually(
        "nsenter --net=s2/net kubectl --kubeconfig s2/data/admin.kubeconfig get configmaps",
        "early-4",
    );
    lab.stop(1);
    lab.start(1);
    lab.write(1, "during", 1);
    lab.kill(2);
    lab.start_with(2, "--init");
    lab.wait_for_exit(2, "is a recovery drill");

    lab.sh("reckon recover $BACKUP --data-dir s3/data");
    lab.start_with(3, "--init");
    lab.proved(3);
    lab.eventually("reckon status", "that was recovered from this one");
    lab.kill(3);
    lab.write(1, "later", 40);
    lab.proved(1);
    lab.refused("reckon recover $BACKUP --dry-run", "choose with --cluster");
    lab.refused("reckon backup verify $BACKUP", "choose with --cluster");
    lab.sh("reckon backup verify $BACKUP --live");
    lab.recover(&format!("--cluster {}", lab.status(1)["cluster"]));
    assert_eq!(lab.count(1, "later"), 40);
}

/// The manual of 0.3 says to rehearse at other addresses, and without the archive.
#[test]
#[ignore = "long"]
fn full_a_drill_only_warns_until_it_takes_an_agent() {
    let lab = Lab::new(2, "").form(1);
    lab.write(1, "app", 1);
    lab.sh("sleep 3; reckon backup create --to $URL; reckon recover $BACKUP --data-dir s2/data");
    lab.start_with(2, "--init");
    lab.eventually("reckon status", "that was recovered from this one");
    let reboot = || {
        lab.kill(1);
        lab.sh("sleep 22");
        lab.start(1);
    };
    reboot();
    lab.write(1, "during", 1);

    lab.sh("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=nodes/O=system:simulated-nodes \
        -CA s1/data/pki/ca.crt -CAkey s1/data/pki/ca.key -addext basicConstraints=CA:FALSE -keyout node.key -out node.crt");
    lab.stop(2);
    lab.spawn(1, "agent", "exec reckon agent --simulated 1 --server https://198.51.100.1:6443,https://198.51.100.2:6443 \
        --ca s1/data/pki/ca.crt --cert node.crt --key node.key");
    lab.eventually("kubectl get nodes", " Ready");
    lab.start_with(2, "--init");
    reboot();
    lab.wait_for_exit(1, REPLACED);
}
