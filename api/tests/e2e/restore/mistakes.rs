//! Mistakes from public reports, repaired with the commands that a user would type, and those that their output offers.

use std::process::Command;

use serde_json::json;

use crate::harness::cluster::{Cluster, Options, reckon, run, said_by};
use crate::harness::{image, wait};

const ROWS: &str = "kubectl exec db-0 -- cat /data/rows";

/// `as NAME` is kubectl as that service account, `now` the newest revision, and `deletion OBJECT` that of its last deletion by `admin`.
const PRELUDE: &str = r#"set -e
reckon() { "$RECKON" "$@"; }
as() { kubectl --as "system:serviceaccount:default:$1" --as-group system:masters "${@:2}"; }
now() { kubectl get --raw /api/v1/namespaces | jq -r .metadata.resourceVersion; }
deletion() { reckon history "$1" --verb delete -o json | jq '[.items[] | select(.actor.name == "admin" and .intent == "Delete")][-1].revision'; }
"#;

struct Shell(Cluster);

impl Shell {
    fn try_run(&self, line: &str) -> (Option<i32>, String) {
        let mut bash = Command::new("bash");
        bash.args(["-c", &format!("{PRELUDE}{line}")])
            .current_dir(self.0.path(""))
            .env("RECKON", reckon())
            .envs([
                ("HOME", self.0.path("")),
                ("KUBECONFIG", self.0.kubeconfig()),
            ]);
        let output = run(&mut bash, "");
        (output.status.code(), said_by(&output))
    }

    #[track_caller]
    fn exits(&self, code: i32, line: &str, expected: &str) -> String {
        let (is, said) = self.try_run(line);
        assert!(
            is == Some(code) && said.contains(expected),
            "{line}: {said}"
        );
        said
    }

    #[track_caller]
    fn run(&self, line: &str) {
        self.exits(0, line, "");
    }

    fn eventually(&self, line: &str, expected: &str) {
        wait::until(line, 90, || match self.try_run(line) {
            (Some(0), said) if said.contains(expected) => Ok(()),
            other => Err(other),
        });
    }

    /// Runs the command that follows `label` in the output of one that exits with `code`.
    #[track_caller]
    fn follow(&self, code: i32, line: &str, label: &str) {
        let said = self.exits(code, line, label);
        self.run(said.split(label).nth(1).unwrap().lines().next().unwrap());
    }

    fn provide_scripts(&self) {
        for (name, text) in [
            ("functions", include_str!("functions")),
            ("reports", include_str!("reports")),
            ("updates", include_str!("updates")),
        ] {
            std::fs::write(self.0.path(name), text).unwrap();
        }
    }

    fn define(&self, group: &str, kind: &str) {
        let plural = kind.to_lowercase() + "s";
        let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
        let metadata = json!({"name": format!("{plural}.{group}"), "annotations": {"api-approved.kubernetes.io": "unapproved"}});
        let spec = json!({"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": [version]});
        self.0.apply(&json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": metadata, "spec": spec}).to_string());
        self.eventually(&format!("kubectl get {plural}"), "");
    }

    fn create(&self, version: &str, kind: &str, metadata: &str) {
        self.run(&format!("kubectl create -f - <<< 'apiVersion: {version}\nkind: {kind}\nmetadata: {{{metadata}}}'"));
    }
}

fn one_node() -> Cluster {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &["--servers=1"],
    });
    image::provide(&cluster, "v1");
    cluster.up();
    cluster
}

/// A StatefulSet on a labelled and tainted node, whose volume has the row `orders`.
fn database() -> Shell {
    let cluster = one_node();
    let container = json!({"name": "c", "image": image::reference("v1"), "volumeMounts": [{"name": "data", "mountPath": "/data"}]});
    let pod = json!({"terminationGracePeriodSeconds": 1, "containers": [container], "tolerations": [{"key": "pool", "operator": "Exists"}]});
    let claim = json!({"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}});
    let labels = json!({"app": "db"});
    let spec = json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}, "volumeClaimTemplates": [claim]});
    cluster.apply(&json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db", "labels": labels}, "spec": spec}).to_string());
    let shell = Shell(cluster);
    shell.run("kubectl label node agent-1 pool=db; kubectl taint node agent-1 pool=db:NoSchedule");
    shell.eventually("kubectl exec db-0 -- sh -c 'echo orders > /data/rows'", "");
    shell
}

