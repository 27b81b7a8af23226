//! Whole snapshots take turns, and nothing else waits for them.

use agent_protocol::proto::{Heartbeat, Held};
use tokio::time::Instant;

use super::*;

const SLOTS: usize = 32;

impl Agent {
    async fn gets_snapshot_within(&mut self, seconds: u64) -> bool {
        let end = self.receive(|message| matches!(message, Down::SnapshotEnd(_)).then_some(()));
        timeout(Duration::from_secs(seconds), end).await.is_ok()
    }

    fn beat(&self) {
        self.send(Up::Heartbeat(Heartbeat::default()));
    }
}

async fn open(server: &Server, node: &str) -> Agent {
    Agent::open(server, node, true, json!({"reckon.dev/simulated": "true"}))
        .await
        .unwrap()
}

async fn take_all_slots(server: &Server) -> Vec<Agent> {
    let opening = (0..SLOTS).map(async |number| {
        let mut agent = open(server, &format!("first-{number}")).await;
        assert!(agent.gets_snapshot_within(1).await);
        agent
    });
    futures::future::join_all(opening).await
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_passes_the_slot_on_and_the_waiting_session_lives() {
    let server = server().await;
    let first = take_all_slots(&server).await;

    let mut waiting = open(&server, "waiting").await;
    waiting.beat();
    let answer = waiting.receive(Some).await;
    assert!(matches!(answer, Down::HeartbeatAck(_)), "{answer:?}");
    assert!(!waiting.gets_snapshot_within(2).await);

    first[0].beat();
    assert!(waiting.gets_snapshot_within(1).await);
}

#[tokio::test(start_paused = true)]
async fn silent_agents_keep_their_slots_only_until_their_sessions_end() {
    let server = server().await;
    let _silent = take_all_slots(&server).await;
    let began = Instant::now();

    let mut waiting = open(&server, "waiting").await;
    while !waiting.gets_snapshot_within(1).await {
        assert!(began.elapsed() < Duration::from_secs(12));
        waiting.beat();
    }
}

#[tokio::test(start_paused = true)]
async fn a_resumed_session_does_not_wait() {
    let server = server().await;
    let _first = take_all_slots(&server).await;

    let hello = Hello {
        node_name: "resumed".into(),
        node: b"{}".to_vec(),
        cluster_id: server.replica().view().cluster.to_string(),
        held: Some(Held::default()),
        ..Hello::default()
    };
    let mut resumed = Agent::greet(&server, hello).await.unwrap();
    assert!(resumed.gets_snapshot_within(1).await);
}
