//! `/reckon/v1/replay`, and the configuration that the leader stores for it.

use crate::harness::{Server, cluster, lead, server};
use eventstore::{
    Actor, Body, Cause, Change, Command, Horizons, Intent, Key, Mutation, Round, RoundDigest,
};
use http_body_util::BodyExt;
use reconcilers::{Config, World};
use replay::{Rounds, Source, Verdict};
use replica::Draft;
use serde_json::{Value, json};
use std::cell::Cell;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";

/// The rounds and decisions, and the summary.
async fn replay(server: &Server, query: &str) -> (Vec<Value>, Value) {
    let path = format!("/reckon/v1/replay?{query}");
    let body = server.open(&path).await.collect().await.unwrap().to_bytes();
    let lines = serde_json::Deserializer::from_slice(&body).into_iter::<Value>();
    let mut lines = Vec::from_iter(
        lines
            .map(Result::unwrap)
            .filter(|line| line["type"] != "progress"),
    );
    let summary = lines.pop().unwrap();
    assert_eq!(summary["type"], "summary", "{summary}");
    (lines, summary)
}

async fn assert_all_equal(server: &Server, query: &str) {
    let (lines, summary) = replay(server, query).await;
    assert!(lines.is_empty(), "{query}: {lines:?}");
    assert!(summary["rounds"].as_u64() > Some(0), "{query}: {summary}");
    assert_eq!(summary["equal"], summary["rounds"], "{query}: {summary}");
}

/// Waits until the controllers have nothing more to write, and returns the revision.
async fn settle(server: &Server) -> u64 {
    loop {
        let before = server.replica().view().revision;
        sleep(Duration::from_millis(300)).await;
        if server.replica().view().revision == before {
            return before;
        }
    }
}

async fn deploy(server: &Server, name: &str) -> u64 {
    let labels = json!({"app": name});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "main", "image": "web"}]}});
    let deployment = json!({"metadata": {"name": name}, "spec": {"replicas": 2, "selector": {"matchLabels": labels}, "template": template}});
    let (code, created) = server.json("POST", DEPLOYMENTS, deployment).await;
    assert_eq!(code, 201, "{created}");
    settle(server).await;
    created["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap()
}

async fn append(server: &Server, command: Command) -> u64 {
    let replica = server.replica();
    let mut request = replica.request(
        Actor::Server {
            name: "test".into(),
        },
        Cause::default(),
    );
    let draft = Draft {
        intent: Intent::Update,
        expectations: Vec::new(),
        command,
    };
    let deadline = Instant::now() + Duration::from_secs(10);
    replica
        .propose(&mut request, draft, deadline)
        .await
        .unwrap()
        .revision()
}

fn open_session(node: &str) -> Command {
    Command::OpenSession {
        node: node.into(),
        server: "elsewhere".into(),
    }
}

fn ready_node(name: &str) -> Command {
    let ready = json!({"type": "Ready", "status": "True"});
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "status": {"conditions": [ready]}});
    let what = Mutation::Put {
        body: Body::cut(&node).unwrap(),
        delete_grace_s: None,
    };
    let key = Key::node_object(name);
    Command::Objects(vec![Change { key, what }])
}

