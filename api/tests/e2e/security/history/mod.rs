//! One cluster with two teams: what a user of one namespace and an auditor get from history, the audit log of it all, and checkpoints.

mod audit_log;
mod checkpoint;
mod restore;
mod routes;
mod webhooks;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use crate::harness::api::Api;
use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::wait;

/// In the name of everything that belongs to the namespace `rival` or to the cluster.
const FOREIGN: &str = "zebra";
/// The earlier values of the Secret `shop/db` start with this, as typed and in base64.
const PAST_VALUES: [&str; 2] = ["hush", "aHVzaC"];

const TEAMS: &str = "
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: rival}}
---
{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: zebra}, value: 1000}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: shop}, data: {tea: '1'}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: zebra, namespace: rival}, data: {zebra: zebra}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: zebras.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: zebras, kind: Zebra, shortNames: [zb]}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
";
/// Two such pods cannot share the one node.
const POD: &str = "
apiVersion: v1
kind: Pod
metadata: {name: NAME, namespace: NAMESPACE}
spec: {priorityClassName: 'CLASS', containers: [{name: c, image: c, ports: [{containerPort: 80, hostPort: 80}]}]}
";
const SECRET: &str = "{apiVersion: v1, kind: Secret, metadata: {name: db, namespace: shop}, stringData: {key: VALUE}}";

struct Teams {
    cluster: Cluster,
    folder: tempfile::TempDir,
    /// Before the teams' first change.
    start: u64,
    /// When the Secret had its first value, and the definition existed.
    past: u64,
}

#[test]
#[ignore = "system"]
fn a_user_of_one_namespace_learns_nothing_of_another() {
    let folder = tempfile::tempdir().unwrap();
    let webhooks = webhooks::Webhooks::start();
    let flags = audit_log::flags(folder.path(), &webhooks);
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &Vec::from_iter(flags.iter().map(String::as_str)),
    });
    let mut teams = Teams {
        cluster,
        folder,
        start: 0,
        past: 0,
    };
    teams.make_history();
    routes::check_every_route(&teams);
    routes::check_the_kubernetes_api(&teams);
    check_commands(&teams);
    check_auditor(&teams);
    routes::check_follow(&teams);
    restore::check(&teams);
    checkpoint::check(&teams);
    audit_log::check(&teams, &webhooks);
    check_many_namespaces(&teams);
    teams.cluster.stop();
}

