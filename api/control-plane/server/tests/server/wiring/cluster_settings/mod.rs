//! The object ClusterSettings on whole servers without sockets.

mod edits;
mod flags;
mod rights;

use crate::harness::{Server, Setup, caller_as};
use futures::future::BoxFuture;
use http::Request;
use http_body_util::Full;
use serde_json::{Value, json};
use std::time::Duration;

const OBJECT: &str = "/apis/reckon.dev/v1/clustersettings/cluster";
const RESTORE: &str = "/reckon/v1/restore";
const MASTER: (&str, &str) = ("admin", "system:masters");
/// [`bind`] makes her a cluster administrator.
const ANN: (&str, &str) = ("ann", "team");

struct Answer {
    code: u16,
    body: Value,
    warnings: Vec<String>,
}

impl Answer {
    #[track_caller]
    fn expect(self, code: u16, text: &str) -> Self {
        let body = self.body.to_string();
        assert!(
            self.code == code && body.contains(text),
            "expected {code} with {text:?}, got {}: {body}",
            self.code
        );
        self
    }

    fn revision(&self) -> u64 {
        self.body["metadata"]["resourceVersion"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap()
    }
}

fn with_flags(flags: &[&str]) -> Setup {
    Setup {
        flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        ..Setup::default()
    }
}

/// Sends `METHOD PATH` with a certificate of this name and group.
fn send<'a>(
    server: &'a Server,
    who: (&str, &str),
    request: &str,
    headers: &[(&str, &str)],
    body: Value,
) -> BoxFuture<'a, Answer> {
    let (method, path) = request.split_once(' ').unwrap();
    let content_type = match method {
        "PATCH" if path.contains("fieldManager") => "application/apply-patch+yaml",
        "PATCH" => "application/merge-patch+json",
        _ => "application/json",
    };
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header("content-type", content_type);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };

    let answer = server.ask(
        request.body(Full::new(body.into())).unwrap(),
        caller_as(Some(who)),
    );
    Box::pin(async move {
        let (code, headers, body) = answer.await;
        let warnings = headers.get_all("warning").iter();
        let warnings = warnings.map(|it| it.to_str().unwrap().to_owned()).collect();
        Answer {
            code,
            body,
            warnings,
        }
    })
}

async fn get(server: &Server, who: (&str, &str), path: &str) -> Answer {
    send(server, who, &format!("GET {path}"), &[], Value::Null).await
}

async fn edit(server: &Server, spec: Value) -> Answer {
    send(
        server,
        MASTER,
        &format!("PATCH {OBJECT}"),
        &[],
        json!({"spec": spec}),
    )
    .await
}

async fn undo(server: &Server, who: (&str, &str), revision: u64) -> Answer {
    send(
        server,
        who,
        &format!("POST {RESTORE}"),
        &[],
        json!({"undo": {"revision": revision}}),
    )
    .await
}

async fn spec(server: &Server) -> Value {
    get(server, MASTER, OBJECT).await.expect(200, "").body["spec"].take()
}

async fn bind(server: &Server, user: &str, role: &str) {
    let binding = json!({"metadata": {"name": user}, "roleRef": {"kind": "ClusterRole", "name": role}, "subjects": [{"kind": "User", "name": user}]});
    let (code, answer) = server
        .json(
            "POST",
            "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
            binding,
        )
        .await;
    assert_eq!(code, 201, "{answer}");
}

/// Those of its status that are about the settings.
async fn warnings(server: &Server) -> Vec<String> {
    let (_, status) = server.get("/reckon/v1/status").await;
    let all = types::json::items(&status["warnings"])
        .iter()
        .map(types::json::text);
    all.filter(|it| it.contains("cluster's settings"))
        .map(str::to_owned)
        .collect()
}

async fn eventually(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    for _ in 0..300 {
        if is_so().await {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("timed out waiting until {what}");
}

fn pod_security(level: &str) -> Value {
    let defaults = json!({"apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration", "defaults": {"enforce": level}});
    json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": [{"name": "PodSecurity", "configuration": defaults}]})
}

async fn accepts_privileged_pods(server: &Server) -> bool {
    let container = json!({"name": "c", "image": "i", "securityContext": {"privileged": true}});
    let pod = json!({"metadata": {"name": "root"}, "spec": {"containers": [container]}});
    let (code, answer) = server
        .json("POST", "/api/v1/namespaces/default/pods?dryRun=All", pod)
        .await;
    assert!(
        code == 201 || answer.to_string().contains("violates PodSecurity"),
        "{answer}"
    );
    code == 201
}