/// The first round after a revision.
fn round_after(server: &Server, revision: u64) -> (Round, RoundDigest) {
    let events = server
        .replica()
        .store()
        .recorded(revision..=u64::MAX, 100)
        .unwrap();
    let mut rounds = events
        .iter()
        .filter_map(|event| event.envelope.happened.round());
    let (round, digest) = rounds.next().unwrap();
    (round.clone(), digest.unwrap().clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_breakpoint_shows_inputs_and_outputs_and_stops() {
    let server = server().await;
    let created = deploy(&server, "web").await;
    assert_all_equal(&server, "").await;

    let (lines, summary) = replay(&server, "breakOn=deploy/web&controller=deployment").await;
    let [round, decision] = &lines[..] else {
        panic!("{lines:?}");
    };
    assert_eq!(summary["breakpoint"]["round"], round["revision"]);
    assert_eq!(summary["to"], round["revision"]);
    assert_eq!(round["recordedDigest"], round["replayedDigest"]);
    assert_eq!(decision["clock"], round["clock"]);
    assert_eq!(decision["object"]["spec"]["replicas"], 2);
    assert_eq!(decision["wokenBy"]["changeRevision"], created);
    assert_eq!(decision["wokenBy"]["actor"]["name"], "admin");
    let drafts = decision["drafts"].as_array().unwrap().iter();
    let mut writes = drafts.flat_map(|draft| draft["writes"].as_array().unwrap());
    assert!(
        writes
            .any(|write| write["operation"] == "create" && write["object"]["kind"] == "ReplicaSet"),
        "{decision}"
    );

    let (lines, _) = replay(&server, "controller=scheduler").await;
    let decisions = Vec::from_iter(lines.iter().filter(|line| line["type"] == "decision"));
    assert!(
        decisions
            .iter()
            .all(|line| line["controller"] == "default-scheduler")
    );
    assert_eq!(
        decisions[0]["waiting"],
        "no nodes available to schedule pods"
    );

    let (lines, summary) = replay(&server, "breakOn=deploy/web&namespace=other").await;
    assert_eq!(
        (lines.len(), &summary["breakpoint"]["round"]),
        (0, &Value::Null)
    );
    let (_, summary) = replay(&server, "from=2000-01-01T00:00:00Z&to=2001-01-01T00:00:00Z").await;
    assert_eq!(summary["rounds"], 0);

    for (query, message) in [
        (
            "controller=nope",
            "unknown controller \"nope\"; use one of node-controller",
        ),
        ("breakOn=web", "expected KIND/NAME"),
        ("breakOn=nope/web", "unknown resource type \"nope\""),
        ("from=soon", "from: 'soon' is neither"),
        ("to=99999999", "to: revision 99999999 is in the future"),
        ("from=9&to=3", "is after to"),
    ] {
        let (code, status) = server.get(&format!("/reckon/v1/replay?{query}")).await;
        assert!(
            code == 400 && status["message"].as_str().unwrap().contains(message),
            "{query}: {status}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_are_masked_unless_asked_for() {
    let server = server().await;
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "00000000-0000-0000-0000-000000000001"});
    let secret = json!({"metadata": {"name": "login", "ownerReferences": [owner]}, "data": {"password": "aHVudGVyMg=="}});
    let (code, _) = server
        .json("POST", "/api/v1/namespaces/default/secrets", secret)
        .await;
    assert_eq!(code, 201);
    settle(&server).await;
    for (query, password) in [("", "***"), ("&showSecrets=true", "aHVudGVyMg==")] {
        let (lines, _) = replay(&server, &format!("breakOn=secret/login{query}")).await;
        assert_eq!(
            lines.last().unwrap()["object"]["data"]["password"],
            password
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_difference_names_its_key_and_other_rounds_are_not_comparable() {
    let server = server().await;
    let created = deploy(&server, "web").await;
    let (round, digest) = round_after(&server, created);
    let later = Round {
        clock: round.clock.plus_ms(5_000),
        ..round.clone()
    };
    let from = append(
        &server,
        Command::DigestedRound(later.clone(), digest.clone()),
    )
    .await;
    let other_logic = Round {
        logic: round.logic - 1,
        ..later
    };
    append(&server, Command::DigestedRound(other_logic, digest.clone())).await;
    let before_configuration = Round {
        world: 1,
        ..round.clone()
    };
    append(
        &server,
        Command::DigestedRound(before_configuration, digest),
    )
    .await;
    append(&server, Command::Round(round)).await;

    let (lines, summary) = replay(&server, &format!("from={from}")).await;
    assert_eq!(
        (&summary["equal"], &summary["different"]),
        (&json!(0), &json!(1)),
        "{summary}"
    );
    assert_eq!(
        summary["reasons"],
        json!({"otherLogic": 1, "noConfiguration": 1, "noDigest": 1})
    );
    let shown = lines
        .iter()
        .map(|line| json!([line["type"], line["result"], line["key"]["name"]]));
    assert_eq!(
        Value::from_iter(shown),
        json!([
            ["round", "different", null],
            ["decision", "different", "web"]
        ])
    );
}

#[tokio::test(start_paused = true)]
async fn earlier_sessions_are_rebuilt_and_pruned_inputs_are_no_failure() {
    let server = server().await;
    let epoch = append(&server, open_session("n1")).await;
    append(&server, ready_node("n1")).await;
    let before_loss = settle(&server).await;
    let node = "n1".into();
    let lost = append(&server, Command::LoseSession { node, epoch }).await;
    settle(&server).await;
    append(&server, open_session("n1")).await;
    let created = deploy(&server, "web").await;
    for from in [1, epoch, before_loss, lost, created] {
        assert_all_equal(&server, &format!("from={from}")).await;
    }

    let last = settle(&server).await;
    let resources = vec![("events".into(), last)];
    append(
        &server,
        Command::Prune(Horizons {
            all: lost,
            resources,
        }),
    )
    .await;
    let created = deploy(&server, "other").await;
    let (lines, summary) = replay(&server, "from=1").await;
    assert!(lines.is_empty(), "{lines:?}");
    assert_eq!(
        (&summary["different"], &summary["prunedBefore"]),
        (&json!(0), &json!(lost))
    );
    assert!(summary["reasons"]["pruned"].as_u64() > Some(1), "{summary}");
    assert_all_equal(&server, &format!("from={created}")).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_stores_its_configuration_only_if_it_differs() {
    let servers = cluster(3).await;
    let stored = |index: usize| {
        servers[index]
            .replica()
            .view()
            .get(&World::config_key())
            .unwrap()
            .clone()
    };
    lead(&servers, 0).await;
    deploy(&servers[0], "a").await;
    let first = stored(0);
    lead(&servers, 1).await;
    deploy(&servers[1], "b").await;
    assert_eq!(stored(1), first);

    let other = Config::default().to_change();
    let replaced = append(&servers[1], Command::Objects(vec![other])).await;
    lead(&servers, 2).await;
    deploy(&servers[2], "c").await;
    assert!(stored(2).revision() > replaced);
    assert_eq!(
        Config::read(&stored(2)).unwrap(),
        Config::read(&first).unwrap()
    );
    assert_all_equal(&servers[0], "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn decisions_of_another_logic_are_shown_only_if_their_digests_match() {
    let server = server().await;
    let created = deploy(&server, "web").await;
    let (mut round, mut digest) = round_after(&server, created);
    round.logic -= 1;
    let from = append(
        &server,
        Command::DigestedRound(round.clone(), digest.clone()),
    )
    .await;
    assert_all_equal(&server, &format!("from={from}")).await;

    // The other version also decided something about a Deployment that does not exist.
    let gone = Key::new("apps/deployments", "default", "gone");
    round.decided.push(("deployment-controller".into(), gone));
    digest.decisions.push(eventstore::DecisionRecord {
        woken_by: 0,
        digest: 7,
    });
    digest.all.0[0] ^= 1;
    let from = append(&server, Command::DigestedRound(round, digest)).await;
    let query = format!("from={from}&controller=deployment&verbose=true");
    let (lines, summary) = replay(&server, &query).await;
    assert_eq!(summary["reasons"], json!({"otherLogic": 1}));
    let shown = lines
        .iter()
        .map(|line| json!([line["result"], line["key"]["name"]]));
    assert_eq!(
        Value::from_iter(shown),
        json!([["notComparable", null], ["equal", "web"]])
    );
}

/// Replays a range whose rounds must be equal, and counts the pages of events and objects that it reads.
fn pages_read(server: &Server, (from, to): (u64, u64)) -> usize {
    let pages = Cell::new(0);
    let source = Source {
        store: server.replica().store(),
        has_all_sessions: true,
        is_cancelled: &|| {
            pages.set(pages.get() + 1);
            false
        },
    };
    let mut rounds = Rounds::starting_at(from);
    let rounds = std::iter::from_fn(|| rounds.next(source, to).unwrap());
    let mut verdicts = Vec::from_iter(rounds.map(|round| round.verdict));
    verdicts.dedup();
    assert_eq!(verdicts, [Verdict::Equal]);
    pages.get()
}

#[tokio::test(start_paused = true)]
async fn reads_do_not_grow_with_the_history_outside_the_range() {
    let server = server().await;
    let pad = async |events: usize| {
        let sessions = (0..events).map(|_| append(&server, open_session("other")));
        futures::future::join_all(sessions).await;
    };
    let epoch = append(&server, open_session("n1")).await;
    append(&server, ready_node("n1")).await;
    pad(300).await;
    let rollout = (deploy(&server, "web").await, settle(&server).await);
    let node = "n1".into();
    let lost = append(&server, Command::LoseSession { node, epoch }).await;
    let loss = (lost, settle(&server).await);
    let at_first = [rollout, loss].map(|range| pages_read(&server, range));

    // The new session replaces the lost one, which the rounds after the loss must then search for.
    append(&server, open_session("n1")).await;
    let mut searches = Vec::new();
    for _ in 0..3 {
        pad(400).await;
        assert_eq!(pages_read(&server, rollout), at_first[0]);
        searches.push(pages_read(&server, loss));
    }
    assert!(searches[1] > at_first[1], "{searches:?} {at_first:?}");
    assert_eq!(searches[1], searches[2]);
}
