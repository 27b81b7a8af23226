//! The retention policy: its defaults, its route, the size bound, usage and the namespaces' budgets.

use crate::harness::{
    MAPS, Place, Server, Setup, cluster_of, config, lead, map, server, server_with,
};
use eventstore::{Actor, Cause, Command, EventKind, Intent, Key, Retain};
use replica::compaction::advance_horizons;
use replica::config::HistoryRetention;
use replica::retention::{defaults, meter, sample};
use replica::{Draft, Replica, ReplicaConfig};
use seams::{MemoryHub, Seams};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::time::sleep;

const POLICY: &str = "/reckon/v1/retention";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
pub(super) const MIB: u64 = 1 << 20;

/// Text that does not compress, and differs for each seed.
pub(super) fn noise(seed: u64, length: usize) -> String {
    let next = |state: &u64| {
        Some(
            state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1),
        )
    };
    let states = std::iter::successors(next(&seed), next).take(length);
    String::from_iter(states.map(|state| char::from(b'0' + (state >> 58) as u8)))
}

/// Creates a ConfigMap, and replaces its data so many times.
pub(super) async fn rewrite(server: &Server, name: &str, times: u64, length: usize) {
    assert_eq!(server.json("POST", MAPS, map(name, "")).await.0, 201);
    for _ in 0..times {
        let patch = json!({"data": {"k": noise(server.replica().view().revision, length)}});
        let (code, answer) = server.json("PATCH", &format!("{MAPS}/{name}"), patch).await;
        assert_eq!(code, 200, "{answer}");
    }
}

pub(super) async fn set(server: &Server, request: Value) -> Value {
    let (code, answer) = server.json("POST", POLICY, request).await;
    assert_eq!(code, 200, "{answer}");
    answer
}

/// Creates ConfigMaps, which leaves no old versions.
pub(super) async fn create_many(server: &Server, count: u64, length: usize) {
    for number in 0..count {
        let large = map(&format!("large-{number}"), &noise(number, length));
        assert_eq!(server.json("POST", MAPS, large).await.0, 201);
    }
}

/// One pass of the leader's loop. Returns the global horizon.
pub(super) async fn pass(server: &Server) -> u64 {
    let replica = server.replica();
    // The server's own loop may prune meanwhile.
    while meter::measure(replica).await.is_err() {}
    advance_horizons(replica, &replica.retention().flags()).await;
    replica.store().horizon()
}

