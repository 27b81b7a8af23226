//! An extension API server that trusts only what `extension-apiserver-authentication` publishes.

use super::fixture::{
    Handler, answer, await_answer, body_of, ca, create, file, flag, get, grant, mock, send, start,
};
use crate::wiring::listener::fixture::{ADMIN, Client, Server, issue};
use apiserver::response::Body;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use types::json::{items, text};

const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
pub(super) const SERVICES: &str = "/api/v1/namespaces/default/services";
const TRUST: &str = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
const FISH: &str = "/apis/sea.io/v1/namespaces/default/fish";
const AGGREGATED: (&str, &str) = (
    "accept",
    "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList",
);

/// Serves discovery, a watch, an upgrade and a redirect, and otherwise describes the request.
async fn extension(mut request: Request<Incoming>) -> Response<Body> {
    let (path, mut response) = (request.uri().to_string(), answer(200, &Value::Null));
    if path == "/openapi/v3" {
        let entry = json!({"serverRelativeURL": "/openapi/v3/apis/sea.io/v1?hash=1"});
        return answer(200, &json!({"paths": {"apis/sea.io/v1": entry}}));
    } else if path.matches('/').count() == 3 {
        let fish = json!({"name": "fish", "namespaced": true, "kind": "Fish", "verbs": ["get"]});
        return answer(
            200,
            &json!({"kind": "APIResourceList", "resources": [fish]}),
        );
    } else if path.ends_with("?watch=1") {
        let events = stream::iter([Ok(Frame::data(Bytes::from("event\n")))]);
        *response.body_mut() =
            BodyExt::boxed_unsync(StreamBody::new(events.chain(stream::pending())));
    } else if path.ends_with("/moved") {
        response = answer(302, &Value::Null);
        response
            .headers_mut()
            .insert("location", "/api/v1/secrets".parse().unwrap());
    } else if let Some(protocol) = request.headers().get("upgrade").cloned() {
        let upgrading = hyper::upgrade::on(&mut request);
        tokio::spawn(async {
            let (mut from, mut to) = tokio::io::split(TokioIo::new(upgrading.await.unwrap()));
            drop(tokio::io::copy(&mut from, &mut to).await);
        });
        response = answer(101, &Value::Null);
        response.headers_mut().insert("upgrade", protocol);
        response
            .headers_mut()
            .insert("connection", "Upgrade".parse().unwrap());
    } else {
        let (mut identity, headers) = (Map::new(), request.headers());
        for name in headers.keys().map(|name| name.as_str()) {
            if ["x-remote-", "auth", "impersonate-"]
                .iter()
                .any(|prefix| name.starts_with(prefix))
            {
                let values = headers
                    .get_all(name)
                    .iter()
                    .map(|value| value.to_str().unwrap());
                identity.insert(name.to_owned(), values.collect());
            }
        }
        let line = format!("{} {path}", request.method());
        return answer(
            200,
            &json!({"line": line, "identity": identity, "body": body_of(request).await}),
        );
    }
    response
}

fn handler() -> Handler {
    Arc::new(|request| Box::pin(extension(request)))
}

/// `spec` gets the rest of its fields here.
pub(super) async fn register(server: &Server, name: &str, port: u16, mut spec: Value) {
    let (version, group) = name.split_once('.').unwrap();
    spec["service"] = json!({"namespace": "default", "name": "sea", "port": port});
    (spec["group"], spec["version"]) = (json!(group), json!(version));
    (spec["groupPriorityMinimum"], spec["versionPriority"]) = (json!(100), json!(100));
    create(
        server,
        API_SERVICES,
        json!({"metadata": {"name": name}, "spec": spec}),
    )
    .await;
}

/// The message of the condition `Available`, once it has `reason`.
pub(super) async fn await_reason(admin: &mut Client, name: &str, reason: &str) -> String {
    let has_reason = |_, found: &Value| found["status"]["conditions"][0]["reason"] == reason;
    let found = await_answer(admin, &format!("{API_SERVICES}/{name}"), &has_reason).await;
    text(&found["status"]["conditions"][0]["message"]).to_owned()
}

pub(super) fn external_service() -> Value {
    json!({"metadata": {"name": "sea"}, "spec": {"type": "ExternalName", "externalName": "localhost"}})
}

