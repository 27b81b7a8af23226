//! What keeps a server from removing what is past, and what it does then.

use crate::harness::{MAPS, Server, Setup, server_with};
use eventstore::{Actor, Cause, Command, Horizons, Intent};
use replica::Draft;
use replica::compaction::{advance_horizons, propose};
use replica::config::{HistoryRetention, Retain};
use seams::{Runtime, Worker, WorkerError};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The harness's workers, except that the one for pruning fails to start while `is_short` is set.
struct Short {
    is_short: AtomicBool,
    workers: Arc<dyn Runtime>,
}

impl Runtime for Short {
    fn worker(&self, name: &str) -> Result<Box<dyn Worker>, WorkerError> {
        if name == "prune" && self.is_short.load(Ordering::Relaxed) {
            return Err(WorkerError::NotStarted {
                name: name.to_owned(),
                reason: "there are too many".to_owned(),
            });
        }
        self.workers.worker(name)
    }
}

async fn metric(server: &Server, name: &str) -> f64 {
    let (_, page) = server.get("/metrics").await;
    let mut lines = page.as_str().unwrap().lines();
    let line = lines.find_map(|line| line.strip_prefix(name)).unwrap();
    line.trim().parse().unwrap()
}

async fn warnings(server: &Server) -> Vec<Value> {
    let (_, status) = server.get("/reckon/v1/status").await;
    status["warnings"].as_array().unwrap().clone()
}

async fn until(what: &str, mut there: impl AsyncFnMut() -> bool) {
    for _ in 0..600 {
        if there().await {
            return;
        }
        sleep(Duration::from_millis(50)).await;
    }
    panic!("{what}: not in time");
}

#[tokio::test(start_paused = true)]
async fn removing_is_tried_again_and_told_meanwhile() {
    const FAILURES: &str = "reckon_history_prune_failures_total ";
    const EVENTS: &str = "reckon_history_pruned_events_total ";
    let setup = Setup::default();
    let short = Arc::new(Short {
        is_short: AtomicBool::new(true),
        workers: setup.runtime.clone(),
    });
    let server = server_with(Setup {
        runtime: short.clone(),
        ..setup
    })
    .await;
    for number in 0..10 {
        let map = json!({"metadata": {"name": format!("map-{number}")}});
        assert_eq!(server.json("POST", MAPS, map).await.0, 201);
    }
    let horizon = server.replica().view().revision;
    let horizons = Horizons {
        all: horizon,
        resources: Vec::new(),
    };
    propose(server.replica(), horizons).await;
    assert_eq!(server.replica().store().horizon(), horizon);
    until("a second failure", async || {
        metric(&server, FAILURES).await >= 2.0
    })
    .await;
    let told = warnings(&server).await;
    let text = told[0].as_str().unwrap();
    assert!(
        text.contains("compaction has been failing") && text.contains("too many"),
        "{text}"
    );
    assert_eq!(metric(&server, EVENTS).await, 0.0);

    short.is_short.store(false, Ordering::Relaxed);
    until("what is past to go", async || {
        metric(&server, EVENTS).await > 10.0
    })
    .await;
    until("the warning to go", async || {
        warnings(&server).await.is_empty()
    })
    .await;
}

