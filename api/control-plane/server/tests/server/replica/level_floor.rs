//! A cluster below the floor is raised to it through the log, and a new one starts at the newest level.

use crate::harness::{Place, Server, start};
use async_trait::async_trait;
use bytes::Bytes;
use eventstore::{Actor, Cause, Command, EventKind, Intent, Key, MAX_SUPPORTED_VERSION};
use futures::future::join_all;
use replica::level_floor::FLOOR;
use replica::log_version::METHOD_LOG_VERSION;
use replica::membership::stored;
use replica::{Draft, ProposeError};
use seams::{ByteStream, Handler, MemoryHub, PeerIdentity, Refusal, RefusalCode};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const NAMES: [&str; 3] = ["server-1", "server-2", "server-3"];
/// Several of the leader's checks for a higher level.
const LONG: Duration = Duration::from_secs(20);

/// Answers the RPC `level` with this level, or not at all.
struct Answer(Option<u32>);

#[async_trait]
impl Handler for Answer {
    async fn call(&self, _: &PeerIdentity, _: &str, _: Bytes) -> Result<Bytes, Refusal> {
        let silent = || Refusal::new(RefusalCode::Unavailable, "silent");
        let level = self.0.ok_or_else(silent)?;
        Ok(Bytes::copy_from_slice(&level.to_le_bytes()))
    }

    async fn stream(
        &self,
        _: &PeerIdentity,
        method: &str,
        _: Bytes,
    ) -> Result<ByteStream, Refusal> {
        Err(Refusal::new(RefusalCode::UnknownMethod, method))
    }
}

fn answer(server: &Server, level: Option<u32>) {
    let node = server.replica().node();
    node.handle(METHOD_LOG_VERSION, Arc::new(Answer(level)));
}

async fn propose(server: &Server, draft: Draft) -> Result<u64, ProposeError> {
    let (replica, name) = (server.replica(), "test".into());
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let event = replica.propose(&mut request, draft, Instant::now() + LONG);
    Ok(event.await?.revision())
}

fn write() -> Draft {
    let change = stored::put(Key::new("~tokens", "", "held"), "Token", &json!({}));
    Draft::objects(Intent::Create, Vec::new(), vec![change])
}

fn levels(servers: &[Server]) -> Vec<u32> {
    servers.iter().map(|it| it.replica().view().level).collect()
}

/// Three servers at level 1, none of which tells the others its supported level.
async fn cluster_at_level_1() -> Vec<Server> {
    let (hub, mut servers) = (MemoryHub::default(), Vec::new());
    for name in NAMES {
        hub.cut(name, true);
        let server = start(Place::first(name, &NAMES, &hub)).await;
        answer(&server, None);
        servers.push(server);
    }

    // These wake with the election, and so precede the leader's own bootstrap, which polls.
    NAMES.iter().for_each(|name| hub.cut(name, false));
    let bootstrap = || Draft {
        intent: Intent::Bootstrap,
        expectations: Vec::new(),
        command: Command::Bootstrap {
            cluster: uuid::Uuid::from_u128(1),
            level: 1,
        },
    };
    join_all(servers.iter().map(|it| propose(it, bootstrap()))).await;
    assert_eq!(levels(&servers), [1; 3]);
    servers
}

#[tokio::test(start_paused = true)]
async fn a_follower_raises_older_data_to_the_floor_before_any_other_write() {
    let servers = cluster_at_level_1().await;
    let leads = |server: &&Server| server.replica().node().status().leads();
    let leader = servers.iter().find(leads).unwrap();

    let refused = propose(leader, write()).await.unwrap_err().to_string();
    assert!(refused.contains("the format level is 1"), "{refused}");
    for server in &servers {
        let (code, page) = server.get("/readyz").await;
        let failed = page.as_str().unwrap().contains("[-]format-level");
        assert_eq!((code, failed), (500, true), "{page}");
        assert_eq!(server.replica().view().revision, 1);
    }

    // Each follower now has a majority of answers and one silent member. The leader has only its own answer.
    let (held, ()) = tokio::join!(propose(leader, write()), async {
        sleep(LONG / 2).await;
        answer(leader, Some(FLOOR));
    });
    assert!(held.unwrap() > 2);
    let second = leader.replica().store().recorded_at(2).unwrap().unwrap();
    let raised = EventKind::VersionRaised { level: FLOOR };
    assert_eq!(second.envelope.happened, raised);
    assert_ne!(second.envelope.actor.name(), leader.replica().name());

    for server in &servers {
        answer(server, Some(MAX_SUPPORTED_VERSION));
    }
    sleep(LONG).await;
    assert_eq!(levels(&servers), [FLOOR; 3]);
    for server in &servers {
        assert_eq!(server.get("/readyz").await.0, 200);
    }

    let finish = leader.send("POST", "/reckon/v1/upgrade/finish", "", Bytes::new());
    assert_eq!(finish.await.1["level"], MAX_SUPPORTED_VERSION);
}

#[tokio::test(start_paused = true)]
async fn a_server_exits_before_the_raise_if_a_member_is_older() {
    let servers = cluster_at_level_1().await;
    answer(&servers[2], Some(FLOOR - 1));

    for server in &servers[..2] {
        let why = timeout(LONG, server.replica().failed()).await.unwrap();
        for part in ["server-3 runs", "to 0.6 first", "stop all servers"] {
            assert!(why.contains(part), "{why}");
        }
    }
    sleep(LONG).await;
    assert_eq!(levels(&servers), [1; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_starts_at_the_newest_level_without_its_third_server() {
    let hub = MemoryHub::default();
    let starting = NAMES[..2].iter();
    let servers = join_all(starting.map(|name| start(Place::first(name, &NAMES, &hub)))).await;
    for server in &servers {
        server.founded().await;
        assert!(timeout(LONG, server.replica().failed()).await.is_err());
    }

    assert_eq!(levels(&servers), [MAX_SUPPORTED_VERSION; 2]);
    assert!(servers[0].replica().view().settings.policy.is_some());
}