impl Teams {
    fn make_history(&mut self) {
        self.start = self.revision();
        fs::write(self.path("teams.yaml"), TEAMS).unwrap();
        self.reckon(
            "admin",
            &format!("apply -f {}", self.path("teams.yaml").display()),
        );
        self.kubectl("create rolebinding ann -n shop --user ann --clusterrole admin");
        self.kubectl(
            "create rolebinding restorer -n shop --user ann --clusterrole reckon:restorer",
        );
        self.kubectl("create clusterrolebinding zebra --user auditor --clusterrole reckon:auditor");
        for user in ["ann", "auditor", "guest"] {
            let kubeconfig = self.reckon("admin", &format!("kubeconfig --user {user}"));
            fs::write(self.kubeconfig(user), kubeconfig).unwrap();
        }
        self.kubectl("wait --for=condition=Established crd/zebras.example.com");
        self.cluster.apply(&SECRET.replace("VALUE", "hush-1"));
        self.past = self.revision();
        for value in ["hush-2", "present"] {
            self.cluster.apply(&SECRET.replace("VALUE", value));
        }
        self.kubectl("create secret generic zebra -n rival --from-literal=key=zebra");
        self.kubectl("create deployment zebra -n rival --image=zebra");
        self.kubectl("create deployment web -n shop --image=web");
        self.kubectl("patch configmap prices -n shop -p {\"data\":{\"tea\":\"2\"}}");
        for (name, namespace, class) in [("victim", "shop", ""), ("zebra", "rival", "zebra")] {
            let pod = POD.replace("NAMESPACE", namespace).replace("NAME", name);
            self.cluster.apply(&pod.replace("CLASS", class));
            self.kubectl(&format!(
                "wait --for=condition=PodScheduled pod/{name} -n {namespace}"
            ));
        }
        self.kubectl("delete crd zebras.example.com");
        self.kubectl("rollout status deployment web -n shop");
        self.reckon("admin", "hold zebra --at now");
        wait::until("the role admin is aggregated on every server", 20, || {
            let path = "/api/v1/namespaces/shop/secrets/db";
            let code = self.api("ann").get(path).code;
            (code == 200).then_some(()).ok_or(code)
        });
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn kubeconfig(&self, user: &str) -> PathBuf {
        match user {
            "admin" => self.cluster.kubeconfig(),
            _ => self.path(user),
        }
    }

    fn api(&self, user: &str) -> Api {
        let url = format!("https://127.0.0.1:{}", self.cluster.port);
        Api::new(&self.kubeconfig(user), &url)
    }

    fn revision(&self) -> u64 {
        let answer = self.api("admin").get("/reckon/v1/revision");
        answer.body["revision"].as_u64().unwrap()
    }

    fn kubectl(&self, command: &str) -> String {
        self.cluster.kubectl(&Vec::from_iter(command.split(' ')))
    }

    fn try_reckon(&self, user: &str, command: &str) -> Output {
        let kubeconfig = self.kubeconfig(user);
        let mut words = Vec::from_iter(command.split(' '));
        words.extend(["--kubeconfig", text_of(&kubeconfig)]);
        self.cluster.reckon(&words)
    }

    fn reckon(&self, user: &str, command: &str) -> String {
        let output = self.try_reckon(user, command);
        assert!(output.status.success(), "{command}: {}", said_by(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    /// The command must fail, and say this.
    fn refused(&self, user: &str, command: &str, expected: &str) -> String {
        let output = self.try_reckon(user, command);
        let said = said_by(&output);
        assert!(
            !output.status.success() && said.contains(expected),
            "{command}: {said}"
        );
        said
    }
}

fn text_of(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn assert_no_leak(what: &str, text: &str) {
    let lower = text.to_lowercase();
    assert!(
        !lower.contains(FOREIGN) && !lower.contains("rival"),
        "{what}: {text}"
    );
    assert_no_past_value(what, text);
}

fn assert_no_past_value(what: &str, text: &str) {
    assert!(
        !PAST_VALUES.iter().any(|it| text.contains(it)),
        "{what}: {text}"
    );
}

fn check_commands(teams: &Teams) {
    let (start, past) = (teams.start, teams.past);
    let prices = teams
        .api("ann")
        .get("/reckon/v1/history?resource=configmaps&namespace=shop&name=prices");
    let created = &prices.body["items"][1];
    assert_eq!(created["happened"], "2 objects changed", "{created}");
    let manifest = teams.path("own.yaml");
    fs::write(
        &manifest,
        "{apiVersion: v1, kind: ConfigMap, metadata: {name: own}}",
    )
    .unwrap();
    for (command, expected) in [
        ("history -n shop --until now".to_owned(), "configmap/prices"),
        ("history -A".to_owned(), "deployment/web"),
        ("history namespace/shop".to_owned(), "created"),
        ("history secret/db -n shop".to_owned(), "data.key"),
        (
            "history secret/db -n shop -o json".to_owned(),
            "*** (before)",
        ),
        (
            format!("history --id {} -n shop", created["id"].as_str().unwrap()),
            "accepted",
        ),
        (
            "export --format audit".to_owned(),
            "/namespaces/shop/configmaps/prices",
        ),
        ("why deployment/web -n shop".to_owned(), "admin by kubectl"),
        (
            "why pod/victim -n shop".to_owned(),
            "preempted by a pod of higher priority",
        ),
        ("blame configmap/prices -n shop".to_owned(), "data.tea: 2"),
        (
            format!("diff configmap/prices -n shop --since {past}"),
            "+  tea: ",
        ),
        (
            format!("diff secret/db -n shop --since {past} -o json"),
            "***",
        ),
        (
            format!("diff -n shop --since {start} --summary"),
            "deployments/shop/web",
        ),
        (
            format!("effects {} -n shop", created["revision"]),
            "serviceaccounts/shop/default",
        ),
        (
            format!("replay -n shop --since {start} --verbose"),
            "deployments/shop/web",
        ),
        (
            format!("apply -n shop -f {}", manifest.display()),
            "created",
        ),
    ] {
        let output = teams.reckon("ann", &command);
        assert!(output.contains(expected), "{command}: {output}");
        assert_no_leak(&command, &output);
    }
    // This user's only right comes from the webhook, which a scan cannot wait for.
    let guest = teams.reckon("guest", "history -A");
    assert!(
        guest.contains("configmap/prices") && !guest.contains("deployment"),
        "{guest}"
    );
    assert_no_leak("guest", &guest);
    // A masked value is still blamed on the change that set it.
    let blame = "/reckon/v1/blame?resource=secrets&namespace=shop&name=db";
    let [own, all] = ["ann", "admin"].map(|user| teams.api(user).get(blame).body["fields"].take());
    assert_eq!(own, all);
    let show = "history secret/db -n shop --show-secrets";
    teams.refused("ann", show, "history/secrets");
    teams.kubectl("create rolebinding past -n shop --user ann --clusterrole reckon:secret-history");
    assert!(teams.reckon("ann", show).contains("aHVzaC0x"));
    let secret = teams
        .api("ann")
        .get(&format!("/at/{past}/api/v1/namespaces/shop/secrets/db"));
    assert_eq!(secret.body["data"]["key"], "aHVzaC0x");
    teams.kubectl("delete rolebinding past -n shop");
    teams.refused("ann", show, "history/secrets");
}

fn check_auditor(teams: &Teams) {
    let past = teams.past;
    for (command, expected) in [
        ("history -A".to_owned(), "hold zebra"),
        ("export".to_owned(), "preempted by pod rival/zebra"),
        ("history secret/db -n shop -o json".to_owned(), "***"),
        (
            format!("diff deployment/zebra -n rival --since {past}"),
            "image: zebra",
        ),
        (format!("diff -A --since {past} -o json"), "secrets"),
        ("why pod/zebra -n rival".to_owned(), "TOTAL"),
    ] {
        let output = teams.reckon("auditor", &command);
        assert!(output.contains(expected), "{command}: {output}");
        assert_no_past_value(&command, &output);
    }
    let api = teams.api("auditor");
    for (path, code) in [
        (format!("/at/{past}/api/v1/configmaps"), 200),
        (format!("/at/{past}/apis/example.com/v1"), 200),
        (format!("/at/{past}/api/v1/secrets"), 403),
        (
            format!("/at/{}/api/v1/namespaces/shop/secrets/db", teams.revision()),
            403,
        ),
        ("/api/v1/namespaces/shop/secrets/db".to_owned(), 403),
        ("/reckon/v1/backup/events".to_owned(), 403),
    ] {
        assert_eq!(api.get(&path).code, code, "{path}");
    }
    teams.refused("auditor", "hold more --at oldest", "holds");
    teams.refused(
        "auditor",
        &format!("restore -n shop --at {past}"),
        "restores",
    );
}

/// Each namespace takes questions to the webhook, far more than one page can ask.
fn check_many_namespaces(teams: &Teams) {
    let namespace = |number| {
        format!("---\n{{apiVersion: v1, kind: Namespace, metadata: {{name: other-{number}}}}}\n")
    };
    fs::write(
        teams.path("many.yaml"),
        String::from_iter((0..150).map(namespace)),
    )
    .unwrap();
    teams.reckon(
        "admin",
        &format!("apply -f {}", teams.path("many.yaml").display()),
    );
    let found = teams.reckon("guest", "history -A -o json");
    assert!(
        found.contains("prices")
            && found.contains("any object that you may not list")
            && !found.contains("other-"),
        "{found}"
    );
}