/// A service's own version lies before those of its claims, in the same event.
#[tokio::test(flavor = "multi_thread")]
async fn a_hold_keeps_the_very_revision_that_it_names() {
    let server = server_with(Setup::default()).await;
    let path = "/api/v1/namespaces/default/services";
    let service = json!({"metadata": {"name": "web"}, "spec": {"ports": [{"port": 80}]}});
    let (_, made) = server.json("POST", path, service).await;
    let at = made["metadata"]["resourceVersion"].as_str().unwrap();
    let asked = json!({"name": "audit", "at": at});
    let (code, held) = server.json("POST", "/reckon/v1/holds", asked).await;
    assert_eq!((code, held["revision"].to_string()), (201, at.to_owned()));

    let map = json!({"metadata": {"name": "later"}});
    assert_eq!(server.json("POST", MAPS, map).await.0, 201);
    let horizons = Horizons {
        all: server.replica().view().revision,
        resources: Vec::new(),
    };
    propose(server.replica(), horizons).await;
    assert!(server.replica().store().horizon() > 0);
    let (code, then) = server.get(&format!("/at/{at}{path}/web")).await;
    assert_eq!((code, &then["spec"]), (200, &made["spec"]), "{then}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_moves_only_where_it_is_told_to() {
    let server = server_with(Setup::default()).await;
    let newest = server.replica().view().revision;
    // From where on it is to hold; what is said, and from where on it holds then.
    for (at, code, says, holds) in [
        (Some(3), 201, "", 3),
        (
            None,
            409,
            "hold audit already exists at revision 3; move it with --at",
            3,
        ),
        (Some(newest), 201, "", newest),
        (None, 409, "hold audit already exists at revision", newest),
    ] {
        let asked = json!({"name": "audit", "at": at.map(|at: u64| at.to_string())});
        let (found, answer) = server.json("POST", "/reckon/v1/holds", asked).await;
        assert_eq!(found, code, "{answer}");
        let message = answer["message"].as_str().unwrap_or_default();
        assert!(message.contains(says), "{answer}");
        let (_, held) = server.get("/reckon/v1/holds").await;
        assert_eq!(held["items"], json!([{"name": "audit", "revision": holds}]));
    }
    // Another's name, and one that was let go, are free.
    let release = server.json("DELETE", "/reckon/v1/holds/audit", json!({}));
    assert_eq!(release.await.0, 200);
    for name in ["audit", "audit-2"] {
        let (code, answer) = server
            .json(
                "POST",
                "/reckon/v1/holds",
                json!({"name": name, "at": "now"}),
            )
            .await;
        assert_eq!(code, 201, "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_before_the_horizon_is_refused_by_its_number() {
    let server = server_with(Setup::default()).await;
    let map = json!({"metadata": {"name": "untouched"}});
    assert_eq!(server.json("POST", MAPS, map).await.0, 201);
    let (_, page) = server.get(&format!("{MAPS}?limit=1")).await;
    let token = page["metadata"]["continue"].as_str().unwrap();
    // Its config map is its controller's, because of it.
    let shop = json!({"metadata": {"name": "shop"}});
    let namespaces = "/api/v1/namespaces";
    assert_eq!(server.json("POST", namespaces, shop).await.0, 201);
    let caused = format!("{namespaces}/shop/configmaps/kube-root-ca.crt");
    until("its config map", async || {
        server.get(&caused).await.0 == 200
    })
    .await;
    let (_, caused) = server.get(&caused).await;
    let version = caused["metadata"]["resourceVersion"].as_str().unwrap();
    let horizon: u64 = version.parse().unwrap();

    let of = |what: &str, namespace: &str, name: &str| {
        format!("/reckon/v1/{what}?resource=configmaps&namespace={namespace}&name={name}")
    };
    // Where it is; its code before the horizon moves, and after.
    let rows = [
        (of("history", "default", "untouched"), 200, 410),
        (of("history", "default", "never"), 200, 410),
        (of("history", "shop", "kube-root-ca.crt"), 200, 200),
        (of("why", "default", "untouched"), 200, 410),
        (of("why", "default", "never"), 404, 410),
        (of("why", "shop", "kube-root-ca.crt"), 200, 200),
        (format!("{MAPS}?limit=1&continue={token}"), 200, 410),
        (format!("/at/2{MAPS}"), 200, 410),
        (
            format!("{MAPS}?resourceVersion=2&resourceVersionMatch=Exact"),
            200,
            410,
        ),
        ("/reckon/v1/events".to_owned(), 200, 200),
        ("/reckon/v1/events?from=1".to_owned(), 200, 410),
        ("/reckon/v1/events?from=1&to=2".to_owned(), 200, 410),
        ("/reckon/v1/events?to=2".to_owned(), 200, 410),
    ];
    for (path, code, _) in &rows {
        let (found, answer) = server.get(path).await;
        assert_eq!(found, *code, "{path}: {answer}");
    }
    let horizons = Horizons {
        all: horizon,
        resources: Vec::new(),
    };
    propose(server.replica(), horizons).await;
    for (path, _, code) in &rows {
        let (found, answer) = server.get(path).await;
        assert_eq!(found, *code, "{path}: {answer}");
        let message = answer["message"].as_str().unwrap_or_default();
        // Kubernetes' own errors get no advice.
        let hint = if path.starts_with(MAPS) {
            ""
        } else {
            apiserver::response::BACKUP_HINT
        };
        let names = message.ends_with(&format!(" before the horizon {horizon}{hint}"));
        assert_eq!(names, *code == 410, "{path}: {answer}");
    }
    // Of the chain there is what lies behind the horizon, and it says that it is not all.
    let (_, why) = server.get(&of("why", "shop", "kube-root-ca.crt")).await;
    let chain = why["chain"].as_array().unwrap();
    assert_eq!((chain.len(), &why["complete"]), (1, &json!(false)), "{why}");
    let (_, events) = server.get("/reckon/v1/events").await;
    assert_eq!(events["items"][0]["revision"], horizon, "{events}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_list_continues_in_the_present() {
    let server = server_with(Setup::default()).await;
    let create = async |name: &str| {
        let map = json!({"metadata": {"name": name, "labels": {"paged": "yes"}}});
        assert_eq!(server.json("POST", MAPS, map).await.0, 201);
    };
    let after = async |page: &serde_json::Value| {
        let token = page["metadata"]["continue"].as_str().unwrap_or_default();
        let path = format!("{MAPS}?labelSelector=paged&limit=1&continue={token}");
        server.get(&path).await
    };
    create("a").await;
    create("c").await;
    let (_, first) = after(&json!({})).await;
    assert_eq!(first["items"][0]["metadata"]["name"], "a", "{first}");
    create("b").await;
    let horizons = Horizons {
        all: server.replica().view().revision,
        resources: Vec::new(),
    };
    propose(server.replica(), horizons).await;

    let (code, expired) = after(&first).await;
    assert_eq!((code, &expired["reason"]), (410, &json!("Expired")));
    let (_, second) = after(&expired).await;
    assert_eq!(second["items"][0]["metadata"]["name"], "b", "{second}");
    let (_, third) = after(&second).await;
    assert_eq!(third["items"][0]["metadata"]["name"], "c", "{third}");
    let revision = |page: &serde_json::Value| page["metadata"]["resourceVersion"].clone();
    assert_eq!(revision(&third), revision(&second));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_names_what_it_came_too_late_for() {
    let server = server_with(Setup::default()).await;
    let newest = server.replica().view().revision;
    let horizons = Horizons {
        all: 0,
        resources: vec![("events".into(), newest)],
    };
    propose(server.replica(), horizons).await;
    for (at, later) in [(newest - 1, json!({"events": newest})), (newest, json!({}))] {
        let asked = json!({"name": "audit", "at": at.to_string()});
        let (code, held) = server.json("POST", "/reckon/v1/holds", asked).await;
        assert_eq!((code, &held["horizons"]), (201, &later), "{held}");
    }
}

/// A cluster that was restored or recovered keeps as much history as any other.
#[tokio::test(flavor = "multi_thread")]
async fn revisions_that_were_passed_over_do_not_count() {
    const KEPT: u64 = 200;
    let server = server_with(Setup::default()).await;
    let write = async |count: usize| {
        for number in 0..count {
            let map = json!({"metadata": {"generateName": format!("map-{number}-")}});
            assert_eq!(server.json("POST", MAPS, map).await.0, 201);
        }
    };
    write(350).await;
    let actor = Actor::Server {
        name: "test".into(),
    };
    let mut request = server.replica().request(actor, Cause::default());
    let at = server.replica().view().revision;
    let draft = Draft {
        intent: Intent::Restore { at },
        expectations: Vec::new(),
        command: Command::Restored {
            cluster: uuid::Uuid::from_u128(99),
            gap: 1_000_000,
            at,
        },
    };
    let deadline = Instant::now() + Duration::from_secs(10);
    let restored = server
        .replica()
        .propose(&mut request, draft, deadline)
        .await;
    let ends = restored.unwrap().envelope.first - 1;
    write(20).await;
    let keep = HistoryRetention {
        all: Retain::Revisions(KEPT),
        ephemeral: Retain::Forever,
    };
    advance_horizons(server.replica(), &keep).await;
    let horizon = server.replica().store().horizon();
    assert!(
        (ends - KEPT..ends - KEPT / 2).contains(&horizon),
        "{horizon}, and the history before ends at {ends}"
    );
}
