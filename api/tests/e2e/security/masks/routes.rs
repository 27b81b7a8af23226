//! Every route of Reckon's own API, and the reads of the past in the Kubernetes API.

use protocol::routes::{NAME_SEGMENT, PREFIX, ROUTES};
use serde_json::{Value, json};

use super::{Scene, User};
use crate::harness::api::{Answer, Api};

#[rustfmt::skip]
const RESOURCES: [&str; 8] = [
    "secrets", "configmaps", "services", "pods", "apps/deployments", "apps/statefulsets", "batch/cronjobs", "example.com/widgets",
];

/// The routes that return no object, or that only an administrator may use. The other users send them an empty request.
#[rustfmt::skip]
const WITHOUT_OBJECTS: &[&str] = &[
    "restore/upload", "backup/base", "backup/events", "backup/keys", "backup/recovery", "recovery-key", "retention", "usage", "holds",
    "holds/{name}", "clock", "source-audit", "source-admission", "status", "verify", "checkpoint", "members", "members/transfer-leader",
    "members/{name}/history", "members/{name}/promote", "members/{name}/remove", "upgrade", "upgrade/finish", "tokens", "tokens/{name}",
    "certificates", "token-keys", "token-keys/rotate", "token-keys/{name}", "revocations", "encryption", "encryption/enable",
    "encryption/rotate", "shred", "ca", "join", "servers", "resource", "revision", "openapi.json",
];

struct Request {
    query: String,
    body: Value,
}

pub(super) fn check(scene: &Scene, user: User) {
    let url = format!("https://127.0.0.1:{}", scene.cluster.port);
    let api = Api::new(&scene.kubeconfig(user), &url);
    for route in ROUTES {
        let path = format!("{PREFIX}{}", route.path.replace(NAME_SEGMENT, "none"));
        let send = |request: &Request| {
            let path = scene.expand(&format!("{path}?namespace=shop&{}", request.query));
            let body = scene.expand(&request.body.to_string()).into_bytes();
            let answer = api.send(
                route.method.parse().unwrap(),
                &path,
                "application/json",
                body,
                60,
            );
            (answer.unwrap(), path)
        };

        // Programs get the Secrets that their user may see. So the administrator only shows that the requests are valid.
        if user == User::Administrator {
            for (answer, path) in requests(route.path).iter().flatten().map(send) {
                assert_eq!(answer.code, 200, "{path}: {}", answer.body);
            }
            continue;
        }

        let empty = || vec![post(json!({}))];
        for (answer, path) in requests(route.path).unwrap_or_else(empty).iter().map(send) {
            user.assert_no_leak(&path, &answer.body.to_string());
        }
    }
    check_the_kubernetes_api(scene, user, &api);
}

fn post(body: Value) -> Request {
    Request {
        query: "fieldManager=test&dryRun=All".to_owned(),
        body,
    }
}

/// None for a route without objects.
fn requests(route: &str) -> Option<Vec<Request>> {
    let get = |query: &str| Request {
        query: query.to_owned(),
        body: Value::Null,
    };
    let of_each = |query: &str| {
        Vec::from(RESOURCES.map(|it| get(&format!("resource={it}&name=app&{query}"))))
    };
    // In the past it is refused, because a pod's working directory may not change.
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "app"},
        "spec": {"containers": [{"name": "web", "image": "web", "workingDir": "/"}]},
    });
    let files = json!([{"name": "file", "text": pod.to_string()}]);

    Some(match route {
        "history" => of_each(""),
        "blame" | "yaml" => of_each("at=FIRST"),
        "node-requests" => vec![get("name=none&at=FIRST")],
        "why" => ["state=true&diagnose=true", "state=true&diagnose=true&at=SECOND"]
            .into_iter()
            .flat_map(of_each)
            .collect(),
        "changes" => Vec::from(
            [
                "unfold=true&objects=true&limit=1000",
                "unfold=true&objects=true&showSecrets=true&limit=1000",
                "field=data.password",
                "field=spec.template.spec.containers.env",
                "field=metadata.annotations",
                "access=true",
            ]
            .map(get),
        ),
        "diff" => vec![
            get("from=START&to=FIRST&observed=true&managedFields=true"),
            get("from=FIRST&observed=true"),
            get("from=FIRST&form=yaml"),
        ],
        "faults" => vec![get(""), get("at=SECOND"), get("affectedBy=MAP_CHANGE")],
        "objects" => vec![get("text=app")],
        "health" => vec![get("from=START")],
        "rights" => vec![get("user=Viewer")],
        "holders" => vec![get("since=START")],
        "effects" => vec![get("revision=MAP_CHANGE")],
        "replay" => vec![get("from=START&verbose=true")],
        "events" => vec![get("from=START&limit=1000")],
        "chain" => vec![get("after=START")],
        "plan" => vec![post(json!({"at": "FIRST", "files": files}))],
        "apply" => vec![post(json!({"files": files}))],
        "restore" => Vec::from(
            [
                json!({"namespace": "shop", "dryRun": true, "at": "FIRST"}),
                json!({"namespace": "shop", "dryRun": true, "undo": {"since": "FIRST", "until": "SECOND"}}),
                json!({"namespace": "shop", "dryRun": true, "undo": {"since": "SECOND"}}),
            ]
            .map(post),
        ),
        other if WITHOUT_OBJECTS.contains(&other) => return None,
        other => panic!("add requests that would make the route {other} return a masked value"),
    })
}

fn check_the_kubernetes_api(scene: &Scene, user: User, api: &Api) {
    for resource in RESOURCES {
        let root = match resource.split_once('/') {
            Some((group, plural)) => format!("apis/{group}/v1/namespaces/shop/{plural}"),
            None => format!("api/v1/namespaces/shop/{resource}"),
        };
        let is_allowed = match resource {
            "secrets" => user == User::Administrator,
            _ => user.sees_removed_values(),
        };

        let list = format!("/at/{}/{root}", scene.first);
        for path in [
            list.clone(),
            format!("{list}/app"),
            list.replace("/namespaces/shop", ""),
        ] {
            let Answer { code, body } = api.get(&path);
            assert_eq!(
                code,
                if is_allowed { 200 } else { 403 },
                "{user:?}: {path}: {body}"
            );
            if !is_allowed {
                user.assert_no_leak(&path, &body.to_string());
            }
        }
    }
}
