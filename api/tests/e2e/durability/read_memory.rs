//! Many requests to every route of Reckon's own API at once, over a history of large objects.

use std::collections::BTreeSet;

use hyper::Method;
use protocol::routes::{ROUTES, Route};
use serde_json::{Value, json};

use super::lab::{Lab, MAPS, call};
use crate::harness::api::Api;

const LIMIT_BYTES: u64 = 1_500_000_000;
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";

/// The status codes of so many equal requests at once.
fn storm(
    lab: &Lab,
    user: &str,
    count: usize,
    (method, path, body): &(Method, String, Value),
) -> BTreeSet<u16> {
    let apis = Vec::from_iter(
        (0..count).map(|_| Api::new(&lab.hosts.path(user), "https://198.51.100.1:6443")),
    );
    let codes = std::thread::scope(|scope| {
        let requests = Vec::from_iter(
            apis.iter()
                .map(|api| scope.spawn(|| call(api, method.clone(), path, body).code)),
        );
        BTreeSet::from_iter(requests.into_iter().map(|it| it.join().unwrap()))
    });
    let peak: u64 = lab
        .sh("awk '/VmHWM/ { print $2 }' /proc/$(cat s1/server.pid)/status")
        .trim()
        .parse()
        .unwrap();
    println!(
        "{user}: {method} {path}: {codes:?}, peak {} MB",
        peak / 1_000
    );
    assert!(
        peak * 1_024 < LIMIT_BYTES && !codes.contains(&500),
        "{method} {path}"
    );
    codes
}

/// A route that is not named here gets the parameters that most routes share.
fn costly_request(route: &Route, moment: u64) -> (Method, String, Value) {
    let query = match route.path {
        "faults" => format!("at={moment}"),
        "health" | "diff" => format!("from={moment}"),
        "changes" => "namespace=default&unfold=true&limit=1000".to_owned(),
        "replay" | "verify" | "events" | "chain" | "backup/events" => {
            "from=1&limit=1000".to_owned()
        }
        "backup/base" => {
            format!("continue=%7B%22revision%22:{moment},%22page%22:0,%22resource%22:%22%22%7D")
        }
        "rights" | "effects" => format!("user=ann&at={moment}&revision={moment}"),
        _ => "resource=configmaps&namespace=default&name=large&limit=1000&state=true&diagnose=true"
            .to_owned(),
    };
    let body = match route.path {
        "restore" => json!({"dryRun": true, "namespace": "default", "at": moment.to_string()}),
        _ => Value::Null,
    };
    (
        route.method.parse().unwrap(),
        format!(
            "/reckon/v1/{}?{query}",
            route.path.replace("{name}", "absent")
        ),
        body,
    )
}

#[test]
#[ignore = "long"]
fn full_no_route_takes_a_server_beyond_its_memory() {
    let lab = Lab::new(1, "").form(1);
    lab.sh("reckon retention set --namespace-budget off; for user in ann nobody; do reckon kubeconfig --user $user > $user; done");
    lab.sh("kubectl create clusterrolebinding ann --user ann --clusterrole cluster-admin; prlimit --pid $(cat s1/server.pid) --data=8000000000");
    let (admin, ann) = (
        lab.api(1),
        Api::new(&lab.hosts.path("ann"), "https://198.51.100.1:6443"),
    );
    for number in 0..60 {
        let labels = json!({"app": format!("d{number}")});
        let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "none", "args": ["a".repeat(900_000)]}]}});
        let body = json!({"metadata": {"name": labels["app"]}, "spec": {"replicas": 0, "selector": {"matchLabels": labels}, "template": template}});
        assert_eq!(call(&admin, Method::POST, DEPLOYMENTS, &body).code, 201);
    }
    let moment = lab.status(1)["revision"].as_u64().unwrap();
    assert_eq!(
        call(&admin, Method::DELETE, DEPLOYMENTS, &Value::Null).code,
        200
    );
    assert_eq!(
        call(
            &ann,
            Method::POST,
            MAPS,
            &json!({"metadata": {"name": "large"}, "data": {"a": "x".repeat(1_000_000)}})
        )
        .code,
        201
    );
    for number in 0..200 {
        assert_eq!(
            call(
                &ann,
                Method::PATCH,
                &format!("{MAPS}/large"),
                &json!({"data": {"n": number.to_string()}})
            )
            .code,
            200
        );
    }

    let health = (
        Method::GET,
        format!("/reckon/v1/health?from={moment}"),
        Value::Null,
    );
    assert_eq!(storm(&lab, "nobody", 100, &health), [200].into());
    let undo =
        json!({"dryRun": true, "namespace": "default", "undo": {"user": "ann", "since": "1"}});
    let undo = (
        Method::POST,
        "/reckon/v1/restore?namespace=default".to_owned(),
        undo,
    );
    assert_eq!(storm(&lab, "ann", 1, &undo), [200].into());
    assert!(storm(&lab, "ann", 8, &undo).is_subset(&[200, 429].into()));
    storm(
        &lab,
        "ann",
        16,
        &(
            Method::GET,
            format!("/at/{moment}{DEPLOYMENTS}"),
            Value::Null,
        ),
    );
    for route in ROUTES {
        storm(&lab, "ann", 16, &costly_request(route, moment));
    }
    lab.write(1, "afterwards", 1);
}

#[test]
#[ignore = "long"]
fn full_another_namespaces_past_does_not_stop_why_and_plan() {
    let lab = Lab::new(1, "").form(1);
    lab.sh("reckon retention set --namespace-budget off; kubectl create namespace team");
    lab.sh("kubectl -n team create deployment web --image none; kubectl -n team create rolebinding ann --clusterrole edit --user ann");
    let admin = lab.api(1);
    for number in 0..300 {
        let body = json!({"metadata": {"name": format!("large-{number}")}, "data": {"a": "x".repeat(1_000_000)}});
        assert_eq!(call(&admin, Method::POST, MAPS, &body).code, 201);
    }
    let moment = lab.status(1)["revision"].as_u64().unwrap();
    for number in 0..300 {
        let path = format!("{MAPS}/large-{number}");
        assert_eq!(call(&admin, Method::DELETE, &path, &Value::Null).code, 200);
    }
    let flags = format!("--as ann -n team --at {moment}");
    let why = lab.sh(&format!("reckon why deployment/web {flags}"));
    assert!(
        why.contains("0 of 1 pods") && !why.contains("a trial in a sandbox"),
        "{why}"
    );
    lab.says(
        &format!("reckon plan --delete deployment/web {flags}"),
        "Pods: 1 stop",
    );
}
