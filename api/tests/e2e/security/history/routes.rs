//! Walks the table of Reckon's routes, and the reads of the past in the Kubernetes API, as a user of the namespace `shop`.

use std::fs::{self, File};
use std::process::{Child, Command};

use apiserver::filters::own_routes::{Needs, ROUTES};
use protocol::routes::PREFIX;
use serde_json::{Value, json};

use super::{Teams, assert_no_leak};
use crate::harness::api::{Answer, Api};
use crate::harness::cluster::reckon;
use crate::harness::wait;

const OWN: [&str; 3] = [
    "resource=secrets&namespace=shop&name=db",
    "resource=configmaps&namespace=shop&name=prices",
    "resource=pods&namespace=shop&name=victim",
];

pub fn check_every_route(teams: &Teams) {
    let ann = teams.api("ann");
    for route in ROUTES {
        let path = format!("{PREFIX}{}", route.path.replace('*', "x"));
        let send = |query: &str, body: &Value| {
            let (method, url) = (route.method.parse().unwrap(), format!("{path}?{query}"));
            let sent = ann.send(
                method,
                &url,
                "application/json",
                body.to_string().into(),
                60,
            );
            sent.unwrap()
        };
        match route.needs {
            Needs::Cluster(..) | Needs::Administrator => {
                assert_eq!(send("namespace=shop", &json!({})).code, 403, "{path}");
            }
            Needs::Path => assert_no_leak(&path, &send("", &json!({})).body.to_string()),
            Needs::Namespaced(..) | Needs::Discovery => {
                let mut answered = 0;
                for (query, body) in requests(teams, route.path) {
                    let Answer { code, body } = send(&query, &body);
                    assert!(code < 500, "{path}?{query}: {body}");
                    assert_no_leak(&format!("{path}?{query}"), &body.to_string());
                    answered += u32::from(code == 200);
                }
                assert!(answered > 0, "{path} answered nothing");
                check_naming_the_other(teams, &path, &send);
            }
        }
    }
    assert_eq!(ann.get("/reckon/v1/no-such-route").code, 403);
    assert_eq!(teams.api("admin").get("/reckon/v1/no-such-route").code, 404);
}

/// Queries and bodies that do not name the other team.
fn requests(teams: &Teams, route: &str) -> Vec<(String, Value)> {
    let (start, past) = (teams.start, teams.past);
    let revisions = start..=teams.revision();
    let with = |queries: &[&str], rest: &str| {
        Vec::from_iter(queries.iter().map(|it| format!("{it}&{rest}")))
    };
    let scopes = [
        "namespace=shop",
        "namespace=",
        "resource=configmaps",
        "resource=nodes&namespace=shop",
        "resource=zb",
        "resource=secrets&namespace=shop&showSecrets=true",
        OWN[0],
    ];
    let queries = match route {
        "history" => with(&OWN, ""),
        "blame" | "yaml" => [with(&OWN, ""), with(&OWN, &format!("at={past}"))].concat(),
        "node-requests" => [
            "name=simulated-1".to_owned(),
            format!("name=simulated-1&at={past}"),
        ]
        .iter()
        .flat_map(|it| with(&scopes[..2], it))
        .collect(),
        "changes" => {
            let fields = [
                "field=data",
                "field=data.key",
                "field=metadata",
                "user=admin",
                "limit=1",
                "access=true",
            ];
            [
                with(&scopes, "unfold=true&objects=true&limit=1000"),
                with(&fields, ""),
            ]
            .concat()
        }
        "why" => {
            let from = revisions.map(|revision| format!("{}&revision={revision}", OWN[1]));
            from.chain(with(&OWN, "state=true&diagnose=true")).collect()
        }
        "effects" => revisions
            .map(|at| format!("namespace=shop&revision={at}"))
            .collect(),
        "diff" => [
            with(
                &scopes,
                &format!("from={past}&observed=true&managedFields=true"),
            ),
            with(&scopes, &format!("from={start}&to={past}&limit=1")),
        ]
        .concat(),
        "replay" => with(
            &["verbose=true", "breakOn=zb/a", "breakOn=pod/victim"],
            &format!("namespace=shop&from={start}"),
        ),
        "faults" => [
            String::new(),
            format!("at={past}"),
            format!("affectedBy={past}"),
        ]
        .iter()
        .flat_map(|it| with(&scopes[..2], it))
        .collect(),
        "health" => with(&scopes[..2], &format!("from={start}")),
        "rights" => with(
            &["user=ann", "user=auditor", "user=admin"],
            "namespace=shop",
        ),
        "objects" => ["text=e", "text=a", "text=d"]
            .iter()
            .flat_map(|text| with(&scopes[..2], text))
            .collect(),
        "holders" => with(&scopes[..2], &format!("since={start}")),
        "plan" => {
            let delete = |resource, namespace, name| json!({"delete": [{"resource": resource, "namespace": namespace, "name": name}]});
            let bodies = [
                files("shop", "prices2"),
                delete("pods", "shop", "victim"),
                delete("namespaces", "", "shop"),
                json!({"lose": "!absent"}),
            ];
            return bodies
                .map(|body| ("namespace=shop".to_owned(), body))
                .into();
        }
        "resource" => [
            "namespace=shop".to_owned(),
            format!("namespace=shop&at={past}"),
        ]
        .iter()
        .flat_map(|it| with(&["resource=zb", "resource=deploy"], it))
        .collect(),
        "revision" | "openapi.json" => vec![String::new()],
        "restore" => {
            let bodies = [
                json!({"at": past.to_string(), "dryRun": true, "namespace": "shop"}),
                json!({"at": start.to_string(), "dryRun": true, "namespace": "shop"}),
                json!({"at": start.to_string(), "dryRun": true}),
                json!({"at": past.to_string(), "dryRun": true, "namespace": "shop", "resource": "secrets", "name": "db"}),
            ];
            return bodies
                .map(|body| ("namespace=shop".to_owned(), body))
                .into();
        }
        "apply" => {
            return vec![(
                "namespace=shop&fieldManager=m&dryRun=All".to_owned(),
                files("shop", "prices2"),
            )];
        }
        other => panic!("add requests that would make the route {other} leak"),
    };
    Vec::from_iter(queries.into_iter().map(|query| (query, Value::Null)))
}

