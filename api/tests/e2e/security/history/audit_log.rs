//! The audit log of the whole test, in a file and at a webhook.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::webhooks::Webhooks;
use super::{Teams, assert_no_past_value, text_of};
use crate::harness::wait;

const POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
- {level: Metadata, users: [auditor], resources: [{group: reckon.dev, resources: [checkpoints]}]}
- {level: RequestResponse, resources: [{resources: [secrets]}, {group: authentication.k8s.io}]}
- {level: None}
";

const TOKEN_REVIEWS: &str = "/apis/authentication.k8s.io/v1/tokenreviews";
const TOKEN_REVIEW: &str = r#"{"kind": "TokenReview", "spec": {"token": "hush-6"}}"#;

pub fn flags(folder: &Path, webhooks: &Webhooks) -> Vec<String> {
    let [policy, log, webhook] =
        ["policy.yaml", "audit.log", "webhook.yaml"].map(|it| folder.join(it));
    fs::write(&policy, POLICY).unwrap();
    fs::write(&webhook, webhooks.kubeconfig()).unwrap();
    let flags = [
        ["--audit-policy-file", text_of(&policy)],
        ["--audit-log-path", text_of(&log)],
        ["--audit-webhook-config-file", text_of(&webhook)],
        ["--authorization-webhook-config-file", text_of(&webhook)],
        ["--audit-webhook-initial-backoff", "10ms"],
        ["--audit-webhook-batch-max-wait", "100ms"],
    ];
    Vec::from_iter(flags.concat().into_iter().map(str::to_owned))
}

pub fn check(teams: &Teams, webhooks: &Webhooks) {
    teams
        .cluster
        .kubectl_with(&["create", "--raw", TOKEN_REVIEWS, "-f", "-"], TOKEN_REVIEW);
    for command in [
        "get nodes --as=mallory --as-group=guests",
        "get nodes --token=hush-4 --kubeconfig=/dev/null --insecure-skip-tls-verify --server=URL",
        "create service clusterip more -n shop --tcp=80",
        "patch secret db -n shop -p {\"data\":{\"key\":\"hush-5\"}}",
    ] {
        let command = command.replace("URL", &format!("https://127.0.0.1:{}", teams.cluster.port));
        let words = Vec::from_iter(command.split(' '));
        assert!(!teams.cluster.kubectl_with(&words, "").status.success());
    }
    teams.kubectl("get secrets -n rival -o json");
    let expected = [
        json!({"user": {"username": "admin"}, "impersonatedUser": {"username": "mallory"}, "verb": "list", "sourceIPs": ["127.0.0.1"],
            "level": "Metadata", "objectRef": {"resource": "nodes"}, "responseStatus": {"code": 403},
            "annotations": {"authorization.k8s.io/decision": "forbid"}}),
        json!({"responseStatus": {"code": 401}, "stage": "ResponseComplete"}),
        json!({"objectRef": {"resource": "services", "name": "more"}, "responseStatus": {"code": 403},
            "annotations": {"authorization.k8s.io/decision": "allow"}}),
        json!({"user": {"username": "auditor"}, "objectRef": {"apiGroup": "reckon.dev", "resource": "checkpoints"}}),
        json!({"verb": "watch", "stage": "ResponseStarted", "user": {"username": "ann"}}),
        json!({"verb": "watch", "stage": "ResponseComplete", "responseStatus": {"code": 200}}),
        json!({"verb": "create", "requestObject": {"kind": "Secret", "data": {"key": "***"}}, "responseObject": {"metadata": {"name": "key", "managedFields": null}}}),
        json!({"objectRef": {"resource": "tokenreviews"}, "requestObject": {"spec": {"token": "***"}}}),
        json!({"verb": "list", "objectRef": {"namespace": "rival"}, "responseObject": {"kind": "SecretList"}}),
    ];
    let in_file = || {
        let text = fs::read_to_string(teams.path("audit.log")).unwrap();
        Vec::from_iter(
            text.lines()
                .filter_map(|line| serde_json::from_str(line).ok()),
        )
    };
    let at_webhook = || {
        let batches = webhooks.batches.lock().unwrap();
        assert!(batches.iter().all(|batch| batch["kind"] == "EventList"));
        Vec::from_iter(
            batches
                .iter()
                .flat_map(|it| it["items"].as_array().unwrap().clone()),
        )
    };
    let events: Vec<Value> = wait::until("both backends have every event", 20, || {
        let (events, posted) = (in_file(), at_webhook());
        let mut expected = expected.iter();
        match expected.find(|part| !events.iter().any(|event| contains(event, part))) {
            Some(missing) => Err(missing.to_string()),
            None if posted.len() != events.len() => {
                Err(format!("{} of {}", posted.len(), events.len()))
            }
            None => Ok(events),
        }
    });
    for event in &events {
        let text = event.to_string();
        assert_no_past_value("audit", &text);
        assert!(event["stage"] != "RequestReceived", "{text}");
        let resource = event["objectRef"]["resource"].as_str().unwrap_or_default();
        let is_chosen = ["secrets", "tokenreviews", "checkpoints"].contains(&resource);
        assert!(
            is_chosen || event["responseStatus"]["status"] == "Failure",
            "{text}"
        );
    }
    let dropped = r#"reckon_audit_dropped_events_total{backend="webhook",reason="failed"}"#;
    assert_eq!(teams.api("admin").metric(dropped), 0.0);
}

fn contains(value: &Value, part: &Value) -> bool {
    match part.as_object() {
        Some(fields) => fields
            .iter()
            .all(|(name, part)| contains(&value[name], part)),
        None => value == part,
    }
}