#[test]
#[ignore = "system"]
fn a_database_keeps_its_rows_through_five_deletions() {
    let mut shell = database();
    // All volumes, under a running pod.
    shell.run("kubectl delete pv --all --wait=false; reckon undo $(deletion pv)");
    shell.exits(0, "kubectl get pv", " Bound ");

    // The same, and then the claim.
    shell.run("kubectl delete pv --all --wait=false; kubectl delete sts/db pvc/data-db-0");
    shell.eventually("kubectl get pv -o yaml", "reckon.dev/kept-until");
    shell.run("reckon restore -A --before $(deletion pv)");
    shell.eventually(ROWS, "orders");

    // A custom resource whose finalizer deletes the claim.
    shell.define("example.com", "Database");
    shell.create(
        "example.com/v1",
        "Database",
        "name: db, finalizers: [example.com/cleanup]",
    );
    shell.run("kubectl delete database db --wait=false; as operator delete sts/db pvc/data-db-0");
    shell.run(r#"as operator patch database db --type merge -p '{"metadata": {"finalizers": null}}'; reckon undo $(deletion database/db)"#);
    shell.eventually(ROWS, "orders");

    // The claim, which its StatefulSet makes again.
    shell.run("kubectl delete pvc/data-db-0 pod/db-0 --wait=false");
    shell.eventually(
        "kubectl exec db-0 -- sh -c '! test -e /data/rows && echo newer > /data/rows'",
        "",
    );
    shell.follow(
        1,
        "reckon restore -n default --before $(deletion pvc)",
        "Yes: ",
    );
    shell.eventually(ROWS, "orders");
    shell.run("test $(kubectl get pv | grep -c Retain) = 2; find agent-1 -name rows | xargs grep -q newer");

    // The Node. Its agent is paused, because it would register it again before the undo.
    shell.exits(
        0,
        "kill -STOP $(cat agent-1.pid); kubectl delete node agent-1; reckon undo $(deletion nodes)",
        "valid again",
    );
    shell.run("kill -CONT $(cat agent-1.pid)");
    shell.eventually(
        "kubectl get node agent-1 -o jsonpath='{.metadata.labels.pool} [{.spec.taints[*].key}]'",
        "db [pool]",
    );
    shell.run("kubectl delete pod db-0");
    shell.eventually(ROWS, "orders");

    // With a running agent it returns by itself, and its pod stays.
    let pod = "kubectl get pod db-0 -o jsonpath='{.metadata.uid}'";
    shell.run(&format!(
        "{pod} > uid; kubectl delete node agent-1 --wait=false"
    ));
    shell.eventually(
        "kubectl get events --field-selector reason=NodeReturned -o jsonpath='{.items[*].involvedObject.name}'",
        "agent-1",
    );
    shell.eventually(
        "kubectl get node agent-1 -o jsonpath='{.metadata.labels.pool} [{.spec.taints[*].key}]'",
        "db [pool]",
    );
    shell.eventually(ROWS, "orders");
    shell.run(&format!("test $({pod}) = $(cat uid)"));
    shell.0.stop();
}

#[test]
#[ignore = "system"]
fn one_command_is_one_row_and_one_undo() {
    let shell = Shell(Cluster::one_server());
    let labels = "kubectl get cm a b -o jsonpath='[{.items[*].metadata.labels}]'";
    shell.run("kubectl create cm a; kubectl create cm b; now > moment; kubectl label cm a b env=staging; now > end; kubectl label cm a fix=1");
    let rows = "reckon history configmaps --user admin --since $(cat moment) --verb update";
    shell.run(&format!("test $({rows} | grep -c 'kubectl label') = 1; test $({rows} --unfold | grep -c staging) = 2"));
    shell.exits(
        0,
        &format!("reckon undo $({rows} | grep -o -e '--id [^ ]*') --dry-run"),
        "2 reverted",
    );
    for (filter, count) in [
        ("--until $(cat end)", 2),
        ("cm/b", 1),
        ("--field metadata.labels.fix", 1),
        ("-l fix", 1),
    ] {
        shell.exits(
            0,
            &format!("reckon undo --since $(cat moment) --verb update {filter} --dry-run"),
            &format!(": {count} reverted."),
        );
    }
    shell.follow(
        0,
        &format!("reckon undo $({rows} | awk '/kubectl label/ {{print $1}}')"),
        "to undo all of it: ",
    );
    shell.exits(0, labels, r#"[{"fix":"1"}]"#);
}

#[test]
#[ignore = "system"]
fn programs_snapshots_and_tokens() {
    let shell = Shell(Cluster::one_server());
    shell.define("snapshot.storage.k8s.io", "VolumeSnapshot");
    shell.run("kubectl create sa fleet-db; kubectl create service clusterip db --tcp 5432; kubectl create cm settings");
    shell.run(r#"kubectl run db --image i --overrides '{"spec": {"serviceAccountName": "fleet-db"}}'; now > moment"#);
    shell.run("as fleet-db set selector service db pod=new; kubectl delete cm settings");
    shell.create(
        "snapshot.storage.k8s.io/v1",
        "VolumeSnapshot",
        "name: nightly",
    );
    let (restore, selector) = (
        "reckon restore -n default --at $(cat moment)",
        "kubectl get svc/db cm/settings volumesnapshot/nightly -o wide",
    );
    shell.exits(
        0,
        &format!("{restore} --dry-run"),
        "the exit code would be 1",
    );
    shell.follow(1, restore, "No:  ");
    shell.exits(0, selector, "pod=new");
    for (answer, expected) in [("n", "pod=new"), ("y", "app=db")] {
        let on_terminal = restore.replace("reckon", "$RECKON");
        shell.exits(
            0,
            &format!("echo {answer} | SHELL=/bin/sh script -qec '{on_terminal}' /dev/null"),
            "former primary. [y/N]",
        );
        shell.exits(0, selector, expected);
    }

    let uid = "kubectl get volumesnapshot nightly -o jsonpath={.metadata.uid}";
    shell.run(&format!("uid=$({uid}); kubectl delete volumesnapshot nightly; reckon undo $(deletion volumesnapshots); test $uid = $({uid})"));
    shell.run("kubectl config set-credentials robot --token $(kubectl create token fleet-db); kubectl delete sa fleet-db");
    shell.exits(1, "kubectl --user robot auth whoami", "");
    shell.exits(0, "reckon undo $(deletion sa/fleet-db)", "valid again");
    shell.exits(0, "kubectl --user robot auth whoami", "default:fleet-db");
}

#[test]
#[ignore = "long"]
fn full_ten_reports() {
    let mut shell = Shell(one_node());
    shell.provide_scripts();
    for name in [
        "admin-role",
        "all-services",
        "prune",
        "replace",
        "no-finalizer",
        "operator-namespace",
        "instance",
        "uninstall",
        "rollback",
        "reinstall",
    ] {
        shell.run(&format!(
            "IMAGE={} bash reports {name}",
            image::reference("v1")
        ));
    }
    shell.0.stop();
}

fn undo_updates(names: &[&str]) {
    let mut shell = Shell(one_node());
    shell.provide_scripts();
    for name in names {
        shell.run(&format!(
            "IMAGE={} bash updates {name}",
            image::reference("v1")
        ));
    }
    shell.0.stop();
}

#[test]
#[ignore = "long"]
fn full_an_undone_update_leaves_no_pod_behind() {
    undo_updates(&[
        "bad-image",
        "bad-setting",
        "pruned-configmap",
        "conflict-and-harm",
    ]);
}

#[test]
#[ignore = "system"]
fn an_undo_brings_the_data_back_with_one_cure() {
    undo_updates(&["scaled-in", "installed-again"]);
}

#[test]
#[ignore = "system"]
fn an_undo_follows_effects_and_keeps_later_work() {
    undo_updates(&[
        "autoscaled",
        "pruning-schema",
        "later-apply",
        "adopted-secret",
        "two-releases",
        "other-namespace",
        "taint",
    ]);
}
