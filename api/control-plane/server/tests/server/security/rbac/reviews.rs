//! The four kinds of access review.

use super::*;
use crate::harness::server;

const REVIEWS: &str = "/apis/authorization.k8s.io/v1";

#[tokio::test(flavor = "multi_thread")]
async fn reviews_give_the_authorizers_answers_and_refuse_invalid_questions() {
    let server = &server().await;
    let rules = [
        rule(&["create"], &["localsubjectaccessreviews"]),
        rule(&["get"], &["pods"]),
    ];
    grant(server, "ann", &rules).await;
    let pods = |namespace: &str| json!({"verb": "get", "resource": "pods", "namespace": namespace});
    let review = |spec: Value| json!({"spec": spec});
    let reason = r#"RBAC: allowed by RoleBinding "ann/default" of Role "ann" to User "ann""#;
    let (allowed, refused) = (
        json!({"allowed": true, "reason": reason}),
        json!({"allowed": false}),
    );

    let own = format!("POST {REVIEWS}/selfsubjectaccessreviews");
    for (user, expected) in [("ann", &allowed), ("bob", &refused)] {
        let asked = review(json!({"resourceAttributes": pods("default")}));
        assert_eq!(
            &expect(server, user, &own, &asked, 201).await["status"],
            expected
        );
    }
    let both = json!({"resourceAttributes": pods("default"), "nonResourceAttributes": {"verb": "get", "path": "/"}});
    for (spec, count) in [(json!({}), "one"), (both, "exactly one")] {
        let status = expect(server, "ann", &own, &review(spec), 422).await;
        let cause = &status["details"]["causes"][0];
        let why = format!("must specify {count} of: `resourceAttributes`, `nonResourceAttributes`");
        assert_eq!(cause["field"], "spec");
        assert!(
            cause["message"].as_str().unwrap().ends_with(&why),
            "{cause}"
        );
    }
    let local = format!("POST {REVIEWS}/namespaces/default/localsubjectaccessreviews");
    let about = |namespace| review(json!({"user": "ann", "resourceAttributes": pods(namespace)}));
    assert_eq!(
        expect(server, "ann", &local, &about("default"), 201).await["status"],
        allowed
    );
    expect(server, "ann", &local, &about("kube-system"), 422).await;
    let on_path =
        review(json!({"user": "ann", "nonResourceAttributes": {"verb": "get", "path": "/"}}));
    expect(server, "ann", &local, &on_path, 422).await;
    let any = format!("{REVIEWS}/subjectaccessreviews");
    expect(
        server,
        "ann",
        &format!("POST {any}"),
        &about("default"),
        403,
    )
    .await;

    let on_node = json!({"key": "spec.nodeName", "operator": "In", "values": ["a"]});
    let unknown = json!({"key": "a", "operator": "Near"});
    let note = "spec.resourceAttributes.fieldSelector partially ignored due to parse error";
    for (selector, expected) in [
        (
            json!({"rawSelector": "spec.nodeName=a"}),
            json!({"allowed": true}),
        ),
        (
            json!({"requirements": [on_node, unknown]}),
            json!({"allowed": true, "evaluationError": note}),
        ),
        (
            json!({"rawSelector": "spec.nodeName=b"}),
            json!({"allowed": false, "reason": "can only list/watch pods with spec.nodeName field selector"}),
        ),
        (json!({}), json!("Failure")),
        (
            json!({"rawSelector": "a=b", "requirements": [on_node]}),
            json!("Failure"),
        ),
        (
            json!({"requirements": [{"key": "a", "operator": "In"}]}),
            json!("Failure"),
        ),
    ] {
        let attributes = json!({"verb": "list", "resource": "pods", "fieldSelector": selector});
        let spec = json!({"user": "system:node:a", "groups": ["system:nodes"], "resourceAttributes": attributes});
        assert_eq!(
            server.json("POST", &any, review(spec)).await.1["status"],
            expected
        );
    }

    let list = format!("POST {REVIEWS}/selfsubjectrulesreviews");
    expect(server, "ann", &list, &review(json!({})), 400).await;
    create(server, BINDINGS, binding("b", "Role", "absent", "ann")).await;
    let asked = review(json!({"namespace": "default"}));
    let status = expect(server, "ann", &list, &asked, 201).await["status"].take();
    assert!(
        status["resourceRules"]
            .as_array()
            .unwrap()
            .ends_with(&rules),
        "{status}"
    );
    assert!(status["nonResourceRules"].to_string().contains("/apis/*"));
    assert_eq!(
        status["evaluationError"],
        r#"role.rbac.authorization.k8s.io "absent" not found"#
    );
    assert_eq!(status["incomplete"], false);
    let status = expect(server, "system:node:a", &list, &asked, 201).await["status"].take();
    assert_eq!(status["incomplete"], true);
}
