//! Servers move to other addresses, and an agent gets a new identity. All keep their data.

use super::lab::Lab;

/// Stops these machines' servers, and starts them at 198.51.100.`offset` + N.
fn renumber(lab: &Lab, machines: &[u8], offset: u8) {
    let addresses = Vec::from_iter(
        machines
            .iter()
            .map(|it| format!("s{it}=198.51.100.{}:6443", offset + it)),
    )
    .join(",");
    for machine in machines {
        lab.stop(*machine);
        let commands = format!(
            "ip address flush dev eth0; ip address add 198.51.100.{}/24 dev eth0",
            offset + machine
        );
        lab.host(*machine).run(&["sh", "-ec", &commands]);
        lab.sh(&format!(
            "reckon server --data-dir s{machine}/data --set-address {addresses}"
        ));
    }
    machines.iter().for_each(|machine| lab.start(*machine));
    for machine in machines {
        assert_eq!(lab.count(offset + machine, "app"), 5);
        lab.sh(&format!("cp s{machine}/data/admin.kubeconfig kubeconfig"));
        for listing in [
            "reckon member list",
            "kubectl get endpoints kubernetes -o yaml",
        ] {
            lab.eventually(listing, &format!("198.51.100.{}", offset + machine));
        }
    }
}

#[test]
#[ignore = "system"]
fn the_only_server_moves() {
    let lab = Lab::new(1, "").form(1);
    lab.write(1, "app", 5);
    lab.refused(
        "reckon server --data-dir s1/data --set-address s1=198.51.100.51:6443",
        "stop it first",
    );
    renumber(&lab, &[1], 50);
    lab.stop(1);
    lab.refused(
        "reckon server --data-dir s1/data --set-address s9=198.51.100.51:6443",
        "s9 is not a member",
    );
    lab.start_with(1, "--init --advertise 198.51.100.61");
    lab.wait_for_exit(1, "--set-address s1=198.51.100.61:6443");
}

#[test]
#[ignore = "long"]
fn full_one_of_three_servers_moves_and_then_all() {
    let lab = Lab::new(3, "").form(3);
    lab.write(1, "app", 5);
    renumber(&lab, &[3], 50);
    renumber(&lab, &[1, 2, 3], 60);
    (1..=3).for_each(|machine| lab.kill(machine));
    (2..=3).for_each(|machine| lab.start(machine));
    lab.write(62, "later", 1);
}

#[test]
#[ignore = "long"]
fn full_a_revoked_agent_rejoins_with_its_volume() {
    let lab = Lab::new(2, "").form(1);
    lab.start_agent(2);
    let run_pod = || {
        lab.hosts.apply("---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: db}, spec: {volumes: [{name: data, persistentVolumeClaim: {claimName: data}}],
  containers: [{name: db, image: 'reckon.local/pause:1', imagePullPolicy: Never, volumeMounts: [{name: data, mountPath: /data}]}]}}");
        lab.sh("kubectl wait pod/db --for=condition=Ready --timeout=100s; kubectl delete pod db");
    };
    run_pod();
    lab.sh("cd s2/agent/volumes/*/; echo precious > rows");
    let rejoin = "nsenter --net=s2/net reckon agent --rejoin --server https://198.51.100.1:6443 --data-dir s2/agent --token-file s1/data/agent-token";
    lab.refused(rejoin, "stop it first");
    lab.host(2).stop("agent", "TERM");
    lab.sh("reckon certificate revoke node/s2; cp s2/agent/pki/agent.key old.key; sleep 2");
    lab.refused(rejoin, "kubectl delete node s2");
    lab.sh(&format!(
        "cmp old.key s2/agent/pki/agent.key; kubectl delete node s2; {rejoin}"
    ));
    lab.start_agent(2);
    run_pod();
    lab.says("cat s2/agent/volumes/*/rows", "precious");
}
