//! Which Hellos keep a node from being lost.

use super::*;
use tokio::time::Instant;

const GRACE: Duration = Duration::from_secs(40);

#[tokio::test(start_paused = true)]
async fn a_refused_hello_vouches_for_nothing() {
    let server = server().await;
    drop(Agent::open(&server, "n", false, json!({})).await.unwrap());
    let closed = Instant::now();
    let is_lost = || server.replica().view().session("n").unwrap().lost.is_some();

    while !is_lost() {
        let of_another_cluster = Hello {
            node_name: "n".into(),
            cluster_id: "00000000-0000-0000-0000-000000000000".into(),
            ..Hello::default()
        };
        assert!(Agent::greet(&server, of_another_cluster).await.is_err());
        assert!(closed.elapsed() < GRACE + Duration::from_secs(3));
        sleep(Duration::from_millis(300)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_never_sends_is_lost_within_two_graces() {
    let server = server().await;
    let _silent = Agent::open(&server, "n", false, json!({})).await.unwrap();
    let is_lost = || server.replica().view().session("n").unwrap().lost.is_some();

    sleep(GRACE).await;
    assert!(!is_lost());
    sleep(GRACE).await;
    assert!(is_lost());
}
