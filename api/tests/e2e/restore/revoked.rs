//! A leaked token and a leaver's rights are revoked. A restore or a recovery for an unrelated mistake leaves them revoked.

use std::fs;
use std::process::{Command, Output};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, run, said_by};
use crate::harness::wait;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// A server with the namespace `team`.
struct Team(Cluster);

impl Team {
    fn kubectl(&self, line: &str) -> String {
        self.0.kubectl(&words(&format!("-n team {line}")))
    }

    fn reckon(&self, line: &str) -> Output {
        self.0.reckon(&words(line))
    }

    /// Creates an account, and a Secret of the same name with its token.
    fn create_token(&self, name: &str) -> String {
        self.kubectl(&format!("create serviceaccount {name}"));
        let annotations = json!({"kubernetes.io/service-account.name": name});
        let metadata = json!({"namespace": "team", "name": name, "annotations": annotations});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "kubernetes.io/service-account-token"});
        self.0.apply(&secret.to_string());
        self.token(name)
    }

    fn token(&self, secret: &str) -> String {
        let encoded = wait::until("a token", 30, || {
            let token = self.kubectl(&format!("get secret {secret} -o jsonpath={{.data.token}}"));
            (!token.is_empty()).then_some(token).ok_or("there is none")
        });
        String::from_utf8(STANDARD.decode(encoded).unwrap()).unwrap()
    }

    fn accepts(&self, token: &str) -> bool {
        let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}});
        let create = words("create --validate=false -f - -o json");
        let output = self.0.kubectl_with(&create, &review.to_string());
        let answer: Value = serde_json::from_slice(&output.stdout).unwrap();
        answer["status"]["authenticated"] == true
    }

    fn has_rights(&self, user: &str) -> bool {
        let line = format!("-n team auth can-i get secrets --as {user}");
        self.0.kubectl_with(&words(&line), "").status.success()
    }

    fn shell(&self, line: &str) {
        let mut bash = Command::new("bash");
        bash.args(["-c", line])
            .env("HOME", self.0.path(""))
            .env("KUBECONFIG", self.0.kubeconfig());
        let output = run(&mut bash, "");
        assert!(output.status.success(), "{line}: {}", said_by(&output));
    }
}

#[test]
#[ignore = "system"]
fn revoked_access_stays_revoked_in_a_restore_and_a_recovery() {
    let mut team = Team(Cluster::one_server());
    team.kubectl("create namespace team");
    let [leaked, of_account, of_app] = ["ci", "bot", "app"].map(|it| team.create_token(it));
    for line in [
        "create rolebinding leaver --clusterrole admin --user leaver",
        "create rolebinding staff --clusterrole admin --user mover --user stayer",
        "create rolebinding app --clusterrole admin --user app",
        "create deployment app --image none --replicas 0",
        "create configmap settings",
    ] {
        team.kubectl(line);
    }
    assert!(team.accepts(&leaked) && team.has_rights("leaver"));
    let moment = team.0.status()["members"][0]["revision"].take();

    // The revocations, and then two mistakes.
    team.kubectl("delete secret/ci rolebinding/leaver serviceaccount/bot");
    team.kubectl(
        r#"patch rolebinding staff --type json -p [{"op":"remove","path":"/subjects/0"}]"#,
    );
    team.kubectl("delete configmap settings");
    team.shell("kubectl -n team get -o yaml secret/app sa/app rolebinding/app deployment/app | kubectl delete -f -");
    let url = format!("file://{}", team.0.path("backups").display());
    team.0.reckon_json(&["backup", "create", "--to", &url]);

    let assert_only_mistakes_are_undone = |team: &Team| {
        team.kubectl("get configmap/settings deployment/app secret/app");
        assert!(team.has_rights("app") && team.has_rights("stayer"));
        assert!(!team.has_rights("leaver") && !team.has_rights("mover"));
        assert!(!team.accepts(&leaked) && !team.accepts(&of_account));
    };
    for source in [String::new(), format!(" --backup {url}")] {
        let output = team.reckon(&format!("restore -n team --at {moment}{source}"));
        let said = said_by(&output);
        assert_eq!(output.status.code(), Some(1), "{said}");
        assert_eq!(said.matches("Yes: ").count(), 3, "{said}");
        assert!(said.contains("--revert secrets/team/ci"), "{said}");
        assert_only_mistakes_are_undone(&team);
    }

    team.0.stop();
    let data_dir = team.0.path("server-1").display().to_string();
    fs::remove_dir_all(&data_dir).unwrap();
    let output = team.reckon(&format!(
        "recover --backup {url} --at {moment} --data-dir {data_dir}"
    ));
    let said = said_by(&output);
    assert!(output.status.success(), "{said}");
    assert!(said.contains("secrets/team/ci: admin revoked"), "{said}");
    team.0.up();

    // The bindings are back until the printed commands have run.
    assert!(team.has_rights("leaver") && team.has_rights("mover"));
    for command in said.lines().filter(|it| it.starts_with("    kubectl ")) {
        team.shell(command);
    }
    assert_only_mistakes_are_undone(&team);
    assert!(team.accepts(&of_app) && team.accepts(&team.token("bot")));
    team.0.stop();
}
