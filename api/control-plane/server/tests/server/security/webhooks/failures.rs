//! Webhooks that fail, are slow, or answer what they may not.

use super::*;
use admission::write::Origin;
use apiserver::registry::{Plan, Writer};
use eventstore::{Actor, Cause, Intent, Key, View};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use types::access::{Access, Decision, Requester, User};
use types::write::Operation;

#[tokio::test(flavor = "multi_thread")]
async fn the_failure_policy_covers_failed_calls_and_not_bad_patches() {
    let server = server().await;
    let failed = "Internal error occurred: failed calling webhook \"w.example.com\": ";
    let rows: [(&str, crate::harness::webhook::Answer, u16, &str, bool); 8] = [
        (
            VALIDATING,
            unreachable,
            500,
            &format!("{failed}failed to call webhook: connection refused"),
            true,
        ),
        (MUTATING, unreachable, 500, failed, true),
        (
            VALIDATING,
            |_| add("/data/a", json!("b")),
            500,
            "validating webhook may not return response.patch",
            true,
        ),
        (
            MUTATING,
            deny,
            403,
            "admission webhook \"w.example.com\" denied the request: denied by the mock",
            false,
        ),
        (
            MUTATING,
            |_| add("/no/such", json!(1)),
            500,
            "doc is missing path",
            false,
        ),
        (
            MUTATING,
            |_| add("/data", json!(1)),
            500,
            "returned an invalid object",
            false,
        ),
        (
            MUTATING,
            |_| add("/metadata/namespace", json!("kube-system")),
            500,
            "may not change metadata.namespace",
            false,
        ),
        (
            MUTATING,
            |_| add("/metadata/name", json!("Not A Name")),
            422,
            "metadata.name",
            false,
        ),
    ];
    for (collection, answer, code, part, is_ignorable) in rows {
        for policy in ["Fail", "Ignore"] {
            let fields = with(on("CREATE", "configmaps"), "failurePolicy", json!(policy));
            Mock::install(&server, collection, "w", fields, answer).await;
            let (found, status) = server
                .json("POST", &format!("{MAPS}?dryRun=All"), map("a", "1"))
                .await;
            if policy == "Ignore" && is_ignorable {
                assert_eq!(found, 201, "{status}")
            } else {
                assert!(
                    found == code && text(&status["message"]).contains(part),
                    "{part}: {status}"
                )
            }
            ok(&server, "DELETE", &format!("{collection}/w"), json!({})).await;
        }
    }
    ok(&server, "POST", MAPS, map("a", "1")).await;
    Mock::install(&server, MUTATING, "w", on("DELETE", "configmaps"), |_| {
        add("/a", json!(1))
    })
    .await;
    let (_, status) = server.json("DELETE", &format!("{MAPS}/a"), json!({})).await;
    assert!(
        text(&status["message"]).contains("attempted to modify the object"),
        "{status}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_slow_webhook_meets_its_own_timeout_or_the_requests() {
    let server = server().await;
    let fields = with(on("CREATE", "configmaps"), "timeoutSeconds", json!(1));
    let mock = Mock::install(&server, MUTATING, "slow", fields, allow).await;
    mock.answer_up_to(0);
    let (code, status) = server.json("POST", MAPS, map("a", "1")).await;
    let end = format!(
        "Post \"{}?timeout=1s\": context deadline exceeded",
        mock.url
    );
    assert!(
        code == 500 && text(&status["message"]).ends_with(&end),
        "{status}"
    );

    let (path, ignore) = (
        format!("{MUTATING}/slow"),
        r#"[{"op": "add", "path": "/webhooks/0/failurePolicy", "value": "Ignore"}]"#,
    );
    let patched = server.send("PATCH", &path, "application/json-patch+json", ignore.into());
    assert_eq!(patched.await.0, 200);
    let (code, status) = server
        .json("POST", &format!("{MAPS}?timeout=300ms"), map("a", "1"))
        .await;
    assert!(
        code == 504 && text(&status["message"]).contains("slow.example.com"),
        "{status}"
    );
    ok(&server, "POST", MAPS, map("a", "1")).await;

    let metrics = async || text(&server.get("/metrics").await.1).to_owned();
    let labels = r#"name="slow.example.com",phase="mutating""#;
    let page = metrics().await;
    for sample in [
        format!("reckon_admission_webhook_calls_total{{{labels},outcome=\"failed\"}} 2"),
        format!("reckon_admission_webhook_calls_total{{{labels},outcome=\"ignored\"}} 1"),
        format!("reckon_admission_webhook_duration_seconds_count{{{labels}}} 3"),
    ] {
        assert!(page.contains(&sample), "{sample} in {page}");
    }
    ok(&server, "DELETE", &path, json!({})).await;
    ok(&server, "POST", MAPS, map("b", "1")).await;
    assert!(!metrics().await.contains("slow.example.com"));
}

#[tokio::test(flavor = "multi_thread")]
async fn validating_webhooks_run_at_once_and_warn_also_with_a_denial() {
    let server = server().await;
    let fields = with(
        on("CREATE", "configmaps"),
        "admissionReviewVersions",
        json!(["v9", "v1beta1"]),
    );
    let first = Mock::install(&server, VALIDATING, "a", fields, deny).await;
    let warn = |_: &Value| json!({"allowed": true, "warnings": ["take care"]});
    let second = Mock::install(&server, VALIDATING, "b", on("CREATE", "configmaps"), warn).await;
    first.answer_up_to(0);
    let posting = server.exchange(
        "POST",
        MAPS,
        "application/json",
        map("a", "1").to_string().into(),
    );
    let ((code, headers, _), ()) = tokio::join!(posting, async {
        second.called(1).await;
        first.release();
    });
    assert_eq!(
        (code, headers["warning"].to_str().unwrap()),
        (403, r#"299 - "take care""#)
    );
    assert_eq!(first.reviews()[0]["apiVersion"], "admission.k8s.io/v1beta1");
}

#[tokio::test(flavor = "multi_thread")]
async fn match_conditions_select_and_fail_by_the_failure_policy() {
    let server = server().await;
    let fields = || when(on("CREATE", "configmaps"), "object.data.k == 'deny'");
    let empty = |name: &str| json!({"metadata": {"name": name}});
    let mock = Mock::install(
        &server,
        VALIDATING,
        "w",
        with(fields(), "failurePolicy", json!("Ignore")),
        deny,
    )
    .await;
    ok(&server, "POST", MAPS, map("a", "1")).await;
    ok(&server, "POST", MAPS, empty("b")).await;
    assert_eq!(server.json("POST", MAPS, map("c", "deny")).await.0, 403);
    Mock::install(&server, MUTATING, "w", fields(), allow).await;
    let (code, status) = server.json("POST", MAPS, empty("d")).await;
    assert!(
        code == 403 && text(&status["message"]).contains("no such key: data"),
        "{status}"
    );
    assert_eq!(mock.calls(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_webhook_sees_or_protects_a_configuration() {
    let server = server().await;
    for collection in [MUTATING, VALIDATING] {
        Mock::install(&server, collection, "all", on("*", "*/*"), unreachable).await;
    }
    assert_eq!(server.json("POST", MAPS, map("a", "1")).await.0, 500);
    for collection in [VALIDATING, MUTATING] {
        let path = format!("{collection}/all");
        ok(
            &server,
            "PATCH",
            &path,
            json!({"metadata": {"labels": {"a": "b"}}}),
        )
        .await;
        ok(&server, "DELETE", &path, json!({})).await;
    }
    ok(&server, "POST", MAPS, map("a", "1")).await;
}

#[derive(Default)]
struct Audited(User, Mutex<BTreeMap<String, String>>);

impl Requester for Audited {
    fn user(&self) -> &User {
        &self.0
    }

    fn decide(&self, _: &User, _: &Access) -> Decision {
        Decision::Allow(String::new())
    }

    fn annotate(&self, key: &str, value: String) {
        self.1.lock().unwrap().insert(key.to_owned(), value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_annotations_tell_what_each_webhook_did_but_hold_no_secret() {
    let server = server().await;
    let fields = || {
        with(
            on("CREATE", "configmaps secrets"),
            "failurePolicy",
            json!("Ignore"),
        )
    };
    let annotate = |_: &Value| {
        with(
            add("/data/added", json!("eA==")),
            "auditAnnotations",
            json!({"why": "test"}),
        )
    };
    Mock::install(&server, MUTATING, "a", fields(), annotate).await;
    Mock::install(&server, VALIDATING, "b", fields(), unreachable).await;
    let mut expected = json!({
        "a.example.com/why": "test",
        "failed-open.validating.webhook.admission.k8s.io/round_0_index_0": "b.example.com",
        "mutation.webhook.admission.k8s.io/round_0_index_0": r#"{"configuration":"a","webhook":"a.example.com","mutated":true}"#,
    });
    for resource in ["secrets", "configmaps"] {
        let (registry, requester) = (server.api.registry(), Arc::new(Audited::default()));
        let writer = Writer {
            origin: Origin::Client,
            request: &mut server.replica().request(
                Actor::Server {
                    name: "test".into(),
                },
                Cause::default(),
            ),
            requester: Some(requester.clone()),
            deadline: tokio::time::Instant::now() + Duration::from_secs(30),
            dry_run: true,
        };
        let mut planner = |_: &View| {
            let object =
                json!({"metadata": {"name": "a", "namespace": "default"}, "data": {"k": "eA=="}});
            let write = registry.resolve(
                Key::new(resource, "default", "a"),
                Operation::Create(object),
            )?;
            Ok(Plan::new(Intent::Create, vec![write]))
        };
        registry.write(writer, &mut planner).await.unwrap();
        assert_eq!(json!(*requester.1.lock().unwrap()), expected, "{resource}");
        expected["patch.webhook.admission.k8s.io/round_0_index_0"] = json!(
            r#"{"configuration":"a","webhook":"a.example.com","patch":[{"op":"add","path":"/data/added","value":"eA=="}],"patchType":"JSONPatch"}"#
        );
    }
}
