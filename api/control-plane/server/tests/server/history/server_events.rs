//! The servers' own events, as the leader writes them and as a search and `why` show them.

use crate::harness::{Server, Setup, caller_as, cluster_of, cluster_on, lead};
use eventstore::{VERSION_SERVER_EVENTS, server_events_key};
use http::Request;
use http_body_util::Full;
use seams::MemoryHub;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::sleep;
use types::json::{items, text};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const SEARCH: &str = "/reckon/v1/changes?order=oldest&limit=1000";
const WHY: &str = "/reckon/v1/why?resource=nodes&name=n1&diagnose=true";
/// Longer than an election and the silence after which a server counts as unreachable.
const SETTLE: Duration = Duration::from_secs(20);

async fn create(server: &Server, path: &str, object: Value) {
    let (code, answer) = server.json("POST", path, object).await;
    assert_eq!(code, 201, "{answer}");
}

async fn get_as(server: &Server, who: (&str, &str), path: &str) -> Value {
    let request = Request::get(path).body(Full::default()).unwrap();
    let (code, _, answer) = server.ask(request, caller_as(Some(who))).await;
    assert_eq!(code, 200, "{answer}");
    answer
}

fn server_rows(page: &Value) -> Vec<String> {
    let rows = items(&page["items"]).iter();
    let rows = rows.filter(|it| it["intent"] == "ServerEvent");
    rows.map(|it| text(&it["happened"]).to_owned()).collect()
}

/// The server events that a search of the whole cluster lists after `revision`.
async fn rows_after(server: &Server, revision: u64) -> Vec<String> {
    let since = revision + 1;
    let (code, page) = server.get(&format!("{SEARCH}&since={since}")).await;
    assert_eq!(code, 200, "{page}");
    server_rows(&page)
}

/// Lets `user` read nodes and their history, and list what `more` names.
async fn grant(server: &Server, user: &str, more: &str) {
    let rule = json!({"verbs": ["get", "list"], "apiGroups": ["*"], "resources": ["nodes", "history", more]});
    let role = json!({"metadata": {"name": user}, "rules": [rule]});
    create(server, &format!("{RBAC}/clusterroles"), role).await;
    let binding = json!({"metadata": {"name": user}, "roleRef": {"kind": "ClusterRole", "name": user}, "subjects": [{"kind": "User", "name": user}]});
    create(server, &format!("{RBAC}/clusterrolebindings"), binding).await;
}

fn leader(servers: &[Server]) -> usize {
    let leads = |server: &Server| server.replica().node().status().leads();
    servers.iter().position(leads).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_lost_leader_is_in_history_and_beside_an_outage() {
    let hub = MemoryHub::default();
    let mut servers = cluster_on(&hub, vec![Setup::default(); 3]).await;
    sleep(SETTLE).await;
    let old = servers.remove(leader(&servers));
    let (old_name, start) = (old.replica().name(), old.replica().view().revision);
    let earlier = rows_after(&old, 0).await;

    hub.cut(old_name, true);
    sleep(SETTLE).await;
    let new = &servers[leader(&servers)];
    let status = new.replica().status();
    let node = json!({"metadata": {"name": "n1"}, "status": {"conditions": [{"type": "Ready", "status": "False"}]}});
    create(new, "/api/v1/nodes", node).await;
    hub.cut(old_name, false);
    sleep(SETTLE).await;

    let expected = [
        format!("new leader: {}, in term {}", status.name, status.term),
        format!("server unreachable: {old_name}"),
        format!("server reachable again: {old_name}"),
    ];
    assert_eq!(rows_after(new, start).await, expected);

    // A healthy cluster adds nothing.
    sleep(3 * SETTLE).await;
    assert_eq!(rows_after(&old, start).await, expected);
    let (_, page) = new.get(&format!("{SEARCH}&namespace=default")).await;
    assert!(server_rows(&page).is_empty(), "{page}");

    grant(new, "operator", "members").await;
    grant(new, "tenant", "pods").await;
    let all = [earlier.as_slice(), expected.as_slice()].concat();
    let list = get_as(new, ("operator", "team"), "/reckon/v1/members?events=true").await;
    let latest = items(&list["events"]).iter().rev();
    assert_eq!(Vec::from_iter(latest.map(|it| text(&it["text"]))), all);
    let (_, page) = new.get(&format!("{SEARCH}&byUsers=true")).await;
    assert!(server_rows(&page).is_empty(), "{page}");

    for (who, expected) in [
        (("admin", "system:masters"), all.as_slice()),
        (("operator", "team"), all.as_slice()),
        (("tenant", "team"), &all[..0]),
    ] {
        let answer = get_as(new, who, WHY).await;
        let diagnosis = &answer["diagnosis"];
        assert!(diagnosis["symptom"].is_string(), "{answer}");
        let events = items(&diagnosis["serverEvents"]);
        let shown = Vec::from_iter(events.iter().map(|it| text(&it["text"]).to_owned()));
        assert_eq!(shown, expected, "{who:?}");

        let mut causes = items(&diagnosis["causes"]).iter();
        let is_shown = |revision: &Value| events.iter().any(|it| it["at"]["revision"] == *revision);
        assert!(!causes.any(|it| is_shown(&it["change"]["revision"])));
    }
    assert!(server_rows(&get_as(new, ("tenant", "team"), SEARCH).await).is_empty());
}

#[tokio::test(start_paused = true)]
async fn no_server_event_is_stored_below_its_level() {
    let setup = Setup {
        max_level: VERSION_SERVER_EVENTS - 1,
        ..Setup::default()
    };
    let servers = cluster_of(vec![setup; 3]).await;
    sleep(SETTLE).await;

    let next = (leader(&servers) + 1) % 3;
    lead(&servers, next).await;
    sleep(SETTLE).await;
    let view = servers[next].replica().view();
    assert!(view.get(&server_events_key()).is_none());
}