pub(super) async fn warnings(server: &Server) -> String {
    server.get("/reckon/v1/status").await.1["warnings"].to_string()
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

pub(super) fn number(value: &Value) -> u64 {
    value.as_u64().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_records_the_defaults_first_and_a_small_disk_warns() {
    let server = server_with(Setup {
        disk: Some(Arc::new(AtomicU64::new(4_096 * MIB))),
        ..Setup::default()
    })
    .await;
    let (replica, key) = (server.replica(), Key::namespace_object("default"));
    let ready = replica.view().get(&key).unwrap().revision();
    let events = replica.store().recorded(1..=ready, usize::MAX).unwrap();
    let mut kinds = events.iter().map(|event| &event.envelope.happened);
    assert!(kinds.any(|kind| matches!(kind, EventKind::RetentionSet(_))));
    let (_, mut shown) = server.get(POLICY).await;
    let history = shown["history"].take();
    let expected = json!({
        "recorded": true, "all": "forever", "resources": {"events": "30d"}, "renewals": "1h", "maxBytes": 4_096 * MIB / 3,
        "namespaceBytesPerHour": 256 * MIB, "history": null, "warnings": [],
    });
    assert_eq!(shown, expected);
    let (growth, reach_s) = (
        number(&history["growthBytesPerDay"]),
        number(&history["reachS"]),
    );
    assert!(
        reach_s.abs_diff(4_096 * MIB / 3 * 86_400 / growth) < reach_s / 100,
        "{history}"
    );
    let (_, page) = server.get("/metrics").await;
    for line in [
        "\nreckon_history_max_bytes 1431655765\n",
        "\nreckon_history_growth_bytes_per_day ",
        "\nreckon_history_reach_seconds ",
    ] {
        assert!(page.as_str().unwrap().contains(line), "{line}");
    }

    assert_eq!(warnings(&server).await, "[]");
    set(&server, json!({"maxBytes": 3_072 * MIB})).await;
    let warned = warnings(&server).await;
    assert!(
        warned.contains("server-1's disk of 4.0 GiB is less than twice"),
        "{warned}"
    );
    let again = set(&server, json!({"defaults": true})).await;
    assert_eq!(again["maxBytes"], expected["maxBytes"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_budget_follows_the_size_bound() {
    let server = server_with(Setup {
        disk: Some(Arc::new(AtomicU64::new(216 << 30))),
        ..Setup::default()
    })
    .await;
    let (_, shown) = server.get(POLICY).await;
    assert_eq!(number(&shown["maxBytes"]), 72 << 30);
    assert_eq!(number(&shown["namespaceBytesPerHour"]), 1 << 30);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_changes_through_all_servers_take_one_event_each() {
    let servers = cluster_of(vec![Setup::default(); 3]).await;
    let names = [
        "configmaps",
        "endpoints",
        "nodes",
        "pods",
        "secrets",
        "services",
    ];
    let changes = names.iter().zip(servers.iter().cycle());
    let changes = changes.map(|(name, server)| set(server, json!({"resources": {*name: "7d"}})));
    futures::future::join_all(changes).await;
    let (_, shown) = servers[0].get(POLICY).await;
    for name in names {
        assert_eq!(shown["resources"][name], "7d", "{shown}");
    }
    // The leader prunes by every recorded policy, so none may lack an earlier change.
    let replica = servers[0].replica();
    let events = replica
        .store()
        .recorded(1..=replica.view().revision, usize::MAX);
    let sizes = events
        .unwrap()
        .into_iter()
        .filter_map(|event| match event.envelope.happened {
            EventKind::RetentionSet(policy) => Some(policy.resources.len()),
            _ => None,
        });
    assert_eq!(Vec::from_iter(sizes), [1, 2, 3, 4, 5, 6, 7]);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_requests_change_nothing_and_concurrent_ones_are_merged() {
    let server = server().await;
    let before = server.replica().view().settings.clone();
    for (request, cause) in [
        (json!({}), "changes no setting"),
        (json!({"al": "1d"}), "unknown field `al`"),
        (json!({"all": "soon"}), "invalid retention 'soon'"),
        (json!({"all": "90"}), "write 90d for days, or 90revisions"),
        (json!({"renewals": "90"}), "needs a unit"),
        (json!({"resources": {"cm": "90"}}), "needs a unit"),
        (
            json!({"resources": {"nopes": "1d"}}),
            "no resource is or was called",
        ),
        (
            json!({"resources": {"~members": "1d"}}),
            "no resource is or was called",
        ),
        (
            json!({"resources": {"cm": "1d", "ConfigMap": "2d"}}),
            "configmaps is given twice",
        ),
        (json!({"maxBytes": 50}), "50 B is too small"),
    ] {
        let (code, answer) = server.json("POST", POLICY, request).await;
        let message = answer["message"].as_str().unwrap_or_default();
        assert!(code == 400 && message.contains(cause), "{answer}");
    }
    let by_other = server.post_as(Some(("anna", "team")), POLICY, json!({"all": "1revisions"}));
    assert_eq!(by_other.await.0, 403);
    assert_eq!(server.replica().view().settings, before);

    let resources = json!({"deploy": "7d", "events.events.k8s.io": "forever"});
    tokio::join!(
        set(&server, json!({"resources": resources})),
        set(&server, json!({"all": "2d", "maxBytes": 0})),
    );
    let (_, shown) = server.get(POLICY).await;
    assert_eq!(
        json!([shown["all"], shown["resources"], shown["maxBytes"]]),
        json!(["2d", {"apps/deployments": "7d"}, null])
    );
    let warning = "apps/deployments is kept no longer than all history, whose retention is 2d";
    assert_eq!(shown["warnings"], json!([warning]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_says_what_a_resource_frees_and_usage_finds_it() {
    let server = server().await;
    rewrite(&server, "stays", 1, 500_000).await;
    rewrite(&server, "often", 200, 10_000).await;
    let (_, usage) = server.get("/reckon/v1/usage?limit=1").await;
    for (list, name) in [
        ("resources", "configmaps"),
        ("namespaces", "default"),
        ("writers", "user/admin"),
    ] {
        let [share] = &usage[list].as_array().unwrap()[..] else {
            panic!("{usage}");
        };
        assert_eq!(share["name"], name);
        assert!(
            (1_700_000..3_000_000).contains(&number(&share["bytes"])),
            "{usage}"
        );
    }
    assert_eq!(usage["sampled"], false);
    assert_eq!(usage["writers"][0]["changes"], 203);

    // A sample of a fifth of the events comes close to the total.
    let (store, newest) = (server.replica().store(), server.replica().view().revision);
    let [all, part] = [200, 40].map(|budget| {
        let (mut bytes, mut read) = (0.0, 0);
        let range = newest - 199..newest + 1;
        let is_complete = sample::visit(store, range, budget, |sampled| {
            (bytes, read) = (bytes + sampled.weight * sampled.bytes[0] as f64, read + 1);
        });
        assert_eq!((is_complete.unwrap(), read), (budget == 200, budget));
        bytes
    });
    assert!((all - part).abs() < all / 10.0, "{all} {part}");

    let planned = set(
        &server,
        json!({"resources": {"cm": "100revisions"}, "dryRun": true}),
    )
    .await;
    let change = &planned["change"];
    let freed = number(&change["freedBytes"]);
    assert!((700_000..1_200_000).contains(&freed), "{planned}");
    assert_eq!(change["revision"], Value::Null);
    assert_eq!(change["horizons"], json!({"configmaps": newest - 100}));
    pass(&server).await;
    assert_eq!(server.replica().view().retention.complete_from(), 0);

    let done = set(&server, json!({"resources": {"cm": "100revisions"}})).await;
    let revision = number(&done["change"]["revision"]);
    let (_, events) = server
        .get(&format!("/reckon/v1/events?from={revision}"))
        .await;
    assert_eq!(events["items"][0]["actor"]["name"], "admin");
    assert_eq!(pass(&server).await, 0);
    let retention = server.replica().view().retention;
    assert_eq!(retention.horizon_of("configmaps"), revision - 100);
}

#[tokio::test(flavor = "multi_thread")]
async fn renewals_expire_up_to_pins_and_holds() {
    let server = server().await;
    let horizon = || server.replica().view().retention.renewals_horizon();
    let (_, held) = server
        .json(
            "POST",
            "/reckon/v1/holds",
            json!({"name": "case", "at": "now"}),
        )
        .await;
    rewrite(&server, "before", 110, 1).await;
    let pinned = server.replica().view().revision;
    replica::pins::pin(server.replica(), pinned).await;
    rewrite(&server, "after", 110, 1).await;
    pass(&server).await;
    assert_eq!(horizon(), 0);
    set(&server, json!({"renewals": "0s"})).await;
    pass(&server).await;
    assert_eq!(horizon(), number(&held["revision"]));
    server
        .json("DELETE", "/reckon/v1/holds/case", json!({}))
        .await;
    assert_eq!((pass(&server).await, horizon()), (0, pinned));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leaders_flag_replaces_the_policy_and_every_server_says_so() {
    let flagged = Setup {
        retention: HistoryRetention::of_flags(Some(Retain::Forever), None),
        ..Setup::default()
    };
    let servers = cluster_of(vec![flagged, Setup::default()]).await;
    lead(&servers, 0).await;
    rewrite(&servers[0], "often", 120, 1).await;
    let answer = set(&servers[1], json!({"all": "10revisions"})).await;
    let warning = answer["warnings"][0].as_str().unwrap();
    assert!(warning.starts_with("server-1 runs with --history-retention=forever, which replaces"));
    assert_eq!(answer["change"]["freedBytes"], 0);
    let (_, status) = servers[0].get("/reckon/v1/status").await;
    assert_eq!(
        status["retentionFlags"],
        json!(["--history-retention=forever"])
    );
    assert_eq!(pass(&servers[0]).await, 0);
    lead(&servers, 1).await;
    until("the policy to apply", async || {
        pass(&servers[1]).await > 120
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bound_prunes_once_and_stops_at_a_hold() {
    let server = server().await;
    rewrite(&server, "early", 5, 100_000).await;
    let (_, held) = server
        .json(
            "POST",
            "/reckon/v1/holds",
            json!({"name": "case", "at": "now"}),
        )
        .await;
    create_many(&server, 80, 100_000).await;
    let answer = set(&server, json!({"maxBytes": 4 * MIB})).await;
    assert!(
        answer["warnings"].to_string().contains("hold case"),
        "{answer}"
    );
    assert_eq!(pass(&server).await, number(&held["revision"]));
    let warned = warnings(&server).await;
    assert!(
        warned.contains("over its size bound of 4.0 MiB, because hold case"),
        "{warned}"
    );

    server
        .json("DELETE", "/reckon/v1/holds/case", json!({}))
        .await;
    let horizon = pass(&server).await;
    let kept = server.replica().view().revision - horizon;
    assert!((36..56).contains(&kept), "{kept}");
    // The space is not free yet, and that prunes no more.
    for _ in 0..3 {
        assert_eq!(pass(&server).await, horizon);
    }
    assert_eq!(warnings(&server).await, "[]");
    assert_eq!(server.get(&format!("{MAPS}/early")).await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_pruned_before_it_is_archived_whoever_leads() {
    let folder = tempfile::tempdir().unwrap();
    // A file in the place of its parent makes the archive fail.
    let obstacle = folder.path().join("mount");
    std::fs::write(&obstacle, "").unwrap();
    let archiving = Setup {
        archive: Some(format!("file://{}/archive", obstacle.display())),
        ..Setup::default()
    };
    let servers = cluster_of(vec![archiving, Setup::default()]).await;
    rewrite(&servers[0], "often", 120, 20_000).await;
    set(&servers[0], json!({"all": "10revisions", "maxBytes": MIB})).await;
    // The second server has no archive of its own.
    for leader in [1, 0] {
        lead(&servers, leader).await;
        until("the warning", async || {
            assert_eq!(pass(&servers[leader]).await, 0);
            let warned = warnings(&servers[leader]).await;
            warned.contains("over its size bound of 1.0 MiB, because the archive")
        })
        .await;
    }
    std::fs::remove_file(&obstacle).unwrap();
    std::fs::create_dir_all(obstacle.join("archive")).unwrap();
    until("archived history to go", async || {
        pass(&servers[0]).await > 120
    })
    .await;
    let archived = servers[0].archiving().lock().unwrap().clone().unwrap();
    assert!(archived.revision >= Some(servers[0].replica().store().horizon()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_is_throttled_on_every_server_and_essential_writes_go_on() {
    let servers = cluster_of(vec![Setup::default(); 2]).await;
    let (first, second) = (&servers[0], &servers[1]);
    set(first, json!({"namespaceBytesPerHour": MIB})).await;
    let mut finalized = map("finalized", "");
    finalized["metadata"]["finalizers"] = json!(["example.com/a", "example.com/b"]);
    let spec = json!({"holderIdentity": "a", "renewTime": "2026-01-01T00:00:00.000000Z"});
    let lease = json!({"metadata": {"name": "lock"}, "spec": spec});
    for (path, object) in [(MAPS, finalized), (LEASES, lease)] {
        assert_eq!(first.json("POST", path, object).await.0, 201);
    }
    // Whole, these versions would take six times the budget.
    rewrite(first, "large", 1, 200_000).await;
    let large = format!("{MAPS}/large");
    for n in 0..30 {
        let patch = json!({"data": {"a": n.to_string(), "z": "x".repeat(n)}});
        assert_eq!(first.json("PATCH", &large, patch).await.0, 200);
    }
    let mut seed = 1_000;
    until("the flood to be refused", async || {
        seed += 1;
        let patch = json!({"data": {"k": noise(seed, 400_000)}});
        first.json("PATCH", &large, patch).await.0 == 429
    })
    .await;
    let small = || map("small", "").to_string().into();
    let probe = async || {
        second
            .exchange("POST", MAPS, "application/json", small())
            .await
    };
    until("the other server to charge the flood", async || {
        seed += 1;
        let patch = json!({"data": {"a": seed.to_string()}});
        second.json("PATCH", &large, patch).await.0 == 429
    })
    .await;
    let (code, headers, refusal) = probe().await;
    assert_eq!(
        (code, headers["retry-after"].to_str().unwrap()),
        (429, "60")
    );
    let message = refusal["message"].as_str().unwrap();
    for part in [
        "namespace default has exceeded its history budget of 1.0 MiB an hour",
        "reckon retention set --namespace-budget",
    ] {
        assert!(message.contains(part), "{message}");
    }

    let (lock, finalized) = (format!("{LEASES}/lock"), format!("{MAPS}/finalized"));
    let (elsewhere, ca) = (
        MAPS.replace("default", "kube-public"),
        format!("{MAPS}/kube-root-ca.crt"),
    );
    let padding = json!({"metadata": {"annotations": {"pad": noise(1, 50_000)}}});
    for (method, path, body, expected) in [
        (
            "PATCH",
            &lock,
            json!({"spec": {"renewTime": "2026-01-01T00:00:02.000000Z"}}),
            200,
        ),
        (
            "PATCH",
            &lock,
            json!({"spec": {"holderIdentity": "b"}}),
            200,
        ),
        ("PATCH", &lock, padding, 429),
        ("DELETE", &large, json!({}), 200),
        ("DELETE", &finalized, json!({}), 200),
        (
            "PATCH",
            &finalized,
            json!({"metadata": {"finalizers": ["example.com/a"]}}),
            200,
        ),
        (
            "PATCH",
            &finalized,
            json!({"metadata": {"finalizers": null}}),
            200,
        ),
        ("POST", &elsewhere, map("other", ""), 201),
        ("DELETE", &ca, json!({}), 200),
    ] {
        let (code, answer) = second.json(method, path, body).await;
        assert_eq!(code, expected, "{method} {path}: {answer}");
    }
    until("a controller's write", async || {
        second.get(&ca).await.0 == 200
    })
    .await;
    set(second, json!({"namespaceBytesPerHour": 0})).await;
    assert_eq!(probe().await.0, 201);
}

/// The log is all that a server has after a crash between the bootstrap and the defaults.
#[tokio::test(flavor = "multi_thread")]
async fn the_log_alone_says_whether_the_defaults_are_due() {
    let cluster = uuid::Uuid::from_u128(1);
    let restored = Command::Restored {
        cluster: uuid::Uuid::from_u128(2),
        gap: 10,
        at: 1,
    };
    for (level, then, is_due) in [
        (10, None, true),
        (7, Some(Command::RaiseVersion { level: 10 }), true),
        (6, Some(Command::RaiseVersion { level: 10 }), false),
        (10, Some(restored), false),
    ] {
        let (folder, hub) = (tempfile::tempdir().unwrap(), MemoryHub::default());
        let config = config(Place::first("server-1", &["server-1"], &hub), folder.path());
        let seams = Seams {
            directory: Arc::new(raft_storage::FileDirectory::open(folder.path()).unwrap()),
            network: hub.plug("server-1"),
            clock: Arc::new(seams::SystemClock),
            runtime: Arc::new(seams::ThreadRuntime),
            entropy: Arc::new(seams::SystemEntropy),
        };
        let config = ReplicaConfig {
            name: config.name.clone(),
            raft: config
                .raft("test".to_owned(), None, &Default::default())
                .unwrap(),
            store: Default::default(),
            queue: config.queue,
            disk_reserve: config.disk_reserve,
            tamper: None,
        };
        let replica = Replica::start(config, seams).await.unwrap();
        let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
        for command in [Command::Bootstrap { cluster, level }]
            .into_iter()
            .chain(then)
        {
            let name = "server-1".into();
            let mut request = replica.request(Actor::Server { name }, Cause::default());
            let draft = Draft {
                intent: Intent::Bootstrap,
                expectations: Vec::new(),
                command,
            };
            replica
                .propose(&mut request, draft, deadline)
                .await
                .unwrap();
        }
        let before = replica.view().revision;
        for _ in 0..2 {
            defaults::record(&replica, deadline).await.unwrap();
        }
        let view = replica.view();
        assert_eq!(view.settings.policy.is_some(), is_due, "{level}");
        assert_eq!(view.revision, before + u64::from(is_due));
        replica.stop().await.unwrap();
    }
}
