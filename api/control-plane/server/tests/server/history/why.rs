//! `/reckon/v1/why` over histories that are slow or impossible to make through the API.

use crate::harness::{Server, server};
use eventstore::{Actor, Body, Cause, Change, Command, Intent, Key, Mutation, Round};
use reconcilers::LOGIC;
use replica::Draft;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Appends an event as a reconciler of this term.
async fn append(server: &Server, round: u64, intent: Intent, command: Command) -> u64 {
    let replica = server.replica();
    let actor = Actor::Reconciler {
        name: "test".into(),
        term: replica.view().position.term,
    };
    let mut request = replica.request(actor, Cause::new(0, round));
    let draft = Draft {
        intent,
        expectations: Vec::new(),
        command,
    };
    let deadline = Instant::now() + Duration::from_secs(10);
    let outcome = replica.propose(&mut request, draft, deadline).await;
    outcome.unwrap().revision()
}

async fn create(server: &Server, collection: &str, object: Value) -> Value {
    let path = format!("/api/v1/{collection}");
    let (code, created) = server.json("POST", &path, object).await;
    assert_eq!(code, 201, "{created}");
    created
}

async fn create_pod(server: &Server, name: &str, field: &str, value: &str) -> Value {
    let spec = json!({"containers": [{"name": "main", "image": "web"}], field: value});
    let pod = json!({"metadata": {"name": name}, "spec": spec});
    create(server, "namespaces/default/pods", pod).await
}

fn change_pod(name: &str, what: Mutation) -> Command {
    let key = Key::new("pods", "default", name);
    Command::Objects(vec![Change { key, what }])
}

async fn state(server: &Server, pod: &str) -> Value {
    let path = format!("/reckon/v1/why?resource=pods&name={pod}&state=true");
    let (code, mut answer) = server.get(&path).await;
    assert_eq!(code, 200, "{answer}");
    answer["state"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bind_that_cannot_be_replayed_keeps_its_recorded_reason() {
    let server = server().await;
    for (name, logic, expected) in [
        ("a", LOGIC - 1, "otherLogic"),
        ("b", LOGIC, "notReproduced"),
    ] {
        let mut pod = create_pod(&server, name, "schedulerName", "other").await;
        let view = server.replica().view();
        let round = Round {
            world: view.revision,
            clock: view.clock,
            decided: vec![(
                "default-scheduler".into(),
                Key::new("pods", "default", name),
            )],
            logic,
        };
        let round = append(&server, 0, Intent::Round, Command::Round(round)).await;
        pod["spec"]["nodeName"] = json!("n1");
        let put = Mutation::Put {
            body: Body::cut(&pod).unwrap(),
            delete_grace_s: None,
        };
        let bind = Intent::Bind {
            node: "n1".into(),
            reason: "it fit".into(),
        };
        append(&server, round, bind, change_pod(name, put)).await;
        let scheduling = &state(&server, name).await["scheduling"];
        assert_eq!(
            json!([
                scheduling["bind"]["reason"],
                scheduling["trace"],
                scheduling["noTrace"]
            ]),
            json!(["it fit", null, expected])
        );
    }
}

/// The only node is lost, so it gets NoExecute only once another is ready. The eviction names no cause.
#[tokio::test(flavor = "multi_thread")]
async fn an_eviction_after_an_outage_leads_to_the_lost_session() {
    let server = server().await;
    let node = |name| json!({"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    let wait_for_taints = async |count| {
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            let (_, node) = server.get("/api/v1/nodes/n1").await;
            let taints = node["spec"]["taints"].to_string();
            if taints.matches("unreachable").count() == count {
                break;
            }
            assert!(Instant::now() < deadline, "{node}");
            sleep(Duration::from_millis(50)).await;
        }
    };
    let open = Command::OpenSession {
        node: "n1".into(),
        server: "server-1".into(),
    };
    let epoch = append(&server, 0, Intent::Session, open).await;
    create(&server, "nodes", node("n1")).await;
    create_pod(&server, "a", "nodeName", "n1").await;
    let lose = Command::LoseSession {
        node: "n1".into(),
        epoch,
    };
    let lost = append(&server, 0, Intent::Session, lose).await;
    wait_for_taints(1).await;
    create(&server, "nodes", node("spare")).await;
    wait_for_taints(2).await;
    let evict = Intent::Evict {
        reason: "taint".into(),
    };
    append(&server, 0, evict, change_pod("a", Mutation::Remove)).await;

    let state = state(&server, "a").await;
    let chain = state["deletion"]["chain"].as_array().unwrap();
    let intents = Vec::from_iter(chain.iter().map(|link| &link["intent"]));
    assert_eq!(intents, ["Evict", "Taint", "Taint", "Session"], "{state}");
    assert_eq!(
        json!([
            chain[3]["revision"],
            state["deletion"]["complete"],
            state["exists"]
        ]),
        json!([lost, true, false])
    );
}