#[tokio::test(flavor = "multi_thread")]
async fn an_api_service_is_proxied_with_its_user_and_joins_discovery() {
    let server = start(Default::default()).await.unwrap();
    let (mut admin, sea_ca) = (server.http2(ADMIN).await, ca("sea"));
    let trust = await_answer(&mut admin, TRUST, &|code, _| code == 200).await;
    let proxy_cas = text(&trust["data"]["requestheader-client-ca-file"]);
    let port = mock(&sea_ca, "sea.default.svc", Some(proxy_cas), handler()).await;
    create(&server, SERVICES, external_service()).await;
    let bundle = |pem: String| json!({"caBundle": STANDARD.encode(pem)});
    register(&server, "v1.sea.io", port, bundle(sea_ca.pem())).await;
    register(&server, "v1beta1.sea.io", port, bundle(ca("other").pem())).await;
    let insecure = json!({"insecureSkipTLSVerify": true});
    register(&server, "v1beta1.metrics.k8s.io", port, insecure).await;
    await_reason(&mut admin, "v1.sea.io", "Passed").await;
    await_reason(&mut admin, "v1beta1.metrics.k8s.io", "Passed").await;
    let why = await_reason(&mut admin, "v1beta1.sea.io", "FailedDiscoveryCheck").await;
    assert!(why.contains("the TLS handshake failed"), "{why}");

    grant(
        &server,
        "ann",
        json!([{"verbs": ["*"], "apiGroups": ["sea.io"], "resources": ["fish"]}]),
    )
    .await;
    let headers = [
        ("impersonate-user", "ann"),
        ("impersonate-uid", "7"),
        ("impersonate-extra-a.io%2fscope", "all"),
        ("x-remote-user", "admin"),
        ("x-remote-group", "system:masters"),
        ("authorization", "Bearer secret"),
    ];
    let identity = json!({"x-remote-user": ["ann"], "x-remote-uid": ["7"], "x-remote-group": ["system:authenticated"], "x-remote-extra-a.io%2fscope": ["all"]});
    for (method, rest, body) in [
        ("GET", "?limit=1", Value::Null),
        ("POST", "", json!({"a": 1})),
        ("PUT", "/cod", json!({"a": 2})),
        ("PATCH", "/cod", json!({"a": 3})),
        ("DELETE", "/cod", Value::Null),
    ] {
        let line = format!("{method} {FISH}{rest}");
        let expected = json!({"line": line, "identity": identity, "body": body});
        assert_eq!(
            send(&mut admin, &line, &headers, body).await,
            (200, expected)
        );
    }
    for (path, code, message) in [
        (
            format!("{FISH}/cod/scale"),
            403,
            "cannot get resource \"fish/scale\"",
        ),
        (format!("{FISH}/cod%2Fscale"), 400, "encoded slash"),
        (format!("{FISH}/moved"), 502, ""),
        (
            FISH.replace("v1", "v1beta1"),
            503,
            "the TLS handshake failed",
        ),
    ] {
        let (found, answer) = get(&mut admin, &path, &headers).await;
        assert!(
            found == code && text(&answer["message"]).contains(message),
            "{path}: {found} {answer}"
        );
    }
    let past = format!("/at/{}", text(&trust["metadata"]["resourceVersion"]));
    let (code, refusal) = get(&mut admin, &format!("{past}{FISH}"), &[]).await;
    assert!(
        code == 400 && text(&refusal["message"]).contains("not in history"),
        "{refusal}"
    );
    let (_, then) = get(&mut admin, &format!("{past}/apis"), &[]).await;
    assert!(then["groups"].is_array() && !then.to_string().contains("sea.io"));

    let watch = admin
        .open(Request::get(format!("{FISH}?watch=1")), "")
        .await;
    let event = watch.into_body().frame().await.unwrap().unwrap();
    assert_eq!(event.into_data().unwrap(), "event\n");

    let mut stream = server.tls(ADMIN).await;
    let upgrade = "Host: a\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n";
    let request = format!("GET {FISH}/cod/console HTTP/1.1\r\n{upgrade}");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    assert!(head.starts_with(b"HTTP/1.1 101"));
    stream.write_u8(7).await.unwrap();
    assert_eq!(stream.read_u8().await.unwrap(), 7);

    let (_, group) = get(&mut admin, "/apis/sea.io", &[]).await;
    assert_eq!(group["preferredVersion"]["groupVersion"], "sea.io/v1");
    let (_, list) = get(&mut admin, "/apis/sea.io/v1", &[]).await;
    assert_eq!(list["resources"][0]["name"], "fish");
    let (_, all) = get(&mut admin, "/apis", &[AGGREGATED]).await;
    let groups = items(&all["items"]);
    let versions = groups[groups.len() - 2..].iter().flat_map(|group| {
        let summary = |one: &Value| {
            json!([
                group["metadata"]["name"],
                one["version"],
                one["freshness"],
                one["resources"][0]["resource"]
            ])
        };
        items(&group["versions"]).iter().map(summary)
    });
    assert_eq!(
        Value::from_iter(versions),
        json!([
            ["metrics.k8s.io", "v1beta1", "Current", "fish"],
            ["sea.io", "v1", "Current", "fish"],
            ["sea.io", "v1beta1", "Stale", null]
        ])
    );
    let (_, index) = get(&mut admin, "/openapi/v3", &[]).await;
    let url = text(&index["paths"]["apis/sea.io/v1"]["serverRelativeURL"]);
    assert_eq!(
        get(&mut admin, url, &[]).await.1["line"],
        "GET /openapi/v3/apis/sea.io/v1?hash=1"
    );

    let nodes = "/apis/metrics.k8s.io/v1beta1/nodes";
    assert_eq!(
        get(&mut admin, nodes, &[]).await.1["line"],
        format!("GET {nodes}")
    );
    let line = format!("DELETE {API_SERVICES}/v1beta1.metrics.k8s.io");
    assert_eq!(send(&mut admin, &line, &[], Value::Null).await.0, 200);
    assert_eq!(
        get(&mut admin, nodes, &[]).await.1["kind"],
        "NodeMetricsList"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn availability_names_what_is_missing_and_a_given_certificate_is_used() {
    let proxy_ca = ca("proxy");
    let (certificate, key) = issue(&proxy_ca, "aggregator", "none");
    let files = [proxy_ca.pem(), certificate.pem(), key.serialize_pem()].map(file);
    let server = start(vec![
        flag("requestheader-client-ca-file", &files[0]),
        flag("proxy-client-cert-file", &files[1]),
        flag("proxy-client-key-file", &files[2]),
    ]);
    let server = server.await.unwrap();
    let mut admin = server.http2(ADMIN).await;
    let port = mock(
        &ca("sea"),
        "sea.default.svc",
        Some(&proxy_ca.pem()),
        handler(),
    )
    .await;
    register(
        &server,
        "v1.sea.io",
        port,
        json!({"insecureSkipTLSVerify": true}),
    )
    .await;
    let why = await_reason(&mut admin, "v1.sea.io", "ServiceNotFound").await;
    assert_eq!(why, r#"service/sea in "default" is not present"#);

    let ports = |port: u16| json!({"metadata": {"name": "sea"}, "spec": {"ports": [{"name": "https", "port": port}]}});
    let slice = json!({"metadata": {"name": "sea", "labels": {"kubernetes.io/service-name": "sea"}}, "addressType": "IPv4", "endpoints": []});
    let slices = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
    let local = json!({"spec": {"service": null, "insecureSkipTLSVerify": null}});
    for (line, body, reason) in [
        (format!("POST {SERVICES}"), ports(1), "ServicePortError"),
        (
            format!("PATCH {SERVICES}/sea"),
            ports(port),
            "EndpointsNotFound",
        ),
        (format!("POST {slices}"), slice, "MissingEndpoints"),
        (
            format!("PATCH {SERVICES}/sea"),
            external_service(),
            "Passed",
        ),
        (format!("PATCH {API_SERVICES}/v1.sea.io"), local, "Local"),
    ] {
        let (code, answer) = send(&mut admin, &line, &[], body).await;
        assert!(code < 300, "{line}: {answer}");
        await_reason(&mut admin, "v1.sea.io", reason).await;
    }
    let (_, trust) = get(&mut admin, TRUST, &[]).await;
    assert_eq!(
        trust["data"]["requestheader-client-ca-file"],
        proxy_ca.pem()
    );
    assert_eq!(
        trust["data"]["requestheader-allowed-names"],
        r#"["aggregator"]"#
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_autoscaler_scales_by_an_external_metric() {
    let server = start(Default::default()).await.unwrap();
    let adapter: Handler = Arc::new(|request| {
        let path =
            "/apis/external.metrics.k8s.io/v1beta1/namespaces/default/queue?labelSelector=a%3Db";
        let user = "system:serviceaccount:kube-system:horizontal-pod-autoscaler";
        let is_query = request.uri() == path && request.headers()["x-remote-user"] == user;
        let values = Vec::from_iter(is_query.then(|| json!({"value": "30"})));
        Box::pin(async move { answer(200, &json!({"items": values})) })
    });
    let port = mock(&ca("sea"), "sea.default.svc", None, adapter).await;
    create(&server, SERVICES, external_service()).await;
    let (mut admin, name) = (server.http2(ADMIN).await, "v1beta1.external.metrics.k8s.io");
    register(&server, name, port, json!({"insecureSkipTLSVerify": true})).await;
    await_reason(&mut admin, name, "Passed").await;

    let sets = "/apis/apps/v1/namespaces/default/replicasets";
    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let set = json!({"metadata": {"name": "web"}, "spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template}});
    create(&server, sets, set).await;
    let external = json!({"metric": {"name": "queue", "selector": {"matchLabels": {"a": "b"}}}, "target": {"type": "AverageValue", "averageValue": "10"}});
    let autoscaler = json!({"metadata": {"name": "web"}, "spec": {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web"}, "maxReplicas": 9,
        "metrics": [{"type": "External", "external": external}],
    }});
    let autoscalers = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers";
    create(&server, autoscalers, autoscaler).await;
    let is_scaled = |_, set: &Value| set["spec"]["replicas"] == 3;
    await_answer(&mut admin, &format!("{sets}/web"), &is_scaled).await;
}
