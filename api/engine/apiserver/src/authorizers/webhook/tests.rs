//! The webhook's request, cache, match conditions and failure policy.

use super::*;
use serde_json::json;

/// Answers with the status that the review's object name stands for.
struct Service;

#[async_trait]
impl ReviewClient for Service {
    async fn post(&self, review: Bytes) -> Result<Bytes, String> {
        let review: Value = serde_json::from_slice(&review).unwrap();
        let status = match review["spec"]["resourceAttributes"]["name"]
            .as_str()
            .unwrap()
        {
            "allow" => json!({"allowed": true}),
            "deny" => json!({"denied": true, "reason": "no"}),
            "both" => json!({"allowed": true, "denied": true}),
            "malformed" => json!({"allowed": "true"}),
            "silent" => std::future::pending().await,
            _ => return Err("connection refused".into()),
        };
        Ok(json!({"status": status}).to_string().into())
    }
}

fn webhook(denies_on_failure: bool, conditions: &[&str]) -> Webhook {
    let compile = |expression: &&str| Condition::compile(expression).unwrap();
    let settings = Settings {
        name: "w".into(),
        version: "v1".into(),
        timeout: Duration::from_millis(50),
        authorized_ttl: Duration::from_secs(300),
        unauthorized_ttl: Duration::from_millis(200),
        denies_on_failure,
        conditions: conditions.iter().map(compile).collect(),
    };
    Webhook::new(settings, Box::new(Service))
}

fn get(name: &str) -> Access {
    Access::to("get", "", "pods", "n", name)
}

#[tokio::test]
async fn answers_are_cached_for_their_ttl_and_failures_never_allow() {
    let user = User::default();
    for denies in [true, false] {
        let webhook = webhook(denies, &[]);
        for name in ["down", "silent", "malformed"] {
            let answer = webhook.ask(&user, &get(name)).await;
            assert!(answer.error.is_some() && !answer.decision.is_allowed());
            assert_eq!(matches!(answer.decision, Decision::Deny(_)), denies);
            assert_eq!(webhook.answer_now(&user, &get(name)), None);
        }
        let both = webhook.ask(&user, &get("both")).await;
        assert_eq!(both.decision, Decision::Deny(String::new()));
    }
    let webhook = webhook(true, &[]);
    let cached = |name| {
        webhook
            .answer_now(&user, &get(name))
            .map(|answer| answer.decision)
    };
    assert_eq!(cached("allow"), None);
    webhook.ask(&user, &get("allow")).await;
    webhook.ask(&user, &get("deny")).await;
    assert_eq!(cached("deny"), Some(Decision::Deny("no".into())));
    tokio::time::sleep(Duration::from_millis(210)).await;
    assert_eq!(cached("deny"), None);
    assert_eq!(cached("allow"), Some(Decision::Allow(String::new())));

    let answer = webhook.ask(&user, &get("allow")).await;
    (0..2 * MAX_CACHED).for_each(|number| webhook.remember(number.to_string(), &answer));
    assert!(webhook.cache().len() <= MAX_CACHED);
}

#[test]
fn a_false_condition_skips_the_webhook_and_an_error_follows_the_failure_policy() {
    let fails = "request.nonResourceAttributes.path == '/'";
    let decide = |conditions: &[&str]| {
        let answer = webhook(true, conditions).answer_now(&User::default(), &get("allow"));
        answer.map(|answer| answer.decision)
    };
    let matching = [
        "request.resourceAttributes.group == ''",
        "!('a' in request.groups)",
    ];
    assert_eq!(decide(&matching), None);
    assert_eq!(decide(&[fails]), Some(Decision::Deny(String::new())));
    let skipped = decide(&[fails, "has(request.nonResourceAttributes)"]);
    assert_eq!(skipped, Some(Decision::NoOpinion(String::new())));
    assert!(Condition::compile("request.user").is_err());
    assert!(Condition::compile("request.nothing == ''").is_err());
}

#[test]
fn the_review_has_the_selectors_and_the_field_names_of_its_version() {
    let user = User {
        name: "ann".into(),
        groups: vec!["team".into()],
        ..User::default()
    };
    let access = Access {
        field_selector: "a!=b".into(),
        label_selector: "c=d,e>1".into(),
        ..Access::to("list", "", "pods", "", "")
    };
    let expected = json!({"user": "ann", "group": ["team"], "resourceAttributes": {
        "verb": "list", "resource": "pods",
        "fieldSelector": {"requirements": [{"key": "a", "operator": "NotIn", "values": ["b"]}]},
        "labelSelector": {"requirements": [{"key": "c", "operator": "In", "values": ["d"]}]},
    }});
    assert_eq!(
        review::request(&review::spec(&user, &access), "v1beta1")["spec"],
        expected
    );
}