fn files(namespace: &str, name: &str) -> Value {
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": namespace, "name": name}});
    json!({"files": [{"name": "f", "text": map.to_string()}]})
}

/// An object that exists and one that does not get the same answer.
fn check_naming_the_other(teams: &Teams, path: &str, send: &dyn Fn(&str, &Value) -> Answer) {
    if path.ends_with("/revision") {
        return;
    }
    let past = teams.past;
    let [real, absent] = [("rival", "zebra"), ("nowhere", "unnamed")].map(|(namespace, name)| {
        let object = format!("resource=configmaps&namespace={namespace}&name={name}");
        let restore = json!({"at": past.to_string(), "dryRun": true, "namespace": namespace, "resource": "configmaps", "name": name});
        let answer = match path.trim_start_matches(PREFIX) {
            "restore" => send("namespace=shop", &restore),
            "apply" | "plan" => send("namespace=shop&fieldManager=m", &files(namespace, name)),
"rights" => send(&format!("user=ann&namespace={namespace}"), &Value::Null),
            "changes" => send(&object, &Value::Null),
            _ => send(&format!("{object}&from={past}"), &Value::Null),
        };
        let body = answer.body.to_string();
        (answer.code, body.replace(namespace, "").replace(name, ""))
    });
    assert_eq!(real, absent, "{path}");
}

pub fn check_the_kubernetes_api(teams: &Teams) {
    let (ann, past) = (teams.api("ann"), teams.past);
    let secrets = "/api/v1/namespaces/shop/secrets";
    let exact = |at| format!("{secrets}?resourceVersion={at}&resourceVersionMatch=Exact");
    let watch = |at| format!("{secrets}?resourceVersion={at}&watch=true&timeoutSeconds=1");
    let current = ann.get(&format!("{secrets}/db")).body["metadata"]["resourceVersion"].take();
    let current: u64 = current.as_str().unwrap().parse().unwrap();
    for (path, code) in [
        (format!("/at/{past}/api/v1/namespaces/shop/configmaps"), 200),
        (format!("/at/{past}/api/v1/configmaps"), 403),
        (format!("/at/{past}/apis"), 200),
        (format!("/at/{past}/apis/example.com/v1"), 404),
        (format!("/at/{past}/openapi/v3/apis/example.com/v1"), 404),
        (format!("/at/{past}{secrets}"), 403),
        (format!("/at/{past}{secrets}/db"), 403),
        (exact(past), 410),
        (watch(past), 410),
        // Only the present version follows.
        (exact(current), 200),
        (watch(current - 1), 200),
    ] {
        let answer = ann.get(&path);
        assert_eq!(answer.code, code, "{path}: {}", answer.body);
        assert_no_leak(&path, &answer.body.to_string());
    }
    assert_eq!(teams.api("admin").get(&exact(past)).code, 200);
    let outcome = |api: &Api| api.get("/reckon/v1/history?id=guessed&namespace=shop").code;
    let (admin, map) = (teams.api("admin"), br#"{"metadata": {"name": "zebra-2"}}"#);
    let (post, maps) = (http::Method::POST, "/api/v1/namespaces/rival/configmaps");
    let sent = admin.send_called("guessed", post, maps, "application/json", map.into(), 30);
    assert_eq!(
        [sent.unwrap().code, outcome(&admin), outcome(&ann)],
        [201, 200, 404]
    );
}

struct Follower(Child);

impl Drop for Follower {
    fn drop(&mut self) {
        // It may have ended already.
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

/// A stream shows what the user may read at the time of each page.
pub fn check_follow(teams: &Teams) {
    let log = teams.path("followed");
    let mut command = Command::new(reckon());
    command.args(["history", "-A", "--follow", "--kubeconfig"]);
    let command = command.arg(teams.kubeconfig("ann"));
    let _follower = Follower(command.stdout(File::create(&log).unwrap()).spawn().unwrap());
    let shown = |name: &str| {
        let text = fs::read_to_string(&log).unwrap();
        (text.contains(name)).then_some(text).ok_or(name.to_owned())
    };
    let create = |namespace: &str, name: &str| {
        teams.kubectl(&format!("create configmap {name} -n {namespace}"))
    };
    teams.kubectl("create namespace lent");
    teams.kubectl("create rolebinding ann -n lent --user ann --clusterrole view");
    create("lent", "allowed");
    wait::until("a change is followed", 20, || shown("configmap/allowed"));
    teams.kubectl("delete rolebinding ann -n lent");
    create("lent", "zebra");
    create("rival", "zebra-3");
    create("shop", "last");
    let text = wait::until("the last change is followed", 20, || {
        shown("configmap/last")
    });
    assert_no_leak("follow", &text);
}
